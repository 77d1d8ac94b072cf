#!/usr/bin/env python3
"""Creates the manual's clones with real pgBackRest, and checks that the source's repository does not change.

    clone.py SURUS

The chart's rendered files run without Kubernetes, on the loopback interface of a new network namespace. A directory
stands in for the bucket. Needs root, helm, PyYAML, and the distribution's PostgreSQL and pgBackRest.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

import yaml
from chart import IMAGE, ROOT, helm

# With this retention, any expiry removes all backups but the newest.
OPTIONS = {"repo1-type": "posix", "repo1-retention-full-type": "count", "repo1-retention-full": 1}
FAST = {"compress-type": "lz4", "repo1-bundle": True}
POD_PATHS = r"/var/lib/postgresql|/usr/local/lib/surus|/run/postgresql|/run/secrets|/tmp/(spool|backup\.lock)"


def wait_until(description, condition):
    deadline = time.monotonic() + 300
    while not condition():
        assert time.monotonic() < deadline, f"timed out: {description}"
        time.sleep(1)
    print(description, flush=True)


def example(page, title, bucket):
    """Returns the YAML block of a section, with the paths in the `bucket`."""
    section = (ROOT / "docs" / page).read_text().partition(f"\n## {title}\n")[2]
    text = re.findall(r"```yaml\n(.*?)```", section, re.DOTALL)[0]
    return yaml.safe_load(text.replace("/db/", f"{bucket}/"))


def render(name, backup, replicas=1):
    """Returns the files of the release's ConfigMap."""
    backup = backup | {"enabled": True, "options": OPTIONS | FAST | backup["options"]}
    result = helm("template", name, values=IMAGE | {"replicas": replicas, "backup": backup})
    assert result.returncode == 0, result.stderr
    return next(it["data"] for it in yaml.safe_load_all(result.stdout) if it and it["kind"] == "ConfigMap")


class Member:
    """A daemon whose directory replaces the file system of a pod. `network` distinguishes the releases."""

    def __init__(self, lab, files, network, index=0):
        self.address = f"127.0.{network}.{index + 1}"
        self.home = home = lab / self.address
        scripts = home / "usr/local/lib/surus"
        secrets = [f"passwords/{key}" for key in ("raft", "rest", "superuser", "replication", "rewind")]
        contents = {home / "run/secrets" / key: os.urandom(16).hex() for key in [*secrets, "database/password"]}
        if index:
            contents = {path: (lab / f"127.0.{network}.1" / path.relative_to(home)).read_text() for path in contents}
        for name, original in files.items():
            text = re.sub(POD_PATHS, rf"{home}\g<0>", original)
            text = re.sub(r"\*(?=:\d{4})|127\.0\.0\.1(?=/8008)", self.address, text)
            contents[scripts / name] = re.sub(
                r"\w+-(\d)\.\S+\.local", lambda it: f"127.0.{network}.{int(it[1]) + 1}", text
            )
        for path, text in contents.items():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        for directory in ("tmp", "run/postgresql", "var/lib/postgresql"):
            (home / directory).mkdir(parents=True)
        subprocess.run(["chown", "-R", "postgres:", home], check=True)
        environment = {
            "PATH": f"{lab}:/usr/bin:/bin",
            "HOME": home,
            "PGBACKREST_CONFIG": scripts / "pgbackrest.conf",
            "PGBACKREST_LOCK_PATH": home / "tmp",
            "PATRONI_NAME": f"member{index}",
            "PATRONI_RAFT_SELF_ADDR": f"{self.address}:2380",
        }
        self.options = {"user": "postgres", "group": "postgres", "env": environment, "cwd": scripts}
        self.processes = []
        self.spawn("surus run surus.yml")

    def spawn(self, command):
        with (self.home / "log").open("a") as log:
            options = self.options | {"stdout": log, "stderr": log, "start_new_session": True}
            self.processes.append(subprocess.Popen(command.split(), **options))

    def stop(self):
        while self.processes:
            process = self.processes.pop()
            process.terminate()
            process.wait()

    def run(self, command, status=0):
        result = subprocess.run(command, shell=True, capture_output=True, text=True, check=False, **self.options)
        assert result.returncode == status, f"{command}\n{result.stdout}{result.stderr}"
        return (result.stdout + (result.stderr if status else "")).strip()

    def sql(self, statement):
        return self.run(f'psql -h {self.home}/run/postgresql -XAtc "{statement}"')

    def has(self, metric):
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                f"http://{self.address}:8008/metrics", timeout=10
            ) as page:
                return bool(re.search(rf"^{metric}{{.*}} 1$", page.read().decode(), re.MULTILINE))
        except OSError:
            return False

    def backups(self):
        return json.loads(self.run("pgbackrest --stanza=main --output=json info"))[0]["backup"]


def start(lab, files, network, replicas=1):
    """Returns the members of a running cluster, with the primary first."""
    members = [Member(lab, files, network, index) for index in range(replicas)]
    members[0].run(f"surus -c surus.yml ctl wait leader streaming={replicas - 1} --timeout 300")
    wait_until("the cluster accepts writes", lambda: any(it.has("surus_writable") for it in members))
    return sorted(members, key=lambda it: not it.has("surus_writable"))


