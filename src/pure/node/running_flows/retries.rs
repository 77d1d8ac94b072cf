//! Tells the flows when a delay between attempts need not last, and when their failures are over.
//!
//! Each flow counts its failures and chooses its delays (P12). It has no clock, so it receives the
//! facts that depend on time as an [`Occurrence`]. This module only reads the flows and their
//! directives.
mod sync_step;

use crate::backoff::LONGEST_DELAY_MS;
use crate::backoff::outage::{commits_await, lacks_primary};
use crate::chart::Name;
use crate::cluster::Millis;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::standby_cluster::repair::is_under_repair;
use crate::cluster::state::ClusterState;
use crate::cluster::sync::waits_for_absent_standbys;
use crate::config::Dynamic;
use crate::flow::cutover::{self, Cutover};
use crate::flow::node::{Node, State};
use crate::flow::replica_build::{self, ReplicaBuild};
use crate::flow::rollout::Rollout;
use crate::flow::standby_leader::{self, StandbyLeader};
use crate::machine::any::{AnyMachine, Occurrence};
use crate::machine::stack::Directive;
use crate::machine::{Flow, Machine};
use crate::node::situation::{LocalServer, Requests, Situation};
use crate::operation::Source;
use crate::postgres::wal::lsn::Lsn;
use sync_step::SyncRetries;

/// The time in service after which an attempt counts as a success. Replay may fail at the same
/// record after every start, although the server has already accepted connections.
const SUCCESS_MS: Millis = LONGEST_DELAY_MS;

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
    requests: Requests,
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
    /// True during that repair. A new copy shows its timeline before the repair has ended.
    is_leader_under_repair: bool,
    /// True if the next attempt may end an outage (P10) or stop a second primary (P1).
    is_urgent: bool,
    /// True if there is a primary, but its commits may wait for this member.
    blocks_commits: bool,
}

impl Circumstances {
    /// `was_primary` is the role of the server at the last inspection.
    fn of(situation: &Situation, around: Surroundings, was_primary: bool) -> Circumstances {
        let Surroundings { name, reloads, cluster, dynamic, leader, .. } = around;
        let is_outage = lacks_primary(cluster, dynamic, leader);
        let local = &situation.local;
        let is_primary = local.in_recovery.map_or(was_primary, |it| !it);
        let may_write =
            local.armed.is_some() || local.postmaster_alive && is_primary && !local.foreign;
        let leader_sql = leader.filter(|it| it.name != name).and_then(|it| it.sql.as_ref());
        // Strict mode keeps a lost standby in the set, but any other replica would replace it.
        let lacks_standby = cluster.waits_from_the_start(dynamic)
            && leader_sql.is_some_and(waits_for_absent_standbys);
        let blocks_commits =
            !is_outage && (lacks_standby || commits_await(name, cluster, dynamic, leader));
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
            is_leader_under_repair: leader.is_some_and(|it| it.name != name && is_under_repair(it)),
            is_urgent: situation.cluster.awaits_member || blocks_commits || may_write,
            blocks_commits,
        };
        if !is_outage {
            circumstances.epoch = cluster.lease.as_ref().map(|lease| lease.epoch);
            circumstances.upstream.clone_from(&situation.upstream);
        }
        circumstances
    }
}

/// A running delay between attempts.
#[derive(Clone, Copy, Debug)]
struct Wait {
    flow: &'static str,
    visit: u64,
    /// No change ends the delay earlier. Otherwise a member whose failure changes the lease would
    /// retry without a pause.
    earliest_at: Millis,
}

/// What has happened around the attempts of one daemon run.
#[derive(Clone, Debug, Default)]
pub struct RetryWatch {
    pub sync: SyncRetries,
    wait: Option<Wait>,
    circumstances: Circumstances,
    local: LocalServer,
    /// True if the circumstances have changed since the last attempt began.
    has_changed: bool,
    /// The time since which the node has been in service without a failure.
    serving_since: Option<Millis>,
    /// The last state of the `node` flow.
    node_state: Option<State>,
    /// Whether that flow's last inspection found a running primary.
    was_primary: bool,
    replayed: Lsn,
}

impl RetryWatch {
    /// Records the situation. Call this before the flows receive it.
    pub fn observe(&mut self, situation: &Situation, around: Surroundings) {
        let mut circumstances = Circumstances::of(situation, around, self.was_primary);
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

    /// Returns the last known replay position, which an inspection reports.
    pub fn replayed(&self) -> Lsn {
        self.replayed
    }

    /// Records a step of any flow. If the step begins a delay that can be cut short, returns the
    /// time in ms after which the driver must ask for the flow's [`RetryWatch::occurrence`].
    pub fn observe_step(
        &mut self,
        machine: &dyn AnyMachine,
        directives: &[Directive],
        now: Millis,
    ) -> Option<Millis> {
        // A transition without a target has no directives, and neither has one into an idle state.
        let has_entered_state = !directives.is_empty() && machine.flow() != Rollout::ID;
        if has_entered_state && (self.wait.take().is_some() || begins_round(machine)) {
            self.has_changed = false;
        }
        if is_in_service(machine) {
            self.serving_since.get_or_insert(now);
        }
        if let Some(node) = machine.as_any().downcast_ref::<Machine<Node>>() {
            self.observe_node(node, now);
        }
        let (shortest_ms, after) = directives.iter().find_map(|directive| match directive {
            Directive::Wake { delay, after, .. } => Some((machine.shortest_delay(*delay)?, *after)),
            _ => None,
        })?;
        let (flow, visit) = (machine.flow(), machine.visit());
        self.wait = Some(Wait { flow, visit, earliest_at: now + shortest_ms });
        self.serving_since = None;
        (shortest_ms < after).then_some(shortest_ms)
    }

    fn observe_node(&mut self, node: &Machine<Node>, now: Millis) {
        let (state, known) = (node.state(), node.knowledge());
        let previous = self.node_state.replace(state);
        self.was_primary = known.inspection.running_as_primary;
        if previous == Some(State::AdjustingSync) && state != State::AdjustingSync {
            self.sync.record(known, now);
        }
        if state == State::Deciding && !known.inspection.postmaster_alive {
            self.serving_since = None;
        }
    }

    /// Returns true if the next attempt of any action may end an outage, or stop a second primary.
    pub fn is_urgent(&self) -> bool {
        self.circumstances.is_urgent
    }

    /// Returns true if the running delay will be cut short as soon as that is allowed.
    pub fn is_hastened(&self) -> bool {
        self.has_changed || self.circumstances.is_urgent
    }

    /// Returns what this flow must be told. The driver asks for it with each situation, and after
    /// the time that [`RetryWatch::observe_step`] has returned.
    pub fn occurrence(&self, machine: &dyn AnyMachine, now: Millis) -> Option<Occurrence<'static>> {
        if self.serving_since.is_some_and(|since| now >= since + SUCCESS_MS) {
            return Some(Occurrence::ServiceLasted);
        }
        let wait =
            self.wait.filter(|it| it.flow == machine.flow() && it.visit == machine.visit())?;
        // A copy cannot replace a missing primary, and is too expensive to repeat in vain.
        let is_urgent = match machine.flow() {
            ReplicaBuild::ID => self.circumstances.blocks_commits,
            _ => self.circumstances.is_urgent,
        };
        let cut_short = Occurrence::DelayCutShort { has_changed: self.has_changed, is_urgent };
        (self.is_hastened() && now >= wait.earliest_at).then_some(cut_short)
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
