"""Follows the guides that begin with `surus init`: a production cluster, a replaced host, a second site and a clone.

The lab has no NFS server. A stand-in for the package nfs-common mounts a directory that all hosts share.
"""

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import page
from debian import ROOT, TARGET
from lab import Host, Lab, wait_until

ADDRESSES = {
    **{f"pg{number}": f"10.0.0.{number}" for number in range(1, 5)},
    **{f"b{number}": f"10.0.1.{number}" for number in range(1, 4)},
    "t1": "10.0.2.1",
    "app": "10.0.0.10",
}
PASSWORD = "production"
NFS_STAND_IN = """
set -e
mkdir -p nfs/DEBIAN nfs/sbin
printf '%s\\n' 'Package: nfs-common' 'Version: 9:9' 'Architecture: all' 'Maintainer: none' 'Description: none' \
    >nfs/DEBIAN/control
cat >nfs/sbin/mount.nfs <<'END'
#!/bin/sh -e
[ "$1" = 10.0.0.9:/srv/pgbackrest ]
install -d -o postgres -g postgres /srv/shared/repository
mount --bind -o "$4" /srv/shared/repository "$2"
END
chmod 755 nfs/sbin/mount.nfs
dpkg-deb --root-owner-group --build nfs
dpkg --install nfs.deb
"""


def sql(host: Host, statement: str, database: str = "app") -> str:
    return host.run(f"cd / && sudo -u postgres psql -XAtq -v ON_ERROR_STOP=1 -d {database}", stdin=statement)


def backups(host: Host) -> list[str]:
    (stanza,) = json.loads(host.run("sudo -iu postgres pgbackrest --stanza=main --output=json info"))
    return [backup["label"] for backup in stanza["backup"]]


def journal(host: Host, unit: str) -> str:
    return host.run(f"sudo journalctl --unit={unit} --output=cat")


def wait_for_first_backup(hosts: list[Host]) -> None:
    wait_until("all see a backup", lambda: all("sees a backup" in journal(it, "surus-first-backup") for it in hosts))


def check_no_risks(host: Host) -> None:
    """A finding can outlast its cause by one interval of its check."""
    try:
        wait_until("doctor finds no risk", lambda: host.attempt("sudo surus doctor").returncode == 0)
    except TimeoutError as error:
        raise AssertionError(host.attempt("sudo surus doctor").stdout) from error


class Guides:
    def __init__(self, lab: Lab, package: Path) -> None:
        self.lab = lab
        self.package = package
        self.members = [lab.hosts[name] for name in ("pg1", "pg2", "pg3")]
        self.site_b = [lab.hosts[name] for name in ("b1", "b2", "b3")]
        self.pg1, self.app = lab.hosts["pg1"], lab.hosts["app"]

    def boot(self, *hosts: Host) -> None:
        for host in hosts:
            host.create(None)
            host.power_on()
            host.upload(self.package)
            host.run("sudo sh", stdin=NFS_STAND_IN)

    def primary(self) -> Host:
        (primary,) = [it for it in self.members if it.attempt("sudo surus pgbackrest is-primary").returncode == 0]
        return primary

    def hosts(self, prompt: str) -> list[Host]:
        if prompt == "primary":
            return [self.primary()]
        return {"all": self.members, "siteB": self.site_b}.get(prompt) or [self.lab.hosts[prompt]]

    def follow(self, name: str, title: str, before: Callable[[str], None] = lambda _: None) -> int:
        """Runs a section, and returns the number of commands over all hosts. `before` sees each command first."""
        count = 0
        for command in page.of_section(ROOT / "docs" / name, title):
            before(command.text)
            hosts = self.hosts(command.where)
            print(f"{command.where}$ {command.text}", flush=True)
            answers = "y\n" if "members replace" in command.text else f"{PASSWORD}\n" * 2
            with ThreadPoolExecutor() as pool:
                outputs = [run.result() for run in [pool.submit(it.run, command.text, answers) for it in hosts]]
            if outputs[0] and "apt install" not in command.text:
                print(outputs[0], flush=True)
            count += len(hosts)
        return count

    def query(self, port: int, statement: str) -> str:
        return self.app.run(f"PGPASSWORD={PASSWORD} psql -h {self.app.address} -p {port} -U app -qAt", stdin=statement)

    def wait_for_poolers(self, command: str) -> None:
        """The replicas, the poolers and HAProxy take a moment, which a reader spends typing."""
        if "userlist" in command:
            query = "SELECT count(*) FROM pg_authid WHERE rolname = 'app'"
            wait_until("all have the role", lambda: all(sql(it, query, "postgres") == "1" for it in self.members))
        if "-p 5002" in command:
            logins = [f"PGPASSWORD={PASSWORD} psql -h {it.address} -p 6432 -U app -c ''" for it in self.members]
            wait_until("all poolers admit app", lambda: self.app.attempt(" && ".join(logins)).returncode == 0)


