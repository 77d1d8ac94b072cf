//! The listing of the backups, the choice of a restore's backup, and the reports of drills.
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use super::fixture::{
    self, Tool, assert_replicas_match, back_up, ctl, progress, query_restored, run, script,
};
use crate::harness::cluster::{Cluster, Spec, major_version, wait_until};
use crate::harness::http;
use crate::provision::origin::{as_postgres, is_installed};

fn has_pgbackrest() -> bool {
    // Debian 12's pgBackRest 2.45 supports no version after PostgreSQL 15.
    is_installed("pgbackrest")
        && (major_version().is_some_and(|major| major <= 15)
            || as_postgres("pgbackrest", &["version"]).as_str() >= "pgBackRest 2.56")
}

#[track_caller]
fn restore(cluster: &Cluster, k: usize, wanted: i32, words: &[&str]) -> String {
    ctl(cluster, k, wanted, &[&["restore", "--drain", "0", "--force"], words].concat())
}

/// Asserts that the request is refused for this cause, and that no operation has begun.
#[track_caller]
fn assert_refused(cluster: &Cluster, k: usize, words: &[&str], cause: &str) {
    let before = progress(cluster, k)["id"].clone();
    let output = restore(cluster, k, 1, words);
    assert!(output.contains(cause), "{output}");
    assert_eq!(progress(cluster, k)["id"], before);
}

fn backups(cluster: &Cluster, k: usize) -> Value {
    serde_json::from_str(&cluster.ctl(k, &["backups", "-f", "json"]).1).unwrap_or_default()
}

/// Waits until member `k` reports the finding `id`, and returns its sentence.
#[track_caller]
fn finding(cluster: &Cluster, k: usize, id: &str) -> String {
    let mut sentence = None;
    wait_until(id, 90, || {
        let all = serde_json::from_str(&cluster.ctl(k, &["doctor", "-f", "json"]).1);
        let found = all.into_iter().flat_map(Vec::<Value>::into_iter).find(|it| it["id"] == id);
        sentence = found.and_then(|it| Some(it["sentence"].as_str()?.to_owned()));
        sentence.is_some()
    });
    sentence.expect("the finding exists")
}

fn metric(cluster: &Cluster, k: usize, name: &str) -> Option<i64> {
    let (_, page) = http::get(&cluster.nodes[k].rest(), "/metrics")?;
    let line = page.lines().find(|line| line.starts_with(&format!("{name}{{")))?;
    line.rsplit(' ').next()?.parse().ok()
}

fn reload(cluster: &Cluster, k: usize) {
    ctl(cluster, k, 0, &["reload", "e2e", "--force"]);
}

/// Takes a backup, and returns its label once the leader has listed it.
fn listed_backup(cluster: &Cluster, leader: usize) -> String {
    let before = backups(cluster, leader)["last"].clone();
    back_up(cluster, Tool::Pgbackrest, leader);
    reload(cluster, leader);
    let label = || backups(cluster, leader)["last"]["label"].as_str().map(String::from);
    wait_until("the listing", 60, || label().is_some_and(|it| before["label"] != it));
    label().expect("the backup is listed")
}

