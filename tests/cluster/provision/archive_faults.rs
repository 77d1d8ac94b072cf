//! Tests replicas whose WAL archive lacks a segment or contains another server's WAL.
use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use surus_pure::doctor::Finding;

use super::origin::as_postgres;
use crate::admin::scripts::{plain_script, scripts};
use crate::harness::cluster::{Cluster, Spec, bin_dir, major_version, wait_until};
use crate::harness::http;
use crate::harness::sql::PASSWORD;

/// Starts two nodes that archive to `dir`, and returns the cluster, its leader and its replica.
fn archiving_pair(dir: &Path, mut postgresql: Value) -> Option<(Cluster, usize, usize)> {
    let archive = dir.display();
    postgresql["parameters"] = json!({
        "archive_mode": "on", "archive_command": format!("cp %p {archive}/%f"),
    });
    postgresql["recovery_conf"] = json!({"restore_command": format!("cp {archive}/%f %p")});
    let file = json!({ "postgresql": postgresql });
    let cluster = Cluster::start_all(Spec { nodes: 2, file, ..Spec::steady() })?;
    let leader = cluster.leader();
    let replica = cluster.others(leader)[0];
    Some((cluster, leader, replica))
}

/// Returns replica methods that begin with the backup in `dir`. Each run adds a line to `runs`.
fn methods_with_old_backup(dir: &Path) -> Value {
    let body = format!(
        "echo >> {}\nfor a; do case $a in \
         --datadir=*) cp -a {}/. \"${{a#*=}}\" || exit; esac; done",
        dir.join("runs").display(),
        dir.join("backup").display()
    );
    json!({"create_replica_methods": ["old", "basebackup"],
        "old": {"command": plain_script(dir, "old.sh", &body)}})
}

/// Takes the backup that [`methods_with_old_backup`] restores.
fn take_backup(cluster: &Cluster, leader: usize, dir: &Path) {
    let address = cluster.address(leader);
    let source = format!(
        "host={} port={} user=postgres password={PASSWORD}",
        address.host, address.postgresql
    );
    let program = bin_dir().expect("the cluster is running").join("pg_basebackup");
    let to = dir.join("backup").display().to_string();
    as_postgres(&program.display().to_string(), &["-N", "-c", "fast", "-d", &source, "-D", &to]);
}

#[track_caller]
fn wait_for_finding(cluster: &Cluster, k: usize, id: &str) -> Finding {
    let mut found = None;
    wait_until(id, 90, || {
        let output = cluster.ctl(k, &["doctor", "-f", "json"]).1;
        let all: Vec<Finding> = serde_json::from_str(&output).unwrap_or_default();
        let name = Some(&cluster.nodes[k].name);
        found = all.into_iter().find(|it| it.id == id && it.member.as_ref() == name);
        found.is_some()
    });
    found.expect("the finding was reported")
}

/// Inserts a row, completes its WAL segment and returns the segment's name.
#[track_caller]
fn write_segment(cluster: &Cluster, leader: usize, id: u32) -> String {
    let node = &cluster.nodes[leader];
    node.column(&format!("INSERT INTO acked VALUES ({id})")).expect("the leader accepts writes");
    node.sql("SELECT pg_walfile_name(pg_switch_wal())").expect("the leader responds")
}

/// The fork is ahead of the replica, so PostgreSQL would accept the foreign timeline and never
/// stream again. The fixed target must not keep a replica or a new copy from following the next
/// leader.
#[test]
fn replica_ignores_foreign_timeline_and_follows_next_one() {
    let dir = scripts();
    let methods = methods_with_old_backup(dir.path());
    let Some((mut cluster, leader, replica)) = archiving_pair(dir.path(), methods) else { return };
    take_backup(&cluster, leader, dir.path());
    assert_eq!(cluster.nodes[replica].stop(30), Some(0));
    write_segment(&cluster, leader, 1);
    let fork = cluster.nodes[leader].sql("SELECT pg_current_wal_lsn()").expect("an LSN");
    let (path, foreign) = (dir.path().join("00000002.history"), format!("1\t{fork}\ttest\n"));
    fs::write(&path, &foreign).expect("write the history file");
    cluster.chown_to_daemon_user(&path);
    write_segment(&cluster, leader, 2);
    cluster.start(replica);
    wait_until("both rows", 60, || cluster.stored(replica).len() == 2);
    let finding = wait_for_finding(&cluster, replica, "foreign_history");
    assert!(finding.sentence.contains("00000002.history"), "{finding:?}");
    let metrics = http::get(&cluster.nodes[replica].rest(), "/metrics").unwrap_or_default().1;
    let sample = metrics.lines().find(|line| line.starts_with("surus_foreign_timeline{"));
    assert!(sample.is_some_and(|line| line.ends_with(" 1")), "{sample:?}");

    let target = |k: usize| cluster.nodes[k].sql("SHOW recovery_target_timeline");
    assert_eq!(target(replica).as_deref(), Some("1"));
    cluster.wait_settled(60);
    cluster.switch_over();
    assert_eq!(cluster.wait_settled(90), replica);
    write_segment(&cluster, replica, 3);
    wait_until("the third row", 60, || cluster.stored(leader).len() == 3);
    wait_until("the new history", 60, || dir.path().join("00000003.history").exists());
    assert_eq!(fs::read_to_string(path).expect("the file is kept"), foreign);

    // Without the new history, a copy of the old backup starts with the target 1.
    fs::remove_file(dir.path().join("00000003.history")).expect("remove the history file");
    let started = "SELECT pg_postmaster_start_time()";
    let before = cluster.nodes[leader].sql(started);
    let name = &cluster.nodes[leader].name;
    let (code, output) = cluster.ctl(replica, &["reinit", "e2e", name, "--force"]);
    assert_eq!(code, 0, "{output}");
    let timeline = "SELECT received_tli FROM pg_stat_wal_receiver WHERE status = 'streaming'";
    wait_until("the new copy", 60, || cluster.nodes[leader].sql(started) > before);
    wait_until("the new timeline", 60, || {
        cluster.nodes[leader].sql(timeline).as_deref() == Some("3")
    });
}

