"""Installs and changes the rendered chart, in the order of Argo CD's phases and with a plain `kubectl apply`."""

import json

import programs
from bad_input import KEYS, create_passwords
from environment import LAB
from release import block, follow, link_chart, run, title

SELECTOR = "-l app.kubernetes.io/instance=main"


def write_values(work_mem: str) -> None:
    values = {
        "image": {"repository": programs.REPOSITORY},
        "passwords": {"existingSecret": "own-passwords"},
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


def gitops() -> None:
    link_chart()
    create_passwords("own-passwords", KEYS)
    sync("5MB")
    sync("6MB")
    delete, apply = block("Use Argo CD or `helm template`").splitlines()
    for work_mem, commands in (("7MB", apply), ("6MB", f"{delete}\n{apply}")):
        title(f"Apply with work_mem={work_mem}")
        write_values(work_mem)
        follow(commands)
        wait_for_jobs(work_mem)
    run(f"kubectl delete statefulset,job,service,configmap,role,rolebinding,serviceaccount,pdb {SELECTOR}")
    run(f"kubectl wait --for=delete pods --all --timeout=5m && kubectl delete pvc {SELECTOR}")
    run("kubectl delete secret own-passwords")
