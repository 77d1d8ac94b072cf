//! Tests operator changes to votes and to the arbiter while the cluster accepts writes.
use crate::harness::cluster::{Cluster, Spec, wait_until};

#[track_caller]
fn wait_success(cluster: &Cluster, k: usize, args: &[&str]) {
    wait_output(cluster, k, args, (0, ""));
}

/// Retries until the command exits with `code` and prints `wanted`, as changes spread gradually.
#[track_caller]
fn wait_output(cluster: &Cluster, k: usize, args: &[&str], (code, wanted): (i32, &str)) {
    wait_until(&format!("{args:?} to print `{wanted}`"), 60, || {
        let (exit_code, output) = cluster.ctl(k, args);
        exit_code == code && output.contains(wanted)
    });
}

/// Spec: CON-11, CON-12, CON-17.
#[test]
fn operator_moves_votes_and_arbiter_under_load() {
    let Some(cluster) = Cluster::start_all(Spec::steady()) else { return };
    let leader = cluster.leader();
    let writers = cluster.writers();
    let (one, other) = (cluster.others(leader)[0], cluster.others(leader)[1]);
    let name = |k: usize| cluster.nodes[k].name.clone();
    wait_output(
        &cluster,
        leader,
        &["arbiter"],
        (
            0,
            "so that a single failure cannot take out both \
        roles",
        ),
    );
    for k in [one, other] {
        wait_output(&cluster, other, &["arbiter", "move", &name(k)], (0, "is the arbiter"));
    }
    let refused = (1, "is the leader, and its failure would take out both roles");
    wait_output(&cluster, one, &["arbiter", "move", &name(leader)], refused);

    wait_success(&cluster, leader, &["members", "demote", &name(one)]);
    wait_output(&cluster, leader, &["members"], (0, "2 voters"));
    wait_output(&cluster, leader, &["members"], (0, "learner, by order"));
    wait_success(&cluster, leader, &["members", "promote", &name(one)]);
    wait_output(&cluster, leader, &["members"], (0, "3 voters"));
    wait_until("the same state on all nodes", 60, || {
        let (code, check_output) = cluster.ctl(leader, &["members", "check"]);
        assert!(!check_output.contains("DIFFER"), "{check_output}");
        code == 0 && (0..3).all(|k| check_output.contains(&name(k)))
    });
    let write_log = writers.stop();
    assert_eq!((write_log.overlap_ms(), cluster.leader()), (0, leader));
}
