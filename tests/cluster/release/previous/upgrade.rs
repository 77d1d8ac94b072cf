//! Upgrades clusters of an earlier release in every way that an operator or a crash can.
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};

use super::Release;
use crate::failover::suspension::{is_suspended, session, signal_others};
use crate::harness::cluster::{Cluster, Node, Spec, wait_until};
use crate::harness::http;
use crate::prerequisite::{has_ptrace, has_root};
use crate::release::{run, run_on, start_with_program, switch_to};

const WITNESS: usize = 3;
const CREATE: &str = "CREATE TABLE past AS SELECT generate_series(1, 1000) n";
const COUNT: &str = "SELECT count(*) FROM past";
const KEPT_SLOT: &str = "SELECT slot_name FROM pg_replication_slots WHERE slot_name = 'kept'";

/// A lease that is short enough for a failover, and that a busy machine keeps.
fn spec(nodes: usize, file: Value) -> Spec {
    Spec { nodes, ttl_s: 10, file, ..Spec::default() }
}

/// Returns a cluster of the release that has had switchovers and a failover. Node 0 leads, and a
/// switchover is scheduled.
fn used_cluster(release: &Release) -> Option<Cluster> {
    let mut cluster = Cluster::plan(spec(4, json!({})))?;
    cluster.make_witness(WITNESS);
    start_with_program(&mut cluster, &release.program, &[0, 1, 2, WITNESS]);
    let leader = cluster.wait_settled(120);
    cluster.make_table();
    cluster.nodes[leader].column(CREATE).expect("the table is created");
    let change = json!({"maximum_lag_on_failover": 76_543_210, "slots": {"kept": {"type": "physical"}},
        "ignore_slots": [{"name": "barman"}], "postgresql": {"parameters": {"work_mem": "7MB"}}});
    cluster.configure(leader, &change);
    let lost = if leader == 1 { 2 } else { 1 };
    switch_to(&cluster, lost);
    cluster.nodes[lost].kill();
    cluster.wait_writable(60);
    cluster.start(lost);
    switch_to(&cluster, 0);
    let later = json!({"leader": "n1", "candidate": "n2", "scheduled_at": "2099-01-01T00:00:00Z"});
    let response = http::post(&cluster.nodes[0].rest(), "/switchover", &later.to_string());
    assert_eq!(response.as_ref().map(|it| it.0), Some(202), "{response:?}");
    wait_until("the permanent slot", 30, || cluster.nodes[0].sql(KEPT_SLOT).is_some());
    Some(cluster)
}

/// What a cluster must keep in an upgrade.
struct Kept {
    state: Value,
    history: Vec<Value>,
    /// A directory of each copy. A rewind keeps it and a new copy replaces it.
    directories: Vec<File>,
}

impl Kept {
    fn of(cluster: &Cluster, leader: usize) -> Kept {
        let (node, servers) = (&cluster.nodes[leader], cluster.servers());
        let get = |path| http::get_json(&node.rest(), path).unwrap_or_default();
        let dump = get("/dump");
        let members = dump["cluster"]["members"].as_object().into_iter().flatten();
        let state = json!({
            "config": get("/config"),
            "members": members.map(|(id, it)| format!("{id} {}", it["name"])).collect::<BTreeSet<_>>(),
            "system_identifier": cluster.system_identifier(leader),
            "slot": node.sql(KEPT_SLOT),
            "work_mem": node.sql("SHOW work_mem"),
            "rows": servers.iter().map(|k| cluster.nodes[*k].sql(COUNT)).collect::<Vec<_>>(),
        });
        let open = |k: &usize| File::open(cluster.nodes[*k].data().join("base/1")).ok();
        let history = get("/history").as_array().cloned().unwrap_or_default();
        Kept { state, history, directories: servers.iter().filter_map(open).collect() }
    }

