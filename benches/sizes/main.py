"""Measures the CPU time of commands and routes for an input, and for one with ten times as many elements."""

import argparse
import functools
import http.client
import json
import os
import pwd
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from inputs import CHARTS, DUMPS, DYNAMIC, FILES, LOGINS, Json, Shape, merged

PORT = 25820
TIMEOUT_S = 30
READS = ["/config", "/config/warnings", "/cluster", "/metrics", "/why", "/events", "/doctor", "/ui/data", "/dump"]


class Cost(NamedTuple):
    cpu_s: float
    note: str


Case = tuple[str, Callable[[int], Cost]]


class Node:
    """Runs commands, and a cluster of one member."""

    def __init__(self, root: Path, program: str, bin_dir: Path) -> None:
        self.root, self.program = root, program
        self.daemon: subprocess.Popen[bytes] | None = None
        accounts = {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}}
        self.config: Json = {
            "scope": "sizes",
            "name": "n1",
            "restapi": {"listen": f"127.0.0.1:{PORT + 1}"},
            "raft": {"data_dir": f"{root}/raft", "self_addr": f"127.0.0.1:{PORT + 2}"},
            "bootstrap": {"dcs": {"ttl": 120, "postgresql": {"pg_hba": LOGINS}}},
            "watchdog": {"mode": "off"},
            "postgresql": {
                "listen": f"127.0.0.1:{PORT}",
                "data_dir": f"{root}/data",
                "bin_dir": str(bin_dir),
                "pgpass": f"{root}/pgpass",
                "authentication": accounts,
                "parameters": {"unix_socket_directories": str(root), "fsync": "off"},
            },
        }
        self.file = self.write("surus.yml", self.config)

    def write(self, name: str, value: Json) -> str:
        (self.root / name).write_text(json.dumps(value, indent=None if name.endswith(".json") else 1))
        return str(self.root / name)

    def run(self, *words: str) -> Cost:
        """Returns the cost of a command and its children. GNU time keeps this script's memory out of the figure."""
        command = ["time", "-qf", "%U %S %M", "-o", "time", "timeout", str(TIMEOUT_S), self.program, *words]
        with (self.root / "output").open("w") as output:
            code = subprocess.call(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, cwd=self.root)
        user_s, system_s, kib = (self.root / "time").read_text().split()
        return Cost(float(user_s) + float(system_s), f"exit code {code}, {int(kib) >> 10} MiB")

    def start(self) -> None:
        with (self.root / "surus.log").open("w") as log:
            self.daemon = subprocess.Popen([self.program, "run", self.file], stdout=log, stderr=log)
        if subprocess.call([self.program, "ctl", "-c", self.file, "wait", "leader"], stdout=subprocess.DEVNULL):
            raise SystemExit((self.root / "surus.log").read_text())

    def stop(self) -> None:
        if self.daemon:
            self.daemon.terminate()
            self.daemon.wait()
        self.daemon = None
        for name in ["raft", "data"]:
            shutil.rmtree(self.root / name, ignore_errors=True)

    def request(self, method: str, path: str, body: Json | None = None) -> str:
        connection = http.client.HTTPConnection("127.0.0.1", PORT + 1, timeout=TIMEOUT_S)
        try:
            text = None if body is None else json.dumps(body, separators=(",", ":"))
            connection.request(method, path, text, {"Content-Type": "application/json"})
            response = connection.getresponse()
            response.read()
            return str(response.status)
        except TimeoutError:
            return "timeout"
        finally:
            connection.close()

    def cpu_s(self) -> list[float]:
        """Returns the CPU time of the daemon without its children, and that of its consensus thread."""
        assert self.daemon
        process = Path(f"/proc/{self.daemon.pid}")
        threads = sorted((process / "task").iterdir(), key=lambda thread: int(thread.name))
        # Consensus starts before the REST API, whose thread has the same name.
        consensus = next(it for it in threads if (it / "comm").read_text().startswith("actix-rt"))
        fields = [(it / "stat").read_text().rpartition(")")[2].split() for it in [process, consensus]]
        return [(int(it[11]) + int(it[12])) / os.sysconf("SC_CLK_TCK") for it in fields]


