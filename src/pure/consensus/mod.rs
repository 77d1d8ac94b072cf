//! Raft as a value: an input goes in, writes and messages come out.
//!
//! [`Consensus`] is the whole of a node's agreement with the others: founding, Raft, lease,
//! arbiter. The host and the simulator both drive it through [`io::Input`] and carry out its
//! [`io::Output`]s, which [`io::Step::persist`] gives out. It is made of parts; each owns its
//! fields, reads the rest through a [`context::Context`], and puts its outputs into an
//! [`io::Outbox`]. This file, `input`, `drive`, `links` and `renewal` are the only ones that see
//! all of them, and decide nothing themselves.
mod apply;
mod arbiter;
pub mod context;
mod drive;
mod election;
pub mod event;
mod input;
pub mod io;
pub mod lease;
pub mod membership;
pub mod message;
pub mod peers;
pub mod raft;
pub mod recovery;
mod view;

use std::collections::BTreeMap;

use apply::Agreed;
use arbiter::{Arbiter, Evidence};
use context::{Context, Settings};
use io::{Options, Outbox};
use lease::Holder;
use membership::founding_record::FoundingRecord;
use membership::joining::Joining;
use membership::self_requests::Requests;
use peers::dial_targets::Targets;
use peers::gossip::Gossip;
use peers::relayed::Relayed;
use raft::group::Group;
use view::Shown;

use self::raft::Raft;
use crate::cluster::facts::Facts;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::membership::known_keys::KnownKeys;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::{ClusterState, Member};
use crate::cluster::{Millis, RaftId};
use crate::config::Dynamic;
use crate::view::{Heard, Reports, View};

/// A node's agreement with the others.
pub struct Consensus {
    own: Settings,
    clock: Clock,
    /// This node's place in the Raft group.
    raft: Raft,
    /// The replicated state.
    agreed: Agreed,
    /// The way into a cluster, and which one it is.
    joining: Joining,
    /// Greetings, facts and books of the peers.
    gossip: Gossip,
    /// Reports of members that only the arbiter reaches.
    relayed: Relayed,
    /// The own requests to the group.
    requests: Requests,
    targets: Targets,
    /// The lease from below.
    holder: Holder,
    /// The lease from above; `None`: this node is not the arbiter.
    arbiter: Option<Arbiter>,
    /// The memory that every member keeps for the next decision.
    evidence: Evidence,
    /// The start of this life and the last entry that the log had then; `None`: this node was in no cluster before.
    returned: Option<(Millis, u64)>,
    out: Outbox,
}

/// The time of the last input.
struct Clock {
    now: Millis,
    /// For texts only.
    wall: String,
}

/// The read-only half; a macro, so that only these fields are borrowed.
macro_rules! context_of {
    ($consensus:ident) => {
        Context {
            now: $consensus.clock.now,
            wall: &$consensus.clock.wall,
            own: &$consensus.own,
            cluster: $consensus.agreed.cluster(),
            dynamic: $consensus.agreed.dynamic(),
            role: $consensus.raft.role(),
        }
    };
}
use context_of;

impl Consensus {
    pub fn new(options: Options) -> Consensus {
        let joining = Joining::new(&options);
        let Options { id, member, partners, voters_max, ttl_ms, seed, log, now, .. } = options;
        let life = seed.rotate_left(32) ^ now;
        let own = Settings { id, member, partners, voters_max, seed, life, first_ttl_ms: ttl_ms };
        let mut consensus = Consensus {
            own,
            clock: Clock { now, wall: String::new() },
            raft: Raft::default(),
            agreed: Agreed::default(),
            joining,
            gossip: Gossip::new(id),
            relayed: Relayed::default(),
            requests: Requests::default(),
            targets: Targets::default(),
            holder: Holder::new(&options.founding_record, now),
            arbiter: None,
            evidence: Evidence::default(),
            returned: log.as_ref().map(|log| (now, log.last().0)),
            out: Outbox::default(),
        };
        consensus.gossip.started_at = now;
        if let Some(log) = log {
            consensus.restore(log);
        }
        consensus.update_targets();
        consensus
    }

    /// The wall clock, for texts; it decides nothing but the end of join tokens.
    pub fn set_wall(&mut self, wall: String) {
        self.clock.wall = wall;
    }

    /// The file was read again: tags or addresses may be others.
    pub fn set_member(&mut self, member: Member) {
        // No file names a key.
        self.own.member = Member { key: member.key.or(self.own.member.key), ..member };
        self.requests.member_changed();
    }

    /// This node has another key, which it proves on every connection: the log is to name it.
    pub fn set_key(&mut self, key: NodeKey) {
        self.own.member.key = Some(key);
        self.requests.member_changed();
    }

    /// A guard that is armed for this epoch stops PostgreSQL at this deadline or earlier, and none
    /// that the host does not know of may be armed.
    pub fn guard_is_bound(&mut self, epoch: u64, deadline: Millis) {
        self.holder.guard_is_bound(epoch, deadline);
    }

    /// As [`Holder::reserve`](lease::Holder::reserve).
    pub fn reserve(&mut self, reserve_ms: Millis) -> Option<Millis> {
        self.holder.reserve(reserve_ms)
    }

