//! Tests complete daemons whose disk fails one arbitrary modifying system call. The daemon must
//! continue or exit with an error message, and its node must recover. No acknowledged write is
//! lost, and no two nodes accept writes.
//!
//! A run without faults counts the calls in each phase. With `SURUS_ALL=1` every twelfth call is
//! failed in turn, and `SURUS_SEED` selects the first. Otherwise a fixed number of calls is drawn.
use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};
use surus_pure::random;

use crate::admin::single_node::{leads, single_node_spec};
use crate::failing_disk::{FailingDisk, How};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::harness::node::Node;
use crate::harness::writers::Writers;
use crate::replication::sync::synchronous;

/// The ways in which a modifying call fails, used in rotation.
const FAILURE_MODES: [How; 3] = [How::Fails, How::IsFull, How::Ends];
/// The number of rounds with randomly chosen calls.
const DRAWS: usize = 2;
/// The distance between the failed calls with `SURUS_ALL`. A run of all calls takes two hours.
const STRIDE: usize = 12;
/// How long a disk stays full.
const DISK_FULL_TIME: Duration = Duration::from_secs(2);
/// Maximum wait for the call that is to fail.
const PHASE_TIMEOUT: Duration = Duration::from_secs(120);

/// A phase in the run of a single node.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    Start,
    /// A settings change, until it takes effect.
    Change,
    Restart,
    Stop,
}

const PHASES: [Phase; 4] = [Phase::Start, Phase::Change, Phase::Restart, Phase::Stop];

/// Promises P2, P6 and P7.
#[test]
fn bootstrap_survives_any_failed_disk_call() {
    let Some(mut fixture) = FaultyCluster::plan(single_node_spec(json!({}))) else { return };
    let calls = [fixture.run_phase(Phase::Start, 0, How::Fails)];
    drop(fixture);
    explore_failures(None, calls, &FAILURE_MODES, |_, [(at, how)]| {
        FaultyCluster::plan(single_node_spec(json!({})))?.run_phase(Phase::Start, at, how);
        None
    });
}

/// Promises P2, P6 and P7.
#[test]
fn node_recovers_from_any_failed_disk_call() {
    check_all_phases(&FAILURE_MODES);
}

/// Promises P2, P6 and P7.
#[test]
fn node_recovers_from_any_failed_open() {
    check_all_phases(&[How::NoDescriptor]);
}

fn check_all_phases(modes: &[How]) {
    let Some(mut fixture) = FaultyCluster::created() else { return };
    let calls = PHASES.map(|phase| fixture.run_phase(phase, 0, modes[0]));
    explore_failures(Some(fixture), calls, modes, |fixture, refused| {
        let mut fixture = fixture.or_else(FaultyCluster::created)?;
        for (phase, (at, how)) in PHASES.into_iter().zip(refused) {
            // Always run the start and stop phases, because the next run depends on them.
            if at > 0 || matches!(phase, Phase::Start | Phase::Stop) {
                fixture.run_phase(phase, at, how);
            }
        }
        Some(fixture)
    });
}

/// Injects the failure into the disk of the leader or of its successor. Promises P1, P2 and P7.
#[test]
fn switchover_loses_nothing_on_any_failed_disk_call() {
    let Some(mut fixture) = FaultyCluster::of_three() else { return };
    let calls = fixture.switch_over(0, (0, How::Fails));
    explore_failures(Some(fixture), calls, &FAILURE_MODES, |fixture, refused| {
        let mut fixture = fixture.or_else(FaultyCluster::of_three)?;
        for (of, refused) in refused.into_iter().enumerate() {
            fixture.switch_over(of, refused);
        }
        Some(fixture)
    });
}

/// Calls `run_phase` once per round with the call to fail in each phase. `calls` holds the number
/// of calls per phase. After a failure it continues with a new cluster, because the search is slow
/// and every finding is useful.
fn explore_failures<const N: usize>(
    mut fixture: Option<FaultyCluster>,
    calls: [i64; N],
    modes: &[How],
    run_phase: impl Fn(Option<FaultyCluster>, [(i64, How); N]) -> Option<FaultyCluster>,
) {
    eprintln!("{calls:?} calls");
    assert!(calls[0] > 10, "the calls are not intercepted");
    let how = |at: i64| {
        modes[(at as usize / STRIDE).wrapping_add(seed() as usize / STRIDE) % modes.len()]
    };
    let mut failures = 0;
    for round in rounds(calls) {
        let (before, refused) = (fixture.take(), round.map(|at| (at, how(at))));
        let outcome = catch_unwind(AssertUnwindSafe(|| run_phase(before, refused)));
        failures += usize::from(outcome.is_err());
        fixture = outcome.unwrap_or_default();
    }
    assert_eq!(failures, 0, "the failed call is printed above each assertion failure");
}

