"""Follows docs/common-tasks.md. The hosts have only one Debian release, so the last section is not tested."""

import re
from collections.abc import Callable

import page
from debian import ROOT
from lab import Host, wait_until

PAGE = (ROOT / "docs/common-tasks.md").read_text()
CONFIG = "/etc/surus/surus.yml"


def section(title: str) -> str:
    return PAGE.partition(f"\n## {title}\n")[2].partition("\n## ")[0]


def settings(title: str) -> list[str]:
    return re.findall(r"^```yaml\n(.*?)^```$", section(title), re.MULTILINE | re.DOTALL)


def commands(title: str) -> list[page.Command]:
    return page.of_section(ROOT / "docs/common-tasks.md", title)


def wait_for(host: Host, sql: str, expected: str) -> None:
    query = f'sudo -iu postgres psql -Atc "{sql}"'
    wait_until(f"{sql} returns {expected} on {host.name}", lambda: host.attempt(query).stdout.strip() == expected)


def wait_for_status(host: Host, expected: str) -> None:
    check = "curl --silent --output /dev/null --write-out '%{http_code}' localhost:8008/replica"
    wait_until(f"{host.name} responds with {expected}", lambda: host.attempt(check).stdout == expected)


def allow_network(members: list[Host]) -> None:
    title = "Allow a client network"
    (command,), (text,) = commands(title), settings(title)
    rule = text.splitlines()[-1].strip()
    editor = f"#!/bin/sh\nsed -i 's|^\\( *\\)- local all all peer$|&\\n\\1{rule}|' \"$1\"\n"
    members[0].run("cat >editor && chmod +x editor", stdin=editor)
    members[0].run(command.text.replace("sudo", "sudo EDITOR=$PWD/editor") + " --force")
    for host in members:
        wait_for(host, "SELECT count(*) FROM pg_hba_file_rules WHERE address = '10.2.0.0'", "1")


def enable_tls(members: list[Host], app: Host, run: Callable[[page.Command], None]) -> None:
    request = "openssl req -x509 -newkey rsa:2048 -nodes -days 90"
    members[0].run(f"{request} -subj /CN=ca -keyout ca.key -out ca.crt")
    authority = members[0].run("cat ca.key ca.crt") + "\n"
    app.run("cat >ca.crt", stdin=members[0].run("cat ca.crt") + "\n")
    for host in members:
        host.run("cat >ca.pem", stdin=authority)
        host.run(f"{request} -subj /CN={host.name} -CA ca.pem -keyout server.key -out server.crt")
    *changes, login = commands("Enable TLS for clients")
    for command in changes:
        run(command)
    for host in members:
        wait_for(host, "SHOW ssl", "on")
    run(login)


def special_replicas(replica: Host, other: Host) -> None:
    title = "Set up a special replica"
    (reload,), (reporting, delayed, cascading) = commands(title), settings(title)
    original = replica.run(f"sudo cat {CONFIG}") + "\n"
    upstream = "SELECT sender_host FROM pg_stat_wal_receiver WHERE status = 'streaming'"
    for text, sql, expected, status in (
        (reporting, "SHOW max_standby_streaming_delay", "1h", "503"),
        (delayed, "SHOW recovery_min_apply_delay", "1h", "503"),
        (cascading.replace("pg2", other.name), upstream, other.address, "200"),
        ("", "SHOW recovery_min_apply_delay", "0", "200"),
    ):
        tags, _, postgresql = text.partition("postgresql:\n")
        edited = original.replace("\npostgresql:\n", f"\npostgresql:\n{postgresql}") + tags
        replica.run(f"sudo tee {CONFIG} >/dev/null", stdin=edited)
        replica.run(reload.text)
        wait_for(replica, sql, expected)
        wait_for_status(replica, status)


def move_data_directory(replica: Host) -> None:
    """Moves the directory and moves it back. The file shows that the data was not copied from the primary."""
    old, new = "/var/lib/postgresql", "/srv/postgresql"
    replica.run(f"sudo -u postgres touch {old}/main/moved")
    swap = {old: new, new: old}
    for parent in (new, old):
        for command in commands("Move the data directory"):
            reversed_text = re.sub(f"{old}|{new}", lambda path: swap[path[0]], command.text)
            replica.run(command.text if parent == new else reversed_text)
        wait_for(replica, "SHOW data_directory", f"{parent}/main")
    replica.run(f"sudo rm {old}/main/moved")
