//! Point-in-time recovery of a running cluster.
use std::collections::BTreeSet;
use std::fs;
use std::time::Instant;

use rustix::process::Signal;
use serde_json::json;

use super::fixture::{
    self, Tool, assert_no_leftovers, assert_replicas_match, back_up, ctl, progress, query_restored,
    run, script,
};
use super::isolation::{self, Observer};
use crate::harness::cluster::{Cluster, Spec, bin_dir, major_version, wait_until};
use crate::harness::process;
use crate::harness::writers::Writers;
use crate::provision::origin::{as_postgres, is_installed};

const QUICK: [&str; 3] = ["--drain", "0", "--force"];

fn start(tool: Tool, spec: Spec) -> Option<(Cluster, usize)> {
    let mut cluster = fixture::plan(tool, spec)?;
    let leader = fixture::start(&mut cluster);
    back_up(&cluster, tool, leader);
    Some((cluster, leader))
}

fn start_observed(tool: Tool) -> Option<(Cluster, usize, Observer)> {
    let mut cluster = fixture::plan(tool, Spec::steady().in_default_mode())?;
    isolation::equip(&cluster);
    let leader = fixture::start(&mut cluster);
    let observer = Observer::start(&cluster, leader);
    back_up(&cluster, tool, leader);
    Some((cluster, leader, observer))
}

#[track_caller]
fn restore(cluster: &Cluster, k: usize, wanted: i32, words: &[&str]) -> String {
    ctl(cluster, k, wanted, &[&["restore"], words, &QUICK].concat())
}

#[track_caller]
fn control(cluster: &Cluster, k: usize, option: &str) -> String {
    ctl(cluster, k, 0, &["restore", option, "--force"])
}

fn restoring_member(cluster: &Cluster, k: usize) -> usize {
    let name = progress(cluster, k)["member"].clone();
    cluster.nodes.iter().position(|node| name == node.name).expect("the record names a member")
}

