//! Tests that a restore is published only if it is correct, and is kept if the host is at fault.
use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::origin::Origin;
use crate::admin::scripts::{lines, script, scripts};
use crate::admin::single_node::{leads, single_node_spec};
use crate::harness::cluster::{Cluster, wait_until};
use crate::harness::{http, process};

/// Returns a method that restores `origin` and logs each run to `NAME.log` in `dir`.
fn method(origin: &Origin, (dir, name): (&Path, &str), more: &str, mut conf: Value) -> Value {
    if conf["restore_command"].is_null() {
        conf["restore_command"] = origin.restore_command().into();
    }
    json!({"command": origin.restore_script(dir, name, more), "recovery_conf": conf})
}

fn started(bootstrap: Value) -> Option<Cluster> {
    let mut cluster = Cluster::plan(single_node_spec(json!({"bootstrap": bootstrap})))?;
    cluster.start(0);
    Some(cluster)
}

fn wait_for_hint(cluster: &Cluster, text: &str) {
    wait_until(&format!("a hint with `{text}`"), 60, || {
        let status = http::get_json(&cluster.nodes[0].rest(), "/patroni").unwrap_or_default();
        status["surus"]["recovery"]["hint"].as_str().is_some_and(|hint| hint.contains(text))
    });
}

fn rows(cluster: &Cluster) -> Option<String> {
    cluster.nodes[0].sql("SELECT string_agg(x::text, ',' ORDER BY x) FROM t")
}

fn runs(dir: &Path, name: &str) -> usize {
    lines(&dir.join(name).display().to_string()).len()
}

/// Each method but the last would publish wrong data. Only PostgreSQL can parse the second time.
/// Spec: B-26.
#[test]
fn restore_is_rejected_for_newer_backup_or_gap_in_archive() {
    let dir = scripts();
    let Some(origin) = Origin::plain(31_210) else { return };
    origin.start();
    origin.sql("DROP ROLE IF EXISTS replicator; CREATE ROLE replicator VALID UNTIL '2020-01-01'");
    let lost = origin.sql("INSERT INTO t VALUES (4); SELECT pg_walfile_name(pg_switch_wal())");
    let lost = lost.lines().last().expect("a segment name").to_owned();
    origin.sql("INSERT INTO t VALUES (5); SELECT pg_switch_wal()");
    origin.stop();
    let with_gap = format!("test %f != {lost} && {}", origin.restore_command());
    // This command fails only for PostgreSQL, as if the network had failed during recovery.
    let unreliable =
        format!("test %f:%p != {lost}:pg_wal/RECOVERYXLOG && {}", origin.restore_command());
    let restore = |name, conf| method(&origin, (dir.path(), name), "", conf);
    let archive = scripts();
    let command = format!("cp %p $(mktemp {}/%f.XXXX)", archive.path().display());
    let parameters = json!({"archive_mode": "on", "archive_command": command});
    let bootstrap = json!({"methods": ["iso", "local", "xid", "gap", "outage", "whole"],
        "dcs": {"postgresql": {"parameters": parameters}},
        "iso": restore("iso", json!({"recovery_target_time": "2020-01-02 03:04:05+00"})),
        "local": restore("local", json!({"recovery_target_time": "Jan 2 2020 03:04:05"})),
        "xid": restore("xid", json!({"recovery_target_xid": "5"})),
        "gap": restore("gap", json!({"restore_command": with_gap})),
        "outage": restore("outage", json!({"restore_command": unreliable})),
        "whole": restore("whole", json!({}))});
    let Some(cluster) = started(bootstrap) else { return };
    wait_until("the node to become leader", 120, || leads(&cluster));
    assert_eq!(rows(&cluster).as_deref(), Some("1,2,3,4,5"));
    for reason in [
        "newer than recovery_target_time `2020-01-02 03:04:05+00`",
        "newer than recovery_target_time `Jan 2 2020 03:04:05`",
        "newer than recovery_target_xid `5`",
        &format!("{lost} is missing in the archive"),
        "restore_command failed, or the WAL is damaged",
    ] {
        assert!(cluster.nodes[0].log_count(reason) > 0, "the log does not contain: {reason}");
    }
    assert!(!cluster.nodes[0].data().join("surus_restore.json").exists());
    let histories = || {
        let files = fs::read_dir(archive.path()).expect("the archive").flatten();
        files.filter(|file| file.file_name().to_string_lossy().contains(".history")).count()
    };
    wait_until("the accepted timeline in the archive", 30, || histories() > 0);
    assert_eq!(histories(), 1, "a rejected restore was archived");
    let expiry = "SELECT rolvaliduntil FROM pg_roles WHERE rolname = 'replicator'";
    assert_eq!(cluster.nodes[0].sql(expiry).as_deref(), Some("infinity"));
}

