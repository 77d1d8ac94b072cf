//! Dispatches each input to the components that handle it, then runs any work that has become due.
use raft::eraftpb::{Message, MessageType};

use super::context::Context;
use super::context::STUCK_MS_MIN;
use super::election::ending::with_record;
use super::event::ConsensusEvent;
use super::io::{Input, Output, Step};
use super::lease::{Ack, Renewal};
use super::membership::admission::handle_join_request;
use super::membership::self_requests::must_ask_to_leave;
use super::message::{Greeting, PeerMessage};
use super::raft::encoding::{Proposal, encode};
use super::raft::entry::Admission;
use super::raft::reverted;
use super::raft::unknown_entry::Unknown;
use super::{Consensus, context_of};
use crate::cluster::facts::candidacy::Candidacy;
use crate::cluster::facts::{Derived, Facts};
use crate::cluster::failover::bounds::lower_bound::is_replaced;
use crate::cluster::failover::bounds::saved::SavedBounds;
use crate::cluster::state::Member;
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::{Millis, RaftId};
use crate::problem::{Problem, problem};
use crate::shared::Shared;

impl Consensus {
    /// Applies `raft.require_all_partners`. Call this before the first input.
    pub fn require_all_partners(&mut self) {
        self.joining.require_all_partners();
    }

    /// Adopts the WAL positions that an earlier daemon has saved, unless they are of another Raft
    /// cluster. They then only explain the loss. Call this before the first input.
    pub fn restore_bounds(&mut self, saved: SavedBounds) {
        if self.founding_record().cluster_id.as_ref() == Some(&saved.cluster_id) {
            if let Some(config_version) = saved.promotion_hold {
                self.hold.hold(config_version);
            }
            self.saved = saved;
        } else {
            self.evidence.seen.record_given_up(saved.position);
        }
    }

    /// Returns true if the node has halted, and must never start again with its present state.
    pub fn has_forked_log(&self) -> bool {
        self.has_forked_log
    }

    /// Returns true if the entry at `index` was committed while this node was absent.
    pub fn has_missed(&self, index: u64) -> bool {
        self.agreed.missed.contains(index)
    }

    /// Handles one input. The resulting outputs are returned in order by [`Step::persist`].
    pub fn handle(&mut self, now: Millis, input: Input) -> Step {
        self.clock.now = self.clock.now.max(now);
        self.agreed.missed.record_input(self.clock.now);
        let has_quorum = self.raft.has_quorum(self.clock.now, self.ttl_ms());
        self.continuity.update(self.agreed.cluster(), has_quorum);
        if !self.out.is_halted() {
            self.dispatch(input);
            self.settle();
        }
        self.out.take()
    }

    fn dispatch(&mut self, input: Input) {
        match input {
            Input::Tick => self.tick(),
            Input::Greeted(greeting) => self.greeting_received(greeting),
            Input::Gone { id } => self.peer_disconnected(id),
            Input::Refused { addr, reason } => self.joining.refused_at(addr, reason),
            Input::LeftBehind { addr, member, reason } => self.superseded(&addr, member, &reason),
            Input::Copied { reason } => self.duplicate_detected(&reason),
            Input::Raft { from, message } => self.raft_message(from, *message),
            Input::Peer { from, message } => self.peer_message(from, message),
            Input::Persisted { number } => self.persisted(number),
            Input::Local(facts) => self.local(*facts),
            Input::Propose { ticket, command } => self.propose(ticket, command),
            Input::AskMember { id } => self.send(id, PeerMessage::Ask { round: self.clock.now }),
            Input::GiveUpVote { ticket } => self.give_up_vote(ticket),
            Input::MoveArbiter { to } => self.move_arbiter(to),
            Input::MemberMoved { id, addr } => {
                self.targets.record_move(self.agreed.cluster(), id, addr);
            }
        }
    }

    fn tick(&mut self) {
        let ctx = context_of!(self);
        self.raft.tick(&ctx);
        if self.holder.expire_promise(ctx.now) {
            self.joining.promise_ended(&mut self.out);
        }
        self.check_links();
    }

    fn greeting_received(&mut self, greeting: Greeting) {
        let ctx = context_of!(self);
        if greeting.id == ctx.own.id {
            return;
        }
        self.joining.greeting_received(&greeting);
        self.joining.resend_genesis(&mut self.out, &greeting);
        let is_holder = ctx.lease_is(greeting.id, ctx.cluster.epoch);
        self.gossip.on_handshake(&ctx, &mut self.out, greeting);
        if let Some(group) = self.raft.group_mut().filter(|_| is_holder) {
            group.announce_leader();
        }
    }

