#!/usr/bin/env python3
"""Follows docs/kubernetes.md on real Kubernetes nodes, and then breaks pods and nodes. Needs root and Debian.

Each scenario installs the chart anew, as the administrator of one namespace and with an arbitrary UID. A client writes
through the Service, and each step must end with ready pods and every acknowledged row. The write pauses are printed,
but not checked.

    Scenario         PostgreSQL  Subject
    upgrades         Debian's    Changed and refused values
    pod_failures     18          Drains, deleted pods and lost volumes
    node_failures    18          Partitions, power failures and stalls, also while the API server is frozen
    operations       13          Scaling, backups to SeaweedFS, a restore and a major upgrade
    mistakes         Debian's    Repairs of wrong values and a full volume, new passwords and larger claims
    earlier_release  Debian's    An upgrade from the chart of 0.6.0, a clone, and the loss of all volumes
    gitops           Debian's    The order of Argo CD's phases, and `kubectl apply`

chart.py and job.py check the templates and the Jobs without a cluster, as part of the lints. clone.py creates the
manual's clones in the part `backup`.
"""

import argparse
import os
import signal
import sys
import time

import bad_input
import environment
import failures
import maintenance
import programs
import repairs
import syncs
from environment import S3_HOST, S3_KEYS, Node
from lab import wait_until
from release import DOMAIN, UID, Release, attempt, block, follow, get, run, title


def check_doctor():
    wait_until("doctor finds nothing", lambda: time.sleep(2) or "no risks" in doctor(), 60)


def doctor():
    return attempt("kubectl exec main-0 -- surus doctor --check").stdout


def upgrades():
    release = Release(programs.chart_version())
    assert run("kubectl exec main-0 -- id -u") == str(UID)
    run("kubectl exec main-0 -- test ! -e /run/secrets/kubernetes.io")
    assert release.query("SELECT pg_is_in_recovery()", f"host=main-ro.{DOMAIN} user=app") == "t"
    check_doctor()
    with release.step("Change a parameter and the image"):
        parameters = {"max_connections": 200, "application_name": "$(CLUSTER) $$ '"}
        release.upgrade(
            config={"postgresql": {"parameters": parameters}}, image=release.values["image"] | {"tag": "all"}
        )
    assert release.query("SHOW max_connections") == "200"
    assert release.query("SELECT pg_is_in_recovery()") == "f"
    assert "$(CLUSTER) $$" in release.ctl("show-config")
    assert {it["image"] for pod in get("pods")["items"] for it in pod["spec"]["containers"]} == {"localhost/surus:all"}
    check_doctor()
    bad_input.refused_upgrades(release)
    bad_input.broken_pods(release, "clusterDomain=wrong.test", "set the value clusterDomain to cluster.local")
    bad_input.missing_service(release)
    bad_input.reinstall(release)
    release.uninstall()


def pod_failures():
    release = Release("all")
    check_doctor()
    failures.drain(release)
    failures.restart_replica(release)
    failures.delete_volume(release)
    bad_input.refused_token(release)
    failures.delete_all_pods(release)
    failures.delete_all_pods_with_lag(release)
    bad_input.broken_pods(release, f"image.tag={programs.chart_version()}", "could not find PostgreSQL of version 18")
    failures.lose_two_volumes(release)
    check_doctor()
    release.uninstall()


def node_failures():
    release = Release("all")
    check_doctor()
    failures.lose_node(release, "Partition the primary's node", Node.disconnect, Node.connect)
    failures.lose_node(release, "Power off the primary's node", Node.power_off, Node.power_on)
    failures.partition_without_api_server(release)
    failures.stall(release)
    release.uninstall()


def scale(release):
    for replicas in (4, 5):
        with release.step(f"Scale to {replicas} members"):
            release.upgrade(replicas=replicas)
    updated = "kubectl exec main-0 -- grep main-4 /usr/local/lib/surus/surus.yml"
    wait_until("the kubelet has updated the ConfigMap", lambda: time.sleep(2) or attempt(updated).returncode == 0)
    check_doctor()
    for replicas in (4, 3):
        with release.step(f"Scale to {replicas} members"):
            release.set(replicas=replicas)
            follow(block("Add or remove members").replace("main-4", f"main-{replicas}"))
    assert "3 voters" in release.ctl("members")
    check_doctor()


def backup_values(path):
    """Starts the S3 server unless it runs, and returns the value `backup` for a repository at `path`."""
    if not (environment.LAB / "s3").exists():
        environment.start_s3()
        secret = block("Back up and restore").replace("ACCESS-KEY", S3_KEYS[0]).replace("SECRET-KEY", S3_KEYS[1])
        run(secret.replace("--from-file=s3.conf", "--from-file=s3.conf --from-file=server.crt"))
    options = {
        "repo1-path": path,
        "repo1-s3-endpoint": S3_HOST,
        "repo1-s3-region": "test",
        "repo1-s3-bucket": "backups",
        "repo1-s3-uri-style": "path",
        "repo1-storage-port": 8333,
        "repo1-storage-ca-file": "/etc/pgbackrest/conf.d/server.crt",
        "repo1-bundle": "y",
    }
    return {"enabled": True, "existingSecret": "s3", "options": options}


