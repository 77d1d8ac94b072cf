"""Builds and runs a Debian guest with an emulated watchdog device. The guest has no network, and needs no KVM."""

import base64
import hashlib
import json
import shutil
import socket
import subprocess
import tempfile
from pathlib import Path

from debian import TARGET, bootstrap, install_tools, output, suite
from lab import wait_until

TOOLS = {"mmdebstrap": "mmdebstrap", "mkfs.ext4": "e2fsprogs", "qemu-system-x86_64": "qemu-system-x86"}
PACKAGES = "linux-image-amd64 initramfs-tools zstd systemd-sysv udev kmod sudo postgresql"
TIMEOUT_S = 900

# These two scripts run outside the new tree, whose path is $1.
SETUP = """
set -e
cd "$1"
mkdir -p etc/postgresql-common/createcluster.d etc/initramfs-tools/conf.d usr/share/initramfs-tools/modules.d
echo 'create_main_cluster = false' >etc/postgresql-common/createcluster.d/guest.conf
echo MODULES=list >etc/initramfs-tools/conf.d/guest
printf '%s\\n' virtio_pci virtio_blk ext4 >usr/share/initramfs-tools/modules.d/guest
"""
# The agent reads one command per line from the second serial port, and replies with its exit status and output.
CUSTOMIZE = """
set -e
cd "$1"
echo guest >etc/hostname
echo '127.0.0.1 localhost guest' >etc/hosts
cat >agent <<'END'
exec <>/dev/ttyS1 >&0
stty raw -echo
echo booted
while read -r line; do
    sh -ec "$(echo "$line" | base64 -d)" </dev/null >/run/output 2>&1
    echo "$? $(base64 -w0 /run/output)"
done
END
printf '[Service]\\nExecStart=/bin/sh /agent\\n' >etc/systemd/system/agent.service
ln -s ../agent.service etc/systemd/system/multi-user.target.wants/
"""


def system_image() -> Path:
    """Returns a directory with a kernel and a disk, which are built once for each version of the recipe."""
    install_tools(TOOLS)
    recipe = hashlib.sha256((PACKAGES + SETUP + CUSTOMIZE).encode()).hexdigest()[:8]
    image = TARGET / "debian-guests" / f"{suite()}-{recipe}"
    if not (image / "disk").exists():
        print(f"Building a Debian guest in {image}", flush=True)
        image.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=image) as work:
            tree, disk = Path(work, "tree"), Path(work, "disk")
            bootstrap(tree, f"--include={PACKAGES}", f"--setup-hook={SETUP}", f"--customize-hook={CUSTOMIZE}")
            for name in ["vmlinuz", "initrd.img"]:
                shutil.copy(tree / name, image)
            output("mkfs.ext4", "-q", "-d", tree, disk, "3G")
            disk.rename(image / "disk")
    return image


def connect(path: Path) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    wait_until(f"QEMU listens on {path}", lambda: connection.connect_ex(str(path)) == 0)
    connection.settimeout(TIMEOUT_S)
    return connection


def start_qemu(directory: Path, files: Path) -> subprocess.Popen[bytes]:
    """Starts a paused guest, whose /dev/vdb has a copy of `files`. Its writes do not change the cached image."""
    image = system_image()
    output("mkfs.ext4", "-q", "-d", files, directory / "files.img", "1G")
    # Without address randomization, QEMU can reuse translated code between processes.
    kernel = "root=/dev/vda rw console=ttyS0 quiet norandmaps mitigations=off cryptomgr.notests"
    kernel += " systemd.journald.forward_to_console=1 systemd.mask=getty.target systemd.mask=timers.target"
    command = [
        *["qemu-system-x86_64", "-accel", "tcg", "-m", "1G", "-nodefaults", "-display", "none", "-snapshot", "-S"],
        *["-kernel", f"{image}/vmlinuz", "-initrd", f"{image}/initrd.img", "-append", kernel],
        *["-drive", f"file={image}/disk,format=raw,if=virtio", "-drive", "file=files.img,format=raw,if=virtio"],
        *["-serial", "file:console.log", "-serial", "unix:agent,server=on,wait=off"],
        *["-qmp", "unix:qmp,server=on,wait=off", "-device", "i6300esb"],
    ]
    return subprocess.Popen(command, cwd=directory, stdin=subprocess.DEVNULL)


class Guest:
    """The connections to the agent and to QEMU's control socket."""

    def __init__(self, directory: Path) -> None:
        self.agent = connect(directory / "agent").makefile("rwb")
        control = connect(directory / "qmp")
        control.sendall(b'{"execute": "qmp_capabilities"} {"execute": "cont"}')
        self.events = control.makefile()

    def wait_for_boot(self) -> None:
        line = self.agent.readline()
        assert line.endswith(b"booted\n"), line

    def wait_for_event(self, name: str, since: float = 0) -> float:
        """Returns the Unix time of QEMU's next event with this name that is later than `since`."""
        stamps = (event["timestamp"] for event in map(json.loads, self.events) if event.get("event") == name)
        times = (float(stamp["seconds"] + stamp["microseconds"] / 1e6) for stamp in stamps)
        return next(moment for moment in times if moment > since)

    def run(self, script: str) -> str:
        """Runs a shell script as root, and returns its output. Fails if the guest has been reset meanwhile."""
        self.agent.write(base64.b64encode(script.encode()) + b"\n")
        self.agent.flush()
        line = self.agent.readline()
        assert not line.endswith(b"booted\n"), f"the guest was reset before or during: {script}"
        status, _, encoded = line.partition(b" ")
        printed = base64.b64decode(encoded).decode(errors="replace").strip()
        assert status == b"0", f"$ {script}\n{printed}\nexit status {status.decode()}"
        return printed

    def wait_until(self, condition: str) -> None:
        """Repeats a shell command until it succeeds."""
        self.run(f"for _ in $(seq 200); do if {condition}; then exit; fi; sleep 2; done; exit 1")
