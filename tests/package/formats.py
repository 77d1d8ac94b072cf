"""Installs the tarball and the .rpm on a host of the lab, and starts a single node from each."""

from pathlib import Path

from lab import Host

# Moves Debian's PostgreSQL to the directories of the PGDG rpm packages.
PGDG_LAYOUT = """
set -e
major=$(ls /usr/lib/postgresql)
mv /usr/lib/postgresql/$major /usr/pgsql-$major
ln -s /usr/pgsql-$major/bin/psql /usr/local/bin/
usermod --home /var/lib/pgsql --move-home postgres
"""


def start_node(host: Host, data_dir: str) -> None:
    host.run(f"rm -rf main && surus init one={host.address} && sudo install -m 640 main/one/surus.yml /etc/surus/")
    host.run("sudo systemctl enable --now surus && sudo surus ctl wait leader")
    assert host.run("sudo -iu postgres psql -Atc 'SHOW data_directory'") == data_dir


def test_tarball(host: Host, tarball: Path, commands: list[str]) -> None:
    """`commands` are those of the manual."""
    host.run("sudo apt install -y postgresql man-db && sudo pg_dropcluster --stop $(ls /usr/lib/postgresql) main")
    host.upload(tarball)
    for command in commands:
        host.run(command)
    assert host.run("apt-mark showauto '^postgresql'") == "", "apt autoremove could remove PostgreSQL"
    assert host.run("man --where surusctl").startswith("/usr/local/")
    start_node(host, "/var/lib/postgresql/main")
    host.run("sudo systemctl disable --now surus")
    host.run(f"tar -tf {tarball.name} | sed -n 's|^[^/]*\\(.*[^/]\\)$|/usr/local\\1|p' | sudo xargs rm")
    host.run("sudo rm -r /etc/surus /var/lib/surus /var/lib/postgresql/main && sudo systemctl daemon-reload")


def test_rpm(host: Host, package: Path, upgrade: Path) -> None:
    """The host must have PostgreSQL. Its rpm database is empty, so dependencies are not checked."""
    host.run("sudo sh", stdin=PGDG_LAYOUT)
    host.upload(package)
    host.upload(upgrade)
    host.run(f"sudo apt install -y rpm && sudo rpm --install --nodeps {package.name}")
    host.run("sudo rpm --verify --nodeps surus && grep -q '^raft ' /usr/share/licenses/surus/THIRD-PARTY-LICENSES")
    assert host.run("stat --format '%U:%G %a' /etc/surus") == "root:postgres 2750"
    start_node(host, "/var/lib/pgsql/main")
    pids = "pgrep --uid postgres --full '^/usr/(pgsql-[0-9]+/bin/postgres|bin/surus run)'"
    before = host.run(pids)
    assert len(before.split()) == 2, before
    host.run(f"sudo rpm --upgrade --nodeps {upgrade.name}")
    assert host.run(pids) == before, "the upgrade restarted PostgreSQL or the daemon"
    host.run("sudo rpm --erase surus")
    assert host.attempt("pgrep --list-full --uid postgres").stdout == "", "processes survived the removal"
    host.run("sudo test -s /var/lib/pgsql/main/PG_VERSION -a -s /etc/surus/surus.yml")
