//! Injects faults into real processes, networks and disks, and reverts them.
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use super::cluster::Cluster;
use super::disk::Loop;
use super::faults::{Fault, Step, Target, timings_s};
use super::network::Network;
use super::run::DEFAULT_TIMINGS_S;
use super::wall_clock::{WallClocks, offset_s};
use super::{http, process};
use crate::failover::moved_data_dir;

/// The name of a moved data directory within its node's directory.
const ASIDE: &str = "moved-aside";
/// How long a partitioned leader may remain paused after the pause was lifted.
const PAUSE_OVERRUN: Duration = Duration::from_secs(30);
/// Delay before the resume request is repeated if no node has accepted it.
const RESUME_RETRY_MS: u64 = 2_000;

/// A pending action that reverts a fault.
#[derive(Clone, Debug)]
enum Undo {
    Start(usize),
    Continue(Vec<i32>),
    Unblock(Vec<(usize, usize)>),
    Thaw(usize),
    SetClock(usize),
    RestoreData(usize),
    /// Resets the timings through this node.
    ResetTimings(usize),
    /// Lifts a pause. It is repeated until a node has accepted it.
    Resume(Arc<AtomicBool>),
}

/// The resources, other than processes, into which faults can be injected.
pub struct FaultTargets {
    pub network: Network,
    /// The state disks, or none if disks cannot be frozen.
    pub disks: Vec<Loop>,
    pub clocks: WallClocks,
}

pub struct FaultInjector<'a> {
    pub cluster: &'a mut Cluster,
    pub targets: &'a FaultTargets,
    log: fs::File,
    started: Instant,
    due: BTreeMap<(Instant, u64), Undo>,
    ticket: u64,
    /// The blocked directions, each with the number of faults that block it.
    cuts: BTreeMap<(usize, usize), usize>,
    stalled: BTreeSet<usize>,
    /// The nodes whose daemon is intentionally down.
    down: BTreeSet<usize>,
    /// The time until which a leader may still be paused.
    paused_until: Instant,
    /// The number of daemons that exited unexpectedly.
    pub ended: usize,
}

