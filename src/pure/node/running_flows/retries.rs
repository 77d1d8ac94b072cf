//! Schedules the attempts of the flows after a failure (P12).
//!
//! A chart's retry delay is the first delay. One [`Backoff`] lengthens it for all flows of a node,
//! because a lasting fault may fail another step in each attempt. The schedule is not stored, so a
//! restarted daemon begins with the first delay.
mod sync_step;

use crate::backoff::outage::{commits_may_wait_for, lacks_primary};
use crate::backoff::{Backoff, LONGEST_DELAY_MS, Limits};
use crate::chart::Name;
use crate::cluster::Millis;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{DataDirectory, Facts};
use crate::cluster::state::ClusterState;
use crate::config::Dynamic;
use crate::flow::bootstrap;
use crate::flow::cutover::{self, Cutover};
use crate::flow::node::{Node, State};
use crate::flow::replica_build::{self, ReplicaBuild};
use crate::flow::rollout::Rollout;
use crate::flow::standby_leader::{self, StandbyLeader};
use crate::machine::any::AnyMachine;
use crate::machine::stack::Directive;
use crate::machine::{Flow, Machine};
use crate::node::situation::{LocalServer, OperatorRequests, Situation};
use crate::operation::{Inspection, Operation, Source};
use crate::postgres::wal::lsn::Lsn;
use sync_step::SyncRetries;

/// The delays of the charts after which a flow repeats an attempt.
const RETRY_DELAYS: [&str; 3] = ["retry_delay", "start_delay", "behind_remote_delay"];
/// No change shortens the delay of a build below this.
const SHORTEST_BUILD_DELAY_MS: Millis = 2_000;
/// The time in service after which an attempt counts as a success. Replay may fail at the same
/// record after every start, although the server has already accepted connections.
const SUCCESS_MS: Millis = LONGEST_DELAY_MS;
/// The delays between attempts to bring a restored backup into service.
const RESTORE_DELAYS: Limits = Limits::up_to_a_minute(bootstrap::RETRY_MS);
const REPEATED_EXIT: &str =
    "PostgreSQL has exited again without replaying more WAL; see its log for the cause";

/// What a driver knows in addition to the situation.
#[derive(Clone, Copy)]
pub struct Surroundings<'a> {
    pub now: Millis,
    pub name: &'a str,
    /// The number of reloads that an operator has requested.
    pub reloads: u64,
    pub cluster: &'a ClusterState,
    pub dynamic: &'a Dynamic,
    /// The current report of the lease holder, if there is one.
    pub leader: Option<&'a Facts>,
}

/// Everything whose change ends a delay. A failed attempt must not change any of it.
#[derive(Clone, Debug, Default, PartialEq)]
struct Circumstances {
    reloads: u64,
    config_version: u64,
    is_paused: bool,
    requests: OperatorRequests,
    is_failover_requested: bool,
    /// The lease epoch and the upstream. They are `None` while there is no primary, because a
    /// leader that cannot start obtains a new lease for each attempt.
    epoch: Option<u64>,
    upstream: Option<Source>,
    /// The last known timeline of a standby cluster's remote.
    remote_timeline: u32,
    /// The last known timeline of another member that leads. It changes when a standby leader has
    /// been repaired, which its replicas have to await.
    leader_timeline: u32,
    /// True if the next attempt may end an outage (P10) or stop a second primary (P1).
    is_urgent: bool,
}

impl Circumstances {
    fn of(situation: &Situation, around: Surroundings, last: &Inspection) -> Circumstances {
        let Surroundings { name, reloads, cluster, dynamic, leader, .. } = around;
        let is_outage = lacks_primary(cluster, dynamic, leader);
        let local = &situation.local;
        let is_primary = local.in_recovery.map_or(last.running_as_primary, |it| !it);
        let may_write =
            local.armed.is_some() || local.postmaster_alive && is_primary && !local.foreign;
        let leader_sql = leader.filter(|it| it.name != name).and_then(|it| it.sql.as_ref());
        let mut circumstances = Circumstances {
            reloads,
            config_version: situation.cluster.config_version,
            is_paused: situation.policy.paused,
            requests: situation.requests.clone(),
            is_failover_requested: cluster.failover.is_some(),
            epoch: None,
            upstream: None,
            remote_timeline: situation.standby.remote_timeline,
            leader_timeline: leader_sql.map_or(0, |sql| sql.timeline),
            is_urgent: is_outage || may_write || commits_may_wait_for(name, cluster, dynamic),
        };
        if !is_outage {
            circumstances.epoch = cluster.lease.as_ref().map(|lease| lease.epoch);
            circumstances.upstream.clone_from(&situation.upstream);
        }
        circumstances
    }
}

