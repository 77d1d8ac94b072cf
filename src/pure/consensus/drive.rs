//! Runs the work that an input may have triggered in any component, and routes outputs among them.
use raft::eraftpb::{Entry, EntryType, HardState};

use super::arbiter::Arbiter;
use super::context::Context;
use super::election::{LeaderSeen, ending, peer_check};
use super::event::ConsensusEvent;
use super::io::Output;
use super::membership::MembershipTools;
use super::membership::founding::FoundingOutput;
use super::membership::self_requests::Request;
use super::message::{Genesis, PeerMessage};
use super::raft::group::{Group, Round};
use super::raft::log::MemoryLog;
use super::raft::unknown_entry::Unknown;
use super::{Consensus, context_of};
use crate::cluster::RaftId;

impl Consensus {
    pub(super) fn settle(&mut self) {
        let outputs = self.joining.advance(&context_of!(self), &self.gossip, &mut self.out);
        self.execute_founding_outputs(outputs);
        self.drain();
        if self.out.is_halted() {
            return;
        }
        self.hold_lease();
        self.repeat_release();
        self.arbitrate();
        self.maintain_membership();
        self.drain();
        self.update_targets();
        self.silence.update(&context_of!(self), &mut self.out, &self.gossip, self.raft.voters());
    }

    fn repeat_release(&mut self) {
        let ctx = context_of!(self);
        if let Some(command) = self.holder.repeat_release(&ctx, self.release.as_ref()) {
            self.raft.put(&ctx, ending::with_record(&ctx, &self.evidence.seen, command));
        }
    }

    pub(super) fn update_targets(&mut self) {
        self.targets.update(&context_of!(self), &self.gossip, &mut self.out);
    }

    /// Processes Raft rounds until nothing is ready.
    fn drain(&mut self) {
        if !self.raft.is_ready() {
            return;
        }
        loop {
            let Some(round) = self.raft.round(self.clock.now) else { return };
            let idle = round.committed.is_empty() && round.confirmed.is_empty();
            self.one_round(round);
            if self.out.is_halted() {
                return;
            }
            if idle {
                break;
            }
        }
        if let Some(group) = self.raft.group() {
            self.agreed.finish_upgrade(group.log());
            // The arbiter may have replaced uncommitted entries with fewer entries.
            if let Some((_, last)) = &mut self.returned {
                *last = group.log().last().0.min(*last);
            }
        }
        self.watch_arbiter();
        let cluster = self.agreed.cluster();
        let state = || serde_json::to_vec(cluster).expect("the cluster state is serializable");
        if let Some(write) = self.raft.compact(cluster.applied, state) {
            self.out.push(Output::Write(write));
        }
    }

    fn one_round(&mut self, round: Round) {
        for write in round.writes {
            self.out.push(Output::Write(write));
        }
        self.send_all(round.messages);
        let installed = round.installed.map(|data| self.agreed.install(&mut self.out, &data));
        match installed {
            Some(Ok(())) => self.state_changed(false),
            Some(Err(unknown)) => self.halt(unknown.message()),
            None => {}
        }
        for entry in &round.committed {
            if self.out.is_halted() {
                break;
            }
            match self.commit(entry) {
                Ok(()) => self.agreed.advance(&mut self.out, entry.index),
                Err(unknown) => self.halt(unknown.message()),
            }
        }
        if let Some(arbiter) = &mut self.arbiter {
            let confirmed = round.confirmed.into_iter();
            confirmed.for_each(|(index, context)| arbiter.lease.confirmed(index, context));
        }
        self.acknowledge_renewals();
    }

    fn commit(&mut self, entry: &Entry) -> Result<(), Unknown> {
        let own = self.own.id;
        if entry.get_entry_type() == EntryType::EntryNormal {
            let consequence = self.agreed.commit_command(own, &mut self.out, entry)?;
            if consequence.creation_failed {
                self.evidence.creation.failed(self.clock.now);
            }
            self.evidence.seen.record_end(self.agreed.ending().map(|it| it.end.clone()));
            self.state_changed(consequence.requests_promotion);
            if consequence.created {
                // WAL positions from an earlier creation attempt are meaningless for this cluster.
                let was_member = self.agreed.cluster().members.contains_key(&own);
                self.evidence.seen =
                    LeaderSeen::after_creation(was_member && self.returned.is_none());
            }
            if let Some(arbiter) = self.arbiter.as_mut().filter(|_| consequence.grant_refused) {
                arbiter.grant_refused();
            }
        } else {
            let (raft, gossip, out) = (&mut self.raft, &mut self.gossip, &mut self.out);
            let learns = self.agreed.commit_membership((own, entry), raft, gossip, out)?;
            // The last voter keeps its vote. If the other nodes are stopping too, this node stops
            // waiting to give it up.
            if learns || self.raft.voters() == [own] {
                self.requests.vote_given_up(&mut self.out);
            }
        }
        Ok(())
    }

