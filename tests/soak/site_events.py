"""The events of the soak test with two sites, and the checks after each. Nothing is reset between events."""

import contextlib
import itertools
import json
import random
import re
import shutil
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial

import page
import run as backup
from debian import ROOT
from deployment import install
from events import disconnected
from lab import Host
from ledger import Ledger
from run import CONFIG, follow, step
from sites import ARCHIVE, MEMBERS, PATIENCE_S, STANDBY, Site, Sites, commands, install_pgbackrest, psql, wait_for

DEMOTE, PROMOTE = commands(STANDBY, "Hand over to the other site")
TOKEN = re.compile(r"\d{10,}:\d+:[0-9A-F/]+")


def promotion(output: str) -> str:
    """Returns the second command of a handover, with the token in `output`."""
    token = TOKEN.search(output)
    assert token, "there is no handover token"
    return TOKEN.sub(token[0], PROMOTE)


def wait_for_row(hosts: Iterable[Host], row: int) -> None:
    def has_row(host: Host) -> bool:
        return host.attempt(psql(f"SELECT count(*) FROM ledger WHERE number = {row}")).stdout == "1\n"

    for host in hosts:
        wait_for(f"{host.name} has row {row}", partial(has_row, host))


def wait_for_advice(site: Site, *words: str) -> None:
    def is_given() -> bool:
        report = site.any_host().attempt("sudo surus doctor").stdout
        return all(word in report for word in words)

    wait_for(f"doctor on {site.scope} mentions {words}", is_given)


def read_rows(host: Host, last: int) -> set[int]:
    return set(map(int, host.run(psql(f"SELECT number FROM ledger WHERE number <= {last}")).split()))


def link_failure(sites: Sites) -> contextlib.AbstractContextManager[None]:
    return disconnected(itertools.product(sites.a.members, sites.b.members))


@contextlib.contextmanager
def without_repository(site: Site) -> Iterator[None]:
    """Makes the site depend on streaming, because the archive would hide the loss of a slot or a connection."""
    for host in site.members:
        host.run("sudo umount --lazy /var/lib/pgbackrest")
    yield
    for host in site.members:
        host.run("sudo mount /var/lib/pgbackrest")


def recycle_wal(site: Site) -> None:
    """Writes more than the default `wal_keep_size`, 8 segments, so that only a slot retains the earlier WAL."""
    site.leader().run(psql("CHECKPOINT") + " -c 'SELECT pg_switch_wal()' -c CHECKPOINT" * 10)


def run_backup_job(sites: Sites) -> None:
    """Runs the daily job on every running host whose timer is enabled. Only one host may take a backup."""
    before = sites.backups()
    job = "cd / && systemctl is-enabled surus-backup.timer && sudo -u postgres surus pgbackrest daily"
    outputs = [host.attempt(job).stdout for host in filter(Host.init_pid, sites.members)]
    assert len(sites.backups()) == len(before) + 1, f"the job did not take exactly one backup: {outputs}"
    sites.a.leader().run("sudo test -e /var/lib/surus/raft/postgresql/last-backup")


def rehearse(sites: Sites, ledger: Ledger) -> None:
    a, b = sites.a, sites.b
    steps = commands(STANDBY, "Rehearse the loss of a site")
    remove_peer, disable_jobs, detach, show_command, keep_wal, promote, demote, free_wal, enable_jobs = steps
    sites.follow(a, remove_peer)
    for host in b.members:
        follow(host, disable_jobs)
    sites.follow(b, detach)
    wait_for("site B is detached", lambda: all(host.run(show_command) == "/bin/true" for host in b.members))
    # pg_rewind reads the WAL from the last checkpoint before the promotion, which is then in an earlier segment.
    a.sql("SELECT pg_switch_wal()")
    start = ledger.commit(a)
    sites.follow(b, keep_wal)
    sites.follow(b, promote)
    wait_for_row(b.members, ledger.commit(b))
    timeline = b.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")[:8]
    recycle_wal(b)
    # Without a backup, the next event begins in the WAL segment in which the sites have diverged.
    if random.choice([True, False]):
        run_backup_job(sites)
    sites.follow(b, demote)
    ledger.discarded.update(ledger.since(b, start))
    sites.wait_until_healthy()
    sites.follow(b, free_wal)
    sites.follow(b, ARCHIVE)
    for host in b.members:
        follow(host, enable_jobs)
    assert timeline not in sites.archived_timelines(), "the archive has the timeline of the rehearsal"


