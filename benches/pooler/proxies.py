"""Starts PgBouncer and HAProxy beside the nodes. They are stopped with the nodes."""

import os
import shutil
from pathlib import Path

from lab import HOST, Failure, Node, free_ports, is_listening, make_directory, spawn, wait_until

PGBOUNCER = """\
[pgbouncer]
listen_addr = {host}
listen_port = {port}
unix_socket_dir =
auth_type = trust
auth_file = {directory}/users.txt
admin_users = postgres
pool_mode = transaction
default_pool_size = 10
max_client_conn = {clients}
server_login_retry = 1
log_connections = 0
log_disconnections = 0
%include {directory}/leader.ini
"""

# The health checks have the intervals of docs/recipes/haproxy.cfg.
HAPROXY = """\
global
    maxconn {clients}
listen primary
    mode tcp
    bind {host}:{port}
    timeout connect 2s
    timeout check 2s
    timeout client 1h
    timeout server 1h
    option httpchk GET /primary
    http-check expect status 200
    default-server inter 1s fall 2 rise 1 on-marked-down shutdown-sessions
"""


def find(program: str) -> str:
    found = shutil.which(program, path=f"{os.environ.get('PATH', os.defpath)}:/usr/sbin")
    if not found:
        raise Failure(f"could not find {program}; run the benchmark through scripts/benchmark")
    return found


def start(program: str, arguments: list[str], directory: Path, port: int) -> None:
    # PostgreSQL's OS user may have no access to the unpacked package.
    copy = shutil.copy(find(program), directory)
    spawn([str(copy), *arguments], directory, directory / f"{program}.log")
    wait_until(f"{program} listens", lambda: is_listening(port))


def included_file(node: Node) -> Path:
    return node.home.parent / f"{node.name}-pooler/leader.ini"


def start_pgbouncer(node: Node, clients: int, databases: str) -> int:
    """Starts a pooler with these database entries, and returns its port."""
    directory, port = make_directory(included_file(node).parent), next(free_ports())
    included_file(node).write_text(f"[databases]\n{databases}\n")
    (directory / "users.txt").write_text('"postgres" ""\n')
    text = PGBOUNCER.format(host=HOST, port=port, directory=directory, clients=2 * clients + 10)
    (directory / "pgbouncer.ini").write_text(text)
    start("pgbouncer", ["pgbouncer.ini"], directory, port)
    return port


def start_haproxy(nodes: list[Node], poolers: list[int], clients: int) -> int:
    """Starts a proxy that leads to the primary's pooler, and returns its port."""
    directory, port = make_directory(nodes[0].home.parent / "haproxy"), next(free_ports())
    text = HAPROXY.format(host=HOST, port=port, clients=2 * clients)
    for node, pooler in zip(nodes, poolers, strict=True):
        text += f"    server {node.name} {HOST}:{pooler} check port {node.rest_port}\n"
    (directory / "haproxy.cfg").write_text(text)
    start("haproxy", ["-f", "haproxy.cfg"], directory, port)
    return port
