"""Sets up three members with pgBackRest, PgBouncer and HAProxy as the manual describes, and observes them."""

import re
import shutil
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

import root
import run as backup
from debian import ROOT, TARGET, suite
from lab import Host, Lab, wait_until

# The password of the database user `app`.
PASSWORD = "soak-test"
RECIPES = "/usr/share/doc/surus/recipes"
# Installs the files of the .deb that the test needs. Building the package would require Cargo.
INSTALL = f"""
set -e
install /srv/shared/surus /usr/bin/surus
install -m 644 /srv/shared/units/* /etc/systemd/system
# The test runs the jobs itself.
sed -i 's/^OnCalendar=.*/OnCalendar=2099-01-01/' /etc/systemd/system/surus*.timer
install -D -m 644 -t {RECIPES} /srv/shared/recipes/*.*
install -d -o root -g postgres -m 2750 /etc/surus
"""
LOGS = {
    "journal": "journalctl --merge --output=short-precise --unit=surus --unit=haproxy",
    "doctor": "surus doctor --all",
    "postgresql": "sh -c 'cat /var/lib/surus/raft/postgresql/postgresql.log*'",
    "pgbouncer": "cat /var/log/postgresql/pgbouncer.log",
}


def create_lab(lab: Lab, binary: Path) -> None:
    """Creates the network, and the files that `install` needs."""
    lab.create(root.tree(suite(), f"{root.PACKAGES} haproxy pgbouncer"))
    shared = lab.directory / "shared"
    shutil.copy(binary, shared / "surus")
    (shared / "units").mkdir()
    for unit in [*ROOT.glob("docs/*.service"), *ROOT.glob("docs/*.timer")]:
        shutil.copy(unit, shared / "units")
    shutil.copytree(ROOT / "docs/recipes", shared / "recipes")


def install(host: Host) -> None:
    """Boots a new host, and installs Surus."""
    host.create(None)
    host.power_on()
    host.run("sudo sh", stdin=INSTALL)


def save_logs(hosts: Iterable[Host], directory: Path) -> None:
    """Copies the hosts' logs. A host that is off is booted for that, after the other logs are saved."""
    created = [host for host in hosts if host.directory.exists()]
    for host in sorted(created, key=lambda host: not host.init_pid()):
        host.power_on()
        for name in ["journal"] if host.name == "app" else LOGS:
            with (directory / f"{host.name}-{name}.log").open("a") as log:
                log.write(host.attempt(f"sudo {LOGS[name]}").stdout)


@dataclass(frozen=True)
class Leadership:
    primary: str
    # The number of times that the lease has been granted, which also reveals a change that was reversed.
    grants: int
    postmaster_start_time: str


class Deployment(backup.Cluster):
    """The members, and the host `app`, which runs HAProxy and the clients."""

    def __init__(self) -> None:
        super().__init__(TARGET / "soak-test")
        self.app = self.hosts["app"]
        self.shared = self.directory / "shared"

    def set_up(self, binary: Path, synchronous_mode: str | None) -> None:
        create_lab(self, binary)
        backup.step("Create the cluster")
        for host in self.hosts.values():
            install(host)
        self.initialize()
        if synchronous_mode:
            self.ctl(f"edit-config -s synchronous_mode={synchronous_mode} --force")
        self.sql(f"CREATE USER app PASSWORD '{PASSWORD}'")
        self.sql("CREATE DATABASE app OWNER app")

        backup.set_up(self)
        for host in self.members:
            # After a reboot, the repository must be mounted again.
            host.run("sudo tee --append /etc/fstab", stdin="/srv/shared/repository /var/lib/pgbackrest none bind 0 0\n")

        backup.step("Set up PgBouncer and HAProxy")
        self.set_up_pgbouncer()
        self.app.run(f"sudo cp {RECIPES}/haproxy.cfg /etc/haproxy/ && sudo systemctl restart haproxy")
        self.wait_until_healthy()

    def set_up_pgbouncer(self) -> None:
        page = (ROOT / "docs/pgbouncer.md").read_text()
        create_file = "\n".join(re.findall(r"^ {7}(sudo .*)$", page, re.MULTILINE))
        section = (ROOT / "docs/recipes/pgbouncer-node.yml").read_text()
        for host in self.members:
            backup.follow(host, create_file)
            host.run(f"sudo cp {RECIPES}/pgbouncer.ini /etc/pgbouncer/pgbouncer.ini")
            host.run("sudo tee --append /etc/pgbouncer/userlist.txt", stdin=f'"app" "{PASSWORD}"\n')
            host.run("sudo systemctl restart pgbouncer")
            host.run(f"sudo tee --append {backup.CONFIG}", stdin=section)
        self.ctl("reload main --force")

    def ctl(self, arguments: str) -> None:
        backup.follow(self.members[0], f"sudo surus ctl {arguments} --strict")

    def metric(self, host: Host, name: str) -> float:
        """Returns the sum of a metric over its labels."""
        metrics = self.app.run(f"curl --silent --show-error --fail {host.address}:8008/metrics")
        values = re.findall(rf"^{name}{{.*}} (\S+)$", metrics, re.MULTILINE)
        assert values, f"{host.name} has no metric {name}"
        return sum(map(float, values))

    def leadership(self) -> Leadership:
        primary = self.primary()
        grants = int(self.metric(primary, "surus_lease_grants_total"))
        return Leadership(primary.name, grants, self.sql("SELECT pg_postmaster_start_time()"))

    def passes(self, host: Host, path: str) -> bool:
        """Returns whether the member passes a health check."""
        return self.app.attempt(f"curl --silent --fail --max-time 5 {host.address}:8008{path}").returncode == 0

    def wait_until_healthy(self) -> None:
        """Waits until the primary accepts writes, both replicas stream, and one of them is synchronous."""
        for host in self.members:
            host.run("sudo surus ctl wait leader streaming=2 --timeout 180")
        wait_until(
            "a replica is synchronous",
            lambda: any(self.passes(host, path) for path in ("/sync", "/quorum") for host in self.members),
        )
