"""Breaks a release with wrong values or lost volumes, and repairs it with Helm."""

import json
import time

from bad_input import UPGRADE
from environment import LAB
from lab import wait_until
from release import Release, attempt, block, follow, get, log, run, secret, title

INSTALL = "helm install main ./packaging/helm -f values.yaml"
INSTALL_WITH_WRONG_TAG = f"""
{INSTALL} --set image.tag=typo --set image.pullPolicy=Never
kubectl wait --for=create --for=condition=PodScheduled pod/main-0 pod/main-1 pod/main-2 --timeout=2m
{block("Change settings or the image")}"""


def wrong_access_rules(release: Release) -> None:
    rules = ["local all all peer", "host app app 10.0.0.0/8 scram-sha-256"]
    with release.step("Replace pg_hba with a list that lacks Surus's rules"):
        release.upgrade(config={"postgresql": {"pg_hba": rules}})
        run(f"kubectl delete pod {release.replicas()[0]}")

    with release.step("Roll back a rule that excludes the replicas"):
        wrong = "host replication replicator 192.0.2.0/24 scram-sha-256"
        run(f"{UPGRADE} --set 'pgHba[0]={wrong}'")
        pod = release.replicas()[0]
        run(f"kubectl delete pod {pod}")
        wait_until(f"{pod} is refused", lambda: time.sleep(1) or "no pg_hba.conf entry" in log(pod))
        follow("helm rollback main")
        assert wrong not in release.ctl("show-config")


def member_without_node(release: Release) -> None:
    with release.step("Roll back a fourth member that has no node") as writer:
        run(f"{UPGRADE} --set replicas=4 --set antiAffinity=preferred")
        run("kubectl wait --for=create --for=condition=PodScheduled=false pod/main-3 --timeout=2m")
        follow("helm rollback main")
        run("kubectl wait --for=delete pod/main-3 --timeout=2m && kubectl delete pvc data-main-3")
        assert not writer.errors, writer.errors


def create_staging_clone(release: Release) -> None:
    """The clone archives a new timeline and expires backups. A later restore of the release shows any damage."""
    title("Create and remove a staging clone")
    listing = "kubectl exec main-0 -c postgres -- pgbackrest repo-ls --recurse backup"
    before = run(listing)
    options = {"repo1-path": "/staging", "repo1-retention-full-type": "count", "repo1-retention-full": 1}
    backup = {"restoreFrom": release.values["backup"]["options"]["repo1-path"], "options": options}
    (LAB / "staging.yaml").write_text(json.dumps({"replicas": 1, "backup": backup}))
    follow(block("Clone a release"))
    in_clone = "kubectl exec staging-0 -c postgres --"
    run(f"{in_clone} psql app -c 'DROP TABLE writes'")
    info = f"{in_clone} pgbackrest info"
    wait_until("the clone has a backup", lambda: time.sleep(3) or "full backup" in attempt(info).stdout, 300)
    run(f"{in_clone} pgbackrest --stanza=main check")
    run(block("Uninstall").replace("main", "staging"))
    assert run(listing) == before
    with release.step("Write after the clone"):
        pass


def lose_all_volumes(release: Release) -> None:
    title("Lose all volumes, and restore from the repository")
    assert release.query("SHOW archive_timeout") == "5min"
    psql = f"kubectl exec {release.primary()} -c postgres -- psql -Atc"
    segment = run(f"{psql} 'SELECT pg_walfile_name(pg_switch_wal())'")
    is_archived = f"{psql} \"SELECT last_archived_wal >= '{segment}' FROM pg_stat_archiver\""
    wait_until("the last commit is archived", lambda: time.sleep(1) or run(is_archived) == "t")
    run("helm uninstall main --wait && kubectl wait --for=delete pods --all --timeout=5m")
    run(block("Uninstall").splitlines()[1])

    run(INSTALL)
    message = "set backup.restore to true"
    wait_until(
        "a member refuses to create an empty cluster",
        lambda: time.sleep(2) or any(message in log(pod) for pod in release.members()),
        300,
    )
    assert "selector" not in get("service/main-rw")["spec"]

    release.upgrade(backup=release.values["backup"] | {"restore": True})
    release.password = secret("main-app", "password")
    release.wait_until_healthy()
    with release.step("Write after the restore"):
        pass
