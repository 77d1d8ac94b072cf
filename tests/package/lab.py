#!/usr/bin/env python3
"""Boots bare Debian hosts with systemd-nspawn, on a private network without a route out. Needs root.

The hosts are pg1, pg2, pg3 (10.0.0.1 to 10.0.0.3) and app (10.0.0.10). Commands run as the user admin, who can use
sudo, and ssh to every host as admin or root. `apt install` offers PostgreSQL, HAProxy, PgBouncer and pgBackRest. The
directory /srv/shared is the same on all hosts, like a network file system.
"""

import argparse
import contextlib
import hashlib
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from debian import TARGET, bare_tree, output

ADDRESSES = {"pg1": "10.0.0.1", "pg2": "10.0.0.2", "pg3": "10.0.0.3", "app": "10.0.0.10"}
DATABASE_HOSTS = ["pg1", "pg2", "pg3"]

# Runs in the host's directory and in a new mount namespace, so the mounts disappear with the host.
BOOT = """
set -e
cgroup=$1 name=$2 network=$3
shift 3
echo $$ >"$cgroup/cgroup.procs"
# The host gets only the cgroup v2 hierarchy, even if this machine also has v1 controllers.
mount --bind "$cgroup/.." /sys/fs/cgroup
mount -t overlay -o lowerdir=../tree,upperdir=files,workdir=overlay overlay mount
if [ -e disk.img ]; then mount -o loop,X-mount.mkdir disk.img mount/var/lib/postgresql; fi
mkdir -p /run/systemd/nspawn
mount -t tmpfs tmpfs /run/systemd/nspawn
exec systemd-nspawn --boot --directory=mount --machine="$name" --network-namespace-path="/run/netns/$network" \
    --register=no --keep-unit --settings=no --link-journal=no --resolv-conf=off --timezone=off --console=read-only "$@"
"""


