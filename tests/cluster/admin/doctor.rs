//! Tests of `surus doctor` on real clusters. Each test calls it continuously through a failure.
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use surus_pure::doctor::{Finding, Severity};

use crate::disk::{mount_volume, run, text, unshare_mounts};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::prerequisite::require;

/// The findings that the test configuration and a busy host cause.
const UNRELATED: [&str; 6] = [
    "unchecked",
    "short_password",
    "trust_authentication",
    "exposed_file",
    "slow_log",
    "memory_short",
];

/// Returns the warnings and critical findings, or `None` if no member responds.
pub(super) fn try_doctor(cluster: &Cluster, k: usize) -> Option<Vec<Finding>> {
    let (code, output) = cluster.ctl(k, &["doctor", "-f", "json"]);
    if code == 3 {
        return None;
    }
    let mut found: Vec<Finding> = serde_json::from_str(&output).expect(&output);
    found.retain(|one| one.severity < Severity::Info && !UNRELATED.contains(&one.id.as_str()));
    Some(found)
}

fn doctor(cluster: &Cluster, k: usize) -> Vec<Finding> {
    try_doctor(cluster, k).expect("a member responds")
}

fn about(cluster: &Cluster, k: usize) -> Vec<Finding> {
    let mut found = doctor(cluster, k);
    found.retain(|one| one.member.as_ref() == Some(&cluster.nodes[k].name));
    found
}

/// Starts a cluster and returns it with its primary and one replica.
fn started() -> Option<(Cluster, usize, usize)> {
    let cluster = Cluster::start_all(Spec::steady())?;
    let primary = cluster.leader();
    let replica = cluster.others(primary)[0];
    Some((cluster, primary, replica))
}

#[test]
fn first_start_is_neither_critical_nor_healthy() {
    let Some(mut cluster) = Cluster::plan(Spec::steady()) else { return };
    assert_eq!(cluster.ctl(0, &["doctor"]).0, 3, "no member is running");
    cluster.start(0);
    wait_until("the first node responds", 30, || try_doctor(&cluster, 0).is_some());
    let alone = doctor(&cluster, 0);
    assert!(alone.iter().any(|one| one.id == "initializing"), "{alone:?}");
    (1..3).for_each(|k| cluster.start(k));
    wait_until("doctor finds nothing", 120, || {
        let found = doctor(&cluster, 0);
        assert!(found.iter().all(|one| one.severity == Severity::Warning), "{found:?}");
        found.is_empty()
    });
    assert_eq!(cluster.streaming_from(cluster.leader()).len(), 2);
}

#[test]
fn failed_start_is_reported_steadily_with_its_cause() {
    let Some((cluster, _, replica)) = started() else { return };
    let node = &cluster.nodes[replica];
    // The preflight check takes this directory for the library, so the restart is attempted.
    fs::create_dir(node.dir.join("misspelt")).expect("mkdir");
    let path = format!("ALTER SYSTEM SET dynamic_library_path = '$libdir:{}'", text(&node.dir));
    node.column(&path).expect("accepted");
    node.column("ALTER SYSTEM SET shared_preload_libraries = 'misspelt'").expect("accepted");
    let cause = "could not start PostgreSQL: FATAL:  could not access file \"misspelt\"";
    let (_, output) = cluster.ctl(replica, &["restart", "e2e", &node.name, "--force"]);
    assert!(output.contains(&format!("(restart failed: {cause}")), "{output}");

    let log = node.state().join("postgresql/postgresql.log");
    let attempts =
        || fs::read_to_string(&log).expect("a log").matches("FATAL:  could not access").count();
    let mut has_state = false;
    wait_until("three attempts and the state `start failed`", 60, || {
        let found = about(&cluster, replica);
        let [one] = &found[..] else { panic!("{found:?}") };
        assert!(one.sentence.starts_with(cause) && one.sentence.ends_with(text(&log)), "{one:?}");
        let status = http::get_json(&node.rest(), "/patroni").unwrap_or_default();
        has_state |= status["state"] == "start failed";
        has_state && attempts() >= 3
    });
    fs::write(node.data().join("postgresql.auto.conf"), "").expect("written");
    wait_until("doctor finds nothing", 60, || doctor(&cluster, replica).is_empty());
}

#[test]
fn replica_is_reported_while_it_streams_between_crashes() {
    let Some((cluster, primary, replica)) = started() else { return };
    let node = &cluster.nodes[replica];
    let has_crashed = || about(&cluster, replica).iter().any(|one| one.id == "crashed");
    for _ in 0..3 {
        let postmaster = node.postmaster().expect("PostgreSQL is running");
        kill_process(Pid::from_raw(postmaster).expect("a PID"), Signal::KILL).expect("killed");
        wait_until("the crash is reported", 30, has_crashed);
        wait_until("the replica streams again", 60, || {
            let is_new = node.postmaster().is_some_and(|pid| pid != postmaster);
            let is_up = is_new && node.sql("SELECT 1").is_some();
            let streams = is_up && cluster.streaming_from(primary).contains(&replica);
            assert!(has_crashed(), "{:?}", doctor(&cluster, replica));
            streams
        });
    }
}

