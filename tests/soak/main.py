#!/usr/bin/env python3
"""Puts a cluster through stalls, maintenance and failures while pgbench runs. Needs root and Debian.

Three database hosts and one application host boot with systemd-nspawn, on this machine's Debian release. The members
run with the default replication mode and timings, and with the manual's recipes for pgBackRest, PgBouncer and HAProxy.
pgbench writes about 30 transactions per second through the poolers and HAProxy.

Each round performs every event once, in an order that the seed determines: stalls of 7 s and 20 s, a connection storm,
a backup, a drill, a rolling restart, a switchover, the loss of the primary and a stop of all hosts. Only the last two
may interrupt a client of PgBouncer, and no event may change the primary without need. After each event, both replicas
must stream and every client must commit again. At the end, `surus doctor` must find no risk, and every member must have
every acknowledged commit. The default duration is 20 minutes. The logs are saved in target/soak-logs.

--sites sets up a cluster and its standby cluster with the manual's commands, each with three members in quorum mode,
and one pgBackRest repository. One round has a rehearsal, complete, interrupted and abandoned handovers, a restore, and
the loss of a leader, a host and the whole site on either side. After each event, all members must have the same rows,
including every acknowledged row that the event may not lose. Exactly one site must accept writes, the standby cluster
must use its slot, and only a new member may have made a copy. At the end, pgBackRest alone must restore the latest
commit from the oldest and from the newest backup.
"""

import argparse
import os
import random
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

# Both directories have a module `run`, and the test needs that of tests/backup.
sys.path += [str(Path(__file__).resolve().parents[1] / name) for name in ("backup", "package")]

import site_events
from clients import Route, Workload
from debian import ROOT, TARGET
from deployment import Deployment, Leadership, save_logs
from events import EVENTS, Event, Primary
from lab import Host
from run import step
from sites import Sites

LOGS = TARGET / "soak-logs"
# The time between two events, in which no client may get an error and the primary must keep running.
QUIET_S = 3
NO_EVENT = Event(lambda _: None)


def schedule(names: list[str], minutes: float) -> Iterator[str]:
    """Yields one complete round, and then the events of further rounds until the time is up."""
    deadline = time.monotonic() + minutes * 60
    yield from random.sample(names, len(names))
    while True:
        for name in random.sample(names, len(names)):
            if time.monotonic() > deadline:
                return
            yield name


def is_expected(effect: Primary, before: Leadership, after: Leadership) -> bool:
    match effect:
        case Primary.KEEPS_RUNNING:
            return after == before
        case Primary.RESTARTS:
            return after.primary == before.primary and after.grants <= before.grants + 1
        case Primary.MOVES:
            return after.primary != before.primary and after.grants == before.grants + 1


class Soak:
    """Performs the events. A failed check is recorded, so that one run reports all of them."""

    def __init__(self, deployment: Deployment, workload: Workload) -> None:
        self.deployment = deployment
        self.workload = workload
        self.leadership = deployment.leadership()
        self.failures: list[str] = []

    def fail(self, message: str) -> None:
        print(f"FAILED: {message} (load average {os.getloadavg()[0]:.1f})", flush=True)
        self.failures.append(message)

    def check_errors(self, period: str, permitted: frozenset[Route]) -> None:
        errors = self.workload.take_errors()
        with (LOGS / "clients.log").open("a") as log:
            log.writelines(f"{period}: {error.message}\n" for error in errors)
        for route in Route:
            messages = [error.message for error in errors if error.route is route]
            if messages and route in permitted:
                print(f"The clients of {route.value} were interrupted.")
            elif messages:
                self.fail(f"{period}: a client of {route.value} got an error: {messages[0]}")

    def check(self, period: str, event: Event) -> None:
        """Checks the client errors and the changes of the primary since the previous check."""
        self.workload.wait_for_commits()
        self.check_errors(period, event.interrupts)
        before, self.leadership = self.leadership, self.deployment.leadership()
        if not is_expected(event.primary, before, self.leadership):
            self.fail(f"{period}: the primary should {event.primary.value}, but {before} became {self.leadership}")

    def perform(self, name: str) -> None:
        step(f"{time.strftime('%T')} {name}, with the primary on {self.leadership.primary}")
        EVENTS[name].perform(self.deployment)
        self.deployment.wait_until_healthy()
        self.check(name, EVENTS[name])
        time.sleep(QUIET_S)
        self.check(f"after {name}", NO_EVENT)

    def finish(self) -> None:
        step("Run surus doctor, and check the data")
        for host in self.deployment.members:
            report = host.attempt("sudo surus doctor")
            if report.returncode != 0 or not report.stdout.startswith("No risks found."):
                self.fail(f"surus doctor on {host.name} reports:\n{report.stdout}")
        self.workload.stop(signal.SIGALRM)
        self.check_errors("at the end", NO_EVENT.interrupts)
        for fault in self.workload.check_data():
            self.fail(fault)


