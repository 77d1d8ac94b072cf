#!/usr/bin/env python3
"""Builds docs/recipes/container with buildah, on a stand-in for the official PostgreSQL image. Needs root and Debian.

The stand-in has the official image's OS user, directories and environment, and Debian's PostgreSQL. It is built once
and kept in target/images. No registry is contacted. Prints the name of the image.
"""

import argparse
import hashlib
import os
import shutil
import sys
import tempfile
from pathlib import Path

from debian import ROOT, TARGET, bootstrap, install_tools, output, suite

RECIPE = ROOT / "docs/recipes/container"
STORAGE = TARGET / "images"
IMAGE = "localhost/surus:test"

# Runs in the new tree. The official image is described at https://github.com/docker-library/postgres.
PREPARE = """
echo postgres:x:999: >>/etc/group
echo postgres:x:999:999::/var/lib/postgresql:/bin/bash >>/etc/passwd
mkdir -p /etc/postgresql-common/createcluster.d
echo "create_main_cluster = false" >/etc/postgresql-common/createcluster.d/image.conf
"""
FINISH = """
rm -r /etc/postgresql-common/createcluster.d
install -d -o postgres -g postgres -m 1777 /var/lib/postgresql
install -d -o postgres -g postgres -m 3777 /run/postgresql
localedef -i en_US -f UTF-8 en_US.UTF-8
"""
# Runs outside the tree. A local directory stands in for the repositories of the official image.
MIRROR = """
set -e
cd "$1"
rm -f var/cache/apt/archives/*.deb
APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get install -qq --yes --download-only pgbackrest ca-certificates
mkdir srv/mirror
mv var/cache/apt/archives/*.deb srv/mirror
cd srv/mirror && apt-ftparchive packages . >Packages
"""
BOOTSTRAP = [
    f"--essential-hook=chroot \"$1\" sh -ec '{PREPARE}'",
    "--skip=cleanup/run",
    "--include=postgresql libnss-wrapper locales",
    f"--customize-hook=chroot \"$1\" sh -ec '{FINISH}'",
    f"--customize-hook={MIRROR}",
]


def buildah(*arguments: str | Path) -> str:
    storage = [f"--root={STORAGE / 'storage'}", f"--runroot={STORAGE / 'run'}", "--storage-driver=overlay"]
    return output("buildah", *storage, *arguments).strip()


def base_image() -> str:
    """Stores the stand-in as `postgres:MAJOR` unless it is up to date, and returns the major version."""
    install_tools({"buildah": "buildah", "mmdebstrap": "mmdebstrap", "apt-ftparchive": "apt-utils"})
    recipe = hashlib.sha256("".join(BOOTSTRAP).encode()).hexdigest()[:8]
    record = STORAGE / f"{suite()}-{recipe}"
    if record.exists():
        return record.read_text()
    print(f"Building the base image in {STORAGE}", file=sys.stderr)
    STORAGE.mkdir(parents=True, exist_ok=True)
    container = buildah("from", "scratch")
    try:
        tree = Path(buildah("mount", container))
        bootstrap(tree, *BOOTSTRAP)
        (tree / "etc/apt/sources.list").write_text("deb [trusted=yes] file:/srv/mirror ./\n")
        (major,) = os.listdir(tree / "usr/lib/postgresql")
        environment = [
            "LANG=en_US.utf8",
            f"PG_MAJOR={major}",
            f"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/lib/postgresql/{major}/bin",
            f"PGDATA=/var/lib/postgresql/{major}/docker",
        ]
        buildah("config", *[f"--env={variable}" for variable in environment], "--stop-signal=SIGINT", container)
        buildah("commit", "--quiet", "--format=docker", container, f"docker.io/library/postgres:{major}")
    finally:
        buildah("rm", container)
    record.write_text(major)
    return major


def build(package: Path) -> str:
    """Builds the recipe with the .deb `package`, and returns the name of the image."""
    options = ["--quiet", "--isolation=chroot", "--pull-never", "--format=docker", f"--tag={IMAGE}"]
    options.append(f"--build-arg=POSTGRES_VERSION={base_image()}")
    with tempfile.TemporaryDirectory() as directory:
        context = shutil.copytree(RECIPE, Path(directory, "context"))
        shutil.copy(package, context)
        buildah("bud", *options, context)
    buildah("rmi", "--prune")
    return IMAGE


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--package", type=Path, metavar="FILE", help="Surus's .deb (default: build the stand-in)")
    parser.add_argument("--archive", type=Path, metavar="FILE", help="also write the image in `docker save` format")
    arguments = parser.parse_args()
    if os.geteuid() != 0:
        raise SystemExit("building the image needs root")
    os.umask(0o022)
    image = build(arguments.package) if arguments.package else f"docker.io/library/postgres:{base_image()}"
    if arguments.archive:
        arguments.archive.unlink(missing_ok=True)
        buildah("push", "--quiet", image, f"docker-archive:{arguments.archive}:{image}")
    print(image)


if __name__ == "__main__":
    main()