#[test]
fn replica_in_archive_recovery_is_reported() {
    let parameters = json!({"recovery_conf": {"restore_command": "false"}});
    let spec = Spec { nodes: 2, file: json!({"postgresql": parameters}), ..Spec::steady() };
    let Some(cluster) = Cluster::start_all(spec) else { return };
    let primary = cluster.leader();
    let replica = cluster.others(primary)[0];
    cluster.nodes[primary].column("ALTER ROLE replicator NOLOGIN").expect("accepted");
    let disconnect = "SELECT pg_terminate_backend(pid) FROM pg_stat_replication";
    cluster.nodes[primary].column(disconnect).expect("accepted");
    wait_until("the replica is reported", 30, || !about(&cluster, replica).is_empty());
    wait_until("the cause is reported", 60, || {
        let found = about(&cluster, replica);
        assert!(!found.is_empty());
        found[0].id == "cannot_stream"
    });
}

/// Each fault leaves the cluster working until a server restarts or a replica reconnects.
#[test]
fn obstacles_to_next_start_are_reported_by_another_member() {
    let Some((cluster, primary, replica)) = started() else { return };
    let node = &cluster.nodes[replica];
    let wait_for = |expected: &[&str]| {
        wait_until(&format!("the findings {expected:?}"), 60, || {
            let mut found = doctor(&cluster, primary);
            found.retain(|one| one.member.as_ref() == Some(&node.name));
            found.iter().map(|one| one.id.as_str()).eq(expected.iter().copied())
        });
    };
    let reload = || cluster.surus(&["reload", "--pid", &node.daemon().to_string()], replica);
    let edit = |file: &Path, more: &str| {
        let before = fs::read_to_string(file).expect("the file exists");
        fs::write(file, format!("{before}\n{more}\n")).expect("written");
        before
    };

    let before = edit(&node.config(), "  oops: [");
    assert_eq!(reload().0, 1);
    wait_until("the daemon's error", 30, || node.log_count("ERROR: could not reload") == 1);
    wait_for(&["invalid_config"]);
    fs::write(node.config(), before).expect("written");
    wait_for(&["reload_failed"]);
    assert_eq!(reload(), (0, String::new()));

    let (certificate, key) = (node.dir.join("server.crt"), node.dir.join("server.key"));
    let issue = |days: &str| {
        let request = ["req", "-x509", "-nodes", "-subj", "/CN=pg", "-days", days];
        let files = ["-out", text(&certificate), "-keyout", text(&key)];
        run("openssl", &[&request[..], &files].concat()).expect("openssl runs");
        cluster.chown_to_daemon_user(&key);
    };
    issue("2");
    let tls = json!({"ssl": "on", "ssl_cert_file": certificate, "ssl_key_file": key});
    cluster.edit(replica, &json!({"postgresql": {"parameters": tls}}));
    assert_eq!(reload().0, 0);
    wait_for(&["certificate_expires"]);
    // The daemon loads the renewed certificate without a reload by the operator.
    issue("90");
    wait_for(&[]);

    node.column("ALTER SYSTEM SET max_connections = 200").expect("accepted");
    node.column("SELECT pg_reload_conf()").expect("accepted");
    edit(&node.data().join("pg_hba.conf"), "hots all all all reject");
    cluster.nodes[primary].column("ALTER ROLE replicator NOLOGIN").expect("accepted");
    wait_for(&["cannot_reconnect", "ignored_setting", "invalid_hba"]);
}

/// A small file system. It is unmounted on drop.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mount(cluster: &Cluster, dir: &Path) -> Result<SmallDisk, String> {
        fs::create_dir_all(dir).map_err(|error| error.to_string())?;
        mount_volume(dir, 256)?;
        cluster.chown_to_daemon_user(dir);
        Ok(SmallDisk(dir.to_owned()))
    }

    fn fill(&self) {
        let mut file = fs::File::options()
            .create(true)
            .append(true)
            .open(self.0.join("filler"))
            .expect("opened");
        let block = vec![0; 1 << 20];
        while file.write_all(&block).is_ok() {}
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        run("umount", &["--lazy", text(&self.0)]).ok();
    }
}

/// Starts a cluster in which each node has the directory `dir_of` on a small disk.
fn on_small_disks(dir_of: fn(&Cluster, usize) -> PathBuf) -> Option<(Cluster, Vec<SmallDisk>)> {
    let mut cluster = Cluster::plan(Spec::steady())?;
    let mount = |k| SmallDisk::mount(&cluster, &dir_of(&cluster, k));
    let disks = unshare_mounts().and_then(|()| (0..3).map(mount).collect());
    let disks = require("loop-devices", disks)?;
    (0..3).for_each(|k| cluster.start(k));
    cluster.wait_settled(120);
    Some((cluster, disks))
}