def hand_over(sites: Sites, _: Ledger) -> None:
    sites.follow(sites.b, promotion(sites.follow(sites.a, DEMOTE)))
    sites.exchange_roles()


@contextlib.contextmanager
def stuck_handover(sites: Sites, ledger: Ledger) -> Iterator[None]:
    """Runs both commands of a handover while site B cannot get the end of the WAL."""
    with link_failure(sites):
        ledger.commit(sites.a)
        # --skip-check has the effect of a link that fails just after the check.
        host = sites.a.any_host()
        print(host.attempt(sites.adapt(f"{DEMOTE} --skip-check --timeout 5")).stdout)
        wait_for("site A shows the token", lambda: TOKEN.search(host.run("sudo surus ctl list")))
        sites.follow(sites.b, f"{promotion(host.run('sudo surus ctl list'))} --timeout 5", succeeds=False)
        assert "Promotion pending" in sites.follow(sites.b, "sudo surus ctl list")
        yield


def interrupt_handover(sites: Sites, ledger: Ledger) -> None:
    with without_repository(sites.b):
        with stuck_handover(sites, ledger):
            sites.exchange_roles()
        ledger.commit(sites.a)


def abandon_handover(sites: Sites, ledger: Ledger) -> None:
    cancel, promote = commands(STANDBY, "Abandon a handover")
    with without_repository(sites.b):
        with stuck_handover(sites, ledger):
            sites.follow(sites.b, cancel)
            sites.follow(sites.a, promote)
            row = ledger.commit(sites.a)
        wait_for_row(sites.b.members, row)


def switch_over(sites: Sites, _: Ledger, site: Site) -> None:
    sites.follow(site, "sudo surus ctl switchover --force")


def stop_leader(sites: Sites, ledger: Ledger, site: Site, stop: Callable[[Host], None]) -> None:
    """Stops the leader's host. All other members must receive commits before it returns."""
    leader = site.leader()
    stop(leader)
    wait_for_row((host for host in sites.members if host is not leader), ledger.commit(sites.a))
    leader.power_on()


def shut_down(host: Host) -> None:
    host.shut_down()
    statuses = (host.directory / "files/var/lib/postgresql/main/pg_wal/archive_status").iterdir()
    pending = [file.name for file in statuses if file.suffix == ".ready"]
    assert not pending, f"{host.name} has shut down without archiving {pending}"


def add_member(sites: Sites, site: Site, host: Host, lost: Host) -> None:
    shutil.rmtree(host.directory, ignore_errors=True)
    install(host)
    install_pgbackrest(host)
    output = "/srv/shared/join"
    init = f"sudo surus init --join {CONFIG} --replace {lost.name} {host.name}={host.address} --output {output}"
    follow(site.any_host(), f"sudo rm -rf {output}\n{init}")
    for each in (sites.a, sites.b):
        sites.follow(each, f"sudo surus ctl edit-config --apply {output}/change.yml --force")
    site.members.append(host)
    follow(host, f"sudo {output}/{host.name}/install\nsudo surus ctl wait streaming=2 --timeout {PATIENCE_S}")