    /// Updates what this member knows about the promotion of a standby cluster.
    fn state_changed(&mut self, is_new_request: bool) {
        self.evidence.seen.record_handover(self.agreed.cluster());
        self.hold.state_changed(self.agreed.cluster(), is_new_request);
    }

    /// Halts consensus permanently, and stops relying on this node's lease.
    pub(super) fn halt(&mut self, reason: String) {
        if !self.out.is_halted() {
            self.holder.drop_lease(&mut self.out);
            self.out.halt(reason);
        }
    }

    // ---- Arbiter

    /// Detects that this node has become, or is no longer, the arbiter.
    fn watch_arbiter(&mut self) {
        if self.raft.leader_has_changed() {
            self.holder.arbiter_changed();
            self.out.push(Output::Changed);
        }
        let ctx = context_of!(self);
        let term = self.raft.group().map_or(0, |group| group.term());
        if !ctx.role.is_arbiter {
            self.arbiter = None;
        } else if self.arbiter.as_ref().is_none_or(|arbiter| arbiter.lease.term() != term) {
            self.arbiter = Some(Arbiter::new(term, ctx.now));
            self.out.emit_event(ConsensusEvent::BecameArbiter { term });
            // Replays the facts that were received before the local log showed who holds the lease.
            let known = self.gossip.received().values();
            known.for_each(|received| self.evidence.seen.observe(&ctx, &received.facts));
        }
    }

    fn arbitrate(&mut self) {
        let ctx = context_of!(self);
        let early = self.arbiter.as_mut().filter(|_| ctx.role.is_settled);
        if let Some((from, renewal)) = early.and_then(|arbiter| arbiter.lease.take_deferred()) {
            self.renewal(from, renewal);
        }
        let ctx = context_of!(self);
        let Some(arbiter) = &mut self.arbiter else { return };
        if self.raft.group().is_some_and(Group::has_active_majority) {
            self.raft.record_quorum(ctx.now);
        }
        if ctx.role.is_settled {
            arbiter.track_stalls(&ctx, self.raft.voters());
            let log = self.raft.group().map(Group::log);
            let unapplied = log.map(|log| log.after(ctx.cluster.applied)).unwrap_or_default();
            let waits = arbiter.prepare_handover(&ctx, unapplied, &mut self.gossip, &mut self.out);
            let last_index = self.raft.group().map_or(0, Group::last_index);
            let waits = arbiter.prepare_timeline(&ctx, self.agreed.ending(), last_index) || waits;
            let evidence = (&mut self.evidence, &mut self.gossip);
            let mut due =
                if waits { None } else { arbiter.arbitrate(&ctx, evidence, &mut self.out) };
            if let Some(command) = &mut due {
                let sources = (&self.gossip, &self.evidence.seen);
                ending::explain(&ctx, sources, self.agreed.ending(), command);
            }
            let timed = arbiter.time(&ctx, &self.gossip);
            let cancels = due.as_ref().and_then(|it| peer_check::cancellation(ctx.cluster, it));
            for command in cancels.into_iter().chain(due).chain(timed) {
                self.raft.put(&ctx, ending::with_record(&ctx, &self.evidence.seen, command));
            }
        }
    }

    // ---- Membership

