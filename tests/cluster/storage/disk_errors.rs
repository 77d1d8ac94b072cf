//! Tests complete daemons whose disk fails one arbitrary modifying system call. The daemon must
//! continue or exit with an error message, and its node must recover. No acknowledged write is
//! lost, and no two nodes accept writes.
//!
//! A run without faults counts the calls in each phase. With `SURUS_ALL=1` every call is failed in
//! turn, which is slow. Otherwise calls are chosen randomly from `SURUS_SEED` for a few seconds.
use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;
use surus::pure::random;

use crate::admin::single_node::{alone, leads};
use crate::failing_disk::{FailingDisk, How};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::harness::writers::Writers;
use crate::replication::sync::synchronous;

/// The ways in which a modifying call fails, used in rotation.
const CHANGES: [How; 3] = [How::Fails, How::IsFull, How::Ends];
/// How long calls are chosen randomly.
const SLICE: Duration = Duration::from_secs(6);
/// Like [`SAMPLING_TIME`], but for `SURUS_ALL` when there are too many calls to fail each one.
const LONG_SLICE: Duration = Duration::from_secs(600);
/// How long a disk stays full.
const FULL: Duration = Duration::from_secs(2);
/// Maximum wait for the call that is to fail.
const PART_MAX: Duration = Duration::from_secs(120);

/// A phase in the run of a single node.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Part {
    Start,
    /// A settings change, until it takes effect.
    Change,
    Restart,
    Stop,
}

const LIFE: [Part; 4] = [Part::Start, Part::Change, Part::Restart, Part::Stop];

/// Promises P2, P6 and P7.
#[test]
fn bootstrap_survives_any_failed_disk_call() {
    let Some(mut site) = Site::plan(alone(json!({}))) else { return };
    let calls = [site.live(Part::Start, 0, How::Fails)];
    drop(site);
    walk(None, calls, &CHANGES, |_, [(at, how)]| {
        Site::plan(alone(json!({})))?.live(Part::Start, at, how);
        None
    });
}

/// Promises P2, P6 and P7.
#[test]
fn node_recovers_from_any_failed_disk_call() {
    lives(&CHANGES);
}

/// Promises P2, P6 and P7.
#[test]
fn node_recovers_from_any_failed_open() {
    lives(&[How::NoDescriptor]);
}

fn lives(hows: &[How]) {
    let Some(mut site) = Site::created() else { return };
    let calls = LIFE.map(|part| site.live(part, 0, hows[0]));
    walk(Some(site), calls, hows, |site, refused| {
        let mut site = site.or_else(Site::created)?;
        for (part, (at, how)) in LIFE.into_iter().zip(refused) {
            // Always run the start and stop phases, because the next run depends on them.
            if at > 0 || matches!(part, Part::Start | Part::Stop) {
                site.live(part, at, how);
            }
        }
        Some(site)
    });
}

/// Injects the failure into the disk of the leader or of its successor. Promises P1, P2 and P7.
#[test]
fn switchover_loses_nothing_on_any_failed_disk_call() {
    let Some(mut site) = Site::of_three() else { return };
    let calls = site.switch_over(0, (0, How::Fails));
    walk(Some(site), calls, &CHANGES, |site, refused| {
        let mut site = site.or_else(Site::of_three)?;
        for (of, refused) in refused.into_iter().enumerate() {
            site.switch_over(of, refused);
        }
        Some(site)
    });
}

/// Calls `run_phase` once per round with the call to fail in each phase. `calls` holds the number
/// of calls per phase. After a failure it continues with a new cluster, because the search is slow
/// and every finding is useful.
fn walk<const N: usize>(
    mut site: Option<Site>,
    calls: [i64; N],
    hows: &[How],
    live: impl Fn(Option<Site>, [(i64, How); N]) -> Option<Site>,
) {
    eprintln!("{calls:?} calls");
    assert!(calls[0] > 10, "the calls are not intercepted");
    let how = |at: i64| hows[(at as u64).wrapping_add(seed()) as usize % hows.len()];
    let mut failures = 0;
    for round in rounds(calls, hows.len() > 1) {
        let (before, refused) = (site.take(), round.map(|at| (at, how(at))));
        let lived = catch_unwind(AssertUnwindSafe(|| live(before, refused)));
        failures += usize::from(lived.is_err());
        site = lived.unwrap_or_default();
    }
    assert_eq!(failures, 0, "the failed call is printed above each assertion failure");
}

fn seed() -> u64 {
    std::env::var("SURUS_SEED").map_or(1, |seed| seed.parse().expect("SURUS_SEED is a number"))
}

