"""Builds the bare Debian tree from which the lab's hosts boot, and installs the tools for that."""

import hashlib
import os
import platform
import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target")).resolve()

# What a minimal server has before its administrator first logs in.
INSTALLED = "systemd-sysv dbus sudo openssh-server iproute2 procps less curl"
# What `apt install` can add on a host. The hosts have no route to a Debian mirror.
INSTALLABLE = "postgresql haproxy pgbackrest pgbouncer patroni man-db bash-completion nano rpm"
TOOLS = {
    "mmdebstrap": "mmdebstrap",
    "apt-ftparchive": "apt-utils",
    "systemd-nspawn": "systemd-container",
    "ip": "iproute2",
    "mkfs.ext4": "e2fsprogs",
}

# Runs outside the new tree, whose path is $1.
CUSTOMIZE = f"""
set -e
cd "$1"
APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get install -qq --yes --download-only --install-recommends {INSTALLABLE}
mkdir srv/mirror
mv var/cache/apt/archives/*.deb srv/mirror
(cd srv/mirror && apt-ftparchive packages . >Packages && apt-ftparchive release . >../Release && mv ../Release .)
chroot . useradd --create-home --shell /bin/bash admin
echo 'admin ALL=(ALL:ALL) NOPASSWD: ALL' >etc/sudoers.d/admin
echo force-unsafe-io >etc/dpkg/dpkg.cfg.d/lab
# One key lets admin log in to every host, as admin and as root. All hosts have the same host key.
mkdir -p -m 700 home/admin/.ssh root/.ssh
chroot . ssh-keygen -q -t ed25519 -N '' -C lab -f /home/admin/.ssh/id_ed25519
tee home/admin/.ssh/authorized_keys <home/admin/.ssh/id_ed25519.pub >root/.ssh/authorized_keys
chroot . chown -R admin: /home/admin
echo "* $(cut -d ' ' -f 1,2 etc/ssh/ssh_host_ed25519_key.pub)" >etc/ssh/ssh_known_hosts
"""


def output(*command: str | Path) -> str:
    """Runs a command on this machine and returns its standard output."""
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def install_tools(tools: dict[str, str]) -> None:
    """Installs the missing programs. `tools` maps each program to its package."""
    missing = [package for program, package in tools.items() if not shutil.which(program)]
    if missing:
        output("apt-get", "update")
        output("env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "-y", "--no-install-recommends", *missing)


def suite() -> str:
    """Returns this machine's Debian release. A debug build is linked against its C library."""
    return platform.freedesktop_os_release()["VERSION_CODENAME"]


def bare_tree() -> Path:
    """Returns the tree, which is built once for each Debian release and each version of the recipe."""
    install_tools(TOOLS)
    recipe = hashlib.sha256((INSTALLED + CUSTOMIZE).encode()).hexdigest()[:8]
    tree = TARGET / "debian-trees" / f"{suite()}-{recipe}"
    if not tree.exists():
        print(f"Building a bare Debian tree in {tree}", flush=True)
        partial = tree.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        partial.mkdir(parents=True)
        bootstrap(partial, f"--include={INSTALLED}", f"--customize-hook={CUSTOMIZE}")
        (partial / "etc/apt/sources.list").write_text("deb [trusted=yes] file:/srv/mirror ./\n")
        output("chroot", partial, "apt-get", "update")
        partial.rename(tree)
    return tree


def bootstrap(tree: Path, *arguments: str) -> None:
    """Runs mmdebstrap with this machine's apt settings and further `arguments`. The tree keeps none of the settings."""
    output("apt-get", "update")
    line = "deb $(REPO_URI) $(RELEASE) $(COMPONENT)"
    sources = output("apt-get", "indextargets", "--format", line, "Origin: Debian", "Identifier: Packages")
    if not sources:
        raise SystemExit("could not find a Debian mirror in apt's sources; the lab runs only on Debian")
    settings = output("apt-config", "dump", "Acquire").splitlines()
    options = [f"--aptopt={setting}" for setting in settings if "Proxy" in setting or "::Check-" in setting]
    # In a mount namespace, an interrupted build cannot leave /dev or /proc mounted in the tree.
    output(
        *["unshare", "--mount", "mmdebstrap", "--quiet", "--mode=root", "--variant=minbase", *arguments, *options],
        *[suite(), str(tree), *sorted(set(sources.splitlines()))],
    )
    (tree / "etc/apt/apt.conf.d/99mmdebstrap").unlink(missing_ok=True)
    (tree / "etc/apt/sources.list").write_text("")
    (tree / "etc/resolv.conf").write_text("")
