#!/usr/bin/env python3
"""Follows docs/watchdog.md in a virtual machine that runs one member with the shipped unit.

Needs root and Debian on x86-64. No daemon runs on this machine, so its own watchdog device is never opened.
"""

import argparse
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "package"))

from debian import ROOT, output
from guest import Guest, start_qemu
from page import commands

# An emulated CPU needs a long lease. The device's timeout is the ttl minus the default margin.
TTL_S = 30
DEVICE_TIMEOUT_S = TTL_S - 5
DEVICE = "/sys/class/watchdog/watchdog0"
PSQL = "$(echo /usr/lib/postgresql/*/bin/psql) -h 127.0.0.1 -U postgres -Atc"
CONFIG = f"""
scope: main
name: pg1
restapi: {{listen: '127.0.0.1:8008'}}
raft: {{data_dir: /var/lib/surus/raft, self_addr: '127.0.0.1:2380'}}
bootstrap: {{dcs: {{ttl: {TTL_S}}}}}
watchdog: {{mode: required}}
postgresql:
  listen: 127.0.0.1:5432
  data_dir: /var/lib/postgresql/main
  pg_hba: [local all all trust, host all all 127.0.0.1/32 trust, host replication all 127.0.0.1/32 trust]
  authentication: {{superuser: {{username: postgres}}, replication: {{username: replicator}}}}
"""
INSTALL = """
mount /dev/vdb /mnt
install /mnt/surus /usr/bin/
install -D -m 640 -g postgres /mnt/surus.yml /etc/surus/surus.yml
install -m 644 /mnt/surus.service /etc/systemd/system/
systemctl enable --now surus
"""
# A guard resumes itself after SIGSTOP, but cannot leave the freezer. PostgreSQL keeps running.
FREEZE = """
mkdir /sys/fs/cgroup/hung
for pid in $(systemctl show --value -p MainPID surus) $(head -1 /var/lib/surus/raft/guard.pid); do
    echo $pid >/sys/fs/cgroup/hung/cgroup.procs
done
[ $(wc -l </sys/fs/cgroup/hung/cgroup.procs) = 2 ]
echo 1 >/sys/fs/cgroup/hung/cgroup.freeze
"""


def follow(guest: Guest, section: str, driver: str = "softdog") -> str:
    """Runs the commands of a section of the page, and returns their output."""
    found = [command.text for command in commands(ROOT / "docs/watchdog.md") if command.section == section]
    assert found, section
    return guest.run("\n".join(found).replace("softdog", driver))


def wait_until_armed(guest: Guest) -> None:
    guest.wait_until(f"grep -qx active {DEVICE}/state && {PSQL} 'SELECT txid_current()'")
    shown = follow(guest, "Check the device")
    assert shown.split() == ["active", str(DEVICE_TIMEOUT_S)], shown


def assert_hang_causes(guest: Guest, event: str) -> None:
    """Checks that a primary with a hung daemon and guard commits only until a reset within the ttl."""
    guest.run("sync" + FREEZE)
    frozen = time.time()
    guest.run(f"{PSQL} 'INSERT INTO kept DEFAULT VALUES'")
    seconds = guest.wait_for_event(event, frozen) - frozen
    print(f"The guest was reset after {seconds:.1f} s.")
    assert 0 < seconds < TTL_S


def unit_can_open_device_only_after_procedure(guest: Guest) -> None:
    follow(guest, "Load the driver", "i6300esb")
    guest.run(INSTALL)
    guest.wait_until("surus doctor 2>&1 | grep watchdog")
    assert guest.run(f"cat {DEVICE}/state") == "inactive"
    follow(guest, "Grant access")
    wait_until_armed(guest)
    guest.run(f"{PSQL} 'CREATE TABLE kept ()'")


def healthy_or_paused_primary_is_not_reset(guest: Guest) -> None:
    guest.run(f"sleep {TTL_S}; surus ctl pause")
    guest.wait_until(f"grep -qx inactive {DEVICE}/state")
    guest.run(f"sleep {TTL_S}; surus ctl resume")
    wait_until_armed(guest)


def hung_primary_is_reset_and_returns(guest: Guest) -> None:
    assert_hang_causes(guest, "WATCHDOG")
    guest.wait_for_event("RESET")
    guest.wait_for_boot()
    wait_until_armed(guest)
    assert guest.run(f"{PSQL} 'SELECT count(*) FROM kept'") == "1"
    guest.run("journalctl -b -u surus | grep 'caused by the watchdog'")


def stop_disarms_device(guest: Guest) -> None:
    assert guest.run(f"systemctl stop surus; cat {DEVICE}/state") == "inactive"


def softdog_resets_hung_primary(guest: Guest) -> None:
    guest.run("rmmod i6300esb")
    follow(guest, "Load the driver")
    guest.run("systemctl start surus")
    wait_until_armed(guest)
    assert_hang_causes(guest, "RESET")


STEPS = [
    unit_can_open_device_only_after_procedure,
    healthy_or_paused_primary_is_not_reset,
    hung_primary_is_reset_and_returns,
    stop_disarms_device,
    softdog_resets_hung_primary,
]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("surus", type=Path, help="the program to test")
    program = parser.parse_args().surus
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory() as name:
        directory, files = Path(name), Path(name, "files")
        files.mkdir()
        output("strip", "-o", files / "surus", program)
        shutil.copy(ROOT / "docs/surus.service", files)
        (files / "surus.yml").write_text(CONFIG)
        with start_qemu(directory, files) as qemu:
            try:
                guest = Guest(directory)
                guest.wait_for_boot()
                for step in STEPS:
                    print(f"== {step.__name__}", flush=True)
                    step(guest)
            except Exception:
                print((directory / "console.log").read_text(errors="replace")[-20000:], file=sys.stderr)
                raise
            finally:
                qemu.kill()
    print("The watchdog test passed.")


if __name__ == "__main__":
    main()
