//! Wraps one raft-rs node as a pure state machine that yields entries to write, messages to send
//! and committed entries.
mod ready;

use std::collections::BTreeMap;

use raft::eraftpb::{
    ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Entry, Message, MessageType,
};
use raft::{Config, RawNode, ReadOnlyOption, SnapshotStatus, StateRole};

pub use self::ready::Round;
pub use super::entry::LogWrite;
use super::entry::change_of;
use super::log::MemoryLog;
use super::message_filter;
use super::unpersisted::HeldBack;
use crate::cluster::{Millis, RaftId};
use crate::problem::Problem;
use crate::random;

/// Ticks between a leader's heartbeats.
const HEARTBEAT_TICKS: usize = 4;
/// Minimum number of ticks without a leader before an election. Randomization can double it.
pub const ELECTION_TICKS: usize = 10;

/// The longest interval in ms between two pre-vote requests of a node that has no leader.
const PRE_VOTE_MS_MAX: Millis = 300;

/// Maximum size in bytes of the entries in one message. A larger entry is sent alone.
const APPEND_BYTES_MAX: u64 = 1 << 20;
/// Number of ticks after which an unacknowledged snapshot is sent again.
const SNAPSHOT_TICKS: u64 = 60;

/// Maximum size in bytes of the entries that a leader has appended but not yet applied. Further
/// proposals are rejected until it drops, but one proposal is always accepted.
const UNAPPLIED_BYTES_MAX: usize = 16 << 20;

/// A raft-rs node, and the messages that are held back until its writes are durable.
pub struct Group {
    raw: RawNode<MemoryLog>,
    held: HeldBack,
    seed: u64,
    ticks: u64,
    /// For each peer that is installing a snapshot, the tick at which the wait began.
    installing: BTreeMap<RaftId, u64>,
    /// Size in bytes of the entries committed since the last snapshot.
    bytes_since_snapshot: usize,
    /// The sorted voters, cached because every input needs them and they rarely change.
    voters: Vec<RaftId>,
    /// The last applied entry's term, cached for the same reason. Zero if this run applied none.
    applied_term: u64,
}

impl Group {
    /// Creates a node from its persisted state. `seed` replaces the randomness of raft-rs.
    pub fn new(id: RaftId, log: MemoryLog, applied: u64, seed: u64) -> Group {
        let config = Config {
            id,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied,
            max_size_per_msg: APPEND_BYTES_MAX,
            max_inflight_msgs: 64,
            max_uncommitted_size: UNAPPLIED_BYTES_MAX as u64,
            check_quorum: true,
            pre_vote: true,
            read_only_option: ReadOnlyOption::Safe,
            ..Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&config, log, &logger).expect("the configuration above is valid");
        let mut group = Group {
            raw,
            held: HeldBack::default(),
            seed,
            ticks: 0,
            installing: BTreeMap::new(),
            bytes_since_snapshot: 0,
            voters: Vec::new(),
            applied_term: 0,
        };
        group.refresh_voters();
        group.reset_election_timeout();
        group
    }

    pub fn id(&self) -> RaftId {
        self.raw.raft.id
    }

    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Returns true if this node is the leader and has applied everything that was committed before
    /// its term.
    pub fn is_settled_leader(&self) -> bool {
        self.is_leader() && self.applied_term == self.term()
    }

    /// Records that all entries up to `index` have been applied.
    fn applied_to(&mut self, index: u64) {
        self.raw.advance_apply_to(index);
        let log = &self.raw.raft.raft_log;
        self.applied_term = log.term(log.applied).unwrap_or(0);
    }

