"""Tests docs/recipes/container without a container engine.

systemd-nspawn runs the Dockerfile's commands on Debian with its PostgreSQL package, which stands in for the official
image. It then runs the entry point as PID 1, with the settings that `docker-compose config` prints for each service.
"""

import json
import os
import re
import secrets
import shutil
import signal
import subprocess
from pathlib import Path
from typing import Any

from debian import ROOT, TARGET, output
from lab import DATABASE_HOSTS, Host, Lab, wait_until

RECIPE = ROOT / "docs/recipes/container"
# Leaves what the official image has: the server without a cluster, and a home directory that any user can write to.
BASE_IMAGE = """
mkdir -p /etc/postgresql-common/createcluster.d
echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/image.conf
DEBIAN_FRONTEND=noninteractive apt-get install -qq --yes --no-install-recommends postgresql
chmod 1777 /var/lib/postgresql
"""


def dockerfile() -> dict[str, str]:
    """Returns the argument of each instruction."""
    lines = re.findall(r"^([A-Z]+) (.*)$", (RECIPE / "Dockerfile").read_text().replace("\\\n", ""), re.MULTILINE)
    assert [name for name, _ in lines] == ["ARG", "FROM", "RUN", "USER", "STOPSIGNAL", "ENTRYPOINT", "CMD"], lines
    return dict(lines)


def compose_services() -> Any:
    prefix = TARGET / "conda/docker-compose"
    output(ROOT / "scripts/install-conda", prefix, "docker-compose")
    file = RECIPE / "compose.yaml"
    command = [str(prefix / "bin/docker-compose"), f"--file={file}", "config", "--format=json"]
    refused = subprocess.run(command, env={}, capture_output=True, text=True, check=False)
    assert refused.returncode != 0 and "set it in .env" in refused.stderr, refused
    passwords = [f"{name}={secrets.token_hex(16)}" for name in re.findall(r"\$\{(\w+):\?", file.read_text())]
    return json.loads(output("env", *passwords, *command))["services"]


class Container(Host):
    """A service of the Compose file. Only its volume outlives it."""

    def __init__(self, name: str, lab: Lab, service: Any) -> None:
        super().__init__(name, lab.directory, lab.switch)
        self.service = service
        self.environment = [f"{key}={value}" for key, value in service["environment"].items()]
        self.environment.append("PGDATA=/var/lib/postgresql/18/docker")
        (volume,) = service["volumes"]
        self.volume = f"{lab.directory / 'shared' / volume['source']}:{volume['target']}"
        output("cp", "-aT", f"{lab.directory}/app/files{volume['target']}", self.volume.partition(":")[0])

    def up(self) -> None:
        self.power_off()
        shutil.rmtree(self.directory, ignore_errors=True)
        self.create(None)
        image = dockerfile()
        options = [f"--user={image['USER']}", f"--bind={self.volume}"]
        # The image has this directory, but systemd-nspawn mounts an empty /run.
        options.append("--tmpfs=/run/postgresql:mode=3777")
        # This file stands in for the engine's name server.
        options.append(f"--bind-ro={self.directory.parent / 'hosts'}:/etc/hosts")
        options += [f"--setenv={variable}" for variable in self.environment]
        command = json.loads(image["ENTRYPOINT"]) + json.loads(image["CMD"])
        self.process = self.start([*options, *command], layers="../app/files:../tree")
        wait_until(f"{self.name} has started", lambda: self.init_pid() and self.daemon())

    def login(self, command: str | None) -> list[str]:
        """Runs the command as `docker compose exec` would."""
        user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"]
        environment = ["env", "--ignore-environment", "PATH=/usr/bin", *self.environment]
        return ["nsenter", "--all", f"--target={self.init_pid()}", *user, *environment, "sh", "-c", command or "sh"]

    def daemon(self) -> str:
        found = self.attempt("pgrep --parent 1 --full '^surus run'")
        return found.stdout.strip() if found.returncode == 0 else ""

    def signal(self, number: int) -> None:
        os.kill(int(self.init_pid() or ""), number)

    def is_primary(self) -> bool:
        # A suspended server accepts a connection but does not answer.
        return self.attempt("psql -Atc 'SELECT pg_is_in_recovery()' connect_timeout=5").stdout == "f\n"

    def log(self) -> str:
        return (self.directory / "console.log").read_text(errors="replace")