/// A running retry delay.
#[derive(Clone, Copy, Debug)]
struct Wait {
    flow: &'static str,
    visit: u64,
    /// The index of the delay in the flow's chart.
    delay: usize,
    /// No change ends the delay earlier. Otherwise a member whose failure changes the lease would
    /// retry without a pause.
    earliest_at: Millis,
    due_at: Millis,
}

/// The failures of the flows of one daemon run.
#[derive(Clone, Debug, Default)]
pub struct RetrySchedule {
    backoff: Backoff,
    restore: Backoff,
    /// The failed rounds of all builds with which this node has tried to create the cluster.
    first_copy: Backoff,
    pub sync: SyncRetries,
    wait: Option<Wait>,
    circumstances: Circumstances,
    local: LocalServer,
    /// True if the circumstances have changed since the last attempt began.
    has_changed: bool,
    /// The time since which the node has been in service without a failure.
    serving_since: Option<Millis>,
    /// The last state of the `node` flow, and its last inspection.
    node_state: Option<State>,
    inspection: Inspection,
    /// True from the exit of a standby until the `node` flow has chosen its response.
    has_exited: bool,
    /// The last known replay position.
    replayed: Lsn,
    /// The furthest replay position at an exit since the last success.
    furthest_exit: Option<Lsn>,
}

impl RetrySchedule {
    /// Records the situation. Call this before the flows receive it.
    pub fn observe(&mut self, situation: &Situation, around: Surroundings) {
        let mut circumstances = Circumstances::of(situation, around, &self.inspection);
        if circumstances.remote_timeline == 0 {
            circumstances.remote_timeline = self.circumstances.remote_timeline;
        }
        if circumstances.leader_timeline == 0 {
            circumstances.leader_timeline = self.circumstances.leader_timeline;
        }
        self.has_changed |= circumstances != self.circumstances;
        self.circumstances = circumstances;
        if let Some(wait) = self.wait {
            // The server of the failed attempt may still be exiting when the delay begins.
            let has_started = situation.local.postmaster_alive && !self.local.postmaster_alive;
            self.has_changed |=
                has_started || around.now >= wait.earliest_at && situation.local != self.local;
        }
        self.local.clone_from(&situation.local);
    }

    /// Records the last poll of the local server.
    pub fn observe_poll(&mut self, sql: Option<&SqlFacts>) {
        if let Some(sql) = sql.filter(|sql| sql.in_recovery) {
            self.replayed = sql.replay_lsn;
        }
    }

    /// Returns an earlier timer for the retry delay of `machine`, if a change has ended that delay.
    pub fn shortened_delay(&mut self, machine: &dyn AnyMachine, now: Millis) -> Option<Directive> {
        let wait = self.wait.as_mut()?;
        let due_at = wait.earliest_at.max(now);
        let is_waiting = wait.flow == machine.flow() && wait.visit == machine.visit();
        if !is_waiting || !self.has_changed || due_at >= wait.due_at {
            return None;
        }
        wait.due_at = due_at;
        Some(Directive::Wake { visit: wait.visit, delay: wait.delay, after: due_at - now })
    }

    /// Records a step of any flow, and applies the schedule to the step's `directives`.
    pub fn apply(&mut self, machine: &dyn AnyMachine, directives: &mut [Directive], now: Millis) {
        // A transition without a target has no directives, and neither has one into an idle state.
        let has_entered_state = !directives.is_empty();
        if has_entered_state && machine.flow() != Rollout::ID && self.wait.take().is_some() {
            self.has_changed = false;
        }
        if is_in_service(machine) {
            self.serving_since.get_or_insert(now);
        }
        if let Some(node) = machine.as_any().downcast_ref::<Machine<Node>>() {
            self.follow_node(node, directives, now);
        }
        if has_entered_state && begins_round(machine) {
            self.has_changed = false;
        }
        for directive in directives {
            if let Directive::Wake { visit, delay, after } = directive
                && machine.delay_name(*delay).is_some_and(|name| RETRY_DELAYS.contains(&name))
            {
                let flow = machine.flow();
                let (earliest_at, due_at) = match machine.as_any().downcast_ref() {
                    Some(build) => {
                        (now + SHORTEST_BUILD_DELAY_MS, self.of_build(build, *after, now))
                    }
                    None => (now + *after, self.record_failure(*after, now)),
                };
                let due_at = if self.has_changed { earliest_at } else { due_at };
                self.wait = Some(Wait { flow, visit: *visit, delay: *delay, earliest_at, due_at });
                *after = due_at - now;
            }
        }
    }

    /// Records that a restored backup could not be brought into service, and returns the delay.
    pub fn restore_delay_ms(&mut self, now: Millis) -> Millis {
        self.restore.record_failure(now, RESTORE_DELAYS, 0);
        self.restore.due_at() - now
    }