/// Spec: RES-11, RES-12, RES-13.
#[test]
fn pgbackrest_listing_is_shown_and_drill_report_survives_failover() {
    let plan = has_pgbackrest().then(|| fixture::plan(Tool::Pgbackrest, Spec::default()));
    let Some(mut cluster) = plan.flatten() else { return };
    for k in cluster.numbers() {
        let psql = crate::harness::cluster::bin_dir().expect("found earlier").join("psql");
        let count = format!("{} -XAt -c 'SELECT count(*) FROM kept' \"$1\"", psql.display());
        let check = script(&cluster.nodes[k].dir, "check", &count);
        cluster.edit(k, &json!({"restore": {"check": check}}));
    }
    let leader = fixture::start(&mut cluster);
    let replica = cluster.others(leader)[0];
    assert!(finding(&cluster, leader, "backups_unlisted").contains("has no stanza"));
    let config = format!("--config={}/pgbackrest.conf", cluster.nodes[leader].dir.display());
    as_postgres("pgbackrest", &[&config, "--stanza=main", "stanza-create"]);
    reload(&cluster, leader);
    finding(&cluster, leader, "no_backup");
    let age = |k| metric(&cluster, k, "surus_last_backup_time_seconds");
    wait_until("the replica's metric", 30, || age(replica) == Some(0));
    assert_refused(&cluster, leader, &["--verify"], "has no backup of this cluster");

    let label = listed_backup(&cluster, leader);
    assert!(finding(&cluster, leader, "backups").contains(&label));
    assert_eq!(age(leader), backups(&cluster, leader)["last"]["ended_at"].as_i64());
    let page = http::get_json(&cluster.nodes[leader].rest(), "/ui/data").expect("the web view");
    assert_eq!(page["backups"]["listed"]["last"]["label"], label);
    assert_refused(&cluster, leader, &["--to-time", "2020-01-01 10:00+00"], &label);
    assert_refused(&cluster, leader, &["--verify", "--backup", "other"], "has no backup \"other\"");

    let output = restore(&cluster, leader, 0, &["--verify"]);
    assert!(output.contains(&format!("Backup: {label}")) && output.contains("20000"), "{output}");
    assert_eq!(progress(&cluster, leader)["state"], "finished");
    assert_replicas_match(&cluster, leader, None);
    cluster.nodes[leader].kill();
    wait_until("the failover", 60, || cluster.writable().is_some_and(|it| it != leader));
    let report = &backups(&cluster, replica)["drills"][0];
    assert_eq!((&report["result"], &report["backup"]), (&json!("passed"), &json!(label)));
    assert_eq!(report["last_lines"], json!(["20000"]));
    assert!(report["seconds"].is_u64() && report["target"]["kind"] == "name", "{report}");
    assert!(ctl(&cluster, replica, 0, &["backups"]).contains(&format!("Last backup: {label}")));
}

/// Returns the file of an archived segment, if it exists below `dir`.
fn archived(dir: &Path, segment: &str) -> Option<PathBuf> {
    fs::read_dir(dir).ok()?.flatten().find_map(|entry| {
        let is_wanted = entry.file_name().to_string_lossy().starts_with(&format!("{segment}-"));
        let is_whole = entry.path().extension().is_some_and(|it| it == "lz4");
        (is_wanted && is_whole).then(|| entry.path()).or_else(|| archived(&entry.path(), segment))
    })
}

/// Commits a row in a segment of its own. Returns that segment's file, and a time after the commit.
fn commit(cluster: &Cluster, leader: usize, id: i32) -> (PathBuf, String) {
    let node = &cluster.nodes[leader];
    std::thread::sleep(Duration::from_millis(1100));
    run(cluster, leader, &format!("INSERT INTO kept VALUES ({id}, 'x')"));
    let time = node.sql("SELECT clock_timestamp()::text").expect("the time");
    run(cluster, leader, "SELECT txid_current()::text");
    let segment = node.sql("SELECT pg_walfile_name(pg_switch_wal())").expect("the segment");
    let file = || archived(&cluster.root().join("archive/archive"), &segment);
    wait_until("the archiver", 90, || file().is_some());
    (file().expect("the segment is archived"), time)
}

