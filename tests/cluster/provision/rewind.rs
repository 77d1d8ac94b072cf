//! Black-box tests of pg_rewind: how it is invoked, and where it gets WAL that is missing locally.
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use rustix::process::Signal;
use serde_json::json;

use crate::admin::scripts::{plain_script, scripts};
use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};
use crate::harness::{http, process};

/// Returns a directory of PostgreSQL binaries whose pg_rewind logs its calls, and that log's path.
fn logging_bin_dir(dir: &Path) -> (PathBuf, PathBuf) {
    let (bin, log) = (dir.join("bin"), dir.join("rewind.log"));
    let real = bin_dir().expect("the PostgreSQL binaries were found earlier");
    fs::create_dir(&bin).expect("create the directory");
    for entry in fs::read_dir(&real).expect("read the binary directory").flatten() {
        if entry.file_name() != "pg_rewind" {
            symlink(entry.path(), bin.join(entry.file_name())).expect("create the symlink");
        }
    }
    fs::write(&log, "").expect("create the log file");
    fs::set_permissions(&log, fs::Permissions::from_mode(0o666)).expect("chmod");
    let (to, real) = (log.display(), real.display());
    let body = format!(
        "case \"$*\" in *--help*|*--version*) ;; *) echo \"$@\" >> {to}; env | grep -E \
         '^(LANG|LC_ALL|PG)' >> {to}; test ! -e {to}.hook || . {to}.hook;; esac\n\
         exec {real}/pg_rewind \"$@\""
    );
    plain_script(&bin, "pg_rewind", &body);
    (bin, log)
}

fn run(cluster: &Cluster, k: usize, statements: &[&str]) {
    for statement in statements {
        cluster.nodes[k].column(statement).expect("the node accepts writes");
    }
}

/// Removes the WAL before the last checkpoint, which PostgreSQL would have recycled.
fn remove_old_wal(cluster: &Cluster, k: usize, needed: &str) -> usize {
    let dir = cluster.nodes[k].data().join("pg_wal");
    let names = fs::read_dir(&dir).expect("read pg_wal").flatten().map(|e| e.file_name());
    let old = names.filter_map(|name| name.into_string().ok());
    let old: Vec<String> = old.filter(|n| n.len() == 24 && n.as_str() < needed).collect();
    old.iter().for_each(|name| fs::remove_file(dir.join(name)).expect("remove the segment"));
    old.len()
}

/// Freezes the leader's walsenders, so that its replicas receive no more WAL.
pub fn freeze_walsenders(cluster: &Cluster, leader: usize) {
    for pid in process::of(&cluster.nodes[leader].data()) {
        if process::title(pid).contains("walsender") {
            process::signal(pid, Signal::STOP);
        }
    }
}

/// Returns true if the other members have received the leader's current LSN.
fn lsn_is_known(cluster: &Cluster, leader: usize) -> bool {
    let end = "SELECT pg_wal_lsn_diff(pg_current_wal_flush_lsn(), '0/0')";
    let end = cluster.nodes[leader].sql(end).and_then(|end| end.parse::<u64>().ok());
    let path = format!("/dcs/members/{}", cluster.nodes[leader].name);
    let has_lsn = |k: &usize| {
        let member = http::get_json(&cluster.nodes[*k].rest(), &path).unwrap_or_default();
        member["xlog_location"].as_u64() >= end
    };
    end.is_some() && cluster.others(leader).iter().all(has_lsn)
}

/// Returns the losses that this node reports: the bytes of WAL that a new leader lacked, and the
/// number of commits if known.
pub fn reported_losses(cluster: &Cluster, k: usize) -> Vec<(u64, Option<u64>)> {
    let events = http::get_json(&cluster.nodes[k].rest(), "/events").unwrap_or_default();
    let events = events.as_array().into_iter().flatten();
    let losses = events.filter(|event| event["kind"] == "loss");
    losses.map(|loss| (loss["bytes"].as_u64().unwrap_or(0), loss["commits"].as_u64())).collect()
}

