//! The WAL of commits that a failover has lost is saved, reported and restorable (P4).
use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::fixture::{self, Tool, back_up, ctl, query_restored, run};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::provision::rewind::freeze_walsenders;

const LOST: &str = "SELECT count(*) FROM kept WHERE text = 'lost'";

fn saves(cluster: &Cluster, k: usize) -> Vec<Value> {
    let why = http::get_json(&cluster.nodes[k].rest(), "/why").unwrap_or_default();
    why["saved_wal"].as_array().cloned().unwrap_or_default()
}

fn has_finding(cluster: &Cluster, k: usize) -> bool {
    cluster.ctl(k, &["doctor", "-f", "json"]).1.contains("\"saved_wal\"")
}

/// The old primary loses commits in two segments, and returns with these `settings`.
fn lost_commits_are_restored_on_another_member(settings: &Value) {
    let Some(mut cluster) = fixture::plan(Tool::Script, Spec { ttl_s: 5, ..Spec::default() })
    else {
        return;
    };
    let file = json!({"bootstrap": {"dcs": {"maximum_lag_on_failover": 1 << 30}}});
    for k in cluster.numbers() {
        cluster.edit(k, &file);
        cluster.edit(k, &json!({"postgresql": settings}));
    }
    let old = fixture::start(&mut cluster);
    back_up(&cluster, Tool::Script, old);
    run(&cluster, old, "ALTER SYSTEM SET archive_command = 'false'");
    run(&cluster, old, "SELECT pg_reload_conf()");
    run(&cluster, old, "INSERT INTO acked VALUES (1)");
    let has_row = |k: &usize| cluster.stored(*k).len() == 1;
    wait_until("the row on all nodes", 30, || cluster.numbers().iter().all(has_row));
    freeze_walsenders(&cluster, old);
    run(&cluster, old, "INSERT INTO kept VALUES (-1, 'lost')");
    run(&cluster, old, "SELECT pg_switch_wal()");
    run(&cluster, old, "INSERT INTO kept VALUES (-2, 'lost')");
    let last = cluster.nodes[old].sql("SELECT pg_walfile_name(pg_current_wal_lsn())");
    let last = last.expect("the primary responds");
    cluster.nodes[old].kill();
    let new = cluster.wait_writable(60);
    cluster.start(old);
    wait_until("the save", 60, || !saves(&cluster, new).is_empty());
    cluster.wait_settled(120);
    assert_eq!(cluster.nodes[old].sql(LOST).as_deref(), Some("0"));

    let [save] = &saves(&cluster, new)[..] else { panic!("there is one save") };
    let dir = PathBuf::from(save["path"].as_str().expect("a path"));
    assert!(ctl(&cluster, new, 0, &["why"]).contains(&*dir.to_string_lossy()));
    assert!(dir.join(&last).exists() && has_finding(&cluster, new));
    let route = format!("/saved-wal/{}", dir.file_name().expect("a name").display());
    assert_eq!(http::get(&cluster.nodes[old].rest(), &route).map(|it| it.0), Some(403));

    let advice = save["remedy"].as_str().and_then(|text| text.split('`').nth(1));
    let mut words: Vec<&str> = advice.expect("a command").split(' ').skip(2).collect();
    let third = cluster.others(new).into_iter().find(|k| *k != old).expect("a third member");
    words.extend(["--on", &cluster.nodes[third].name, "--drain", "0", "--force"]);
    ctl(&cluster, new, 0, &words);
    assert_eq!(query_restored(&cluster, new, LOST), "2");
    assert!(!cluster.root().join("archive").join(&last).exists());

    fs::remove_dir_all(dir).expect("the directory exists");
    wait_until("the finding to end", 30, || !has_finding(&cluster, new));
}

#[test]
fn commits_are_saved_before_rewind() {
    lost_commits_are_restored_on_another_member(&json!({"use_pg_rewind": true}));
}

#[test]
fn commits_are_saved_before_removal() {
    let key = "remove_data_directory_on_diverged_timelines";
    lost_commits_are_restored_on_another_member(&json!({"use_pg_rewind": false, key: true}));
}
