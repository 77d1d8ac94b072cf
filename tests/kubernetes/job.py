#!/usr/bin/env python3
"""Checks the decisions of upgrade.sh without a cluster. Shell functions replace the programs that it runs."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().parents[2] / "packaging/helm/scripts/upgrade.sh"
# STATES has a letter for each pod: ready, not ready, down, or cut off. The file `calls` records the changes.
FAKES = """
sleep() { SECONDS=$((SECONDS + 30)); }
timeout() {
    local pod=${5//[^0-9]/} metric
    case ${STATES:pod:1}$6 in
        d*) return 1 ;;
        c*) return 124 ;;
        r/readiness) echo 'HTTP/1.0 200 OK' ;;
        */readiness) echo 'HTTP/1.0 503 Service Unavailable' ;;
        *) for metric in $METRICS; do echo "$metric{scope=main} 1"; done ;;
    esac
}
surus() {
    [[ $STATES == *[rn]* ]] || return 1
    case $2 in
        show-config) cat stored ;;
        members) seq --format=main-%g 0 $((MEMBERS - 1)) ;;
        edit-config) cat >stored && echo "$2" >>calls ;;
        restart) echo "$2" >>calls ;;
        wait) echo "$3" >>calls ;;
    esac
}
"""


def run(phase: str, states: str, **variables: str) -> tuple[list[str], str]:
    """Returns the changes and the error. Without `states`, the release does not exist."""
    with tempfile.TemporaryDirectory() as directory:
        files = Path(directory)
        for name, text in (("calls", ""), ("stored", "old\n"), ("pods.sha256", "old")):
            (files / name).write_text(text)
        if states:
            (files / "surus.yml").write_text("".join(f"- main-{n}.main-pods.db:2380\n" for n in range(len(states))))
        defaults = {"CLUSTER": "main", "NAMESPACE": "db", "REPLICAS": "3", "CONFIG": "old", "PODS": "old"}
        world = {"FILES": directory, "STATES": states, "MEMBERS": "3", "METRICS": "surus_raft_quorum"}
        environment = os.environ | defaults | world | variables
        command = ["bash", "-c", FAKES + SCRIPT.read_text(), "upgrade.sh", phase]
        result = subprocess.run(command, cwd=files, env=environment, capture_output=True, text=True, check=False)
        return (files / "calls").read_text().split(), (result.stderr or "failed") if result.returncode else ""


class JobTest(unittest.TestCase):
    def test_absent_cluster_blocks_no_upgrade(self) -> None:
        for states in ("", "ddd", "ddn", "nnddd"):
            self.assertEqual(run("before", states, PODS="new", CONFIG="new", METRICS=""), ([], ""), states)

    def test_unreachable_cluster_is_not_absent(self) -> None:
        self.assertIn("could not check the cluster", run("before", "ccc", PODS="new")[1])

    def test_only_restart_needs_all_members(self) -> None:
        self.assertEqual(run("before", "rrr", CONFIG="new"), (["edit-config", "restart"], ""))
        self.assertEqual(run("before", "nrr", CONFIG="new"), (["edit-config"], ""))

    def test_working_pod_is_not_replaced_while_another_is_down(self) -> None:
        for states in ("rrr", "rrd", "rnd"):
            self.assertEqual(run("before", states, PODS="new")[1], "", states)
        for states, pods in (("drr", "main-0"), ("nrd", "main-0 main-2")):
            self.assertIn(f"`kubectl delete pod --namespace db {pods}`", run("before", states, PODS="new")[1])

    def test_work_in_progress_is_not_interrupted(self) -> None:
        for metric, message in (
            ("surus_replica_build_attempt", "being built"),
            ("surus_cutover_in_progress", "finish"),
        ):
            self.assertIn(message, run("before", "rrn", PODS="new", METRICS=f"surus_raft_quorum {metric}")[1])

    def test_only_removal_of_member_is_checked(self) -> None:
        self.assertEqual(run("before", "rrrdd", PODS="new"), (["edit-config"], ""))
        self.assertEqual(run("before", "rrrrd", MEMBERS="4"), (["may-stop=main-3", "edit-config"], ""))
        self.assertIn("one member at a time", run("before", "rrrrr", MEMBERS="5")[1])

    def test_second_job_completes_or_reports_remainder(self) -> None:
        pending = "surus_raft_quorum patroni_pending_restart"
        self.assertEqual(run("after", "rrd"), (["edit-config"], ""))
        self.assertEqual(run("after", "rrr", CONFIG="new"), (["edit-config", "restart"], ""))
        self.assertEqual(run("after", "rrr", METRICS=pending), (["edit-config", "restart"], ""))
        self.assertIn("not in service: main-2", run("after", "rrd", METRICS=pending)[1])
        self.assertIn("`kubectl delete pod --namespace db main-0 main-1 main-2`", run("after", "ddn", METRICS="")[1])


if __name__ == "__main__":
    unittest.main()
