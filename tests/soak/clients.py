"""Runs pgbench on every route to the cluster, and records the errors and the acknowledged commits."""

import enum
import itertools
import os
import re
import shlex
import signal
import subprocess
import threading
import time
from dataclasses import dataclass
from functools import partial
from queue import SimpleQueue

from deployment import PASSWORD, Deployment
from lab import Host, wait_until

SCALE = 5
# The options of pgbench for a client that keeps its session, and for one that connects for each transaction.
PERSISTENT = ["--rate=5"]
RECONNECTING = ["--rate=2", "--connect"]
RECONNECT_DELAY_S = 1
# Without keepalives, a client that waits for a response never notices that the pooler's host has lost power.
LOGIN = f"user=app password={PASSWORD} dbname=app keepalives_idle=10 keepalives_interval=10"
# Adds a row to each transaction. A run is one pgbench process, and its transactions are numbered from 1.
LEDGER_ENTRY = "\\set number :number + 1\nINSERT INTO ledger VALUES (:run, :number);\n"
BALANCES = """
SELECT (SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers),
    (SELECT sum(bbalance) FROM pgbench_branches), (SELECT sum(delta) FROM pgbench_history)
"""


class Route(enum.Enum):
    POOLER = "PgBouncer"
    PRIMARY = "HAProxy's port for the primary"
    REPLICAS = "HAProxy's port for the replicas"


@dataclass(frozen=True)
class Error:
    route: Route
    message: str


def addresses(deployment: Deployment) -> list[tuple[Route, str]]:
    """Returns the connection strings of the three poolers and of HAProxy's ports."""
    proxy = deployment.app.address
    return [
        *[(Route.POOLER, f"host={host.address} port=6432") for host in deployment.members],
        (Route.POOLER, f"host={proxy} port=5002"),
        (Route.PRIMARY, f"host={proxy} port=5000 target_session_attrs=read-write"),
        (Route.REPLICAS, f"host={proxy} port=5001"),
    ]


def wait_for_server(deployment: Deployment, address: str) -> None:
    psql = f"timeout 5 psql '{address} {LOGIN}' -c 'SELECT 1'"
    wait_until(f"{address} leads to a server", lambda: deployment.app.attempt(psql).returncode == 0)


def query(host: Host, statement: str) -> list[str]:
    """Runs a statement on the member's own server, and returns the rows."""
    return host.run(f"sudo -iu postgres psql -XAt app -c {shlex.quote(' '.join(statement.split()))}").splitlines()


class Client(threading.Thread):
    """One client. pgbench exits at its first error, so the client then starts another run."""

    def __init__(self, workload: "Workload", route: Route, address: str, options: list[str]) -> None:
        super().__init__(daemon=True)
        self.workload = workload
        self.route = route
        self.address = address
        self.options = options
        self.process: subprocess.Popen[str] | None = None
        # A transaction has completed after this time.
        self.committed_after = 0.0

    def command(self, run: int) -> list[str]:
        if self.route is Route.REPLICAS:
            script = ["--select-only"]
        else:
            script = ["--file=/srv/shared/write.sql", f"--scale={SCALE}", f"--define=run={run}", "--define=number=0"]
            script += ["--log", f"--log-prefix=/srv/shared/runs/{run}"]
        # Without --pid, nsenter does not fork, so a signal reaches pgbench.
        return [
            *["nsenter", "--mount", "--net", f"--target={self.workload.app_pid}", f"{self.workload.bin_dir}/pgbench"],
            *["--no-vacuum", "--time=1000000", "--progress=1", "--verbose-errors"],
            *self.options,
            *script,
            f"{self.address} {LOGIN}",
        ]

    def run(self) -> None:
        while True:
            with self.workload.lock:
                if self.workload.is_stopping:
                    return
                self.process = subprocess.Popen(
                    self.command(next(self.workload.runs)),
                    env={"PATH": os.environ["PATH"]},
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.PIPE,
                    text=True,
                )
            with self.process:
                self.watch(self.process)
            time.sleep(RECONNECT_DELAY_S)

    def watch(self, process: subprocess.Popen[str]) -> None:
        """Reads pgbench's messages until it exits. Every message other than a progress report is an error."""
        assert process.stderr
        interval_start = time.monotonic()
        for line in process.stderr:
            if progress := re.match(r"progress: \S+ s, (\S+) tps", line):
                if float(progress[1]) > 0:
                    self.committed_after = interval_start
                interval_start = time.monotonic()
            else:
                self.report(line.strip())
        if process.wait() != 0 or not self.workload.is_stopping:
            self.report(f"pgbench exited with status {process.returncode}")

    def has_committed_after(self, instant: float) -> bool:
        return self.committed_after > instant

    def report(self, message: str) -> None:
        self.workload.errors.put(Error(self.route, f"{time.strftime('%T')} {self.address}: {message}"))


