//! Builds the situation that the flows receive. The daemon and the simulator both deliver it
//! unchanged.
//!
//! [`compute`] derives the situation from one moment. The rules here also remember earlier moments,
//! and record what a request or a step must wait for. They remove nothing: the guards decide.
use std::io;

use super::compute::compute;
use super::{LeaseStatus, Situation, Sources};
use crate::cluster::facts::Facts;
use crate::cluster::facts::poll_sequence::PollSequence;
use crate::cluster::sync::SyncStep;
use crate::cluster::sync::first_standbys::StandbyWait;
use crate::cluster::sync::inherited::InheritedNames;
use crate::cluster::sync::reconnection::Reconnection;
use crate::cluster::sync::removal::{Inquiry, Removals};
use crate::cluster::{Millis, RaftId};
use crate::config::{Dynamic, SynchronousMode};
use crate::machine::any::AnyJournal;
use crate::node::requests::preparation::{Member, StopPreparation};

/// Everything that a driver observes for one situation.
pub struct Inputs<'a> {
    pub sources: Sources<'a>,
    /// Whether the cluster cannot start from this node's existing data yet.
    pub has_adoption_obstacle: bool,
    /// The step for the synchronous set that has failed and must not be repeated yet.
    pub delayed_sync_step: Option<SyncStep>,
    /// The polls of the local PostgreSQL.
    pub polls: PollSequence,
    /// The reports of the other members that are known to be running.
    pub running: Vec<&'a Facts>,
}

/// The inputs of the steps that precede a planned stop.
pub struct StopInputs<'a> {
    /// The state of those steps. The driver owns it, because the stop reads their outcome.
    pub preparation: &'a mut StopPreparation,
    pub member: Member<'a>,
    pub journal: &'a mut dyn AnyJournal,
}

/// A finished situation, and the work that its requests and steps wait for.
#[derive(Debug, Default)]
pub struct Built {
    pub situation: Situation,
    /// The newer facts and the connections that the driver must request.
    pub inquiries: Vec<Inquiry>,
    /// The version of the rolling restart for which the driver must run the preflight check. It
    /// reports a success to [`SituationBuilder::permit_turn`].
    pub turn_to_check: Option<u64>,
    /// The number of the background checkpoint that the driver must begin.
    pub checkpoint: Option<u64>,
    /// Whether the same sources may give another situation later, because something waits.
    pub is_provisional: bool,
}

/// What one daemon remembers between situations.
#[derive(Debug, Default)]
pub struct SituationBuilder {
    /// The protection of the adopted primary's synchronous standbys, while it lasts.
    inherited_names: Option<InheritedNames>,
    removals: Removals,
    standby_wait: StandbyWait,
    reconnection: Reconnection,
    /// The last version of a rolling restart whose preflight check was requested, or 0.
    checked_turn: u64,
    /// The last version for which that check passed.
    permitted_turn: Option<u64>,
}

impl SituationBuilder {
    /// Records that the server is being adopted. If it `waits_for_standbys`, its
    /// synchronous_standby_names is kept until those standbys are adopted too.
    pub fn begin_adoption(&mut self, waits_for_standbys: bool) {
        self.inherited_names = waits_for_standbys.then(InheritedNames::default);
    }

    /// Records that the preflight check for this version of a rolling restart has passed.
    pub fn permit_turn(&mut self, version: u64) {
        self.permitted_turn = Some(version);
    }

    /// Returns the time at which the driver must build the situation again, even if no input has
    /// changed.
    pub fn due_at(&self) -> Option<Millis> {
        self.standby_wait.due_at().into_iter().chain(self.reconnection.due_at()).min()
    }