class Project:
    """The three services."""

    def __init__(self, lab: Lab, package: Path) -> None:
        self.lab = lab
        self.build_image(package)
        services = compose_services()
        self.containers = [Container(name, lab, services[name]) for name in DATABASE_HOSTS]

    def build_image(self, package: Path) -> None:
        context = shutil.copytree(RECIPE, self.lab.directory / "context")
        shutil.copy(package, context)
        mount, _, command = dockerfile()["RUN"].partition(" ")
        builder = self.lab.hosts["app"]
        builder.create(None)
        options = [f"--bind-ro={context}:{mount.removeprefix('--mount=type=bind,target=')}"]
        status = builder.start([*options, "sh", "-ec", BASE_IMAGE + command]).wait()
        builder.power_off()
        assert status == 0, (builder.directory / "console.log").read_text()

    def up(self, containers: list[Container]) -> None:
        lines = [f"{container.address} {container.name}\n" for container in self.containers]
        (self.lab.directory / "hosts").write_text("127.0.0.1 localhost\n" + "".join(lines))
        for container in containers:
            container.up()
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        for container in self.containers:
            container.run("surus ctl wait streaming=2 --timeout 120")

    def primary(self, excluding: Container | None = None) -> Container:
        candidates = [container for container in self.containers if container is not excluding]
        wait_until("there is a primary", lambda: any(map(Container.is_primary, candidates)))
        return next(filter(Container.is_primary, candidates))


def test_reaping(project: Project) -> None:
    """The backends of a killed postmaster become children of PID 1."""
    primary = project.primary()
    postmaster = primary.run("head -n 1 /var/lib/postgresql/main/postmaster.pid")
    backends = primary.run(f"pgrep --delimiter , --parent {postmaster}")
    primary.run(f"kill -KILL {postmaster}")
    wait_until("the backends are reaped", lambda: primary.attempt(f"ps --pid {backends}").returncode == 1)
    project.primary()
    project.wait_until_healthy()


def test_guard(project: Project) -> None:
    """The guard suspends the primary of a frozen daemon. The container then ends with its daemon."""
    old = project.primary()
    daemon = old.daemon()
    old.run(f"kill -STOP {daemon}")
    project.primary(excluding=old)
    assert not old.is_primary(), "two containers accept writes"
    old.attempt(f"kill -KILL {daemon}")
    assert old.process.wait(60) == 128 + signal.SIGKILL
    project.up([old])


def test_signals_and_new_address(project: Project) -> None:
    old = project.primary()
    reloads = old.log().count("reload")
    old.signal(signal.SIGHUP)
    wait_until("the configuration is reloaded", lambda: old.log().count("reload") > reloads)
    old.run("psql -c 'CREATE TABLE kept AS SELECT 1'")
    old.signal(signal.Signals[dockerfile()["STOPSIGNAL"]])
    assert old.process.wait(120) == 0
    project.primary(excluding=old)
    old.address = "10.0.0.21"
    project.up([old])


def test_all_addresses_change(project: Project) -> None:
    """After `docker compose down` and `up`, each container can have the address that another one had."""
    for container in project.containers:
        container.power_off()
    addresses = [container.address for container in project.containers]
    for container, address in zip(project.containers, addresses[1:] + addresses[:1], strict=True):
        container.address = address
    project.up(project.containers)
    assert project.primary().run("psql -Atc 'TABLE kept'") == "1"


def test(package: Path) -> None:
    lab = Lab(TARGET / "container-test")
    lab.down()  # An earlier run may have been killed.
    try:
        lab.create()
        project = Project(lab, package)
        project.up(project.containers)
        for container in project.containers:
            container.run("surus doctor --check")
        for case in [test_reaping, test_guard, test_signals_and_new_address, test_all_addresses_change]:
            print(case.__name__, flush=True)
            case(project)
    except Exception:
        for log in lab.directory.glob("pg*/console.log"):
            print(f"\n== {log}", *log.read_text(errors="replace").splitlines()[-40:], sep="\n")
        raise
    finally:
        lab.down()
