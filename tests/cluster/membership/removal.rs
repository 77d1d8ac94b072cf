//! Tests removing a cluster: its state is removed and its PostgreSQL keeps running.
use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::admin::single_node::{leads, single_node_spec};
use crate::harness::cluster::{Cluster, wait_until};

/// Runs `surus ctl remove` with `answers` as input. Returns the exit code and the combined output.
fn remove(cluster: &Cluster, answers: &str) -> (Option<i32>, String) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_surus"))
        .args(["ctl", "-c"])
        .arg(cluster.nodes[0].config())
        .arg("remove")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the command starts");
    // Ignore write errors, because a command that refuses does not read its input.
    child.stdin.take().expect("a pipe").write_all(answers.as_bytes()).ok();
    let output = child.wait_with_output().expect("the command exits");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).into_owned())
}

/// Spec: CL-4, CL-5.
#[test]
fn cluster_removal_leaves_postgres_running() {
    let Some(mut cluster) = Cluster::start_all(single_node_spec(json!({}))) else { return };
    wait_until("a leader", 30, || leads(&cluster));
    let answers = "e2e\nYes I am aware\n";
    let (code, printed) = remove(&cluster, answers);
    assert!(code == Some(1) && printed.contains("Stop Surus on every node first"), "{printed}");
    assert!(leads(&cluster), "nothing has changed");

    assert_eq!(cluster.ctl(0, &["pause", "--wait"]).0, 0);
    let postmaster = cluster.nodes[0].postmaster();
    assert_eq!(cluster.nodes[0].stop(20), Some(0));
    let (code, printed) = remove(&cluster, "another\n");
    assert!(
        code == Some(1) && printed.contains("Cluster names specified do not match"),
        "{printed}"
    );
    assert!(cluster.nodes[0].state().join("log").exists());
    let (code, printed) = remove(&cluster, answers);
    assert!(
        code == Some(0) && printed.contains("unknown") && printed.contains("/removed-"),
        "{printed}"
    );
    assert!(!cluster.nodes[0].state().join("log").exists());

    cluster.start(0);
    wait_until("a new cluster to adopt the running server", 30, || leads(&cluster));
    assert!(postmaster.is_some() && cluster.nodes[0].postmaster() == postmaster);
}