#[track_caller]
fn assert_full_disk_is_first(cluster: &Cluster, asked: usize, full: usize, dir: &Path) {
    let found = doctor(cluster, asked);
    let first = found.first().expect("a finding");
    assert_eq!(first.member.as_ref(), Some(&cluster.nodes[full].name), "{found:?}");
    let names_disk = first.sentence.contains(text(dir));
    assert!(
        names_disk && format!("{} {}", first.sentence, first.remedy).contains("free"),
        "{found:?}"
    );
}

#[test]
fn full_disk_is_named_first_through_crash_and_failover() {
    let Some((cluster, disks)) = on_small_disks(|cluster, k| cluster.nodes[k].data()) else {
        return;
    };
    let primary = cluster.leader();
    let other = cluster.others(primary)[0];
    disks[primary].fill();
    let write_wal = "SELECT pg_logical_emit_message(false, 'x', 'y'), pg_switch_wal()";
    wait_until("a failover", 120, || {
        cluster.nodes[primary].sql(write_wal);
        assert_full_disk_is_first(&cluster, other, primary, &disks[primary].0);
        cluster.writable().is_some_and(|k| k != primary)
    });
    assert_full_disk_is_first(&cluster, other, primary, &disks[primary].0);
    let log = cluster.nodes[primary].log_text();
    let is_cause =
        |line: &str| line.contains("PANIC: ") && line.contains("No space left on device");
    assert!(log.lines().any(is_cause), "{log}");
}

#[test]
fn full_disk_of_witness_is_reported_and_parameter_can_be_changed() {
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 2, ..Spec::steady() }) else { return };
    cluster.make_witness(1);
    let mount = |k: usize| SmallDisk::mount(&cluster, &cluster.nodes[k].state());
    let disks = unshare_mounts().and_then(|()| (0..2).map(mount).collect::<Result<Vec<_>, _>>());
    let Some(disks) = require("loop-devices", disks) else { return };
    (0..2).for_each(|k| cluster.start(k));
    cluster.wait_settled(120);
    disks[1].fill();
    let witness = Some(cluster.nodes[1].name.clone());
    wait_until("the finding", 30, || {
        doctor(&cluster, 0).iter().any(|one| one.id == "disk_space" && one.member == witness)
    });
    disks[0].fill();
    let change = json!({"postgresql": {"parameters": {"work_mem": "7MB"}}}).to_string();
    let (code, text) = http::patch(&cluster.nodes[0].rest(), "/config", &change).expect("a reply");
    assert_eq!(code, 200, "{text}");
    wait_until("the value", 30, || cluster.nodes[0].sql("SHOW work_mem").as_deref() == Some("7MB"));
}

#[test]
fn full_raft_disk_stops_daemon_only_when_reserve_is_used_up() {
    let Some((mut cluster, disks)) = on_small_disks(|cluster, k| cluster.nodes[k].state()) else {
        return;
    };
    let primary = cluster.leader();
    let replica = cluster.others(primary)[0];
    disks[replica].fill();
    wait_until("the notice arrives", 30, || {
        cluster.ctl(primary, &["list"]).1.contains("disk full")
    });
    let (to, at) = (cluster.nodes[primary].rest(), cluster.nodes[replica].rest());
    let metrics = http::get(&at, "/metrics").unwrap_or_default().1;
    let mut lines = metrics.lines().filter(|line| line.starts_with("surus_disk_free_bytes"));
    let free = lines.find_map(|line| line.split_once("\"raft\"} ")?.1.parse::<u64>().ok());
    // XFS refuses writes while it still reports some free space.
    assert!(free.is_some_and(|bytes| bytes < 4 << 20), "{metrics}");
    // The disk is filled again after each change, as a growing table would fill it.
    let mut length = 100_000;
    let mut change_and_fill = || {
        length += 1;
        http::patch(&to, "/config", &json!({"comment": "x".repeat(length)}).to_string());
        disks[replica].fill();
        length
    };
    let applies = |length: usize| {
        let config = http::get_json(&at, "/config").unwrap_or_default();
        config["comment"].as_str().is_some_and(|comment| comment.len() == length)
    };
    let last = (0..30).map(|_| change_and_fill()).last().unwrap_or_default();
    wait_until("the changes on the full disk", 30, || applies(last));
    cluster.nodes[replica].kill();
    disks[replica].fill();
    cluster.start(replica);
    wait_until("a start on the full disk", 60, || applies(last));
    let reserve = fs::File::create(disks[replica].0.join("reserve"));
    reserve.expect("the reserve is emptied");
    wait_until("the daemon exits", 120, || {
        change_and_fill();
        !cluster.nodes[replica].is_running()
    });
    // The first finding replaces the second if the daemon's last report has arrived.
    wait_until("the member is missed", 30, || {
        doctor(&cluster, primary).iter().any(|one| one.id == "raft_disk" || one.id == "silent")
    });
    assert_full_disk_is_first(&cluster, primary, replica, &disks[replica].0);
}