    #[track_caller]
    fn assert_in(&self, cluster: &Cluster, leader: usize) {
        let mut shown = Value::Null;
        wait_until(&format!("the state {} and {:?}", self.state, self.history), 60, || {
            let now = Kept::of(cluster, leader);
            if now.state != shown {
                eprintln!("state: {} and {:?}", now.state, now.history);
                shown = now.state.clone();
            }
            now.state == self.state && now.history.starts_with(&self.history)
        });
        let current = Kept::of(cluster, leader).directories;
        let inode = |directory: &File| directory.metadata().expect("stat").ino();
        let is_kept = self.directories.iter().zip(&current).all(|(a, b)| inode(a) == inode(b));
        assert!(is_kept, "a member was copied again");
    }
}

fn scheduled_switchover(node: &Node) -> Value {
    http::get_json(&node.rest(), "/cluster").unwrap_or_default()["scheduled_switchover"].clone()
}

fn stop(cluster: &mut Cluster, nodes: &[usize]) {
    nodes.iter().for_each(|k| assert_eq!(cluster.nodes[*k].stop(60), Some(0)));
}

/// Follows docs/upgrades.md, except that one replica is upgraded last. Each version thereby runs
/// under a leader of the other version.
/// Spec: CON-25.
#[test]
fn rolling_upgrade_under_load_loses_no_writes() {
    let Some(release) = Release::from_environment() else { return };
    let Some(mut cluster) = used_cluster(&release) else { return };
    let (kept, writers) = (Kept::of(&cluster, 0), cluster.writers());
    let (postmaster, scheduled) =
        (cluster.nodes[0].postmaster(), scheduled_switchover(&cluster.nodes[0]));
    for (k, leader) in [(WITNESS, 0), (1, 0), (0, 1), (2, 1)] {
        if k == 0 {
            assert_eq!(cluster.nodes[0].postmaster(), postmaster, "the primary was restarted");
            assert_eq!(scheduled_switchover(&cluster.nodes[1]), scheduled);
            http::delete(&cluster.nodes[0].rest(), "/switchover");
            switch_to(&cluster, leader);
        }
        stop(&mut cluster, &[k]);
        start_with_program(&mut cluster, &Node::program(), &[k]);
        let has_quorum =
            || cluster.nodes[k].dump().is_some_and(|it| it["verdict"]["quorum"] == true);
        wait_until("the upgraded member to rejoin", 60, has_quorum);
        assert_eq!(cluster.wait_settled(60), leader);
        let settled = Instant::now();
        wait_until("writes in the mixed-version cluster", 60, || writers.acked_since(settled) > 50);
        kept.assert_in(&cluster, leader);
        let (code, output) = cluster.ctl(k, &["members", "check"]);
        assert_eq!(code, 0, "{output}");
    }
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0, "two concurrent writers");
    cluster.wait_rows_on_all_nodes(&write_log.acked());
    cluster.wait_same_rows();
}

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

/// Checks that both versions find the same cluster state and journal in a stopped node's files.
fn assert_stopped_node_is_read(cluster: &Cluster, k: usize, release: &Release) {
    let [before, now] = [&release.program, &Node::program()].map(|program| {
        let ended = run_on(cluster, k, program, "dump", &["--json"]);
        serde_json::from_str::<Value>(&ended.stdout).unwrap_or_else(|_| panic!("{ended:?}"))
    });
    let records = |dump: &Value| {
        let mut records = BTreeSet::new();
        for machine in dump["machines"].as_array().into_iter().flatten() {
            let history = machine["history"].as_array().into_iter().flatten();
            records.extend(history.map(|record| format!("{} {}", machine["flow"], record["seq"])));
        }
        records
    };
    assert!(records(&before).is_subset(&records(&now)), "the journal has lost records");
    for key in ["config", "history", "failover", "sync", "initialize"] {
        assert_eq!(before["cluster"][key], now["cluster"][key], "{key}");
    }
}

/// Returns the node's entry for the `standby` flow in a dump.
fn standby_flow(dump: &Value) -> Option<&Value> {
    dump["machines"].as_array()?.iter().find(|machine| machine["flow"] == "standby")
}