/// Spec: RES-11, RES-12.
#[test]
fn pgbackrest_gap_and_abandoned_history_decide_on_the_backup() {
    let plan = has_pgbackrest().then(|| fixture::plan(Tool::Pgbackrest, Spec::steady()));
    let Some(mut cluster) = plan.flatten() else { return };
    let first = fixture::start(&mut cluster);
    let old = listed_backup(&cluster, first);
    let leader = cluster.others(first)[0];
    ctl(&cluster, 0, 0, &["switchover", "--candidate", &cluster.nodes[leader].name, "--force"]);
    assert_eq!(cluster.wait_settled(120), leader);
    let [(_, before), (lost, _), (_, after)] = [-1, -2, -3].map(|id| commit(&cluster, leader, id));
    let segment = lost.file_name().expect("a file").to_string_lossy()[..24].to_owned();
    fs::remove_file(&lost).expect("the segment exists");
    commit(&cluster, leader, -4);
    reload(&cluster, leader);
    assert!(finding(&cluster, leader, "backup_wal_missing").contains(&segment));
    assert_eq!(metric(&cluster, leader, "surus_backup_wal_missing"), Some(1));
    assert_refused(&cluster, leader, &["--to-time", &after], &segment);
    assert_refused(&cluster, leader, &["--verify"], &segment);

    let new = listed_backup(&cluster, leader);
    assert!(finding(&cluster, leader, "backups").contains(&new));
    assert_eq!(ctl(&cluster, leader, 0, &["backups"]).matches("Recoverable").count(), 2);
    assert_refused(&cluster, leader, &["--to-time", &after], &format!("next backup is {new}"));
    assert!(
        restore(&cluster, leader, 0, &["--to-time", &before]).contains(&format!("backup {old} "))
    );
    assert_eq!(query_restored(&cluster, leader, "SELECT min(id) FROM kept"), "-1");

    // pgBackRest itself would choose the newer backup, which the switch abandons.
    ctl(&cluster, leader, 0, &["restore", "--switch", "--force"]);
    let restored = cluster.writable().expect("the restored server is the primary");
    assert_replicas_match(&cluster, restored, Some(leader));
    ctl(&cluster, restored, 0, &["restore", "--finish", "--force"]);
    assert_replicas_match(&cluster, restored, None);
    assert!(finding(&cluster, restored, "backups").contains(&format!("{old}, ended")));
    assert_refused(&cluster, restored, &["--verify", "--backup", &new], "does not belong");
    assert!(restore(&cluster, restored, 0, &["--verify"]).contains(&format!("Backup: {old}\n")));
}

/// Spec: RES-11, RES-12, RES-13.
#[test]
fn command_lists_another_tool_and_delays_nothing_when_it_hangs() {
    let Some(mut cluster) = fixture::plan(Tool::Script, Spec::steady()) else { return };
    let root = cluster.root().to_owned();
    let lists = |text: &str| {
        script(
            &root,
            "list",
            &format!("echo $PPID >> {}/calls\n{text}", root.join("backup").display()),
        )
    };
    let list = lists("echo no route >&2; exit 3");
    for k in cluster.numbers() {
        cluster.edit(k, &json!({"restore": {"list": list}}));
    }
    let first = fixture::start(&mut cluster);
    back_up(&cluster, Tool::Script, first);
    assert!(finding(&cluster, first, "backups_unlisted").contains("no route"));
    let callers = fs::read_to_string(root.join("backup/calls")).expect("the command has run");
    assert!(callers.lines().all(|it| it == cluster.nodes[first].daemon().to_string()), "{callers}");
    assert_eq!(metric(&cluster, first, "surus_last_backup_time_seconds"), None);
    assert_refused(&cluster, first, &["--verify"], "no route");
    lists("echo '{\"backups\": [{}]}'");
    assert_refused(&cluster, first, &["--verify"], "missing field `label`");

    let label = "it's $(a) \"label\"";
    let backup = json!({"label": label, "end_time": "2026-01-01T00:00:00Z", "timeline": 1,
        "start_lsn": "0/2000028", "end_lsn": "0/2000100"});
    lists(&format!("cat <<'END'\n{}\nEND", json!({"backups": [backup]})));
    restore(&cluster, first, 0, &["--verify"]);
    let report = backups(&cluster, first)["drills"][0].clone();
    let node = cluster.nodes.iter().find(|it| report["member"] == it.name).expect("a member");
    let arguments = fs::read_to_string(node.dir.join("arguments")).expect("the method ran");
    assert!(arguments.ends_with(&format!("\n--set={label}\n")), "{arguments}");
    assert_eq!(report["backup"], label);
    assert_replicas_match(&cluster, first, None);

    lists("sleep 1000");
    reload(&cluster, first);
    let leader = cluster.others(first)[0];
    ctl(&cluster, 0, 0, &["switchover", "--candidate", &cluster.nodes[leader].name, "--force"]);
    assert_eq!(cluster.wait_settled(45), leader);
    assert!(finding(&cluster, leader, "backups_unlisted").contains("did not end within 60s"));
}
