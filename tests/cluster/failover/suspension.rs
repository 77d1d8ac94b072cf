//! Tests that the guard suspends the primary during a stall, with each of its two methods. The
//! stall is a freeze of the other two daemons, so no other member can be promoted.
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use super::moved_data_dir::guard;
use super::watchdog::Device;
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::incident::Incident;
use crate::harness::sql::Sql;
use crate::harness::{http, process};
use crate::prerequisite::{has_ptrace, has_root, require};
use crate::tracer::Traced;

/// A cgroup that belongs to the daemons' OS user, as with `Delegate=yes`.
pub(crate) struct Delegated(PathBuf);

impl Delegated {
    /// Creates the cgroup, in which the nodes then start.
    pub(crate) fn to(cluster: &mut Cluster) -> Option<Delegated> {
        let mounts = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"].map(PathBuf::from);
        let mount = mounts.into_iter().find(|it| it.join("cgroup.subtree_control").exists());
        let path = require("cgroups", mount.ok_or("cgroup v2 is not mounted"))?
            .join(format!("surus-test-{}", std::process::id()));
        require("cgroups", fs::create_dir(&path))?;
        for file in ["", "cgroup.procs", "cgroup.subtree_control"] {
            cluster.chown_to_daemon_user(&path.join(file));
        }
        let enter = format!("echo $$ >{}/cgroup.procs && exec \"$@\"", path.display());
        for node in &mut cluster.nodes {
            node.prefix.extend(["sh", "-c", &enter, "sh"].map(String::from));
        }
        Some(Delegated(path))
    }
}

impl Drop for Delegated {
    fn drop(&mut self) {
        let children = fs::read_dir(&self.0).into_iter().flatten().flatten();
        children.for_each(|child| _ = fs::remove_dir(child.path()));
        fs::remove_dir(&self.0).ok();
    }
}

pub(crate) fn is_suspended(cluster: &Cluster, k: usize) -> bool {
    let metrics = http::get(&cluster.nodes[k].rest(), "/metrics").unwrap_or_default().1;
    metrics.lines().any(|line| line.starts_with("surus_guard_suspended{") && line.ends_with(" 1"))
}

pub(crate) fn signal_others(cluster: &Cluster, leader: usize, signal: Signal) {
    cluster.others(leader).into_iter().for_each(|k| cluster.nodes[k].signal(signal));
}

pub(crate) fn session(cluster: &Cluster, k: usize) -> Sql {
    let at = cluster.address(k);
    Sql::connect(&at.host, at.postgresql, Duration::from_secs(120)).expect("a session")
}

/// Connects again and again, so that the postmaster is often forking when it is suspended. The
/// thread returns the times at which it began the sessions that committed.
fn reconnect(
    cluster: &Cluster,
    k: usize,
    stop: Arc<AtomicBool>,
) -> std::thread::JoinHandle<Vec<Instant>> {
    let (host, port) = (cluster.address(k).host.clone(), cluster.address(k).postgresql);
    std::thread::spawn(move || {
        let mut committed = Vec::new();
        while !stop.load(SeqCst) {
            let began = Instant::now();
            let session = Sql::connect(&host, port, Duration::from_millis(500));
            if session.is_ok_and(|session| session.value("SELECT txid_current()").is_ok()) {
                committed.push(began);
            }
        }
        committed
    })
}

fn is_not_shown_as_healthy(cluster: &Cluster, k: usize) {
    let get = |path| http::get(&cluster.nodes[k].rest(), path).expect("the daemon responds");
    wait_until("/health to fail", 10, || get("/health").0 == 503);
    let metrics = get("/metrics").1;
    let is_down =
        |line: &str| line.starts_with("patroni_postgres_running{") && line.ends_with(" 0");
    assert!(metrics.lines().any(is_down), "{metrics}");
    let doctor = get("/doctor").1;
    assert!(doctor.contains("the guard has suspended PostgreSQL"), "{doctor}");
    wait_until("the listing without a leader", 30, || {
        cluster.ctl(k, &["list", "-f", "tsv"]).1.contains("\tPrimary\tsuspended\t")
    });
}