    fn peer_disconnected(&mut self, id: RaftId) {
        self.joining.peer_disconnected(id);
        self.gossip.on_disconnect(self.clock.now, id);
        if let Some(group) = self.raft.group_mut() {
            group.unreachable(id);
        }
        self.out.push(Output::Changed);
    }

    fn local(&mut self, mut facts: Facts) {
        if !facts.leaving {
            self.requests.stay();
        }
        facts.derived = self.derive(&facts);
        facts.remarks.extend(self.requests.refusal());
        let sort_order = self.cluster().sort_order_notice(&facts);
        facts.remarks.extend(sort_order);
        // The leader must learn of a stop before PostgreSQL stops, to replace a synchronous standby.
        let is_leaving = facts.leaving || self.requests.is_leaving();
        let own = self.gossip.describe(&context_of!(self), facts, is_leaving);
        self.receive(own);
        self.gossip.send_own(&context_of!(self), &mut self.out);
    }

    /// Returns the consensus's part of the report in which the driver has `observed` the rest.
    fn derive(&mut self, observed: &Facts) -> Derived {
        let ctx = context_of!(self);
        let (now, ttl_ms, cluster) = (ctx.now, ctx.ttl_ms(), ctx.cluster);
        let (seen, stuck_since) = (&self.evidence.seen, self.raft.stuck_since());
        let lacks_quorum = now >= self.raft.quorum_at().max(self.gossip.started_at) + ttl_ms;
        let candidacy = self.raft.group().filter(|_| lacks_quorum).map(|group| {
            let (index, term) = group.log().last();
            Candidacy { voters: group.voters().to_vec(), log_end: (term, index) }
        });
        let mut points = seen.handover().into_iter().chain(self.saved.handover);
        let voters = self.raft.voters();
        Derived {
            last_leader: seen.last_leader(cluster),
            lacks_quorum,
            unheard: self.silence.unheard().into(),
            candidacy,
            raft_log_hangs: stuck_since.is_some_and(|at| now >= at + ttl_ms.max(STUCK_MS_MIN)),
            has_outdated_record: self.requests.has_outdated_record(),
            awaits_leader: self.continuity.report(&ctx, &self.gossip, voters, observed),
            // An arbiter that has restarted needs these WAL positions.
            saved_position: self.saved.position.clone(),
            handover: points.find(|it| it.applies_to(cluster, &cluster.timelines)),
            unreserved_timeline: seen.unreserved_timeline(cluster),
            promotion_hold: self.hold.report(cluster, observed),
        }
    }

    fn receive(&mut self, facts: Shared<Facts>) {
        let ctx = context_of!(self);
        if self.raft.group().is_some_and(|group| reverted::is_reported(group, ctx.cluster, &facts))
        {
            return self.halt_reverted();
        }
        if self.gossip.is_newer(&ctx, &facts) && !self.gossip.is_misnamed(&ctx, &facts) {
            self.evidence.seen.observe(&ctx, &facts);
            self.saved.position.take_if(|saved| is_replaced(saved, ctx.cluster, &facts));
            self.continuity.observe(&facts);
            if ctx.cluster.members.contains_key(&facts.raft_id) {
                self.hold.observe(ctx.cluster, &facts);
            }
            self.gossip.receive(&ctx, &mut self.out, facts);
        }
    }

    fn persisted(&mut self, number: u64) {
        let messages = self.raft.persisted(number);
        self.send_all(messages);
    }

    fn propose(&mut self, ticket: u64, command: Command) {
        let ctx = context_of!(self);
        let mut command = with_record(&ctx, &self.evidence.seen, command);
        let own = self.gossip.facts_of(self.own.id);
        ctx.cluster.add_first_defaults(&mut command, ctx.voters_max(), own);
        ctx.cluster.add_tls_decision(&mut command, |id| self.gossip.facts_of(id));
        if let Some(epoch) = self.holder.relinquish(command.without_record()) {
            self.joining.relinquished(&mut self.out, epoch);
        }
        let release = self.holder.track_release(&context_of!(self), command.without_record());
        self.release = release.or(self.release.take());
        if let Err(why) = self.agreed.cluster().check_size(&command) {
            let outcome = Ok(Outcome::Refused(why));
            return self.out.push(Output::Receipt { ticket, outcome });
        }
        if let Err(why) = self.agreed.cluster().check_command_supported(&command) {
            // A node without the log does not know the members yet, so the proposal is retried.
            let is_final = self.agreed.cluster().members.contains_key(&self.own.id);
            let outcome = if is_final { Ok(Outcome::Refused(why)) } else { Err(why) };
            return self.out.push(Output::Receipt { ticket, outcome });
        }
        let entry = match encode(&Proposal { origin: self.own.id, ticket, command }) {
            Ok(entry) => entry,
            Err(why) => {
                let outcome = Ok(Outcome::Refused(why));
                return self.out.push(Output::Receipt { ticket, outcome });
            }
        };
        match self.raft.propose(entry) {
            Ok(term) => self.agreed.await_outcome(ticket, term),
            Err(why) => self.out.push(Output::Receipt { ticket, outcome: Err(why.into()) }),
        }
    }

