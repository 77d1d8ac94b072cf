//! Tests timelines whose IDs have two and three hexadecimal digits. PostgreSQL uses hexadecimal IDs
//! in file names and decimal IDs inside the files.
use std::fs;

use serde_json::{Value, json};
use surus_pure::postgres::wal::timeline_history;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::sql::PASSWORD;
use crate::provision::adopt::init_unmanaged_cluster;
use crate::provision::origin::tool;
use crate::provision::rewind::{freeze_walsenders, reported_losses};

/// Number of history rows that the cluster keeps.
const HISTORY_ROWS: usize = 2;

/// Starts three nodes. The first has existing data on `timeline`, and the other two copy it.
fn adopted_on(timeline: u32) -> Option<Cluster> {
    // The existing data has only the superuser role.
    let login = json!({"username": "postgres", "password": PASSWORD});
    let file = json!({"bootstrap": {"dcs": {"max_timelines_history": HISTORY_ROWS}},
        "postgresql": {"authentication": {"replication": login, "rewind": login}}});
    let mut cluster = Cluster::plan(Spec { file, ..Spec::default() })?;
    init_unmanaged_cluster(&cluster, 0);
    let data = cluster.nodes[0].data();
    let first_segment = format!("{timeline:08X}0000000000000010");
    tool("pg_resetwal", &["-D", &data.display().to_string(), "-l", &first_segment]);
    // A standby requests the history file of its timeline, and pg_resetwal does not write one.
    let history = data.join(format!("pg_wal/{timeline:08X}.history"));
    let text = format!("{}\t0/10000000\tno recovery target specified\n", timeline - 1);
    fs::write(&history, text).expect("write the history file");
    cluster.chown_to_daemon_user(&history);
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    assert_eq!(cluster.wait_settled(60), 0);
    assert_eq!(cluster.timeline(0), timeline);
    cluster.make_table();
    Some(cluster)
}

/// Returns one column of a table that `surus ctl` prints.
#[track_caller]
fn column(cluster: &Cluster, k: usize, command: &str, name: &str) -> Vec<Value> {
    let (code, output) = cluster.ctl(k, &[command, "-f", "json"]);
    assert_eq!(code, 0, "{output}");
    let rows: Vec<Value> = serde_json::from_str(&output).expect("JSON");
    rows.iter().map(|row| row[name].clone()).collect()
}

/// Waits until all nodes are on a later timeline than `before`, and returns it. Asserts that the
/// reported history matches PostgreSQL's history file.
#[track_caller]
fn wait_for_later_timeline(cluster: &Cluster, before: u32) -> u32 {
    let leader = cluster.wait_settled(90);
    // The control file shows the new timeline only after the checkpoint that follows a promotion.
    wait_until("a later timeline", 30, || cluster.timeline(leader) > before);
    let now = cluster.timeline(leader);
    let all = vec![json!(now); cluster.nodes.len()];
    wait_until("all nodes to be on the new timeline", 30, || {
        column(cluster, leader, "list", "TL") == all
    });

    let file = cluster.nodes[leader].data().join(format!("pg_wal/{now:08X}.history"));
    let text = fs::read_to_string(file).expect("PostgreSQL wrote the history file");
    let switches = timeline_history::parse(&text).expect("the history file is valid");
    assert!(switches.iter().any(|switch| switch.timeline == before), "{text}");
    // The first timeline switch happened before the cluster was adopted.
    let managed = &switches[1..];
    let last = managed.iter().skip(managed.len().saturating_sub(HISTORY_ROWS));
    let (timelines, positions): (Vec<Value>, Vec<Value>) =
        last.map(|switch| (json!(switch.timeline), json!(switch.at.0))).unzip();
    wait_until("the timeline history", 30, || {
        column(cluster, leader, "history", "TL") == timelines
    });
    assert_eq!(column(cluster, leader, "history", "LSN"), positions);
    now
}

#[track_caller]
fn insert(cluster: &Cluster, k: usize, id: u32) {
    let statement = format!("INSERT INTO acked VALUES ({id})");
    cluster.nodes[k].column(&statement).expect("the node accepts writes");
}

/// Fails the leader's machine while it has two unreplicated rows. The node rejoins with pg_rewind,
/// and the lost commits are counted from its WAL.
#[track_caller]
fn lose_leader(cluster: &mut Cluster) {
    let old = cluster.leader();
    insert(cluster, old, 1);
    wait_until("the row on all nodes", 30, || {
        cluster.numbers().into_iter().all(|k| cluster.stored(k).len() == 1)
    });
    freeze_walsenders(cluster, old);
    insert(cluster, old, 2);
    insert(cluster, old, 3);
    cluster.nodes[old].kill();
    let next = cluster.wait_writable(60);
    cluster.start(old);
    assert_eq!(cluster.wait_settled(90), next);
    assert!(
        cluster.nodes[old].log_count("rewinding") > 0,
        "the old leader diverged and was rewound"
    );
    assert_eq!(cluster.stored(old).into_iter().collect::<Vec<_>>(), [1]);
    wait_until("the count of lost commits", 30, || {
        reported_losses(cluster, next).iter().any(|(_, commits)| *commits >= Some(2))
    });
}

fn change_timelines_from(first: u32) {
    let Some(mut cluster) = adopted_on(first) else { return };
    cluster.switch_over();
    let second = wait_for_later_timeline(&cluster, first);
    lose_leader(&mut cluster);
    let third = wait_for_later_timeline(&cluster, second);
    cluster.switch_over();
    wait_for_later_timeline(&cluster, third);
    cluster.wait_same_rows();
}

/// 0000000F.history is followed by 00000010.history.
#[test]
fn cluster_continues_past_timeline_16() {
    change_timelines_from(15);
}

#[test]
fn cluster_continues_past_timeline_256() {
    change_timelines_from(254);
}