/// Returns, for each round, the number of the call to fail in each phase (0 for none). The rounds
/// cover either every call or random calls for a limited time.
fn rounds<const N: usize>(calls: [i64; N], each: bool) -> Box<dyn Iterator<Item = [i64; N]>> {
    let is_whole = std::env::var_os("SURUS_ALL").is_some();
    if is_whole && each {
        let most = calls.into_iter().max().unwrap_or_default();
        return Box::new((1..=most).map(move |at| calls.map(|all| if at > all { 0 } else { at })));
    }
    let (time, began) = (if is_whole { LONG_SLICE } else { SLICE }, Instant::now());
    let mut drawn = seed();
    let mut draw = move |all: i64| 1 + (random::next(&mut drawn) % all.max(1) as u64) as i64;
    let draws = std::iter::repeat_with(move || calls.map(&mut draw));
    Box::new(draws.take_while(move |_| began.elapsed() < time))
}

/// A cluster whose daemons can have a system call fail. Its PostgreSQL servers and guards are not
/// affected.
struct Site {
    cluster: Cluster,
    disks: Vec<FailingDisk>,
    /// The length of each node's log file when its current daemon was started.
    logged: Vec<usize>,
    /// The IDs of the acknowledged rows.
    acked: BTreeSet<u64>,
    /// The last assigned ID.
    last: u64,
}

impl Site {
    fn plan(spec: Spec) -> Option<Site> {
        let mut cluster = Cluster::plan(spec)?;
        let disks: Vec<_> =
            cluster.numbers().into_iter().map(|k| disk_of(&mut cluster, k)).collect();
        let logged = vec![0; disks.len()];
        Some(Site { cluster, disks, logged, acked: BTreeSet::new(), last: 0 })
    }

    fn start(&mut self, k: usize) {
        self.logged[k] = self.cluster.nodes[k].log_text().len();
        self.cluster.start(k);
    }

    /// Returns a single node that has bootstrapped its cluster and was then stopped.
    fn created() -> Option<Site> {
        let mut site = Site::plan(alone(json!({})))?;
        site.live(Part::Start, 0, How::Fails);
        site.live(Part::Stop, 0, How::Fails);
        Some(site)
    }

    fn of_three() -> Option<Site> {
        let file = json!({"bootstrap": {"dcs": {"synchronous_mode": true}}});
        let mut site = Site::plan(Spec { file, ..Spec::default() })?;
        site.cluster.numbers().into_iter().for_each(|k| site.start(k));
        site.cluster.wait_settled(120);
        site.cluster.make_table();
        Some(site)
    }

    /// Runs one phase on a single node and fails call number `at` (0 for none). Returns the number
    /// of calls.
    fn live(&mut self, part: Part, at: i64, how: How) -> i64 {
        let work_mem = self.next_work_mem();
        let (node, change) = (&self.cluster.nodes[0], settings(&work_mem));
        let (rest, before) = (node.rest(), node.postmaster());
        self.disks[0].refuse(at, how);
        // Send the request without waiting, because the daemon may exit before it responds.
        let asked = match part {
            Part::Change => {
                Some(std::thread::spawn(move || http::patch(&rest, "/config", &change)))
            }
            Part::Restart => Some(std::thread::spawn(move || http::post(&rest, "/restart", "{}"))),
            Part::Start | Part::Stop => None,
        };
        match part {
            Part::Start => self.start(0),
            Part::Stop => self.cluster.nodes[0].signal(Signal::TERM),
            Part::Change | Part::Restart => {}
        }
        let is_done = |cluster: &Cluster| match part {
            Part::Start => leads(cluster),
            Part::Change => cluster.nodes[0].sql("SHOW work_mem").as_ref() == Some(&work_mem),
            Part::Restart => {
                let now = cluster.nodes[0].postmaster();
                now.is_some() && now != before && leads(cluster)
            }
            Part::Stop => false,
        };
        let (calls, what) = self.outlast(0, &format!("{part:?}"), (at, how), is_done);
        let answer =
            asked.and_then(|asked| asked.join().expect("the request thread does not panic"));
        let is_promised = answer.is_some_and(|(code, _)| code == 200);
        if part == Part::Stop {
            let ended = format!("the daemon to exit after {what}");
            wait_until(&ended, 120, || !self.cluster.nodes[0].is_running());
        }
        if part != Part::Stop || at > 0 {
            self.leads_again(&what, |cluster| !is_promised || is_done(cluster));
        }
        if part == Part::Stop && at > 0 {
            self.live(Part::Stop, 0, how);
        }
        calls
    }

