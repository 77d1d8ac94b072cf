"""Drains, deletes, partitions and stalls the pods of a running release."""

import signal
import time
from datetime import datetime

from client import SessionError
from environment import NODES, admin, send_signal, wait_for_nodes
from lab import wait_until
from release import DOMAIN, attempt, block, follow, get, log, node_of, run, title, wait_for_commits

TTL_S = 10


def drain(release):
    with release.step("Drain the primary's node") as writer:
        old = release.primary()
        node = node_of(old).name
        admin("drain", node, "--delete-emptydir-data")
        wait_for_commits(writer)
        assert release.primary() not in (old, "none")
        eviction = ["--delete-emptydir-data", "--dry-run=server", "--timeout=1s"]
        second = attempt(
            f"kubectl --kubeconfig=admin.conf drain {node_of(release.primary()).name} {' '.join(eviction)}"
        )
        assert "disruption budget" in second.stdout, second.stdout
        admin("uncordon", node)


def restart_replica(release):
    with release.step("Delete a replica's pod") as writer:
        primary, pod = release.primary(), release.replicas()[0]
        run(f"kubectl delete pod {pod}")
        release.wait_until_healthy()
        assert not writer.errors, writer.errors
    (status,) = (it for it in get(f"pod/{pod}")["status"]["containerStatuses"] if it["name"] == "postgres")
    started = datetime.fromisoformat(status["state"]["running"]["startedAt"]).timestamp()
    sql = f"SELECT extract(epoch FROM backend_start) FROM pg_stat_replication WHERE application_name = '{pod}'"
    streamed = float(run(f'kubectl exec {primary} -- psql -Atc "{sql}"'))
    print(f"The pod streamed at most {streamed - started:.1f} s after its start")


def delete_volume(release):
    with release.step("Delete the primary's volume"):
        follow(block("Replace a volume").replace("main-1", release.primary()))


def delete_all_pods(release):
    with release.step("Delete all pods"):
        run("kubectl delete pods --all")


def delete_all_pods_with_lag(release):
    """The replica that lacks the last commits must not become the primary."""
    with release.step("Switch to asynchronous mode"):
        release.upgrade(config={"synchronous_mode": "off"})
        assert "quorum_standby" not in release.ctl("list --format json").lower().replace(" ", "_")
    with release.step("Delete all pods while a replica lags") as writer:
        address = get(f"pod/{release.replicas()[0]}")["status"]["podIP"]
        chain = f"chain forward {{ type filter hook forward priority 0; ip saddr {address} tcp dport 5432 drop; }}"
        run(f"nft 'table ip lag {{ {chain}; }}'")
        wait_for_commits(writer, 100)
        run("kubectl delete pods --all && nft delete table ip lag")
    with release.step("Return to the default configuration"):
        release.upgrade(config={})
        wait_until("a standby is synchronous", lambda: "Quorum Standby" in release.ctl("list"))


def lose_node(release, description, lose, restore):
    with release.step(description) as writer:
        old = release.primary()
        node = node_of(old)
        lose(node)
        wait_until("the Service has moved", lambda: time.sleep(1) or release.primary() != old)
        wait_for_commits(writer)
        restore(node)
        wait_for_nodes()


def partition_without_api_server(release):
    hosts = ",".join(f"{pod}.main-pods.{DOMAIN}" for pod in release.members())
    with release.step("Partition the primary's node while the API server is frozen") as writer:
        old = release.primary()
        node, address = node_of(old), get(f"pod/{old}")["status"]["podIP"]
        send_signal("kube-apiserver", signal.SIGSTOP)
        time.sleep(2 * TTL_S)
        wait_for_commits(writer)
        assert not writer.errors, f"the outage of the API server affected the primary: {writer.errors}"
        node.disconnect()

        def has_new_primary():
            conninfo = f"host={hosts} user=app target_session_attrs=read-write connect_timeout=2"
            try:
                return release.query("INSERT INTO writes VALUES (0) RETURNING inet_server_addr()", conninfo) != address
            except SessionError:
                return False

        wait_until("another member commits", has_new_primary)
        release.rows.add(0)
        send_signal("kube-apiserver", signal.SIGCONT)
        wait_until("the Service has moved", lambda: time.sleep(1) or release.primary() != old)
        node.connect()
        wait_for_nodes()


def survives(release, nodes, seconds):
    """Returns whether a session on the primary still commits after the nodes were disconnected."""
    with release.session() as session:
        session.value("CREATE TABLE IF NOT EXISTS stalls (seconds int); SELECT 1")
        for node in nodes:
            node.disconnect()
        time.sleep(seconds)
        for node in nodes:
            node.connect()
        try:
            # A lease that is not renewed ends within this time.
            time.sleep(TTL_S / 2)
            session.value(f"INSERT INTO stalls VALUES ({seconds}) RETURNING 1")
        except SessionError:
            return False
        return True


def stall(release):
    with release.step("Disconnect all nodes for 30 s"):
        primary = release.primary()
        earlier = log(primary, "services")
        assert survives(release, NODES, 3 * TTL_S), "the session has ended"
        assert "suspended PostgreSQL" in " ".join(release.ctl("why").split())
        assert log(primary, "services").count("now selects") == earlier.count("now selects"), "the Service has moved"
    title("Disconnect the primary's node")
    for seconds in range(TTL_S - 4, TTL_S + 1):
        with release.writing():
            has_survived = survives(release, [node_of(release.primary())], seconds)
            print(f"{seconds} s: the session {'survived' if has_survived else 'ended'}", flush=True)
            release.wait_until_healthy()
        if not has_survived:
            break
    release.check_rows()


def lose_two_volumes(release):
    title("Empty two volumes while the third pod is unreachable")
    with release.writing():
        pass
    last = f"SELECT count(*) FROM writes WHERE id = {max(release.rows)}"
    wait_until("main-2 has all rows", lambda: release.query(last, f"host=main-2.main-pods.{DOMAIN} user=app") == "1")
    node = node_of("main-2")
    node.disconnect()
    # A new pod that met the other old pod would know that a cluster exists.
    admin("cordon", *(it.name for it in NODES))
    run("kubectl delete pvc data-main-0 data-main-1 --wait=false && kubectl delete pod main-0 main-1")
    admin("uncordon", *(it.name for it in NODES))
    for pod, other in (("main-0", "main-1"), ("main-1", "main-0")):
        wait_until(f"{pod} reaches {other}", lambda pod=pod, other=other: f"connected to {other}" in log(pod))
    # Without `raft.require_all_partners`, the two members would create a cluster after 3 s.
    time.sleep(TTL_S)
    for pod in ("main-0", "main-1"):
        assert "raft.require_all_partners" in log(pod), log(pod)
        run(f"kubectl exec {pod} -- test ! -e /var/lib/postgresql/main/PG_VERSION")
    node.connect()
    wait_for_nodes()
    follow(block("Stop a daemon"))
    release.wait_until_healthy()
    with release.step("Write after the recovery"):
        assert release.primary() == "main-2"
