//! Tests the permanent loss of a node. The documented procedure must restore a cluster that
//! tolerates the next failure.
use std::fs;

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;

fn members(cluster: &Cluster, k: usize) -> Value {
    http::get_json(&cluster.nodes[k].rest(), "/members").unwrap_or_default()
}

/// Spec: CL-6, CON-1, CON-5, CON-6, SEC-36.
/// n3 is lost permanently, n4 joins, n3 is removed, and n2 dies. The primary keeps running.
#[test]
fn cluster_tolerates_next_failure_after_replacing_lost_node() {
    let login = json!({"restapi": {"authentication": {"username": "op", "password": "op-geheim"}}});
    let spec = Spec { nodes: 4, ttl_s: 2, file: login, ..Spec::default() };
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    let initial_members: Vec<String> = (0..3).map(|k| raft_addr(&cluster, k)).collect();
    for k in 0..3 {
        let partners: Vec<&String> =
            initial_members.iter().filter(|a| **a != raft_addr(&cluster, k)).collect();
        cluster.edit(k, &json!({"raft": {"partner_addrs": partners}}));
        cluster.start(k);
    }
    let leader = cluster.wait_settled(60);
    cluster.make_table();
    let (second, lost) = (cluster.others(leader)[0], cluster.others(leader)[1]);
    let lost_name = cluster.nodes[lost].name.clone();
    let (code, output) = cluster.ctl(leader, &["members", "remove", &lost_name, "--force"]);
    assert!(code == 1 && output.contains("is still responding: stop its daemon first"), "{output}");
    cluster.nodes[lost].kill();
    cluster.start(3);
    wait_until("the new node to vote", 60, || members(&cluster, leader)["voters"] == 4);
    wait_until("the dead voter to be reported", 20, || {
        members(&cluster, leader)["dead"] == json!([lost_name])
    });
    let output = cluster.ctl(leader, &["members"]).1;
    let wanted = format!(
        "4 voters, majority 3: you cannot lose another voter; {lost_name} is unreachable but"
    );
    assert!(output.contains(&wanted), "{output}");
    let listed = cluster.ctl(leader, &["list"]).1;
    assert!(listed.contains(&wanted), "{listed}");
    assert!(cluster.surus(&["dump", "-c"], leader).1.contains(&wanted));
    let path = format!("/members/{lost_name}");
    let denied = http::delete(&cluster.nodes[leader].rest(), &path);
    assert_eq!(denied.map(|(code, _)| code), Some(401));
    let (code, output) = cluster.ctl(leader, &["members", "remove", &lost_name, "--force"]);
    assert_eq!(code, 0, "{output}");
    assert!(output.contains("3 voters, majority 2: you can lose 1 more"), "{output}");
    let own = rustix::process::geteuid().as_raw();
    let audit_line = format!("DELETE {path} by uid {own} from ctl.sock: 200");
    assert_eq!(
        cluster.nodes[leader].log_count(&audit_line),
        1,
        "the log file names the user who removed the member, not the rejected client"
    );
    wait_until("another member to list the events", 10, || {
        let event_list = cluster.ctl(second, &["events", "--since", "1h", "-f", "tsv"]).1;
        let is_dated = |what: &str| {
            event_list.lines().any(|line| line.starts_with("20") && line.contains(what))
        };
        is_dated(&format!(
            "DELETE {path}\tuid {own}\tctl.sock\t{}\t200",
            cluster.nodes[leader].name
        )) && is_dated("\tn4 is a member\t")
            && is_dated(&format!("\t{lost_name} is no longer a member\t"))
    });
    let (code, output) = cluster.ctl(leader, &["members", "remove", &lost_name, "--if-exists"]);
    assert_eq!(code, 0, "{output}");
    cluster.nodes[second].kill();
    let writers = cluster.writers();
    wait_until("writes after the second loss", 20, || writers.acked().len() > 200);
    std::thread::sleep(std::time::Duration::from_secs(5));
    assert_eq!(cluster.writable(), Some(leader), "the primary keeps running");
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0);
    rejoin_as_documented(&mut cluster, lost, leader);
}

/// Restarts the removed node with its old state. Both sides must log a remedy that lets it rejoin.
fn rejoin_as_documented(cluster: &mut Cluster, lost: usize, leader: usize) {
    cluster.start(lost);
    let message = "was removed from the cluster: stop its daemon, run `surus rejoin`";
    wait_until("the message on the removed node", 20, || {
        cluster.nodes[lost].log_count(message) > 0
    });
    wait_until("the message on the leader", 20, || cluster.nodes[leader].log_count(message) > 0);
    let (_, findings) = http::get(&cluster.nodes[lost].rest(), "/doctor").expect("a response");
    assert!(findings.contains(message) && findings.contains("what its message says"), "{findings}");
    cluster.nodes[lost].kill();
    fs::rename(cluster.nodes[lost].state(), cluster.nodes[lost].dir.join("raft.old"))
        .expect("moved");
    cluster.start(lost);
    wait_until("the node to stream and vote", 60, || {
        let votes = members(cluster, leader);
        cluster.streaming_from(leader).contains(&lost) && votes["voters"] == 4
    });
}

fn raft_addr(cluster: &Cluster, k: usize) -> String {
    let at = cluster.address(k);
    format!("{}:{}", at.host, at.raft)
}

