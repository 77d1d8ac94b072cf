"""Installs and changes the rendered chart, in the order of Argo CD's phases and with a plain `kubectl apply`."""

import json
import time

import programs
from bad_input import KEYS, create_passwords, refused
from environment import LAB
from lab import wait_until
from release import attempt, block, follow, get, link_chart, log, run, title

SELECTOR = "-l app.kubernetes.io/instance=main"


def write_values(work_mem: str, passwords: str = "own-passwords") -> None:
    values = {
        "image": {"repository": programs.REPOSITORY},
        "passwords": {"existingSecret": passwords},
        "database": {"name": ""},
        "config": {"postgresql": {"parameters": {"work_mem": work_mem}}},
    }
    (LAB / "values.yaml").write_text(json.dumps(values))


def wait_for_jobs(work_mem: str) -> None:
    run(f"kubectl wait --for=condition=Complete job {SELECTOR} --timeout=5m")
    assert f"work_mem: {work_mem}" in run("kubectl exec main-0 -c postgres -- surus ctl show-config")


def sync(work_mem: str) -> None:
    """Argo CD runs Helm's `pre-` hooks before the other objects, and the `post-` hooks when these are healthy."""
    title(f"Sync with work_mem={work_mem}")
    write_values(work_mem)
    rendered = run("helm template main ./packaging/helm -f values.yaml").split("\n---\n")
    (before,), (after,) = ([it for it in rendered if f"helm.sh/hook: {when}-" in it] for when in ("pre", "post"))
    others = "\n---\n".join(it for it in rendered if it not in (before, after))
    for name, text in (("before", before), ("others", others), ("after", after)):
        (LAB / f"{name}.yaml").write_text(text)
    run("kubectl apply -f before.yaml && kubectl wait --for=condition=Complete -f before.yaml --timeout=5m")
    run("kubectl apply -f others.yaml && kubectl rollout status statefulset/main --timeout=10m")
    run("kubectl apply -f after.yaml")
    wait_for_jobs(work_mem)


def restart_during_wrong_update(apply: str) -> None:
    """The new pod has no quorum because of its passwords. The outdated pods are the majority, and must remain."""
    title("Restart an outdated container while the updated pod is refused")
    run("kubectl create secret generic wrong " + " ".join(f"--from-literal={key}=wrong-{key}-secret" for key in KEYS))
    before = get("pod/main-1")["metadata"]["uid"]
    write_values("6MB", "wrong")
    follow(apply)
    is_updated = "kubectl exec main-2 -c postgres -- grep -q wrong /run/secrets/passwords/raft"
    wait_until("main-2 has the wrong passwords", lambda: time.sleep(2) or attempt(is_updated).returncode == 0)

    def has_decided() -> bool:
        # From the second exit on, the kubelet delays the restart.
        attempt("kubectl exec main-1 -c postgres -- bash -c 'kill 1'")
        time.sleep(5)
        assert get("pod/main-1")["metadata"]["uid"] == before, "a working pod was deleted"
        return "kubectl delete pod --namespace db main-1" in log("main-2", "services")

    wait_until("main-2 reports the stopped container", has_decided, 300)
    write = "kubectl exec main-0 -c postgres -- bash -c 'PGPASSWORD=$(</run/secrets/passwords/superuser) "
    write += 'timeout 10 psql -h main-rw -U postgres -c "CREATE TABLE IF NOT EXISTS written ()"\''
    wait_until("the outdated pods accept writes", lambda: time.sleep(2) or attempt(write).returncode == 0, 300)
    write_values("6MB")
    follow(apply)
    run("kubectl rollout status statefulset/main --timeout=10m && kubectl delete secret wrong")
    wait_for_jobs("6MB")
    assert get("pod/main-1")["metadata"]["uid"] == before


def keep_generated_passwords() -> None:
    title("Apply generated passwords twice")
    chart = "generated ./packaging/helm --set image.repository=surus"
    apply = f"helm template {chart} --show-only templates/secrets.yaml | kubectl apply -f -"
    secrets = "secret generated-passwords generated-app"
    run(apply)
    before = get(secrets)
    refused(apply, "immutable")
    assert get(secrets) == before
    run(f"kubectl delete {secrets}")
    # Helm renders the chart before it creates the namespace.
    for options in ("", "--kubeconfig=admin.conf --namespace=new --create-namespace"):
        rendered = run(f"helm install {chart} --dry-run=server {options}")
        assert "kind: Secret" in rendered and "immutable" not in rendered


def gitops() -> None:
    link_chart()
    keep_generated_passwords()
    create_passwords("own-passwords", KEYS)
    sync("5MB")
    sync("6MB")
    delete, apply = block("Use Argo CD or `helm template`").splitlines()
    for work_mem, commands in (("7MB", apply), ("6MB", f"{delete}\n{apply}")):
        title(f"Apply with work_mem={work_mem}")
        write_values(work_mem)
        follow(commands)
        wait_for_jobs(work_mem)
    restart_during_wrong_update(f"{delete}\n{apply}")
    run(f"kubectl delete statefulset,job,service,configmap,role,rolebinding,serviceaccount,pdb {SELECTOR}")
    run(f"kubectl wait --for=delete pods --all --timeout=5m && kubectl delete pvc {SELECTOR}")
    run("kubectl delete secret own-passwords")
