#!/usr/bin/env python3
"""Tests the packages on bare hosts (see lab.py). Needs root and Debian, and installs the tools that it needs.

Runs docs/first-cluster.md, docs/common-tasks.md and the HAProxy recipe as they are written, then updates and reboots
the hosts, and removes and purges the .deb. Also installs the tarball and the .rpm, runs the guides of production.py,
and runs the container recipe.
"""

import argparse
import csv
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import container
import formats
import page
import production
import routines
import tasks
from debian import ROOT, TARGET, install_tools, output
from lab import DATABASE_HOSTS, Host, Lab, wait_until

# The answer to every password prompt.
PASSWORD = "first-cluster"
DATA_DIR = "/var/lib/postgresql/main"
START = time.monotonic()


def step(description: str) -> None:
    print(f"\n== {description} (at {time.monotonic() - START:.0f} s)", flush=True)


class Cluster:
    """Observes the cluster that the page creates."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.members = [lab.hosts[name] for name in DATABASE_HOSTS]
        self.app = lab.hosts["app"]

    def running(self) -> list[Host]:
        """Returns the hosts on which the service runs."""
        powered = [host for host in self.members if host.init_pid()]
        return [host for host in powered if host.attempt("systemctl is-active surus").returncode == 0]

    def primaries(self) -> list[Host]:
        check = "curl --silent --fail --max-time 5 http://localhost:8008/primary"
        return [host for host in self.running() if host.attempt(check).returncode == 0]

    def primary(self) -> Host:
        wait_until("there is a primary", self.primaries)
        (primary,) = self.primaries()
        return primary

    def replicas(self) -> list[Host]:
        primary = self.primary()
        return [host for host in self.running() if host is not primary]

    def wait_for_both_replicas(self) -> None:
        self.primary().run("sudo surus ctl wait streaming=2 --timeout 120")

    def pids(self) -> list[str]:
        """Returns the PIDs of each member's postmaster and daemon."""
        command = f"sudo head -n 1 {DATA_DIR}/postmaster.pid && systemctl show --value --property=MainPID surus"
        return [host.run(command) for host in self.members]

    def haproxy_servers(self, proxy: str) -> list[str]:
        """Returns the servers to which HAProxy sends new connections."""
        rows = csv.DictReader(self.app.attempt("curl --silent 'http://127.0.0.1:7000/;csv'").stdout.splitlines())
        servers = [row for row in rows if row["# pxname"] == proxy and row["svname"] in DATABASE_HOSTS]
        return [row["svname"] for row in servers if row["status"].startswith("UP")]

    def wait_for_haproxy(self) -> None:
        expected = ([self.primary().name], [host.name for host in self.replicas()])
        wait_until(
            f"HAProxy has the servers {expected}",
            lambda: (self.haproxy_servers("primary"), self.haproxy_servers("replicas")) == expected,
        )

    def query(self, port: int, sql: str) -> str:
        return self.app.run(f"PGPASSWORD={PASSWORD} psql -h {self.app.address} -p {port} -U app -qAtc '{sql}'")

    def check_haproxy(self) -> None:
        """Checks that a write reaches the primary and a read reaches a replica, both at the first attempt."""
        self.wait_for_haproxy()
        self.query(5000, "CREATE TABLE IF NOT EXISTS writes (server inet)")
        written = self.query(5000, "INSERT INTO writes VALUES (inet_server_addr()) RETURNING server")
        assert written == self.primary().address, f"the write went to {written}"
        assert self.query(5001, "SELECT pg_is_in_recovery()") == "t"


def run_command(cluster: Cluster, command: page.Command) -> None:
    """Runs a command of the page and prints its output."""
    match command.where:
        case "all":
            hosts = cluster.members
        case "primary":
            hosts = [cluster.primary()]
        case "replica":
            hosts = cluster.replicas()[:1]
        case name:
            hosts = [cluster.lab.hosts[name]]
    print(f"{command.where}$ {command.text}", flush=True)
    if "poweroff" in command.text:
        hosts[0].shut_down(command.text)
        hosts[0].power_off()
        return
    if "-p 5000" in command.text:
        cluster.wait_for_haproxy()  # This takes up to two seconds, which a reader spends typing.
    with ThreadPoolExecutor() as pool:
        outputs = list(pool.map(lambda host: host.run(command.text, stdin=f"{PASSWORD}\n" * 2), hosts))
    if outputs[0] and "apt install" not in command.text:
        print(outputs[0], flush=True)