/// A rejected login must not cost the copy. Once the leader confirms that the segment is gone, the
/// next method runs.
#[test]
fn replica_without_wal_is_reported_and_built_by_next_method() {
    let dir = scripts();
    let methods = methods_with_old_backup(dir.path());
    let Some((mut cluster, leader, replica)) = archiving_pair(dir.path(), methods) else { return };
    take_backup(&cluster, leader, dir.path());
    assert_eq!(cluster.nodes[replica].stop(30), Some(0));
    let segments = [1, 2, 3].map(|id| write_segment(&cluster, leader, id));
    wait_until("the archive", 60, || dir.path().join(&segments[2]).exists());
    for place in [dir.path().to_owned(), cluster.nodes[leader].data().join("pg_wal")] {
        fs::remove_file(place.join(&segments[1])).expect("remove the segment");
    }
    cluster.start(replica);
    let finding = wait_for_finding(&cluster, replica, "wal_removed");
    assert!(finding.sentence.contains(&segments[1]) && finding.remedy.contains("--keep-data"));

    let alter = |option: &str| {
        cluster.nodes[leader].column(&format!("ALTER ROLE replicator {option}")).expect("accepted");
    };
    let runs = dir.path().join("runs");
    let copies = || fs::read_to_string(&runs).expect("the method has run").lines().count();
    let before = copies();
    alter("NOLOGIN");
    let name = &cluster.nodes[replica].name;
    let (code, output) = cluster.ctl(leader, &["reinit", "e2e", name, "--force"]);
    assert_eq!(code, 0, "{output}");
    wait_for_finding(&cluster, replica, "build_stalled");
    alter("LOGIN");
    wait_until("all rows", 180, || cluster.stored(replica).len() == 3);
    assert_eq!(copies(), before + 1);
}

/// Archives a copy of the leader's current segment with another system identifier.
fn archive_foreign_segment(cluster: &Cluster, leader: usize, dir: &Path) -> std::path::PathBuf {
    let node = &cluster.nodes[leader];
    let name = node.sql("SELECT pg_walfile_name(pg_current_wal_lsn())").expect("a name");
    let mut bytes = fs::read(node.data().join("pg_wal").join(&name)).expect("the segment exists");
    bytes[24] ^= 1;
    let (temporary, path) = (dir.join("temporary"), dir.join(name));
    fs::write(&temporary, bytes).expect("write the segment");
    cluster.chown_to_daemon_user(&temporary);
    fs::rename(temporary, &path).expect("rename the segment");
    path
}

/// The second segment appears too late for a periodic check. Promise P2.
#[test]
fn foreign_segment_is_reported_and_replaces_no_wal() {
    let dir = scripts();
    let Some((cluster, leader, replica)) = archiving_pair(dir.path(), json!({})) else {
        return;
    };
    let foreign = archive_foreign_segment(&cluster, leader, dir.path());
    wait_for_finding(&cluster, replica, "foreign_wal");
    let is_suspended = || cluster.nodes[replica].sql("SHOW restore_command").as_deref() == Some("");
    wait_until("the suspension", 30, || is_suspended() || major_version() == Some(13));
    fs::remove_file(foreign).expect("remove the segment");
    wait_until("restore_command", 60, || !is_suspended());

    cluster.nodes[leader].column("INSERT INTO acked VALUES (1)").expect("a commit");
    cluster.wait_same_rows();
    archive_foreign_segment(&cluster, leader, dir.path());
    let disconnect = "SELECT pg_terminate_backend(pid) FROM pg_stat_replication";
    cluster.nodes[leader].column(disconnect).expect("the leader responds");
    let log = cluster.nodes[replica].state().join("postgresql/postgresql.log");
    let is_rejected =
        || fs::read_to_string(&log).is_ok_and(|text| text.contains("\narchived 00000001"));
    wait_until("the rejection", 30, || is_rejected() || is_suspended());
    cluster.switch_over();
    assert_eq!(cluster.wait_settled(90), replica);
    assert_eq!(cluster.stored(replica).len(), 1);
}