/// P3. The advice depends on the peers' responses. Following it on two of three nodes must not form
/// a second cluster: the third, which still has the full state, is recovered, and the two join it.
#[test]
fn moving_state_aside_on_two_of_three_forms_no_second_cluster() {
    let Some(mut cluster) = Cluster::start_all(Spec { ttl_s: 2, ..Spec::default() }) else {
        return;
    };
    let leader = cluster.leader();
    let identity = cluster.system_identifier(leader);
    let (one, two) = (cluster.others(leader)[0], cluster.others(leader)[1]);
    cluster.nodes[leader]
        .column("INSERT INTO acked VALUES (1, 0)")
        .expect("the leader accepts writes");
    cluster.nodes[one].kill();
    fs::remove_file(cluster.nodes[one].state().join("log/acknowledged"))
        .expect("the count file exists");
    cluster.start(one);
    assert_eq!(cluster.nodes[one].wait_exit(30), Some(1));
    // The nodes share one address, and this node's configuration lacks the others' REST ports.
    assert!(cluster.nodes[one].log_count("no other node responds at http://127.0.0.1") > 0);
    [leader, two].into_iter().for_each(|k| cluster.nodes[k].kill());
    cluster.start(one);
    assert_eq!(cluster.nodes[one].wait_exit(60), Some(1));
    assert!(cluster.nodes[one].log_count("no other node responds at http://127.0.0.1") > 1);
    let formed_count =
        |cluster: &Cluster, k: usize| cluster.nodes[k].log_count("formed the Raft cluster");
    let before = [formed_count(&cluster, one), formed_count(&cluster, two)];
    for k in [one, two] {
        let aside = cluster.nodes[k].dir.join("raft.old");
        fs::rename(cluster.nodes[k].state(), aside).expect("moved");
        cluster.start(k);
    }
    let message = "could not form the Raft cluster; waiting for";
    wait_until("the message", 30, || {
        [one, two].iter().any(|k| cluster.nodes[*k].log_count(message) > 0)
    });
    std::thread::sleep(std::time::Duration::from_secs(6));
    assert_eq!(
        [formed_count(&cluster, one), formed_count(&cluster, two)],
        before,
        "a second cluster was formed"
    );
    let (code, output) = cluster.surus(&["recover", "--yes", "-c"], leader);
    assert_eq!(code, 0, "{output}");
    cluster.start(leader);
    let leads = cluster.wait_settled(90);
    assert_eq!(cluster.system_identifier(leads), identity);
    assert_eq!(cluster.stored(one).len(), 1);
}

/// P3. Two of three nodes are recreated with a different password. The third is reachable, rejects
/// both, and may hold the cluster, as it does here. The two must not form a cluster although they
/// are a majority of the configured nodes.
#[test]
fn two_nodes_rejected_by_third_form_no_second_cluster() {
    let Some(mut cluster) = Cluster::start_all(Spec { ttl_s: 2, ..Spec::default() }) else {
        return;
    };
    let leader = cluster.leader();
    let recreated = cluster.others(leader);
    let formed_count = |cluster: &Cluster| {
        recreated
            .iter()
            .map(|k| cluster.nodes[*k].log_count("formed the Raft cluster"))
            .sum::<usize>()
    };
    let before = formed_count(&cluster);
    recreated.iter().for_each(|k| cluster.nodes[*k].kill());
    for k in recreated.iter().copied() {
        fs::remove_dir_all(cluster.nodes[k].state()).expect("the state directory exists");
        cluster.nodes[k].wipe_data();
        cluster.edit(k, &json!({"raft": {"password": "another word, on these two"}}));
        cluster.start(k);
    }
    let third = raft_addr(&cluster, leader);
    let message = format!("waiting for {third}, which responds and may belong to a cluster");
    wait_until("the message", 60, || {
        recreated.iter().all(|k| cluster.nodes[*k].log_count(&message) > 0)
    });
    std::thread::sleep(std::time::Duration::from_secs(6));
    assert_eq!(formed_count(&cluster), before, "a second cluster was formed");
}

/// P3. Two nodes with empty disks have no evidence of the unreachable third's cluster.
#[test]
fn second_cluster_is_prevented_by_required_partners_or_else_reported() {
    let Some(mut cluster) = Cluster::start_all(Spec { ttl_s: 2, ..Spec::default() }) else {
        return;
    };
    let leader = cluster.leader();
    let (emptied, identity) = (cluster.others(leader), cluster.system_identifier(leader));
    cluster.numbers().into_iter().for_each(|k| cluster.nodes[k].kill());
    for k in emptied.iter().copied() {
        fs::remove_dir_all(cluster.nodes[k].state()).expect("the state directory exists");
        cluster.nodes[k].wipe_data();
        cluster.edit(k, &json!({"raft": {"require_all_partners": null}}));
        cluster.start(k);
    }
    wait_until("the message", 60, || {
        emptied.iter().all(|k| cluster.nodes[*k].log_count("all partners to respond") > 0)
    });
    std::thread::sleep(std::time::Duration::from_secs(6));
    assert!(emptied.iter().all(|k| !cluster.nodes[*k].data().join("PG_VERSION").exists()));

    for k in emptied.iter().copied() {
        cluster.nodes[k].kill();
        cluster.edit(k, &json!({"raft": {"require_all_partners": false}}));
        cluster.start(k);
    }
    assert_ne!(cluster.system_identifier(cluster.wait_writable(90)), identity);
    cluster.start(leader);
    let is_reported = |k: usize| {
        let (_, body) = http::get(&cluster.nodes[k].rest(), "/doctor").unwrap_or_default();
        let body: Value = serde_json::from_str(&body).unwrap_or_default();
        let mut findings = body["findings"].as_array().into_iter().flatten();
        findings.any(|it| it["id"] == "other_cluster" && it["severity"] == "critical")
    };
    wait_until("the finding in both clusters", 60, || {
        cluster.numbers().into_iter().all(is_reported)
    });
}
