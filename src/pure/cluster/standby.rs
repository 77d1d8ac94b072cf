//! A cluster that follows another one, and how it stops doing so.
//!
//! That the section is gone from the configuration does not promote by itself: a slip of an editor
//! would make two primaries. The cluster goes on following the remote that it followed, until the
//! leader has seen that the remote accepts no writes any more, or the operator has ordered the
//! promotion all the same. Then the leader puts that into the log, and only then is it promoted.
pub mod handover;
pub mod remote;

use serde_json::{Value, json};

use super::facts::RemoteFacts;
use super::facts::sql::SqlFacts;
use super::state::command::Outcome;
use super::state::{ClusterState, Order, Standby, Status};
use crate::config::{Dynamic, StandbyCluster, SynchronousMode};
use crate::problem::{Problem, problem};
use handover::Token;
use remote::{RemoteRelation, standing};

/// The section of a configuration, if it makes a standby cluster.
fn section(config: Option<&Value>) -> Option<&Value> {
    let section = config?.get("standby_cluster")?;
    Dynamic::from_value(config).standby_cluster?;
    Some(section)
}

impl ClusterState {
    /// The configuration in force. A cluster whose section was taken out follows its remote until
    /// it is promoted.
    pub fn dynamic(&self) -> Dynamic {
        let mut dynamic = Dynamic::from_value(self.config.as_ref());
        if let (None, Some(standby)) = (&dynamic.standby_cluster, &self.standby) {
            let alone = json!({"standby_cluster": standby.section});
            dynamic.standby_cluster = Dynamic::from_value(Some(&alone)).standby_cluster;
            dynamic.leaves_standby = dynamic.standby_cluster.is_some();
        }
        dynamic
    }

    /// Called after every change of the configuration.
    pub(super) fn note_standby(&mut self) {
        let Some(section) = section(self.config.as_ref()).cloned() else { return };
        if self.standby.as_ref().is_none_or(|old| old.order.is_some() || old.section != section) {
            let led = self.system_identifier().is_some();
            let owes_demotion = self.standby.as_ref().map_or(led, |old| old.owes_demotion);
            self.standby = Some(Standby { section, order: None, owes_demotion });
        }
    }

    /// True when it follows another cluster, and nothing that was acknowledged here binds its
    /// leader any more.
    pub fn only_follows(&self, dynamic: &Dynamic) -> bool {
        let owes = self.standby.as_ref().is_some_and(|standby| standby.owes_demotion);
        dynamic.standby_cluster.is_some() && !owes
    }

    /// With `synchronous_mode_strict` no commit of a new leader is acknowledged before a synchronous
    /// standby has it.
    pub fn waits_from_the_start(&self, dynamic: &Dynamic) -> bool {
        let is_strict = dynamic.synchronous_mode_strict;
        is_strict && dynamic.synchronous_mode != SynchronousMode::Off && !self.only_follows(dynamic)
    }

    pub(super) fn promote_cluster(&mut self, index: u64, order: Order) -> Outcome {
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

    /// Ends the following. The terms were judged under one version of the configuration: a section
    /// that was put back and removed since may have let the other site be promoted.
    pub(super) fn leave_standby(
        &mut self,
        (index, epoch): (u64, u64),
        on: Option<u32>,
        judged_under: Option<u64>,
    ) -> Outcome {
        if section(self.config.as_ref()).is_some() {
            return Outcome::refused("the configuration says again that this is a standby cluster");
        }
        if judged_under.is_some_and(|version| version != self.config_version) {
            return Outcome::refused("the configuration has changed since the remote was judged");
        }
        self.with_lease(epoch, |s| {
            s.standby = None;
            s.handover = None;
            s.status = Status::default();
            s.config_version = index;
            // The timeline reserved at the grant was before the remote's own timelines. An entry of
            // an older version does not have its leader's timeline.
            s.timeline = on.map_or(0, |on| s.timeline.max(on) + 1);
            // Without a timeline to leave it never followed, and its leader writes on: that binds.
            if on != Some(0) {
                s.binds_from = s.timeline;
                s.name_leader_alone(index);
            }
        })
    }

    /// Its leader was a standby meanwhile, and waits for none at first: those that it named under the same lease,
    /// before the cluster was demoted, lack what it acknowledges then. After a grant the leader is alone already.
    fn name_leader_alone(&mut self, index: u64) {
        // A member of before keys keeps the set, and the state of all members has to be the same.
        let is_told = self.has_keys();
        let Some(old) = self.sync.take_if(|sync| is_told && sync.timeline == 0) else { return };
        let leader = old.leader.clone();
        let copy = old.copies.get(&leader).copied();
        self.sync = Some(old.granted(leader, copy, self.timeline));
        // What the leader proposed before is void.
        self.sync_version = index;
    }

    /// True for a standby on `timeline` that may lack WAL which only the archive of the site has that
    /// this cluster followed until now: it is on no timeline of our own yet, and no leader of ours
    /// `writes`.
    pub fn needs_left_archive(&self, timeline: u32, writes: bool) -> bool {
        self.standby.is_none() && !writes && timeline < self.binds_from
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

    /// A cluster that was demoted itself is promoted only when its leader has replayed that far, or
    /// is on a later timeline of another primary.
    ///
    /// # Errors
    /// How much it lacks, and the operator's ways out.
    pub fn holds_what_was_acknowledged(&self, own: &SqlFacts) -> Result<(), Problem> {
        let holds = |left: &&Token| (own.timeline, own.replay_lsn) >= (left.timeline, left.lsn);
        match self.handover.as_ref().filter(|left| !holds(left)) {
            None => Ok(()),
            Some(left) => Err(problem!(
                "this cluster was demoted on timeline {} at {}, and its leader has replayed only {} on \
                 timeline {}: start the member that holds the rest, or give it up with promote-cluster \
                 --even-if-remote-writes",
                left.timeline,
                left.lsn,
                own.replay_lsn,
                own.timeline
            )),
        }
    }

    /// May the cluster whose section is gone be promoted now? `leader` and `remote` are the latest
    /// facts of its leader about itself and the remote.
    ///
    /// # Errors
    /// The term that is not met, and the operator's way out.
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
        let own = leader.ok_or("the standby leader's PostgreSQL does not answer")?;
        if let Some(token) = &order.token {
            token.is_replayed(&own.system_identifier, own.timeline, own.replay_lsn)?;
        }
        if !order.even_if_remote_writes {
            self.holds_what_was_acknowledged(own)?;
        }
        if order.even_if_remote_writes || section.host.is_none() {
            return Ok(());
        }
        let fresh = remote.filter(|facts| facts.config_version == self.config_version);
        match (standing(section, fresh, self.system_identifier()), fresh) {
            (RemoteRelation::Unknown, _) => Err("the remote is being asked".into()),
            (RemoteRelation::Same, Some(facts)) if facts.accepts_writes != Some(false) => {
                Err(problem!(
                    "the remote {} still accepts writes: stop or demote it first, or order it with \
                     promote-cluster --even-if-remote-writes",
                    section.address()
                ))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
