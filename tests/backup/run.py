#!/usr/bin/env python3
"""Follows docs/backup.md on three Debian 13 hosts (see root.py). Needs root and Debian.

The commands and settings come from the page. A directory that all hosts share stands in for the NFS server.
"""

import argparse
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import textwrap
import time
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "package"))

import root
from debian import ROOT, TARGET, output
from lab import DATABASE_HOSTS, Host, Lab, wait_until

PAGE = (ROOT / "docs/backup.md").read_text()
CONFIG = "/etc/surus/surus.yml"
NODE_RECIPE = (ROOT / "docs/recipes/pgbackrest-node.yml").read_text()
# With this retention, any expiry removes all backups but the newest.
SHORT_RETENTION = "PGBACKREST_REPO1_RETENTION_FULL_TYPE=count PGBACKREST_REPO1_RETENTION_FULL=1"
START = time.monotonic()


def step(description: str) -> None:
    print(f"\n== {description} (at {time.monotonic() - START:.0f} s)", flush=True)


def blocks(title: str, page: str = PAGE) -> list[str]:
    """Returns the code blocks of a section. Of a `console` block, only the commands are returned."""
    section = page.partition(f"\n## {title}\n")[2].partition("\n## ")[0]
    found = re.findall(r"^ *```(\w+)\n(.*?)^ *```$", section, re.MULTILINE | re.DOTALL)
    texts = [(language, textwrap.dedent(text)) for language, text in found]
    return [
        "\n".join(re.findall(r"^\$ (.*)$", text, re.MULTILINE)) if language == "console" else text
        for language, text in texts
    ]


def follow(host: Host, commands: str, succeeds: bool = True) -> str:
    """Runs commands of the page, confirms a plan, and prints and returns the output."""
    result = host.attempt(f"set -e\n{commands}", stdin="y\n")
    print(f"{host.name}$ {commands.strip()}\n{result.stdout}", flush=True)
    assert (result.returncode == 0) == succeeds, f"exit status {result.returncode}"
    return result.stdout


def edit_config(host: Host, pattern: str, replacement: str) -> None:
    text, count = re.subn(pattern, lambda _: replacement, host.run(f"sudo cat {CONFIG}") + "\n", flags=re.MULTILINE)
    assert count == 1, f"{CONFIG} has {count} matches of {pattern}"
    host.run(f"sudo tee {CONFIG}", stdin=text)