impl<'a> FaultInjector<'a> {
    pub fn new(
        cluster: &'a mut Cluster,
        targets: &'a FaultTargets,
        started: Instant,
    ) -> FaultInjector<'a> {
        let log = fs::File::create(cluster.root().join("torture.log")).expect("a log");
        FaultInjector {
            cluster,
            targets,
            log,
            started,
            due: BTreeMap::new(),
            ticket: 0,
            cuts: BTreeMap::new(),
            stalled: BTreeSet::new(),
            down: BTreeSet::new(),
            paused_until: started,
            ended: 0,
        }
    }

    pub fn log_event(&mut self, what: &str) {
        let line = format!("{:8.3} {what}", self.started.elapsed().as_secs_f64());
        println!("{line}");
        writeln!(self.log, "{line}").expect("write the torture log");
    }

    /// Runs until `then`, reverting due faults and restarting unexpectedly exited daemons.
    pub fn run_until(&mut self, then: Instant) {
        while Instant::now() < then {
            self.undo_due(Instant::now());
            self.restart_exited();
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn undo_due(&mut self, now: Instant) {
        while let Some(((at, ticket), undo)) = self.due.pop_first() {
            if at > now {
                self.due.insert((at, ticket), undo);
                return;
            }
            self.undo(undo);
        }
    }

    fn undo(&mut self, undo: Undo) {
        self.log_event(&format!("  reverted: {}", describe(&undo)));
        match undo {
            Undo::Start(k) => self.start(k),
            Undo::Continue(pids) => pids.iter().for_each(|p| process::signal(*p, Signal::CONT)),
            Undo::Unblock(pairs) => pairs.into_iter().for_each(|pair| self.unblock(pair)),
            Undo::Thaw(k) => {
                self.stalled.remove(&k);
                self.targets.disks[k].thaw().expect("a frozen disk can be thawed");
            }
            Undo::RestoreData(k) => self.restore_data(k),
            Undo::ResetTimings(k) => self.patch_timings(k, DEFAULT_TIMINGS_S),
            Undo::SetClock(k) => self.targets.clocks.set(k, 0),
            Undo::Resume(done) if !done.load(SeqCst) => {
                self.resume(&done);
                self.schedule_undo(RESUME_RETRY_MS, Undo::Resume(done));
            }
            Undo::Resume(_) => {}
        }
    }

    fn schedule_undo(&mut self, ms: u64, undo: Undo) {
        self.ticket += 1;
        self.due.insert((Instant::now() + Duration::from_millis(ms), self.ticket), undo);
    }

    fn start(&mut self, k: usize) {
        self.down.remove(&k);
        if !self.cluster.nodes[k].is_running() {
            self.cluster.nodes[k].reap();
            self.cluster.start(k);
        }
    }

    fn restart_exited(&mut self) {
        for k in self.cluster.numbers() {
            if !self.down.contains(&k) && !self.cluster.nodes[k].is_running() {
                let child = self.cluster.nodes[k].child.take();
                let status = child.and_then(|mut child| child.wait().ok());
                self.ended += 1;
                self.log_event(&format!("  n{} exited unexpectedly: {status:?}", k + 1));
                self.down.insert(k);
                self.schedule_undo(1000, Undo::Start(k));
            }
        }
    }

    pub fn inject(&mut self, step: &Step, leader: usize) {
        let k = match step.target {
            Target::Leader => leader,
            Target::Node(k) => k,
        };
        let describe = Step { target: Target::Node(k), ..step.clone() };
        let leads = if k == leader { " (leader)" } else { "" };
        self.log_event(&format!("{describe}{leads}"));
        match step.fault {
            Fault::KillDaemon
            | Fault::KillPostmaster
            | Fault::KillGuard
            | Fault::KillNode
            | Fault::KillAll
            | Fault::Stop => self.kill(step.fault, k, step.ms),
            Fault::FreezeDaemon
            | Fault::FreezeGuard
            | Fault::FreezePostgres
            | Fault::FreezeNode => self.freeze(step.fault, k, step.ms),
            Fault::Isolate | Fault::Mute | Fault::Deaf | Fault::CutOneWay | Fault::Halves => {
                self.partition(step.fault, k, step.ms);
            }
            Fault::StallDisk => self.stall(k, step.ms),
            Fault::MoveData => self.move_data(k, step.ms),
            Fault::JumpClock => self.set_clock(k, step.ms),
            Fault::ChangeTimings => {
                self.patch_timings(k, timings_s(step.ms));
                self.schedule_undo(step.ms, Undo::ResetTimings(k));
            }
            Fault::Reload => self.reload(k, step.ms),
            Fault::Pause => self.pause(k, step.ms),
            Fault::Switchover | Fault::RestartPostgres | Fault::Reinitialize => {
                self.send_request(step.fault, k, leader);
            }
        }
    }

    fn kill(&mut self, fault: Fault, k: usize, ms: u64) {
        match fault {
            Fault::KillPostmaster => {
                if let Some(pid) = self.cluster.nodes[k].postmaster() {
                    process::signal(pid, Signal::KILL);
                }
            }
            Fault::KillGuard => {
                moved_data_dir::guard(self.cluster, k)
                    .into_iter()
                    .for_each(|pid| process::signal(pid, Signal::KILL));
            }
            Fault::KillAll => {
                for k in self.cluster.numbers() {
                    self.kill_and_restart(k, true, ms + 300 * k as u64);
                }
            }
            Fault::Stop if !self.down.contains(&k) => {
                self.cluster.nodes[k].signal(Signal::TERM);
                self.down.insert(k);
                self.schedule_undo(ms + 1000, Undo::Start(k));
            }
            Fault::Stop => {}
            fault => self.kill_and_restart(k, fault == Fault::KillNode, ms),
        }
    }

    /// Sends SIGKILL to the daemon, or to all processes of the node, and schedules a restart.
    fn kill_and_restart(&mut self, k: usize, everything: bool, ms: u64) {
        if self.stalled.contains(&k) {
            return self
                .log_event("  skipped: processes cannot be killed while the node's disk hangs");
        }
        if everything {
            let all = process::of(&self.cluster.nodes[k].dir);
            all.iter().for_each(|pid| process::signal(*pid, Signal::STOP));
            self.cluster.nodes[k].kill();
        } else if self.cluster.nodes[k].is_running() {
            self.cluster.nodes[k].kill_daemon();
        }
        self.down.insert(k);
        self.schedule_undo(ms, Undo::Start(k));
    }

    fn freeze(&mut self, fault: Fault, k: usize, ms: u64) {
        let node = &self.cluster.nodes[k];
        let all = process::of(&node.dir);
        let daemon = node.child.as_ref().map(|child| child.id() as i32);
        let guard = moved_data_dir::guard(self.cluster, k);
        let wanted = |pid: &i32| match fault {
            Fault::FreezeDaemon => Some(*pid) == daemon,
            Fault::FreezeGuard => Some(*pid) == guard,
            Fault::FreezePostgres => Some(*pid) != daemon && Some(*pid) != guard,
            _ => true,
        };
        let pids: Vec<i32> = all.into_iter().filter(wanted).collect();
        pids.iter().for_each(|pid| process::signal(*pid, Signal::STOP));
        self.schedule_undo(ms, Undo::Continue(pids));
    }

    fn partition(&mut self, fault: Fault, k: usize, ms: u64) {
        let nodes = self.cluster.nodes.len();
        let others = self.cluster.others(k);
        let out = |to: &usize| (k, *to);
        let into = |from: &usize| (*from, k);
        let pairs: Vec<(usize, usize)> = match fault {
            Fault::Mute => others.iter().map(out).collect(),
            Fault::Deaf => others.iter().map(into).collect(),
            Fault::CutOneWay => vec![(k, (k + 1) % nodes)],
            Fault::Halves => {
                let few: BTreeSet<usize> = (0..nodes / 2).map(|n| (k + n) % nodes).collect();
                let apart = |a: usize, b: usize| few.contains(&a) != few.contains(&b);
                let all = (0..nodes).flat_map(|a| (0..nodes).map(move |b| (a, b)));
                all.filter(|(a, b)| apart(*a, *b)).collect()
            }
            _ => others.iter().map(out).chain(others.iter().map(into)).collect(),
        };
        for (from, to) in &pairs {
            *self.cuts.entry((*from, *to)).or_default() += 1;
            self.targets.network.block(*from, *to);
        }
        self.schedule_undo(ms, Undo::Unblock(pairs));
    }

    fn unblock(&mut self, pair: (usize, usize)) {
        let count = self.cuts.entry(pair).or_default();
        *count = count.saturating_sub(1);
        if *count == 0 {
            self.targets.network.unblock(pair.0, pair.1);
        }
    }

    fn stall(&mut self, k: usize, ms: u64) {
        if self.targets.disks.is_empty() || !self.stalled.insert(k) {
            return self.log_event("  no disk to stall");
        }
        self.targets.disks[k].stall().expect("a disk can be frozen");
        self.schedule_undo(ms, Undo::Thaw(k));
    }

    /// Moves the data directory aside. A primary keeps writing until it is stopped, and the checker
    /// detects concurrent writers.
    fn move_data(&mut self, k: usize, ms: u64) {
        if Instant::now() < self.paused_until {
            return self.log_event(
                "  skipped during a pause: the writes of an unreachable leader would be lost",
            );
        }
        let node = &self.cluster.nodes[k];
        let (data, aside) = (node.data(), node.dir.join(ASIDE));
        if aside.exists() || !data.join("PG_VERSION").exists() || fs::rename(data, aside).is_err() {
            return self.log_event("  nothing to move");
        }
        self.schedule_undo(ms, Undo::RestoreData(k));
    }

    fn restore_data(&mut self, k: usize) {
        let node = &self.cluster.nodes[k];
        let (data, aside) = (node.data(), node.dir.join(ASIDE));
        // The rename replaces an empty directory, but a new base backup is kept.
        let has_new_data = fs::read_dir(&data).is_ok_and(|mut all| all.next().is_some());
        if !has_new_data && fs::rename(&aside, &data).is_ok() {
            return;
        }
        fs::remove_dir_all(aside).expect("no process writes to the moved directory anymore");
    }

    fn set_clock(&mut self, k: usize, ms: u64) {
        self.log_event(&format!("  by {} s", offset_s(ms)));
        self.targets.clocks.set(k, offset_s(ms));
        self.schedule_undo(ms, Undo::SetClock(k));
    }

    /// Changes the timings without waiting for the response, because the node may be down.
    fn patch_timings(&mut self, k: usize, (ttl, loop_wait): (u32, u32)) {
        self.log_event(&format!("  ttl {ttl} s, loop_wait {loop_wait} s"));
        let body = json!({ "ttl": ttl, "loop_wait": loop_wait }).to_string();
        let at = self.cluster.nodes[k].rest();
        std::thread::spawn(move || {
            let status = http::patch(&at, "/config", &body).map(|answer| answer.0);
            println!("           PATCH /config {body}: {status:?}");
        });
    }

    /// Pauses the cluster. A paused leader keeps writing while partitioned and brings these writes
    /// back when it rejoins, so the bound on lost writes holds only while it keeps its data.
    fn pause(&mut self, k: usize, ms: u64) {
        if self.cluster.nodes.iter().any(|node| node.dir.join(ASIDE).exists()) {
            return self.log_event("  skipped: a data directory is moved aside");
        }
        self.paused_until = Instant::now() + Duration::from_millis(ms) + PAUSE_OVERRUN;
        let at = self.cluster.nodes[k].rest();
        std::thread::spawn(move || {
            let status = http::patch(&at, "/config", r#"{"pause": true}"#).map(|answer| answer.0);
            println!("           paused: {status:?}");
        });
        self.schedule_undo(ms, Undo::Resume(Arc::default()));
    }

    /// Sends a resume request to all nodes concurrently, without waiting for the responses.
    pub fn resume(&self, done: &Arc<AtomicBool>) {
        for at in self.cluster.nodes.iter().map(|node| node.rest()) {
            let done = done.clone();
            std::thread::spawn(move || {
                let answer = http::patch(&at, "/config", r#"{"pause": null}"#);
                if answer.is_some_and(|(status, _)| status == 200) {
                    done.store(true, SeqCst);
                }
            });
        }
    }

    /// Reloads the daemon's configuration, with a changed setting that PostgreSQL must also apply.
    fn reload(&mut self, k: usize, ms: u64) {
        let work_mem = format!("{}MB", 4 + ms % 4);
        self.cluster.edit(k, &json!({"postgresql": {"parameters": {"work_mem": work_mem}}}));
        if !self.down.contains(&k) {
            self.cluster.nodes[k].signal(Signal::HUP);
        }
    }

    /// Sends an operator request without waiting for the response.
    fn send_request(&mut self, fault: Fault, k: usize, leader: usize) {
        let name = &self.cluster.nodes[leader].name;
        let (path, body) = match fault {
            Fault::Switchover => ("/switchover", format!("{{\"leader\": \"{name}\"}}")),
            Fault::RestartPostgres => ("/restart", String::from("{}")),
            _ => ("/reinitialize", String::from("{\"force\": true}")),
        };
        let at = self.cluster.nodes[if path == "/switchover" { leader } else { k }].rest();
        std::thread::spawn(move || {
            let answer = http::post(&at, path, &body);
            println!("           {path}: {answer:?}");
        });
    }

    /// Reinitializes each member whose upstream has removed WAL that it needs. The manual leaves
    /// this to the operator. It happens when all other members are rebuilt during an absence.
    pub fn reinitialize_stranded_members(&mut self) {
        for k in self.cluster.numbers() {
            let doctor = http::get(&self.cluster.nodes[k].rest(), "/doctor");
            if doctor.is_some_and(|(_, findings)| findings.contains("\"wal_removed\"")) {
                self.log_event(&format!("the operator reinitializes n{}, which lacks WAL", k + 1));
                self.send_request(Fault::Reinitialize, k, k);
            }
        }
    }

    /// Reverts all faults immediately.
    pub fn heal(&mut self) {
        self.log_event("REVERTING ALL FAULTS");
        for undo in std::mem::take(&mut self.due).into_values() {
            self.undo(undo);
        }
        self.targets.network.heal();
        self.cuts.clear();
    }
}

fn describe(undo: &Undo) -> String {
    match undo {
        Undo::Start(k) => format!("n{} starts", k + 1),
        Undo::Continue(pids) => format!("SIGCONT to {} processes", pids.len()),
        Undo::Unblock(pairs) => format!("{} directions are unblocked", pairs.len()),
        Undo::Thaw(k) => format!("the disk of n{} works again", k + 1),
        Undo::RestoreData(k) => format!("the data directory of n{} is moved back", k + 1),
        Undo::ResetTimings(k) => format!("the default timings are requested through n{}", k + 1),
        Undo::SetClock(k) => format!("the clock of n{} is correct again", k + 1),
        Undo::Resume(done) if done.load(SeqCst) => String::from("the pause"),
        Undo::Resume(_) => String::from("the operator resumes"),
    }
}

/// Thaws disks and processes even if the run fails, so that no unkillable process remains.
impl Drop for FaultInjector<'_> {
    fn drop(&mut self) {
        for k in std::mem::take(&mut self.stalled) {
            self.targets.disks[k].thaw().ok();
        }
        for undo in std::mem::take(&mut self.due).into_values() {
            if let Undo::Continue(pids) = undo {
                pids.into_iter().for_each(|pid| process::signal(pid, Signal::CONT));
            }
        }
    }
}
