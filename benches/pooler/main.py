"""Measures what clients notice of a switchover, with and without PgBouncer, and beside Patroni.

docs/dev/benchmarks.md has the method. A missed target is shown below the table; the exit code is
1 only if a program or a switchover fails.
"""

import argparse
import asyncio
import base64
import contextlib
import http.client
import json
import os
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import proxies
from clients import Clients, Direct, Proxies, Route, Sample
from lab import HOST, PASSWORD, TIMEOUT_S, Failure, Node, three_nodes, wait_until

HEADER = """\
| Setup | Switchovers | Commits | Errors | Lost commits | Longest wait (s) | Write pause (s) |
|---|---|---|---|---|---|---|"""
EXTRA_WAIT_MAX_S = 0.15
START = time.monotonic()


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/benchmark pooler", description=__doc__)
    for name, default, what in [
        ("switchovers", 100, "switchovers of Surus with poolers"),
        ("direct-switchovers", 100, "switchovers of Surus without poolers"),
        ("patroni-switchovers", 5, "switchovers of Patroni"),
        ("clients", 200, "clients"),
    ]:
        text = f"number of {what} (default: {default})"
        parser.add_argument(f"--{name}", type=positive, default=default, metavar="N", help=text)
    program = "the binary to measure (default: a release build of this repository)"
    parser.add_argument("--program", type=Path, required=True, metavar="SURUS_BINARY", help=program)
    return parser.parse_args()


def post(node: Node, path: str, body: dict[str, str]) -> tuple[int, str]:
    login = base64.b64encode(f"admin:{PASSWORD}".encode()).decode()
    connection = http.client.HTTPConnection(HOST, node.rest_port, timeout=TIMEOUT_S)
    with contextlib.closing(connection):
        connection.request("POST", path, json.dumps(body), {"Authorization": f"Basic {login}"})
        response = connection.getresponse()
        return response.status, response.read().decode()


def settled_leader(nodes: list[Node]) -> Node:
    """Waits until both replicas stream, and returns the leader."""
    leaders: list[Node] = []

    def is_settled() -> bool:
        members = nodes[0].get("/cluster").get("members", [])
        names = [member["name"] for member in members if member["role"] == "leader"]
        leaders[:] = [node for node in nodes if node.name in names]
        streaming = [member for member in members if member["state"] == "streaming"]
        query = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"
        return len(leaders) == 1 and len(streaming) == 2 and leaders[0].value(query) == 2

    wait_until("both replicas stream", is_settled)
    return leaders[0]


def switch_over(nodes: list[Node], leader: Node) -> float:
    """Makes the next node the leader. Returns the time of the response."""
    candidate = nodes[(nodes.index(leader) + 1) % len(nodes)]

    def is_accepted() -> bool:
        body = {"leader": leader.name, "candidate": candidate.name}
        status, text = post(leader, "/switchover", body)
        if status not in (200, 412):
            raise Failure(f"the switchover from {leader.name} returned {status}: {text}")
        return status == 200

    wait_until(f"{candidate.name} can take over", is_accepted)
    return time.monotonic()


@contextlib.contextmanager
def cluster(program: str, options: argparse.Namespace) -> Iterator[list[Node]]:
    with three_nodes(options.program) as nodes:
        for node in nodes:
            path = node.home / f"{program}.yml"
            config = json.loads(path.read_text())
            dcs = config["bootstrap"]["dcs"]
            if program == "surus":
                del dcs["ttl"], dcs["loop_wait"], dcs["retry_timeout"]
            rules = [f"host {database} all {HOST}/32 trust" for database in ("all", "replication")]
            dcs["postgresql"]["pg_hba"] = ["local all all trust", *rules]
            dcs["postgresql"]["parameters"] = {"max_connections": options.clients + 50}
            path.write_text(json.dumps(config))
            node.start(program)
        settled_leader(nodes).sql("CREATE TABLE acknowledged (id bigint)")
        yield nodes


def add_poolers(nodes: list[Node], clients: int) -> list[int]:
    """Starts a pooler for each running Surus node, and returns the ports."""
    ports = [proxies.start_pgbouncer(node, clients, "") for node in nodes]
    for node, port in zip(nodes, ports, strict=True):
        admin, file = f"host={HOST} port={port} user=postgres", str(proxies.included_file(node))
        path = node.home / "surus.yml"
        section = {"pgbouncer": {"admin": admin, "file": file}}
        path.write_text(json.dumps(json.loads(path.read_text()) | section))
        post(node, "/reload", {})
    files = [proxies.included_file(node) for node in nodes]
    wait_until("Surus drives the poolers", lambda: all("host" in it.read_text() for it in files))
    return ports