class Cluster(Lab):
    def __init__(self, directory: Path = TARGET / "backup-test") -> None:
        super().__init__(directory)
        self.members = [self.hosts[name] for name in DATABASE_HOSTS]

    def boot(self, package: Path, postgresql_19: Path | None = None) -> None:
        """Creates the cluster of docs/first-cluster.md, with the newest installed PostgreSQL."""
        self.create(root.tree())
        for host in self.members:
            host.create(None)
            if postgresql_19:
                root.add_postgresql_19(host.directory / "files", postgresql_19.resolve())
            host.power_on()
            host.upload(package)
            host.run(f"sudo dpkg --install {package.name}")
        self.initialize()

    def initialize(self) -> None:
        """Configures and starts Surus, which must be installed."""
        nodes = " ".join(f"{host.name}={host.address}" for host in self.members)
        self.members[0].run(f"cd /srv/shared && sudo surus init {nodes}")
        for host in self.members:
            host.run(f"sudo install -m 640 /srv/shared/main/{host.name}/surus.yml /etc/surus/")
            host.run("sudo systemctl enable --now surus")
        self.wait_for_replicas()

    def wait_for_replicas(self) -> None:
        self.members[0].run("sudo surus ctl wait streaming=2 --timeout 180")

    def primary(self) -> Host:
        check = "curl --silent --fail localhost:8008/primary"
        (primary,) = [host for host in self.members if host.attempt(check).returncode == 0]
        return primary

    def sql(self, statement: str) -> str:
        return self.primary().run(f"sudo -iu postgres psql -XAtc {shlex.quote(statement)}")

    def now(self) -> str:
        """Returns the present time, in another second than any backup or switch."""
        time.sleep(1)
        now = self.sql("SELECT clock_timestamp()")
        time.sleep(1)
        return now

    def cutover(self) -> Any:
        return json.loads(self.members[0].run("curl --silent localhost:8008/cluster"))["surus"]["cutover"]

    def backups(self) -> set[str]:
        (stanza,) = json.loads(self.members[0].run("sudo -iu postgres pgbackrest --output=json info"))
        return {backup["label"] for backup in stanza["backup"]}

    def run_schedule(self) -> None:
        """Runs the daily job on every host, with a retention under which an expiry shows."""
        before = self.backups()
        for host in self.members:
            host.run(f"cd / && sudo -u postgres env {SHORT_RETENTION} surus pgbackrest daily")
        assert self.backups() - before, "the schedule took no backup"

    def restore(self, target: str, succeeds: bool = True) -> str:
        command = blocks("Restore to a point in time")[0]
        return follow(self.members[0], re.sub(r"--to-time '.*'", target, command), succeeds)

    def inspect(self, target_time: str, query: str) -> str:
        """Restores to a time, and runs a query with the command that the restore prints."""
        (psql,) = re.findall(r"run: (psql .*)", self.restore(f"--to-time '{target_time}'"))
        return self.hosts[self.cutover()["member"]].run(f"sudo -iu postgres {psql} -XAtc {shlex.quote(query)}")

    def control(self, option: str) -> None:
        """Runs a step of the restore, and waits for the replicas and for `on_cutover`."""
        assert f"`surus ctl restore {option}`" in PAGE
        follow(self.members[0], f"sudo surus ctl restore {option}")
        self.settle()
        assert self.cutover()["problem"] is None, self.cutover()

    def settle(self) -> None:
        def is_settled() -> bool:
            cutover = self.cutover()
            return not cutover["refreshing"] and not cutover["is_following_up"]

        wait_until("the replicas follow and the callback has ended", is_settled, 300)


def use_repository(host: Host) -> None:
    postgresql, key, restore = NODE_RECIPE.partition("\nrestore:")
    edit_config(host, r"^postgresql:$", f"{key}{restore}{postgresql}")


def set_up(cluster: Cluster) -> None:
    step("Set up pgBackRest")
    install, _, _, archive, restart, jobs = blocks("Set up pgBackRest")
    first, *_, last = cluster.members
    for host in cluster.members:
        follow(host, install)
        use_repository(host)
    first.run("sudo install -d -o postgres /srv/shared/repository")
    mount = "sudo mount --bind /srv/shared/repository /var/lib/pgbackrest"
    for host in cluster.members[:-1]:
        host.run(mount)
    follow(first, archive)
    wait_until("the restart is pending", lambda: first.run("sudo surus ctl list -f tsv").count("archive_mode") == 3)
    follow(first, restart)
    for host in cluster.members:
        follow(host, jobs)
        # The test runs the daily job itself.
        host.run("sudo systemctl disable --now surus-backup.timer")

    step("The first backup waits for a host that lacks the repository")
    primary, log = cluster.primary(), "sudo journalctl --unit=surus-first-backup"
    wait_until("the job waits", lambda: "to write to this repository" in primary.run(log))
    assert primary.run("sudo ls /var/lib/pgbackrest") == "surus-hosts"
    last.run(mount)
    wait_until("all see a backup", lambda: all("sees a backup" in host.run(log) for host in cluster.members), 300)
    assert len(cluster.backups()) == 1


def drill(cluster: Cluster) -> None:
    step("Test the backups")
    cluster.wait_for_replicas()
    assert "Success: the backup can be restored" in follow(cluster.members[0], blocks("Test the backups")[0])
    cluster.settle()


