"""Puts a host through the routines of its distribution: updates, `apt autoremove` and a cluster of Debian's own."""

from lab import Host

# Builds a package `postgresql` that no longer depends on the installed version, as after a new major release.
NEXT_METAPACKAGE = """
set -e
mkdir -p next/DEBIAN
printf '%s\\n' 'Package: postgresql' 'Version: 99' 'Architecture: all' 'Maintainer: none' 'Description: none' \
    >next/DEBIAN/control
dpkg-deb --root-owner-group --build next
"""
# The mirror has only one version of the server, so this repackages it with a higher version number.
NEXT_MINOR_VERSION = """
set -e
dpkg-deb --raw-extract /srv/mirror/postgresql-$(ls /usr/lib/postgresql)_*.deb /tmp/minor
sed -i 's/^Version: .*/&+1/' /tmp/minor/DEBIAN/control
dpkg-deb -Znone --build /tmp/minor /srv/shared/minor.deb
"""


def major_version(host: Host) -> str:
    return host.run("ls /usr/lib/postgresql")


def autoremove(host: Host) -> None:
    major = major_version(host)
    packages = [f"postgresql-{major}", f"postgresql-client-{major}"]
    host.run("sh", stdin=NEXT_METAPACKAGE)
    host.run("sudo apt install -y ./next.deb && sudo apt autoremove -y --purge")
    assert sorted(host.run(f"apt-mark showauto {' '.join(packages)}").split()) == packages, "apt removed PostgreSQL"


def update_minor_version(hosts: list[Host]) -> None:
    hosts[0].run("sudo sh", stdin=NEXT_MINOR_VERSION)
    for host in hosts:
        host.run("sudo apt install -y /srv/shared/minor.deb")
        assert host.run(f"dpkg-query --show postgresql-{major_version(host)}").endswith("+1")


def create_debian_cluster(host: Host, name: str, port: int) -> None:
    """Creates a stopped cluster that Debian starts at boot."""
    host.run(f"sudo pg_createcluster --port {port} {major_version(host)} {name} -- --no-sync")


def running_debian_clusters(host: Host) -> list[str]:
    host.attempt("systemctl is-system-running --wait")
    rows = [line.split() for line in host.run("sudo pg_lsclusters --no-header").splitlines()]
    return [name for _, name, _, status, *_ in rows if status == "online"]


def may_start_with(host: Host, name: str, settings: str) -> bool:
    """Returns whether the package lets the cluster start with these additional lines in its postgresql.conf."""
    major = major_version(host)
    file = f"/etc/postgresql/{major}/{name}/postgresql.conf"
    host.run(f"sudo cp -p {file} {file}.saved && sudo tee --append {file}", stdin=f"{settings}\n")
    result = host.attempt(f"sudo /usr/share/surus/cluster-may-start {major}-{name}")
    host.run(f"sudo mv {file}.saved {file}")
    return result.returncode == 0


def drop_debian_cluster(host: Host, name: str) -> None:
    host.run(f"sudo pg_dropcluster --stop {major_version(host)} {name}")
