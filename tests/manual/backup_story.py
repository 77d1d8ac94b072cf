"""A cluster sets up pgBackRest, is cloned, gets lost rows and a dropped table back, and is restored to a time."""

import time

from cluster_story import make_primary, members, start_cluster, stop_sending
from excerpt import TABLE
from hosts import Host, Lab, wait_until
from pages import DOCS, Command, Manual

PAGE = "backup.md"
RECIPES = DOCS / "recipes"


def show_when_accepted(command: Command, host: Host, *patterns: str) -> None:
    """Waits until the previous step no longer prevents a command, and shows the command."""
    wait_until(f"`{command.text}` is accepted", lambda: host.attempt(f"{command.text} --dry-run").returncode == 0)
    command.show(host, *patterns)


def use_repository(host: Host) -> None:
    """A directory that all hosts share stands in for the NFS server."""
    host.run("cat >/etc/pgbackrest.conf", stdin=(RECIPES / "pgbackrest.conf").read_text())
    host.run("install -d -o postgres repository && mount --bind repository /var/lib/pgbackrest")
    postgresql, key, restore = (RECIPES / "pgbackrest-node.yml").read_text().partition("\nrestore:")
    host.edit_config("^postgresql:$", f"{key}{restore}{postgresql}")


def take_first_backup(manual: Manual, pg1: Host, pg2: Host) -> None:
    pg1.run("surus ctl edit-config --apply - --force", stdin=(RECIPES / "pgbackrest-archive.yml").read_text())
    pg1.run("sudo -iu postgres pgbackrest --stanza=main stanza-create")
    wait_until("the restart is pending", lambda: all(row.get("Pending restart") for row in members(pg1).values()))
    manual.command("maintenance.md", "Restart PostgreSQL", "--rolling").show(pg1, "^Plan", "^Success")
    make_primary(pg2)
    pg2.run("sudo -iu postgres surus pgbackrest first")


def clone(manual: Manual, lab: Lab, pg1: Host) -> None:
    (t1,) = lab.add_cluster(manual.command("clones.md", "Create a clone", "surus init").text, on=pg1)
    t1.run("mount --bind -o ro repository /var/lib/pgbackrest")
    t1.start()
    t1.wait("leader")
    log = manual.command("flows.md", "Bootstrap from a backup", "journalctl")
    steps = ["with pgbackrest", "to recover", "inherited archive_command", "recovery stopped", "as the primary"]
    manual.report(log, t1, *steps, "cluster initialized")


def discard_restore(pg1: Host) -> None:
    pg1.run("surus ctl restore --cancel --force")
    pg1.wait("streaming=2")


def return_dropped_table(manual: Manual, pg1: Host, pg2: Host) -> None:
    heading = "A table was dropped"
    pg2.sql("CREATE TABLE invoices AS SELECT generate_series(1, 500) AS id; CREATE VIEW unpaid AS TABLE invoices")
    since = pg2.sql("SELECT date_trunc('second', now())")
    pg2.sql("DROP TABLE invoices CASCADE")
    manual.command(PAGE, heading, "--list-drops").show(pg1, TABLE)
    start = manual.command(PAGE, heading, "--before-drop").using("'.*'", f"'{since}'")
    show_when_accepted(start, pg1, "^Table", "^To write", "^Next")
    discard_restore(pg1)


def export_lost_rows(manual: Manual, pg1: Host, pg2: Host, pg3: Host) -> None:
    """The primary pg2 loses power with three commits that did not wait for a standby."""
    pg2.sql("CREATE TABLE payments (id int)")
    for replica in (pg1, pg3):
        stop_sending(pg2, replica)
    pg2.sql("SET synchronous_commit = local;\n" + "INSERT INTO payments VALUES (1);\n" * 3)
    pg2.power_off()
    wait_until("the failover", lambda: "f" in [it.sql("SELECT pg_is_in_recovery()") for it in (pg1, pg3)])
    pg2.power_on()
    pg1.wait("streaming=2")
    manual.report(manual.command("after-a-failover.md", "Saved WAL", "why"), pg1, "^Saved WAL")
    lost = manual.command("after-a-failover.md", "Get the lost rows back", "--lost")
    show_when_accepted(lost, pg1, "^Exported", "^Not exported", "^Next")
    discard_restore(pg1)
    make_primary(pg2)


def restore(manual: Manual, pg1: Host, pg2: Host) -> None:
    heading = "Restore to a point in time"
    pg2.sql("CREATE TABLE orders (id int)")
    # pgBackRest compares the target with the end of the backup to the second.
    time.sleep(2)
    target = pg2.sql("SELECT date_trunc('second', now())")
    pg2.sql("DROP TABLE orders")
    start = manual.command(PAGE, heading, "--to-time").using("'.*'", f"'{target}'")
    show_when_accepted(start, pg1, "^Plan", "^Ready", "^Next")
    manual.command(PAGE, heading, "--switch").show(pg1, "^Plan", "^Success")


def run(manual: Manual, lab: Lab) -> None:
    pg1, pg2, pg3 = hosts = lab.add_cluster(manual.command("first-cluster.md", "Create the cluster", "init").text)
    for host in hosts:
        use_repository(host)
    start_cluster(hosts)
    take_first_backup(manual, pg1, pg2)
    clone(manual, lab, pg1)
    listing = manual.command(PAGE, "Check the backups", "backups")
    wait_until("the backup is listed", lambda: "Recoverable" in pg1.attempt(listing.text).stdout)
    listing.show(pg1, "^Last backup", "^Recoverable", "^Backups")
    show_when_accepted(manual.command(PAGE, "Test the backups", "--verify"), pg1, "^Plan", "^Success")
    pg1.wait("streaming=2")
    return_dropped_table(manual, pg1, pg2)
    export_lost_rows(manual, pg1, pg2, pg3)
    restore(manual, pg1, pg2)
