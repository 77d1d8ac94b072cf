//! Tests what the daemon logs at the default level during routine operation, a failover, a failed
//! start and a loss of the majority.
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::PathBuf;

use rustix::process::Signal;
use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::node::Node;

/// The most lines that a surviving node may log about one failover.
const FAILOVER_LINES_MAX: usize = 15;
/// The length of a line's timestamp and the space after it.
const TIMESTAMP_LEN: usize = 24;
/// Fragments of chart transitions and Raft entries.
const INTERNALS: [&str; 6] = ["flow=", "seq=", "what=", " applied: ", "_flow", "arbiter of term"];

/// The part of a node's log that is written after this value was created.
struct Tail(PathBuf, usize);

impl Tail {
    fn of(node: &Node) -> Tail {
        Tail(node.log(), node.log_text().lines().count())
    }

    /// Returns the lines without their timestamps.
    fn lines(&self) -> Vec<String> {
        let text = fs::read_to_string(&self.0).expect("the log is readable");
        let lines = text.lines().skip(self.1);
        lines.map(|line| line.get(TIMESTAMP_LEN..).unwrap_or(line).to_owned()).collect()
    }

    fn starting_with(&self, start: &str) -> Vec<String> {
        self.lines().into_iter().filter(|line| line.starts_with(start)).collect()
    }

    #[track_caller]
    fn wait_for(&self, start: &str) {
        wait_until(start, 60, || !self.starting_with(start).is_empty());
    }

    #[track_caller]
    fn assert_no_internals(&self) {
        for line in self.lines() {
            assert!(!INTERNALS.iter().any(|text| line.contains(text)), "{line}");
        }
    }
}

/// An operator who alerts on warnings must not be woken by planned work.
#[test]
fn routine_operation_logs_no_warning() {
    let file = json!({"raft": {"password": "long-enough-for-no-warning"}});
    let Some(mut cluster) = Cluster::plan(Spec { file, ..Spec::steady() }) else { return };
    for k in cluster.numbers() {
        fs::set_permissions(cluster.nodes[k].config(), PermissionsExt::from_mode(0o600))
            .expect("chmod");
        cluster.start(k);
    }
    let leader = cluster.wait_settled(120);
    let replica = cluster.nodes[cluster.others(leader)[0]].name.clone();
    for command in [
        &["reinit", "e2e", &replica, "--wait"][..],
        &["reload", "e2e"],
        &["switchover", "e2e", "--candidate", &replica],
        &["restart", "e2e", "--rolling"],
    ] {
        let (code, output) = cluster.ctl(0, &[&["--strict"], command, &["--force"]].concat());
        assert_eq!(code, 0, "{command:?}: {output}");
        cluster.wait_settled(120);
    }
    // This restart of the primary's daemon hands the lease over.
    let leader = cluster.leader();
    assert_eq!(cluster.nodes[leader].stop(60), Some(0));
    cluster.wait_writable(60);
    cluster.start(leader);
    let leader = cluster.wait_settled(120);
    for k in cluster.others(leader).into_iter().chain([leader]) {
        assert_eq!(cluster.nodes[k].stop(60), Some(0));
    }
    for node in &cluster.nodes {
        let mut lines = Tail(node.log(), 0).lines();
        lines.retain(|line| !line.starts_with("INFO: "));
        assert_eq!(lines, [""; 0], "{}", node.name);
    }
}

#[test]
fn lines_have_priority_only_if_standard_error_is_the_journal() {
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 2, ..Spec::steady() }) else { return };
    let log = fs::File::create(cluster.nodes[0].log()).and_then(|file| file.metadata());
    let stream = log.map(|it| format!("{}:{}", it.dev(), it.ino())).expect("the log is created");
    for (k, start) in [(0, "<6>2"), (1, "2")] {
        cluster.start_with(k, &[("JOURNAL_STREAM", &stream)]);
        let node = &cluster.nodes[k];
        wait_until("the first line", 30, || node.log_count("starting Surus") > 0);
        assert!(node.log_text().starts_with(start), "{}", node.log_text());
    }
}

