//! The replicated state, as far as it is applied here: committed entries become the cluster's
//! state.
//!
//! Invariant: entries are applied in their order, each once, and none that this version does not
//! know.
use std::collections::BTreeMap;

use raft::eraftpb::{ConfChangeType, Entry};

use super::event::ConsensusEvent;
use super::io::{Outbox, Output, Proposal};
use super::peers::gossip::Gossip;
use super::raft::Raft;
use super::raft::encoding::{Decoded, decode, too_deep};
use super::raft::entry::{Admission, change_of, payload};
use super::raft::log::MemoryLog;
use super::raft::unknown_entry::Unknown;
use crate::cluster::RaftId;
use crate::cluster::state::ClusterState;
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::state::legacy::Applier;
use crate::config::Dynamic;

/// The replicated state, and the configuration that is in force by it.
pub struct Agreed {
    cluster: ClusterState,
    applier: Applier,
    dynamic: Dynamic,
    /// The version of the configuration that `dynamic` was parsed from; `None`: there is none yet.
    dynamic_version: Option<u64>,
    /// Entries up to here were committed in an earlier life: applying them again is no event.
    replayed_to: u64,
    /// The own proposals whose outcome is waited for: the term of each, by its ticket.
    proposed: BTreeMap<u64, u64>,
}

/// The consequences of an applied command for other parts.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Consequence {
    /// An attempt to create the cluster failed.
    pub creation_failed: bool,
    /// The cluster exists from now on.
    pub created: bool,
    /// A grant that this node proposed came too late for what had changed before it.
    pub grant_refused: bool,
}

impl Default for Agreed {
    fn default() -> Agreed {
        Agreed {
            cluster: ClusterState::default(),
            applier: Applier::default(),
            dynamic: Dynamic::from_value(None),
            dynamic_version: None,
            replayed_to: 0,
            proposed: BTreeMap::new(),
        }
    }
}

impl Agreed {
    pub fn cluster(&self) -> &ClusterState {
        &self.cluster
    }

    pub fn dynamic(&self) -> &Dynamic {
        &self.dynamic
    }

    /// The cluster was founded with this state.
    pub fn begin(&mut self, cluster: ClusterState) {
        self.cluster = cluster;
    }

    /// After a restart: the state of the log's snapshot; what was committed behind it comes again.
    ///
    /// # Errors
    /// The snapshot is not known to this version.
    pub fn restore(&mut self, log: &MemoryLog) -> Result<(), Unknown> {
        self.replayed_to = log.hard_state.commit;
        let known = match serde_json::from_slice::<ClusterState>(&log.snapshot.data) {
            Ok(cluster) => {
                self.cluster = cluster;
                Ok(())
            }
            Err(_) if log.snapshot.data.is_empty() => Ok(()),
            Err(error) => Err(Unknown::new("the snapshot in this node's log", error)),
        };
        self.refresh_dynamic();
        known
    }

    /// A snapshot of the arbiter replaces everything.
    ///
    /// # Errors
    /// It is not known to this version.
    pub fn install(&mut self, out: &mut Outbox, snapshot: &[u8]) -> Result<(), Unknown> {
        self.cluster = serde_json::from_slice(snapshot)
            .map_err(|error| Unknown::new("the snapshot of the cluster's state", error))?;
        self.applier = Applier::default();
        self.refresh_dynamic();
        // It may hold what was proposed, and does not show that.
        self.proposed.clear();
        out.push(Output::Changed);
        Ok(())
    }

    /// The arbiter of this term was asked for an entry, whose outcome is waited for by this ticket.
    pub fn await_outcome(&mut self, ticket: u64, term: u64) {
        self.proposed.insert(ticket, term);
    }

    /// Answers what was proposed before this term, now that an entry of it is committed: no earlier one comes any more,
    /// and all that came are applied.
    fn lose_before(&mut self, out: &mut Outbox, term: u64) {
        self.proposed.retain(|ticket, proposed| {
            let is_lost = *proposed < term;
            if is_lost {
                let outcome = Err("the arbiter changed before a majority had it".into());
                out.push(Output::Receipt { ticket: *ticket, outcome });
            }
            !is_lost
        });
    }

