"""Tests the image of docs/recipes/container, as the Compose file runs it and as a restricted Kubernetes pod does."""

import contextlib
import json
import os
import re
import secrets
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import engine
import image
from debian import ROOT, TARGET, install_tools, output
from engine import Container, Settings
from image import RECIPE
from lab import DATABASE_HOSTS, Lab, wait_until

VOLUME = "/var/lib/postgresql"
FS_GROUP = 2000


def compose_services() -> Any:
    prefix = TARGET / "conda/docker-compose"
    output(ROOT / "scripts/install-conda", prefix, "docker-compose")
    file = RECIPE / "compose.yaml"
    command = [str(prefix / "bin/docker-compose"), f"--file={file}", "config", "--format=json"]
    refused = subprocess.run(command, env={}, capture_output=True, text=True, check=False)
    assert refused.returncode != 0 and "set it in .env" in refused.stderr, refused
    passwords = [f"{name}={secrets.token_hex(16)}" for name in re.findall(r"\$\{(\w+):\?", file.read_text())]
    return json.loads(output("env", *passwords, *command))["services"]


def make_directory(path: Path, uid: int, gid: int, mode: int) -> Path:
    path.mkdir(parents=True)
    os.chown(path, uid, gid)
    path.chmod(mode)
    return path


def compose_settings(name: str, service: Any, directory: Path) -> Settings:
    """pg1 runs as the image's user, pg2 with `user: 1000`, and pg3 as root."""
    assert "ulimits" not in service, "an engine that cannot raise limits would not start the container"
    assert [volume["target"] for volume in service["volumes"]] == [VOLUME]
    # A new volume has the owner and the mode of the image's directory. pg3 has a bind mount that the engine created.
    volume = make_directory(directory / "volume", *((0, 0, 0o755) if name == "pg3" else (999, 999, 0o1777)))
    return Settings(service["environment"], {VOLUME: volume}, user={"pg2": (1000, 0), "pg3": (0, 0)}.get(name))


def pod_settings(name: str, service: Any, directory: Path) -> Settings:
    """The root file system is read-only, and the passwords are files of a Secret. UID 65534 has another name."""
    secret = make_directory(directory / "secret/..data", 0, FS_GROUP, 0o2755).parent
    environment: dict[str, str] = {}
    for variable, value in service["environment"].items():
        if not variable.endswith("_PASSWORD"):
            environment[variable] = value
            continue
        key = variable.split("_")[1].lower()
        (secret / "..data" / key).write_text(value)
        (secret / "..data" / key).chmod(0o440)
        (secret / key).symlink_to(f"..data/{key}")
    text = (RECIPE / "surus.yml").read_text()
    text = re.sub(r"(\w+): (\{username: \w+)", r"\1: \2, password_file: /run/secrets/\1", text)
    text = text.replace("username: admin", "username: admin\n    password_file: /run/secrets/restapi")
    text = text.replace("\nraft:\n", "\nraft:\n  password_file: /run/secrets/raft\n")
    config_map = make_directory(directory / "config", 0, FS_GROUP, 0o2755)
    (config_map / "surus.yml").write_text(text)
    mounts = {
        VOLUME: make_directory(directory / "volume", 0, FS_GROUP, 0o2775),
        "/run/postgresql": make_directory(directory / "sockets", 0, FS_GROUP, 0o2777),
        "/run/secrets": secret,
        "/etc/surus": config_map,
    }
    uid = 65534 if name == "pg3" else 1000680000
    return Settings(environment, mounts, user=(uid, 0), groups=[FS_GROUP], is_read_only=True)


def psql(container: Container, sql: str) -> subprocess.CompletedProcess[str]:
    # Peer authentication refuses root. A suspended server accepts a connection but does not answer.
    user = "" if container.uid else "setpriv --reuid=postgres "
    return container.attempt(f"{user}psql -qAtc '{sql}' connect_timeout=5")


def is_primary(container: Container) -> bool:
    return psql(container, "SELECT pg_is_in_recovery()").stdout == "f\n"