    /// Time until the next [`Input::Tick`], in ms. One comes when the lease may be declared over: each ms after that is
    /// one without a leader.
    pub fn tick_every(&self) -> Millis {
        let every = self.context().tick_every();
        let end = self.lease_not_before().map_or(0, |(_, not_before)| not_before);
        if end > self.clock.now { every.min(end - self.clock.now) } else { every }
    }

    /// The ttl in force, in ms.
    pub fn ttl_ms(&self) -> Millis {
        self.context().ttl_ms()
    }

    /// The ttl that renewals of the lease carry, in ms: at once a shorter one that is about to be in force.
    pub fn counted_ms(&self) -> Millis {
        self.cluster().lease.as_ref().map_or_else(|| self.ttl_ms(), |lease| lease.counted_ms())
    }

    pub fn id(&self) -> RaftId {
        self.own.id
    }

    pub fn cluster(&self) -> &ClusterState {
        self.agreed.cluster()
    }

    pub fn dynamic(&self) -> &Dynamic {
        self.agreed.dynamic()
    }

    pub fn group(&self) -> Option<&Group> {
        self.raft.group()
    }

    /// Addresses to keep connections to.
    pub fn targets(&self) -> &[String] {
        self.targets.addrs()
    }

    /// Whose key is whose. Both ends of a connection have to be known to the other by it.
    pub fn known_keys(&self) -> &KnownKeys {
        self.targets.keys()
    }

    /// The latest facts of every member that sent any; our own included.
    pub fn heard(&self) -> &BTreeMap<RaftId, Heard> {
        self.gossip.received()
    }

    /// Returns the members' reports as of `now`.
    pub fn reports(&self, now: Millis) -> Reports<'_> {
        let deadline = self.live_lease(now).map(|(_, deadline)| deadline);
        Reports::new(self.id(), self.heard(), now, self.dynamic().ttl_ms, deadline)
    }

    /// Returns the time (own clock) at which this daemon started.
    pub fn started_at(&self) -> Millis {
        self.gossip.started_at
    }

    /// How far the present leader, or the last one, was heard to be, as far as that binds the next one.
    pub fn last_leader(&self) -> LastLeader {
        self.evidence.seen.last_leader(self.cluster())
    }

    /// The members that this node has no connection to.
    pub fn disconnected(&self) -> impl Iterator<Item = RaftId> {
        let members = self.cluster().members.keys().copied();
        members.filter(|id| *id != self.id() && !self.gossip.is_connected(*id))
    }

    pub fn founding_record(&self) -> &FoundingRecord {
        self.joining.record()
    }

    /// Settled arbiter only: the lease in force and until when (own clock) it must be respected.
    /// Before, a longer ttl may be in its log that it has not applied yet, and it declares no lease
    /// over, nor while the cluster is paused.
    pub fn lease_not_before(&self) -> Option<(u64, Millis)> {
        let may_end = self.raft.role().is_settled && !self.cluster().is_paused();
        let arbiter = self.arbiter.as_ref().filter(|_| may_end)?;
        let lease = self.cluster().lease.as_ref()?;
        Some((lease.epoch, arbiter.lease.not_before(lease.epoch, lease.ttl_ms)))
    }

    /// Epoch and deadline of our own lease, if we hold one that is alive, and know what was agreed
    /// on under it.
    pub fn live_lease(&self, now: Millis) -> Option<(u64, Millis)> {
        self.holder.live_lease(now, self.cluster().applied)
    }

    /// The same, whatever is known: until then writes may be acknowledged.
    pub fn write_deadline(&self, now: Millis) -> Option<(u64, Millis)> {
        self.holder.write_deadline(now)
    }

    /// True for at most a ttl after the start, until this node knows what was agreed on while it was away: a pause, for
    /// example.
    pub fn is_returning(&self, now: Millis) -> bool {
        self.returned.is_some_and(|(since, last)| {
            let knows_all = self.raft.quorum_at() != 0 && self.cluster().applied >= last;
            !knows_all && now < since + self.ttl_ms()
        })
    }

    /// True when another member could take over from us, the holder, that does not write.
    pub fn another_can_lead(&self) -> bool {
        election::another_can_lead(&self.context(), &self.gossip, &self.evidence.seen)
    }

    /// The member that would lead next if these were the facts of all that answered, and no order counted.
    pub fn next_leader<'a>(
        &'a self,
        fresh: impl Fn(RaftId) -> Option<&'a Facts>,
    ) -> Option<RaftId> {
        election::next_leader(&self.context(), &self.evidence.seen, fresh)
    }

    /// The view of this node's consensus at `now`; cheap enough for every change.
    pub fn view(&self, now: Millis) -> View {
        let shown = Shown {
            ctx: self.context(),
            now,
            raft: &self.raft,
            gossip: &self.gossip,
            relayed: &self.relayed,
            joining: &self.joining,
            holder: &self.holder,
            arbiter: self.arbiter.as_ref().map(|arbiter| &arbiter.lease),
        };
        shown.view(self.another_can_lead(), self.is_returning(now))
    }

    fn context(&self) -> Context<'_> {
        context_of!(self)
    }
}