fn seed() -> u64 {
    std::env::var("SURUS_SEED").map_or(1, |seed| seed.parse().expect("SURUS_SEED is a number"))
}

/// Returns, for each round, the number of the call to fail in each phase (0 for none).
fn rounds<const N: usize>(calls: [i64; N]) -> Box<dyn Iterator<Item = [i64; N]>> {
    if std::env::var_os("SURUS_ALL").is_some() {
        let (first, most) =
            (1 + seed() % STRIDE as u64, calls.into_iter().max().unwrap_or_default());
        let numbers = (first as i64..=most).step_by(STRIDE);
        return Box::new(numbers.map(move |at| calls.map(|all| if at > all { 0 } else { at })));
    }
    let mut rng_state = seed();
    let mut random_call =
        move |all: i64| 1 + (random::next(&mut rng_state) % all.max(1) as u64) as i64;
    let random_rounds = std::iter::repeat_with(move || calls.map(&mut random_call));
    Box::new(random_rounds.take(DRAWS))
}

/// A cluster whose daemons can have a system call fail. Its servers and guards are unaffected.
struct FaultyCluster {
    cluster: Cluster,
    disks: Vec<FailingDisk>,
    /// The length of each node's log file when its current daemon was started.
    logged: Vec<usize>,
    /// The IDs of the acknowledged rows.
    acked: BTreeSet<u64>,
    /// The last assigned ID.
    last: u64,
}

impl FaultyCluster {
    fn plan(spec: Spec) -> Option<FaultyCluster> {
        let mut cluster = Cluster::plan(spec)?;
        let disks: Vec<_> =
            cluster.numbers().into_iter().map(|k| disk_of(&mut cluster, k)).collect();
        let logged = vec![0; disks.len()];
        Some(FaultyCluster { cluster, disks, logged, acked: BTreeSet::new(), last: 0 })
    }

    fn start(&mut self, k: usize) {
        self.logged[k] = self.cluster.nodes[k].log_text().len();
        self.cluster.start(k);
    }

    /// Returns a single node that has bootstrapped its cluster and was then stopped.
    fn created() -> Option<FaultyCluster> {
        let mut fixture = FaultyCluster::plan(single_node_spec(json!({})))?;
        fixture.run_phase(Phase::Start, 0, How::Fails);
        fixture.run_phase(Phase::Stop, 0, How::Fails);
        Some(fixture)
    }

    fn of_three() -> Option<FaultyCluster> {
        let file = json!({"bootstrap": {"dcs": {"synchronous_mode": true}}});
        let mut fixture = FaultyCluster::plan(Spec { file, ..Spec::default() })?;
        fixture.cluster.numbers().into_iter().for_each(|k| fixture.start(k));
        fixture.cluster.wait_settled(120);
        fixture.cluster.make_table();
        Some(fixture)
    }