def create_source(lab, replicas=1):
    """Creates a cluster with two backups, and with rows that only the archive has."""
    members = start(lab, render("main", {"options": {"repo1-path": f"{lab}/db/main"}}, replicas), 1, replicas)
    primary = members[0]
    # A clone that inherits this command would write to the source, whatever its own pgbackrest.conf says.
    primary.sql(
        f"ALTER SYSTEM SET archive_command = 'pgbackrest --stanza=main --repo1-path={lab}/db/main archive-push %p'"
    )
    for command in ("stanza-create", "--type=full backup", "--type=full backup"):
        primary.run(f"pgbackrest --stanza=main {command}")
    primary.run(f"pgbackrest --stanza=main --repo1-path={lab}/db/stanza stanza-create")
    primary.sql("CREATE TABLE orders AS SELECT generate_series(1, 1000)")
    primary.run("pgbackrest --stanza=main check")
    return members


def use_clone(members, source):
    members[0].sql("CREATE TABLE of_clone (); SELECT pg_switch_wal()")
    for member in members:
        assert member.sql("SELECT count(*) FROM orders") == "1000"
        assert not member.sql(f"SELECT name FROM pg_file_settings WHERE setting LIKE '%{source}%'")


def clone_release(lab):
    backup = example("kubernetes.md", "Clone a release", lab / "db")["backup"]
    primary, replica = start(lab, render("staging", backup, 2), 2, 2)
    primary.spawn("bash backup.sh schedule 24 168")
    wait_until("the clone has its own backup", primary.backups)
    use_clone([primary, replica], lab / "db/main")
    primary.run("pgbackrest --stanza=main check")
    name = replica.options["env"]["PATRONI_NAME"]
    print(primary.run(f"surus -c surus.yml ctl restore --verify --on {name} --drain 0 --force"))
    replica.stop()
    primary.stop()


def refuse_used_repositories(lab):
    earlier_clone = {"repo1-path": f"{lab}/db/staging"}
    second_repository = {"repo1-path": f"{lab}/db/unused", "repo2-path": f"{lab}/db/main"}
    for network, options in enumerate((earlier_clone, second_repository), 3):
        member = Member(lab, render("staging", {"restoreFrom": f"{lab}/db/main", "options": options}), network)
        wait_until("the clone is refused", lambda log=member.home / "log": "that is not empty" in log.read_text())
        member.stop()
    member = Member(lab, render("new", {"options": {"repo1-path": f"{lab}/db/stanza"}}), 6)
    wait_until("a stanza without a backup is refused", lambda: "taken no backup" in (member.home / "log").read_text())
    shutil.rmtree(lab / "db/stanza")
    wait_until("the cluster is created after the advised deletion", lambda: member.has("surus_writable"))
    member.stop()


def clone_on_host(lab):
    """The file has no archive settings, like one of `surus init`. The source is writable, so that a write would show."""
    files = render("test", {"options": {"repo1-path": f"{lab}/db/test"}})
    result = helm("template", "test", "--show-only=templates/configmap.yaml", values=IMAGE | {"replicas": 1})
    file = yaml.safe_load(yaml.safe_load(result.stdout)["data"]["surus.yml"])
    command = f"pgbackrest --stanza=main --repo1-path={lab}/db/main restore"
    method = {"command": command, "keep_existing_recovery_conf": True, "no_params": True}
    file["bootstrap"] |= {"method": "pgbackrest", "pgbackrest": method}
    (primary,) = start(lab, files | {"surus.yml": yaml.dump(file)}, 5)
    use_clone([primary], lab / "db/main")
    assert primary.sql("SHOW archive_mode") == "off"
    primary.stop()


def contents_of(repository):
    return {
        it: (it.stat().st_ctime_ns, it.is_file() and it.read_bytes()) for it in [repository, *repository.rglob("*")]
    }


def check_clones(lab):
    create_source(lab)[0].stop()
    before = contents_of(lab / "db/main")
    for step in (clone_release, refuse_used_repositories, clone_on_host):
        step(lab)
        assert before == contents_of(lab / "db/main"), f"{step.__name__} has changed the source's repository"
        print(f"== {step.__name__}: the source's {len(before)} files and directories are unchanged", flush=True)


def main(check):
    if os.getpid() != 1:
        # The end of the PID namespace ends every server.
        with tempfile.TemporaryDirectory(prefix="surus-clone-") as lab:
            unshare = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
            sys.exit(subprocess.call([*unshare, sys.executable, *sys.argv, lab]))
    if child := os.fork():
        # The first process must reap the orphans.
        while (ended := os.wait())[0] != child:
            pass
        sys.exit(bool(ended[1]))
    binary, lab = map(Path, sys.argv[1:])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    shutil.copy(binary, lab / "surus")
    shutil.chown(lab, "postgres")
    try:
        check(lab)
    except Exception:
        for log in sorted(lab.glob("*/log")):
            print(f"\n== {log}", *log.read_text().splitlines()[-25:], sep="\n")
        raise


if __name__ == "__main__":
    main(check_clones)
