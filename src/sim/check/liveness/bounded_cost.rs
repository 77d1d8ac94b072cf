//! Checks P12: while a fault lasts, the operations, journal records and Raft log entries stay below
//! a fixed rate, and nothing that is stored grows without a limit.
//!
//! The measurement begins three minutes after the last injected event, when every delay has reached
//! its longest value. It reads only the models, so the daemon's opinion of an outage excuses nothing.
use std::collections::BTreeMap;

use serde_json::Value;
use surus_pure::cluster::Millis;
use surus_pure::flow::bootstrap::Bootstrap;
use surus_pure::flow::promote::Promote;
use surus_pure::flow::replica_build::ReplicaBuild;
use surus_pure::machine::Flow;

use crate::check::cost_account::{Step, Totals, Window};
use crate::engine::world::World;

const SETTLING_MS: Millis = 180_000;
const WINDOW_MS: Millis = 600_000;
/// The attempts in one window, if they are a minute apart. A build's jitter shortens that to 45 s.
const ATTEMPTS_MAX: u64 = WINDOW_MS / 45_000 + 1;
/// The same for attempts that may end an outage, which are 2 s apart (P10).
const URGENT_ATTEMPTS_MAX: u64 = WINDOW_MS / 2_000 + 1;
/// The same for requests to promote, which are 30 s apart.
const PROMOTIONS_MAX: u64 = WINDOW_MS / 30_000 + 1;
/// A node is inspected before its start, after its start and after its exit.
const INSPECTIONS_PER_ATTEMPT: u64 = 3;
/// An attempt needs a grant, a release, and up to two decisions that no member is eligible.
const ENTRIES_PER_ATTEMPT: u64 = 4;
/// The records of an operation's result, of a choice, of a child flow and of a delay.
const RECORDS_PER_OPERATION: u64 = 4;
/// The longest list that Surus keeps. Six hours of attempts would exceed it.
const ITEMS_MAX: usize = 300;
/// A text counts as a list of lines of this length.
const LINE_BYTES: usize = 20;
/// The Raft log is compacted after about half as many entries.
const LOG_ENTRIES_MAX: usize = 2_200;

/// Reports the first cost that has exceeded its limit in the window that ends now.
pub(crate) fn excessive_cost(world: &mut World) -> Option<String> {
    let (now, is_outage) = (world.ctx.now, is_outage(world));
    let are_commits_blocked = is_outage && world.leader().is_some();
    let costs = &mut world.checks.costs;
    match &mut costs.window {
        None if now < costs.injected_at + SETTLING_MS => return None,
        Some(window) if now < window.began_at + WINDOW_MS => {
            window.has_outage |= is_outage;
            window.has_blocked_commits |= are_commits_blocked;
            return None;
        }
        _ => {}
    }
    let (ended, totals) = (costs.window.take(), Totals::of(world));
    let finding = ended.and_then(|window| {
        let rate = window.excessive_rate(world, &totals);
        let what = rate.or_else(|| window.growth(&totals));
        Some(format!("in ten minutes of a lasting fault, {}", what.or_else(|| long_log(world))?))
    });
    let window = Window { began_at: now, at_start: totals, ..Window::default() };
    world.checks.costs.window = Some(window);
    finding
}

/// Returns true if the cluster should accept writes, but has no primary or no required standby.
fn is_outage(world: &World) -> bool {
    let Some(state) = &world.checks.state else { return false };
    if world.checks.costs.window.is_none() || world.checks.identity.is_none() {
        return false;
    }
    let is_strict = state.config.as_ref().is_some_and(|it| it["synchronous_mode_strict"] == true);
    let lacks_standby = world.hosts.iter().filter(|host| host.postgres.responds()).count() < 2;
    !world.checks.only_follows() && (world.leader().is_none() || is_strict && lacks_standby)
}

impl Window {
    fn attempts_max(&self) -> u64 {
        if self.has_outage { URGENT_ATTEMPTS_MAX } else { ATTEMPTS_MAX }
    }

    fn operations_max(&self, step: &Step) -> u64 {
        match (step.flow, step.state) {
            (ReplicaBuild::ID, _) if self.has_blocked_commits => URGENT_ATTEMPTS_MAX,
            (ReplicaBuild::ID | Bootstrap::ID, _) => ATTEMPTS_MAX,
            (_, "adjusting_sync") => URGENT_ATTEMPTS_MAX,
            // A standby is also compared with each member that tries to lead.
            (_, "comparing") if self.has_outage => 2 * URGENT_ATTEMPTS_MAX,
            (_, "inspecting") => INSPECTIONS_PER_ATTEMPT * self.attempts_max(),
            _ => self.attempts_max(),
        }
    }