    /// Requests demotion to learner. The request is announced immediately, because an arbiter that
    /// is unaware of it would promote this node again.
    fn give_up_vote(&mut self, ticket: u64) {
        self.requests.give_up_vote(ticket);
        let own = self.gossip.set_leaving();
        self.receive(own.clone());
        self.gossip.send_to_all(&mut self.out, &PeerMessage::Facts(own));
        if !must_ask_to_leave(&context_of!(self), &self.raft) {
            self.requests.vote_given_up(&mut self.out);
        }
    }

    /// Transfers Raft leadership to `to`. If the transfer does not complete within an election
    /// timeout, raft-rs aborts it and this node remains the arbiter.
    fn move_arbiter(&mut self, to: RaftId) {
        let ctx = context_of!(self);
        if let Some(arbiter) = &mut self.arbiter {
            arbiter.membership.hand_over_to(&ctx, &mut self.raft, to);
        }
    }

    /// Handles a Raft message. A message for a node that previously used this address under another
    /// ID is dropped. As an invitation, it would keep this node out of the cluster forever.
    fn raft_message(&mut self, from: RaftId, message: Message) {
        let is_excluded = self.cluster().removed.contains(&from) || self.gossip.is_refused(from);
        if message.to != self.own.id || is_excluded {
            return;
        }
        if self.joining.is_outside() {
            self.joined(from);
        }
        let ctx = context_of!(self);
        if !self.gossip.is_known(&ctx, from) {
            if let Some(rejection) = self.gossip.unknown_partner(&ctx, from) {
                self.out.emit_event_once(ConsensusEvent::MessageRejected { rejection });
            }
            return;
        }
        let term = self.raft.group().map_or(0, |group| group.term());
        if message.term >= term
            && let Some(unknown) = Unknown::in_snapshot(&message)
        {
            return self.halt(unknown.message());
        }
        if !ctx.role.is_inside {
            return;
        }
        if self.raft.group().is_some_and(|group| reverted::is_proven_by(group, &message)) {
            return self.halt_reverted();
        }
        self.gossip.record_response(ctx.now, from);
        // Any other message, such as a vote request, proves only one direction of the link.
        let responses = [MessageType::MsgHeartbeatResponse, MessageType::MsgAppendResponse];
        if let Some(arbiter) = &mut self.arbiter
            && responses.contains(&message.get_msg_type())
        {
            arbiter.membership.reach.record_response(ctx.now, from);
        }
        let now = ctx.now;
        self.agreed.missed.observe(now, &message);
        if let Err(rejection) = self.raft.step(now, from, message) {
            self.out.emit_event_once(ConsensusEvent::MessageRejected { rejection });
        }
    }

    /// Halts a node whose state has gone back. A lease that it has granted to itself is void.
    fn halt_reverted(&mut self) {
        self.has_forked_log = self.raft.group().is_some_and(reverted::decides_alone);
        if self.has_forked_log {
            self.holder.end_writes(&context_of!(self), &mut self.out);
        }
        self.halt(reverted::STATE_WENT_BACK.to_owned());
    }

    /// Handles a report that another cluster has superseded this one, so that they do not both run.
    ///
    /// A recovered member authenticates the report with its key. A restored member uses the key of
    /// its snapshot, which a member has signed. If that member is no longer known, the report is
    /// accepted only from the address of a member or partner. It then does not halt a node that is
    /// in service, because any process that knows the password could send it from that address.
    fn superseded(&mut self, addr: &str, member: Option<RaftId>, reason: &Problem) {
        let ctx = context_of!(self);
        let member = member.and_then(|id| ctx.cluster.members.get(&id));
        let is_authenticated = member.is_some_and(|member| member.key.is_some());
        let mut members = ctx.cluster.members.values().map(|member| &member.raft_addr);
        let is_known_addr =
            members.any(|at| at == addr) || ctx.own.partners.iter().any(|at| at == addr);
        let applies = ctx.role.is_inside && (is_authenticated || is_known_addr);
        if !applies {
            return;
        }
        if is_authenticated {
            self.holder.end_writes(&context_of!(self), &mut self.out);
        }
        if is_authenticated || !self.is_in_service() {
            return self.halt(reason.to_string());
        }
        let rejection = problem!(
            "the node at {addr} reports that its cluster has superseded this one, but it has no \
             member key; the report is ignored while this cluster has a majority; if the cluster \
             was restored from a snapshot, stop the remaining old nodes; otherwise someone who \
             knows raft.password is responding at that address, so change the password"
        );
        self.out.emit_event_once(ConsensusEvent::MessageRejected { rejection });
    }

