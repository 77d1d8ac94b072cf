//! Builds the situation that the flows receive. The daemon and the simulator both deliver it
//! unchanged.
//!
//! [`compute`] derives the situation from one moment. The rules here also remember earlier moments,
//! and withhold the parts of the situation that must wait for something.
use super::compute::compute;
use super::{LeaseStatus, Situation, Sources};
use crate::cluster::facts::Facts;
use crate::cluster::facts::poll_sequence::PollSequence;
use crate::cluster::slots::watch::Observation;
use crate::cluster::sync::SyncStep;
use crate::cluster::sync::inherited::InheritedNames;
use crate::cluster::sync::removal::{Inquiry, Removals};
use crate::cluster::{Millis, RaftId};
use crate::config::Dynamic;
use crate::flow::node::State;
use crate::node::requests::preparation::StopPreparation;

/// Everything that a driver observes for one situation.
pub struct Inputs<'a> {
    pub sources: Sources<'a>,
    /// Whether the guard has suspended PostgreSQL.
    pub is_suspended: bool,
    /// Whether this node is creating the cluster.
    pub is_bootstrapping: bool,
    /// Whether the cluster cannot start from this node's existing data yet.
    pub has_adoption_obstacle: bool,
    /// The step for the synchronous set that has failed and must not be repeated yet.
    pub delayed_sync_step: Option<SyncStep>,
    /// The polls of the local PostgreSQL.
    pub polls: PollSequence,
    /// `None` if the situation is only for a flow that never stops PostgreSQL itself.
    pub stop: Option<StopInputs<'a>>,
}

/// The inputs of the steps that precede a planned stop.
pub struct StopInputs<'a> {
    /// The state of those steps. The driver owns it, because the stop reads their outcome.
    pub preparation: &'a mut StopPreparation,
    /// The state of the `node` flow, or `None` unless that flow is running.
    pub state: Option<State>,
    pub observation: Observation<'a>,
    /// Whether the daemon has received a second stop signal.
    pub is_hurried: bool,
    /// The result of [`crate::cluster::stop::is_in_service`] for this member.
    pub is_in_service: bool,
}

/// A finished situation, and the work that its withheld parts wait for.
#[derive(Debug, Default)]
pub struct Built {
    pub situation: Situation,
    /// The newer facts that the driver must request.
    pub inquiries: Vec<Inquiry>,
    /// The version of the rolling restart for which the driver must run the preflight check. It
    /// reports a success to [`SituationBuilder::permit_turn`].
    pub turn_to_check: Option<u64>,
    /// The number of the background checkpoint that the driver must begin.
    pub checkpoint: Option<u64>,
    /// Whether the same sources may give another situation later, because a part is withheld.
    pub is_provisional: bool,
}

/// What one daemon remembers between situations.
#[derive(Debug, Default)]
pub struct SituationBuilder {
    /// The protection of the adopted primary's synchronous standbys, while it lasts.
    inherited_names: Option<InheritedNames>,
    removals: Removals,
    /// The last version of a rolling restart whose preflight check was requested, or 0.
    checked_turn: u64,
    /// The last version for which that check passed, or 0.
    permitted_turn: u64,
}

impl SituationBuilder {
    /// Records that the server is being adopted. If it `waits_for_standbys`, its
    /// synchronous_standby_names is kept until those standbys are adopted too.
    pub fn begin_adoption(&mut self, waits_for_standbys: bool) {
        self.inherited_names = waits_for_standbys.then(InheritedNames::default);
    }

    /// Records that the preflight check for this version of a rolling restart has passed.
    pub fn permit_turn(&mut self, version: u64) {
        self.permitted_turn = version;
    }

    /// Returns the situation for `inputs`.
    pub fn build(&mut self, inputs: Inputs) -> Built {
        let Sources { own, cluster, dynamic, now, .. } = inputs.sources;
        let members: Vec<&Facts> = inputs.sources.heard.values().copied().collect();
        let silent = inputs.sources.silent.clone();
        let is_restart_requested = inputs.sources.requests.restart;
        let situation = compute(inputs.sources, inputs.is_suspended);
        let mut built = Built { situation, ..Built::default() };

        // The arbiter may have granted the lease on facts from before the obstacle.
        let creates = matches!(built.situation.lease, LeaseStatus::Mine { creates: true, .. });
        if creates && inputs.has_adoption_obstacle && !inputs.is_bootstrapping {
            built.situation.lease = LeaseStatus::Nobody;
            built.is_provisional = true;
        }

        let had_step = built.situation.sync.step.is_some();
        self.keep_inherited_names(&mut built.situation, own, &members, dynamic, now);
        let step = &mut built.situation.sync.step;
        built.inquiries = self.removals.review(step, cluster, &members, &silent, inputs.polls);
        if *step == inputs.delayed_sync_step {
            *step = None;
        }
        built.is_provisional |= had_step && step.is_none();

        if let Some(stop) = inputs.stop {
            self.await_preflight(&mut built, is_restart_requested);
            prepare_stop(&mut built, stop);
        }
        built
    }

    /// Withholds a change of synchronous_standby_names while the adopted value must remain.
    fn keep_inherited_names(
        &mut self,
        situation: &mut Situation,
        own: RaftId,
        members: &[&Facts],
        dynamic: &Dynamic,
        now: Millis,
    ) {
        let Some(names) = &mut self.inherited_names else { return };
        match situation.lease {
            LeaseStatus::Theirs { .. } => self.inherited_names = None,
            LeaseStatus::Nobody | LeaseStatus::Mine { creates: true, .. } => {}
            LeaseStatus::Mine { creates: false, .. } => {
                let own = members.iter().find(|facts| facts.raft_id == own);
                let Some(sql) = own.and_then(|facts| facts.sql.as_ref()) else { return };
                if names.observe(sql, members, dynamic, now) {
                    situation.sync.step.take_if(|step| names.postpones(step, now));
                } else {
                    self.inherited_names = None;
                }
            }
        }
    }

    /// Withholds the restart of this node's turn in a rolling restart until its preflight check has
    /// passed. An operator's own request for a restart remains.
    fn await_preflight(&mut self, built: &mut Built, is_restart_requested: bool) {
        let Some(version) = built.situation.rollout.own_turn else { return };
        if version == self.permitted_turn {
            return;
        }
        built.situation.requests.restart = is_restart_requested;
        built.is_provisional = true;
        if version != self.checked_turn {
            self.checked_turn = version;
            built.turn_to_check = Some(version);
        }
    }
}

/// Withholds the requests that must wait for the clients of slots, and then for a checkpoint.
fn prepare_stop(built: &mut Built, stop: StopInputs) {
    let StopInputs { preparation, state, observation, is_hurried, is_in_service } = stop;
    let Observation { cluster, now, .. } = observation;
    let was_active = preparation.is_active();
    let situation = &mut built.situation;
    preparation.slots.observe(&observation);
    preparation.clients.review(situation, state, &observation, is_hurried);
    built.checkpoint = preparation.review(situation, (state, cluster), || is_in_service, now);
    built.is_provisional |= was_active || preparation.is_active();
}

#[cfg(test)]
mod tests;