    /// Returns the time of a build's next attempt. A build stores its failures, and has already
    /// lengthened its delay. Each attempt to create the cluster begins a new build, however.
    fn of_build(&mut self, build: &Machine<ReplicaBuild>, delay_ms: Millis, now: Millis) -> Millis {
        if build.knowledge().creates && build.state() == replica_build::State::BackingOff {
            self.first_copy.record_failure(now, replica_build::DELAYS, 0);
            return self.first_copy.due_at().max(now + delay_ms);
        }
        now + delay_ms
    }

    /// Returns the time of the next attempt. A failure during an outage does not lengthen later
    /// delays, because the outage may be its cause.
    fn record_failure(&mut self, first_ms: Millis, now: Millis) -> Millis {
        self.end_service(now);
        if self.circumstances.is_urgent {
            return now + first_ms;
        }
        // While a standby runs, its replay position does not measure the failed step's progress.
        let reached = if self.inspection.postmaster_alive { 0 } else { self.replayed.0 };
        self.backoff.record_failure(now, Limits::up_to_a_minute(first_ms), reached);
        self.backoff.due_at()
    }

    fn end_service(&mut self, now: Millis) {
        if self.serving_since.take().is_some_and(|since| now >= since + SUCCESS_MS) {
            self.backoff.record_success();
            self.furthest_exit = None;
        }
    }

    /// Treats the repeated exit of a standby as a failure of the step that would start it again.
    fn follow_node(&mut self, node: &Machine<Node>, directives: &mut [Directive], now: Millis) {
        let (state, inspection) = (node.state(), &node.knowledge().inspection);
        let previous = self.node_state.replace(state);
        self.inspection.clone_from(inspection);
        if previous == Some(state) {
            return;
        }
        self.restore.record_success();
        if previous == Some(State::AdjustingSync) {
            self.sync.record(node.knowledge(), now);
        }
        let was_running = inspection.postmaster_alive;
        match state {
            State::Inspecting => {
                self.has_exited = previous.is_some_and(|it| runs_standby(it, was_running));
            }
            State::Deciding => {
                if let DataDirectory::Present { lsn, .. } = inspection.data {
                    self.replayed = self.replayed.max(lsn);
                }
            }
            _ => {
                let has_exited = std::mem::take(&mut self.has_exited) && !was_running;
                if has_exited && starts_standby(state) && self.is_repeated_exit(now) {
                    fail_work(directives);
                }
            }
        }
    }

    /// Records an exit. Returns true if the next start must wait for a delay.
    fn is_repeated_exit(&mut self, now: Millis) -> bool {
        self.end_service(now);
        let is_repeated = self.furthest_exit.is_some_and(|furthest| self.replayed <= furthest);
        self.furthest_exit = self.furthest_exit.max(Some(self.replayed));
        let has_changed = std::mem::take(&mut self.has_changed);
        is_repeated && !has_changed && !self.circumstances.is_urgent
    }
}

/// Returns true if the `node` flow leaves this state for an inspection when a standby exits.
fn runs_standby(state: State, was_running: bool) -> bool {
    use State::*;
    matches!(
        state,
        Following | Retargeting | Comparing | DivergenceUnknown | Detaching | StandbyLeading
    ) || state == Deciding && was_running
}

fn starts_standby(state: State) -> bool {
    matches!(state, State::AwaitingLeader | State::StandingBy | State::StandbyLeading)
}

fn fail_work(directives: &mut [Directive]) {
    for directive in directives {
        if let Directive::Begin { visit, .. } | Directive::RunFlow { visit, .. } = *directive {
            *directive = Directive::Begin {
                visit,
                operation: Operation::Fail { problem: REPEATED_EXIT.into() },
            };
        }
    }
}

fn is_in_service(machine: &dyn AnyMachine) -> bool {
    let state = machine.state();
    match machine.flow() {
        Node::ID => matches!(Name::from_text(state), Some(State::Leading | State::Following)),
        StandbyLeader::ID => Name::from_text(state) == Some(standby_leader::State::LeadingStandbys),
        Cutover::ID => Name::from_text(state) == Some(cutover::State::Ready),
        _ => false,
    }
}

/// Returns true if a build checks its first method with its first source.
fn begins_round(machine: &dyn AnyMachine) -> bool {
    machine.as_any().downcast_ref::<Machine<ReplicaBuild>>().is_some_and(|build| {
        let ReplicaBuild { method, source_at, .. } = *build.knowledge();
        build.state() == replica_build::State::Checking && method == 0 && source_at == 0
    })
}

#[cfg(test)]
mod tests;