/// Two rows had reached no replica when the leader's machine failed. The lost bytes are derived
/// from its last reported LSN. The commits can be counted once its data is available again.
#[test]
fn wal_missing_on_new_leader_is_reported() {
    let Some(mut cluster) = Cluster::start_all(Spec { ttl_s: 3, ..Spec::default() }) else {
        return;
    };
    let old = cluster.leader();
    run(&cluster, old, &["INSERT INTO acked VALUES (1)"]);
    let shared = |k: &usize| cluster.stored(*k).len() == 1;
    wait_until("the row on all nodes", 30, || cluster.numbers().iter().all(shared));
    freeze_walsenders(&cluster, old);
    run(&cluster, old, &["INSERT INTO acked VALUES (2)", "INSERT INTO acked VALUES (3)"]);
    wait_until("the other members to know the leader's LSN", 30, || lsn_is_known(&cluster, old));
    cluster.nodes[old].kill();
    let next = cluster.wait_writable(60);
    let at_least = || matches!(reported_losses(&cluster, next)[..], [(1.., None)]);
    wait_until("a loss report based on the last LSN", 30, at_least);
    cluster.start(old);
    let counted = || matches!(reported_losses(&cluster, next)[..], [(1.., Some(2..))]);
    wait_until("a loss report based on the old leader's WAL", 60, counted);
    cluster.wait_settled(60);
    assert_eq!(cluster.stored(old).into_iter().collect::<Vec<_>>(), [1]);
    assert_eq!(cluster.nodes[old].log_count("could not calculate the disk space"), 0);
    wait_until("the bytes in the metrics", 30, || {
        let metrics = http::get(&cluster.nodes[old].rest(), "/metrics").unwrap_or_default().1;
        let lost = metrics.lines().find(|line| line.starts_with("surus_lost_wal_bytes_total{"));
        lost.is_some_and(|line| !line.ends_with(" 0"))
    });
}

/// Makes the leader forget its WAL before a new checkpoint, like a primary that was built from a
/// recent base backup.
fn remove_wal_since_promotion(cluster: &Cluster, leader: usize) {
    run(cluster, leader, &["SELECT pg_switch_wal()", "CHECKPOINT", "INSERT INTO acked VALUES (9)"]);
    let has_row = |k: &usize| cluster.stored(*k).contains(&9);
    wait_until("the row on the replica", 30, || cluster.others(leader).iter().any(has_row));
    let redo = "SELECT pg_walfile_name(redo_lsn) FROM pg_control_checkpoint()";
    let needed = cluster.nodes[leader].sql(redo).expect("the leader responds");
    assert!(remove_old_wal(cluster, leader, &needed) > 0, "before {needed}");
}

/// pg_rewind would succeed, but the server would never become consistent.
#[test]
fn member_is_rebuilt_if_wal_after_divergence_is_gone() {
    let Some(mut cluster) = Cluster::start_all(Spec { ttl_s: 3, ..Spec::default() }) else {
        return;
    };
    let old = cluster.leader();
    freeze_walsenders(&cluster, old);
    run(&cluster, old, &["INSERT INTO acked VALUES (2)"]);
    cluster.nodes[old].kill();
    let next = cluster.wait_writable(60);
    remove_wal_since_promotion(&cluster, next);
    cluster.start(old);
    cluster.wait_settled(60);
    cluster.wait_same_rows();
    assert!(cluster.nodes[old].log_count("does not have WAL segment") > 0);
    wait_until("the event", 20, || {
        let events = cluster.ctl(next, &["events", "-f", "json"]).1;
        events.contains("because the rewind failed") && events.contains("not have WAL segment")
    });
}

/// Starts the former primary, and requires a rewind although restore_command fails for `segment`,
/// pg_rewind fails, and the daemon is killed. Each program runs the file `*.hook` first.
fn return_through_temporary_errors(cluster: &mut Cluster, old: usize, segment: &Path, log: &Path) {
    let (restore, rewind) = (segment.with_extension("hook"), log.with_extension("log.hook"));
    let lock = cluster.nodes[old].data().join("postmaster.pid");
    let reused = cluster.nodes[cluster.leader()].postmaster().expect("the leader runs");
    let set = |file: &Path, text: &str| fs::write(file, text).expect("write the file");
    set(&restore, "echo the repository is offline; exit 103");
    set(&rewind, "echo the connection was reset; exit 1");
    cluster.start(old);
    let quotes = |cluster: &Cluster, error: &str| {
        wait_until(error, 60, || cluster.nodes[old].log_count(error) > 0);
    };
    quotes(cluster, "the repository is offline");
    set(&lock, &format!("{reused}\n"));
    cluster.chown_to_daemon_user(&lock);
    set(&restore, "");
    quotes(cluster, "the connection was reset");
    assert!(!lock.exists(), "the stale lock file would prevent a crash recovery");
    let waits = log.with_extension("waits");
    set(&rewind, &format!("touch {}; sleep 600", waits.display()));
    wait_until("the next attempt", 60, || waits.exists());
    cluster.nodes[old].kill_daemon();
    set(&rewind, "");
    cluster.start(old);
    cluster.wait_settled(60);
    cluster.wait_same_rows();
    for name in ["data.diverged", "data.rewind"] {
        assert!(!cluster.nodes[old].dir.join(name).exists(), "the member was copied again");
    }
}