def create_cluster(guides: Guides) -> None:
    guides.boot(*guides.members, guides.app)
    count = guides.follow("production.md", "Create the cluster")
    count += guides.follow("production.md", "Add an application", guides.wait_for_poolers)
    print(f"The production cluster took {count} commands.")
    assert count <= 20


def check_cluster(guides: Guides) -> None:
    wait_for_first_backup(guides.members)
    assert len(backups(guides.pg1)) == 1
    guides.query(5002, "CREATE TABLE customers AS SELECT 1 AS id, 'real@customer.example' AS email")
    assert guides.query(5002, "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()") == "t"
    assert [guides.query(port, "SELECT pg_is_in_recovery()") for port in (5000, 5001)] == ["f", "t"]
    assert sql(guides.primary(), "SHOW synchronous_standby_names").startswith("ANY 1")
    secrets = "/etc/surus/surus.yml /etc/pgbackrest.conf /etc/pgbouncer/pgbouncer.ini /etc/pgbouncer/userlist.txt"
    assert set(guides.pg1.run(f"sudo stat --format '%G %a' {secrets}").splitlines()) == {"postgres 640"}
    units = "/lib/systemd/system/surus*.service /lib/systemd/system/surus*.timer var-lib-pgbackrest.mount"
    assert guides.pg1.run(f"sudo systemd-analyze verify --man=no {units}") == ""
    check_no_risks(guides.pg1)


def install_again(guides: Guides) -> None:
    pids = "pgrep --uid postgres --full '^/usr/s?bin/(pgbouncer|surus run)'"
    before = guides.pg1.run(pids)
    assert "Replacing" not in guides.pg1.run("main/pg1/install admin@10.0.0.1")
    refused = guides.pg1.attempt("sudo main/pg2/install")
    assert refused.returncode != 0 and "has another /etc/surus/surus.yml" in refused.stdout, refused.stdout
    assert guides.pg1.run(pids) == before, "a service was restarted"


def run_jobs(guides: Guides) -> None:
    before, primary = backups(guides.pg1), guides.primary()
    for unit in ("surus-backup", "surus-verify"):
        for host in guides.members:
            host.run(f"systemctl is-active {unit}.timer && sudo systemctl start {unit}.service")
    assert len(backups(guides.pg1)) == len(before) + 1
    assert [it for it in guides.members if "Success: the backup" in journal(it, "surus-verify")] == [primary]
    guides.pg1.run("sudo surus ctl wait streaming=2 --timeout 120")


def replace_host(guides: Guides) -> None:
    lost, new = guides.lab.hosts["pg3"], guides.lab.hosts["pg4"]
    guides.boot(new)
    lost.power_off()
    guides.members = [*guides.members[:2], new]
    wait_until(
        "pg3 is missed", lambda: "pg3 is unreachable" in " ".join(guides.pg1.run("sudo surus ctl members").split())
    )
    guides.pg1.run("sudo surus ctl wait leader streaming=1 --timeout 120")

    def wait_for_join(command: str) -> None:
        if "members replace" in command:
            new.run("sudo surus ctl wait streaming=2 --timeout 120")

    count = guides.follow("members.md", "Replace a lost member", wait_for_join)
    print(f"The replacement took {count} commands.")
    assert count <= 6
    assert "with pgbackrest" in journal(new, "surus")
    assert lost.address not in guides.app.run("cat /etc/haproxy/haproxy.cfg") + new.run("sudo surus ctl show-config")
    guides.wait_for_poolers("-p 5002")
    new.run("sudo surus ctl switchover --candidate pg4 --force && sudo surus ctl wait streaming=2 --timeout 120")
    assert guides.query(5002, "SELECT host(inet_server_addr())") == new.address
    check_no_risks(new)


