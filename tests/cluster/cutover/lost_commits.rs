//! The WAL of commits that a failover has lost is saved and reported (P4), and `restore --lost`
//! exports their rows.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::fixture::{self, Tool, back_up, ctl, query_restored, run};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::provision::origin::is_installed;
use crate::provision::rewind::freeze_walsenders;

const LOST: &str = "SELECT count(*) FROM kept WHERE text = 'lost'";
const BEFORE_FORK: [&str; 3] = [
    r#"CREATE TABLE "it's/a ""part""" (id int) PARTITION BY RANGE (id);
       CREATE TABLE "../low" PARTITION OF "it's/a ""part""" FOR VALUES FROM (0) TO (10);
       INSERT INTO "../low" VALUES (1)"#,
    "BEGIN; INSERT INTO kept VALUES (-9, 'prepared early'); PREPARE TRANSACTION 'early'",
    "INSERT INTO acked VALUES (1)",
];
const AFTER_FORK: [&str; 7] = [
    "INSERT INTO kept VALUES (-1, 'lost')",
    "SELECT pg_switch_wal()",
    "COMMIT PREPARED 'early'",
    r#"BEGIN; SAVEPOINT a; INSERT INTO "it's/a ""part""" VALUES (2); SAVEPOINT b;
       INSERT INTO "../low" VALUES (3); ROLLBACK TO b; COMMIT"#,
    "UPDATE kept SET text = 'a,b' WHERE id = 1; DELETE FROM kept WHERE id = 2",
    "BEGIN; INSERT INTO kept VALUES (-8, 'undecided'); PREPARE TRANSACTION 'open'",
    "INSERT INTO kept VALUES (-2, 'lost')",
];

fn saves(cluster: &Cluster, k: usize) -> Vec<Value> {
    let why = http::get_json(&cluster.nodes[k].rest(), "/why").unwrap_or_default();
    why["saved_wal"].as_array().cloned().unwrap_or_default()
}

fn has_finding(cluster: &Cluster, k: usize) -> bool {
    cluster.ctl(k, &["doctor", "-f", "json"]).1.contains("\"saved_wal\"")
}

/// Returns a cluster, its former primary and the name of that member's last segment. The former
/// primary has lost commits in two segments, and has returned with these `settings`.
fn lose_commits(tool: Tool, settings: &Value) -> Option<(Cluster, usize, String)> {
    let mut cluster = fixture::plan(tool, Spec { ttl_s: 5, ..Spec::default() })?;
    let parameters = json!({"parameters": {"max_prepared_transactions": 2}});
    let dcs = json!({"maximum_lag_on_failover": 1 << 30, "postgresql": parameters});
    for k in cluster.numbers() {
        cluster.edit(k, &json!({"bootstrap": {"dcs": dcs}, "postgresql": settings}));
    }
    let old = fixture::start(&mut cluster);
    assert!(ctl(&cluster, old, 1, &["restore", "--lost"]).contains("has saved WAL"));
    back_up(&cluster, tool, old);
    run(&cluster, old, "ALTER SYSTEM SET archive_command = 'false'");
    run(&cluster, old, "SELECT pg_reload_conf()");
    BEFORE_FORK.iter().for_each(|statement| run(&cluster, old, statement));
    let has_row = |k: &usize| cluster.stored(*k).len() == 1;
    wait_until("the row on all nodes", 30, || cluster.numbers().iter().all(has_row));
    freeze_walsenders(&cluster, old);
    AFTER_FORK.iter().for_each(|statement| run(&cluster, old, statement));
    let last = cluster.nodes[old].sql("SELECT pg_walfile_name(pg_current_wal_lsn())");
    cluster.nodes[old].kill();
    let new = cluster.wait_writable(60);
    cluster.start(old);
    wait_until("the save", 60, || !saves(&cluster, new).is_empty());
    Some((cluster, old, last.expect("the primary responds")))
}

/// Returns the sorted lines of each exported file, which only its owner can read.
fn exported(found: &Value) -> Vec<String> {
    let dir = PathBuf::from(found["directory"].as_str().expect("a path"));
    let contents = |table: &Value| {
        let path = dir.join(table["file"].as_str().expect("a name"));
        assert_eq!(path.metadata().expect("a file").permissions().mode() & 0o777, 0o600);
        let text = fs::read_to_string(path).expect("text");
        let mut lines: Vec<&str> = text.lines().collect();
        lines.sort_unstable();
        lines.join("|")
    };
    found["tables"].as_array().expect("a list").iter().map(contents).collect()
}

fn lost_rows_are_exported_on_another_member(tool: Tool, settings: &Value) {
    let Some((cluster, old, last)) = lose_commits(tool, settings) else { return };
    let new = cluster.wait_settled(120);
    assert_eq!(cluster.nodes[old].sql(LOST).as_deref(), Some("0"));
    let [save] = &saves(&cluster, new)[..] else { panic!("there is one save") };
    let dir = PathBuf::from(save["path"].as_str().expect("a path"));
    assert!(ctl(&cluster, new, 0, &["why"]).contains(&*dir.to_string_lossy()));
    assert!(save["period"][0].as_str() < save["period"][1].as_str(), "{save}");
    assert!(dir.join(&last).exists() && has_finding(&cluster, new));
    let route = format!("/saved-wal/{}", dir.file_name().expect("a name").display());
    assert_eq!(http::get(&cluster.nodes[old].rest(), &route).map(|it| it.0), Some(403));

    let advice = save["remedy"].as_str().and_then(|text| text.split('`').nth(1));
    let mut words: Vec<&str> = advice.expect("a command").split(' ').skip(2).collect();
    let third = cluster.others(new).into_iter().find(|k| *k != old).expect("a third member");
    words.extend(["--on", &cluster.nodes[third].name, "--drain", "0", "--force"]);
    assert!(ctl(&cluster, new, 0, &words).contains("'open', which was prepared"));
    assert_eq!(query_restored(&cluster, new, LOST), "2");
    assert!(!cluster.root().join("archive").join(&last).exists());
    assert!(ctl(&cluster, new, 1, &["restore", "--switch", "--force"]).contains("would abandon"));
    // The repeated request shows the result again.
    let output = ctl(&cluster, new, 0, &[&words[..], &["-f", "json"]].concat());
    let document = output.find('{').and_then(|at| {
        serde_json::Deserializer::from_str(&output[at..]).into_iter::<Value>().next()?.ok()
    });
    ctl(&cluster, new, 0, &["restore", "--cancel", "--force"]);
    let kept = r#"-1,lost|-2,lost|-9,prepared early|1,"a,b"|id,text"#;
    assert_eq!(exported(&document.expect("JSON")["findings"]["lost_rows"]), ["2|id", kept]);

    fs::remove_dir_all(dir).expect("the directory exists");
    wait_until("the finding to end", 30, || !has_finding(&cluster, new));
}

#[test]
fn commits_are_saved_before_rewind() {
    lost_rows_are_exported_on_another_member(Tool::Script, &json!({"use_pg_rewind": true}));
}

#[test]
fn commits_are_saved_before_removal() {
    let key = "remove_data_directory_on_diverged_timelines";
    let settings = json!({"use_pg_rewind": false, key: true});
    lost_rows_are_exported_on_another_member(Tool::Script, &settings);
}

#[test]
fn pgbackrest_restores_lost_commits() {
    if is_installed("pgbackrest") {
        lost_rows_are_exported_on_another_member(Tool::Pgbackrest, &json!({"use_pg_rewind": true}));
    }
}