def wait_until(description: str, condition: Callable[[], object], seconds: float = 120) -> None:
    """Polls `condition` until its result is true."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {description}")
        time.sleep(0.25)


def cgroup_root() -> Path:
    return Path(output("findmnt", "--types=cgroup2", "--first-only", "--noheadings", "--output=TARGET").strip())


def is_init(pid: str) -> bool:
    """Returns whether a process has PID 1 in its own namespace. It may have exited since it was listed."""
    try:
        status = Path("/proc", pid, "status").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return False
    return status.partition("NSpid:")[2].splitlines()[0].split()[-1] == "1"


def delete_network_namespace(name: str) -> None:
    if Path("/run/netns", name).exists():
        output("ip", "netns", "delete", name)


class Host:
    """A container with its own files, cgroup and network namespace."""

    def __init__(self, name: str, lab_directory: Path, switch: str, addresses: dict[str, str] = ADDRESSES) -> None:
        self.name = name
        self.addresses = addresses
        self.address = addresses[name]
        self.directory = lab_directory / name
        self.switch = switch
        self.network = f"{switch}-{name}"
        self.cgroup = cgroup_root() / self.network

    def create(self, disk_megabytes: int | None) -> None:
        for name in ["files/etc", "overlay", "mount"]:
            (self.directory / name).mkdir(parents=True)
        hosts = "".join(f"{address} {name}\n" for name, address in self.addresses.items())
        (self.directory / "files/etc/hosts").write_text("127.0.0.1 localhost\n" + hosts)
        (self.directory / "files/etc/hostname").write_text(self.name + "\n")
        if disk_megabytes:
            output("mkfs.ext4", "-q", "-m0", self.directory / "disk.img", f"{disk_megabytes}M")

    def init_pid(self) -> str | None:
        """Returns the PID that the host's first process has on this machine, or None if the host is off."""
        # systemd moves itself from the first cgroup to the second.
        for directory in ["payload", "payload/init.scope"]:
            with contextlib.suppress(OSError, StopIteration):
                return next(filter(is_init, (self.cgroup / directory / "cgroup.procs").read_text().split()))
        return None

    def connect(self) -> None:
        """Creates the host's network namespace."""
        output("ip", "netns", "add", self.network)
        output("ip", "-n", self.switch, "link", "add", self.name, "type", "veth", "peer", "eth0", "netns", self.network)
        output("ip", "-n", self.switch, "link", "set", self.name, "master", "bridge0", "up")
        # A fixed MAC address keeps the other hosts' ARP entries valid across a reboot.
        mac = "02:00:" + ":".join(f"{int(part):02x}" for part in self.address.split("."))
        output("ip", "-n", self.network, "link", "set", "eth0", "address", mac, "up")
        output("ip", "-n", self.network, "address", "add", f"{self.address}/24", "dev", "eth0")
        output("ip", "-n", self.network, "link", "set", "lo", "up")
        # The subnet of a second site is on the same bridge.
        for subnet in {address.rpartition(".")[0] for address in self.addresses.values()}:
            if not self.address.startswith(f"{subnet}."):
                output("ip", "-n", self.network, "route", "add", f"{subnet}.0/24", "dev", "eth0")

    def start(self, command: list[str]) -> subprocess.Popen[bytes]:
        """Connects the host and starts the `command` that runs it."""
        self.connect()
        with (self.directory / "console.log").open("a") as log:
            return subprocess.Popen(
                command,
                cwd=self.directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def power_on(self) -> None:
        if self.init_pid():
            return
        self.power_off()  # A host that shut itself down leaves its namespace and cgroup behind.
        self.cgroup.mkdir()
        shared = f"--bind={self.directory.parent / 'shared'}:/srv/shared"
        self.start(["unshare", "--mount", "sh", "-c", BOOT, "boot", str(self.cgroup), self.name, self.network, shared])
        try:
            wait_until(f"{self.name} has booted", self.has_booted)
        except TimeoutError:
            print((self.directory / "console.log").read_text(errors="replace"), file=sys.stderr)
            raise

    def shut_down(self, command: str = "sudo poweroff") -> None:
        # The command dies with its host, so it has no meaningful exit status.
        self.attempt(command)
        wait_until(f"{self.name} is off", lambda: not self.init_pid())

    def has_booted(self) -> bool:
        return bool(self.init_pid()) and self.attempt("systemctl is-active multi-user.target").returncode == 0

    def power_off(self) -> None:
        """Disconnects the host before killing its processes, so that no peer sees a connection close."""
        subprocess.run(["ip", "-n", self.switch, "link", "delete", self.name], stderr=subprocess.DEVNULL, check=False)
        if self.cgroup.exists():
            (self.cgroup / "cgroup.kill").write_text("1")
            wait_until(f"{self.name} is off", lambda: "populated 0" in (self.cgroup / "cgroup.events").read_text())
            for directory, _, _ in os.walk(self.cgroup, topdown=False):
                os.rmdir(directory)
        delete_network_namespace(self.network)

    def login(self, command: str | None) -> list[str]:
        """Returns the arguments that run a shell command on the host, or an interactive shell."""
        pid = self.init_pid()
        if pid is None:
            raise SystemExit(f"host {self.name} is off")
        environment = ["env", "--ignore-environment", "LANG=C.UTF-8", f"TERM={os.environ.get('TERM', 'dumb')}"]
        login = ["/sbin/runuser", "--login", "--whitelist-environment=LANG", "admin"]
        shell = [] if command is None else ["--command", command]
        return ["nsenter", "--all", f"--target={pid}", *environment, *login, *shell]

    def attempt(self, command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a shell command without a terminal. The result's `stdout` includes standard error."""
        return subprocess.run(
            self.login(command),
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
            timeout=600,
            check=False,
        )

    def run(self, command: str, stdin: str = "") -> str:
        """Runs a shell command that must succeed, and returns its output."""
        result = self.attempt(command, stdin)
        if result.returncode != 0:
            raise AssertionError(f"{self.name}$ {command}\n{result.stdout}exit status {result.returncode}")
        return result.stdout.strip()

    def check_doctor(self, program: str = "sudo surus") -> None:
        """Requires that `doctor` finds no risk. New replicas stream about a second before they can take over."""
        command = f"{program} doctor --check"
        starting = r"WARNING: the cluster is being initialized: replicas of \w+ are being built or started\n"

        def finds_no_risk() -> bool:
            result = self.attempt(command)
            if result.returncode != 0 and not re.fullmatch(starting, result.stdout):
                raise AssertionError(f"{self.name}$ {command}\n{result.stdout}exit status {result.returncode}")
            return result.returncode == 0

        wait_until("the cluster is initialized", finds_no_risk, 10)

    def upload(self, file: Path) -> None:
        """Copies a file into admin's home directory."""
        with file.open("rb") as content:
            subprocess.run(self.login(f"cat >'{file.name}'"), stdin=content, check=True)


class Lab:
    """The hosts, and a namespace with the bridge between them. Labs in different directories are independent."""

    def __init__(self, directory: Path, addresses: dict[str, str] = ADDRESSES) -> None:
        self.directory = directory.resolve()
        self.switch = "surus-" + hashlib.sha256(bytes(self.directory)).hexdigest()[:8]
        self.hosts = {name: Host(name, self.directory, self.switch, addresses) for name in addresses}

    def create(self, tree: Path | None = None) -> None:
        """Creates the directory and the network, but no host. The hosts boot from `tree`, by default the bare tree."""
        if self.directory.exists():
            raise SystemExit(f"{self.directory} exists; remove an earlier lab with `down`")
        tree = tree or bare_tree()
        (self.directory / "shared").mkdir(parents=True)
        (self.directory / "tree").symlink_to(tree)
        output("ip", "netns", "add", self.switch)
        output("ip", "-n", self.switch, "link", "add", "bridge0", "up", "type", "bridge")

    def up(self, package: Path | None = None, disk_megabytes: int | None = None) -> None:
        self.create()
        for name, host in self.hosts.items():
            host.create(disk_megabytes if name in DATABASE_HOSTS else None)
            host.power_on()
            if package:
                host.upload(package)

    def down(self) -> None:
        for host in self.hosts.values():
            host.power_off()
        delete_network_namespace(self.switch)
        # The link shows that `create` made this directory.
        if (self.directory / "tree").is_symlink():
            shutil.rmtree(self.directory)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--directory", type=Path, default=TARGET / "lab", help="the hosts' files (default: target/lab)")
    actions = parser.add_subparsers(dest="action", required=True)
    up = actions.add_parser("up", help="create and boot the hosts")
    up.add_argument("--package", type=Path, metavar="FILE", help="copy this file to admin's home on every host")
    up.add_argument("--disk", type=int, metavar="MB", help="put /var/lib/postgresql on a file system of this size")
    run = actions.add_parser("run", help="run a shell command on a host, or open a shell")
    run.add_argument("host", choices=ADDRESSES)
    run.add_argument("command", nargs=argparse.REMAINDER, help="joined with spaces, as by ssh")
    actions.add_parser("power-off", help="stop a host without a shutdown").add_argument("host", choices=ADDRESSES)
    actions.add_parser("power-on", help="boot a host again").add_argument("host", choices=ADDRESSES)
    actions.add_parser("down", help="stop the hosts and delete their files")
    return parser.parse_args()


def main() -> None:
    arguments = parse_arguments()
    if os.geteuid() != 0:
        raise SystemExit("the lab needs root")
    os.umask(0o022)
    lab = Lab(arguments.directory)
    match arguments.action:
        case "up":
            lab.up(arguments.package, arguments.disk)
        case "run":
            os.execvp("nsenter", lab.hosts[arguments.host].login(" ".join(arguments.command) or None))
        case "power-off":
            lab.hosts[arguments.host].power_off()
        case "power-on":
            lab.hosts[arguments.host].power_on()
        case "down":
            lab.down()


if __name__ == "__main__":
    main()
