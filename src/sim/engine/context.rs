//! The context that every simulated component receives with an event: the time, the seeded random
//! generator, the plan and the event queue.
//!
//! Real time is measured in ms since the start of the run. One seed determines all random choices,
//! so the order in which components generate numbers and schedule events affects the run.
use std::collections::VecDeque;
use std::mem::Discriminant;

use super::event::{DaemonEvent, Event, HostEvent};
use super::queue::Queue;
use super::rng::{Clock, Fingerprint, Rng};
use crate::fault::Fault;
use crate::model::archive::Archives;
use crate::model::long_steps::{LongSteps, Running, Worker};
use crate::model::power_loss::Outages;
use crate::model::remote_hosts::RemoteHosts;
use crate::model::retention::Retention;
use crate::model::stalls::Stalls;
use crate::model::step_fault::StepFault;
use crate::plan::Plan;
use crate::plan::environment::Environment;
use crate::plan::long_steps::{Kind, LongStep};
use surus_pure::cluster::Millis;
use surus_pure::config::{Dynamic, PostgresSettings};

/// The number of log lines that are kept for a failure report.
const LINES_MAX: usize = 400;
/// The node number of a log line that concerns no particular node.
pub(crate) const NO_NODE: usize = usize::MAX;

/// The time, random generator, plan, event queue and log of one run.
pub struct Context {
    /// Real time since the start of the run, in ms.
    pub now: Millis,
    pub rng: Rng,
    /// The settings and faults that were generated from the seed.
    pub plan: Plan,
    /// The plan's `config`, which a founder uses before the cluster exists.
    pub first_config: Dynamic,
    /// The settings of every node's PostgreSQL.
    pub settings: PostgresSettings,
    /// The kind of the fault that most recently started or ended, or `None` before the first fault.
    pub last_fault: Option<Discriminant<Fault>>,
    /// The real time in ms at which a fault last began or ended, or an operation failed at random.
    pub(crate) faulted_at: Millis,
    /// True once all faults have ended.
    pub healed: bool,
    /// The faults of named steps that have begun.
    pub(crate) step_faults: Vec<StepFault>,
    /// Whether every log line is printed immediately.
    pub verbose: bool,
    /// The hosts that have lost power without closing their connections.
    pub(crate) outages: Outages,
    pub(crate) long_steps: LongSteps,
    /// The plan's environment, without the one-time events that have happened.
    pub(crate) environment: Environment,
    pub(crate) retention: Retention,
    pub(crate) stalls: Stalls,
    pub(crate) archives: Archives,
    pub(crate) remote_hosts: RemoteHosts,
    queue: Queue,
    serial: u64,
    events: u64,
    /// The current incarnation of each node's daemon, incremented on both start and exit.
    incarnations: Vec<u64>,
    lines: VecDeque<(Millis, usize, String)>,
    fingerprint: Fingerprint,
}

impl Context {
    pub fn new(plan: Plan) -> Context {
        let first_config = Dynamic::from_value(Some(&plan.config));
        Context {
            now: 0,
            rng: Rng::new(plan.seed),
            last_fault: None,
            faulted_at: 0,
            healed: false,
            step_faults: Vec::new(),
            verbose: false,
            outages: Outages::default(),
            long_steps: LongSteps { pending: plan.long_steps.clone(), ..LongSteps::default() },
            environment: plan.environment,
            retention: Retention::default(),
            stalls: Stalls::default(),
            archives: Archives::default(),
            remote_hosts: RemoteHosts::listed_in(first_config.standby_cluster.as_ref()),
            queue: Queue::default(),
            serial: 0,
            events: 0,
            incarnations: vec![0; plan.nodes],
            lines: VecDeque::new(),
            fingerprint: Fingerprint::default(),
            first_config,
            settings: PostgresSettings {
                use_pg_rewind: Some(plan.use_pg_rewind),
                remove_data_directory_on_diverged_timelines: plan
                    .environment
                    .removes_diverged_data
                    .then_some(true),
                pre_promote: plan.pre_promote.then(String::new),
                ..PostgresSettings::default()
            },
            plan,
        }
    }

    /// Returns true while a story has an expectation left. Until then, the simulated operator and
    /// the other site do only what the story contains.
    pub(crate) fn has_expectations(&self) -> bool {
        self.now < self.plan.expects_until
    }

    /// Returns the real time in ms at which all faults have ended and no expectation is left.
    pub(crate) fn story_ends_at(&self) -> Millis {
        self.plan.heal_at.max(self.plan.expects_until)
    }

    /// Returns true once all faults have ended and no expectation is left.
    pub(crate) fn story_has_ended(&self) -> bool {
        self.healed && !self.has_expectations()
    }

    /// Returns the time of the next event in ms, or the maximum time if there is none.
    pub fn next_at(&self) -> Millis {
        self.queue.next_at().unwrap_or(Millis::MAX)
    }

    /// Returns the current incarnation of a node's daemon. While no daemon runs, the number matches
    /// no earlier daemon.
    pub fn incarnation(&self, node: usize) -> u64 {
        self.incarnations[node]
    }