def clone(guides: Guides) -> None:
    t1, primary = guides.lab.hosts["t1"], guides.primary()
    guides.boot(t1)
    sql(primary, "CREATE SUBSCRIPTION feed CONNECTION 'host=127.0.0.1 port=1' PUBLICATION feed WITH (connect = false)")
    sql(primary, "ALTER SUBSCRIPTION feed ENABLE")
    primary.run("sudo -iu postgres pgbackrest --stanza=main check")
    guides.follow("clones.md", "Create a clone")
    assert sql(t1, "SELECT subenabled FROM pg_subscription") == "t"
    assert sql(t1, "SELECT count(*) FROM pg_stat_activity WHERE backend_type LIKE 'logical%'") == "0"
    assert sql(t1, "SHOW archive_mode") == "off"
    assert "Read-only" in t1.attempt("sudo -u postgres touch /var/lib/pgbackrest/file").stdout

    def log_in(password: str) -> str:
        return t1.attempt(
            f"PGPASSWORD={password} psql -h {t1.address} -U app -Atc 'SELECT email FROM customers'"
        ).stdout

    assert "no pg_hba.conf entry" in log_in(PASSWORD)
    refused = guides.pg1.attempt("sudo surus ctl edit-config test --apply test/change.yml --force")
    assert refused.returncode != 0, "the origin has accepted the clone's rules"
    guides.follow("clones.md", "Mask the data and admit clients")
    wait_until("the clone admits clients", lambda: log_in("test") == "1@example.com\n")
    sql(
        primary,
        "ALTER SUBSCRIPTION feed DISABLE; ALTER SUBSCRIPTION feed SET (slot_name = NONE); DROP SUBSCRIPTION feed",
    )
    sql(primary, "INSERT INTO customers VALUES (2, 'new@customer.example')")
    primary.run("sudo -iu postgres pgbackrest --stanza=main check")
    guides.follow("clones.md", "Refresh a clone")
    assert sql(t1, "SELECT count(*) FROM customers") == "2"
    assert "no pg_hba.conf entry" in log_in(PASSWORD)
    t1.power_off()


def second_site(guides: Guides) -> None:
    guides.boot(*guides.site_b)
    count = guides.follow("standby-cluster.md", "Set up a standby cluster")
    print(f"The second site took {count} commands.")
    assert count <= 15
    wait_for_first_backup(guides.site_b)
    assert all("with pgbackrest" in journal(host, "surus") for host in guides.site_b)
    b1, before = guides.site_b[0], backups(guides.pg1)
    for host in (b1, guides.pg1):
        check_no_risks(host)
    hosts = ",".join(host.address for host in guides.site_b)
    guides.pg1.run(f"sudo surus ctl demote-cluster --host {hosts} --port 5432 --primary-slot-name main --force")
    b1.run("sudo surus ctl promote-cluster --force && sudo surus ctl wait leader streaming=2 --timeout 120")
    b1.run(f"PGPASSWORD={PASSWORD} psql -h {b1.address} -p 6432 -U app -c 'DELETE FROM customers'")
    for host in guides.members + guides.site_b:
        host.run("sudo systemctl start surus-backup.service")
    assert len(backups(b1)) == len(before) + 1


def test(package: Path, step: Callable[[str], None], keep: bool) -> None:
    lab = Lab(TARGET / "production-test", ADDRESSES)
    lab.down()  # An earlier run may have been killed.
    try:
        lab.create()
        guides = Guides(lab, package)
        for description, part in {
            "A production cluster": create_cluster,
            "Its first backup, ports, permissions and units": check_cluster,
            "Run the installation scripts again": install_again,
            "The scheduled jobs": run_jobs,
            "Replace a lost member": replace_host,
            "A clone": clone,
            "A second site": second_site,
        }.items():
            step(description)
            part(guides)
    except Exception:
        for host in filter(Host.init_pid, lab.hosts.values()):
            log = host.attempt("sudo journalctl --unit='surus*' --unit=haproxy --lines=30").stdout
            print(f"\n== Log of {host.name}\n{log}")
        raise
    finally:
        if not keep:
            lab.down()