def replace_host(sites: Sites, ledger: Ledger, site: Site) -> None:
    """Replaces a lost replica, and makes the new member the leader before the other site knows its address."""
    leader, new = site.leader(), site.spare
    lost = random.choice([host for host in site.members if host is not leader])
    lost.power_off()
    site.members.remove(lost)
    site.spare = lost
    wait_for(f"{lost.name} is missed", lambda: (lost.name, "streaming") not in site.states())
    add_member(sites, site, new, lost)
    replace = page.of_section(ROOT / "docs/members.md", "Replace a lost member")[-1].text
    sites.follow(site, replace.replace("pg3 --with pg4", f"{lost.name} --with {new.name}"))
    shutil.rmtree(lost.directory)
    sites.wait_until_healthy()
    with without_repository(sites.b):
        sites.follow(site, f"sudo surus ctl switchover --candidate {new.name} --force")
        wait_for_row(sites.members, ledger.commit(sites.a))
    checklist = commands(MEMBERS, "Checklist for a new or moved host")
    peer, source = (re.sub(r"host=\S+", f"host={site.addresses}", command) for command in checklist)
    if site is sites.a:
        wait_for_advice(sites.b, new.address, "standby_cluster.host")
        follow(sites.b.any_host(), f"{peer}\n{source}")
        run_backup_job(sites)
    else:
        follow(sites.a.any_host(), peer)


def restore(sites: Sites, ledger: Ledger) -> None:
    a = sites.a

    def is_settled() -> bool:
        cutover = json.loads(a.any_host().run("curl --silent localhost:8008/cluster"))["surus"]["cutover"]
        return not cutover["refreshing"] and not cutover["is_following_up"]

    kept = ledger.commit(a)
    target = a.sql("SELECT clock_timestamp()")
    abandoned = ledger.commit(a)
    sites.follow(a, re.sub("'.*'", f"'{target}'", backup.blocks("Restore to a point in time")[0]))
    ledger.discarded.update(ledger.since(a, abandoned))
    sites.follow(a, "sudo surus ctl restore --switch")
    ledger.at_risk.update(ledger.since(a, kept))
    wait_for("the replicas follow and the callback has ended", is_settled)
    sites.follow(a, "sudo surus ctl restore --finish")
    wait_for("the reserve follows", is_settled)


def power_on(site: Site) -> None:
    for host in random.sample(site.members, len(site.members)):
        host.power_on()


def lose_site_a(sites: Sites, ledger: Ledger) -> None:
    """Site A loses its link before its power, so it returns with commits that site B lacks."""
    a, b = sites.a, sites.b
    (promote,) = commands(STANDBY, "Site A is lost")
    demote = sites.adapt(DEMOTE)
    sent = ledger.commit(a)
    wait_for_row(b.members, sent)
    with link_failure(sites):
        ledger.commit(a)
        for host in a.members:
            host.power_off()
    sites.follow(b, promote)
    ledger.at_risk.update(ledger.since(a, sent))
    sites.exchange_roles()
    ledger.commit(b)
    run_backup_job(sites)
    power_on(a)
    wait_for_advice(a, "demote-cluster")
    follow(a.any_host(), demote)


def lose_site_b(sites: Sites, ledger: Ledger) -> None:
    """While site B is off, site A switches over and removes the WAL that no slot retains."""
    needed = sites.a.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")
    for host in sites.b.members:
        host.power_off()
    switch_over(sites, ledger, sites.a)
    ledger.commit(sites.a)
    recycle_wal(sites.a)
    assert sites.a.sql(f"SELECT name FROM pg_ls_waldir() WHERE name LIKE '%{needed[8:]}'"), f"{needed} was removed"
    power_on(sites.b)


Event = Callable[[Sites, Ledger], None]


def in_either_site(name: str, event: Callable[[Sites, Ledger, Site], None]) -> dict[str, Event]:
    return {
        f"{name}-a": lambda sites, ledger: event(sites, ledger, sites.a),
        f"{name}-b": lambda sites, ledger: event(sites, ledger, sites.b),
    }


EVENTS: dict[str, Event] = {
    "rehearsal": rehearse,
    "handover": hand_over,
    "interrupted-handover": interrupt_handover,
    "abandoned-handover": abandon_handover,
    **in_either_site("switchover", switch_over),
    **in_either_site("lost-host", partial(stop_leader, stop=Host.power_off)),
    **in_either_site("reboot", partial(stop_leader, stop=shut_down)),
    **in_either_site("replaced-host", replace_host),
    "restore": restore,
    "lost-site-a": lose_site_a,
    "lost-site-b": lose_site_b,
}


