//! Runs this node's Raft instance, which exists once the node has formed or joined a cluster.
pub mod encoding;
pub(crate) mod entry;
pub mod group;
pub mod log;
pub mod message_filter;
pub(crate) mod reverted;
pub(crate) mod unknown_entry;
pub(crate) mod unpersisted;

use raft::eraftpb::{ConfChangeType, Message, MessageType};

use super::context::{Context, Role, TICKS_PER_WAKEUP};
use crate::cluster::state::command::Command;
use crate::cluster::{Millis, RaftId};
use crate::problem::Problem;
use encoding::{Encoded, Proposal, encode};
use group::{Group, LogWrite, Round};

/// The raft-rs node, if it exists yet, and the last observations of its leader.
#[derive(Default)]
pub struct Raft {
    group: Option<Group>,
    /// The leader at the last check, or 0 if there was none.
    last_arbiter: RaftId,
    /// The last local time at which a majority was known to be reachable, or 0 if there was none.
    quorum_at: Millis,
    /// The term and arrival time of the last heartbeat, which reset the election timer.
    heartbeat: Option<(u64, Millis)>,
}

impl Raft {
    pub fn group(&self) -> Option<&Group> {
        self.group.as_ref()
    }

    pub fn group_mut(&mut self) -> Option<&mut Group> {
        self.group.as_mut()
    }

    /// Returns true if a round would produce any work. This is false after most inputs.
    pub fn is_ready(&self) -> bool {
        self.group.as_ref().is_some_and(Group::is_ready)
    }

    pub fn role(&self) -> Role {
        let Some(group) = &self.group else { return Role::default() };
        Role {
            is_inside: true,
            is_arbiter: group.is_leader(),
            is_settled: group.is_settled_leader(),
            arbiter: group.leader(),
        }
    }

    /// Returns the sorted voters, or an empty slice if this node is not in a group.
    pub fn voters(&self) -> &[RaftId] {
        self.group.as_ref().map(Group::voters).unwrap_or_default()
    }

    /// Returns true during a membership change or leadership transfer, which blocks other changes.
    pub fn is_busy(&self) -> bool {
        self.group.as_ref().is_some_and(|g| g.has_pending_conf() || g.is_transferring())
    }

    /// Returns the time at which the oldest pending write was issued.
    pub fn stuck_since(&self) -> Option<Millis> {
        self.group.as_ref().and_then(Group::stuck_since)
    }

    /// Returns the arrival time of the last heartbeat, if this node still follows its sender.
    pub(crate) fn heartbeat_at(&self) -> Option<Millis> {
        let (group, (term, at)) = self.group.as_ref().zip(self.heartbeat)?;
        (term == group.term() && group.leader() != 0 && !group.is_leader()).then_some(at)
    }

    pub fn quorum_at(&self) -> Millis {
        self.quorum_at
    }

    /// Returns true if a majority was known to be reachable within the last `ttl_ms`.
    pub fn has_quorum(&self, now: Millis, ttl_ms: Millis) -> bool {
        self.quorum_at != 0 && now < self.quorum_at + ttl_ms
    }

    pub fn enter(&mut self, group: Group) {
        self.group = Some(group);
    }

    pub fn record_quorum(&mut self, now: Millis) {
        self.quorum_at = now;
    }

    /// Returns true if the leader has changed since the last call.
    pub fn leader_has_changed(&mut self) -> bool {
        let arbiter = self.role().arbiter;
        std::mem::replace(&mut self.last_arbiter, arbiter) != arbiter
    }

    pub fn tick(&mut self, ctx: &Context) {
        let stuck = self.stuck_since().is_some_and(|since| ctx.now > since + ctx.stuck_ms());
        if let Some(group) = self.group_mut() {
            group.wake_up(TICKS_PER_WAKEUP, stuck);
        }
    }

    /// Passes a message to raft-rs.
    ///
    /// # Errors
    /// Returns the reason if the message was rejected. The state is then unchanged.
    pub fn step(&mut self, now: Millis, from: RaftId, message: Message) -> Result<(), Problem> {
        let Some(group) = self.group_mut() else { return Ok(()) };
        let is_from_leader = from == group.leader();
        let (term, kind) = (message.term, message.get_msg_type());
        group.step(message)?;
        if kind == MessageType::MsgHeartbeat && term == group.term() {
            self.heartbeat = Some((term, now));
        }
        if is_from_leader {
            self.quorum_at = now;
        }
        Ok(())
    }

    /// Records that write `number` is durable and returns the messages that were waiting for it.
    pub fn persisted(&mut self, number: u64) -> Vec<Message> {
        self.group_mut().map(|group| group.persisted(number)).unwrap_or_default()
    }

    /// Returns all pending work, or `None` if this node is not in a group.
    pub fn round(&mut self, now: Millis) -> Option<Round> {
        self.group.as_mut().map(|group| group.round(now))
    }

