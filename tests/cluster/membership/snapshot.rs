//! Tests `surus snapshot`: after every Raft directory is lost, the cluster continues from the saved
//! state.
use std::process::Command;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;

fn snapshot(cluster: &Cluster, k: usize, task: &str, more: &[&str]) -> (bool, String) {
    let file = cluster.nodes[0].state().with_file_name("saved.json");
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(["snapshot", task]).arg(file);
    if task != "show" {
        command.arg("-c").arg(cluster.nodes[k].config());
    }
    let output =
        command.args(more).stdin(std::process::Stdio::null()).output().expect("the command runs");
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&text).into_owned())
}

/// Spec: CON-14.
#[test]
fn cluster_is_restored_from_snapshot_after_losing_all_raft_state() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let first = cluster.leader();
    let sysid = cluster.system_identifier(first).expect("the leader responds");
    let others = cluster.others(first);
    cluster.nodes[first].column("CREATE TABLE kept AS SELECT 1 AS one").expect("written");
    wait_until("the row on all nodes", 30, || {
        others.iter().all(|k| cluster.nodes[*k].sql("SELECT one FROM kept").as_deref() == Some("1"))
    });
    assert_eq!(
        cluster.ctl(first, &["edit-config", "-s", "maximum_lag_on_failover=4711", "--force"]).0,
        0
    );
    let config = || http::get_json(&cluster.nodes[others[0]].rest(), "/config");
    wait_until("the change on the replica", 20, || {
        config().is_some_and(|config| config["maximum_lag_on_failover"] == 4711)
    });
    let (done, text) = snapshot(&cluster, others[0], "save", &[]);
    assert!(done, "{text}");
    let (done, text) = snapshot(&cluster, first, "show", &[]);
    assert!(
        done && text.contains("maximum_lag_on_failover: 4711") && text.contains(&sysid),
        "{text}"
    );
    let (done, text) = snapshot(&cluster, first, "restore", &["--yes"]);
    assert!(
        !done
            && text.contains(
                "stop Surus on this node and move that directory \
        aside"
            ),
        "{text}"
    );
    wait_until("the daily snapshot on every node", 30, || {
        let mut backup_dirs = cluster.nodes.iter().map(|node| node.state().join("backup"));
        backup_dirs.all(|dir| std::fs::read_dir(dir).is_ok_and(|files| files.count() > 0))
    });

    cluster.nodes.iter_mut().for_each(|node| node.kill());
    // One node keeps its Raft directory. It belongs to the old cluster and must not take part in
    // the new one.
    for k in [first, others[0]] {
        std::fs::remove_dir_all(cluster.nodes[k].state()).expect("the node's daemon has exited");
    }
    cluster.start(others[1]);
    wait_until("the remaining node of the old cluster", 30, || {
        cluster.nodes[others[1]].dump().is_some()
    });
    let (done, text) = snapshot(&cluster, first, "restore", &["--yes"]);
    assert!(!done && text.contains("is responding; stop Surus on every node"), "{text}");
    cluster.nodes[others[1]].kill();
    let (done, text) = snapshot(&cluster, first, "restore", &[]);
    assert!(!done && text.contains("Aborted"), "there is no input to confirm the prompt: {text}");
    let (done, text) = snapshot(&cluster, first, "restore", &["--yes"]);
    assert!(done, "{text}");
    cluster.chown_to_daemon_user(&cluster.nodes[first].state());
    cluster.start(first);
    assert_eq!(cluster.wait_writable(60), first);
    assert_eq!(cluster.nodes[first].sql("SELECT one FROM kept").as_deref(), Some("1"));
    assert_eq!(cluster.system_identifier(first), Some(sysid));
    assert!(cluster.ctl(first, &["show-config"]).1.contains("maximum_lag_on_failover: 4711"));
    cluster.start(others[1]);
    assert!(cluster.nodes[others[1]].wait_exit(60).is_some(), "a node of the old cluster exits");
    assert!(cluster.nodes[others[1]].log_count("was excluded by") > 0);
    cluster.start(others[0]);
    wait_until("the next member to vote", 60, || {
        let dump = cluster.nodes[first].dump().unwrap_or_default();
        dump["raft"]["voters"].as_array().is_some_and(|voters| voters.len() == 2)
    });
    let kept = || cluster.nodes[others[0]].sql("SELECT one FROM kept");
    wait_until("the rows on the new member", 60, || kept().as_deref() == Some("1"));
    assert_eq!(cluster.leader(), first);
}

/// The other nodes were presumed lost, but they form a quorum with a separate leader.
/// Spec: CON-14.
#[test]
fn old_quorum_exits_on_contact_with_restored_cluster() {
    // After all nodes have crashed, this timeout limits the wait for the former primary.
    let file = serde_json::json!({"bootstrap": {"dcs": {"primary_start_timeout": 10}}});
    let Some(mut cluster) = Cluster::start_all(Spec { file, ..Spec::default() }) else { return };
    let first = cluster.leader();
    let others = cluster.others(first);
    let (done, text) = snapshot(&cluster, others[0], "save", &[]);
    assert!(done, "{text}");
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    std::fs::remove_dir_all(cluster.nodes[first].state()).expect("the node's daemon has exited");
    let (done, text) = snapshot(&cluster, first, "restore", &["--yes"]);
    assert!(done, "{text}");
    cluster.chown_to_daemon_user(&cluster.nodes[first].state());
    others.iter().for_each(|k| cluster.start(*k));
    assert!(others.contains(&cluster.wait_writable(60)));
    cluster.start(first);
    for k in others {
        assert!(cluster.nodes[k].wait_exit(60).is_some(), "a node of the old cluster exits");
        assert!(cluster.nodes[k].log_count("was excluded by") > 0);
    }
    wait_until("only the restored cluster to accept writes", 60, || {
        cluster.writable() == Some(first)
    });
}