def check_no_warnings(cluster: Cluster) -> None:
    for host in cluster.members:
        validation = host.run("sudo surus validate --ignore-listen-port")
        assert "warning" not in validation.lower(), validation
        host.check_doctor()


def check_not_started(cluster: Cluster) -> None:
    for host in cluster.members:
        state = host.run("systemctl show --value --property=ActiveState,UnitFileState surus").split()
        assert state == ["inactive", "disabled"], f"after the installation, the service is {state}"
        assert host.run("pg_lsclusters --no-header") == "", "the PostgreSQL package created its own cluster"


def test_first_cluster(cluster: Cluster) -> None:
    commands = page.commands(ROOT / "docs/first-cluster.md")
    creation = [command for command in commands if command.section == "Create the cluster"]
    programs = {re.sub(r"^(?:sudo |main/\w+/)?(surus \S+|\S+).*", r"\1", command.text) for command in creation}
    assert len(programs) <= 4, f"creating a cluster takes more than four different commands: {programs}"
    sections = list(dict.fromkeys(command.section for command in commands))
    assert {"Create the cluster", "Add HAProxy", "Switch over", "Test a failover"} <= set(sections), sections
    for section in sections:
        step(section)
        changes_primary = section in ("Switch over", "Test a failover")
        old_primary = cluster.primary() if changes_primary else None
        for command in (command for command in commands if command.section == section):
            run_command(cluster, command)
            if command is creation[0]:
                check_not_started(cluster)
        if section == "Create the cluster":
            check_no_warnings(cluster)
        if section == "Add HAProxy" or changes_primary:
            assert cluster.primary() is not old_primary, "the primary did not change"
            cluster.check_haproxy()
    for host in cluster.members:
        host.power_on()
    cluster.wait_for_both_replicas()


def test_contents(host: Host) -> None:
    step("Contents, next to Debian's patroni package")
    for path in [
        "man/man1/surus.1.gz",
        "man/man1/surusctl.1.gz",
        "bash-completion/completions/surus",
        "zsh/vendor-completions/_surus",
        "fish/vendor_completions.d/surus.fish",
        "doc/surus/README.md",
        "doc/surus/THIRD-PARTY-LICENSES",
        "doc/surus/first-cluster.md",
    ]:
        host.run(f"test -s /usr/share/{path}")
    host.run("sudo surusctl list")
    assert host.run("stat --format '%U:%G %a' /etc/surus") == "root:postgres 2750"
    # Unpacking detects conflicts, without the time that installing Python would take.
    host.run("sudo dpkg --unpack /srv/mirror/patroni_*.deb && sudo dpkg --purge patroni")


def test_upgrade(cluster: Cluster, package: Path) -> None:
    step("Upgrade")
    before = cluster.pids()
    for host in cluster.members:
        host.upload(package)
        host.run(f"sudo apt install -y ./{package.name}")
        assert host.run("dpkg-query --show surus").endswith("-2")
    assert cluster.pids() == before, "the upgrade restarted PostgreSQL or the daemon"


def test_power_failure(cluster: Cluster) -> None:
    """Unlike `poweroff`, this closes no connection. After the upgrade, a daemon whose file was replaced takes over."""
    step("Power failure of the primary")
    old_primary = cluster.primary()
    old_primary.power_off()
    cluster.check_haproxy()
    old_primary.power_on()
    cluster.wait_for_both_replicas()


def test_reload(cluster: Cluster) -> None:
    step("Reload of a rejected file, and log priorities")
    host, other = cluster.replicas()
    before = cluster.pids()
    host.run("sudo tee --append /etc/surus/surus.yml", stdin="  oops: [\n")
    assert host.attempt("sudo systemctl reload surus").returncode != 0, "systemd reports a successful reload"
    report = other.attempt("sudo surus doctor")
    assert report.returncode != 0 and host.name in report.stdout, report.stdout
    host.run("sudo sed -i '$d' /etc/surus/surus.yml && sudo systemctl reload surus")
    assert cluster.pids() == before, "the reload restarted PostgreSQL or the daemon"
    journal = "sudo journalctl --unit=surus --output=cat"
    assert "could not reload the configuration" in host.run(f"{journal} --priority=err")
    assert "INFO:" not in host.run(f"{journal} --priority=warning")
    assert not re.search(r"^<\d>", host.run(journal), re.MULTILINE), "a priority prefix is part of a message"


