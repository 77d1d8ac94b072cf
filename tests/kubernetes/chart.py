#!/usr/bin/env python3
"""Checks the Helm chart without a cluster: `helm lint`, the rendered templates and the schema. Needs helm and PyYAML."""

import json
import subprocess
import tomllib
import unittest
from pathlib import Path

import yaml

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "packaging/helm"
IMAGE = {"image": {"repository": "surus"}}
BACKUP = {"backup": {"enabled": True, "existingSecret": "s3"}}


def helm(*arguments, values):
    # Neither command contacts a cluster.
    command = ["helm", *arguments, CHART, "--namespace=db", "--values=-"]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)


def render(**values):
    """Returns the objects by `KIND/NAME`."""
    result = helm("template", "main", values=IMAGE | values)
    assert result.returncode == 0, result.stderr
    objects = filter(None, yaml.safe_load_all(result.stdout))
    return {f"{item['kind']}/{item['metadata']['name']}": item for item in objects}


def pod(objects, owner="StatefulSet/main"):
    return objects[owner]["spec"]["template"]


def node_file(objects):
    return yaml.safe_load(objects["ConfigMap/main"]["data"]["surus.yml"])


class ChartTest(unittest.TestCase):
    def test_lint(self):
        for values in (IMAGE, IMAGE | BACKUP):
            result = helm("lint", "--strict", values=values)
            self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_version_is_that_of_surus(self):
        version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
        self.assertEqual((chart["version"], chart["appVersion"]), (version, version))

    def test_invalid_values_are_refused(self):
        cases = [
            ("main", {"replica": 3}, "replica"),
            ("main", {"backup": {"enable": True}}, "enable"),
            ("main", {"replicas": 0}, "replicas"),
            ("main", {"name": "x" * 53}, "name"),
            ("x" * 53, {}, "set the value `name`"),
            ("my.db", {}, "set the value `name`"),
            ("main", {"image": {"repository": ""}}, "set image.repository"),
            ("main", {"database": {"name": "a b"}}, "database"),
            ("main", {"database": {"owner": "postgres"}}, "choose another database.owner"),
            ("main", {"backup": {"options": {"repo1-path": "/a\n[main]"}}}, "repo1-path"),
        ]
        for release, values, message in cases:
            with self.subTest(release=release, values=values):
                result = helm("template", release, values=IMAGE | values)
                self.assertNotEqual(result.returncode, 0)
                self.assertIn(message, result.stderr)

    def test_pods_are_restricted(self):
        objects = render(podSecurityContext=None, **BACKUP)
        for owner in ("StatefulSet/main", "Job/main-upgrade"):
            spec = pod(objects, owner)["spec"]
            self.assertEqual(spec["securityContext"]["seccompProfile"], {"type": "RuntimeDefault"})
            self.assertTrue(spec["securityContext"]["runAsNonRoot"])
            self.assertNotIn("runAsUser", spec["securityContext"])
            for container in spec["containers"]:
                expected = {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True}
                self.assertEqual(container["securityContext"], expected | {"capabilities": {"drop": ["ALL"]}})
                self.assertNotIn("livenessProbe", container)
                mounted = {mount["name"] for mount in container["volumeMounts"]}
                self.assertLessEqual(mounted, {"data", *(volume["name"] for volume in spec["volumes"])})
                self.assertEqual("token" in mounted, container["name"] == "services")
            self.assertFalse(spec["automountServiceAccountToken"])

    def test_role_names_its_objects(self):
        rules = render(replicas=2)["Role/main"]["rules"]
        self.assertEqual([rule["resourceNames"] for rule in rules], [["main-rw"], ["main-0", "main-1"]])
        self.assertEqual([rule["verbs"] for rule in rules], [["get", "patch"]] * 2)

    def test_services_select_only_members(self):
        objects = render()
        self.assertNotIn("selector", objects["Service/main-rw"]["spec"])
        self.assertEqual(objects["Service/main-pods"]["spec"]["selector"], pod(objects)["metadata"]["labels"])
        self.assertNotIn("metadata", pod(objects, "Job/main-upgrade"))

    def test_node_file_lists_and_requires_all_partners(self):
        raft = node_file(render(clusterDomain="k8s.test", nodeConfig={"raft": {"voters_max": 3}}))["raft"]
        self.assertEqual(raft["partner_addrs"], [f"main-{n}.main-pods.db.svc.k8s.test:2380" for n in range(3)])
        self.assertEqual((raft["require_all_partners"], raft["dynamic_address"], raft["voters_max"]), (True, True, 3))

    def test_only_settings_of_running_member_replace_pods(self):
        default = pod(render())
        for values in ({"replicas": 4}, {"config": {"ttl": 20}}, {"nodeConfig": {"bootstrap": {"initdb": []}}}):
            self.assertEqual(pod(render(**values)), default, values)
        self.assertNotEqual(pod(render(nodeConfig={"log": {"level": "DEBUG"}})), default)

    def test_values_stay_text(self):
        parameters = {"log_line_prefix": "$(CLUSTER) $$ {{ x }} \"'\n#", "work_mem": 2097152}
        objects = render(config={"postgresql": {"parameters": parameters}})
        (container,) = pod(objects, "Job/main-upgrade")["spec"]["containers"]
        (text,) = (variable["value"] for variable in container["env"] if variable["name"] == "CONFIG")
        self.assertNotIn("$", text.replace("$$", ""), "Kubernetes would expand a variable")
        stored = node_file(objects)["bootstrap"]["dcs"]
        self.assertEqual(yaml.safe_load(text.replace("$$", "$")), stored)
        self.assertLessEqual(parameters.items(), stored["postgresql"]["parameters"].items())

    def test_existing_secrets_replace_generated_ones(self):
        generated = {name for name in render() if name.startswith("Secret/")}
        self.assertEqual(generated, {"Secret/main-passwords", "Secret/main-app"})
        objects = render(passwords={"existingSecret": "a"}, database={"existingSecret": "b"})
        self.assertFalse(generated & objects.keys())
        volumes = pod(objects)["spec"]["volumes"]
        self.assertEqual([volume["secret"]["secretName"] for volume in volumes if "secret" in volume], ["a", "b"])


if __name__ == "__main__":
    unittest.main()