    /// Applies the command in a normal entry of the node `own`'s log.
    ///
    /// # Errors
    /// It is not known to this version.
    pub fn commit_command(
        &mut self,
        own: RaftId,
        out: &mut Outbox,
        entry: &Entry,
    ) -> Result<Consequence, Unknown> {
        self.lose_before(out, entry.term);
        // An arbiter's first entry is empty.
        let Some(bytes) = payload(entry) else { return Ok(Consequence::default()) };
        let decoded = decode(bytes)
            .map_err(|error| Unknown::new(format!("entry {} of the log", entry.index), error))?;
        let Proposal { origin, ticket, command } = match decoded {
            Decoded::Whole(proposal) => proposal,
            Decoded::TooDeep(Proposal { command, .. }) => {
                self.note(out, entry.index, Box::new(command), &Outcome::Refused(too_deep()));
                return Ok(Consequence::default());
            }
        };
        let creation_failed = matches!(command, Command::InitialiseFailed { .. });
        let creates = matches!(command, Command::Initialised { .. });
        let grants = origin == own && matches!(command, Command::Grant { .. });
        let kept = Box::new(command.clone());
        let loss = self.cluster.losses.last().cloned();
        let outcome =
            self.applier.command(&mut self.cluster, (origin, entry.index), command, bytes);
        self.note(out, entry.index, kept, &outcome);
        let latest = self.cluster.losses.last().filter(|latest| Some(*latest) != loss.as_ref());
        if let Some(loss) = latest.filter(|_| entry.index > self.replayed_to) {
            out.note(ConsensusEvent::LossKnown { loss: loss.clone() });
        }
        self.refresh_dynamic();
        let grant_refused = grants && matches!(outcome, Outcome::Refused(_));
        let created = creates && outcome == Outcome::Done;
        if origin == own && ticket != 0 {
            self.proposed.remove(&ticket);
            out.push(Output::Receipt { ticket, outcome: Ok(outcome) });
        }
        Ok(Consequence { creation_failed, created, grant_refused })
    }

    fn note(&self, out: &mut Outbox, index: u64, command: Box<Command>, outcome: &Outcome) {
        match outcome {
            _ if index < self.replayed_to => {}
            _ if index == self.replayed_to => out.note(ConsensusEvent::Replayed { index }),
            Outcome::Refused(why) => {
                out.note(ConsensusEvent::Refused { index, command, why: why.clone() });
            }
            _ => out.note(ConsensusEvent::Applied { index, command }),
        }
    }

    /// Applies a membership change; whether the node `own` is a learner by it.
    ///
    /// # Errors
    /// It is not known to this version.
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
        let is_news = entry.index > self.replayed_to;
        let mut own_learns = false;
        for single in change.get_changes() {
            let id = single.node_id;
            match single.get_change_type() {
                ConfChangeType::RemoveNode => {
                    let name = self.cluster.name_of(id).unwrap_or("a node").to_string();
                    self.applier.forget(&mut self.cluster, id);
                    gossip.forget(id);
                    out.note(ConsensusEvent::MemberRemoved { name, id });
                }
                ConfChangeType::AddNode => self.note_vote(out, id, true, is_news),
                ConfChangeType::AddLearnerNode => {
                    if let Ok(Admission { member, token }) = Admission::read(&context) {
                        self.applier.admit(&mut self.cluster, id, member, token);
                    }
                    self.note_vote(out, id, false, is_news);
                    own_learns |= id == own;
                }
            }
        }
        Ok(own_learns)
    }

    fn note_vote(&self, out: &mut Outbox, id: RaftId, votes: bool, is_news: bool) {
        if is_news {
            let name = self.cluster.name_of(id).unwrap_or("a new member").to_string();
            out.note(ConsensusEvent::VoteChanged { name, votes });
        }
    }

    /// The entry of this index is applied.
    pub fn advance(&mut self, out: &mut Outbox, index: u64) {
        self.cluster.applied = index;
        out.push(Output::Changed);
    }

    /// Requests a snapshot from `log` if the entries of Surus 0.1.0 have just ended.
    pub(super) fn finish_upgrade(&mut self, log: &MemoryLog) {
        if self.applier.take_snapshot_request() {
            log.request_snapshot();
            // The chosen state may have another configuration under the same version.
            self.dynamic = self.cluster.dynamic();
        }
    }

    fn refresh_dynamic(&mut self) {
        let version = self.cluster.config.as_ref().map(|_| self.cluster.config_version);
        if version != self.dynamic_version {
            self.dynamic_version = version;
            self.dynamic = self.cluster.dynamic();
        }
    }
}

#[cfg(test)]
mod tests;
