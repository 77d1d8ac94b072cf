"""Measures `surus ctl restore --list-drops` beside fetching the same WAL and running pg_waldump on it."""

import argparse
import json
import os
import pwd
import resource
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

PORT = 25810
SEGMENT_MIB = 16
# Rows of about 200 bytes, in transactions of 100 rows.
LOAD = """DO $$ BEGIN FOR i IN 1..600 LOOP
    INSERT INTO load SELECT n, repeat('x', 200) FROM generate_series(1, 100) n; COMMIT; END LOOP; END $$"""


class Node:
    """A cluster of one member that archives with pgBackRest."""

    def __init__(self, root: Path, program: str, bin_dir: Path) -> None:
        self.root, self.program, self.bin_dir = root, program, bin_dir
        self.tool = f"pgbackrest --config={root}/pgbackrest.conf --stanza=main"
        (root / "pgbackrest.conf").write_text(
            f"[global]\nrepo1-path={root}/repo\nlog-path={root}\nlock-path={root}\ncompress-type=lz4\n"
            f"log-level-console=warn\n[main]\npg1-path={root}/data\npg1-port={PORT}\npg1-socket-path={root}\n"
        )
        parameters = {"archive_mode": "on", "archive_command": f"{self.tool} archive-push %p", "fsync": "off"}
        parameters |= {"unix_socket_directories": str(root), "max_wal_size": "64MB", "min_wal_size": "32MB"}
        config = {
            "scope": "drops",
            "name": "n1",
            "restapi": {"listen": f"127.0.0.1:{PORT + 1}", "connect_address": f"127.0.0.1:{PORT + 1}"},
            "raft": {"data_dir": f"{root}/raft", "self_addr": f"127.0.0.1:{PORT + 2}"},
            "bootstrap": {"dcs": {"ttl": 120, "postgresql": {"parameters": {"wal_keep_size": "16MB"}}}},
            "postgresql": {
                "listen": f"127.0.0.1:{PORT}",
                "connect_address": f"127.0.0.1:{PORT}",
                "data_dir": f"{root}/data",
                "bin_dir": str(bin_dir),
                "authentication": {
                    "superuser": {"username": "postgres", "password": "benchmark"},
                    "replication": {"username": "replicator", "password": "benchmark"},
                },
                "parameters": parameters,
                "recovery_conf": {"restore_command": f'{self.tool} archive-get %f "%p"'},
            },
        }
        (root / "surus.yml").write_text(json.dumps(config))
        with (root / "surus.log").open("w") as log:
            self.daemon = subprocess.Popen([program, "run", root / "surus.yml"], stdout=log, stderr=log)

    def shell(self, script: str) -> str:
        command = ["runuser", "-u", "postgres", "--", "sh", "-ec", script]
        return subprocess.check_output(command, text=True, cwd=self.root).strip()

    def sql(self, statement: str) -> str:
        command = ["runuser", "-u", "postgres", "--", f"{self.bin_dir}/psql", "-XAtq", f"-h{self.root}", f"-p{PORT}"]
        return subprocess.check_output([*command, "-c", statement], text=True, cwd=self.root).strip()

    def ctl(self, *words: str) -> str:
        return subprocess.check_output([self.program, "ctl", "-c", self.root / "surus.yml", *words], text=True)

    def segment(self) -> str:
        return self.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")

    def cpu_s(self) -> float:
        """Returns the CPU time of this program's finished children, and of the daemon with its own."""
        fields = Path(f"/proc/{self.daemon.pid}/stat").read_text().rpartition(")")[2].split()
        own = resource.getrusage(resource.RUSAGE_CHILDREN)
        return own.ru_utime + own.ru_stime + sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")

    def memory_mib(self) -> float:
        status = Path(f"/proc/{self.daemon.pid}/status").read_text()
        return int(status.partition("RssAnon:")[2].split()[0]) / 1024


def fill(node: Node, mib: int) -> tuple[str, list[str]]:
    """Writes WAL that ends with a drop. Returns the time of its start and its archived segments."""
    node.ctl("wait", "leader")
    node.shell(f"{node.tool} stanza-create")
    node.sql("CREATE TABLE load (id int, note text); CREATE TABLE wanted (id int)")
    since = node.sql("SELECT now()")
    names: list[str] = []
    while len(names) < mib // SEGMENT_MIB:
        node.sql(LOAD)
        node.sql("TRUNCATE load")
        last = node.segment()
        count = int(last[8:16], 16) * 256 + int(last[16:], 16)
        names = [f"00000001{number // 256:08X}{number % 256:08X}" for number in range(1, count + 1)]
    node.sql("DROP TABLE wanted")
    node.sql("SELECT pg_switch_wal()")
    while node.sql("SELECT last_archived_wal FROM pg_stat_archiver") < names[-1]:
        time.sleep(1)
    for _ in range(2):
        node.sql("CHECKPOINT")
    return since, names


def measure(node: Node, work: Callable[[], object]) -> str:
    began, cpu_s = time.monotonic(), node.cpu_s()
    work()
    return f"{time.monotonic() - began:.1f} | {node.cpu_s() - cpu_s:.1f}"


def compare(node: Node, mib: int, runs: int) -> None:
    since, names = fill(node, mib)

    def by_hand() -> None:
        fetch = f"for name in {' '.join(names)}; do {node.tool} archive-get $name {node.root}/wal/$name; done"
        node.shell(f"mkdir wal; {fetch}; {node.bin_dir}/pg_waldump -p wal {names[0]} {names[-1]} >/dev/null; rm -r wal")

    def search() -> None:
        commits = json.loads(node.ctl("restore", "--list-drops", "--since", since, "-f", "json"))["commits"]
        assert commits[-1]["dropped"], "the search has found the drop"

    print("| WAL (MiB) | By hand (s) | Its CPU (s) | Search (s) | Its CPU (s) | Daemon before, after (MiB) |")
    print("|---|---|---|---|---|---|")
    for _ in range(runs):
        before = node.memory_mib()
        times = f"{measure(node, by_hand)} | {measure(node, search)}"
        print(f"| {len(names) * SEGMENT_MIB} | {times} | {before:.0f}, {node.memory_mib():.0f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=f"{__doc__} Needs root and pgBackRest.")
    parser.add_argument("--program", default="target/release/surus")
    parser.add_argument("--bin-dir", type=Path, default=Path("/usr/lib/postgresql/15/bin"))
    parser.add_argument("--size", type=int, default=1024, metavar="MIB")
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    root, owner = Path(tempfile.mkdtemp(prefix="surus-drops-")), pwd.getpwnam("postgres")
    os.chown(root, owner.pw_uid, owner.pw_gid)
    node = Node(root, str(Path(options.program).resolve()), options.bin_dir)
    try:
        compare(node, options.size, options.runs)
    finally:
        node.daemon.terminate()
        node.daemon.wait()
        shutil.rmtree(root)


if __name__ == "__main__":
    main()
