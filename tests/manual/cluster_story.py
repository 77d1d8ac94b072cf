"""A cluster is created, changes its primary, builds replicas, and hands over to a second site."""

import json
import re

from excerpt import TABLE, Heading
from hosts import CONFIG, Host, Lab, wait_until
from pages import Manual

BOOTSTRAP_SECTION = r"^bootstrap:\n(?: .*\n)*"


def start_cluster(hosts: list[Host]) -> None:
    """Starts the daemons. Only the first host keeps its `bootstrap` section, so that it creates the cluster."""
    for host in hosts[1:]:
        host.edit_config(BOOTSTRAP_SECTION, "")
    for host in hosts:
        host.start()
    hosts[0].wait(f"leader={hosts[0].name} streaming={len(hosts) - 1}")


def members(host: Host) -> dict[str, dict[str, object]]:
    return {row["Member"]: row for row in json.loads(host.run("surus ctl list -f json"))}


def wait_for_quorum(host: Host) -> None:
    def has_quorum() -> bool:
        return [row["Role"] for row in members(host).values()].count("Quorum Standby") == 2

    wait_until("both replicas are quorum standbys", has_quorum)


def make_primary(host: Host) -> None:
    host.wait("leader streaming=2")
    if members(host)[host.name]["Role"] != "Leader":
        host.run(f"surus ctl switchover --candidate {host.name} --force")
    host.wait(f"leader={host.name} streaming=2")
    wait_for_quorum(host)


def first_start(manual: Manual, pg1: Host, pg2: Host) -> None:
    page = "first-cluster.md"
    manual.command(page, "Create the cluster", "ctl wait").show(pg1, "^Conditions")
    wait_for_quorum(pg1)
    manual.report(manual.command(page, "Check the cluster", "ctl list"), pg1)
    manual.report(manual.command(page, "Check the cluster", "doctor"), pg1, "^No risks")
    log = manual.command("flows.md", "Initialization", "journalctl")
    steps = ["creates the", "with initdb", "INFO: starting PostgreSQL", "cluster initialized", "the lock$"]
    manual.report(log, pg1, *steps)
    log = manual.command("flows.md", "Replica build", "journalctl")
    manual.report(log, pg2, "building this", "INFO: starting PostgreSQL", "INFO: streaming", r"a leader \(pg1\)$")


def switch_over(manual: Manual, pg1: Host) -> None:
    manual.report(manual.command("maintenance.md", "Switch over", "--dry-run"), pg1)
    manual.command("first-cluster.md", "Switch over", "switchover").show(pg1, "switched over")
    manual.command("first-cluster.md", "Switch over", "ctl wait").show(pg1, "^Conditions")


def stop_sending(primary: Host, replica: Host) -> None:
    pid = primary.sql(f"SELECT pid FROM pg_stat_replication WHERE application_name = '{replica.name}'")
    primary.run(f"kill -STOP {pid}")
    wait_until("the walsender has stopped", lambda: "\tT" in primary.run(f"grep ^State: /proc/{pid}/status"))


def reported_position(host: Host) -> int:
    """Returns the primary's WAL position as far as this host knows it."""
    return int(json.loads(host.run("surus ctl dcs-get status"))["optime"])


def fail_over(manual: Manual, pg1: Host, pg2: Host, pg3: Host) -> None:
    """Powers off the primary pg2. pg3 lags, and pg1 lacks three commits that did not wait for a standby."""
    make_primary(pg2)
    wait_until("the primary is not the arbiter", lambda: "leader, arbiter" not in pg1.run("surus ctl members -f tsv"))
    stop_sending(pg2, pg3)
    pg2.sql("CREATE TABLE orders AS SELECT generate_series(1, 50000) AS id")
    wait_until("pg1 has the table", lambda: pg1.sql("SELECT to_regclass('orders')"))
    stop_sending(pg2, pg1)
    pg2.sql("SET synchronous_commit = local;\n" + "INSERT INTO orders VALUES (1);\n" * 3)
    end = int(pg2.sql("SELECT pg_current_wal_flush_lsn() - '0/0'"))
    wait_until("the primary has reported the commits", lambda: min(map(reported_position, (pg1, pg3))) >= end)
    pg2.power_off()
    pg1.wait("leader=pg1 streaming=1")

    manual.report(manual.command("after-a-failover.md", "What happened", "why"), pg1, "^Primary", "^Last change")
    why = manual.command("first-cluster.md", "Test a failover", "why")
    manual.report(why, pg1, "^Primary", Heading("^Last change"), "Cause:")
    manual.report(manual.command("members.md", "Adding and removing members", "members"), pg1)
    pg2.power_on()
    pg1.wait("streaming=2")
    manual.report(manual.command("after-a-failover.md", "What was lost", "why"), pg1, "Lost:")


