"""Moves a Patroni cluster to Surus, back to Patroni, and to Surus again, by the steps of docs/from-patroni.md.

The cluster has synchronous mode, a physical and a logical permanent slot, and parameters and rules that exist only in
the dynamic configuration. A client writes throughout. An edit follows each move, and a switchover under Patroni
precedes each move to Surus.

After each move, no server may have restarted, the client's session must be open, and every acknowledged row must be on
all nodes and have been decoded from the logical slot. The test also compares the dynamic configuration, the history,
`pg_settings`, `pg_hba_file_rules`, the slots and the synchronous standby, and searches PostgreSQL's log for settings
that changed temporarily. baseline.py lists the permitted changes. No replica may reconnect after Patroni has started.
The longest write pause is printed but not checked.

Run this file with the interpreter that scripts/install-patroni creates:

    target/patroni/bin/python tests/patroni/migration/run.py target/debug/surus
"""

import argparse
import json
import os
import re
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from baseline import Baseline
from lab import HOST, PASSWORD, PG_HBA, SCOPE, Failure, Node, three_nodes, wait_until
from writer import Writer

START = time.monotonic()

# None of these is in bootstrap.dcs, so a move that falls back to the configuration file loses them.
FIRST_EDIT = {
    "synchronous_mode": True,
    "slots": {
        "backup": {"type": "physical"},
        "cdc": {"type": "logical", "database": "postgres", "plugin": "test_decoding"},
    },
    "postgresql": {
        "parameters": {"checkpoint_timeout": "17min", "archive_command": "/bin/true", "app.tenant": "first"},
        "pg_hba": [*PG_HBA, f"host postgres reports {HOST}/32 scram-sha-256"],
    },
}


def step(description: str) -> None:
    print(f"== {description} (at {time.monotonic() - START:.0f} s)", flush=True)


def check(condition: object, message: str) -> None:
    if not condition:
        raise Failure(message)


def slot_positions(node: Node) -> dict[str, int]:
    position = "coalesce(confirmed_flush_lsn, restart_lsn, '0/0') - '0/0'"
    return dict(
        node.sql(f"SELECT slot_name, {position} FROM pg_replication_slots WHERE slot_name IN ('backup', 'cdc')")
    )