    /// Proposes an entry through the arbiter. Returns the only term in which it can be appended.
    ///
    /// # Errors
    /// Returns the reason why the entry cannot be proposed at the moment.
    pub fn propose(&mut self, entry: Encoded) -> Result<u64, &'static str> {
        let Some(group) = self.group_mut() else {
            return Err("this node is not part of a cluster yet");
        };
        let term = group.term();
        let accepted = group.propose(entry.into_bytes());
        accepted.then_some(term).ok_or("no quorum: no arbiter is known at the moment")
    }

    /// Proposes a command in this node's name without waiting for a receipt. The caller repeats a
    /// lost proposal. A command that some member could not decode is not proposed.
    pub fn put(&mut self, ctx: &Context, command: Command) {
        if ctx.cluster.check_command_supported(&command).is_ok() {
            self.put_for(ctx.own.id, command);
        }
    }

    /// Proposes in the name of the member `origin`, without waiting for a receipt.
    pub fn put_for(&mut self, origin: RaftId, command: Command) {
        if let Ok(entry) = encode(&Proposal { origin, ticket: 0, command }) {
            self.propose(entry).ok();
        }
    }

    /// Proposes one simple membership change.
    pub fn change(&mut self, kind: ConfChangeType, id: RaftId, context: Vec<u8>) {
        if let Some(group) = self.group_mut() {
            group.propose_membership(kind, id, context);
        }
    }

    /// Starts a round in which a majority confirms this node's leadership.
    pub fn read_index(&mut self, context: Vec<u8>) {
        if let Some(group) = self.group_mut() {
            group.read_index(context);
        }
    }

    /// Takes a snapshot of the applied state if the log has grown enough.
    pub fn compact(&mut self, applied: u64, state: impl FnOnce() -> Vec<u8>) -> Option<LogWrite> {
        self.group.as_mut()?.compact(applied, state)
    }
}

#[cfg(test)]
impl Raft {
    /// Returns node 1 before the first election, in a group with the voters `1..=voters`.
    pub fn example(voters: u64) -> Raft {
        use super::message::Genesis;
        use crate::cluster::state::Member;
        use log::MemoryLog;
        let voters = (1..=voters).map(|id| (id, Member::default())).collect();
        let genesis = Genesis { cluster_id: "c".into(), voters };
        let log = MemoryLog::restore(Default::default(), genesis.snapshot(), Vec::new());
        let mut raft = Raft::default();
        raft.enter(Group::new(1, log, 1, 7));
        raft
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;

    use super::*;
    use crate::cluster::state::ClusterState;
    use crate::consensus::context::Example;
    use crate::consensus::raft::entry::ENTRY_BYTES_MAX;
    use crate::consensus::raft::group::ELECTION_TICKS;

    #[test]
    fn oversized_entry_is_not_proposed() {
        let proposal = |bytes: usize| {
            let command = Command::PatchConfig { patch: "x".repeat(bytes).into() };
            Proposal { origin: 1, ticket: 1, command }
        };
        let rest = ENTRY_BYTES_MAX - serde_json::to_vec(&proposal(0)).expect("plain data").len();
        assert!(encode(&proposal(rest + 1)).is_err_and(|why| why.says("too large")));
        let entry = encode(&proposal(rest)).expect("the entry fits");
        assert!(Raft::example(3).propose(entry).is_err_and(|why| why.contains("no arbiter")));
    }

    /// Most inputs give Raft nothing to do.
    #[test]
    fn is_ready_only_when_round_has_work() {
        let mut raft = Raft::example(3);
        assert!(raft.round(1).is_some() && !raft.is_ready());
        raft.tick(&Example::of(ClusterState::default()).at(1));
        assert!(!raft.is_ready(), "the election timeout has not expired");
        raft.group_mut().expect("the node is in a group").campaign();
        assert!(raft.is_ready() && raft.round(1).is_some_and(|round| !round.messages.is_empty()));
        assert!(!raft.is_ready());
    }

    #[test]
    fn quorum_is_assumed_for_ttl_after_last_observation() {
        let mut raft = Raft::default();
        assert!(!raft.has_quorum(1, 2_000), "no majority was observed since startup");
        raft.record_quorum(1_000);
        assert!(raft.has_quorum(2_999, 2_000) && !raft.has_quorum(3_000, 2_000));
    }

    /// Candidates also send messages, although they have no followers.
    #[test]
    fn only_message_from_known_arbiter_implies_quorum() {
        let mut raft = Raft::example(3);
        let mut heartbeat = Message::default();
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        (heartbeat.from, heartbeat.to, heartbeat.term) = (2, 1, 1);
        assert_eq!(raft.step(1_000, 2, heartbeat.clone()), Ok(()));
        assert!(!raft.has_quorum(1_000, 2_000), "no arbiter was known when the heartbeat arrived");
        assert_eq!(raft.step(1_100, 2, heartbeat), Ok(()));
        assert!(raft.has_quorum(1_100, 2_000));
    }

    /// The node could not persist its vote either. Its pending write started at 1 s.
    #[test]
    fn node_with_stalled_disk_does_not_campaign() {
        let role_at = |now| {
            let (example, mut raft) = (Example::of(ClusterState::default()), Raft::example(3));
            let mut append = Message::default();
            append.set_msg_type(MessageType::MsgAppend);
            (append.from, append.to, append.term) = (2, 1, 1);
            (append.index, append.log_term) = (1, 1);
            append.mut_entries().push(Entry { index: 2, term: 1, ..Entry::default() });
            assert_eq!(raft.step(1_000, 2, append), Ok(()));
            assert!(raft.round(1_000).is_some_and(|round| !round.writes.is_empty()));
            (0..ELECTION_TICKS).for_each(|_| raft.tick(&example.at(now)));
            raft.group().map(Group::role)
        };
        assert_eq!(role_at(13_000), Some("pre_candidate"));
        assert_eq!(role_at(13_001), Some("follower"));
    }
}
