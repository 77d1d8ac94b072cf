//! Applies committed Raft entries to this node's copy of the replicated state.
//!
//! Invariant: entries are applied in order and exactly once, and an entry that this version does
//! not understand is never applied.
pub(super) mod missed;

use std::collections::BTreeMap;

use raft::eraftpb::{ConfChangeType, Entry};

use super::election::ending::Ending;
use super::event::ConsensusEvent;
use super::io::{Outbox, Output};
use super::peers::gossip::Gossip;
use super::raft::Raft;
use super::raft::encoding::{Decoded, Proposal, decode, too_deep};
use super::raft::entry::{Admission, change_of, payload};
use super::raft::log::MemoryLog;
use super::raft::unknown_entry::Unknown;
use crate::cluster::RaftId;
use crate::cluster::state::ClusterState;
use crate::cluster::state::command::{Command, Outcome};
use crate::config::Dynamic;
use crate::stored::legacy::Applier;

/// The replicated state and the effective dynamic configuration derived from it.
pub struct AppliedState {
    cluster: ClusterState,
    applier: Applier,
    dynamic: Dynamic,
    /// The configuration version from which `dynamic` was parsed, if there is one yet.
    dynamic_version: Option<u64>,
    /// Entries up to this index were committed in an earlier daemon run. Replaying them emits no
    /// events.
    replayed_to: u64,
    pub(super) missed: missed::Missed,
    /// The term of each of this node's proposals whose outcome is awaited, by ticket.
    proposed: BTreeMap<u64, u64>,
    /// The last end of a lease among the applied entries. It is not part of a snapshot.
    ending: Option<Ending>,
}

/// The effects of an applied command on other components.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Consequence {
    /// True if an attempt to create the cluster failed.
    pub creation_failed: bool,
    /// True if the command created the cluster.
    pub created: bool,
    /// True if a grant that this node proposed was rejected because the state had since changed.
    pub grant_refused: bool,
    /// True if the command requested the promotion of this standby cluster.
    pub requests_promotion: bool,
}

impl Default for AppliedState {
    fn default() -> AppliedState {
        AppliedState {
            cluster: ClusterState::default(),
            applier: Applier::default(),
            dynamic: Dynamic::from_value(None),
            dynamic_version: None,
            replayed_to: 0,
            missed: missed::Missed::default(),
            proposed: BTreeMap::new(),
            ending: None,
        }
    }
}

impl AppliedState {
    pub fn cluster(&self) -> &ClusterState {
        &self.cluster
    }

    pub fn dynamic(&self) -> &Dynamic {
        &self.dynamic
    }

    pub fn ending(&self) -> Option<&Ending> {
        self.ending.as_ref()
    }

    /// Sets the initial state of a newly formed Raft cluster.
    pub fn begin(&mut self, cluster: ClusterState) {
        self.cluster = cluster;
    }

    /// Restores the state from the log's snapshot after a restart. Later commits are applied again.
    ///
    /// # Errors
    /// Returns an error if this version cannot decode the snapshot.
    pub fn restore(&mut self, log: &MemoryLog) -> Result<(), Unknown> {
        self.replayed_to = log.hard_state.commit;
        let known = match serde_json::from_slice::<ClusterState>(&log.snapshot.data) {
            Ok(cluster) => {
                self.cluster = cluster;
                Ok(())
            }
            Err(_) if log.snapshot.data.is_empty() => Ok(()),
            Err(error) => Err(Unknown::new("the snapshot in this node's Raft log", error)),
        };
        self.refresh_dynamic();
        known
    }

    /// Replaces the whole state with a snapshot from the arbiter.
    ///
    /// # Errors
    /// Returns an error if this version cannot decode the snapshot.
    pub fn install(&mut self, out: &mut Outbox, snapshot: &[u8]) -> Result<(), Unknown> {
        self.cluster = serde_json::from_slice(snapshot)
            .map_err(|error| Unknown::new("the snapshot of the cluster's state", error))?;
        self.applier = Applier::default();
        self.refresh_dynamic();
        // The snapshot may include pending proposals, but does not show whether it does.
        self.proposed.clear();
        out.push(Output::Changed);
        Ok(())
    }

    /// Awaits the outcome of the entry with this ticket, proposed to the arbiter of `term`.
    pub fn await_outcome(&mut self, ticket: u64, term: u64) {
        self.proposed.insert(ticket, term);
    }

    /// Fails the proposals from before `term`, now that an entry of `term` is committed. No further
    /// entry of an earlier term can be committed, and all that were committed have been applied.
    fn fail_proposals_before(&mut self, out: &mut Outbox, term: u64) {
        self.proposed.retain(|ticket, proposed| {
            let is_lost = *proposed < term;
            if is_lost {
                let outcome =
                    Err("the arbiter changed before the request was replicated to a majority"
                        .into());
                out.push(Output::Receipt { ticket: *ticket, outcome });
            }
            !is_lost
        });
    }

