//! What every part of the simulated world is given when something happens: the time, the seed's
//! randomness, the plan, and the queue of what happens next.
//!
//! Real time is in ms since the beginning. One seed decides everything that randomness decides, so
//! the order in which parts draw numbers and schedule events is part of a run.
use std::collections::VecDeque;
use std::mem::Discriminant;

use super::event::{DaemonEvent, Event, HostEvent};
use super::queue::Queue;
use super::rng::{Clock, Fingerprint, Rng};
use crate::fault::Fault;
use crate::model::power_loss::Outages;
use crate::plan::Plan;
use surus_pure::cluster::Millis;
use surus_pure::config::{Dynamic, PostgresSettings};

/// Lines of the log that are kept for a failure's report.
const LINES_MAX: usize = 400;

/// Time, randomness, plan, queue and log of one run.
pub struct Context {
    /// Real time since the beginning, in ms.
    pub now: Millis,
    /// The run's randomness.
    pub rng: Rng,
    /// The meaning of the seed: settings and faults.
    pub plan: Plan,
    /// The plan's `config`, which a founder reads before there is a cluster.
    pub first_config: Dynamic,
    /// The settings of every node's PostgreSQL.
    pub settings: PostgresSettings,
    /// The kind of the fault that began or ended last; `None` before the first.
    pub last_fault: Option<Discriminant<Fault>>,
    /// True once all faults have ended.
    pub healed: bool,
    /// Prints every line of the log at once.
    pub verbose: bool,
    /// The hosts that have lost power without closing their connections.
    pub(crate) outages: Outages,
    queue: Queue,
    serial: u64,
    events: u64,
    /// The present life of each node's daemon; a daemon's start and its end both count.
    lives: Vec<u64>,
    lines: VecDeque<(Millis, usize, String)>,
    fingerprint: Fingerprint,
}

impl Context {
    /// The beginning of a run of this plan.
    pub fn new(plan: Plan) -> Context {
        Context {
            now: 0,
            rng: Rng::new(plan.seed),
            last_fault: None,
            healed: false,
            verbose: false,
            outages: Outages::default(),
            queue: Queue::default(),
            serial: 0,
            events: 0,
            lives: vec![0; plan.nodes],
            lines: VecDeque::new(),
            fingerprint: Fingerprint::default(),
            first_config: Dynamic::from_value(Some(&plan.config)),
            settings: PostgresSettings {
                use_pg_rewind: Some(plan.use_pg_rewind),
                pre_promote: plan.pre_promote.then(String::new),
                ..PostgresSettings::default()
            },
            plan,
        }
    }

    /// The time of the next event, in ms; the far future without one.
    pub fn next_at(&self) -> Millis {
        self.queue.next_at().unwrap_or(Millis::MAX)
    }

    /// The present life of a node's daemon; another one when there is none.
    pub fn life(&self, node: usize) -> u64 {
        self.lives[node]
    }

    /// Events so far.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// The run so far, as one number.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint.0
    }

    /// The last lines of the log, oldest first; at most this many.
    pub fn last_lines(&self, count: usize) -> Vec<String> {
        let last = self.lines.iter().skip(self.lines.len().saturating_sub(count));
        last.map(line).collect()
    }

    /// Schedules an event so many ms of real time from now.
    pub fn after(&mut self, ms: Millis, event: Event) {
        self.queue.push(self.now + ms, event);
    }

    /// Schedules an event on a host so many ms of real time from now.
    pub fn on_host(&mut self, node: usize, ms: Millis, what: HostEvent) {
        self.after(ms, Event::Host { node, what });
    }

    /// Schedules an event for the present life of a node's daemon.
    pub fn for_daemon(&mut self, node: usize, ms: Millis, what: DaemonEvent) {
        self.after(ms, Event::Daemon { node, life: self.lives[node], what });
    }

    /// The real ms until this clock has gone on by `ms`.
    pub fn until_local(&self, clock: Clock, ms: Millis) -> Millis {
        clock.when(clock.at(self.now) + ms).max(self.now) - self.now
    }

    /// Takes the next event from the queue, and goes on to its time.
    pub fn next_event(&mut self) -> Option<Event> {
        let (at, event) = self.queue.pop()?;
        self.now = at;
        self.events += 1;
        let (kind, node, detail) = event.mark();
        self.fingerprint.add(at << 16 | u64::from(kind) << 8 | node);
        self.fingerprint.add(detail);
        Some(event)
    }

    /// Begins the next life of a node's daemon: what was scheduled for the present one is void.
    pub fn begin_life(&mut self, node: usize) {
        self.lives[node] += 1;
    }

    /// A number that is never used twice.
    pub fn fresh(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Decides whether an operation fails by chance; never once all faults have ended.
    pub fn fails(&mut self) -> bool {
        let rate = if self.healed { 0 } else { self.plan.operations_fail };
        self.rng.in_thousand(rate)
    }

    /// Writes one line of the log, which is part of the fingerprint.
    pub fn log(&mut self, node: usize, text: &str) {
        self.fingerprint.add_text(text);
        let entry = (self.now, node, text.to_owned());
        if self.verbose {
            eprintln!("{}", line(&entry));
        }
        if self.lines.len() == LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back(entry);
    }
}

fn line((at, node, text): &(Millis, usize, String)) -> String {
    format!("{at:>7} n{node} {text}")
}