    /// Runs one phase on one node and fails call number `at` (0 for none). Returns the call count.
    fn run_phase(&mut self, phase: Phase, at: i64, how: How) -> i64 {
        let work_mem = self.next_work_mem();
        let (node, change) = (&self.cluster.nodes[0], settings(&work_mem));
        let (rest, before) = (node.rest(), node.postmaster());
        self.disks[0].fail_call(at, how);
        // Send the request without waiting, because the daemon may exit before it responds.
        let request = match phase {
            Phase::Change => {
                Some(std::thread::spawn(move || http::patch(&rest, "/config", &change)))
            }
            Phase::Restart => Some(std::thread::spawn(move || http::post(&rest, "/restart", "{}"))),
            Phase::Start | Phase::Stop => None,
        };
        match phase {
            Phase::Start => self.start(0),
            Phase::Stop => self.cluster.nodes[0].signal(Signal::TERM),
            Phase::Change | Phase::Restart => {}
        }
        let is_done = |cluster: &Cluster| match phase {
            Phase::Start => leads(cluster),
            Phase::Change => cluster.nodes[0].sql("SHOW work_mem").as_ref() == Some(&work_mem),
            Phase::Restart => {
                let now = cluster.nodes[0].postmaster();
                now.is_some() && now != before && leads(cluster)
            }
            Phase::Stop => false,
        };
        let (calls, what) = self.wait_for_phase(0, &format!("{phase:?}"), (at, how), is_done);
        let answer =
            request.and_then(|request| request.join().expect("the request thread does not panic"));
        let is_acknowledged = answer.is_some_and(|(code, _)| code == 200);
        if phase == Phase::Stop {
            let ended = format!("the daemon to exit after {what}");
            wait_until(&ended, 120, || !self.cluster.nodes[0].is_running());
        }
        if phase != Phase::Stop || at > 0 {
            self.assert_leads_again(&what, |cluster| !is_acknowledged || is_done(cluster));
        }
        if phase == Phase::Stop && at > 0 {
            self.run_phase(Phase::Stop, 0, how);
        }
        calls
    }