    fn maintain_membership(&mut self) {
        let ctx = context_of!(self);
        let was_refused = self.requests.refusal().is_some();
        let request = self.requests.repeat(&ctx, &self.raft, &self.gossip);
        if let Some(reason) = self.requests.refusal().filter(|_| !was_refused) {
            self.out.emit_event(ConsensusEvent::NameRefused { reason });
        }
        match request {
            Some(Request::Halt(why)) => return self.halt(format!("could not start: {why}")),
            Some(Request::Put(command)) => self.raft.put(&ctx, *command),
            Some(Request::Move(member)) => {
                let message = PeerMessage::join(ctx.own.id, *member);
                self.gossip.send_to_all(&mut self.out, &message);
            }
            Some(Request::KeepVote) => self.requests.vote_given_up(&mut self.out),
            Some(Request::Leave) if ctx.role.arbiter == ctx.own.id => {
                self.handle_leave_request(ctx.own.id);
            }
            Some(Request::Leave) => {
                self.send(ctx.role.arbiter, PeerMessage::Leave { id: ctx.own.id });
            }
            None => {}
        }
        let now = self.clock.now;
        let times = self.arbiter.as_ref().is_some_and(|arbiter| arbiter.is_timing_promotion(now));
        let holds = self.holder.is_live(now) && !times;
        let ctx = context_of!(self);
        let Some(Arbiter { lease, membership, .. }) = &mut self.arbiter else { return };
        let (raft, gossip, out) = (&mut self.raft, &self.gossip, &mut self.out);
        membership.maintain(&ctx, &mut MembershipTools { raft, gossip, lease, out }, holds);
    }

    pub(super) fn handle_leave_request(&mut self, id: RaftId) {
        self.gossip.mark_leaving(id);
        let ctx = context_of!(self);
        let Some(Arbiter { lease, membership, .. }) = &mut self.arbiter else { return };
        let (raft, gossip, out) = (&mut self.raft, &self.gossip, &mut self.out);
        membership.leave_requested(&ctx, &mut MembershipTools { raft, gossip, lease, out }, id);
    }

    // ---- Forming or joining a cluster

    pub(super) fn handle_founding_message(&mut self, from: RaftId, message: PeerMessage) {
        let Some(addr) = self.gossip.addr_of(&context_of!(self), from) else { return };
        let outputs = self.joining.received(from, &addr, message);
        self.execute_founding_outputs(outputs);
    }

    fn execute_founding_outputs(&mut self, outputs: Vec<FoundingOutput>) {
        for output in outputs {
            match output {
                FoundingOutput::Persist(record) => self.joining.save_record(&mut self.out, record),
                FoundingOutput::Say { addr, message } => self.out.send(&addr, message),
                FoundingOutput::Begin(genesis) => self.begin(genesis),
                FoundingOutput::JoinAt { addr, cluster_id } => {
                    self.joining.join_at(&context_of!(self), &mut self.out, addr, cluster_id);
                }
            }
        }
    }

    /// Enters a newly formed cluster as one of its initial voters. The founder also sends the
    /// genesis to the other voters and starts an election immediately.
    fn begin(&mut self, genesis: Genesis) {
        let log = MemoryLog::restore(HardState::default(), genesis.snapshot(), Vec::new());
        self.enter(genesis.cluster_id.clone(), 0, log);
        self.agreed.begin(genesis.cluster());
        let own = self.own.id;
        if self.founding_record().voted_for == Some(own) {
            for (id, _) in genesis.voters.iter().filter(|(id, _)| *id != own) {
                self.send(*id, PeerMessage::Genesis(genesis.clone()));
            }
            if let Some(group) = self.raft.group_mut() {
                group.campaign();
            }
        }
        self.out.emit_event(ConsensusEvent::Founded);
        self.out.push(Output::Changed);
    }

    /// Completes joining after the arbiter's first message has arrived.
    pub(super) fn joined(&mut self, from: RaftId) {
        let status = self.gossip.greeting_of(from).map(|g| g.standing.clone());
        let Some(status) = status else { return };
        let Some(cluster_id) = status.cluster_id else { return };
        self.out.emit_event(ConsensusEvent::Joined);
        self.joining.admitted();
        self.enter(cluster_id, status.cluster_epoch, MemoryLog::default());
    }

    fn enter(&mut self, cluster_id: String, cluster_epoch: u64, log: MemoryLog) {
        self.joining.enter(&mut self.out, cluster_id, cluster_epoch);
        self.raft.enter(Group::new(self.own.id, log, 0, self.own.seed));
    }

    /// Restores the state from the Raft log after a restart.
    pub(super) fn restore(&mut self, log: MemoryLog) {
        if let Err(unknown) = self.agreed.restore(&log) {
            self.halt(unknown.message());
        }
        self.state_changed(false);
        let applied = log.snapshot.get_metadata().index;
        self.joining.restore();
        self.raft.enter(Group::new(self.own.id, log, applied, self.own.seed));
    }
}
