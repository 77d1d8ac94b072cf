//! Builds a used cluster of an earlier release, and checks what an upgrade must keep of it.
use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::MetadataExt;

use serde_json::{Value, json};

use super::Release;
use crate::harness::cluster::{Cluster, Node, Spec, wait_until};
use crate::harness::http;
use crate::release::{run_on, start_with_program, switch_to};

pub const WITNESS: usize = 3;
pub const CREATE: &str = "CREATE TABLE past AS SELECT generate_series(1, 1000) n";
pub const COUNT: &str = "SELECT count(*) FROM past";
const KEPT_SLOT: &str = "SELECT slot_name FROM pg_replication_slots WHERE slot_name = 'kept'";

/// A lease that is short enough for a failover, and that a busy machine keeps.
pub fn spec(nodes: usize, file: Value) -> Spec {
    Spec { nodes, ttl_s: 10, file, ..Spec::default() }
}

/// Returns a cluster of the release that has had switchovers and a failover. Node 0 leads, and a
/// switchover is scheduled.
pub fn used_cluster(release: &Release) -> Option<Cluster> {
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
pub struct Kept {
    state: Value,
    history: Vec<Value>,
    /// A directory of each copy. A rewind keeps it and a new copy replaces it.
    directories: Vec<File>,
}

impl Kept {
    pub fn of(cluster: &Cluster, leader: usize) -> Kept {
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
    pub fn assert_in(&self, cluster: &Cluster, leader: usize) {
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

pub fn scheduled_switchover(node: &Node) -> Value {
    http::get_json(&node.rest(), "/cluster").unwrap_or_default()["scheduled_switchover"].clone()
}

pub fn stop(cluster: &mut Cluster, nodes: &[usize]) {
    nodes.iter().for_each(|k| assert_eq!(cluster.nodes[*k].stop(60), Some(0)));
}

/// Checks that both versions find the same cluster state and journal in a stopped node's files.
pub fn assert_stopped_node_is_read(cluster: &Cluster, k: usize, release: &Release) {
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