    pub fn leader(&self) -> RaftId {
        self.raw.raft.leader_id
    }

    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    pub fn role(&self) -> &'static str {
        match self.raw.raft.state {
            StateRole::Leader => "leader",
            StateRole::Follower => "follower",
            StateRole::Candidate => "candidate",
            StateRole::PreCandidate => "pre_candidate",
        }
    }

    pub fn commit(&self) -> u64 {
        self.raw.raft.raft_log.committed
    }

    /// Returns the index of the last entry, which need not be on disk yet.
    pub(crate) fn last_index(&self) -> u64 {
        self.raw.raft.raft_log.last_index()
    }

    pub fn log(&self) -> &MemoryLog {
        self.raw.store()
    }

    pub fn conf_state(&self) -> ConfState {
        self.raw.raft.prs().conf().to_conf_state()
    }

    pub fn voters(&self) -> &[RaftId] {
        &self.voters
    }

    /// Called whenever an entry or a snapshot changes the raft-rs configuration.
    fn refresh_voters(&mut self) {
        self.voters = self.conf_state().voters;
        self.voters.sort_unstable();
    }

    pub fn learners(&self) -> Vec<RaftId> {
        let conf = self.conf_state();
        let mut learners = conf.learners;
        learners.extend(conf.learners_next);
        learners.sort_unstable();
        learners
    }

    pub fn has_pending_conf(&self) -> bool {
        self.raw.raft.has_pending_conf() || !self.conf_state().voters_outgoing.is_empty()
    }

    /// Returns the last index that a peer has replicated, and whether it responded recently.
    /// Returns `None` unless this node is the leader.
    pub fn progress(&self, id: RaftId) -> Option<(u64, bool)> {
        let progress = self.raw.raft.prs().get(id).filter(|_| self.is_leader())?;
        Some((progress.matched, progress.recent_active))
    }

    pub fn is_transferring(&self) -> bool {
        self.raw.raft.lead_transferee.is_some()
    }

    /// Returns true if this node leads and a majority responded in this check-quorum window.
    pub fn has_active_majority(&self) -> bool {
        let voters = &self.voters;
        let active = voters
            .iter()
            .filter(|v| **v == self.id() || self.progress(**v).is_some_and(|(_, recent)| recent));
        self.is_leader() && active.count() * 2 > voters.len()
    }

    /// Delivers the `ticks` of one wakeup.
    ///
    /// A node that has lost its majority requests pre-votes at every wakeup, so that no election
    /// timeout delays the recovery from a stall. A pre-vote changes no state, and nodes that have a
    /// leader ignore it. An election in progress keeps its full timeout.
    pub(crate) fn wake_up(&mut self, ticks: u64, disk_is_stuck: bool) {
        let asked_or_led = self.is_pre_candidate() || self.is_leader();
        (0..ticks).for_each(|_| self.tick(disk_is_stuck));
        let is_leaderless = asked_or_led && self.leader() == 0 && self.raw.raft.promotable();
        if is_leaderless && self.may_campaign(disk_is_stuck) {
            self.campaign();
        }
    }

    /// Returns the time in ms until the next wakeup, given the regular interval. It is random while
    /// pre-votes are requested, because nodes that ask simultaneously can split the vote.
    pub(crate) fn wakeup_interval(&self, regular: Millis) -> Millis {
        if !self.is_pre_candidate() {
            return regular;
        }
        let (half, mut rng) = (regular.min(PRE_VOTE_MS_MAX) / 2, self.seed ^ (self.ticks << 8));
        half + random::next(&mut rng) % half
    }

    fn is_pre_candidate(&self) -> bool {
        self.raw.raft.state == StateRole::PreCandidate
    }

    fn may_campaign(&self, disk_is_stuck: bool) -> bool {
        // Between the arrival of a snapshot and its write, there is no log to campaign with, and a
        // sole voter would become the leader immediately.
        let installs = self.held.installs_snapshot();
        let too_early =
            self.voters().len() == 1 && message_filter::has_unpersisted_entries(&self.raw.raft);
        !(disk_is_stuck || installs || too_early)
    }

    pub fn tick(&mut self, disk_is_stuck: bool) {
        self.ticks += 1;
        let may_campaign = self.may_campaign(disk_is_stuck);
        if !self.is_leader() && may_campaign && self.is_sole_voter() {
            self.campaign();
        } else if self.is_leader() || may_campaign {
            self.raw.tick();
        }
        self.repeat_snapshots();
        self.reset_election_timeout();
    }

    /// Returns true if this node is the only voter. It then need not wait for an election timeout,
    /// during which its lease would continue to run down.
    fn is_sole_voter(&self) -> bool {
        self.voters() == [self.id()] && self.conf_state().voters_outgoing.is_empty()
    }

    /// Reports unacknowledged snapshots as failed. Otherwise raft-rs would wait indefinitely.
    fn repeat_snapshots(&mut self) {
        let waiting = |p: &raft::Progress| p.state == raft::ProgressState::Snapshot;
        let now: Vec<RaftId> = match self.is_leader() {
            true => {
                self.raw.raft.prs().iter().filter(|(_, p)| waiting(p)).map(|(id, _)| *id).collect()
            }
            false => Vec::new(),
        };
        self.installing.retain(|id, _| now.contains(id));
        for id in now {
            let since = *self.installing.entry(id).or_insert(self.ticks);
            if self.ticks >= since + SNAPSHOT_TICKS {
                self.installing.remove(&id);
                self.raw.report_snapshot(id, SnapshotStatus::Failure);
            }
        }
    }

    /// Processes a Raft message from a peer.
    ///
    /// # Errors
    /// Returns the reason why the message was rejected, in which case nothing has changed.
    pub fn step(&mut self, message: Message) -> Result<(), Problem> {
        if let Some(rejection) = message_filter::rejection(&self.raw.raft, &message) {
            return Err(rejection.into());
        }
        if self.is_stale(&message) {
            return Ok(());
        }
        let kind = message.get_msg_type();
        // Errors here concern messages that are irrelevant to this node (unknown peer, no leader).
        let _ = self.raw.step(message);
        match kind {
            MessageType::MsgSnapshot => self.refresh_voters(),
            MessageType::MsgRequestPreVote => self.announce_leader(),
            _ => {}
        }
        self.reset_election_timeout();
        Ok(())
    }

    /// Sends heartbeats immediately if this node is the leader. A holder that has lost contact
    /// renews its lease only when it knows the leader again.
    pub(crate) fn announce_leader(&mut self) {
        self.raw.ping();
    }

    /// Proposes an entry to the arbiter of the current term only.
    pub fn propose(&mut self, data: Vec<u8>) -> bool {
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        // The term is carried in `log_term`, because raft-rs panics on a proposal with `term` set
        // and never reads this field of a proposal.
        (message.from, message.log_term) = (self.id(), self.term());
        message.mut_entries().push(Entry { data: data.into(), ..Entry::default() });
        self.raw.raft.step(message).is_ok()
    }

    /// Returns true for a proposal addressed to the arbiter of another term. Its sender considers
    /// it lost once an entry of a later term is committed, and proposes it again. A proposal from
    /// an older version carries no term.
    fn is_stale(&self, message: &Message) -> bool {
        let is_for_this_term = self.is_leader() && message.log_term == self.term();
        message.get_msg_type() == MessageType::MsgPropose
            && message.log_term != 0
            && !is_for_this_term
    }

    pub fn propose_membership(
        &mut self,
        kind: ConfChangeType,
        id: RaftId,
        context: Vec<u8>,
    ) -> bool {
        // raft-rs would mark the change as pending even if it then drops it.
        if self.raw.raft.uncommitted_size() > UNAPPLIED_BYTES_MAX / 2 {
            return false;
        }
        let mut single = ConfChangeSingle::default();
        single.set_change_type(kind);
        single.node_id = id;
        let mut change = ConfChangeV2::default();
        change.set_changes(vec![single].into());
        change.set_context(context.into());
        self.raw.propose_conf_change(Vec::new(), change).is_ok()
    }

    /// Applies a committed membership change. Returns the change and its context if it took effect.
    pub fn apply_membership(&mut self, entry: &Entry) -> Option<(ConfChangeV2, Vec<u8>)> {
        let change = change_of(entry).ok()?;
        let conf = self.raw.apply_conf_change(&change).ok()?;
        self.raw.mut_store().conf_state = conf;
        self.refresh_voters();
        self.reset_election_timeout();
        let context = change.get_context().to_vec();
        Some((change, context))
    }

    pub fn read_index(&mut self, context: Vec<u8>) {
        self.raw.read_index(context);
    }

    pub fn transfer_to(&mut self, id: RaftId) {
        self.raw.transfer_leader(id);
    }

    /// Starts an election immediately instead of after a timeout.
    pub fn campaign(&mut self) {
        let _ = self.raw.campaign();
        self.reset_election_timeout();
    }

    pub fn step_down(&mut self) {
        let term = self.term();
        self.raw.raft.become_follower(term, raft::INVALID_ID);
        self.reset_election_timeout();
    }

    pub fn unreachable(&mut self, id: RaftId) {
        self.raw.report_unreachable(id);
        self.raw.report_snapshot(id, SnapshotStatus::Failure); // a snapshot may have been in flight
    }

    /// Sets a deterministic election timeout. raft-rs draws one from the thread's random number
    /// generator on every reset, so this must override it each time.
    fn reset_election_timeout(&mut self) {
        let role = self.raw.raft.state as u64;
        let ticks = election_ticks(self.seed, self.term(), role, self.ticks);
        self.raw.raft.set_randomized_election_timeout(ticks);
    }
}

/// Returns the election timeout in ticks. It depends on the seed, term, role and elapsed time, so
/// that runs are reproducible and two nodes' timeouts do not collide indefinitely.
fn election_ticks(seed: u64, term: u64, role: u64, ticks: u64) -> usize {
    let mut rng = seed ^ (term << 20) ^ (role << 16) ^ (ticks / 32);
    ELECTION_TICKS + (random::next(&mut rng) % ELECTION_TICKS as u64) as usize
}

#[cfg(test)]
mod disk_tests;

#[cfg(test)]
mod tests;