class Cluster:
    """Performs the operator's steps, and waits for their effects."""

    def __init__(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        self.primary = nodes[0]
        self.manager = "patroni"
        # The rows that the consumer of the logical slot has received.
        self.decoded: set[int] = set()

    def replicas(self) -> list[Node]:
        return [node for node in self.nodes if node is not self.primary]

    def ctl(self, *arguments: str) -> None:
        if self.manager == "patroni":
            self.primary.patronictl(*arguments)
        else:
            self.primary.surus("ctl", *arguments)

    def stop(self) -> None:
        for node in [self.primary, *self.replicas()]:
            node.stop()

    def members(self) -> list[Any]:
        return list(self.primary.get("/cluster").get("members", []))

    def wait_until_healthy(self, replica_roles: tuple[str, ...] = ("replica", "sync_standby")) -> None:
        expected = [("leader", "running"), *((role, "streaming") for role in replica_roles)]
        wait_until(
            f"{self.manager} reports the members {expected}",
            lambda: sorted((member["role"], member["state"]) for member in self.members()) == expected
            and [member["name"] for member in self.members() if member["role"] == "leader"] == [self.primary.name],
        )

    def wait_until_resumed(self) -> None:
        wait_until("no member is paused", lambda: not any(node.get("/patroni").get("pause") for node in self.nodes))

    def edit(self, changes: dict[str, Any]) -> None:
        file = self.primary.home / "edit.yml"
        file.write_text(json.dumps(changes))
        self.ctl("edit-config", "--apply", str(file), "--force")

    def set_work_mem(self, kilobytes: int) -> None:
        self.edit({"postgresql": {"parameters": {"work_mem": f"{kilobytes}kB"}}})
        query = "SELECT setting::int FROM pg_settings WHERE name = 'work_mem'"
        wait_until("all servers have the edit", lambda: all(node.value(query) == kilobytes for node in self.nodes))

    def consume_slots(self) -> None:
        """Advances the permanent slots as their consumers would, and waits until the copies have followed."""
        self.primary.sql("SELECT pg_replication_slot_advance('backup', pg_current_wal_flush_lsn())")
        for (change,) in self.primary.sql("SELECT data FROM pg_logical_slot_get_changes('cdc', NULL, NULL)"):
            self.decoded.update(map(int, re.findall(r"INSERT: id\[integer\]:(\d+)", change)))
        positions = slot_positions(self.primary)
        wait_until(
            "the replicas have advanced their copies of the slots",
            lambda: all(slot_positions(node) == positions for node in self.replicas()),
        )

    def switch_over(self) -> None:
        (name,) = [member["name"] for member in self.members() if member["role"] == "sync_standby"]
        history = len(self.primary.get("/history"))
        self.ctl("switchover", "--leader", self.primary.name, "--candidate", name, "--force")
        (self.primary,) = [node for node in self.nodes if node.name == name]
        self.wait_until_healthy()
        wait_until("the history has the switchover", lambda: all(len(n.get("/history")) > history for n in self.nodes))
        self.consume_slots()

    def create(self) -> None:
        self.primary.start("patroni")
        self.wait_until_healthy(())
        self.primary.sql("CREATE TABLE writes (id int PRIMARY KEY)")
        for node in self.replicas():
            node.start("patroni")
        self.wait_until_healthy(("replica", "replica"))
        # The slots come last. Patroni's copy of an older logical slot would need WAL that the replicas never had.
        self.edit(FIRST_EDIT)
        wait_until("all servers have the slots", lambda: all(len(slot_positions(node)) == 2 for node in self.nodes))
        self.wait_until_healthy()
        self.consume_slots()
        self.wait_until_healthy()

    def check_readiness(self, *options: str) -> None:
        for node in self.nodes:
            report = node.surus("from-patroni", *options)
            check(PASSWORD not in report, f"the report contains a password:\n{report}")
            check(f"start Surus on {self.primary.name} first" in report, f"the first node is not named:\n{report}")

    def move_to_surus(self) -> None:
        self.check_readiness()
        self.ctl("pause", "--wait")
        self.check_readiness("--save-history")
        self.stop()
        self.manager = "surus"
        for node in [self.primary, *self.replicas()]:
            node.start("surus")
        wait_until("Surus has a leader", lambda: any(member["role"] == "leader" for member in self.members()))

    def return_to_patroni(self) -> None:
        self.ctl("pause", "--wait")
        self.stop()
        # Each daemon has left Patroni's primary_conninfo, with which its replica connects for the last time.
        receiver = "SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming' AND conninfo !~ 'keepalives'"
        wait_until("the replicas have reconnected", lambda: all(node.sql(receiver) for node in self.replicas()))
        senders = "SELECT pid FROM pg_stat_replication ORDER BY 1"
        connections = self.primary.sql(senders)
        # patronictl asks for the leader's name only if the leader key has not expired yet.
        self.primary.patronictl("remove", SCOPE, answers=f"{SCOPE}\nYes I am aware\n{self.primary.name}\n")
        self.manager = "patroni"
        for node in self.replicas():
            node.start("patroni")
        wait_until(
            "Patroni lists the replicas",
            lambda: [member["state"] for member in self.replicas()[0].get("/cluster")["members"]] == ["streaming"] * 2,
        )
        self.primary.start("patroni")
        wait_until("the DCS has the paused cluster", lambda: "Maintenance mode: on" in self.primary.patronictl("list"))
        self.ctl("resume", "--wait")
        self.wait_until_healthy()
        check(self.primary.sql(senders) == connections, "a replica reconnected under Patroni")
        for node in self.nodes:
            node.surus("ctl", "remove", SCOPE, "--force")


def checked_move(cluster: Cluster, writer: Writer, move: Callable[[], None], work_mem: int) -> float:
    """Performs a move and then an edit, and checks that only the edit changed something. Returns the write pause."""
    first_commit = writer.wait_for_commit()
    errors = len(writer.errors)
    baselines = [Baseline(node, node is cluster.primary) for node in cluster.nodes]
    config, history = cluster.primary.get("/config"), cluster.primary.get("/history")
    positions = slot_positions(cluster.primary)

    move()
    cluster.wait_until_resumed()
    check(cluster.primary.get("/config") == config, f"{config} became {cluster.primary.get('/config')}")
    cluster.wait_until_healthy()
    check(slot_positions(cluster.primary) == positions, "a permanent slot was moved or created again")
    # After these two steps, the new daemons have written the settings and maintained the slots on every node.
    cluster.set_work_mem(work_mem)
    acknowledged = writer.acknowledged()
    cluster.consume_slots()
    pause = writer.longest_pause(first_commit)

    changes = [change for baseline in baselines for change in baseline.changes(cluster.manager, edited="work_mem")]
    check(not changes, "\n".join(["the move changed the servers:", *changes]))
    for node in cluster.nodes:
        lost = acknowledged - {row for (row,) in node.sql("SELECT id FROM writes")}
        check(not lost, f"{node.name} lacks {len(lost)} acknowledged commits")
    check(acknowledged <= cluster.decoded, "the consumer of the logical slot missed commits")
    check(len(writer.errors) == errors, f"the writer's session failed: {writer.errors[errors:]}")
    # Patroni rebuilds its history from the timeline history file, which has no times and no member names.
    columns = 3 if cluster.manager == "patroni" else 5
    kept = cluster.primary.get("/history")
    check([row[:columns] for row in kept] == [row[:columns] for row in history], f"the history {history} became {kept}")
    return pause


def run(cluster: Cluster) -> None:
    step("Creating a cluster with Patroni")
    cluster.create()
    writer = Writer(cluster.nodes)
    step("Switching over under Patroni")
    cluster.switch_over()
    step("Moving to Surus")
    pauses = {"to Surus": checked_move(cluster, writer, cluster.move_to_surus, work_mem=5000)}
    step("Returning to Patroni")
    pauses["back to Patroni"] = checked_move(cluster, writer, cluster.return_to_patroni, work_mem=6000)
    step("Switching over under Patroni")
    cluster.switch_over()
    step("Moving to Surus again")
    pauses["to Surus again"] = checked_move(cluster, writer, cluster.move_to_surus, work_mem=7000)
    step(f"Passed, with {len(writer.commits)} commits")
    for move, pause in pauses.items():
        print(f"Longest write pause, {move}: {pause:.2f} s")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("surus", type=Path, help="the binary to test")
    arguments = parser.parse_args()
    # An exception runs the cleanup, which the default action of SIGTERM would skip.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    os.umask(0o022)
    try:
        with three_nodes(arguments.surus) as nodes:
            run(Cluster(nodes))
    except Failure as failure:
        print(f"\nFAILED: {failure}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