    /// Waits until a phase is done or the daemon has exited. A full disk gets free space again
    /// after a while. Returns the number of calls and a description of the failed call.
    fn outlast(
        &mut self,
        k: usize,
        part: &str,
        (at, how): (i64, How),
        is_done: impl Fn(&Cluster) -> bool,
    ) -> (i64, String) {
        let (began, mut refused_at) = (Instant::now(), None::<Instant>);
        while self.cluster.nodes[k].is_running() && !is_done(&self.cluster) {
            if at > 0 && self.disks[k].seen() >= at {
                refused_at.get_or_insert_with(Instant::now);
            }
            let is_full = refused_at.is_none_or(|at| at.elapsed() < FULL);
            if !is_full || began.elapsed() > PART_MAX {
                break;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        let (calls, refused) = (self.disks[k].seen(), self.disks[k].refused());
        self.disks[k].refuse(0, how);
        let what = format!("{part}, call {at} of {calls}, {how:?}: {refused}");
        eprintln!("{what}");
        if at > 0 {
            // Give a daemon that exits because of the failure time to do so.
            std::thread::sleep(Duration::from_millis(300));
        }
        if !matches!(how, How::Ends) {
            self.assert_told(k, &what);
        }
        (calls, what)
    }

    /// Asserts that the daemon did not panic and, if it exited, that it did so itself and logged
    /// the error. The error may appear anywhere in this run's log, because on a slow disk the
    /// daemon exits long after the failed call.
    fn assert_told(&mut self, k: usize, what: &str) {
        let (logged, node) = (self.logged[k], &mut self.cluster.nodes[k]);
        let log = node.log_text();
        let said = log.get(logged..).unwrap_or(&log);
        assert!(!said.contains("panicked at"), "a panic after {what}");
        if !node.is_running() {
            let ended = node.child.as_mut().and_then(|child| child.wait().ok());
            let code = ended.and_then(|ended| ended.code());
            let is_told = code == Some(0) || said.contains("(os error ");
            assert!(
                code.is_some() && is_told,
                "exit status {ended:?} without a logged reason after {what}"
            );
        }
    }

    /// Asserts that the node recovers without intervention. A daemon that exited is restarted once,
    /// as systemd would do, and must not treat either of its stores as damaged.
    fn comes_back(&mut self, k: usize, what: &str, mut is_back: impl FnMut(&Cluster) -> bool) {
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

    /// Asserts that a single node leads again and that an acknowledged request took effect. A
    /// further configuration change must reach PostgreSQL, which must accept a new row and still
    /// have all earlier rows.
    fn leads_again(&mut self, what: &str, is_kept: impl Fn(&Cluster) -> bool) {
        let work_mem = self.next_work_mem();
        let (id, change, mut is_led) = (self.last, settings(&work_mem), false);
        let row = format!(
            "CREATE TABLE IF NOT EXISTS acked (id bigint, node int); \
             INSERT INTO acked VALUES ({id}, 0) RETURNING id"
        );
        self.comes_back(0, what, |cluster| {
            let node = &cluster.nodes[0];
            is_led = is_led || leads(cluster) && is_kept(cluster);
            let patch = || http::patch(&node.rest(), "/config", &change);
            is_led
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
        both.iter().for_each(|k| self.disks[*k].refuse(0, how));
        self.disks[both[of]].refuse(at, how);
        let [from, to] = both.map(|k| &self.cluster.nodes[k].name);
        let order = json!({"leader": from, "candidate": to}).to_string();
        let rest = self.cluster.nodes[leader].rest();
        let asked = std::thread::spawn(move || http::post(&rest, "/switchover", &order));
        let is_done = |cluster: &Cluster| asked.is_finished() && cluster.settled().is_some();
        let part = ["the leader hands over", "its successor takes over"][of];
        let (calls, what) = self.outlast(both[of], part, (at, how), is_done);
        let others = self.disks[both[1 - of]].seen();

        self.comes_back(both[of], &what, |cluster| cluster.settled().is_some());
        let back = Instant::now();
        wait_until(&format!("writes after {what}"), 30, || writers.acked_since(back) > 20);
        let seen = writers.stop();
        assert_eq!(seen.overlap_ms(), 0, "two nodes accepted writes after {what}");
        self.acked.extend(seen.acked());
        self.cluster.wait_holds_everywhere(&self.acked);
        if of == 0 { [calls, others] } else { [others, calls] }
    }
}

/// Enables fault injection for the system calls that this node's daemon makes on files in its
/// directory.
fn disk_of(cluster: &mut Cluster, k: usize) -> FailingDisk {
    let place = cluster.root().join(format!("disk{k}"));
    fs::create_dir(&place).expect("create the directory");
    let disk = FailingDisk::make(&place);
    let variables = disk.variables(&cluster.nodes[k].dir);
    let assigned = variables.iter().map(|(name, value)| format!("{name}={}", value.display()));
    let words = ["env", "FAILING_IN=surus"].map(String::from);
    cluster.nodes[k].prefix = words.into_iter().chain(assigned).collect();
    disk
}

fn settings(work_mem: &str) -> String {
    json!({"postgresql": {"parameters": {"work_mem": work_mem}}}).to_string()
}
