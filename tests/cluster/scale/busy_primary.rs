//! Checks P1 and P8 for a primary whose unprivileged guard shares one CPU with 200 active sessions,
//! on a host with 20,000 other processes.
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::json;

use crate::failover::suspension::{Delegated, is_suspended};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::network::Network;
use crate::harness::sessions::{Load, Sessions};
use crate::harness::writers::Writers;
use crate::prerequisite::{has_ptrace, has_root};

const LOAD: Load = Load { sessions: 2_000, active: 200, rows: 1_000_000, pause: Duration::ZERO };
const OTHER_PROCESSES: usize = 20_000;
/// The node that has a CPU of its own, and is made the primary.
const PRIMARY: usize = 0;

#[derive(Clone, Copy, PartialEq)]
enum Method {
    Ptrace,
    Freezer,
    Stop,
}

/// Idle processes that are unrelated to PostgreSQL.
struct OtherProcesses(Child);

impl OtherProcesses {
    /// The processes exit when the test closes their standard input.
    fn start() -> OtherProcesses {
        let script = format!(
            "for (1..{OTHER_PROCESSES}) {{ last unless fork // die }} \
             print qq(started\\n) if $$ == getpgrp; close STDOUT; <STDIN>"
        );
        let mut perl = Command::new("perl");
        perl.args(["-e", &script]).stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        let mut child = perl.spawn().expect("perl runs");
        let output = BufReader::new(child.stdout.take().expect("the output is piped"));
        assert_eq!(output.lines().next().and_then(Result::ok).as_deref(), Some("started"));
        OtherProcesses(child)
    }
}

impl Drop for OtherProcesses {
    fn drop(&mut self) {
        kill_process_group(Pid::from_child(&self.0), Signal::KILL).ok();
        self.0.wait().ok();
    }
}

fn plan(network: &Network) -> Option<Cluster> {
    let spec = Spec { ttl_s: 10, file: Sessions::settings(LOAD.sessions), ..Spec::default() };
    let mut cluster = network.plan(spec)?;
    for k in cluster.numbers() {
        // `ip netns exec` would hide the cgroups.
        let namespace = format!("--net=/run/netns/{}", network.namespace(k));
        let cpu = if k == PRIMARY { "0" } else { "1" };
        cluster.nodes[k].prefix =
            ["nsenter", &namespace, "taskset", "--cpu-list", cpu].map(String::from).into();
    }
    Some(cluster)
}

fn start(cluster: &mut Cluster) {
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    if cluster.wait_settled(120) != PRIMARY {
        let candidate = &cluster.nodes[PRIMARY].name;
        let (code, text) =
            cluster.ctl(PRIMARY, &["switchover", "--candidate", candidate, "--force"]);
        assert_eq!((code, cluster.wait_settled(120)), (0, PRIMARY), "{text}");
    }
    cluster.make_table();
}

/// Promise P8.
fn sessions_survive_stall(cluster: &Cluster, network: &Network, sessions: &Sessions) {
    cluster.numbers().into_iter().for_each(|k| network.isolate(k));
    sessions.set_loaded(true);
    wait_until("the suspension", 30, || {
        is_suspended(cluster, PRIMARY) || sessions.count_ended() > 0
    });
    std::thread::sleep(Duration::from_secs(5));
    network.heal();
    wait_until("the resumption", 30, || !is_suspended(cluster, PRIMARY));
    sessions.set_loaded(false);
    assert_eq!((cluster.wait_settled(90), sessions.count_ended()), (PRIMARY, 0));
}

/// Promise P1.
fn commits_end_before_promotion(cluster: &Cluster, network: &Network, sessions: &Sessions) {
    let started = Instant::now();
    let writers = Writers::with_long_timeout(&cluster.addresses());
    wait_until("a commit", 90, || writers.acked_since(started) > 0);
    network.isolate(PRIMARY);
    sessions.set_loaded(true);
    let commits = |is_former: bool| {
        let log = writers.log().into_iter();
        log.filter(move |it| it.refused.is_none() && (it.node == PRIMARY) == is_former)
    };
    wait_until("a commit on the successor", 90, || commits(false).next().is_some());
    std::thread::sleep(Duration::from_secs(5));
    let last = commits(true).map(|it| it.answered).max().expect("the former primary committed");
    let first = commits(false).map(|it| it.answered).min().expect("the successor committed");
    assert!(last < first, "the former primary committed {:?} after its successor", last - first);
    eprintln!("the last commit came {:?} before the successor's first", first - last);
    network.heal();
    wait_until("the former primary to end its sessions", 90, || sessions.count_ended() > 0);
}

fn check_promises(method: Method) {
    // The cgroup must be dropped after the cluster.
    let _cgroup;
    let network = (has_root() && has_ptrace()).then(|| Network::make(3));
    let Some(network) = network.flatten() else { return };
    let Some(mut cluster) = plan(&network) else { return };
    if method == Method::Freezer {
        let Some(cgroup) = Delegated::to(&mut cluster) else { return };
        _cgroup = cgroup;
    }
    start(&mut cluster);
    let sessions = Sessions::open(&cluster, PRIMARY, LOAD);
    let _others = OtherProcesses::start();
    match method {
        Method::Stop => cluster.configure(PRIMARY, &json!({ "primary_suspend_timeout": 0 })),
        Method::Ptrace | Method::Freezer => sessions_survive_stall(&cluster, &network, &sessions),
    }
    commits_end_before_promotion(&cluster, &network, &sessions);
}

#[test]
#[ignore = "run by scripts/test part busy"]
fn busy_primary_is_suspended_in_time_with_ptrace() {
    check_promises(Method::Ptrace);
}

#[test]
#[ignore = "run by scripts/test part busy"]
fn busy_primary_is_suspended_in_time_with_freezer() {
    check_promises(Method::Freezer);
}

#[test]
#[ignore = "run by scripts/test part busy"]
fn busy_primary_is_stopped_in_time() {
    check_promises(Method::Stop);
}
