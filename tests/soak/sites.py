"""Sets up a cluster and its standby cluster with pgBackRest as the manual describes, and observes them."""

import json
import re
import shlex
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import page
import run as backup
from debian import ROOT, TARGET
from deployment import PASSWORD, create_lab, install
from lab import Host, Lab
from run import follow, step

# The fourth address of each site is for a replacement.
ADDRESSES = {
    **{f"pg{number}": f"10.0.0.{number}" for number in range(1, 5)},
    **{f"b{number}": f"10.0.1.{number}" for number in range(1, 5)},
    "app": "10.0.0.10",
}
STANDBY = (ROOT / "docs/standby-cluster.md").read_text()
MEMBERS = (ROOT / "docs/members.md").read_text()
INSTALL, MOUNT, _, ARCHIVE, _, _ = backup.blocks("Set up pgBackRest")
PATIENCE_S = 240


def commands(text: str, title: str) -> list[str]:
    """Returns the commands of a section that begin with `sudo`, from both its code blocks and its text."""
    section = text.partition(f"\n## {title}\n")[2].partition("\n## ")[0]
    return re.findall(r"(?:`|^ *(?:\$ )?)(sudo [^`\n]*)", section, re.MULTILINE)


def wait_for(description: str, condition: Callable[[], object]) -> None:
    """Polls less often and for longer than `wait_until`, because six members leave little CPU time."""
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {description}")
        time.sleep(1.5)


def psql(statement: str) -> str:
    # Debian's wrapper would start Perl.
    return f"cd / && sudo -u postgres /usr/lib/postgresql/*/bin/psql -XAtqc {shlex.quote(statement)}"


def install_pgbackrest(host: Host) -> None:
    """Does steps 1 and 2 of the set-up. A bind mount with the manual's options stands in for NFS."""
    mount = re.sub(r"10\.0\.0\.9:\S+ (\S+) nfs ", r"/srv/shared/repository \1 none bind,", MOUNT)
    host.run("sudo install -d -o postgres /srv/shared/repository")
    # The Debian tree already has the packages.
    host.run("set -e\n" + re.sub(r"sudo apt .*\n", "", INSTALL + mount))


@dataclass(eq=False)
class Site:
    scope: str
    # The slot that retains WAL for this site on the other site.
    slot: str
    members: list[Host]
    spare: Host

    @property
    def addresses(self) -> str:
        return ",".join(host.address for host in self.members)

    def any_host(self) -> Host:
        return next(filter(Host.init_pid, self.members))

    def rows(self) -> list[Any]:
        """Returns the members in `GET /cluster`, or none if the daemon does not respond."""
        result = self.any_host().attempt("curl --silent --fail --max-time 10 localhost:8008/cluster")
        return list(json.loads(result.stdout)["members"]) if result.returncode == 0 else []

    def states(self) -> list[tuple[str, str]]:
        return [(row["name"], row["state"]) for row in self.rows()]

    def leader(self) -> Host:
        names = [row["name"] for row in self.rows() if row["role"].endswith("leader")]
        assert names, f"{self.scope} has no leader"
        return next(host for host in self.members if host.name in names)

    def sql(self, statement: str) -> str:
        return self.leader().run(psql(statement))

    def accepts_writes(self) -> bool:
        """Asks the servers instead of Surus."""
        return any(host.run(psql("SELECT pg_is_in_recovery()")) == "f" for host in self.members)

    def start(self) -> None:
        """Installs the files that `surus init` has written to the shared directory."""
        for host in self.members:
            host.run(f"sudo /srv/shared/{self.scope}/{host.name}/install")
        self.any_host().run(f"sudo surus ctl wait leader streaming=2 --timeout {PATIENCE_S}")


class Sites(Lab):
    """Two sites, and the host `app`. As in the manual, `a` is the site that accepts writes, and `b` follows it."""

    def __init__(self) -> None:
        super().__init__(TARGET / "soak-sites", ADDRESSES)
        *hosts, self.app = self.hosts.values()
        self.a = Site("main", "main", hosts[:3], hosts[3])
        self.b = Site("site-b", "site_b", hosts[4:7], hosts[7])

    @property
    def members(self) -> list[Host]:
        return self.a.members + self.b.members

    def exchange_roles(self) -> None:
        self.a, self.b = self.b, self.a

    def adapt(self, command: str) -> str:
        """Replaces the manual's addresses and slots with those of the sites that now have the roles."""
        values = {
            "10.0.0.1,10.0.0.2,10.0.0.3": self.a.addresses,
            "10.0.1.1,10.0.1.2,10.0.1.3": self.b.addresses,
            "slot-name main": f"slot-name {self.a.slot}",
            "slot-name site_b": f"slot-name {self.b.slot}",
        }
        command = re.sub("|".join(map(re.escape, values)), lambda found: values[found[0]], command)
        return command.replace("surus ctl ", "surus ctl --strict ")

    def follow(self, site: Site, command: str, succeeds: bool = True) -> str:
        return follow(site.any_host(), self.adapt(command), succeeds)

    def set_up(self, binary: Path) -> None:
        create_lab(self, binary)
        step("Create site A")
        for host in [*self.members, self.app]:
            install(host)
            install_pgbackrest(host)
        nodes = " ".join(f"{host.name}={host.address}" for host in self.a.members)
        self.app.run(f"cd /srv/shared && sudo surus init {nodes} --backup-repo /var/lib/pgbackrest")
        self.a.start()
        self.a.sql(f"CREATE USER app PASSWORD '{PASSWORD}'")
        self.a.sql("CREATE TABLE ledger (number int PRIMARY KEY); GRANT ALL ON ledger TO app")
        wait_for("site A has a backup", self.backups)
        step("Create site B")
        _, save, init, change, *_ = page.of_section(ROOT / "docs/standby-cluster.md", "Set up a standby cluster")
        script = f"{save.text}\n{init.text} --clients {self.app.address} --output /srv/shared/site-b"
        follow(self.a.any_host(), script)
        self.follow(self.a, f"cd /srv/shared\n{change.text}")
        self.b.start()

    def backups(self) -> list[str]:
        """Returns the labels, oldest first."""
        (stanza,) = json.loads(self.app.run("sudo -iu postgres pgbackrest --stanza=main --output=json info"))
        return [entry["label"] for entry in stanza["backup"]]

    def archived_timelines(self) -> set[str]:
        files = (self.directory / "shared/repository/archive/main").glob("*/0*")
        return {file.name[:8] for file in files}

    def wait_until_healthy(self) -> None:
        """Waits until site A has a primary with two quorum standbys, and all others stream on its timeline."""

        def is_healthy() -> bool:
            a, b = self.a.rows(), self.b.rows()
            return (
                sorted(row["role"] for row in a) == ["leader", "quorum_standby", "quorum_standby"]
                and sorted(row["role"] for row in b) == ["replica", "replica", "standby_leader"]
                and all(row["state"] == ("running" if row["role"] == "leader" else "streaming") for row in a + b)
                and len({row.get("timeline") for row in a + b}) == 1
            )

        wait_for(f"all members follow the primary of {self.a.scope}", is_healthy)