def test_common_tasks(cluster: Cluster) -> None:
    step("Common tasks")
    before = cluster.pids()
    tasks.allow_network(cluster.members)
    tasks.enable_tls(cluster.members, cluster.app, lambda command: run_command(cluster, command))
    tasks.special_replicas(*cluster.replicas())
    assert cluster.pids() == before, "a task restarted PostgreSQL or the daemon"
    for command in tasks.commands("Preload a library"):
        run_command(cluster, command)
    cluster.primary().run("sudo -iu postgres psql -d app -c 'TABLE pg_stat_statements'")
    tasks.move_data_directory(cluster.replicas()[0])


def test_updates(cluster: Cluster) -> None:
    step("apt autoremove, and a minor update of PostgreSQL")
    before = cluster.pids()
    for host in cluster.members:
        routines.autoremove(host)
    routines.update_minor_version(cluster.members)
    assert cluster.pids() == before, "an update restarted PostgreSQL or the daemon"
    cluster.primary().run("sudo surus ctl restart --rolling --force --strict")
    cluster.wait_for_both_replicas()


def test_reboot(cluster: Cluster) -> None:
    """One host has a cluster of Debian's own on Surus's port, and one has such a cluster on another port."""
    step("Reboot of every host")
    conflicting, harmless, _ = cluster.members
    routines.create_debian_cluster(conflicting, "main", 5432)
    routines.create_debian_cluster(harmless, "other", 5433)
    rows = cluster.query(5000, "SELECT count(*) FROM writes")
    with ThreadPoolExecutor() as pool:
        list(pool.map(Host.shut_down, cluster.members))
    for host in cluster.members:
        host.power_on()
    cluster.wait_for_both_replicas()
    assert [routines.running_debian_clusters(host) for host in cluster.members] == [[], ["other"], []]
    cluster.wait_for_haproxy()
    assert cluster.query(5000, "SELECT count(*) FROM writes") == rows
    assert not routines.may_start_with(harmless, "other", f"data_directory = '{DATA_DIR}/'")
    routines.drop_debian_cluster(harmless, "other")

    assert routines.may_start_with(conflicting, "main", "listen_addresses = ''\nunix_socket_directories = '/tmp'")

    # Without Surus, the same cluster starts.
    conflicting.run("sudo systemctl disable --now surus")
    conflicting.run("sudo pg_ctlcluster $(ls /usr/lib/postgresql) main start")
    assert routines.running_debian_clusters(conflicting) == ["main"]
    routines.drop_debian_cluster(conflicting, "main")
    conflicting.run("sudo systemctl enable --now surus")
    cluster.wait_for_both_replicas()


def test_stop(cluster: Cluster) -> None:
    """The unit has KillMode=process, so systemd does not end the daemon's helper processes."""
    step("No process outlives `systemctl stop`")
    for host in [*cluster.replicas(), cluster.primary()]:
        left = host.run("sudo systemctl stop surus && ! pgrep --list-full --uid postgres; sudo systemctl start surus")
        assert left == "", f"processes survived on {host.name}: {left}"
        cluster.wait_for_both_replicas()


def test_purge(cluster: Cluster, package: Path) -> None:
    step("Remove, purge and install again")
    host = cluster.primary()
    host.run("sudo systemctl enable --now surus-backup.timer surus-verify.timer && sudo apt remove -y surus")
    assert host.run("systemctl list-units --no-legend --state=active,failed 'surus*'") == ""
    assert host.attempt("pgrep --list-full --uid postgres").stdout == "", "processes survived the removal"
    control = host.run(f"sudo /usr/lib/postgresql/*/bin/pg_controldata {DATA_DIR}")
    assert re.search(r"cluster state: +shut down", control), control
    cluster.check_haproxy()

    kept = f"sudo find {DATA_DIR} /var/lib/surus/raft /etc/surus/surus.yml -printf '%p %s %T@\\n' | sort"
    before = host.run(kept)
    host.run("sudo apt purge -y surus")
    assert "PG_VERSION" in before and "No such file" not in before, before
    assert host.run(kept) == before, "the purge changed data or the configuration"
    assert host.run("sudo find /etc /usr /var/lib/systemd -name '*surus*'").split() == [
        "/etc/surus",
        "/etc/surus/surus.yml",
    ]

    host.run(f"sudo apt install -y ./{package.name} && sudo systemctl enable --now surus")
    cluster.wait_for_both_replicas()


