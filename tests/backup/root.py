"""Builds the Debian 13 tree on which the backup test runs. It has PostgreSQL 17 and pgBackRest 2.55."""

import hashlib
import shutil
from pathlib import Path

from debian import TARGET, TOOLS, install_tools, output

SUITE = "trixie"
# The hosts have no route to a Debian mirror, so the tree contains what the manual installs.
PACKAGES = "systemd-sysv dbus sudo iproute2 procps curl postgresql pgbackrest"
# Both hooks run outside the new tree, whose path is $1.
PREPARE = """
mkdir -p "$1/etc/postgresql-common/createcluster.d"
echo 'create_main_cluster = false' >"$1/etc/postgresql-common/createcluster.d/test.conf"
"""
CUSTOMIZE = """
set -e
cd "$1"
chroot . useradd --create-home --shell /bin/bash admin
echo 'admin ALL=(ALL:ALL) NOPASSWD: ALL' >etc/sudoers.d/admin
echo force-unsafe-io >etc/dpkg/dpkg.cfg.d/lab
"""


def tree(suite: str = SUITE, packages: str = PACKAGES) -> Path:
    """Returns the tree, which is built once for each version of the recipe."""
    install_tools(TOOLS)
    recipe = hashlib.sha256((packages + PREPARE + CUSTOMIZE).encode()).hexdigest()[:8]
    path = TARGET / "debian-trees" / f"{suite}-backup-{recipe}"
    if not path.exists():
        print(f"Building a Debian tree in {path}", flush=True)
        partial = path.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        partial.mkdir(parents=True)
        bootstrap(partial, suite, packages)
        partial.rename(path)
    return path


def add_postgresql_19(files: Path, source: Path) -> None:
    """Adds the programs that scripts/install-postgresql-19 has unpacked in `source` to a host's own `files`."""
    # The programs find their libraries only at this path.
    shutil.copytree(source, files / source.relative_to("/"), symlinks=True)
    for name in ["usr/lib/postgresql/19", "usr/bin/pgbackrest"]:
        (files / name).parent.mkdir(parents=True, exist_ok=True)
        (files / name).symlink_to(source / name)


def bootstrap(path: Path, suite: str, packages: str) -> None:
    """Downloads the packages with this machine's apt settings."""
    mirrors = output("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian", "Identifier: Packages")
    if not mirrors:
        raise SystemExit("could not find a Debian mirror in apt's sources; run `apt-get update` on a Debian machine")
    settings = output("apt-config", "dump", "Acquire").splitlines()
    options = [f"--aptopt={setting}" for setting in settings if "Proxy" in setting or "::Check-" in setting]
    # In a mount namespace, an interrupted build cannot leave /dev or /proc mounted in the tree.
    output(
        *["unshare", "--mount", "mmdebstrap", "--quiet", "--mode=root", "--variant=minbase", f"--include={packages}"],
        *[f"--setup-hook={PREPARE}", f"--customize-hook={CUSTOMIZE}", *options],
        *[suite, str(path), f"deb {mirrors.split()[0]} {suite} main"],
    )
    (path / "etc/apt/apt.conf.d/99mmdebstrap").unlink(missing_ok=True)
    (path / "etc/resolv.conf").write_text("")