@dataclass
class Result:
    samples: list[Sample]
    commits: int
    lost: int

    def waits(self) -> list[float]:
        return [sample.wait for sample in self.samples]

    def pauses(self) -> list[float]:
        return [sample.pause for sample in self.samples]

    def errors(self) -> int:
        return sum(sample.errors for sample in self.samples)

    def row(self, setup: str) -> str:
        times = [
            f"{statistics.median(it):.3f} ({max(it):.3f})" for it in (self.waits(), self.pauses())
        ]
        cells = [setup, len(self.samples), self.commits, self.errors(), self.lost, *times]
        return f"| {' | '.join(map(str, cells))} |"


async def measure(nodes: list[Node], route: Route, count: int, switchovers: int) -> Result:
    leader = settled_leader(nodes)
    leader.sql("TRUNCATE acknowledged")
    clients, samples = Clients(route, count), []
    since = time.monotonic()
    # The first sample covers only the clients' initial connections.
    for number in range(switchovers + 1):
        if number:
            since = await asyncio.to_thread(switch_over, nodes, leader)
            leader = await asyncio.to_thread(settled_leader, nodes)
        try:
            sample = await asyncio.wait_for(clients.take_sample(since), TIMEOUT_S)
        except asyncio.TimeoutError:
            raise Failure(f"a client has not committed for {TIMEOUT_S} s") from None
        if number:
            samples.append(sample)
            progress = f"{number} of {switchovers}: {sample.errors} errors, {sample.wait:.3f} s"
            progress = f"{progress} {sample.first_error}".rstrip()
            print(f"[{time.monotonic() - START:4.0f} s] {progress}", file=sys.stderr)
    await clients.stop()
    stored = {row[0] for row in leader.sql("SELECT id FROM acknowledged")}
    return Result(samples, len(clients.acknowledged), len(clients.acknowledged - stored))


def versions(nodes: list[Node]) -> str:
    def words(*command: str) -> list[str]:
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()

    return (
        f"PostgreSQL {str(nodes[0].value('SHOW server_version')).split()[0]}; "
        f"PgBouncer {words(proxies.find('pgbouncer'), '--version')[1]}; "
        f"HAProxy {words(proxies.find('haproxy'), '-v')[2]}; "
        f"Patroni {words(*nodes[0].programs['patroni'], '--version')[1]}"
    )


def verdict(pooled: Result, direct: Result) -> str:
    """Compares the wait with the write pause alone, which excludes the clients' reconnections."""
    median = statistics.median(pooled.waits()) - statistics.median(direct.pauses())
    longest = max(pooled.waits()) - max(direct.pauses())
    is_met = pooled.errors() == pooled.lost == 0 and longest <= EXTRA_WAIT_MAX_S
    return (
        f"The longest wait with poolers exceeds the write pause without them by {median:.3f} s "
        f"(medians) and {longest:.3f} s (maxima).\nTarget of no errors, no lost commits and at "
        f"most {EXTRA_WAIT_MAX_S} s between the maxima: {'met' if is_met else '**not met**'}."
    )


def run(options: argparse.Namespace) -> None:
    count = options.clients
    with cluster("surus", options) as nodes:
        print(f"{os.cpu_count()} cores; {versions(nodes)}; {count} clients")
        print(f"Times are the median (maximum) of the switchovers.\n\n{HEADER}", flush=True)
        route: Route = Direct([node.port for node in nodes])
        direct = asyncio.run(measure(nodes, route, count, options.direct_switchovers))
        print(direct.row("Surus without poolers"), flush=True)
        route = Proxies(add_poolers(nodes, count))
        pooled = asyncio.run(measure(nodes, route, count, options.switchovers))
        print(pooled.row("Surus with PgBouncer"), flush=True)
    with cluster("patroni", options) as nodes:
        local = [
            proxies.start_pgbouncer(it, count, f"* = host={HOST} port={it.port}") for it in nodes
        ]
        route = Proxies([proxies.start_haproxy(nodes, local, count)])
        patroni = asyncio.run(measure(nodes, route, count, options.patroni_switchovers))
        print(patroni.row("Patroni with HAProxy and PgBouncer"))
    print(f"\n{verdict(pooled, direct)}")


def main() -> int:
    options = parse_options()
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        run(options)
    except (Failure, OSError) as failure:
        print(f"error: {failure}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
