//! Upgrades all members of a cluster together, which must work from every release.
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::json;

use super::Release;
use super::fixture::{
    COUNT, CREATE, Kept, WITNESS, assert_stopped_node_is_read, scheduled_switchover, spec, stop,
    used_cluster,
};
use crate::harness::cluster::{Cluster, Node, wait_until};
use crate::harness::http;
use crate::release::{run, run_on, start_with_program, switch_to};

#[test]
fn stopped_cluster_starts_with_this_version() {
    upgrade_all_at_once(|cluster| stop(cluster, &[WITNESS, 2, 1, 0]));
}

#[test]
fn killed_cluster_starts_with_this_version() {
    upgrade_all_at_once(|cluster| {
        cluster.nodes.iter().for_each(|node| node.signal(rustix::process::Signal::KILL));
        cluster.nodes.iter_mut().for_each(Node::kill);
    });
}

fn upgrade_all_at_once(halt: impl FnOnce(&mut Cluster)) {
    let Some(release) = Release::from_environment() else { return };
    let Some(mut cluster) = used_cluster(&release) else { return };
    let (kept, scheduled) = (Kept::of(&cluster, 0), scheduled_switchover(&cluster.nodes[0]));
    assert_dump_is_usable(&cluster, &release, &["--json"]);
    assert_dump_is_usable(&cluster, &release, &["--json", "--all"]);
    halt(&mut cluster);
    assert_dump_is_usable(&cluster, &release, &["--json"]);
    [0, WITNESS].into_iter().for_each(|k| assert_stopped_node_is_read(&cluster, k, &release));

    start_with_program(&mut cluster, &Node::program(), &[0, 1, 2, WITNESS]);
    let leader = cluster.wait_settled(120);
    kept.assert_in(&cluster, leader);
    // Another member may be the first that can lead, which cancels the switchover away from n1.
    assert!(leader != 0 || scheduled_switchover(&cluster.nodes[0]) == scheduled);
    for node in &mut cluster.nodes {
        let entries = fs::read_dir(node.state()).expect("the state directory exists").flatten();
        let names: Vec<_> = entries.map(|entry| entry.file_name().display().to_string()).collect();
        assert!(node.is_running() && !names.concat().contains("damaged"), "{names:?}");
    }
    http::delete(&cluster.nodes[leader].rest(), "/switchover");
    switch_to(&cluster, (leader + 1) % 3);
}

/// Checks that `replay` and `what-if` still take the dump that the release prints.
fn assert_dump_is_usable(cluster: &Cluster, release: &Release, options: &[&str]) {
    let dump = run_on(cluster, 0, &release.program, "dump", options);
    assert_eq!(dump.code, Some(0), "{dump:?}");
    fs::write(cluster.root().join("dump.json"), dump.stdout).expect("written");
    // Exit code 1 of `replay` means that this version would decide some transition differently.
    let what_if = ["what-if", "--dump", "dump.json", "kill n1"];
    for (args, highest) in [(&["replay", "dump.json"][..], 1), (&what_if, 0)] {
        let check = |program: &Path| run(program, &cluster.root(), args);
        let now = check(&Node::program());
        let is_usable = now.code.is_some_and(|code| code <= highest);
        assert!(is_usable || check(&release.program).code != Some(0), "{options:?}: {now:?}");
    }
}

/// Waits until two members stream from a standby leader, and returns it.
fn standby_leader(cluster: &Cluster) -> usize {
    let leads = |k: &usize| {
        http::get(&cluster.nodes[*k].rest(), "/standby-leader").is_some_and(|it| it.0 == 200)
            && cluster.streaming_from(*k).len() == 2
            && cluster.nodes.iter().all(|node| node.sql(COUNT).is_some())
    };
    let mut leader = None;
    wait_until("the standby cluster", 120, || {
        leader = (0..3).find(leads);
        leader.is_some()
    });
    leader.expect("a leader was found")
}

