"""Operates the release `main` as the administrator of its namespace, with the commands of docs/kubernetes.md."""

import base64
import contextlib
import json
import re
import socket
import subprocess
import textwrap
import time

import programs
from client import Session, Writer
from debian import ROOT
from environment import LAB, NODES
from lab import wait_until

PAGE = (ROOT / "docs/kubernetes.md").read_text()
DOMAIN = "db.svc.cluster.local"
POD_NAME = "statefulset.kubernetes.io/pod-name"
UID = 1000680000
START = time.monotonic()


def attempt(script):
    """Runs shell commands in the directory with values.yaml. The output includes the errors."""
    command = ["bash", "-e", "-o", "pipefail", "-c", script]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.run(command, cwd=LAB, text=True, check=False, timeout=1200, **pipes)


def run(script):
    result = attempt(script)
    assert result.returncode == 0, f"{script}\n{result.stdout}"
    return result.stdout.strip()


def block(section, index=0):
    """Returns a shell block of the page."""
    text = PAGE.partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    return textwrap.dedent(re.findall(r"^ *```sh\n(.*?)^ *```$", text, re.MULTILINE | re.DOTALL)[index])


def follow(script):
    print(textwrap.indent(script.rstrip(), "$ "), run(script), sep="\n", flush=True)


def get(name):
    return json.loads(run(f"kubectl get {name} --output=json"))


def secret(name, key):
    return base64.b64decode(get(f"secret/{name}")["data"][key]).decode()


def resolve(service):
    try:
        return socket.gethostbyname(f"{service}.{DOMAIN}")
    except socket.gaierror:
        return None


def node_of(pod):
    (node,) = (node for node in NODES if node.name == get(f"pod/{pod}")["spec"]["nodeName"])
    return node


def log(pod, container="postgres"):
    return attempt(f"kubectl logs {pod} --container={container}").stdout


def title(description):
    print(f"\n== {description} (at {time.monotonic() - START:.0f} s)", flush=True)


def link_chart():
    """Makes the chart available at the path that the page uses."""
    if not (LAB / "packaging").exists():
        (LAB / "packaging").symlink_to(ROOT / "packaging")


class Release:
    def __init__(self, tag, install=None, **values):
        """Installs the chart with the image `tag`, and creates the table `writes`. `install` replaces the commands."""
        title(f"Install the image {tag}")
        link_chart()
        ids = {"runAsUser": UID, "runAsGroup": 0, "fsGroup": UID}
        self.values = {"image": {"repository": programs.REPOSITORY, "tag": tag}, "podSecurityContext": ids}
        self.set(**values)
        follow(install or block("Install"))
        self.password = secret("main-app", "password")
        self.conninfo = f"host={secret('main-app', 'host')} user=app"
        # The rows that must exist, and the last number that a writer may have used.
        self.rows = set()
        self.last = 0
        self.wait_until_healthy()
        follow(block("Connect"))
        with self.session() as session:
            session.value("CREATE TABLE writes (id bigint PRIMARY KEY); SELECT 1")

    def set(self, **values):
        self.values |= values
        (LAB / "values.yaml").write_text(json.dumps(self.values))

    def upgrade(self, **values):
        self.set(**values)
        follow(block("Change settings or the image"))

    def uninstall(self):
        follow(block("Uninstall"))
        assert run("kubectl get pods,pvc,services --output=name") == ""

    def session(self, conninfo=None):
        return Session(conninfo or self.conninfo, self.password)

    def query(self, sql, conninfo=None):
        with self.session(conninfo) as session:
            return session.value(sql)

    def members(self):
        return [f"main-{number}" for number in range(self.values.get("replicas", 3))]

    def primary(self):
        return get("service/main-rw")["spec"].get("selector", {}).get(POD_NAME)

    def replicas(self):
        primary = self.primary()
        return [pod for pod in self.members() if pod != primary]

    def ctl(self, arguments):
        return run(f"kubectl exec main-0 -- surus ctl {arguments}")

    def is_healthy(self):
        """Returns whether every pod is ready and up to date, and the Services lead to the right pods."""
        objects = get("pods,statefulsets,services,endpointslices")["items"]
        named = {(item["kind"], item["metadata"]["name"]): item for item in objects}
        revision = named["StatefulSet", "main"]["status"].get("updateRevision")
        for name in self.members():
            pod = named.get(("Pod", name))
            if not pod or "deletionTimestamp" in pod["metadata"]:
                return False
            conditions = {item["type"]: item["status"] for item in pod["status"].get("conditions", [])}
            if conditions.get("Ready") != "True" or pod["metadata"]["labels"]["controller-revision-hash"] != revision:
                return False
        # The DNS server may have cached the address of an earlier Service.
        if any(resolve(name) != named["Service", name]["spec"]["clusterIP"] for name in ("main-rw", "main-ro")):
            return False
        behind = {"main-rw": [], "main-ro": [], "main-pods": []}
        for item in (item for item in objects if item["kind"] == "EndpointSlice"):
            pods = [endpoint["targetRef"]["name"] for endpoint in item["endpoints"] or []]
            behind[item["metadata"]["labels"]["kubernetes.io/service-name"]] += pods
        if len(behind["main-rw"]) != 1 or sorted(behind["main-rw"] + behind["main-ro"]) != self.members():
            return False
        conditions = f"leader={behind['main-rw'][0]} streaming={len(self.members()) - 1} no-pending-restart"
        return attempt(f"kubectl exec main-0 -- surus ctl wait {conditions} --timeout 0").returncode == 0

    def wait_until_healthy(self):
        wait_until("every member is in service", lambda: time.sleep(1) or self.is_healthy(), 400)

    @contextlib.contextmanager
    def writing(self, conninfo=None):
        """Runs a writer, which commits before and after the block. Records its rows."""
        writer = Writer(conninfo or self.conninfo, self.password, self.last + 1)
        writer.start()
        try:
            wait_for_commits(writer)
            writer.errors.clear()
            yield writer
            wait_for_commits(writer)
        finally:
            writer.is_stopping = True
        writer.join()
        self.rows |= writer.acknowledged.keys()
        self.last = next(writer.numbers)

    def stored_rows(self):
        return set(json.loads(self.query("SELECT to_json(ARRAY(SELECT id FROM writes))")))

    def check_rows(self):
        lost = sorted(self.rows - self.stored_rows())
        assert not lost, f"acknowledged rows are missing: {lost}"

    @contextlib.contextmanager
    def step(self, description):
        """Writes through the Service during the block. Afterwards, every pod must be ready and no row lost."""
        title(description)
        with self.writing() as writer:
            yield writer
            self.wait_until_healthy()
        self.check_rows()
        errors = sorted({error.rpartition(": ")[2].strip() for error in writer.errors})
        print(f"Longest write pause: {writer.longest_pause():.2f} s; errors: {errors}", flush=True)


def wait_for_commits(writer, count=10):
    goal = len(writer.acknowledged) + count
    wait_until("the writer commits", lambda: len(writer.acknowledged) >= goal)
