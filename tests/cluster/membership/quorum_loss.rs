//! Tests `surus recover` after the permanent loss of a quorum, with real daemons.
use std::process::Command;

use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};

fn recover(cluster: &Cluster, k: usize, args: &[&str]) -> (bool, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_surus"))
        .args(["recover", "-c"])
        .arg(cluster.nodes[k].config())
        .args(args)
        .stdin(std::process::Stdio::null())
        .output()
        .expect("the command runs");
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&text).into_owned())
}

fn dump_of_stopped(cluster: &Cluster, k: usize) -> serde_json::Value {
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(["dump", "-f", "json", "-c"]).arg(cluster.nodes[k].config());
    let output = command.output().expect("the command runs");
    serde_json::from_slice(&output.stdout).expect("the dump is JSON")
}

#[test]
fn recover_restores_cluster_after_losing_two_of_three() {
    let Some(mut cluster) =
        Cluster::start_all(Spec { ttl_s: 3, ..Spec::default() }.in_default_mode())
    else {
        return;
    };
    let lost = cluster.leader();
    let [survivor, other] = cluster.others(lost)[..] else { panic!("three nodes") };
    let sysid = cluster.system_identifier(lost);
    cluster.nodes[lost].column("CREATE TABLE kept AS SELECT 1 AS one").expect("written");
    wait_until("the row on the survivor", 10, || {
        cluster.nodes[survivor].sql("SELECT one FROM kept").as_deref() == Some("1")
    });
    cluster.nodes[lost].kill();
    cluster.nodes[other].kill();

    let (done, text) = recover(&cluster, survivor, &["--plan"]);
    assert!(done && text.contains("0 becomes 1") && text.contains("daemon is running"), "{text}");
    let (done, text) = recover(&cluster, survivor, &["--yes"]);
    assert!(!done && text.contains("stop it first"), "{text}");
    cluster.nodes[survivor].kill_daemon();
    let stopped = dump_of_stopped(&cluster, survivor);
    let known = &stopped["cluster"]["initialize"]["Done"]["system_identifier"];
    assert_eq!(*known, json!(sysid), "the dump includes the entries after the last snapshot");
    let (done, text) = recover(&cluster, survivor, &[]);
    assert!(!done && text.contains("Aborted"), "there is no input to confirm the prompt: {text}");
    let (done, text) = recover(&cluster, survivor, &["--yes"]);
    assert!(done && text.contains("0 becomes 1"), "{text}");
    cluster.start(survivor);
    assert_eq!(cluster.wait_writable(30), survivor);
    assert_eq!(cluster.nodes[survivor].sql("SELECT one FROM kept").as_deref(), Some("1"));
    assert_eq!(cluster.system_identifier(survivor), sysid);

    // The nodes that kept their Raft directories would form a separate quorum. Both must exit and
    // log the remedy.
    cluster.start(lost);
    cluster.start(other);
    for k in [lost, other] {
        assert!(cluster.nodes[k].wait_exit(20).is_some_and(|code| code != 0));
        assert!(cluster.nodes[k].log_count("this node was excluded by `surus recover`") > 0);
    }
    assert!(cluster.nodes[survivor].log_count("the peer was excluded by `surus recover`") > 0);
    assert_eq!(cluster.leader(), survivor);
    for k in [lost, other] {
        std::fs::remove_dir_all(cluster.nodes[k].state())
            .expect("no process is using the directory");
        cluster.start(k);
    }
    assert_eq!(cluster.wait_settled(60), survivor);
    wait_until("three voters of the new epoch", 20, || {
        let dump = cluster.nodes[survivor].dump().unwrap_or_default();
        dump["raft"]["voters"].as_array().is_some_and(|voters| voters.len() == 3)
    });
    assert_eq!(cluster.nodes[other].sql("SELECT one FROM kept").as_deref(), Some("1"));

    // The new quorum is real: it works without the recovered node.
    cluster.nodes[survivor].kill();
    let next = cluster.wait_writable(30);
    assert_ne!(next, survivor);
}