def rebuild_replica(manual: Manual, pg1: Host) -> None:
    reinit = manual.command("troubleshooting.md", "Replace a member's data", "reinit")
    reinit.show(pg1, "^Success", "^Waiting", "is completed")
    pg1.wait("streaming=2")


def read_dump(manual: Manual, pg1: Host) -> None:
    dump = manual.block("dumps.md", "dump --all")
    replay = manual.command("dumps.md", "Reading a dump", "replay")
    manual.report(replay, pg1, Heading("^Errors and"), "decision: .* failover", " loss: ", before=dump)
    manual.report(manual.command("dumps.md", "Asking what-if", "what-if"), pg1, "becomes the leader", before=dump)


def add_member_with_failing_method(manual: Manual, lab: Lab, pg1: Host) -> None:
    pg4 = lab.add_host("pg4", "10.0.0.4")
    pg4.run(f"install -g postgres -m 640 main/pg1/surus.yml {CONFIG}")
    pg4.run(f"sed -i '/^name:/s/pg1/pg4/; /_addr\\(ess\\)\\?:/s/10.0.0.1/10.0.0.4/' {CONFIG}")
    pg4.edit_config(BOOTSTRAP_SECTION, "")
    pg4.edit_config("^postgresql:\n", manual.block("flows.md", "create_replica_methods"))
    pg4.start()
    wait_until("the build has failed", lambda: "could not build" in pg4.log())

    manual.report(manual.command("troubleshooting.md", "Troubleshooting", "doctor"), pg1, "pg4: replica creation")
    heading = "Debug a failed replica build"
    dump = manual.command("flows.md", heading, "dump").text
    manual.report(manual.command("flows.md", heading, "replay"), pg1, "→ copying", "→ backing_off", before=dump)

    pg1.run("cat >build.yaml", stdin=manual.block("flows.md", "fail_step"))
    manual.command("flows.md", "Write a scenario for the failure", "sim").show(pg1)

    pg4.edit_config(r"\[unpack\]", "[unpack, basebackup]")
    pg1.run("surus ctl reload main pg4 --force")
    pg1.wait("streaming=3")
    pg4.stop()
    wait_until("pg4 is removed", lambda: pg1.attempt("surus ctl members remove pg4 --force").returncode == 0)


def set_up_standby_cluster(manual: Manual, lab: Lab, pg1: Host) -> Host:
    """Returns the standby leader."""
    page, heading = "standby-cluster.md", "Set up a standby cluster"
    pg1.run(manual.command(page, heading, "show-config").text)
    site = lab.add_cluster(manual.command(page, heading, "surus init").text, on=pg1)
    pg1.run(manual.command(page, heading, "change.yml").text)
    start_cluster(site)
    manual.report(manual.command(page, heading, "ctl list"), site[0], TABLE)
    log = manual.command("flows.md", "Standby cluster", "journalctl")
    manual.report(log, site[0], "creates the", "building this", "cluster initialized", "INFO: streaming", "the lock$")
    return site[0]


def hand_over(manual: Manual, pg1: Host, b1: Host) -> None:
    page, heading = "standby-cluster.md", "Hand over to the other site"
    demote = manual.command(page, heading, "demote-cluster")
    output = demote.show(pg1, "successfully demoted", "^Handover token", "^Promote the")
    (token,) = re.findall(r"^Handover token: (.*)", output, re.MULTILINE)
    manual.command(page, heading, "promote-cluster").using(r"\d+:\d+:\S+", token).show(b1, "successfully promoted")


def run(manual: Manual, lab: Lab) -> None:
    pg1, pg2, pg3 = hosts = lab.add_cluster(manual.command("first-cluster.md", "Create the cluster", "init").text)
    start_cluster(hosts)
    first_start(manual, pg1, pg2)
    switch_over(manual, pg1)
    fail_over(manual, pg1, pg2, pg3)
    read_dump(manual, pg1)
    rebuild_replica(manual, pg1)
    add_member_with_failing_method(manual, lab, pg1)
    hand_over(manual, pg1, set_up_standby_cluster(manual, lab, pg1))