    /// Handles the discovery of another node with this node's ID. Two such nodes would vote twice
    /// and renew the same lease, so both could become primary. Only the node at the address
    /// recorded in the Raft log continues.
    fn duplicate_detected(&mut self, reason: &Problem) {
        let ctx = context_of!(self);
        let known = ctx.cluster.members.get(&ctx.own.id);
        if known.is_some_and(|member| member.raft_addr != ctx.own.member.raft_addr) {
            self.halt(reason.to_string());
        }
    }

    /// Returns true if this node holds a live lease, can reach a majority, or has an active
    /// failsafe promise to a leader without a majority.
    fn is_in_service(&self) -> bool {
        let now = self.clock.now;
        let has_quorum = self.raft.has_quorum(now, self.ttl_ms());
        has_quorum || self.holder.is_live(now) || self.joining.record().promise.is_some()
    }

    fn peer_message(&mut self, from: RaftId, message: PeerMessage) {
        if !self.gossip.may_send(&context_of!(self), from, &message) {
            return;
        }
        if let PeerMessage::Facts(report) = &message
            && report.raft_id == from
        {
            self.gossip.check_release(&mut self.out, report);
        }
        if !self.gossip.is_refused(from) {
            self.dispatch_peer_message(from, message);
        }
    }

    fn dispatch_peer_message(&mut self, from: RaftId, message: PeerMessage) {
        match message {
            PeerMessage::Facts(facts) if facts.raft_id == from => self.receive(facts),
            PeerMessage::Facts(_) => {}
            PeerMessage::Renew { epoch, serial, nonce } => {
                self.renewal(from, Renewal { epoch, serial, nonce });
            }
            PeerMessage::RenewAck { epoch, serial, applied, nonce, ttl_ms } => {
                // Only an acknowledgment from the Raft leader of the current term is accepted.
                if self.raft.group().is_some_and(|group| group.leader() == from) {
                    let renewal = Renewal { epoch, serial, nonce };
                    self.renewal_acknowledged(&Ack { renewal, applied, ttl_ms });
                }
            }
            PeerMessage::Promise { epoch, serial, nonce, ttl_ms } => {
                self.promise_requested(from, Renewal { epoch, serial, nonce }, ttl_ms);
            }
            PeerMessage::Promised { epoch, serial, nonce, ttl_ms } => {
                let (ctx, renewal) = (context_of!(self), Renewal { epoch, serial, nonce });
                self.holder.promise_received(&ctx, &mut self.out, from, renewal, ttl_ms);
            }
            PeerMessage::Book(book) => {
                if self.gossip.store_book(from, book) {
                    self.targets.book_changed();
                }
            }
            PeerMessage::Link(message) => self.link_message(from, message),
            PeerMessage::Ask { round } => {
                self.gossip.on_facts_request(&mut self.out, Some(from), round)
            }
            PeerMessage::Join { id, member, key, token } => {
                let ctx = context_of!(self);
                let (raft, gossip) = (&mut self.raft, &mut self.gossip);
                let admission = Admission { member: Member { key, ..*member }, token };
                handle_join_request(&ctx, raft, gossip, &mut self.out, (id, admission));
            }
            PeerMessage::JoinRefused { reason, is_running: true } if self.joining.is_outside() => {
                let name = &self.own.member.name;
                let prefix = "Can't start; there is already a node named";
                self.out.halt(format!("{prefix} '{name}' running ({reason})"));
            }
            PeerMessage::JoinRefused { reason, .. } => {
                self.joining.refused(&mut self.out, reason);
            }
            PeerMessage::Leave { id } if id == from => self.handle_leave_request(id),
            PeerMessage::Leave { .. } => {}
            founding @ (PeerMessage::FoundingVoteRequest { .. }
            | PeerMessage::FoundingVote { .. }
            | PeerMessage::VotedForAnother { .. }
            | PeerMessage::Genesis(_)) => self.handle_founding_message(from, founding),
        }
    }

    pub(super) fn send(&mut self, to: RaftId, message: PeerMessage) {
        self.gossip.send(&context_of!(self), &mut self.out, to, message);
    }

    pub(super) fn send_all(&mut self, messages: Vec<Message>) {
        let ctx = context_of!(self);
        for message in messages {
            if let Some(addr) = self.gossip.addr_of(&ctx, message.to) {
                self.out.push(Output::SendRaft { addr, message: Box::new(message) });
            }
        }
    }
}

#[cfg(test)]
mod tests;
