//! Tracks a standby cluster and the conditions for its promotion.
//!
//! Removing the `standby_cluster` section does not by itself promote the cluster, because an
//! editing mistake would then create two primaries. The cluster continues to follow its remote
//! until the leader has observed that the remote no longer accepts writes, or until the operator
//! forces the promotion. The leader then records this in the Raft log, and is promoted only
//! afterwards. A request that finds the remote writable must be repeated ([`hold`]).
pub mod activity;
pub mod application_name;
pub mod choice;
pub mod handover;
pub mod hold;
pub mod outage;
pub mod peer;
pub mod relay;
pub mod remote;
pub mod remote_slot;
pub mod repair;
pub mod site_record;
pub mod slot_holder;
pub mod standby_poll;
pub mod survey;
pub mod takeover;
pub mod unused_slots;

use serde_json::{Value, json};

use super::facts::RemoteFacts;
use super::facts::sql::SqlFacts;
use super::state::command::Outcome;
use super::state::{ClusterState, PromotionOrder, Standby, Status, Sync};
use crate::config::{Dynamic, StandbyCluster, SynchronousMode};
use crate::problem::{Problem, problem};
use handover::Token;
use remote::{RemoteRelation, relation};

/// Returns the `standby_cluster` section of a configuration if it defines a standby cluster.
fn section(config: Option<&Value>) -> Option<&Value> {
    let section = config?.get("standby_cluster")?;
    Dynamic::standby_cluster_in(config)?;
    Some(section)
}

/// Returns true from the request of a demotion until the other site has taken over. A member knows
/// that from the leader's poll, or from its own `timeline`.
pub fn is_handing_over(cluster: &ClusterState, timeline: u32) -> bool {
    let is_last = |token: &Token| token.timeline > 0 && timeline <= token.timeline;
    let has_token = cluster.handover.as_ref().is_some_and(is_last);
    cluster.standby.as_ref().is_some_and(|standby| standby.owes_demotion || has_token)
}

impl ClusterState {
    /// Returns the effective dynamic configuration. A cluster whose `standby_cluster` section was
    /// removed follows its remote until it is promoted.
    pub fn dynamic(&self) -> Dynamic {
        self.with_remote(Dynamic::with_defaults(self.config.as_ref(), self.safe_defaults))
    }

    /// Like [`ClusterState::dynamic`], for [`Dynamic::of_keys`]. Consensus uses this function, so
    /// that a large configuration does not delay the renewal of the lease.
    pub(crate) fn dynamic_of(&self, keys: &[&str]) -> Dynamic {
        self.with_remote(Dynamic::of_keys(self.config.as_ref(), keys, self.safe_defaults))
    }

    fn with_remote(&self, mut dynamic: Dynamic) -> Dynamic {
        if let (None, Some(standby)) = (&dynamic.standby_cluster, &self.standby) {
            let section_only = json!({"standby_cluster": standby.section});
            dynamic.standby_cluster = Dynamic::standby_cluster_in(Some(&section_only));
            dynamic.leaves_standby = dynamic.standby_cluster.is_some();
        }
        dynamic
    }

    /// Updates the record of the followed remote. Called after every configuration change.
    pub(super) fn update_standby(&mut self) {
        let Some(section) = section(self.config.as_ref()).cloned() else { return };
        if self.standby.as_ref().is_none_or(|old| old.order.is_some() || old.section != section) {
            let led = self.system_identifier().is_some();
            let owes_demotion = self.standby.as_ref().map_or(led, |old| old.owes_demotion);
            self.standby = Some(Standby { section, order: None, owes_demotion });
        }
    }

    /// Returns true if this cluster follows another cluster and commits acknowledged here no longer
    /// constrain its leader.
    pub fn only_follows(&self, dynamic: &Dynamic) -> bool {
        let owes = self.standby.as_ref().is_some_and(|standby| standby.owes_demotion);
        dynamic.standby_cluster.is_some() && !owes
    }

    /// Returns true if a new leader must not acknowledge any commit before a synchronous standby
    /// has it, as `synchronous_mode_strict` requires.
    pub fn waits_from_the_start(&self, dynamic: &Dynamic) -> bool {
        let is_strict = dynamic.synchronous_mode_strict;
        is_strict && dynamic.synchronous_mode != SynchronousMode::Off && !self.only_follows(dynamic)
    }

    pub(super) fn promote_cluster(&mut self, index: u64, order: PromotionOrder) -> Outcome {
        let Some(standby) = &mut self.standby else {
            return Outcome::refused("Cluster is already in the required state");
        };
        standby.order = Some(order);
        if let Some(Value::Object(config)) = &mut self.config {
            config.shift_remove("standby_cluster");
        }
        self.config_version = index;
        Outcome::Done
    }

