"""Makes the mistakes that a user can make. Each must give its message, while PostgreSQL keeps running."""

import time

from environment import wait_until
from release import attempt, follow, get, log, run, title, wait_for_commits

UPGRADE = "helm upgrade main ./packaging/helm -f values.yaml"
KEYS = ("raft", "rest", "superuser", "replication", "rewind")


def refused(script, message):
    result = attempt(script)
    print(f"$ {script}\n{result.stdout}", end="", flush=True)
    assert result.returncode != 0 and message in result.stdout


def logged(pod, container, message):
    """Waits for a message, and returns the number of lines that have it."""
    wait_until(f"{pod} logs {message!r}", lambda: time.sleep(1) or message in log(pod, container))
    lines = [line for line in log(pod, container).splitlines() if message in line]
    print(lines[0], flush=True)
    return len(lines)


def create_passwords(name, keys):
    run(
        f"kubectl create secret generic {name} "
        + " ".join(f"--from-literal={key}=another-{key}-secret" for key in keys)
    )


def refused_upgrades(release):
    with release.step("Upgrades that are refused") as writer:
        create_passwords("incomplete", KEYS[:-1])
        refused(f"{UPGRADE} --set passwords.existingSecret=incomplete", "lacks the key rewind")
        refused(f"{UPGRADE} --set replicas=1", "set replicas=2")
        refused(f"{UPGRADE} --set database.name=other", "only in a new cluster")
        refused(f"{UPGRADE} --set config.postgresql.parameters.work_mem=much", "work_mem")
        release.ctl("pause --wait --strict")
        refused(UPGRADE, "surus ctl resume")
        release.ctl("resume --wait --strict")
        run("kubectl delete secret incomplete")
        assert not writer.errors, writer.errors


def broken_pods(release, values, message):
    """Kubernetes replaces only the last pod, which does not start."""
    with release.step(f"Upgrade with {values}") as writer:
        run(f"{UPGRADE} --no-hooks --set {values}")
        assert logged("main-2", "postgres", message) >= 1
        wait_for_commits(writer)
        follow(UPGRADE)


def missing_service(release):
    with release.step("Delete the Service"):
        primary, address = release.primary(), get(f"pod/{release.primary()}")["status"]["podIP"]
        started = release.query("SELECT pg_postmaster_start_time()")
        run("kubectl delete service main-rw")
        logged(primary, "services", "it does not exist; run `helm upgrade`")
        time.sleep(3)
        assert logged(primary, "services", "it does not exist") == 1
        assert release.query("SELECT pg_postmaster_start_time()", f"host={address} user=app") == started
        run(UPGRADE)


def refused_token(release):
    """The remedy also needs new pods, which the caller creates."""
    with release.step("Delete the ServiceAccount") as writer:
        run("kubectl delete serviceaccount main")
        assert logged(release.primary(), "services", "Service main-rw: the API server refused the token") == 1
        run(UPGRADE)
        assert not writer.errors, writer.errors


def reinstall(release):
    title("Install on the volumes of an earlier release")
    install = "helm install main ./packaging/helm -f values.yaml"
    run("helm uninstall main --wait && kubectl wait --for=delete pods --all --timeout=5m")
    run("kubectl get secret main-passwords --output=yaml >passwords.yaml && kubectl delete secret main-passwords")
    refused(install, "restore that Secret")

    create_passwords("other", KEYS)
    run(f"{install} --set passwords.existingSecret=other")
    doctor = "kubectl exec main-0 -- surus doctor"
    wait_until("doctor reports the password", lambda: time.sleep(2) or "password" in attempt(doctor).stdout)
    print(attempt(doctor).stdout)
    with release.writing():
        pass
    run("helm uninstall main --wait && kubectl wait --for=delete pods --all --timeout=5m")

    run("kubectl delete secret other && kubectl create --filename=passwords.yaml")
    run(f"{install} --set config.postgresql.parameters.work_mem=7MB")
    assert "work_mem: 7MB" in release.ctl("show-config")
    release.wait_until_healthy()
    with release.step("Write after the installation"):
        pass