    /// Returns the situation for a flow that never stops PostgreSQL itself.
    pub fn build(&mut self, inputs: Inputs) -> Built {
        let Sources { own, copy, cluster, dynamic, is_suspended, now, .. } = inputs.sources;
        let members: Vec<&Facts> = inputs.sources.heard.values().copied().collect();
        let silent = inputs.sources.silent.clone();
        let situation = compute(inputs.sources);
        let mut built = Built { situation, ..Built::default() };

        built.situation.cluster.adoption_is_blocked = inputs.has_adoption_obstacle;

        let mut due = built.situation.sync.step.clone();
        self.keep_inherited_names(&built.situation.lease, &mut due, own, &members, dynamic, now);
        if let Some(own) = members.iter().copied().find(|facts| facts.raft_id == own) {
            let (wait, others) = (&mut self.standby_wait, &inputs.running);
            if is_suspended {
                // The last poll is outdated, and the streams may time out. The set therefore stays
                // as it is, and the resumed primary waits as a new one does.
                (due, *wait) = (None, StandbyWait::default());
            } else if wait.review(&mut due, (own, copy), (cluster, dynamic), others, now) {
                built.inquiries.push(Inquiry::Poll);
            }
            let waits = dynamic.synchronous_mode != SynchronousMode::Off;
            let leader = others.iter().find(|it| waits && cluster.leader() == Some(&*it.name));
            built.inquiries.extend(self.reconnection.review(own, leader.copied(), now));
        }
        let inquiries = self.removals.review(&mut due, cluster, &members, &silent, inputs.polls);
        built.inquiries.extend(inquiries);
        let is_due = due.is_some() && due != inputs.delayed_sync_step;
        built.situation.sync.is_postponed = built.situation.sync.step.is_some() && !is_due;

        let turn = built.situation.rollout.own_turn;
        built.situation.requests.rolling_restart = self.is_permitted(turn);
        built.is_provisional = built.situation.sync.is_postponed
            || turn.is_some()
            || inputs.has_adoption_obstacle
            || self.due_at().is_some();
        built
    }

    /// Returns the situation for `inputs` with the progress of a planned stop, for the `node` flow.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be written. The driver must then fence the node.
    pub fn build_with_stop(&mut self, inputs: Inputs, stop: StopInputs) -> io::Result<Built> {
        let mut built = self.build(inputs);
        built.turn_to_check = self.unchecked_turn(built.situation.rollout.own_turn);
        let StopInputs { preparation, member, journal } = stop;
        let was_active = preparation.is_active();
        built.checkpoint = preparation.review(&mut built.situation, &member, journal)?;
        built.is_provisional |= was_active || preparation.is_active();
        Ok(built)
    }

    /// Postpones the `due` change of synchronous_standby_names while the adopted value must remain.
    fn keep_inherited_names(
        &mut self,
        lease: &LeaseStatus,
        due: &mut Option<SyncStep>,
        own: RaftId,
        members: &[&Facts],
        dynamic: &Dynamic,
        now: Millis,
    ) {
        let Some(names) = &mut self.inherited_names else { return };
        match lease {
            LeaseStatus::Theirs { .. } => self.inherited_names = None,
            LeaseStatus::Nobody | LeaseStatus::Mine { creates: true, .. } => {}
            LeaseStatus::Mine { creates: false, .. } => {
                let own = members.iter().find(|facts| facts.raft_id == own);
                let Some(sql) = own.and_then(|facts| facts.sql.as_ref()) else { return };
                if names.observe(sql, members, dynamic, now) {
                    due.take_if(|step| names.postpones(step, now));
                } else {
                    self.inherited_names = None;
                }
            }
        }
    }

    fn is_permitted(&self, turn: Option<u64>) -> bool {
        turn.is_some() && turn == self.permitted_turn
    }

    /// Returns the version of this node's turn in a rolling restart once, for its preflight check.
    fn unchecked_turn(&mut self, turn: Option<u64>) -> Option<u64> {
        let version = turn.filter(|it| *it != self.checked_turn)?;
        self.checked_turn = version;
        Some(version)
    }
}

#[cfg(test)]
mod tests;