class Checks:
    """A failed check is recorded, so that one run reports all of them."""

    def __init__(self, sites: Sites, ledger: Ledger) -> None:
        self.sites = sites
        self.ledger = ledger
        self.copies = self.count_copies()
        self.failures: list[str] = []

    def record(self, period: str, faults: Iterable[str]) -> None:
        for fault in faults:
            print(f"FAILED: {period}: {fault}", flush=True)
            self.failures.append(f"{period}: {fault}")

    def count_copies(self) -> dict[str, int]:
        log = "sudo journalctl --merge --output=cat --unit=surus"
        return {host.name: host.run(log).count("building this replica") for host in self.sites.members}

    def after_event(self) -> Iterator[str]:
        sites = self.sites
        sites.wait_until_healthy()
        slot = f"SELECT active FROM pg_replication_slots WHERE slot_name = '{sites.b.slot}'"
        wait_for("site B streams through its slot on the primary", lambda: sites.a.sql(slot) == "t")
        last = self.ledger.commit(sites.a)
        wait_for_row(sites.members, last)
        rows = read_rows(sites.a.leader(), last)
        yield from (f"the primary {fault}" for fault in self.ledger.faults(rows, last))
        yield from (f"{host.name} has other rows" for host in sites.members if read_rows(host, last) != rows)
        # A row that has survived its event must stay.
        self.ledger.at_risk -= rows

        writable = [site.scope for site in (sites.a, sites.b) if site.accepts_writes()]
        if writable != [sites.a.scope]:
            yield f"only {sites.a.scope} should accept writes, but the writable sites are {writable}"
        before, self.copies = self.copies, self.count_copies()
        for name, count in self.copies.items():
            # A new member needs one copy.
            if count != before.get(name, 1):
                yield f"{name} has made {count - before.get(name, 0)} new copies"
        print(f"Compared {len(rows)} rows. Writable: {writable}. Copies so far: {self.copies}.", flush=True)

    def restore_from_archive(self) -> Iterator[str]:
        """Restores the latest commit without Surus. The oldest backup needs the WAL of every event."""
        a, app = self.sites.a, self.sites.app
        last = self.ledger.acknowledged[a][-1]
        follow(a.leader(), f"sudo -iu postgres pgbackrest --stanza=main --archive-timeout={PATIENCE_S} check")
        pg_ctl = "cd / && sudo -u postgres /usr/lib/postgresql/*/bin/pg_ctl -D /var/lib/postgresql/main"
        labels = self.sites.backups()
        for label in sorted({labels[0], labels[-1]}):
            app.run("sudo rm -rf /var/lib/postgresql/main")
            app.run(f"sudo -iu postgres pgbackrest --stanza=main --set={label} --archive-mode=off restore")
            app.run(f"{pg_ctl} start --timeout={PATIENCE_S} --log=/tmp/{label}.log -o --ssl=off")
            wait_for("recovery ends", lambda: app.attempt(psql("SELECT pg_is_in_recovery()")).stdout == "f\n")
            rows = read_rows(app, last)
            app.run(f"{pg_ctl} stop")
            print(f"Restored {len(rows)} rows from {label}.")
            if rows != read_rows(a.leader(), last):
                print(app.run(f"sudo cat /tmp/{label}.log"))
                yield f"the restore of {label} differs from the primary: {self.ledger.faults(rows, last)}"


def run_events(sites: Sites, names: Iterable[str]) -> list[str]:
    """Returns the failed checks."""
    ledger = Ledger(sites)
    try:
        checks = Checks(sites, ledger)
        checks.record("before the first event", checks.after_event())
        for name in names:
            step(f"{time.strftime('%T')} {name}, with the leaders {sites.a.leader().name} and {sites.b.leader().name}")
            EVENTS[name](sites, ledger)
            checks.record(name, checks.after_event())
    finally:
        ledger.stop()
    step("Restore the latest commit from the archive")
    checks.record("at the end", checks.restore_from_archive())
    return checks.failures