/// The other site may name the standby leader in `synchronous_standby_names`.
#[test]
fn standby_cluster_keeps_following_under_the_same_name() {
    let Some(release) = Release::from_environment() else { return };
    let slots = json!({"bootstrap": {"dcs": {"slots": {"site_b": {"type": "physical"}}}}});
    let Some(mut remote) = Cluster::plan(spec(1, slots)) else { return };
    start_with_program(&mut remote, &release.program, &[0]);
    remote.wait_settled(120);
    let source = &remote.nodes[0];
    source.column(CREATE).expect("the table is created");
    let section =
        json!({"host": "127.0.0.1", "port": source.at.postgresql, "primary_slot_name": "site_b"});
    let file = json!({"scope": "site-b", "bootstrap": {"dcs": {"standby_cluster": section}}});
    let Some(mut cluster) = Cluster::plan(spec(3, file)) else { return };
    let name_at_source = |cluster: &Cluster, leader: usize| {
        let query = "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'";
        wait_until("the standby leader to stream", 60, || source.sql(query).is_some());
        source.sql(query).map(|name| name.replace(&cluster.nodes[leader].name, "NAME"))
    };
    start_with_program(&mut cluster, &release.program, &[0, 1, 2]);
    let leader = standby_leader(&cluster);
    let (kept, name) = (Kept::of(&cluster, leader), name_at_source(&cluster, leader));
    let order = [cluster.others(leader), vec![leader]].concat();
    stop(&mut cluster, &order);

    start_with_program(&mut cluster, &Node::program(), &[0, 1, 2]);
    let leader = standby_leader(&cluster);
    kept.assert_in(&cluster, leader);
    source.sql("INSERT INTO past VALUES (0)");
    let has_row = |node: &Node| node.sql(COUNT).as_deref() == Some("1001");
    wait_until("the new row", 60, || cluster.nodes.iter().all(has_row));
    assert_eq!(name_at_source(&cluster, leader), name);
}

#[test]
fn interrupted_replica_build_is_finished() {
    let Some(release) = Release::from_environment() else { return };
    let Some(mut cluster) = Cluster::plan(spec(3, json!({}))) else { return };
    let rate = |rate: &str| json!({"postgresql": {"basebackup": {"max-rate": rate}}});
    cluster.edit(2, &rate("1M"));
    start_with_program(&mut cluster, &release.program, &[0, 1]);
    let leader = cluster.wait_settled(120);
    cluster.nodes[leader].column(CREATE).expect("the table is created");
    start_with_program(&mut cluster, &release.program, &[2]);
    let progress = "SELECT 1 FROM pg_stat_progress_basebackup WHERE backup_streamed > 1000000";
    wait_until("the copy", 60, || (0..2).any(|k| cluster.nodes[k].sql(progress).is_some()));
    cluster.nodes[2].kill();
    stop(&mut cluster, &[1 - leader, leader]);

    cluster.edit(2, &rate("1000M"));
    start_with_program(&mut cluster, &Node::program(), &[0, 1, 2]);
    cluster.wait_settled(120);
    wait_until("the rows", 60, || cluster.nodes[2].sql(COUNT).as_deref() == Some("1000"));
}

/// The operator upgrades one replica, reads the remedy in its log, and follows it.
/// Spec: CON-20.
#[test]
fn running_members_of_old_release_are_refused_until_all_are_upgraded() {
    const REMEDY: &str = "upgrade every member to 0.10.0 first, or stop all members";
    let release = Release::from_environment().filter(|release| release.precedes("0.10.0"));
    let Some(release) = release else { return };
    let Some(mut cluster) = Cluster::plan(spec(3, json!({}))) else { return };
    start_with_program(&mut cluster, &release.program, &[0, 1, 2]);
    let leader = cluster.wait_settled(120);
    cluster.nodes[leader].column(CREATE).expect("the table is created");
    let (upgraded, old) = (cluster.others(leader)[0], cluster.others(leader)[1]);
    stop(&mut cluster, &[upgraded]);
    start_with_program(&mut cluster, &Node::program(), &[upgraded]);
    let node = &cluster.nodes[upgraded];
    wait_until("the refusal", 60, || node.log_count(REMEDY) > 0);
    let lease_end = Instant::now() + Duration::from_secs(10);
    wait_until("a lease without a majority", 60, || {
        Instant::now() > lease_end && node.dump().is_some_and(|it| it["verdict"]["quorum"] == false)
    });
    assert!(node.log_count(REMEDY) <= 8, "the refusal floods the log");
    cluster.nodes[leader].column("INSERT INTO past VALUES (0)").expect("the old cluster writes");

    cluster.nodes[upgraded].kill();
    stop(&mut cluster, &[old, leader]);
    start_with_program(&mut cluster, &Node::program(), &[0, 1, 2]);
    cluster.wait_settled(120);
    let has_rows = |node: &Node| node.sql(COUNT).as_deref() == Some("1001");
    wait_until("the rows", 60, || cluster.nodes.iter().all(has_rows));
}
