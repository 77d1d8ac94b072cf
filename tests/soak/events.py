"""The events of the soak test, and the effects that each may have on the clients and the primary."""

import contextlib
import enum
import itertools
import random
import re
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import run as backup
from clients import LOGIN, Route, addresses, wait_for_server
from debian import output
from deployment import Deployment
from lab import Host, wait_until

# With the default `ttl`, the primary alone may stall for 8 s. The test needs some of that time to end the stall.
PRIMARY_STALL_S = 7
# This is longer than `ttl`, and shorter than `primary_suspend_timeout`.
CLUSTER_STALL_S = 20
# Each address gets more sessions than the default `max_connections`, 100.
STORM_SESSIONS = 120
CONNECTION_LIMIT = re.compile("too many clients already|remaining connection slots are reserved")
UNUSED_MAC_ADDRESS = "02:00:00:00:00:00"


@contextlib.contextmanager
def frozen(hosts: list[Host]) -> Iterator[None]:
    """Freezes every process of the hosts. Their clocks keep running."""
    try:
        for host in hosts:
            (host.cgroup / "cgroup.freeze").write_text("1")
        yield
        for host in hosts:
            assert "frozen 1" in (host.cgroup / "cgroup.events").read_text(), f"{host.name} was not frozen"
    finally:
        for host in hosts:
            (host.cgroup / "cgroup.freeze").write_text("0")


@contextlib.contextmanager
def disconnected(links: Iterable[tuple[Host, Host]]) -> Iterator[None]:
    """Drops the packets between each pair of hosts. Unlike with an interface that is down, no sender gets an error."""
    directions = [direction for link in links for direction in itertools.permutations(link)]

    def neighbor(action: str, sender: Host, receiver: Host, *options: str) -> None:
        output("ip", "-n", sender.network, "neighbor", action, receiver.address, "dev", "eth0", *options)

    for sender, receiver in directions:
        neighbor("replace", sender, receiver, "lladdr", UNUSED_MAC_ADDRESS, "nud", "permanent")
    yield
    for sender, receiver in directions:
        # A host that has lost power has no network namespace.
        if sender.init_pid():
            neighbor("delete", sender, receiver)


def freeze_primary(deployment: Deployment) -> None:
    with frozen([deployment.primary()]):
        time.sleep(PRIMARY_STALL_S)


def disconnect_primary(deployment: Deployment) -> None:
    primary = deployment.primary()
    with disconnected((primary, host) for host in deployment.hosts.values() if host is not primary):
        time.sleep(PRIMARY_STALL_S)


def freeze_members(deployment: Deployment) -> None:
    with frozen(deployment.members):
        time.sleep(CLUSTER_STALL_S)


def disconnect_members(deployment: Deployment) -> None:
    primary = deployment.primary()
    with disconnected(itertools.combinations(deployment.members, 2)):
        time.sleep(CLUSTER_STALL_S)
        assert deployment.metric(primary, "surus_guard_suspended") == 1, "the guard did not suspend PostgreSQL"


def connection_storm(deployment: Deployment) -> None:
    """Opens sessions on all routes at once. A pooler must serve all of them, and PostgreSQL refuses the excess."""

    def open_sessions(address: tuple[Route, str]) -> Counter[str]:
        route, conninfo = address
        # A pooler queues the statements, so they are shorter.
        statement = f"SELECT 'served' FROM pg_sleep({1 if route is Route.POOLER else 10})"
        # Debian's wrapper would start Perl for each session.
        psql = f"/usr/lib/postgresql/*/bin/psql '{conninfo} {LOGIN}' -XAtc \"{statement}\""
        # libpq repeats a refused TLS connection without TLS, and prints both errors. `echo` joins them.
        session = f"echo $({psql} 2>&1)"
        lines = deployment.app.run(f"for _ in $(seq {STORM_SESSIONS}); do {session} & done; wait").splitlines()
        return Counter("refused" if CONNECTION_LIMIT.search(line) else line for line in lines)

    targets = [address for address in addresses(deployment) if address[0] is not Route.REPLICAS]
    with ThreadPoolExecutor(len(targets)) as pool:
        results = list(pool.map(open_sessions, targets))
    for (route, conninfo), outcomes in zip(targets, results, strict=True):
        print(f"{conninfo}: {dict(outcomes)}")
        if route is Route.POOLER:
            assert outcomes == {"served": STORM_SESSIONS}, f"{conninfo} did not serve every session: {outcomes}"
        else:
            assert outcomes["refused"], "the storm did not reach the connection limit"
            assert outcomes["served"] + outcomes["refused"] == STORM_SESSIONS, f"unexpected errors: {outcomes}"


