//! Tests joining a running cluster with a token instead of the shared password.
use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};

/// Spec: SEC-12, SEC-14.
#[test]
fn single_use_token_admits_only_one_node() {
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 4, ..Spec::default() }) else { return };
    let raft = |k: usize| format!("127.0.0.1:{}", cluster.nodes[k].at.raft);
    for k in 0..2 {
        cluster.edit(k, &json!({"raft": {"partner_addrs": [raft(1 - k)]}}));
    }
    (0..2).for_each(|k| cluster.start(k));
    let leader = cluster.wait_settled(60);
    let (code, output) = cluster.ctl(leader, &["token", "new", "--role", "voter"]);
    let token = output.lines().find(|line| line.starts_with("surus1."));
    let token = token.unwrap_or_else(|| panic!("{code}: {output}")).to_owned();
    let by_token = json!({"raft": {"partner_addrs": null, "password": null, "token": token}});
    (2..4).for_each(|k| cluster.edit(k, &by_token));

    cluster.start(2);
    cluster.wait_settled(60);
    let (_, output) = cluster.ctl(leader, &["token", "list", "-f", "json"]);
    assert!(output.contains("\"uses_left\": 0") && !output.contains(&token), "{output}");
    let secret = token.split('.').nth(1).expect("the second part");
    for k in 0..3 {
        let dumped = cluster.surus(&["dump", "--json", "-c"], k).1;
        assert!(
            dumped.contains("cluster_id") && !dumped.contains(secret),
            "the dump of n{k} contains the token's secret"
        );
        assert_eq!(
            cluster.nodes[k].log_count(secret),
            0,
            "the log file of n{k} contains the token's secret"
        );
    }
    cluster.start(3);
    wait_until("the refusal", 20, || cluster.nodes[3].log_count("was already used") > 0);
    let name = cluster.nodes[3].name.clone();
    assert!(!cluster.ctl(leader, &["members"]).1.contains(&name), "the second node was admitted");
    cluster.nodes[3].kill();

    // Members authenticate each other by their keys, regardless of their configuration files.
    cluster.nodes[2].kill();
    cluster.start(2);
    cluster.wait_settled(40);
    let votes = || cluster.ctl(2, &["members"]).1.contains("3 voters, majority 2");
    wait_until("the new node to become a voter", 30, votes);
}

/// The new node's configuration needs only the token that `members add` prints. The node gets a
/// vote only when it replaces a lost member.
/// Spec: CON-8, CON-9.
#[test]
fn added_learner_replaces_lost_voter() {
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 4, ..Spec::default() }) else { return };
    let raft = |k: usize| format!("127.0.0.1:{}", cluster.nodes[k].at.raft);
    let initial_members: Vec<String> = (0..3).map(raft).collect();
    for k in 0..3 {
        let partners: Vec<&String> =
            initial_members.iter().filter(|addr| **addr != initial_members[k]).collect();
        cluster.edit(k, &json!({"raft": {"partner_addrs": partners}}));
        cluster.start(k);
    }
    let leader = cluster.wait_settled(60);
    let (code, output) = cluster.ctl(leader, &["members", "add", "--learner"]);
    let token = output.lines().find_map(|line| line.trim().strip_prefix("token: "));
    let token = token.unwrap_or_else(|| panic!("{code}: {output}"));
    let by_token = json!({"raft": {"partner_addrs": null, "password": null, "token": token}});
    cluster.edit(3, &by_token);
    cluster.start(3);
    cluster.wait_settled(60);
    let member_list = |cluster: &Cluster| cluster.ctl(leader, &["members"]).1;
    wait_until("a learner and three voters", 30, || {
        let output = member_list(&cluster);
        output.contains("learner, by order") && output.contains("3 voters")
    });

    let lost = cluster.others(leader)[0];
    cluster.nodes[lost].kill();
    let (lost, new) = (cluster.nodes[lost].name.clone(), cluster.nodes[3].name.clone());
    let replace_args = ["members", "replace", &lost, "--with", &new, "--force"];
    wait_until("the lost member to be reported as unreachable", 60, || {
        cluster.ctl(leader, &replace_args).0 == 0
    });
    wait_until("three voters without the lost member", 30, || {
        let output = member_list(&cluster);
        let is_gone = !output.contains(&lost) && !output.contains("by order");
        is_gone && output.contains("3 voters, majority 2: you can lose 1 more")
    });
}