def enable_backups(release):
    with release.step("Enable backups"):
        release.upgrade(nodeConfig={}, backup=backup_values("/operations"))
        wait_for_full_backups(1)
    with release.step("Test the backups"):
        follow(block("Back up and restore", 1))


def wait_for_full_backups(count):
    info = "kubectl exec main-0 -- pgbackrest info"
    wait_until(
        f"there are {count} backups", lambda: time.sleep(3) or attempt(info).stdout.count("full backup") >= count, 300
    )
    assert run(info).count(" backup: ") == count, "a backup was taken before it was due"


def restore(release):
    title("Restore to a point in time")
    target, kept = release.query("SELECT now()"), release.stored_rows()
    with release.writing():
        pass
    run(f"kubectl exec {release.primary()} -- psql -c 'SELECT pg_switch_wal()'")
    print(release.ctl(f"restore --to-time '{target}' --switch --force --strict"))
    print(release.ctl("restore --finish --force --strict"))
    release.wait_until_healthy()
    assert release.stored_rows() == kept
    release.rows = kept
    wait_for_full_backups(2)


def operations():
    """Debian's pgBackRest supports no version after Debian's PostgreSQL, so the upgrade goes to that one."""
    only_13 = {"postgresql": {"bin_dir": "/usr/lib/postgresql/13/bin"}}
    release = Release("all", antiAffinity="preferred", nodeConfig=only_13)
    scale(release)
    enable_backups(release)
    # The new member must choose the cluster's version among the three in the image.
    failures.delete_volume(release)
    restore(release)
    major = run("kubectl exec main-0 -- printenv PG_MAJOR")
    with release.step(f"Upgrade to PostgreSQL {major}"):
        follow(block("Upgrade the major version").replace("--to 18", f"--to {major}"))
    assert release.query("SHOW server_version").startswith(f"{major}.")
    wait_for_full_backups(3)
    check_doctor()
    release.uninstall()


def mistakes():
    sql = "CREATE TABLE created AS SELECT 42; GRANT SELECT ON created TO app"
    values = {"storage": {"size": "1024Mi", "className": "small"}, "database": {"initSQL": sql}}
    release = Release(programs.chart_version(), repairs.INSTALL_WITH_WRONG_TAG, **values)
    assert release.query("TABLE created") == "42"
    # The next step needs the new passwords for its Job and for a new pod.
    maintenance.change_passwords(release)
    repairs.wrong_access_rules(release)
    repairs.member_without_node(release)
    maintenance.fill_volume(release)
    maintenance.enlarge_volumes(release)
    maintenance.stop_with_long_checkpoint(release)
    check_doctor()
    release.uninstall()


def earlier_release():
    install = maintenance.unpack_earlier_chart()
    release = Release(programs.chart_version(), install, backup=backup_values("/earlier"))
    wait_for_full_backups(1)
    maintenance.upgrade_with_tls(release)
    maintenance.renew_certificate(release)
    maintenance.check_backup_metric(release)
    repairs.create_staging_clone(release)
    repairs.lose_all_volumes(release)
    # The lost cluster had the mode of the earlier chart, and the new installation has the current default.
    assert "this cluster differs from it in synchronous_mode" in doctor()
    release.upgrade(config={"synchronous_mode": "on"})
    check_doctor()
    release.uninstall()


SCENARIOS = {
    test.__name__: test
    for test in (upgrades, pod_failures, node_failures, operations, mistakes, earlier_release, syncs.gitops)
}


def print_state():
    environment.send_signal("kube-apiserver", signal.SIGCONT)
    print(attempt("kubectl get pods,endpointslices --output=wide").stdout, doctor())
    for pod in attempt("kubectl get pods --output=name").stdout.split():
        print(f"\n== Log of {pod}\n{attempt(f'kubectl logs {pod} --all-containers --tail=20').stdout}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", metavar="FILE", help="the program in the image (default: a debug build)")
    parser.add_argument("--only", action="append", choices=SCENARIOS, help="run only this scenario")
    arguments = parser.parse_args()
    if "LAB" not in os.environ:
        binary = [f"--binary={arguments.binary}"] if arguments.binary else []
        os.execv(sys.executable, [sys.executable, environment.__file__, *binary, "--", sys.executable, *sys.argv])
    try:
        for name in arguments.only or SCENARIOS:
            SCENARIOS[name]()
    except Exception:
        print_state()
        raise
    title("Passed")


if __name__ == "__main__":
    main()
