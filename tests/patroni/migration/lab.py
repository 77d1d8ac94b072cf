"""Provides three nodes on the loopback interface that Patroni or Surus can manage, and one etcd server."""

import base64
import contextlib
import http.client
import json
import os
import pwd
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import psycopg2

HOST = "127.0.0.1"
SCOPE = "main"
PASSWORD = "a-password-that-no-report-may-contain"
PG_HBA = ["local all all trust", f"host replication replicator {HOST}/32 md5", f"host all postgres {HOST}/32 md5"]
TIMEOUT_S = 120
# Patroni and PostgreSQL refuse to run as root.
ACCOUNT = pwd.getpwnam("postgres") if os.geteuid() == 0 else None


class Failure(Exception):
    """A check of the test failed."""


def wait_until(description: str, condition: Callable[[], object]) -> None:
    """Polls until the condition holds. A server that does not respond yet counts as false."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        reason = ""
        try:
            if condition():
                return
        except (OSError, http.client.HTTPException, psycopg2.OperationalError) as error:
            reason = f": {error}"
        if time.monotonic() > deadline:
            raise Failure(f"timed out after {TIMEOUT_S} s waiting until {description}{reason}")
        time.sleep(0.2)


def free_ports() -> Iterator[int]:
    """Yields ports below the ephemeral range, so that no client takes one between two daemons."""
    for port in random.sample(range(10000, 20000), 10000):
        with socket.socket() as probe:
            try:
                probe.bind((HOST, port))
            except OSError:
                continue
        yield port


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


def postgres_bin_dir() -> Path:
    """Returns the directory of the first server on PATH, or else of the distribution's latest."""
    on_path = shutil.which("postgres")
    servers = [Path(on_path).resolve()] if on_path else sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"))
    if not servers:
        raise Failure("PostgreSQL is not installed; run scripts/install-postgresql")
    return servers[-1].parent


def make_directory(path: Path) -> Path:
    path.mkdir()
    if ACCOUNT:
        os.chown(path, ACCOUNT.pw_uid, ACCOUNT.pw_gid)
    return path


def environment(home: Path) -> dict[str, str]:
    """Returns an environment without the caller's PATRONI_*, PG* and proxy variables."""
    return {"PATH": "/usr/bin:/bin", "HOME": str(home), "LANG": "C.UTF-8"}


def spawn(command: list[str], home: Path, log: Path) -> subprocess.Popen[bytes]:
    with log.open("ab") as output:
        return subprocess.Popen(
            command,
            cwd=home,
            env=environment(home),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            user=ACCOUNT.pw_uid if ACCOUNT else None,
            group=ACCOUNT.pw_gid if ACCOUNT else None,
            extra_groups=[] if ACCOUNT else None,
            start_new_session=True,
        )


class Node:
    """One PostgreSQL server, and the daemon that currently manages it."""

    def __init__(self, root: Path, name: str, ports: Iterator[int]) -> None:
        self.name = name
        self.home = make_directory(root / name)
        self.port, self.rest_port, self.raft_port = next(ports), next(ports), next(ports)
        self.server_log = self.home / "postgresql.log"
        self.daemon: subprocess.Popen[bytes] | None = None
        self.programs = {"patroni": [f"{root}/venv/bin/python", "-m", "patroni"], "surus": [f"{root}/surus", "run"]}
        self.patronictl_command = [f"{root}/venv/bin/python", f"{root}/venv/bin/patronictl"]
        self.surus_command = [f"{root}/surus"]

    def write_files(self, etcd_port: int, partners: list["Node"]) -> None:
        """Writes patroni.yml, and surus.yml as a copy of it with the DCS section replaced."""
        common: dict[str, object] = {
            "scope": SCOPE,
            "name": self.name,
            "restapi": {
                "listen": f"{HOST}:{self.rest_port}",
                "connect_address": f"{HOST}:{self.rest_port}",
                "authentication": {"username": "admin", "password": PASSWORD},
            },
            "bootstrap": {
                "dcs": {
                    "ttl": 30,
                    "loop_wait": 1,
                    "retry_timeout": 10,
                    "postgresql": {
                        "use_pg_rewind": True,
                        "pg_hba": PG_HBA,
                        "parameters": {"wal_level": "logical", "archive_mode": "on"},
                    },
                },
                "initdb": ["data-checksums", "no-sync"],
            },
            "postgresql": {
                "listen": f"{HOST}:{self.port}",
                "connect_address": f"{HOST}:{self.port}",
                "data_dir": f"{self.home}/data",
                "bin_dir": str(postgres_bin_dir()),
                "pgpass": f"{self.home}/pgpass",
                "authentication": {
                    "superuser": {"username": "postgres", "password": PASSWORD},
                    "replication": {"username": "replicator", "password": PASSWORD},
                },
                "basebackup": {"checkpoint": "fast"},
                "parameters": {
                    "unix_socket_directories": str(self.home),
                    "logging_collector": "on",
                    "log_directory": str(self.home),
                    "log_filename": self.server_log.name,
                },
            },
            "watchdog": {"mode": "off"},
        }
        raft = {
            "data_dir": f"{self.home}/raft",
            "self_addr": f"{HOST}:{self.raft_port}",
            "partner_addrs": [f"{HOST}:{partner.raft_port}" for partner in partners],
            "password": PASSWORD,
        }
        etcd = {"hosts": f"{HOST}:{etcd_port}"}
        for program, config in [("patroni", common | {"etcd3": etcd}), ("surus", common | {"raft": raft})]:
            path = self.home / f"{program}.yml"
            path.write_text(json.dumps(config, indent=2))
            path.chmod(0o600)
            if ACCOUNT:
                os.chown(path, ACCOUNT.pw_uid, ACCOUNT.pw_gid)

    def start(self, program: str) -> None:
        """Starts `patroni` or `surus`, and waits for its REST API, as systemd waits for the service."""
        command = [*self.programs[program], f"{self.home}/{program}.yml"]
        self.daemon = daemon = spawn(command, self.home, self.home / f"{program}.log")
        wait_until(f"{program} responds on {self.name}", lambda: daemon.poll() is not None or self.get("/patroni"))
        if daemon.poll() is not None:
            raise Failure(f"{program} on {self.name} exited with code {daemon.returncode}")

    def stop(self) -> None:
        """Stops only the daemon, as both services do with KillMode=process."""
        assert self.daemon
        self.daemon.terminate()
        self.daemon.wait(TIMEOUT_S)

    def patronictl(self, *arguments: str, answers: str = "") -> str:
        return self.run([*self.patronictl_command, "-c", f"{self.home}/patroni.yml", *arguments], answers, 0)

    def surus(self, *arguments: str, exit_code: int = 0) -> str:
        return self.run([*self.surus_command, "-c", f"{self.home}/surus.yml", *arguments], "", exit_code)

    def run(self, command: list[str], answers: str, exit_code: int) -> str:
        result = subprocess.run(
            command,
            cwd=self.home,
            env=environment(self.home),
            input=answers,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_S,
        )
        if result.returncode != exit_code:
            raise Failure(f"{' '.join(command)} exited with code {result.returncode}:\n{result.stdout}")
        return result.stdout

    def get(self, path: str) -> Any:
        """Returns the JSON body of a response from the REST API, whatever its status."""
        # Without a login, Surus masks the values of the configuration that are not known to be public.
        login = base64.b64encode(f"admin:{PASSWORD}".encode()).decode()
        with contextlib.closing(http.client.HTTPConnection(HOST, self.rest_port, timeout=TIMEOUT_S)) as connection:
            connection.request("GET", path, headers={"Authorization": f"Basic {login}"})
            body = connection.getresponse().read()
        try:
            return json.loads(body)
        except ValueError:
            raise http.client.HTTPException(f"GET {path} on {self.name} returned {body!r}") from None

    def sql(self, query: str) -> list[tuple[Any, ...]]:
        connection = psycopg2.connect(host=str(self.home), port=self.port, user="postgres", dbname="postgres")
        with contextlib.closing(connection):
            connection.autocommit = True
            cursor = connection.cursor()
            cursor.execute(query)
            return cursor.fetchall() if cursor.description else []

    def value(self, query: str) -> Any:
        return self.sql(query)[0][0]


