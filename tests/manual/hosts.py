"""Hosts with the manual's names, addresses and paths, so that its commands run unchanged.

Each host is a set of Linux namespaces with its files in memory. It shares only the machine's programs. The caller must
run in private network, mount and PID namespaces, whose end removes everything.
"""

import contextlib
import os
import re
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

CONFIG = "/etc/surus/surus.yml"
# A busy machine is many times slower than an idle one, and no duration is under test.
TIMEOUT_S = 300

# Runs as PID 1 of a host, and finally ignores SIGCHLD so that orphans leave no zombies. `surus doctor` warns of data on
# a tmpfs, so /var is an overlay.
BOOT = """
set -e
mkdir etc etc.work var var.work empty
mount -t overlay overlay -o lowerdir=/etc,upperdir=etc,workdir=etc.work /etc
mount -t overlay overlay -o lowerdir=empty,upperdir=var,workdir=var.work /var
mount -t tmpfs tmpfs /run
mkdir -p /run/bin /run/shared /etc/{postgresql,surus} /var/lib /var/log /var/spool
ln -sfn /run /var/run
install -d -o postgres -g postgres /run/postgresql /var/lib/{postgresql,surus} /var/{lib,log,spool}/pgbackrest
touch /run/bin/surus
mount --bind "$2" /run/bin/surus
mount --bind ../shared /run/shared
for directory in /dev/shm /etc/postgresql /mnt /tmp; do mount -t tmpfs tmpfs $directory; done
echo "$1" >/proc/sys/kernel/hostname
echo ready
exec env --ignore-signal=CHLD sleep infinity
"""

# The hosts have neither sudo nor systemd. The daemon's standard error stands in for the journal.
PRELUDE = """
set -eo pipefail
cd /run/shared
as_postgres=(setpriv --reuid=postgres --regid=postgres --init-groups env HOME=/var/lib/postgresql USER=postgres)
sudo() { if [ "$1" = -iu ]; then "${as_postgres[@]}" "${@:3}"; else "$@"; fi; }
journalctl() { cat /var/log/surus.log; }
"""


def wait_until(description: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {description}")
        time.sleep(0.5)


def call(command: str) -> None:
    subprocess.run(command.split(), check=True)


def only_child(pid: int) -> int:
    return int(subprocess.check_output(["pgrep", "--parent", str(pid)]))


class Host:
    def __init__(self, lab: "Lab", name: str, address: str) -> None:
        self.name = name
        self.link = f"{lab.bridge}-{name}"
        directory = lab.directory / name
        directory.mkdir()
        namespaces = ["--net", "--mount", "--pid", "--ipc", "--uts", "--fork", "--mount-proc"]
        boot = ["unshare", *namespaces, "bash", "-c", BOOT, "boot", name, str(lab.binary)]
        self.unshare = subprocess.Popen(boot, cwd=directory, stdout=subprocess.PIPE)
        assert self.unshare.stdout and self.unshare.stdout.readline() == b"ready\n", f"{name} did not boot"
        self.init = only_child(self.unshare.pid)
        self.daemon: subprocess.Popen[bytes] | None = None
        call(f"ip link add {self.link} type veth peer name eth0 netns {self.init}")
        call(f"ip link set {self.link} master {lab.bridge} up")
        self.run(f"""
            ip address add {address}/24 dev eth0
            ip link set lo up
            ip link set eth0 up
            ip route add 10.0.0.0/16 dev eth0
        """)

    def shell(self, script: str) -> list[str]:
        environment = [f"PATH=/run/bin:{os.environ['PATH']}", "LC_ALL=C.UTF-8", "TZ=UTC", "COLUMNS=80"]
        return ["nsenter", "--all", f"--target={self.init}", "env", "-i", *environment, "bash", "-c", PRELUDE + script]

    def attempt(self, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a script as root, in a directory that all hosts share. `stdout` of the result has both streams."""
        return subprocess.run(
            self.shell(script),
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=2 * TIMEOUT_S,
            check=False,
        )

    def run(self, script: str, stdin: str = "") -> str:
        result = self.attempt(script, stdin)
        assert result.returncode == 0, f"{self.name}$ {script}\n{result.stdout}exit status {result.returncode}"
        return result.stdout

    def file(self, path: str) -> Path:
        return Path(f"/proc/{self.init}/root{path}")

    def log(self) -> str:
        log = self.file("/var/log/surus.log")
        return log.read_text(errors="replace") if log.exists() else ""

    def edit_config(self, pattern: str, replacement: str) -> None:
        text, count = re.subn(pattern, lambda _: replacement, self.file(CONFIG).read_text(), flags=re.MULTILINE)
        assert count == 1, f"{CONFIG} on {self.name} has {count} matches of {pattern}"
        self.file(CONFIG).write_text(text)

    def sql(self, statement: str) -> str:
        # The default directory of the socket differs between builds of PostgreSQL.
        directory = '"$(sed -n 5p /var/lib/postgresql/*/postmaster.pid)"'
        return self.run(f"sudo -iu postgres psql -XAt -h {directory} -v ON_ERROR_STOP=1", statement).strip()

    def wait(self, conditions: str) -> None:
        self.run(f"surus ctl wait {conditions} --timeout {TIMEOUT_S}")

    def start(self) -> None:
        """Starts the daemon as the shipped unit does."""
        script = f'exec "${{as_postgres[@]}}" surus run {CONFIG} >>/var/log/surus.log 2>&1'
        self.daemon = subprocess.Popen(self.shell(script), stdin=subprocess.DEVNULL)

    def stop(self) -> None:
        assert self.daemon
        os.kill(only_child(self.daemon.pid), signal.SIGTERM)
        assert self.daemon.wait(TIMEOUT_S) == 0, f"the daemon of {self.name} did not stop cleanly"

    def power_off(self) -> None:
        """Kills every process but PID 1. The link goes down first, so that no peer sees a connection close."""
        assert self.daemon
        call(f"ip link set {self.link} down")
        while processes := self.processes():
            for pid in processes:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        self.daemon.wait(TIMEOUT_S)

    def processes(self) -> list[int]:
        """Returns the host's processes other than its PID 1."""
        found = subprocess.check_output(["pgrep", "--ns", str(self.init), "--nslist", "pid"])
        return [pid for pid in map(int, found.split()) if pid != self.init]

    def power_on(self) -> None:
        call(f"ip link set {self.link} up")
        self.start()


class Lab:
    """Hosts on one network. Two labs can use the same addresses."""

    def __init__(self, directory: Path, binary: Path) -> None:
        self.directory = directory
        self.binary = binary
        self.bridge = directory.name
        self.hosts: list[Host] = []
        directory.mkdir()
        call(f"mount -t tmpfs -o size=16G,mode=755 tmpfs {directory}")
        (directory / "shared").mkdir()
        call(f"ip link add {self.bridge} type bridge")
        call(f"ip link set {self.bridge} up")

    def add_host(self, name: str, address: str) -> Host:
        self.hosts.append(Host(self, name, address))
        return self.hosts[-1]

    def add_cluster(self, init_command: str, on: Host | None = None) -> list[Host]:
        """Boots the members that a `surus init` command names, and installs their files in /etc/surus.

        The command runs `on` a host, by default the first new one. The generated script would need systemd.
        """
        members = re.findall(r"(?<!--haproxy) (\w+)=([\d.]+)", init_command)
        hosts = [self.add_host(name, address) for name, address in members]
        (on or hosts[0]).run(init_command)
        for host in hosts:
            host.run(f"install -g postgres -m 640 */{host.name}/etc/surus/* /etc/surus/")
        return hosts