def validate(node: Node, shape: Shape, count: int) -> Cost:
    return node.run("validate", "--ignore-listen-port", node.write("input.yml", merged(node.config, shape(count))))


def on_file(node: Node, words: list[str], shape: Shape, count: int) -> Cost:
    path = node.write("input.json", shape(count))
    cost = node.run(*words, path)
    return Cost(cost.cpu_s, f"{cost.note} for {Path(path).stat().st_size / 2**20:.1f} MiB")


def change(node: Node, shape: Shape, count: int) -> Cost:
    """Sends a patch to a new cluster, reads the routes, and restores the configuration with edit-config."""
    node.start()
    try:
        before = node.cpu_s()
        status = node.request("PATCH", "/config", shape(count))
        failed = [path for path in READS if node.request("GET", path) != "200"]
        # The daemon applies the change in the background.
        time.sleep(3)
        first = node.write("first.yml", node.config["bootstrap"]["dcs"])
        edit = node.run("ctl", "-c", node.file, "edit-config", "--force", "--replace", first)
        daemon_s, consensus_s = (now - then for now, then in zip(node.cpu_s(), before, strict=True))
        note = f"status {status}, consensus {consensus_s:.2f} s, edit-config {edit.cpu_s:.2f} s"
        return Cost(daemon_s + edit.cpu_s, note + "".join(f", {path} failed" for path in failed))
    finally:
        node.stop()


def cases(node: Node) -> Iterator[Case]:
    @functools.cache
    def dump() -> Json:
        node.start()
        try:
            return dict(json.loads(subprocess.check_output([node.program, "dump", "-c", node.file, "--json"])))
        finally:
            node.stop()

    def in_dcs(shape: Shape, count: int) -> Json:
        return {"bootstrap": {"dcs": shape(count)}}

    def enlarged(name: str, count: int) -> Json:
        return DUMPS[name](dump(), count)

    for name, shape in FILES.items():
        yield f"validate: {name}", functools.partial(validate, node, shape)
    for name, shape in DYNAMIC.items():
        yield f"validate bootstrap.dcs: {name}", functools.partial(validate, node, functools.partial(in_dcs, shape))
    for command in ["chart check", "chart draw", "chart step"]:
        for name, shape in CHARTS.items():
            yield f"{command}: {name}", functools.partial(on_file, node, command.split(), shape)
    for command in ["replay", "view", "ctl why --dump", "what-if --runs 1 --each --dump"]:
        for name in DUMPS:
            shape = functools.partial(enlarged, name)
            yield f"{command}: {name}", functools.partial(on_file, node, command.split(), shape)
    for name, shape in DYNAMIC.items():
        yield f"routes: {name}", functools.partial(change, node, shape)


def main() -> None:
    parser = argparse.ArgumentParser(description=f"{__doc__} Needs root and GNU time.")
    parser.add_argument("pattern", nargs="?", default="", help="a regular expression that selects cases by name")
    parser.add_argument("--program", default="target/release/surus")
    parser.add_argument("--bin-dir", type=Path, default=Path("/usr/lib/postgresql/15/bin"))
    parser.add_argument("--count", type=int, default=1000, help="the number of elements of the small input")
    options = parser.parse_args()
    root, owner = Path(tempfile.mkdtemp(prefix="surus-sizes-")), pwd.getpwnam("postgres")
    os.chown(root, owner.pw_uid, owner.pw_gid)
    node = Node(root, str(Path(options.program).resolve()), options.bin_dir)
    print("| Case | Small (s) | Large (s) | Ratio | Large input |\n|---|---|---|---|---|")
    try:
        for name, measure in cases(node):
            if re.search(options.pattern, name):
                small, large = measure(options.count), measure(10 * options.count)
                ratio = large.cpu_s / max(small.cpu_s, 0.01)
                print(f"| {name} | {small.cpu_s:.2f} | {large.cpu_s:.2f} | {ratio:.0f} | {large.note} |", flush=True)
    finally:
        node.stop()
        shutil.rmtree(root)


if __name__ == "__main__":
    main()