def test_cargo_install() -> None:
    """Runs the command of docs/install.md outside the checkout, for the checked-out commit."""
    step("cargo install")
    (command,) = re.findall(r"cargo install [^`\n]*--git URL[^`\n]*", (ROOT / "docs/install.md").read_text())
    root = TARGET / "cargo-install"
    # Only the dependencies are reused. Cargo would keep the output of an earlier commit's build script.
    for fingerprint in root.glob("build/release/.fingerprint/surus-*"):
        shutil.rmtree(fingerprint)
    environment = os.environ | {"CARGO_INSTALL_ROOT": str(root), "CARGO_TARGET_DIR": str(root / "build")}
    # The packages already contain an optimized build. RUSTFLAGS also overrides the levels of single crates.
    environment |= {"CARGO_PROFILE_RELEASE_OPT_LEVEL": "0", "RUSTFLAGS": "-C opt-level=0"}
    with tempfile.TemporaryDirectory() as outside:
        subprocess.run(shlex.split(command.replace("URL", ROOT.as_uri())), cwd=outside, env=environment, check=True)
    assert output(root / "bin/surus", "--version") == output(TARGET / "release/surus", "--version")


def build_packages(*options: str | Path) -> dict[str, Path]:
    """Runs scripts/package, verifies the checksums, and returns the files by their suffix."""
    files = {path.suffix: path for path in map(Path, output(ROOT / "scripts/package", *options).splitlines())}
    assert set(files) == {"", ".deb", ".gz", ".rpm"}, files
    subprocess.run(["sha256sum", "--check", "--strict", files[""]], cwd=files[""].parent, check=True)
    return files


def tarball_commands() -> list[str]:
    section = (ROOT / "docs/install.md").read_text().partition("\n## The tarball\n")[2].partition("\n## ")[0]
    return re.findall(r"^    (sudo .*)$", section, re.MULTILINE)


def print_logs(lab: Lab) -> None:
    for host in lab.hosts.values():
        if host.init_pid():
            print(f"\n== Log of {host.name}")
            print(host.attempt("sudo journalctl --unit=surus --unit=haproxy --lines=40").stdout)


def test_hosts(files: dict[str, Path], upgrades: dict[str, Path], keep: bool) -> None:
    lab = Lab(TARGET / "package-test")
    lab.down()  # An earlier run may have been killed.
    cluster = Cluster(lab)
    try:
        step("Boot the hosts")
        lab.up(files[".deb"])
        test_first_cluster(cluster)
        test_contents(cluster.members[0])
        test_reload(cluster)
        test_common_tasks(cluster)
        test_upgrade(cluster, upgrades[".deb"])
        test_power_failure(cluster)
        test_updates(cluster)
        test_reboot(cluster)
        test_stop(cluster)
        test_purge(cluster, upgrades[".deb"])
        step("Tarball")
        formats.test_tarball(cluster.app, files[".gz"], tarball_commands())
        step("rpm, with PostgreSQL in the directories of the PGDG packages")
        formats.test_rpm(cluster.app, files[".rpm"], upgrades[".rpm"])
    except Exception:
        print_logs(lab)
        raise
    finally:
        if not keep:
            lab.down()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--binary", type=Path, metavar="FILE", help="the program to package (default: a debug build)")
    source.add_argument("--release", action="store_true", help="test target/dist and `cargo install --git` (slow)")
    parser.add_argument("--only", choices=["hosts", "production", "containers"], help="run only this part of the test")
    parser.add_argument("--keep", action="store_true", help="leave the hosts in target/package-test running")
    arguments = parser.parse_args()
    if os.geteuid() != 0:
        raise SystemExit("this test needs root")
    os.umask(0o022)
    os.environ["PATH"] += f":{Path.home()}/.cargo/bin"
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))

    binary: Path = arguments.binary or TARGET / ("release/surus" if arguments.release else "debug/surus")
    if not arguments.release and not arguments.binary:
        subprocess.run(["cargo", "program", "--locked"], cwd=ROOT, check=True)
    install_tools({"lintian": "lintian"})
    with tempfile.TemporaryDirectory() as directory:
        step("Build the packages and run lintian")
        files = build_packages(*([] if arguments.release else ["--binary", str(binary), "--output", directory]))
        upgrades = build_packages("--binary", binary, "--revision", "2", "--output", directory)
        subprocess.run(["lintian", "--allow-root", "--fail-on", "error", files[".deb"]], check=True)
        if arguments.only in (None, "hosts"):
            test_hosts(files, upgrades, arguments.keep)
        if arguments.only in (None, "production"):
            production.test(files[".deb"], step, arguments.keep)
        if arguments.only in (None, "containers"):
            step("Containers")
            container.test(files[".deb"])
    if arguments.release:
        test_cargo_install()
    step("Passed")


if __name__ == "__main__":
    main()