def processes_in(root: Path) -> list[int]:
    """Returns the processes whose program or working directory is in `root`. Servers and guards are not children."""
    found = set()
    for link in [*Path("/proc").glob("[0-9]*/exe"), *Path("/proc").glob("[0-9]*/cwd")]:
        with contextlib.suppress(OSError):
            if link.readlink().is_relative_to(root):
                found.add(int(link.parent.name))
    return sorted(found)


def signal_all(pids: list[int], number: int) -> bool:
    """Returns true if there was no process to signal."""
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)
    return not pids


def quit_server(node: Node) -> bool:
    """Returns true once the server is gone. After SIGQUIT, unlike SIGKILL, it removes its shared memory."""
    return signal_all(processes_in(node.home / "data"), signal.SIGQUIT)


def stop_everything(root: Path, nodes: list[Node]) -> None:
    for node in nodes:
        if node.daemon:
            node.daemon.kill()
            node.daemon.wait()
    try:
        wait_until("PostgreSQL has stopped", lambda: all([quit_server(node) for node in nodes]))
    finally:
        wait_until("all processes have exited", lambda: signal_all(processes_in(root), signal.SIGKILL))


def print_logs(root: Path) -> None:
    for log in sorted(root.glob("*/*.log")):
        # Patroni logs one such line per loop.
        lines = [line for line in log.read_text(errors="replace").splitlines() if "no action. I am" not in line]
        print(f"\n== End of {log.relative_to(root)}", *lines[-40:], sep="\n", file=sys.stderr)


@contextlib.contextmanager
def three_nodes(surus: Path) -> Iterator[list[Node]]:
    """Yields nodes whose daemons are not started yet. Prints the logs after a failure, and removes everything."""
    with tempfile.TemporaryDirectory(prefix="surus-migration-") as directory:
        root = Path(directory).resolve()
        root.chmod(0o755)
        # PostgreSQL's OS user may have no access to the checkout.
        shutil.copy(surus, root / "surus")
        shutil.copytree(sys.prefix, root / "venv", symlinks=True)
        ports = free_ports()
        nodes = [Node(root, f"pg{number}", ports) for number in (1, 2, 3)]
        etcd_port, peer_url = next(ports), f"http://{HOST}:{next(ports)}"
        for node in nodes:
            node.write_files(etcd_port, [other for other in nodes if other is not node])
        etcd = [f"{root}/venv/bin/etcd", f"--initial-cluster=default={peer_url}"]
        etcd += [f"--{option}-client-urls=http://{HOST}:{etcd_port}" for option in ("listen", "advertise")]
        etcd += [f"--{option}-peer-urls={peer_url}" for option in ("listen", "initial-advertise")]
        try:
            spawn(etcd, make_directory(root / "etcd"), root / "etcd/etcd.log")
            wait_until("etcd listens", lambda: is_listening(etcd_port))
            yield nodes
        except Exception:
            print_logs(root)
            raise
        finally:
            stop_everything(root, nodes)