def run_events(deployment: Deployment, names: list[str], minutes: float) -> list[str]:
    """Returns the failed checks."""
    step("Start pgbench")
    workload = Workload(deployment)
    soak = Soak(deployment, workload)
    performed: Counter[str] = Counter()
    try:
        workload.start()
        soak.check("before the first event", NO_EVENT)
        for name in schedule(names, minutes):
            soak.perform(name)
            performed[name] += 1
        soak.finish()
    except BaseException:
        # The errors may explain why an event did not complete.
        soak.check_errors("unfinished event", frozenset(Route))
        raise
    finally:
        workload.stop(signal.SIGKILL)
    print("Events:", ", ".join(f"{count} {name}" for name, count in sorted(performed.items())))
    return soak.failures


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=Path, metavar="FILE", help="the program to test (default: a release build)")
    parser.add_argument("--sites", action="store_true", help="test two sites")
    parser.add_argument(
        "--minutes", type=float, metavar="N", help="the duration, but at least one round (default: 20; 0 with --sites)"
    )
    parser.add_argument("--mode", choices=["on", "quorum"], help="synchronous_mode of one site (default: unset)")
    parser.add_argument("--seed", type=int, default=random.randrange(2**15), metavar="N", help="orders the events")
    events = f"{', '.join(EVENTS)}; with --sites: {', '.join(site_events.EVENTS)}"
    parser.add_argument("--only", nargs="+", metavar="EVENT", help=f"perform only these of: {events}")
    parser.add_argument("--keep", action="store_true", help="leave the hosts running until the next run")
    arguments = parser.parse_args()
    known = list(site_events.EVENTS if arguments.sites else EVENTS)
    arguments.only = arguments.only or known
    if unknown := set(arguments.only) - set(known):
        parser.error(f"unknown events: {', '.join(sorted(unknown))}")
    if arguments.sites and arguments.mode:
        parser.error("two sites always use quorum mode")
    if arguments.minutes is None:
        arguments.minutes = 0 if arguments.sites else 20
    return arguments


def main() -> None:
    arguments = parse_arguments()
    if os.geteuid() != 0:
        raise SystemExit("this test needs root")
    os.umask(0o022)
    os.environ["PATH"] += f":{Path.home()}/.cargo/bin"
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    if not arguments.binary:
        subprocess.run(["cargo", "build", "--locked", "--release", "--bin", "surus"], cwd=ROOT, check=True)
    random.seed(arguments.seed)
    print(f"Running with --seed {arguments.seed}. The logs will be in {LOGS}.", flush=True)
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True)

    binary = arguments.binary or TARGET / "release/surus"
    lab: Sites | Deployment = Sites() if arguments.sites else Deployment()
    lab.down()  # An earlier run may have been killed.
    try:
        if isinstance(lab, Sites):
            lab.set_up(binary)
            failures = site_events.run_events(lab, schedule(arguments.only, arguments.minutes))
        else:
            lab.set_up(binary, arguments.mode)
            failures = run_events(lab, arguments.only, arguments.minutes)
    finally:
        try:
            save_logs(lab.hosts.values(), LOGS)
        finally:
            if arguments.keep:
                for host in filter(Host.init_pid, lab.hosts.values()):
                    print(f"Shell on {host.name}: nsenter --all --target={host.init_pid()}")
            else:
                lab.down()
    if failures:
        raise SystemExit("\n".join(f"FAILED: {failure}" for failure in failures))
    step("Passed")


if __name__ == "__main__":
    main()