/// The release must open a journal that has the tree of the `standby` flow. An unreadable
/// `ahead.json` gives that flow some records, because the WAL is then compared before it streams.
#[test]
fn replica_is_upgraded_rolled_back_and_upgraded_again() {
    let Some(release) = Release::from_environment() else { return };
    let Some(mut cluster) = Cluster::plan(spec(3, json!({}))) else { return };
    start_with_program(&mut cluster, &release.program, &[0, 1, 2]);
    let leader = cluster.wait_settled(120);
    cluster.nodes[leader].column(CREATE).expect("the table is created");
    let k = cluster.others(leader)[0];
    let is_in = |cluster: &Cluster, state: &str| {
        let dump = cluster.nodes[k].dump().unwrap_or_default();
        standby_flow(&dump).is_some_and(|flow| flow["state"] == state)
    };
    let mut rows = 1000;
    let mut assert_replicates = |cluster: &Cluster| {
        cluster.nodes[leader].column("INSERT INTO past VALUES (0)").expect("the row is inserted");
        rows += 1;
        wait_until("the new row", 60, || cluster.nodes[k].sql(COUNT) == Some(rows.to_string()));
    };
    let finding = cluster.nodes[k].state().join("ahead.json");
    stop(&mut cluster, &[k]);
    fs::write(&finding, "{").expect("written");
    start_with_program(&mut cluster, &Node::program(), &[k]);
    assert_replicates(&cluster);
    wait_until("the flow", 60, || is_in(&cluster, "replicating"));
    wait_until("a valid file", 60, || fs::read_to_string(&finding).is_ok_and(|it| it == "null"));
    let dump = run_on(&cluster, k, &Node::program(), "dump", &["--json"]);
    assert!(dump.stdout.contains("verifying_wal"), "{dump:?}");
    fs::write(cluster.root().join("dump.json"), dump.stdout).expect("written");
    for (program, highest) in [(&Node::program(), 0), (&release.program, 1)] {
        let replayed = run(program, &cluster.root(), &["replay", "dump.json"]);
        assert!(replayed.code.is_some_and(|code| code <= highest), "{replayed:?}");
    }
    assert_eq!(run_on(&cluster, k, &release.program, "dump", &[]).code, Some(0));
    stop(&mut cluster, &[k]);
    assert_stopped_node_is_read(&cluster, k, &release);

    start_with_program(&mut cluster, &release.program, &[k]);
    assert_replicates(&cluster);
    cluster.nodes[k].kill_daemon();

    start_with_program(&mut cluster, &Node::program(), &[k]);
    assert_replicates(&cluster);
    wait_until("the resumed flow", 60, || is_in(&cluster, "replicating"));
    let dump = run_on(&cluster, k, &Node::program(), "dump", &["--json"]);
    assert!(dump.stdout.contains("verifying_wal"), "the journal has lost records: {dump:?}");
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

/// The primary is upgraded first, under the guard of the release. Its new guard then suspends it
/// while the other members are frozen.
#[test]
fn guard_of_the_release_is_adopted_or_replaced() {
    let Some(release) = Release::from_environment() else { return };
    let cluster = (has_root() && has_ptrace()).then(|| Cluster::plan(spec(3, json!({}))));
    let Some(mut cluster) = cluster.flatten() else { return };
    start_with_program(&mut cluster, &release.program, &[0, 1, 2]);
    let leader = cluster.wait_settled(120);
    cluster.make_table();
    let session = session(&cluster, leader);
    cluster.nodes[leader].kill_daemon();
    let last_deadline = Instant::now() + Duration::from_secs(10);
    start_with_program(&mut cluster, &Node::program(), &[leader]);
    let writers = cluster.writers();
    wait_until("writes after the old deadline", 60, || writers.acked_since(last_deadline) > 50);
    // An arbiter of the release counts the time in which it was frozen, and would end the lease.
    for k in cluster.others(leader) {
        cluster.nodes[k].kill_daemon();
        start_with_program(&mut cluster, &Node::program(), &[k]);
        assert_eq!(cluster.wait_settled(120), leader);
    }
    signal_others(&cluster, leader, Signal::STOP);
    wait_until("the suspension", 30, || is_suspended(&cluster, leader));
    signal_others(&cluster, leader, Signal::CONT);
    session.value("SELECT txid_current()").expect("the session survives");
}