    /// Returns the number of changes to the synchronous set, which have their own limit. Each needs
    /// an entry at once, because a standby whose stream is interrupted must not remain eligible.
    fn sync_steps(&self) -> u64 {
        let steps = self.operations.iter().filter(|(step, _)| step.state == "adjusting_sync");
        steps.map(|(_, count)| count).sum()
    }

    fn excessive_rate(&self, world: &World, totals: &Totals) -> Option<String> {
        for (step, count) in &self.operations {
            let (name, limit) = (&world.hosts[step.node].name, self.operations_max(step));
            if *count > limit {
                let Step { flow, state, .. } = step;
                return Some(format!("{name} ran {flow}.{state} {count} times (limit {limit})"));
            }
        }
        for (node, count) in &self.records {
            let own = self.operations.iter().filter(|(step, _)| step.node == *node);
            let operations: u64 = own.map(|(_, count)| count).sum();
            let limit = RECORDS_PER_OPERATION * operations.max(ATTEMPTS_MAX);
            if *count > limit {
                let name = &world.hosts[*node].name;
                return Some(format!("{name} wrote {count} journal records (limit {limit})"));
            }
        }
        let count = totals.entries.saturating_sub(self.at_start.entries);
        // During an outage, every member with a server tries to lead.
        let servers = world.hosts.iter().filter(|host| !host.member.witness).count() as u64;
        let candidates = if self.has_outage { servers } else { 1 };
        let limit = ENTRIES_PER_ATTEMPT * candidates * self.attempts_max() + self.sync_steps();
        (count > limit).then(|| format!("the Raft log got {count} entries (limit {limit})"))
    }

    fn growth(&self, totals: &Totals) -> Option<String> {
        // A server that was asked to promote may have written its timeline, even if the request has
        // failed. That ID must not be used again (P2). One more promotion may be in progress.
        let is_request = |step: &Step| step.flow == Promote::ID && step.state == "promoting";
        let requests = self.operations.iter().filter(|(step, _)| is_request(step));
        let limit = requests.map(|(_, count)| count).sum::<u64>().min(PROMOTIONS_MAX) + 1;
        let unused = totals.unused_timelines.saturating_sub(self.at_start.unused_timelines);
        if unused > limit {
            return Some(format!("{unused} timeline IDs were reserved in vain (limit {limit})"));
        }
        let before = |place: &String| self.at_start.longest_lists.get(place).copied().unwrap_or(0);
        let mut lists = totals.longest_lists.iter();
        let (place, length) = lists.find(|(place, it)| **it > before(place).max(ITEMS_MAX))?;
        Some(format!("a list in {place} grew to {length} items"))
    }
}

impl Totals {
    fn of(world: &World) -> Totals {
        let state = world.checks.state.as_ref();
        let stored = serde_json::to_value(state).expect("the cluster state is serializable");
        let mut longest_lists = BTreeMap::new();
        longest_lists.insert("the replicated state".to_owned(), longest_list(&stored));
        for host in &world.hosts {
            for flow in host.disk.journal.keys() {
                let length = host.disk.last_record(flow).as_ref().map_or(0, longest_list);
                longest_lists.insert(format!("the {flow} record of {}", host.name), length);
            }
        }
        let reserved = u64::from(state.map_or(0, |state| state.timeline));
        let unused_timelines = reserved.saturating_sub(world.checks.timelines.len() as u64);
        Totals { entries: world.checks.applied, unused_timelines, longest_lists }
    }
}

fn longest_list(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.iter().map(longest_list).fold(items.len(), usize::max),
        Value::Object(fields) => fields.values().map(longest_list).fold(fields.len(), usize::max),
        Value::String(text) => text.len() / LINE_BYTES,
        _ => 0,
    }
}

fn long_log(world: &World) -> Option<String> {
    let host = world.hosts.iter().find(|host| host.disk.log.entries.len() > LOG_ENTRIES_MAX)?;
    Some(format!("the Raft log of {} grew to {} entries", host.name, host.disk.log.entries.len()))
}
