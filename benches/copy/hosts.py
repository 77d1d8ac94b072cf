"""Two hosts on one machine: network namespaces that are connected by a rate-limited link."""

import os
import pwd
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

OS_USER = "postgres"
SOURCE_ADDRESS = "192.0.2.1"
REMOTE_ADDRESS = "192.0.2.2"
LINK = "link0"
LINK_MBIT = 200
# A fixed environment keeps the caller's PG* and PGBACKREST_* variables away from the programs.
ENVIRONMENT = {"PATH": os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin", "LC_ALL": "C"}

Argument = str | Path


class Failure(Exception):
    """An error that ends the benchmark."""


def run(*command: Argument, stdin: str = "") -> str:
    """Runs a command and returns its standard output."""
    result = subprocess.run(
        command, input=stdin, capture_output=True, text=True, env=ENVIRONMENT, cwd="/"
    )
    if result.returncode != 0:
        words = " ".join(map(str, command))
        raise Failure(f"`{words}` exited with {result.returncode}:\n{result.stderr.strip()}")
    return result.stdout.strip()


def wait_until(event: str, has_happened: Callable[[], bool], interval: float = 0.02) -> None:
    deadline = time.monotonic() + 600
    while not has_happened():
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting until {event}")
        time.sleep(interval)


def give_to_os_user(path: Path) -> None:
    user = pwd.getpwnam(OS_USER)
    os.chown(path, user.pw_uid, user.pw_gid)


def remove_files(files: Iterable[Argument]) -> None:
    """Removes files in parallel, because each removal may wait for the disk to discard blocks."""
    with ThreadPoolExecutor(32) as pool:
        list(pool.map(os.unlink, files))


def remove_tree(directory: Path) -> None:
    remove_files(Path(parent, name) for parent, _, names in os.walk(directory) for name in names)
    shutil.rmtree(directory)


class Host:
    """A network namespace and an IPC namespace, which last as long as a process is in them."""

    def __init__(self) -> None:
        self.holder = subprocess.Popen(
            ["unshare", "--net", "--ipc", "sh", "-c", "echo ready; exec cat"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        assert self.holder.stdout is not None
        if not self.holder.stdout.readline():
            raise Failure("could not create a network namespace")
        self.namespace = os.readlink(f"/proc/{self.holder.pid}/ns/net")
        self.as_root = ["nsenter", f"--target={self.holder.pid}", "--net", "--ipc"]
        identity = [f"--reuid={OS_USER}", f"--regid={pwd.getpwnam(OS_USER).pw_gid}"]
        self.as_os_user = [*self.as_root, "setpriv", *identity, "--init-groups"]

    def run(self, *command: Argument, stdin: str = "") -> str:
        """Runs a command as the OS user and returns its standard output."""
        return run(*self.as_os_user, *command, stdin=stdin)

    def spawn(self, *command: Argument, log: Path) -> "subprocess.Popen[str]":
        """Starts a command as the OS user, in a process group of its own."""
        with log.open("w") as output:
            return subprocess.Popen(
                [*self.as_os_user, *command],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                text=True,
                env=ENVIRONMENT,
                cwd="/",
                start_new_session=True,
            )

    def traffic(self, interface: str) -> int:
        """Returns the bytes that have crossed an interface in both directions."""
        for line in Path(f"/proc/{self.holder.pid}/net/dev").read_text().splitlines():
            name, _, counters = line.partition(":")
            if name.strip() == interface:
                received, sent = int(counters.split()[0]), int(counters.split()[8])
                # The loopback interface counts each packet as both sent and received.
                return sent if interface == "lo" else received + sent
        raise Failure(f"interface {interface} does not exist")

    def processes(self) -> list[int]:
        found = []
        for link in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if os.readlink(link / "ns/net") == self.namespace:
                    found.append(int(link.name))
        return found

    def destroy(self) -> None:
        """Kills every process of this host, which also frees its interfaces and shared memory."""
        # The holder ends last, because the kernel reuses the number of a freed namespace.
        while others := [pid for pid in self.processes() if pid != self.holder.pid]:
            for pid in others:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            time.sleep(0.05)
        self.holder.communicate()


@contextmanager
def host() -> Iterator[Host]:
    created = Host()
    try:
        run(*created.as_root, "ip", "link", "set", "lo", "up")
        yield created
    finally:
        created.destroy()


def connect(source: Host, remote: Host) -> None:
    """Connects two hosts by a link that is limited to `LINK_MBIT` in each direction."""
    pair = f"ip link add name {LINK} type veth peer name {LINK} netns {remote.holder.pid}"
    run(*source.as_root, *pair.split())
    for end, address in ((source, SOURCE_ADDRESS), (remote, REMOTE_ADDRESS)):
        for command in (
            f"ip address add {address}/24 dev {LINK}",
            f"ip link set {LINK} up",
            f"tc qdisc add dev {LINK} root tbf rate {LINK_MBIT}mbit burst 256kb latency 50ms",
        ):
            run(*end.as_root, *command.split())