class Project:
    """The three containers."""

    def __init__(self, lab: Lab, settings: Callable[[str, Any, Path], Settings]) -> None:
        services = compose_services()
        # This file stands in for the engine's name server.
        self.hosts_file = lab.directory / "hosts"
        self.containers = [
            Container(name, lab, settings(name, services[name], lab.directory / name)) for name in DATABASE_HOSTS
        ]
        for container in self.containers:
            container.settings.mounts["/etc/hosts"] = self.hosts_file

    def up(self, containers: list[Container]) -> None:
        lines = [f"{container.address} {container.name}\n" for container in self.containers]
        self.hosts_file.write_text("127.0.0.1 localhost\n" + "".join(lines))
        for container in containers:
            container.up()
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        for container in self.containers:
            container.run("surus ctl wait streaming=2 --timeout 120")

    def primary(self, excluding: Container | None = None) -> Container:
        candidates = [container for container in self.containers if container is not excluding]
        wait_until("there is a primary", lambda: any(map(is_primary, candidates)))
        return next(filter(is_primary, candidates))


def stop(container: Container) -> None:
    container.signal(signal.Signals[container.image["StopSignal"]])
    assert container.process.wait(120) == 0


def test_commands(project: Project) -> None:
    """`surus ctl` can make changes in every container. A switchover also needs the other members' REST password."""
    for number, container in enumerate(project.containers):
        container.check_doctor("surus")
        container.run(f"surus ctl edit-config -p work_mem={number + 5}MB --force --strict")
        assert f"work_mem: {number + 5}MB" in container.run("surus ctl show-config")
    old = project.primary()
    new = next(container for container in project.containers if container is not old)
    new.run(f"surus ctl switchover --candidate {new.name} --force --strict")
    assert project.primary(excluding=old) is new
    project.wait_until_healthy()


def test_reaping(project: Project) -> None:
    """The backends of a killed postmaster become children of PID 1."""
    primary = project.primary()
    postmaster = primary.run(f"head -n 1 {VOLUME}/main/postmaster.pid")
    backends = primary.run(f"grep -ls '^PPid:.{postmaster}$' /proc/[0-9]*/status; true").split()
    assert backends
    primary.run(f"kill -KILL {postmaster}")
    wait_until("the backends are reaped", lambda: not primary.attempt(f"ls {' '.join(backends)} 2>/dev/null").stdout)
    project.primary()
    project.wait_until_healthy()


def test_guard(project: Project) -> None:
    """The guard suspends the primary of a frozen daemon. The container then ends with its daemon."""
    old = project.primary()
    daemon = old.daemon()
    assert daemon
    os.kill(daemon, signal.SIGSTOP)
    project.primary(excluding=old)
    assert not is_primary(old), "two containers accept writes"
    os.kill(daemon, signal.SIGKILL)
    assert old.process.wait(60) == 128 + signal.SIGKILL
    project.up([old])


def test_signals_and_new_address(project: Project) -> None:
    old = project.primary()
    reloads = old.log().count("reload")
    old.signal(signal.SIGHUP)
    wait_until("the configuration is reloaded", lambda: old.log().count("reload") > reloads)
    psql(old, "CREATE TABLE kept AS SELECT 1").check_returncode()
    stop(old)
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
    assert psql(project.primary(), "TABLE kept").stdout == "1\n"


def test_rolling_update(project: Project) -> None:
    """Before each start of a pod, Kubernetes gives `fsGroup` read and write access to everything in the volume."""
    for container in sorted(project.containers, key=is_primary):
        volume = container.settings.mounts[VOLUME]
        certificate = (volume / "surus/rest.pem").read_text()
        stop(container)
        output("chgrp", "-R", str(FS_GROUP), volume)
        output("chmod", "-R", "g+rwX", volume)
        output("find", volume, "-type", "d", "-exec", "chmod", "g+s", "{}", "+")
        project.up([container])
        assert (volume / "surus/rest.pem").read_text() == certificate, "the REST certificate was replaced"


@contextlib.contextmanager
def network() -> Iterator[Lab]:
    lab = Lab(TARGET / "container-test")

    def down() -> None:
        for host in lab.hosts.values():
            engine.remove(host)
        lab.down()

    down()  # An earlier run may have been killed.
    try:
        lab.create()
        yield lab
    except Exception:
        for log in lab.directory.glob("pg*/console.log"):
            print(f"\n== {log}", *log.read_text(errors="replace").splitlines()[-40:], sep="\n")
        raise
    finally:
        down()


def test(package: Path) -> None:
    install_tools({"runc": "runc", "pgrep": "procps"})
    image.build(package)
    for settings, cases in [
        (compose_settings, [test_commands, test_reaping, test_signals_and_new_address, test_all_addresses_change]),
        (pod_settings, [test_commands, test_rolling_update, test_guard]),
    ]:
        with network() as lab:
            project = Project(lab, settings)
            project.up(project.containers)
            for case in cases:
                print(f"{settings.__name__}: {case.__name__}", flush=True)
                case(project)