def back_up(deployment: Deployment) -> None:
    """Runs the daily backup job on every host, as its timer does."""
    before = deployment.backups()
    outputs = [host.run("cd / && sudo -u postgres surus pgbackrest daily") for host in deployment.members]
    added = deployment.backups() - before
    assert len(added) == 1, f"the job took {len(added)} backups: {outputs}"
    print(f"New backup: {added.pop()}")


def rolling_restart(deployment: Deployment) -> None:
    def start_times() -> set[float]:
        return {deployment.metric(host, "patroni_postmaster_start_time") for host in deployment.members}

    before = start_times()
    deployment.ctl("restart --rolling --force")
    assert not before & start_times(), "a server was not restarted"


def switchover(deployment: Deployment) -> None:
    deployment.ctl("switchover --force")


def lose_primary(deployment: Deployment) -> None:
    primary = deployment.primary()
    replicas = [host for host in deployment.members if host is not primary]
    # Clients reach the primary for longer than the replicas do, so a commit that waits for no replica is lost.
    with disconnected((primary, replica) for replica in replicas):
        time.sleep(2)
        primary.power_off()
    wait_until("a replica is promoted", lambda: any(deployment.passes(host, "/primary") for host in replicas))
    # The surviving poolers and HAProxy must reach the new primary while the host is still off.
    for route, address in addresses(deployment):
        if route is not Route.REPLICAS and f"host={primary.address} " not in address:
            wait_for_server(deployment, address)
    primary.power_on()


def stop_and_start(deployment: Deployment) -> None:
    """Stops the replicas before the primary, and starts the hosts in any order, as docs/maintenance.md describes."""
    primary = deployment.primary()
    deployment.app.run("sudo systemctl stop haproxy")
    for host in sorted(deployment.members, key=lambda host: host is primary):
        host.run("sudo systemctl stop surus")
        control = host.run("sudo /usr/lib/postgresql/*/bin/pg_controldata /var/lib/postgresql/main")
        assert re.search(r"cluster state: +shut down", control), f"{host.name} did not shut down cleanly:\n{control}"
        host.shut_down()
    deployment.app.run("sudo systemctl start haproxy")
    for host in random.sample(deployment.members, len(deployment.members)):
        host.power_on()


class Primary(enum.Enum):
    """What an event does to the primary."""

    KEEPS_RUNNING = "keep running with the same lease"
    RESTARTS = "restart on the same member"
    MOVES = "move to another member once"


@dataclass(frozen=True)
class Event:
    perform: Callable[[Deployment], None]
    primary: Primary = Primary.KEEPS_RUNNING
    # The routes on which clients may get errors.
    interrupts: frozenset[Route] = frozenset()


# HAProxy forwards connections, so a session ends when its server stops (docs/connecting.md). A session on a
# replica stays open after a promotion, so the next switchover ends that session too.
HAPROXY = frozenset({Route.PRIMARY, Route.REPLICAS})
EVENTS = {
    "frozen-primary": Event(freeze_primary),
    "disconnected-primary": Event(disconnect_primary),
    "frozen-members": Event(freeze_members),
    "disconnected-members": Event(disconnect_members),
    "connection-storm": Event(connection_storm),
    "backup": Event(back_up),
    "drill": Event(backup.drill, interrupts=frozenset({Route.REPLICAS})),
    "rolling-restart": Event(rolling_restart, Primary.MOVES, HAPROXY),
    "switchover": Event(switchover, Primary.MOVES, HAPROXY),
    "lost-primary": Event(lose_primary, Primary.MOVES, frozenset(Route)),
    "full-stop": Event(stop_and_start, Primary.RESTARTS, frozenset(Route)),
}