/// One restore survives a missing include file, a wrong restore_command and a failing script.
#[test]
fn restore_is_kept_while_host_is_repaired() {
    let dir = scripts();
    let Some(origin) = Origin::plain(31_220) else { return };
    let included = dir.path().join("tuning.conf");
    let more = format!("echo \"include '{}'\" >> $data/postgresql.conf", included.display());
    let conf = json!({"restore_command": "cp /no/such/archive/%f %p"});
    let pitr = method(&origin, (dir.path(), "restore"), &more, conf);
    let post_bootstrap = script(dir.path(), "finish", "test -e $0.works");
    let bootstrap = json!({"methods": ["pitr", "initdb"], "pitr": pitr,
        "post_bootstrap": post_bootstrap});
    let Some(cluster) = started(bootstrap) else { return };
    let reload = || cluster.nodes[0].signal(rustix::process::Signal::HUP);
    wait_for_hint(&cluster, "tuning.conf");
    fs::write(&included, "").expect("written");
    reload();
    wait_for_hint(&cluster, "recovery would lose all changes after the backup");
    let conf = json!({"restore_command": origin.restore_command()});
    cluster.edit(0, &json!({"bootstrap": {"pitr": {"recovery_conf": conf}}}));
    reload();
    wait_for_hint(&cluster, "finish ended with exit code 1");
    fs::write(dir.path().join("finish.works"), "").expect("written");
    reload();
    wait_until("the node to become leader", 60, || leads(&cluster));
    assert_eq!((rows(&cluster).as_deref(), runs(dir.path(), "restore")), (Some("1,2,3"), 1));
}

/// Promise P5.
#[test]
fn blocked_restore_is_replaced_when_its_command_changes() {
    let dir = scripts();
    let Some(origin) = Origin::plain(31_230) else { return };
    let broken = "echo \"include 'absent.conf'\" >> $data/postgresql.conf";
    let pitr = method(&origin, (dir.path(), "broken"), broken, json!({}));
    let Some(cluster) = started(json!({"method": "pitr", "pitr": pitr})) else { return };
    wait_for_hint(&cluster, "retrying with the restored data");
    let pitr = method(&origin, (dir.path(), "fixed"), "", json!({}));
    cluster.edit(0, &json!({"bootstrap": {"pitr": pitr}}));
    cluster.nodes[0].signal(rustix::process::Signal::HUP);
    wait_until("the node to become leader", 60, || leads(&cluster));
    assert_eq!((runs(dir.path(), "broken"), runs(dir.path(), "fixed")), (1, 1));
}

/// PostgreSQL pauses where the WAL raises a limit; PostgreSQL 13 exits there. The host then fails
/// during the end-of-recovery checkpoint, when recovery.signal no longer exists.
/// Spec: B-22.
#[test]
fn recovery_continues_to_target_after_wal_raises_limit() {
    let dir = scripts();
    let Some(origin) = Origin::plain(31_240) else { return };
    origin.start();
    origin.sql("ALTER SYSTEM SET max_locks_per_transaction = 99");
    origin.stop();
    origin.start();
    origin.sql("INSERT INTO t VALUES (4)");
    origin.sql("SELECT pg_create_restore_point('later')");
    origin.sql("INSERT INTO t VALUES (5)");
    origin.sql("SELECT pg_switch_wal()");
    origin.stop();
    let conf = json!({"recovery_target_name": "later", "recovery_target_action": "pause"});
    let pitr = method(&origin, (dir.path(), "restore"), "", conf);
    let Some(mut cluster) = started(json!({"method": "pitr", "pitr": pitr})) else { return };
    let resume =
        |cluster: &Cluster| cluster.nodes[0].private_sql("SELECT pg_wal_replay_resume()::text");
    wait_for_hint(&cluster, "paused at its target");

    let checkpointer = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'";
    let pid = cluster.nodes[0].private_sql(checkpointer).and_then(|pid| pid.parse().ok());
    process::signal(pid.expect("a checkpointer"), rustix::process::Signal::STOP);
    resume(&cluster).expect("the server responds");
    let history = cluster.nodes[0].data().join("pg_wal/00000002.history");
    wait_until("the new timeline", 30, || history.exists());
    cluster.nodes[0].kill();
    cluster.start(0);
    wait_for_hint(&cluster, "paused at its target");
    resume(&cluster).expect("the server responds");
    wait_until("the node to become leader", 60, || leads(&cluster));
    assert_eq!((rows(&cluster).as_deref(), runs(dir.path(), "restore")), (Some("1,2,3,4"), 1));
    assert_eq!(cluster.timeline(0), 2);
}

/// An archive of pg_receivewal has no history file for a skipped timeline ID.
#[test]
fn restore_follows_timeline_beyond_missing_history_file() {
    let dir = scripts();
    let Some(origin) = Origin::plain(31_290) else { return };
    fs::write(origin.data().join("pg_wal/00000002.history"), "# skipped\n").expect("written");
    fs::write(origin.data().join("recovery.signal"), "").expect("written");
    let settings =
        "restore_command = false\nrecovery_target_timeline = current\nhot_standby = off\n";
    let auto_conf = origin.data().join("postgresql.auto.conf");
    let own = fs::read_to_string(&auto_conf).expect("the file exists");
    fs::write(auto_conf, own + settings).expect("written");
    origin.start();
    let pid_file = origin.data().join("postmaster.pid");
    wait_until("the promotion", 30, || {
        fs::read_to_string(&pid_file).is_ok_and(|text| text.contains("\nready"))
    });
    origin.sql("INSERT INTO t VALUES (4); SELECT pg_switch_wal()");
    origin.stop();
    assert!(!origin.archive().join("00000002.history").exists());
    let pitr = method(&origin, (dir.path(), "pitr"), "", json!({}));
    let Some(cluster) = started(json!({"method": "pitr", "pitr": pitr})) else { return };
    wait_until("the node to become leader", 120, || leads(&cluster));
    assert_eq!(rows(&cluster).as_deref(), Some("1,2,3,4"));
    assert_eq!(cluster.timeline(0), 4);
}
