"""Changes the chart's version, the volumes, the passwords and the certificate of a running release."""

import base64
import json
import secrets
import shutil
import ssl
import time
import urllib.request

from bad_input import KEYS, UPGRADE, refused
from debian import ROOT
from environment import LAB, SMALL_VOLUMES
from lab import wait_until
from release import DOMAIN, Release, attempt, block, follow, get, run, title, wait_for_commits

# Version 0.6.0.
EARLIER_COMMIT = "85f1b9a7"


def pod_ids() -> list[str]:
    return [pod["metadata"]["uid"] for pod in get("pods -l app.kubernetes.io/name=surus")["items"]]


def restart_counts() -> list[int]:
    return [status["restartCount"] for pod in get("pods")["items"] for status in pod["status"]["containerStatuses"]]


def resize_file_systems(free_bytes: int) -> None:
    """Takes the place of a storage driver."""
    for volume in SMALL_VOLUMES:
        run(f"mount -o remount,size={shutil.disk_usage(volume).used + free_bytes} {volume}")


def fill_volume(release: Release) -> None:
    """The table is unlogged, so that it fills the primary's volume before the WAL does."""
    title("Fill the primary's volume with a table, and drop the table")
    primary, before = release.primary(), restart_counts()
    psql = f"kubectl exec {primary} -c postgres -- psql -v ON_ERROR_STOP=1"
    # The WAL of the following statements fits into a new segment.
    run(f"{psql} -c 'SELECT pg_switch_wal()' -c 'CREATE UNLOGGED TABLE filler (line text)'")
    resize_file_systems(45 << 20)
    insert = "INSERT INTO filler SELECT repeat('x', 1000) FROM generate_series(1, 1000000)"
    assert "could not extend file" in attempt(f'{psql} -c "{insert}"').stdout
    # Each change needs space in the primary's Raft log.
    for number in range(20):
        release.ctl(f"edit-config --force --strict -s maximum_lag_on_failover={2_000_000 + number}")
    doctor = "kubectl exec main-0 -- surus doctor"
    wait_until("doctor reports the volume", lambda: time.sleep(2) or "disk full" in attempt(doctor).stdout, 60)
    run(f"{psql} -c 'DROP TABLE filler'")
    assert (release.primary(), restart_counts()) == (primary, before)
    resize_file_systems(1 << 30)


def enlarge_volumes(release: Release) -> None:
    """The test's volumes have no driver, so only the claims change."""
    with release.step("Enlarge the volumes") as writer:
        before = pod_ids()
        release.set(storage=release.values["storage"] | {"size": "2Gi"})
        refused(UPGRADE, "delete statefulset main --cascade=orphan")
        follow(block("Enlarge the volumes").replace("20Gi", "2Gi"))
        claims = get("pvc")["items"] + get("statefulset/main")["spec"]["volumeClaimTemplates"]
        assert [claim["spec"]["resources"]["requests"]["storage"] for claim in claims] == ["2Gi"] * 4
        assert pod_ids() == before and not writer.errors, writer.errors


def change_passwords(release: Release) -> None:
    with release.step("Change all passwords") as writer:
        passwords = {key: secrets.token_hex(16) for key in KEYS}
        data = {key: base64.b64encode(value.encode()).decode() for key, value in passwords.items()}
        (LAB / "patch.json").write_text(json.dumps({"data": data}))
        run("kubectl patch secret main-passwords --patch-file=patch.json")
        follow(block("Change the passwords"))
        assert not writer.errors, writer.errors
    for role, key in (("postgres", "superuser"), ("rewinder", "rewind")):
        login = f"kubectl exec main-0 -- bash -c 'PGPASSWORD=$(</run/secrets/passwords/{key}) psql -h main-rw -U {role}"
        run(f"{login} -d postgres -c SELECT'")


def stop_with_long_checkpoint(release: Release) -> None:
    """The checkpointer is stopped, so the daemon waits 10 s for its progress."""
    with release.step("Delete the primary's pod during a long checkpoint") as writer:
        pod = release.primary()
        sql = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"
        in_pod = f"kubectl exec {pod} -c postgres --"
        pid = run(f'{in_pod} psql -Atc "{sql}"')
        run(f"{in_pod} bash -c 'kill -STOP {pid}' && kubectl delete pod {pod} --wait=false")
        sql = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query ILIKE 'checkpoint%'"
        wait_until(
            "the daemon waits for the checkpoint", lambda: attempt(f'{in_pod} psql -Atc "{sql}"').stdout == "1\n"
        )
        wait_for_commits(writer)
        assert not writer.errors, writer.errors
        run(f"kubectl exec {pod} -c services -- true")
        assert get(f"pod/{pod}")["metadata"]["deletionGracePeriodSeconds"] >= 3600
        run(f"{in_pod} bash -c 'kill -CONT {pid}'")
        wait_until("the Service has moved", lambda: time.sleep(1) or release.primary() not in (pod, "none"))


def unpack_earlier_chart() -> str:
    """Returns the commands that install the chart of the previous release."""
    # The lab runs as root without sudo's variables, and another user may own the checkout.
    git = f"git -c safe.directory={ROOT} -C {ROOT}"
    run(f"mkdir earlier && {git} archive {EARLIER_COMMIT} packaging/helm | tar --extract --directory=earlier")
    return block("Install").replace("./packaging", "./earlier/packaging")


def issue_certificate() -> None:
    """Writes a new self-signed certificate to tls.crt and to the Secret `tls`."""
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key"
    run(f"openssl req -x509 {key} -days 90 -subj /CN=main-rw.{DOMAIN} -out tls.crt")
    run("kubectl create secret tls tls --cert=tls.crt --key=tls.key --dry-run=client -o yaml | kubectl apply -f -")


def serves_certificate() -> bool:
    """Returns whether the primary sends the certificate in tls.crt."""
    sent = run(f"openssl s_client -starttls postgres -connect main-rw.{DOMAIN}:5432 </dev/null 2>&1 | openssl x509")
    return ssl.PEM_cert_to_DER_cert(sent) == ssl.PEM_cert_to_DER_cert((LAB / "tls.crt").read_text())


def upgrade_with_tls(release: Release) -> None:
    """`--reuse-values` omits the defaults of the values that the earlier chart lacked."""
    with release.step("Upgrade the chart in place, and enable TLS"):
        issue_certificate()
        follow("helm upgrade main ./packaging/helm --reuse-values --set tls.existingSecret=tls --wait --timeout 20m")
        release.set(tls={"existingSecret": "tls"})
    assert serves_certificate()


def renew_certificate(release: Release) -> None:
    with release.step("Renew the certificate") as writer:
        issue_certificate()
        wait_until("the primary sends the new certificate", lambda: time.sleep(2) or serves_certificate(), 240)
        assert not writer.errors, writer.errors


def check_backup_metric(release: Release) -> None:
    title("Read the time of the last backup")
    (stanza,) = json.loads(run("kubectl exec main-0 -c postgres -- pgbackrest info --output=json"))
    started = stanza["backup"][-1]["timestamp"]["start"]
    with urllib.request.urlopen(f"http://{release.primary()}.main-pods.{DOMAIN}:8008/metrics") as response:
        lines = response.read().decode().splitlines()
    (value,) = (int(line.split()[-1]) for line in lines if line.startswith("surus_last_backup_time_seconds{"))
    # pgBackRest takes the time in the label after the backup's first checkpoint.
    assert started <= value <= stanza["backup"][-1]["timestamp"]["stop"], (value, stanza["backup"])