def restore_twice(cluster: Cluster) -> None:
    tables = "SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_tables WHERE schemaname = 'public'"
    cluster.sql("CREATE TABLE customers ()")
    too_early = cluster.now()
    cluster.sql("CREATE TABLE orders AS SELECT generate_series(1, 1000)")
    right = cluster.now()
    cluster.sql("DROP TABLE orders")
    backups = cluster.backups()

    step("Restore to a time that is too early, and undo the switch")
    assert cluster.inspect(too_early, tables) == "customers"
    cluster.control("--switch")
    assert len(cluster.backups() - backups) == 1, "on_cutover took no backup"
    cluster.run_schedule()
    cluster.sql("CREATE TABLE between_switch_and_undo ()")
    between = cluster.now()
    cluster.control("--undo")
    cluster.control("--finish")
    assert backups <= cluster.backups(), "a backup has expired"

    step("Restore to the right time")
    assert cluster.inspect(right, tables) == "customers orders"
    cluster.control("--switch")
    cluster.control("--finish")
    assert cluster.sql("SELECT count(*) FROM orders") == "1000"

    step("Restore from the abandoned histories")
    assert cluster.inspect(between, tables) == "between_switch_and_undo customers"
    cluster.control("--cancel")
    timeline = re.findall(r"--timeline (\d+)", cluster.restore("--to-xid 800", succeeds=False))[-1]
    latest = max(cluster.backups())
    failure = cluster.restore(f"--to-xid 800 --timeline {timeline} --backup {latest}", succeeds=False)
    assert "does not belong to the history" in failure, failure
    cluster.settle()


def restore_without_replica(cluster: Cluster) -> None:
    step("Restore without a replica")
    save, remove, bootstrap = blocks("Restore without a replica")
    target = cluster.now()
    cluster.sql("DROP TABLE orders")
    primary = cluster.primary()
    follow(primary, save)
    dynamic = textwrap.indent(primary.run("cat dynamic.yml"), "    ")
    bootstrap = re.sub(r"--target=[^\"]*", f"--target={target}", bootstrap)
    for host in cluster.members:
        host.run("sudo systemctl stop surus")
    for host in cluster.members:
        follow(host, remove)
        edit_config(host, r"^bootstrap:\n(?:(?: .*)?\n)*", f"{bootstrap}{dynamic}\n")
    for host in cluster.members:
        host.run("sudo systemctl start surus")
    cluster.wait_for_replicas()
    assert cluster.sql("SELECT count(*) FROM orders") == "1000"


def expire(cluster: Cluster) -> None:
    step("Expire the backups")
    backups = cluster.backups()
    cluster.primary().run("sudo -iu postgres pgbackrest --stanza=main --type=full backup")
    cluster.run_schedule()
    assert not backups & cluster.backups(), "the schedule expires no backup"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, metavar="FILE", help="the program to test (default: a debug build)")
    parser.add_argument("--keep", action="store_true", help="leave the hosts in target/backup-test running")
    parser.add_argument("--postgresql-19", type=Path, metavar="DIR", help="the output of scripts/install-postgresql-19")
    arguments = parser.parse_args()
    if os.geteuid() != 0:
        raise SystemExit("this test needs root")
    os.umask(0o022)
    os.environ["PATH"] += f":{Path.home()}/.cargo/bin"
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    if not arguments.binary:
        subprocess.run(["cargo", "program", "--locked"], cwd=ROOT, check=True)

    cluster = Cluster()
    cluster.down()  # An earlier run may have been killed.
    try:
        step("Create the cluster")
        with tempfile.TemporaryDirectory() as directory:
            binary = arguments.binary or TARGET / "debug/surus"
            output(ROOT / "scripts/package", "--binary", binary, "--output", directory)
            (package,) = Path(directory).glob("*.deb")
            cluster.boot(package, arguments.postgresql_19)
        print(cluster.members[0].run("pgbackrest version"), "with PostgreSQL", cluster.sql("SHOW server_version"))
        set_up(cluster)
        drill(cluster)
        restore_twice(cluster)
        drill(cluster)
        step("Save the cluster state")
        follow(cluster.members[0], blocks("Save the cluster state")[0])
        restore_without_replica(cluster)
        expire(cluster)
    except Exception:
        for host in filter(Host.init_pid, cluster.members):
            log = host.attempt("sudo journalctl --unit='surus*' --lines=60").stdout
            print(f"\n== Log of {host.name}", log, sep="\n")
        raise
    finally:
        if not arguments.keep:
            cluster.down()
    step("Passed")


if __name__ == "__main__":
    main()
