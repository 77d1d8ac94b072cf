//! Implements consensus as a pure state machine that maps inputs to writes and messages.
//!
//! [`Consensus`] covers all agreement between nodes: forming the Raft cluster, Raft itself, the
//! lease and the arbiter. The host and the simulator both drive it with [`io::Input`] and execute
//! the [`io::Output`]s that [`io::Step::persist`] returns. It consists of components. Each
//! component owns its fields, reads shared state through a [`context::Context`], and writes its
//! outputs to an [`io::Outbox`]. Only this module, `input`, `drive`, `peers::links` and
//! `lease::renewal` access all components, and they make no decisions themselves.
mod apply;
pub mod arbiter;
pub mod context;
mod drive;
pub mod election;
pub mod event;
mod input;
pub mod io;
pub mod lease;
pub mod membership;
pub mod message;
pub mod peers;
pub mod raft;
pub mod recovery;
pub mod tick_schedule;
mod view;

pub use self::raft::reverted::STATE_WENT_BACK;

use std::collections::BTreeMap;

use apply::AppliedState;
use arbiter::{Arbiter, Evidence};
use context::{Context, Settings};
use election::peer_check::Continuity;
use io::{Options, Outbox};
use lease::{Holder, ProposedRelease};
use membership::founding_record::FoundingRecord;
use membership::joining::Joining;
use membership::self_requests::Requests;
use peers::dial_targets::Targets;
use peers::gossip::Gossip;
use peers::relayed::Relayed;
use peers::silence::Silence;
use raft::group::Group;
use tick_schedule::Idle;
use view::ViewSources;

use self::raft::Raft;
use crate::cluster::facts::Facts;
use crate::cluster::failover::bounds::saved::SavedBounds;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::membership::known_keys::KnownKeys;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::standby_cluster::hold;
use crate::cluster::state::{ClusterState, Member};
use crate::cluster::{Millis, RaftId};
use crate::config::Dynamic;
use crate::view::{ReceivedFacts, Reports, View};

pub struct Consensus {
    own: Settings,
    clock: Clock,
    /// This node's participation in the Raft group.
    raft: Raft,
    /// The replicated state.
    agreed: AppliedState,
    /// The state of forming or joining a cluster, and the identity of that cluster.
    joining: Joining,
    /// The handshakes, facts and address books of the peers.
    gossip: Gossip,
    /// Reports of members that only the arbiter reaches.
    relayed: Relayed,
    /// The members that this node does not hear.
    silence: Silence,
    /// This node's requests to the Raft group.
    requests: Requests,
    targets: Targets,
    /// The holder's side of the lease.
    holder: Holder,
    /// The last release that this daemon has proposed.
    release: Option<ProposedRelease>,
    /// The arbiter's side of the lease. `None` unless this node is the arbiter.
    arbiter: Option<Arbiter>,
    /// The observations that every member retains for the next decision.
    evidence: Evidence,
    /// The WAL positions that an earlier daemon run has saved.
    saved: SavedBounds,
    /// Whether the promotion of this standby cluster is held.
    hold: hold::Tracker,
    /// Whether the other site may have taken over.
    continuity: Continuity,
    /// The start time of this daemon run and the Raft log index that it must apply to catch up.
    /// `None` if this node was not in a cluster before.
    returned: Option<(Millis, u64)>,
    /// Whether this node has halted after it continued a reverted log as the only voter.
    has_forked_log: bool,
    out: Outbox,
}

/// The time of the last input.
struct Clock {
    now: Millis,
    /// Wall-clock time, used only in messages.
    wall: String,
}