/// Promises P1 and P8.
fn sessions_survive_stall(cluster: &mut Cluster, leader: usize, device: &mut Device) {
    let (session, postmaster) = (session(cluster, leader), cluster.nodes[leader].postmaster());
    session.value("CREATE UNLOGGED TABLE kept AS SELECT 1").expect("the table is created");
    let stop = Arc::new(AtomicBool::new(false));
    let clients = reconnect(cluster, leader, stop.clone());
    signal_others(cluster, leader, Signal::STOP);
    wait_until("the suspension", 30, || is_suspended(cluster, leader));
    let suspended = Instant::now();
    let waiting = std::thread::spawn(move || {
        (
            session.value("INSERT INTO kept VALUES (2) RETURNING (SELECT count(*) FROM kept)"),
            Instant::now(),
        )
    });
    assert_eq!(http::get(&cluster.nodes[leader].rest(), "/primary").map(|it| it.0), Some(503));
    let why = cluster.ctl(leader, &["why"]).1;
    assert!(why.contains("has suspended PostgreSQL"), "{why}");
    is_not_shown_as_healthy(cluster, leader);

    eprintln!("neither SIGCONT nor a restart of the daemon resumes or stops the server");
    let processes = process::of(&cluster.nodes[leader].dir);
    processes.iter().for_each(|pid| process::signal(*pid, Signal::CONT));
    cluster.nodes[leader].kill_daemon();
    device.discard_output();
    cluster.start(leader);
    wait_until("the next daemon to find the suspension", 30, || is_suspended(cluster, leader));
    device.wait_fed("the watchdog to be fed during the suspension");
    stop.store(true, SeqCst);
    let committed = clients.join().expect("the clients finish");
    assert!(!committed.is_empty() && committed.iter().all(|began| *began < suspended));

    let thawed = Instant::now();
    signal_others(cluster, leader, Signal::CONT);
    let (rows, answered) = waiting.join().expect("the session finishes");
    assert_eq!(rows.expect("the session survives").as_deref(), Some("1"));
    assert!(answered > thawed, "the suspended server has committed");
    assert_eq!(
        (cluster.wait_settled(60), cluster.nodes[leader].postmaster()),
        (leader, postmaster)
    );
    let health = || http::get(&cluster.nodes[leader].rest(), "/health").map(|it| it.0);
    wait_until("/health to pass", 10, || health() == Some(200));
    let other = cluster.others(leader)[0];
    let cause = "because no majority confirmed the lease in time, and resumed it";
    wait_until("the event", 30, || history(cluster, other).contains(cause));
    for command in ["why", "history"] {
        let text = cluster.ctl(other, &[command]).1;
        assert!(text.contains("suspended PostgreSQL for"), "{text}");
    }
    let incident = Incident::dump(cluster, other);
    incident.assert_shows_once(cause);
    assert!(incident.why().contains(cause));
    let metrics = http::get(&cluster.nodes[leader].rest(), "/metrics").expect("the metrics").1;
    let is_counted = |line: &str| {
        line.starts_with("surus_guard_suspensions_total") && line.ends_with("\"no_majority\"} 1")
    };
    assert!(metrics.lines().any(is_counted), "{metrics}");
}

fn history(cluster: &Cluster, k: usize) -> String {
    http::get(&cluster.nodes[k].rest(), "/events").unwrap_or_default().1
}

/// Promises P1 and P7.
fn server_never_runs_after_guard_dies(cluster: &Cluster, leader: usize) {
    let session = session(cluster, leader);
    signal_others(cluster, leader, Signal::STOP);
    wait_until("the suspension", 30, || is_suspended(cluster, leader));
    let waiting = std::thread::spawn(move || session.value("SELECT txid_current()"));
    process::signal(guard(cluster, leader).expect("the leader has a guard"), Signal::KILL);
    wait_until("the session to end", 60, || waiting.is_finished());
    assert!(waiting.join().expect("the session finishes").is_err(), "the server has run again");
    signal_others(cluster, leader, Signal::CONT);
    let leader = cluster.wait_settled(90);
    wait_until("the event", 30, || history(cluster, leader).contains("exited, after which"));
}

/// Starts a cluster whose primary feeds a watchdog, and returns the primary.
fn start(cluster: &mut Cluster, device: &Device) -> usize {
    cluster.chown_to_daemon_user(&device.path());
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    cluster.wait_settled(120)
}

fn spec(device: &Device) -> Spec {
    Spec { ttl_s: 10, file: json!({"watchdog": device.section()}), ..Spec::default() }
}

#[test]
fn primary_is_suspended_with_ptrace() {
    let mut device = Device::new();
    let cluster = (has_root() && has_ptrace()).then(|| Cluster::plan(spec(&device)));
    let Some(mut cluster) = cluster.flatten() else { return };
    let leader = start(&mut cluster, &device);
    sessions_survive_stall(&mut cluster, leader, &mut device);

    eprintln!("a backend under a debugger cannot be suspended, so the server is stopped");
    let (session, postmaster) = (session(&cluster, leader), cluster.nodes[leader].postmaster());
    let backend = session.value("SELECT pg_backend_pid()").expect("a row").expect("a value");
    let backend: i32 = backend.parse().expect("a PID");
    let traced = Traced::stop(backend);
    signal_others(&cluster, leader, Signal::STOP);
    wait_until("the stop", 30, || cluster.nodes[leader].postmaster() != postmaster);
    // SAFETY: the status is not requested. The tracer must release the dead process.
    unsafe { libc::waitpid(backend, std::ptr::null_mut(), libc::__WALL) };
    drop(traced);
    signal_others(&cluster, leader, Signal::CONT);
    let leader = cluster.wait_settled(90);
    wait_until("the event", 30, || {
        history(&cluster, leader).contains("stopped PostgreSQL because")
    });
    for node in &cluster.nodes {
        let log = std::fs::read_to_string(node.log()).expect("the log is readable");
        assert!(!log.contains("PostgreSQL exited unexpectedly"), "{log}");
    }

    server_never_runs_after_guard_dies(&cluster, leader);
}

#[test]
fn primary_is_suspended_with_delegated_cgroup() {
    // The cgroup must be dropped after the cluster.
    let _cgroup;
    let mut device = Device::new();
    let Some(mut cluster) = has_root().then(|| Cluster::plan(spec(&device))).flatten() else {
        return;
    };
    let Some(cgroup) = Delegated::to(&mut cluster) else { return };
    _cgroup = cgroup;
    let leader = start(&mut cluster, &device);
    sessions_survive_stall(&mut cluster, leader, &mut device);
    let postmaster = cluster.nodes[leader].postmaster().expect("the primary is running");
    let membership = fs::read_to_string(format!("/proc/{postmaster}/cgroup")).expect("readable");
    assert!(membership.contains("/postgresql-"), "{membership}");

    server_never_runs_after_guard_dies(&cluster, leader);
}