    /// Returns the number of events so far.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// Returns a hash of the run so far.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint.0
    }

    /// Returns up to `count` of the latest log lines, oldest first.
    pub fn last_lines(&self, count: usize) -> Vec<String> {
        let last = self.lines.iter().skip(self.lines.len().saturating_sub(count));
        last.map(|entry| self.line(entry)).collect()
    }

    /// Schedules an event after `ms` milliseconds of real time.
    pub fn after(&mut self, ms: Millis, event: Event) {
        self.queue.push(self.now + ms, event);
    }

    /// Schedules a host event after `ms` milliseconds of real time.
    pub fn on_host(&mut self, node: usize, ms: Millis, what: HostEvent) {
        self.after(ms, Event::Host { node, what });
    }

    /// Schedules an event for the current incarnation of a node's daemon.
    pub fn for_daemon(&mut self, node: usize, ms: Millis, what: DaemonEvent) {
        self.after(ms, Event::Daemon { node, life: self.incarnations[node], what });
    }

    /// Returns the real time in ms until `clock` has advanced by `ms`.
    pub fn until_local(&self, clock: Clock, ms: Millis) -> Millis {
        clock.when(clock.at(self.now) + ms).max(self.now) - self.now
    }

    /// Removes the next event from the queue and advances the time to it.
    pub fn next_event(&mut self) -> Option<Event> {
        let (at, event) = self.queue.pop()?;
        self.now = at;
        self.events += 1;
        let (kind, node, detail) = event.fingerprint_parts();
        self.fingerprint.add(at << 16 | u64::from(kind) << 8 | node);
        self.fingerprint.add(detail);
        Some(event)
    }

    /// Starts the next incarnation of a node's daemon, invalidating the current one's events.
    pub fn next_incarnation(&mut self, node: usize) {
        self.incarnations[node] += 1;
    }

    /// Returns a number that is unique within the run.
    pub fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Decides randomly whether an operation fails. No operation fails once all faults have ended.
    pub fn fails(&mut self) -> bool {
        let rate = if self.healed { 0 } else { self.plan.operations_fail };
        let fails = self.rng.in_thousand(rate);
        if fails {
            self.faulted_at = self.now;
        }
        fails
    }

    /// Returns true while this standby receives WAL slowly. `None` is a client of the primary.
    pub(crate) fn is_slow_receiver(&self, node: Option<usize>) -> bool {
        let slow = self.environment.slow_receiver.filter(|it| it.node == node);
        slow.is_some_and(|it| (it.at_ms..it.at_ms.saturating_add(it.ms)).contains(&self.now))
    }

    /// Writes a log line, which also affects the fingerprint.
    pub fn log(&mut self, node: usize, text: &str) {
        self.fingerprint.add_text(text);
        let entry = (self.now, node, text.to_owned());
        if self.verbose {
            eprintln!("{}", self.line(&entry));
        }
        if self.lines.len() == LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back(entry);
    }

    fn line(&self, (at, node, text): &(Millis, usize, String)) -> String {
        let name = if *node == NO_NODE { String::from("--") } else { self.plan.name_of(*node) };
        format!("{at:>7} {name} {text}")
    }

    /// Returns the unfinished long step of a node.
    pub(crate) fn long_step(&self, node: usize) -> Option<&Running> {
        self.long_steps.running.iter().find(|step| step.node == node && self.now < step.ends_at)
    }

    /// Returns true if the node has a long step that makes no progress.
    pub(crate) fn stands_still(&self, node: usize) -> bool {
        self.long_step(node).is_some_and(|step| self.now >= step.advances_until)
    }

    /// Returns the time in ms that the node's long step still needs, if it is one of these kinds.
    pub(crate) fn remaining_ms(&self, node: usize, kinds: &[Kind]) -> Option<Millis> {
        let step = self.long_step(node).filter(|step| kinds.contains(&step.kind))?;
        Some(step.ends_at - self.now)
    }

    /// Begins a long step if the schedule has a due entry for this kind of step.
    pub(crate) fn begin_step(
        &mut self,
        node: usize,
        (kind, worker): (Kind, Worker),
        requested_at: Millis,
        source: Option<usize>,
    ) {
        let (now, steps) = (self.now, &mut self.long_steps);
        let applies = |it: Kind| it == kind || (it, kind) == (Kind::Checkpoint, Kind::Shutdown);
        let due = steps.pending.iter().position(|it| applies(it.step) && it.at_ms <= now);
        let is_free = steps.running.iter().all(|step| step.node != node);
        let Some(index) = due.filter(|_| is_free) else { return };
        let LongStep { ms, progress_ms, during, .. } = steps.pending.remove(index);
        let progress_ms = progress_ms.unwrap_or(ms).min(ms);
        steps.running.push(Running {
            node,
            kind,
            worker,
            source,
            requested_at,
            began_at: now,
            advances_until: now.saturating_add(progress_ms),
            ends_at: now.saturating_add(ms),
        });
        if let Some(second) = during {
            self.after(
                second.after_ms.min(Millis::MAX - now),
                Event::Fault(Box::new(second.fault)),
            );
        }
        let name = kind.step().name();
        self.log(node, &format!("the {name} takes {ms} ms and advances for {progress_ms} ms"));
    }
}