/// Builds the read-only context. This is a macro so that only these fields are borrowed.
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
            agreed: AppliedState::default(),
            joining,
            gossip: Gossip::new(id),
            relayed: Relayed::default(),
            silence: Silence::default(),
            requests: Requests::default(),
            targets: Targets::default(),
            holder: Holder::new(&options.founding_record, now),
            release: None,
            arbiter: None,
            evidence: Evidence::default(),
            saved: SavedBounds::default(),
            hold: hold::Tracker::default(),
            continuity: Continuity::default(),
            returned: log.as_ref().map(|log| (now, log.last().0)),
            has_forked_log: false,
            out: Outbox::default(),
        };
        consensus.gossip.started_at = now;
        if let Some(log) = log {
            consensus.restore(log);
        }
        consensus.update_targets();
        consensus
    }

    /// Sets the wall-clock time. It is used in messages, and in no decision but join token expiry.
    pub fn set_wall(&mut self, wall: String) {
        self.clock.wall = wall;
    }

    /// Updates this node's description after a reload, which may have changed tags or addresses.
    pub fn set_member(&mut self, member: Member) {
        // The configuration file never contains a key.
        self.own.member = Member { key: member.key.or(self.own.member.key), ..member };
        self.requests.member_changed();
    }

    /// Sets this node's new key, with which it authenticates on every connection, and arranges for
    /// it to be recorded in the Raft log.
    pub fn set_key(&mut self, key: NodeKey) {
        self.own.member.key = Some(key);
        self.requests.member_changed();
    }

    /// Records that any guard armed for `epoch` stops PostgreSQL by `deadline` at the latest, and
    /// that no guard unknown to the host can be armed.
    pub fn guard_is_bound(&mut self, epoch: u64, deadline: Millis) {
        self.holder.guard_is_bound(epoch, deadline);
    }

    /// See [`Holder::reserve`](lease::Holder::reserve).
    pub fn reserve(&mut self, reserve_ms: Millis) -> Option<Millis> {
        self.holder.reserve(reserve_ms)
    }

    /// Returns the time until the next [`io::Input::Tick`], in ms. A tick is scheduled for the
    /// moment when the lease may be declared expired, because any delay extends the time without a
    /// leader.
    pub fn tick_every(&self) -> Millis {
        let every = self.context().tick_every();
        let every = self.group().map_or(every, |group| group.wakeup_interval(every));
        let end = self.lease_not_before().map_or(0, |(_, not_before)| not_before);
        if end > self.clock.now { every.min(end - self.clock.now) } else { every }
    }

    /// Returns the period in which ticks would only advance the election timer, or `None` unless
    /// this node follows an arbiter. It is empty unless a lease is held and all members report.
    pub fn idle(&self) -> Option<Idle> {
        let (ctx, heartbeat_at) = (self.context(), self.raft.heartbeat_at()?);
        let lease = ctx.cluster.lease.as_ref().filter(|_| self.relayed.is_idle(&ctx, &self.gossip));
        let work_at = lease.map_or(0, |lease| self.holder.needs_ticks_at(lease.renewal_ttl_ms()));
        Some(Idle { heartbeat_at, work_at })
    }

    pub fn ttl_ms(&self) -> Millis {
        self.context().ttl_ms()
    }

    /// Returns the ttl that lease renewals carry, in ms. A pending shorter ttl applies immediately.
    pub fn renewal_ttl_ms(&self) -> Millis {
        self.cluster().lease.as_ref().map_or_else(|| self.ttl_ms(), |lease| lease.renewal_ttl_ms())
    }

    /// Returns true while this node withholds its renewals, so that another member takes over.
    pub(crate) fn is_yielding(&self) -> bool {
        self.holder.is_yielding()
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

    /// Returns the addresses to maintain connections to.
    pub fn targets(&self) -> &[String] {
        self.targets.addrs()
    }

    /// Returns the members' keys. Each end of a connection must recognize the other end by its key.
    pub fn known_keys(&self) -> &KnownKeys {
        self.targets.keys()
    }

    /// Returns the latest facts of every member that has sent any, including this node.
    pub fn received_facts(&self) -> &BTreeMap<RaftId, ReceivedFacts> {
        self.gossip.received()
    }

    /// Returns the members' reports as of `now`.
    pub fn reports(&self, now: Millis) -> Reports<'_> {
        let deadline = self.live_lease(now).map(|(_, deadline)| deadline);
        Reports::new(self.id(), self.received_facts(), now, self.dynamic().ttl_ms, deadline)
    }

    /// Returns the time on the local clock at which this daemon started.
    pub fn started_at(&self) -> Millis {
        self.gossip.started_at
    }

    /// Returns the latest leader's last reported position, if it constrains the next leader.
    pub fn last_leader(&self) -> LastLeader {
        self.evidence.seen.last_leader(self.cluster())
    }

    /// Returns the members to which this node has no connection.
    pub fn disconnected(&self) -> impl Iterator<Item = RaftId> {
        let members = self.cluster().members.keys().copied();
        members.filter(|id| *id != self.id() && !self.gossip.is_connected(*id))
    }

    /// Returns the members that no voter hears, if this node holds the lease.
    pub fn lost(&self) -> &[RaftId] {
        self.silence.lost()
    }

    pub fn founding_record(&self) -> &FoundingRecord {
        self.joining.record()
    }

    /// Returns the current lease's epoch and the local time until which it must be respected.
    /// Returns `None` unless this node is a settled arbiter, because its log may otherwise contain
    /// a longer ttl that is not applied yet. Also returns `None` while the cluster is paused. An
    /// arbiter declares no lease expired in either case.
    pub fn lease_not_before(&self) -> Option<(u64, Millis)> {
        let may_end = self.raft.role().is_settled && !self.cluster().is_paused();
        let arbiter = self.arbiter.as_ref().filter(|_| may_end)?;
        let lease = self.cluster().lease.as_ref()?;
        Some((lease.epoch, arbiter.lease.not_before(lease.epoch, lease.ttl_ms)))
    }

    /// Returns the epoch and deadline of this node's lease if it is valid and this node has applied
    /// what was agreed under it.
    pub fn live_lease(&self, now: Millis) -> Option<(u64, Millis)> {
        self.holder.live_lease(now, self.cluster().applied)
    }

    /// Like [`Consensus::live_lease`], but regardless of what has been applied. Writes may be
    /// acknowledged until this deadline.
    pub fn write_deadline(&self, now: Millis) -> Option<(u64, Millis)> {
        self.holder.write_deadline(now)
    }

    /// Returns true until this node has caught up with what was agreed while it was down, such as a
    /// pause, but for at most one ttl after startup.
    pub fn is_returning(&self, now: Millis) -> bool {
        self.returned.is_some_and(|(since, last)| {
            let knows_all = self.raft.quorum_at() != 0 && self.cluster().applied >= last;
            !knows_all && now < since + self.ttl_ms()
        })
    }

    /// Returns true if another member could take over from this lease holder, which is not writing.
    /// That requires a majority to grant the lease. The majority must have been seen recently,
    /// because the holder's decision to yield is final at its deadline.
    pub fn another_can_lead(&self) -> bool {
        self.has_recent_quorum()
            && election::another_can_lead(&self.context(), &self.gossip, &self.evidence.seen)
    }

    /// Like [`Consensus::another_can_lead`], but also while a server in a crash loop is writing.
    /// Returns false if a successor would probably get the same fault.
    fn has_successor(&self) -> bool {
        let (ctx, seen) = (self.context(), &self.evidence.seen);
        let is_down = self.gossip.is_down(ctx.now, ctx.dynamic.primary_start_timeout_ms);
        let own = self.gossip.facts_of(self.own.id);
        let holds_off = !is_down && own.is_some_and(|own| seen.holds_off(&ctx, own));
        !holds_off && self.has_recent_quorum() && election::has_successor(&ctx, &self.gossip, seen)
    }

    fn has_recent_quorum(&self) -> bool {
        self.raft.has_quorum(self.clock.now, self.ttl_ms() / 2)
    }

    /// Returns the member that would become the leader if `fresh` gave the facts of all reachable
    /// members and no operator request applied.
    pub fn next_leader<'a>(
        &'a self,
        fresh: impl Fn(RaftId) -> Option<&'a Facts>,
    ) -> Option<RaftId> {
        election::next_leader(&self.context(), &self.gossip, &self.evidence.seen, fresh)
    }

    /// Returns a view of this node's consensus state at `now`.
    pub fn view(&self, now: Millis) -> View {
        self.view_with(now, self.cluster().clone())
    }

    /// Replaces `view` by the view at `now`. This is cheaper than [`Consensus::view`], because an
    /// unchanged replicated state is not copied.
    pub fn update_view(&self, now: Millis, view: &mut View) {
        *view = match view.cluster == *self.cluster() {
            true => self.view_with(now, std::mem::take(&mut view.cluster)),
            false => self.view(now),
        };
    }

    fn view_with(&self, now: Millis, cluster: ClusterState) -> View {
        let shown = ViewSources {
            ctx: self.context(),
            now,
            raft: &self.raft,
            gossip: &self.gossip,
            relayed: &self.relayed,
            lost: self.lost(),
            joining: &self.joining,
            holder: &self.holder,
            arbiter: self.arbiter.as_ref().map(|arbiter| &arbiter.lease),
        };
        shown.view(cluster, self.another_can_lead(), self.is_returning(now))
    }

    fn context(&self) -> Context<'_> {
        context_of!(self)
    }
}
