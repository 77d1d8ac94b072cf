#!/usr/bin/env python3
"""Checks the Helm chart without a cluster: `helm lint`, the rendered templates and the schema. Needs helm and PyYAML."""

import json
import shutil
import subprocess
import tempfile
import tomllib
import unittest
from pathlib import Path

import yaml

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "packaging/helm"
IMAGE = {"image": {"repository": "surus"}}
BACKUP = {"backup": {"enabled": True, "existingSecret": "s3"}}


def helm(*arguments, values, chart=CHART):
    # Neither command contacts a cluster.
    command = ["helm", *arguments, chart, "--namespace=db", "--values=-"]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)


def render(**values):
    """Returns the objects by `KIND/NAME`."""
    result = helm("template", "main", "--is-upgrade", values=IMAGE | values)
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
            ("main", {"backup": {"restore": True}}, "also set backup.enabled"),
            ("main", {"backup": {"restoreFrom": "/db/live"}}, "also set backup.enabled"),
            ("main", {"backup": {"enabled": True, "restoreFrom": "live"}}, "restoreFrom"),
            ("main", {"backup": {"enabled": True, "restoreFrom": "/db//main/"}}, "write to its source"),
            ("test", {"backup": {"enabled": True, "restoreFrom": "/a", "options": {"repo1-path": "/a"}}}, "its source"),
            ("main", {"podLabels": {"app.kubernetes.io/name": "shop"}}, "app.kubernetes.io/name"),
            ("main", {"image": {"repository": "surus", "tag": 10**17}}, "tag"),
        ]
        for release, values, message in cases:
            with self.subTest(release=release, values=values):
                result = helm("template", release, values=IMAGE | values)
                self.assertNotEqual(result.returncode, 0)
                self.assertIn(message, result.stderr)

    def test_pods_are_restricted(self):
        objects = render(podSecurityContext=None, **BACKUP)
        for owner in ("StatefulSet/main", "Job/main-upgrade", "Job/main-configure"):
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
        *rules, revisions = render(replicas=2)["Role/main"]["rules"]
        self.assertEqual((revisions["resources"], revisions["verbs"]), (["controllerrevisions"], ["get"]))
        self.assertEqual([rule["resourceNames"] for rule in rules], [["main-rw"], ["main-0", "main-1"], ["main"]])
        self.assertEqual([rule["verbs"] for rule in rules], [["get", "patch"], ["get", "patch", "delete"], ["get"]])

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
        self.assertTrue(all(render()[name]["immutable"] for name in generated), "a second apply changes the passwords")
        objects = render(passwords={"existingSecret": "a"}, database={"existingSecret": "b"})
        self.assertFalse(generated & objects.keys())
        volumes = pod(objects)["spec"]["volumes"]
        self.assertEqual([volume["secret"]["secretName"] for volume in volumes if "secret" in volume], ["a", "b"])

    def test_chart_is_an_optional_dependency(self):
        with tempfile.TemporaryDirectory() as parent:
            shutil.copytree(CHART, f"{parent}/charts/surus")
            dependency = {"name": "surus", "version": "*", "condition": "surus.enabled"}
            chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}
            Path(parent, "Chart.yaml").write_text(json.dumps(chart))
            for enabled in (True, False):
                result = helm("template", "shop", values={"surus": IMAGE | {"enabled": enabled}}, chart=parent)
                self.assertEqual((result.returncode, "StatefulSet" in result.stdout), (0, enabled), result.stderr)

    def test_numbers_and_booleans_keep_their_meaning(self):
        backup = {"enabled": True, "options": {"repo1-bundle": True, "buffer-size": 4194304}}
        objects = render(image={"repository": "surus", "tag": 20261230}, backup=backup)
        self.assertEqual(pod(objects)["spec"]["containers"][0]["image"], "surus:20261230")
        options = objects["ConfigMap/main"]["data"]["pgbackrest.conf"].splitlines()
        self.assertLessEqual({"repo1-bundle=y", "buffer-size=4194304"}, set(options))

    def test_removed_values_are_empty(self):
        """`helm upgrade --reuse-values` also omits the values that an earlier chart lacked."""
        defaults = yaml.safe_load((CHART / "values.yaml").read_text())
        optional = [key for key, value in defaults.items() if value in ({}, [])]
        objects = render(**dict.fromkeys([*optional, "tls", "services", "serviceAccount", "podMonitor"]))
        self.assertEqual(pod(objects), pod(render()))

    def test_rendered_jobs_need_no_object_and_are_renamed_by_changes(self):
        def jobs(**values):
            rendered = yaml.safe_load_all(helm("template", "x" * 52, values=IMAGE | values).stdout)
            return {item["metadata"]["name"]: item for item in rendered if item and item["kind"] == "Job"}

        first = jobs()
        self.assertEqual((len(first), first), (2, jobs()))
        self.assertFalse(first.keys() & jobs(config={"ttl": 20}).keys())
        for name, job in first.items():
            self.assertLessEqual(len(name), 63)
            spec = job["spec"]["template"]["spec"]
            self.assertNotIn("serviceAccountName", spec)
            self.assertTrue(all((it.get("secret") or it["configMap"])["optional"] for it in spec["volumes"]))

    def test_missing_rules_of_surus_are_added(self):
        local, rewind = "local all postgres peer", "host postgres rewinder all scram-sha-256"
        replication = "host replication replicator all scram-sha-256"
        defaults = node_file(render())["bootstrap"]["dcs"]["postgresql"]["pg_hba"]
        cases = [
            (defaults, []),
            (["host app app 10.0.0.0/8 md5"], [local, replication, rewind]),
            (["local all all peer", "hostnossl all all all reject", "hostssl all,replication all 10.0.0.0/8 md5"], []),
            (["local all all peer", "host replication all 127.0.0.1/32 md5", "host all all all md5"], [replication]),
            (["host all all all reject # closed", *defaults], [rewind]),
        ]
        for rules, added in cases:
            section = {"postgresql": {"pg_hba": rules, "pg_hba_primary": rules}}
            file = node_file(render(config=section, nodeConfig=section))
            for result in (file["postgresql"], file["bootstrap"]["dcs"]["postgresql"]):
                self.assertEqual([result["pg_hba"], result["pg_hba_primary"]], [added + rules] * 2)
        own = ["host app app all md5", "host all all all reject"]
        self.assertEqual(
            node_file(render(pgHba=own))["bootstrap"]["dcs"]["postgresql"]["pg_hba"], [rewind, *own, *defaults]
        )

    def test_backups_limit_age_of_wal_and_guard_creation(self):
        check = "bash /usr/local/lib/surus/backup.sh check"
        bootstrap = node_file(render(database={"name": ""}, **BACKUP))["bootstrap"]
        self.assertEqual(bootstrap["dcs"]["postgresql"]["parameters"]["archive_timeout"], 300)
        self.assertEqual((bootstrap["post_bootstrap"], bootstrap.get("method")), (f"{check} true", None))
        objects = render(
            backup={"enabled": True, "restore": True},
            database={"initSQL": "SELECT 1"},
            config={"postgresql": {"parameters": {"archive_timeout": 0}}},
            nodeConfig={"bootstrap": {"post_bootstrap": "own"}},
        )
        bootstrap = node_file(objects)["bootstrap"]
        self.assertEqual(bootstrap["dcs"]["postgresql"]["parameters"]["archive_timeout"], 0)
        self.assertEqual((bootstrap["post_bootstrap"], bootstrap["method"]), (f"{check} own", "pgbackrest"))
        self.assertNotIn("init.sql", objects["ConfigMap/main"]["data"])

    def test_only_bootstrap_of_clone_names_its_source(self):
        for restore in (False, True):
            backup = BACKUP["backup"] | {"restore": restore, "restoreFrom": "/db/live"}
            objects = render(backup=backup, database={"initSQL": "SELECT 1"})
            bootstrap, files = node_file(objects)["bootstrap"], objects["ConfigMap/main"]["data"]
            self.assertRegex(bootstrap[bootstrap["method"]]["command"], "backup.sh clone /db/live$")
            self.assertEqual(json.dumps(objects).count("/db/live"), 1)
            self.assertIn("repo1-path=/db/main", files["pgbackrest.conf"].splitlines())
            self.assertNotIn("init.sql", files)
            self.assertEqual(pod(objects), pod(render(**BACKUP)))

    def test_default_requests_yield_to_any_resources(self):
        self.assertTrue(all(it["resources"]["requests"] for it in pod(render(**BACKUP))["spec"]["containers"]))
        limits = {"limits": {"memory": "128Mi"}}
        containers = pod(render(resources=limits, sidecarResources=limits))["spec"]["containers"]
        self.assertEqual([it["resources"] for it in containers], [limits] * 2)

    def test_additions_reach_their_objects(self):
        notes, term = {"a": "b"}, {"topologyKey": "rack"}
        required = "requiredDuringSchedulingIgnoredDuringExecution"
        objects = render(
            commonLabels={"team": "shop"},
            podLabels={"mesh": "off"},
            services={"rw": {"type": "LoadBalancer", "annotations": notes}},
            serviceAccount={"annotations": notes},
            podMonitor={"enabled": True},
            extraContainers=[{"name": "exporter"}],
            initContainers=[{"name": "init"}],
            affinity={"nodeAffinity": notes, "podAntiAffinity": {required: [term]}},
            topologySpreadConstraints=[term],
        )
        self.assertEqual({it["metadata"]["labels"]["team"] for it in objects.values()}, {"shop"})
        self.assertEqual(pod(objects, "Job/main-upgrade")["metadata"]["labels"], {"team": "shop", "mesh": "off"})
        selector = objects["StatefulSet/main"]["spec"]["selector"]
        self.assertEqual(pod(objects)["metadata"]["labels"], selector["matchLabels"] | {"team": "shop", "mesh": "off"})
        self.assertEqual(objects["PodMonitor/main"]["spec"]["selector"], selector)
        self.assertEqual(
            [objects[f"Service/main-{it}"]["spec"].get("type") for it in ("rw", "ro")], ["LoadBalancer", None]
        )
        for name in ("Service/main-rw", "ServiceAccount/main"):
            self.assertEqual(objects[name]["metadata"]["annotations"], notes)
        spec = pod(objects)["spec"]
        self.assertEqual((spec["containers"][-1], spec["initContainers"]), ({"name": "exporter"}, [{"name": "init"}]))
        own = {"topologyKey": "kubernetes.io/hostname", "labelSelector": selector}
        self.assertEqual(spec["affinity"], {"nodeAffinity": notes, "podAntiAffinity": {required: [own, term]}})
        self.assertEqual(spec["topologySpreadConstraints"], [term | {"labelSelector": selector}])


if __name__ == "__main__":
    unittest.main()