    /// Applies the command in a normal Raft log entry on the node `own`.
    ///
    /// # Errors
    /// Returns an error if this version cannot decode the entry.
    pub fn commit_command(
        &mut self,
        own: RaftId,
        out: &mut Outbox,
        entry: &Entry,
    ) -> Result<Consequence, Unknown> {
        self.fail_proposals_before(out, entry.term);
        // An arbiter's first entry is empty.
        let Some(bytes) = payload(entry) else { return Ok(Consequence::default()) };
        let decoded = decode(bytes).map_err(|error| {
            Unknown::new(format!("entry {} of the Raft log", entry.index), error)
        })?;
        let Proposal { origin, ticket, command } = match decoded {
            Decoded::Whole(proposal) => proposal,
            Decoded::TooDeep(proposal) => {
                self.emit_outcome(
                    out,
                    entry.index,
                    proposal.command,
                    &Outcome::Refused(too_deep()),
                );
                return Ok(Consequence::default());
            }
        };
        let creation_failed = matches!(command, Command::InitialiseFailed { .. });
        let creates = matches!(command, Command::Initialised { .. });
        let grants = origin == own && matches!(command, Command::Grant { .. });
        let promotes = matches!(command, Command::PromoteCluster { .. });
        let logged = command.without_record().clone();
        let loss = self.cluster.losses.last().cloned();
        let ending = Ending::of(&self.cluster, &command);
        let outcome = self.applier.entry(&mut self.cluster, (origin, entry.index), command, bytes);
        if ending.is_some() && outcome == Outcome::Done {
            self.ending = ending;
        }
        self.emit_outcome(out, entry.index, logged, &outcome);
        let latest = self.cluster.losses.last().filter(|latest| Some(*latest) != loss.as_ref());
        if let Some(loss) = latest.filter(|_| self.is_news(entry.index)) {
            out.emit_event(ConsensusEvent::LossKnown { loss: loss.clone() });
        }
        self.refresh_dynamic();
        let grant_refused = grants && matches!(outcome, Outcome::Refused(_));
        let created = creates && outcome == Outcome::Done;
        let requests_promotion = promotes && outcome == Outcome::Done;
        if origin == own && ticket != 0 {
            self.proposed.remove(&ticket);
            out.push(Output::Receipt { ticket, outcome: Ok(outcome) });
        }
        Ok(Consequence { creation_failed, created, grant_refused, requests_promotion })
    }

    fn is_news(&self, index: u64) -> bool {
        index > self.replayed_to && !self.missed.contains(index)
    }

    fn emit_outcome(&self, out: &mut Outbox, index: u64, command: Command, outcome: &Outcome) {
        let command = Box::new(command);
        out.emit_event(match outcome {
            _ if index < self.replayed_to => return,
            _ if index == self.replayed_to => ConsensusEvent::Replayed { index },
            Outcome::Done => ConsensusEvent::Applied { index, command },
            Outcome::Refused(why) => ConsensusEvent::Refused { index, command, why: why.clone() },
        });
    }

    /// Applies a membership change. Returns true if it makes the node `own` a learner.
    ///
    /// # Errors
    /// Returns an error if this version cannot decode the entry.
    pub fn commit_membership(
        &mut self,
        (own, entry): (RaftId, &Entry),
        raft: &mut Raft,
        gossip: &mut Gossip,
        out: &mut Outbox,
    ) -> Result<bool, Unknown> {
        let Some(group) = raft.group_mut() else { return Ok(false) };
        change_of(entry).map_err(|error| {
            Unknown::new(format!("the membership change in entry {}", entry.index), error)
        })?;
        let Some((change, context)) = group.apply_membership(entry) else { return Ok(false) };
        let is_new = self.is_news(entry.index);
        let mut is_own_learner = false;
        for single in change.get_changes() {
            let id = single.node_id;
            match single.get_change_type() {
                ConfChangeType::RemoveNode => {
                    let name = self.cluster.name_of(id).unwrap_or("a node").to_string();
                    self.applier.forget(&mut self.cluster, id);
                    gossip.forget(id);
                    if is_new {
                        out.emit_event(ConsensusEvent::MemberRemoved { name, id });
                    }
                }
                ConfChangeType::AddNode => self.emit_vote_change(out, id, true, is_new),
                ConfChangeType::AddLearnerNode => {
                    if let Ok(Admission { member, token }) = Admission::read(&context) {
                        self.applier.admit(&mut self.cluster, id, member, token);
                    }
                    self.emit_vote_change(out, id, false, is_new);
                    is_own_learner |= id == own;
                }
            }
        }
        Ok(is_own_learner)
    }

    fn emit_vote_change(&self, out: &mut Outbox, id: RaftId, votes: bool, is_new: bool) {
        if is_new {
            let name = self.cluster.name_of(id).unwrap_or("a new member").to_string();
            out.emit_event(ConsensusEvent::VoteChanged { name, votes });
        }
    }

    /// Records that the entry at `index` has been applied.
    pub fn advance(&mut self, out: &mut Outbox, index: u64) {
        self.cluster.applied = index;
        out.push(Output::Changed);
    }

    /// Requests a snapshot from `log` if the entries of Surus 0.1.0 have just ended.
    pub(super) fn finish_upgrade(&mut self, log: &MemoryLog) {
        if self.applier.take_snapshot_request() {
            log.request_snapshot();
            // The chosen state may have a different configuration with the same version.
            self.parse_config();
        }
    }

    fn refresh_dynamic(&mut self) {
        let version = self.cluster.config.as_ref().map(|_| self.cluster.config_version);
        if version != self.dynamic_version {
            self.dynamic_version = version;
            self.parse_config();
        }
    }

    fn parse_config(&mut self) {
        self.dynamic = self.cluster.dynamic_of(Dynamic::KEYS);
    }
}

#[cfg(test)]
mod tests;