class Workload:
    """The clients of all routes."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.app_pid = deployment.app.init_pid()
        self.bin_dir = deployment.app.run("echo /usr/lib/postgresql/*/bin")
        self.runs = itertools.count(1)
        self.errors: SimpleQueue[Error] = SimpleQueue()
        # Keeps a client from starting pgbench while the workload is being stopped.
        self.lock = threading.Lock()
        self.is_stopping = False
        # HAProxy refuses new sessions during a stall (docs/connecting.md), whereas a pooler accepts them.
        self.clients = [
            Client(self, route, address, options)
            for route, address in addresses(deployment)
            for options in (PERSISTENT, RECONNECTING if "port=6432" in address else PERSISTENT)
        ]

    def start(self) -> None:
        app, shared = self.deployment.app, self.deployment.shared
        for _, address in addresses(self.deployment):
            wait_for_server(self.deployment, address)
        primary = f"'host={self.deployment.primary().address} {LOGIN}'"
        app.run(f"pgbench --initialize --quiet --scale={SCALE} {primary}")
        app.run(f"psql {primary} -c 'CREATE TABLE ledger (run int, number int, PRIMARY KEY (run, number))'")
        self.wait_for_replay()
        script = app.run("pgbench --show-script=tpcb-like")
        (shared / "write.sql").write_text(script.replace("END;", f"{LEDGER_ENTRY}END;\n"))
        (shared / "runs").mkdir()
        for client in self.clients:
            client.start()

    def wait_for_commits(self) -> None:
        """Waits until every client has completed another transaction. A closed session has reported its error then."""
        now = time.monotonic()
        for client in self.clients:
            wait_until(f"a client of {client.address} commits", partial(client.has_committed_after, now))

    def wait_for_replay(self) -> None:
        position = self.deployment.sql("SELECT pg_current_wal_flush_lsn()")
        replayed = f"SELECT count(*) FROM pg_stat_replication WHERE replay_lsn >= '{position}'"
        wait_until("both replicas have replayed all WAL", lambda: self.deployment.sql(replayed) == "2")

    def take_errors(self) -> list[Error]:
        """Returns the errors since the previous call."""
        return [self.errors.get() for _ in range(self.errors.qsize())]

    def stop(self, number: signal.Signals) -> None:
        """Stops the clients. pgbench takes SIGALRM as the end of its time, and then completes its log."""
        with self.lock:
            self.is_stopping = True
        for client in self.clients:
            if client.process:
                client.process.send_signal(number)
        wait_until("the clients have exited", lambda: not any(client.is_alive() for client in self.clients))

    def acknowledged(self) -> set[str]:
        """Returns the ledger's rows for the transactions that pgbench has logged as committed."""
        return {
            f"{log.stem}|{number}"
            for log in (self.deployment.shared / "runs").iterdir()
            for number, line in enumerate(log.read_text().splitlines(), start=1)
            # The third field is the latency, or the word `failed`.
            if line.split()[2].isdigit()
        }

    def check_data(self) -> list[str]:
        """Returns the faults in the members' data. The clients must have stopped."""
        self.wait_for_replay()
        acknowledged = self.acknowledged()
        assert acknowledged, "pgbench has logged no commit"
        print(f"The clients received {len(acknowledged)} acknowledgements.")
        faults = []
        for host in self.deployment.members:
            if lost := sorted(acknowledged - set(query(host, "SELECT run, number FROM ledger"))):
                faults.append(f"{host.name} lacks {len(lost)} acknowledged commits (run|number): {lost[:10]}")
            (balances,) = query(host, BALANCES)
            if len(set(balances.split("|"))) != 1:
                faults.append(f"the sums of pgbench's four tables differ on {host.name}: {balances}")
        return faults