    /// Stops following the remote. The command is valid only for the configuration version under
    /// which its conditions were checked, because the other site may have been promoted if the
    /// section was restored and removed again since.
    pub(super) fn leave_standby(
        &mut self,
        (index, epoch): (u64, u64),
        on: Option<u32>,
        checked_version: Option<u64>,
    ) -> Outcome {
        if section(self.config.as_ref()).is_some() {
            return Outcome::refused("the configuration defines a standby cluster again");
        }
        if checked_version.is_some_and(|version| version != self.config_version) {
            return Outcome::refused("the configuration has changed since the remote was checked");
        }
        self.with_lease(epoch, |s| {
            // A repeated entry finds no standby record, and must not replace the promotion.
            if let Some(followed) = on.filter(|on| *on > 0 && s.standby.is_some()) {
                s.record_promotion(index, followed);
            }
            s.standby = None;
            s.handover = None;
            s.status = Status::default();
            s.config_version = index;
            // The timeline reserved at the grant may be lower than the remote's timelines. An entry
            // written by an older version does not contain the leader's timeline.
            s.timeline = on.map_or(0, |on| s.timeline.max(on) + 1);
            // Timeline 0 means that the cluster never followed the remote. Its leader continued to
            // write, so its position remains binding.
            if on != Some(0) {
                s.binds_from = s.timeline;
                s.reset_sync_set_to_leader(index);
            }
        })
    }

    /// Reduces the synchronous set to the leader. The leader has been a standby and initially waits
    /// for no standby, so the standbys that it named under the same lease before the demotion lack
    /// its first commits. After a new grant, the set already contains only the leader.
    fn reset_sync_set_to_leader(&mut self, index: u64) {
        // Versions without node keys retain the set, and all members must compute the same state.
        let has_keys = self.has_keys();
        let is_named = |sync: &mut Sync| has_keys && sync.timeline == 0 || sync.is_first();
        let Some(old) = self.sync.take_if(is_named) else { return };
        let leader = old.leader.clone();
        let copy = old.copies.get(&leader).copied();
        self.sync = Some(old.granted(leader, copy, self.timeline));
        // Invalidates the leader's earlier proposals.
        self.sync_version = index;
    }

    /// Returns true if a standby on `timeline` may lack WAL that exists only in the archive of the
    /// site that this cluster used to follow. This is the case while the standby is not on a
    /// timeline of this cluster and no leader of this cluster `writes`.
    pub fn needs_former_remote_archive(&self, timeline: u32, writes: bool) -> bool {
        self.standby.is_none() && self.origin().is_none() && !writes && timeline < self.binds_from
    }

    pub(super) fn demoted(&mut self, epoch: u64, shutdown: Status) -> Outcome {
        let identity = self.system_identifier().unwrap_or_default().to_string();
        self.with_lease(epoch, |s| {
            s.handover = Some(Token {
                system_identifier: identity,
                timeline: shutdown.timeline,
                lsn: shutdown.optime,
            });
            s.binds_from = s.timeline.max(shutdown.timeline) + 1;
            s.status = shutdown;
            s.standby.iter_mut().for_each(|standby| standby.owes_demotion = false);
        })
    }

    /// Checks that the leader of a previously demoted cluster has replayed up to the point of
    /// demotion, or is on a later timeline of another primary.
    ///
    /// # Errors
    /// Returns an error that states the missing WAL and the operator's options.
    pub fn check_demotion_point_replayed(&self, own: &SqlFacts) -> Result<(), Problem> {
        let holds = |left: &&Token| (own.timeline, own.replay_lsn) >= (left.timeline, left.lsn);
        match self.handover.as_ref().filter(|left| !holds(left)) {
            None => Ok(()),
            Some(left) => Err(problem!(
                "this cluster was demoted on timeline {} at {}, but its leader has replayed only \
                 up to {} on timeline {}; start the member that has the remaining WAL, or discard \
                 that WAL with promote-cluster --even-if-remote-writes",
                left.timeline,
                left.lsn,
                own.replay_lsn,
                own.timeline
            )),
        }
    }

    /// Checks whether a cluster whose `standby_cluster` section was removed may be promoted now.
    /// `leader` and `remote` are the leader's latest facts about itself and about the remote.
    /// The daemon also considers the remote's standbys, in `activity::check_promotion`.
    ///
    /// # Errors
    /// Returns an error that states the unmet condition and what the operator can do.
    pub fn may_be_promoted(
        &self,
        section: &StandbyCluster,
        leader: Option<&SqlFacts>,
        remote: Option<&RemoteFacts>,
    ) -> Result<(), Problem> {
        if self.is_paused() {
            return Err("the cluster is paused".into());
        }
        let order = self.standby.as_ref().and_then(|s| s.order.clone()).unwrap_or_default();
        let own = leader.ok_or("the standby leader's PostgreSQL does not respond")?;
        if let Some(token) = &order.token {
            token.is_replayed(&own.system_identifier, own.timeline, own.replay_lsn)?;
        }
        if !order.even_if_remote_writes {
            self.check_demotion_point_replayed(own)?;
        }
        if order.even_if_remote_writes || section.host.is_none() {
            return Ok(());
        }
        let fresh = remote.filter(|facts| facts.config_version == self.config_version);
        match (relation(section, fresh, self.system_identifier()), fresh) {
            (RemoteRelation::Unknown, _) => {
                Err("waiting for the result of polling the remote".into())
            }
            (RemoteRelation::Same, Some(facts)) if facts.accepts_writes != Some(false) => {
                Err(problem!(
                    "the remote {} still accepts writes; stop or demote it first, or force the \
                     promotion with promote-cluster --even-if-remote-writes",
                    section.address()
                ))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