#[test]
fn first_start_has_no_error_and_failover_takes_few_lines() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    for node in &cluster.nodes {
        let log = Tail(node.log(), 0);
        let first = format!(
            "INFO: starting Surus {} as member {} of cluster e2e, with configuration file {}",
            env!("CARGO_PKG_VERSION"),
            node.name,
            node.config().display()
        );
        assert_eq!(log.lines()[0], first);
        log.wait_for("INFO: no action. I am");
        assert_eq!(log.starting_with("ERROR"), [""; 0]);
        log.assert_no_internals();
    }

    let old = cluster.leader();
    let logs: Vec<Tail> = cluster.nodes.iter().map(Tail::of).collect();
    cluster.nodes[old].kill();
    let new = cluster.wait_settled(90);
    let (from, to) = (&cluster.nodes[old].name, &cluster.nodes[new].name);
    for k in cluster.others(old) {
        let log = &logs[k];
        log.wait_for(&format!("WARNING: {from} has disconnected"));
        log.wait_for(&format!("WARNING: primary {from} has not renewed its lease"));
        log.wait_for(&format!("WARNING: failover from {from} to {to}"));
        log.wait_for(&format!("INFO: {to} started timeline"));
        if k == new {
            log.wait_for("INFO: promoted this node to primary");
        } else {
            log.wait_for(&format!("INFO: streaming from {to}"));
        }
        log.wait_for("INFO: no action. I am");
        assert_eq!(log.starting_with("ERROR"), [""; 0]);
        assert!(log.lines().len() <= FAILOVER_LINES_MAX, "{:#?}", log.lines());
        log.assert_no_internals();
    }
}

#[test]
fn failed_start_is_one_error_that_begins_with_its_cause() {
    let Some(cluster) = Cluster::start_all(Spec { nodes: 2, ..Spec::steady() }) else { return };
    let leader = cluster.leader();
    let replica = &cluster.nodes[1 - leader];
    let (log, file) = (Tail::of(replica), replica.data().join("postgresql.auto.conf"));
    // The preflight check takes this directory for the library, so the restart is attempted.
    fs::create_dir(replica.dir.join("no_such_library")).expect("mkdir");
    let path = format!("dynamic_library_path = '$libdir:{}'\n", replica.dir.display());
    fs::write(&file, format!("{path}shared_preload_libraries = 'no_such_library'\n"))
        .expect("written");
    cluster.ctl(leader, &["restart", "e2e", &replica.name, "--force"]);
    let attempts = || {
        let dump = replica.dump().unwrap_or_default().to_string();
        dump.matches(r#""from":"waiting_to_retry","to":"inspecting","cause""#).count()
    };
    wait_until("several attempts", 60, || attempts() >= 3);
    let errors = log.starting_with("ERROR");
    let [error] = errors.as_slice() else { panic!("{errors:#?}") };
    let cause = r#"ERROR: could not start PostgreSQL: FATAL:  could not access file"#;
    assert!(error.starts_with(cause) && error.contains("no_such_library"), "{error}");
    assert!(error.ends_with("; retrying in 2 s"), "{error}");
    log.assert_no_internals();
    fs::write(&file, "").expect("written");
    log.wait_for("INFO: streaming from");
}

#[test]
fn lost_quorum_and_fencing_are_warnings() {
    let file = json!({"bootstrap": {"dcs": {"primary_suspend_timeout": 0}}});
    let Some(mut cluster) = Cluster::start_all(Spec { file, ..Spec::default() }) else { return };
    let leader = cluster.leader();
    let log = Tail::of(&cluster.nodes[leader]);
    cluster.others(leader).into_iter().for_each(|k| cluster.nodes[k].kill());
    // The guard stops PostgreSQL while the daemon can neither act nor log.
    cluster.nodes[leader].signal(Signal::STOP);
    let postmaster = cluster.nodes[leader].postmaster().expect("the primary is running");
    wait_until("the guard to act", 30, || !super::moved_data_dir::is_running(postmaster));
    cluster.nodes[leader].signal(Signal::CONT);
    log.wait_for("WARNING: the guard stopped PostgreSQL because the daemon stalled");
    log.wait_for("WARNING: lost quorum");
    assert_eq!(log.starting_with("WARNING: regained quorum"), [""; 0]);
    cluster.others(leader).into_iter().for_each(|k| cluster.start(k));
    log.wait_for("WARNING: regained quorum");
}

#[test]
fn transitions_and_raft_entries_are_logged_at_debug() {
    let spec = Spec { nodes: 1, file: json!({"log": {"level": "DEBUG"}}), ..Spec::default() };
    let Some(cluster) = Cluster::start_all(spec) else { return };
    let log = Tail(cluster.nodes[0].log(), 0);
    log.wait_for(r#"DEBUG: moved flow="node""#);
    log.wait_for("DEBUG: became the arbiter");
}