fn archived(cluster: &Cluster) -> BTreeSet<String> {
    let entries = fs::read_dir(cluster.root().join("archive")).expect("the archive exists");
    entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

/// Starts the reserve as the manual describes, reads the abandoned table, and removes its signal file.
fn assert_reserve_is_readable_but_never_primary(cluster: &Cluster, reserve: usize) {
    let (node, bin) =
        (&cluster.nodes[reserve], bin_dir().expect("the binaries were found earlier"));
    let (data, dir, bin) = (node.data(), node.dir.display(), bin.display());
    let shell = |command: String| as_postgres("sh", &["-c", &command]);
    let pg_ctl = format!("{bin}/pg_ctl -D {} -l {dir}/manual.log", data.display());
    wait_until("standby.signal", 30, || data.join("standby.signal").exists());
    shell(format!("{pg_ctl} -o '-k {dir}' start"));
    ctl(cluster, reserve, 0, &["reload", "e2e", "--force"]);
    let query =
        "SELECT count(*), pg_is_in_recovery(), current_setting('restore_command') FROM dropped";
    let psql = format!("{bin}/psql -h {dir} -p {} -U postgres -XAt", node.at.postgresql);
    assert_eq!(shell(format!("{psql} -c \"{query}\"")).trim(), "20000|t|");
    assert_eq!(node.sql("SELECT 'reachable'"), None);
    fs::remove_file(data.join("standby.signal")).expect("the file exists");
    wait_until("the stop", 30, || {
        node.postmaster().is_none() && data.join("standby.signal").exists()
    });
}

/// Spec: CUT-1, CUT-4, CUT-5, CUT-6, CUT-7, CUT-9, CUT-11, CUT-12, CUT-13, RES-2, RES-3, RES-5,
/// RES-6, RES-7.
fn dropped_table_is_recovered_and_undone(tool: Tool) {
    let Some((cluster, old, observer)) = start_observed(tool) else { return };
    let daemons: Vec<i32> = cluster.nodes.iter().map(|node| node.daemon()).collect();
    let (writers, since) = (Writers::with_long_timeout(&cluster.addresses()), Instant::now());
    wait_until("commits", 30, || writers.acked_since(since) > 5);
    let before = writers.acked();
    let time = cluster.nodes[old].sql("SELECT clock_timestamp()::text").expect("the time");
    run(&cluster, old, "ALTER TABLE kept RENAME TO dropped; CREATE UNLOGGED TABLE cache (id int)");

    let output = restore(&cluster, old, 0, &["--to-time", &time]);
    assert!(output.contains("Ready:") && output.contains("Last restored commit"), "{output}");
    let new = restoring_member(&cluster, old);
    assert_eq!(query_restored(&cluster, old, "SELECT count(*) FROM kept"), "20000");
    assert_eq!(cluster.nodes[new].sql("SELECT 'reachable'"), None);
    let failures = writers.failures(old, since);
    assert!(failures.is_empty(), "a writer saw an error before the switch: {failures:?}");
    assert!(ctl(&cluster, old, 0, &["list"]).contains("surus ctl restore --switch"));
    assert!(restore(&cluster, old, 0, &["--to-time", &time]).contains("already in progress"));
    let all = writers.stop().acked();

    let called = cluster.nodes[new].dir.join("called");
    let callback =
        script(&cluster.nodes[new].dir, "hook", &format!("echo $* > {}", called.display()));
    cluster.edit(new, &json!({"postgresql": {"callbacks": {"on_cutover": callback}}}));
    ctl(&cluster, old, 0, &["reload", "e2e", "--force"]);
    assert!(control(&cluster, new, "--switch").contains("postgres.public.cache"));
    assert_eq!(cluster.writable(), Some(new));
    let stored = cluster.stored(new);
    assert!(stored.is_superset(&before) && !stored.is_superset(&all));
    run(&cluster, new, "INSERT INTO kept VALUES (0, 'after the switch')");
    assert_replicas_match(&cluster, new, Some(old));
    assert_eq!(cluster.nodes[old].postmaster(), None);
    wait_until("on_cutover", 30, || {
        fs::read_to_string(&called).is_ok_and(|it| it == "on_cutover primary e2e\n")
    });
    assert!(ctl(&cluster, old, 0, &["why"]).contains("after the recovery target were abandoned"));
    assert!(cluster.ctl(old, &["doctor"]).1.contains("--finish"));
    cluster.ctl(old, &["failover", "--candidate", &cluster.nodes[old].name, "--force"]);
    assert_eq!(cluster.writable(), Some(new));
    assert_reserve_is_readable_but_never_primary(&cluster, old);

    control(&cluster, new, "--undo");
    let history = ctl(&cluster, new, 0, &["history"]);
    assert!(history.contains("restore: recovery") && history.contains("undo of the"), "{history}");
    assert_eq!(cluster.writable(), Some(old));
    cluster.assert_has_rows(old, &all);
    run(&cluster, old, "ALTER TABLE dropped RENAME TO kept");
    assert_replicas_match(&cluster, old, Some(new));
    control(&cluster, old, "--finish");
    assert_replicas_match(&cluster, old, None);
    assert_no_leftovers(&cluster);
    // The first backup reaches the present through the archive.
    restore(&cluster, old, 0, &["--verify"]);
    assert_eq!(daemons, cluster.nodes.iter().map(|node| node.daemon()).collect::<Vec<_>>());
    observer.assert_isolated();
}

#[test]
fn script_recovers_dropped_table_and_undo_returns_later_commits() {
    dropped_table_is_recovered_and_undone(Tool::Script);
}

#[test]
fn pgbackrest_recovers_dropped_table_and_undo_returns_later_commits() {
    // Debian's pgBackRest supports no later version.
    if is_installed("pgbackrest") && major_version().is_some_and(|major| major <= 15) {
        dropped_table_is_recovered_and_undone(Tool::Pgbackrest);
    }
}

/// Spec: CUT-6, RES-1, RES-5, RES-6.
#[test]
fn restore_outlives_failover_and_crash_and_its_result_is_restorable() {
    let spec =
        Spec { file: json!({"bootstrap": {"dcs": {"synchronous_mode": true}}}), ..Spec::default() };
    let Some((mut cluster, first)) = start(Tool::Script, spec) else { return };
    let name = "it's $(late) \"now\"";
    run(&cluster, first, &format!("SELECT pg_create_restore_point($${name}$$)::text"));
    run(&cluster, first, "DROP TABLE kept");
    restore(&cluster, first, 0, &["--to-name", name]);
    let new = restoring_member(&cluster, first);
    let arguments = fs::read_to_string(cluster.nodes[new].dir.join("arguments"));
    assert_eq!(arguments.expect("the method ran"), format!("name\n{name}\n"));

    let second = cluster.others(first).into_iter().find(|k| *k != new).expect("a third node");
    cluster.nodes[new].kill();
    cluster.start(new);
    cluster.nodes[first].kill();
    wait_until("the failover", 60, || cluster.writable() == Some(second));
    control(&cluster, second, "--switch");
    assert_eq!(cluster.nodes[new].sql("SELECT count(*)::text FROM kept").as_deref(), Some("20000"));
    cluster.start(first);
    assert_replicas_match(&cluster, new, Some(second));
    control(&cluster, new, "--finish");
    assert_replicas_match(&cluster, new, None);

    let timeline = cluster.timeline(new);
    let is_archived = |number| archived(&cluster).contains(&format!("{number:08X}.history"));
    wait_until("`latest` to lead to the leader's timeline", 60, || (2..=timeline).all(is_archived));
    restore(&cluster, new, 0, &["--verify"]);
}

/// Spec: CUT-10, RES-10.
#[test]
fn outdated_member_restores_backup_after_only_copy_is_lost() {
    let Some((mut cluster, first)) = start(Tool::Script, Spec::default()) else { return };
    run(&cluster, first, "SELECT pg_create_restore_point('good')::text");
    restore(&cluster, first, 0, &["--to-name", "good"]);
    let new = restoring_member(&cluster, first);
    let third = 3 - first - new;
    cluster.nodes[third].kill();
    control(&cluster, first, "--switch");
    let refusal = ctl(&cluster, first, 1, &["restore", "--finish", "--force"]);
    assert!(refusal.contains("--allow-single-copy"), "{refusal}");
    // The frozen postmaster keeps the reserve from copying the new data.
    process::signal(cluster.nodes[new].postmaster().expect("the primary runs"), Signal::STOP);
    ctl(&cluster, first, 0, &["restore", "--finish", "--allow-single-copy", "--force"]);
    cluster.nodes[new].kill();
    cluster.start(third);
    wait_until("the advice", 60, || cluster.ctl(first, &["list"]).1.contains("--to-time TIME"));
    restore(&cluster, first, 0, &["--to-name", "good", "--timeline", "1", "--switch"]);
    let leader = cluster.wait_writable(60);
    assert_eq!(
        cluster.nodes[leader].sql("SELECT count(*)::text FROM kept").as_deref(),
        Some("20000")
    );
}

/// Spec: CUT-2, RES-4, RES-8, RES-9.
#[test]
fn failed_and_refused_restores_leave_cluster_unchanged() {
    let Some((cluster, leader)) = start(Tool::Script, Spec::steady()) else { return };
    let (own, replica) = (&cluster.nodes[leader].name, cluster.others(leader)[0]);
    for (words, cause) in [
        (&["--to-time", "2020-01-01 10:00"][..], "has no time zone"),
        (&["--to-time", "2999-01-01 10:00+00"], "is in the future"),
        (&["--to-lsn", "0/1", "--on", own], "is the leader"),
        (&["--to-lsn", "0/1", "--method", "other"], "has no method named other"),
    ] {
        let output = restore(&cluster, leader, 1, words);
        assert!(output.contains(cause), "{output}");
    }
    assert!(progress(&cluster, leader).is_null());

    let on = ["--on", &cluster.nodes[replica].name];
    let fails = |words: &[&str], cause: &str| {
        let output = restore(&cluster, leader, 1, &[words, &on].concat());
        assert!(output.contains(cause), "{output}");
        assert_replicas_match(&cluster, leader, None);
        assert_no_leftovers(&cluster);
    };
    let use_check = |text: &str| {
        let check = script(&cluster.nodes[replica].dir, "check", text);
        cluster.edit(replica, &json!({"restore": {"check": check}}));
        ctl(&cluster, leader, 0, &["reload", "e2e", "--force"]);
    };
    fails(&["--to-time", "2020-01-01 10:00+00"], "backup");
    use_check("echo no orders >&2; exit 3");
    fails(&["--verify", "--overwrite"], "no orders");
    use_check("true");
    restore(&cluster, leader, 0, &["--verify"]);
    assert!(archived(&cluster).iter().all(|name| name.starts_with("00000001")));
    assert_replicas_match(&cluster, leader, None);

    let foreign = cluster.root().join("archive/00000002.history");
    fs::write(&foreign, "1\t0/1000000\tclone\n").expect("write the history file");
    cluster.chown_to_daemon_user(&foreign);
    fails(&["--verify"], "00000002.history, which is not part of this cluster's history");
    fs::remove_file(foreign).expect("the file exists");

    let newest = archived(&cluster).into_iter().rfind(|name| name.len() == 24).expect("a segment");
    fs::remove_file(cluster.root().join("archive").join(newest)).expect("removed");
    fails(&["--verify"], "recovery");
    assert!(cluster.ctl(leader, &["doctor"]).1.contains("the last restore drill failed"));
}