    /// Waits until a phase is done or the daemon has exited. A full disk gets free space again
    /// after a while. Returns the number of calls and a description of the failed call.
    fn wait_for_phase(
        &mut self,
        k: usize,
        phase: &str,
        (at, how): (i64, How),
        is_done: impl Fn(&Cluster) -> bool,
    ) -> (i64, String) {
        let (started, mut refused_at) = (Instant::now(), None::<Instant>);
        while self.cluster.nodes[k].is_running() && !is_done(&self.cluster) {
            if at > 0 && self.disks[k].call_count() >= at {
                refused_at.get_or_insert_with(Instant::now);
            }
            let is_full = refused_at.is_none_or(|at| at.elapsed() < DISK_FULL_TIME);
            if !is_full || started.elapsed() > PHASE_TIMEOUT {
                break;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        let (calls, refused) = (self.disks[k].call_count(), self.disks[k].failed_call());
        self.disks[k].fail_call(0, how);
        let what = format!("{phase}, call {at} of {calls}, {how:?}: {refused}");
        eprintln!("{what}");
        if at > 0 {
            // A daemon that exits because of the failure first notifies its peers.
            std::thread::sleep(Duration::from_secs(1));
        }
        if !matches!(how, How::Ends) {
            self.assert_error_logged(k, &what);
        }
        (calls, what)
    }

    /// Asserts that the daemon did not panic and, if it exited, that it did so itself and logged
    /// the error. The error may appear anywhere in this run's log, because on a slow disk the
    /// daemon exits long after the failed call.
    fn assert_error_logged(&mut self, k: usize, what: &str) {
        let (logged, node) = (self.logged[k], &mut self.cluster.nodes[k]);
        let log = node.log_text();
        let run_log = log.get(logged..).unwrap_or(&log);
        assert!(!run_log.contains("panicked at"), "a panic after {what}");
        if !node.is_running() {
            let ended = node.child.as_mut().and_then(|child| child.wait().ok());
            let code = ended.and_then(|ended| ended.code());
            let is_logged = code == Some(0) || run_log.contains("(os error ");
            assert!(
                code.is_some() && is_logged,
                "exit status {ended:?} without a logged reason after {what}"
            );
        }
    }

    /// Asserts that the node recovers without intervention. A daemon that exited is restarted once,
    /// as systemd would do, and must not treat either of its stores as damaged.
    fn assert_recovers(&mut self, k: usize, what: &str, mut is_back: impl FnMut(&Cluster) -> bool) {
        let mut starts = 0;
        wait_until(&format!("the node to recover after {what}"), 180, || {
            if !self.cluster.nodes[k].is_running() {
                starts += 1;
                assert_eq!(starts, 1, "the daemon exited without an injected fault after {what}");
                self.start(k);
            }
            is_back(&self.cluster)
        });
        let mut stores = fs::read_dir(self.cluster.nodes[k].state())
            .expect("read the state directory")
            .flatten();
        let aside = stores.find(|at| at.file_name().to_string_lossy().contains(".damaged-"));
        assert!(aside.is_none(), "{aside:?} after {what}");
    }

    /// Asserts that a single node leads again and that an acknowledged request took effect. Another
    /// configuration change must reach PostgreSQL, which must accept a new row and keep all others.
    fn assert_leads_again(&mut self, what: &str, is_applied: impl Fn(&Cluster) -> bool) {
        let work_mem = self.next_work_mem();
        let (id, change, mut has_led) = (self.last, settings(&work_mem), false);
        let row = format!(
            "CREATE TABLE IF NOT EXISTS acked (id bigint, node int); \
             INSERT INTO acked VALUES ({id}, 0) RETURNING id"
        );
        self.assert_recovers(0, what, |cluster| {
            let node = &cluster.nodes[0];
            has_led = has_led || leads(cluster) && is_applied(cluster);
            let patch = || http::patch(&node.rest(), "/config", &change);
            has_led
                && patch().is_some_and(|(code, _)| code == 200)
                && node.sql("SHOW work_mem").as_ref() == Some(&work_mem)
                && node.sql(&row).is_some()
        });
        self.acked.insert(id);
        let stored = self.cluster.stored(0);
        let lost: Vec<_> = self.acked.difference(&stored).collect();
        assert!(lost.is_empty(), "rows {lost:?} are lost after {what}");
    }

    /// Returns a `work_mem` value that differs from the previous one.
    fn next_work_mem(&mut self) -> String {
        self.last += 1;
        format!("{}MB", 64 + self.last % 900)
    }

    /// Runs a switchover in which one call fails on the leader (`of` is 0) or on its successor
    /// (`of` is 1). Returns the number of calls of each.
    fn switch_over(&mut self, of: usize, (at, how): (i64, How)) -> [i64; 2] {
        let leader = self.cluster.wait_settled(90);
        let mut next = None;
        wait_until("a synchronous standby", 30, || {
            let names = synchronous(&self.cluster, leader);
            next = self.cluster.nodes.iter().position(|node| names.contains(&node.name));
            next.is_some()
        });
        let both = [leader, next.expect("a synchronous standby was found")];
        self.last += 1_000_000;
        let writers = Writers::start_at(&self.cluster.addresses(), self.last);
        both.iter().for_each(|k| self.disks[*k].fail_call(0, how));
        self.disks[both[of]].fail_call(at, how);
        let [from, to] = both.map(|k| &self.cluster.nodes[k].name);
        let body = json!({"leader": from, "candidate": to}).to_string();
        let rest = self.cluster.nodes[leader].rest();
        let request = std::thread::spawn(move || http::post(&rest, "/switchover", &body));
        let is_done = |cluster: &Cluster| request.is_finished() && cluster.settled().is_some();
        let phase = ["the leader hands over", "its successor takes over"][of];
        let (calls, what) = self.wait_for_phase(both[of], phase, (at, how), is_done);
        let others = self.disks[both[1 - of]].call_count();

        // The request outlives a daemon that exits, and the switchover then follows its restart.
        self.assert_recovers(both[of], &what, |cluster| {
            cluster.nodes.iter().all(has_no_switchover_request) && cluster.settled().is_some()
        });
        let back = Instant::now();
        wait_until(&format!("writes after {what}"), 30, || writers.acked_since(back) > 20);
        let write_log = writers.stop();
        assert_eq!(write_log.overlap_ms(), 0, "two nodes accepted writes after {what}");
        self.acked.extend(write_log.acked());
        self.cluster.wait_rows_on_all_nodes(&self.acked);
        if of == 0 { [calls, others] } else { [others, calls] }
    }
}

fn has_no_switchover_request(node: &Node) -> bool {
    node.dump().is_some_and(|dump| dump["cluster"].get("failover").is_some_and(Value::is_null))
}

/// Enables fault injection for this daemon's system calls on files in its directory.
fn disk_of(cluster: &mut Cluster, k: usize) -> FailingDisk {
    let dir = cluster.root().join(format!("disk{k}"));
    fs::create_dir(&dir).expect("create the directory");
    let disk = FailingDisk::make(&dir);
    let variables = disk.variables(&cluster.nodes[k].dir);
    let assigned = variables.iter().map(|(name, value)| format!("{name}={}", value.display()));
    let args = ["env", "FAILING_IN=surus"].map(String::from);
    cluster.nodes[k].prefix = args.into_iter().chain(assigned).collect();
    disk
}

fn settings(work_mem: &str) -> String {
    json!({"postgresql": {"parameters": {"work_mem": work_mem}}}).to_string()
}