/// Spec: RW-5, RW-6.
#[test]
fn rewind_fetches_missing_wal_from_archive() {
    let dir = scripts();
    let Some(_) = bin_dir() else { return };
    let (bin, log) = logging_bin_dir(dir.path());
    let archive = dir.path().display();
    let restore = format!("test ! -e {archive}/%f.hook || . {archive}/%f.hook; cp {archive}/%f %p");
    let file = json!({"postgresql": {
        "bin_dir": bin,
        "parameters": {"archive_mode": "on", "archive_command": format!("cp %p {archive}/%f")},
        "recovery_conf": {"restore_command": restore},
    }});
    let spec = Spec { ttl_s: 2, file, ..Spec::default() };
    let Some(mut cluster) = Cluster::start_all(spec) else { return };
    let old = cluster.leader();
    // Put the last common checkpoint into a separate WAL segment.
    run(&cluster, old, &["CHECKPOINT", "SELECT pg_switch_wal()", "INSERT INTO acked VALUES (1)"]);
    let shared = |k: &usize| cluster.stored(*k).len() == 1;
    wait_until("the row on all nodes", 30, || cluster.numbers().iter().all(shared));
    freeze_walsenders(&cluster, old);
    run(&cluster, old, &["INSERT INTO acked VALUES (2)", "SELECT pg_switch_wal()", "CHECKPOINT"]);
    let redo = "SELECT pg_walfile_name(redo_lsn) FROM pg_control_checkpoint()";
    let needed = cluster.nodes[old].sql(redo).expect("the leader responds");
    let archived = "SELECT last_archived_wal >= last_failed_wal OR last_failed_wal IS NULL FROM \
                    pg_stat_archiver WHERE last_archived_wal IS NOT NULL";
    wait_until("the archive", 30, || cluster.nodes[old].sql(archived).as_deref() == Some("t"));
    cluster.nodes[old].kill();
    wait_until("another node to become leader", 30, || {
        cluster.writable().is_some_and(|k| k != old)
    });
    assert!(remove_old_wal(&cluster, old, &needed) > 0, "before {needed}");
    // The WAL after the point of divergence is then only in the archive, too.
    let next = cluster.leader();
    let first = cluster.nodes[next].sql("SELECT pg_walfile_name(pg_switch_wal())");
    let first = dir.path().join(first.expect("the leader responds"));
    wait_until("the new timeline in the archive", 30, || first.exists());
    remove_wal_since_promotion(&cluster, next);
    return_through_temporary_errors(&mut cluster, old, &first, &log);
    let invocations = fs::read_to_string(log).expect("read the invocation log");
    let conf = cluster.nodes[old].data().join("postgresql.conf");
    let config = format!("--config-file={}", conf.display());
    let has_option = "SELECT current_setting('server_version_num')::int >= 150000";
    let has_option = cluster.nodes[next].sql(has_option).expect("the leader responds") == "t";
    assert_eq!(invocations.contains(&config), has_option, "{invocations}");
    let wanted = [
        "--restore-target-wal",
        "LANG=C",
        "LC_ALL=C",
        "PGOPTIONS=",
        "-c statement_timeout=0",
        "PGPASSFILE=",
        "tcp_user_timeout=600000 --progress",
        "-c tcp_user_timeout=600000",
    ];
    for wanted in wanted {
        assert!(invocations.contains(wanted), "{wanted} is missing in {invocations}");
    }
    assert!(!invocations.contains("geheim"), "{invocations}");
}
