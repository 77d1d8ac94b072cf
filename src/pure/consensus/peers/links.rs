//! Sends and handles link probe messages on behalf of `reach` and `relayed`.
use crate::cluster::RaftId;
use crate::consensus::context::Context;
use crate::consensus::io::Output;
use crate::consensus::membership::votes::{should_leave_site, should_yield_to};
use crate::consensus::message::{LinkMessage, PeerMessage};
use crate::consensus::{Consensus, context_of};

impl Consensus {
    /// Sends the arbiter's probe, or a follower's requests for reports, when they are due.
    pub(crate) fn check_links(&mut self) {
        let ctx = context_of!(self);
        if let Some(arbiter) = &mut self.arbiter {
            let seeks_successor = self.holder.is_live(ctx.now) && self.raft.voters().len() > 2
                || should_leave_site(&ctx, self.raft.voters(), &self.gossip)
                || self.raft.voters().iter().any(|id| should_yield_to(&ctx, &self.gossip, *id));
            if arbiter.membership.reach.start_probe(&ctx, seeks_successor) {
                let probe = (arbiter.lease.term(), ctx.now);
                self.send_to_members(&LinkMessage::Probe(probe));
            }
            return;
        }
        let arbiter = ctx.role.arbiter;
        for member in self.relayed.due_requests(&ctx, &self.gossip) {
            self.send(arbiter, PeerMessage::Link(LinkMessage::ReportRequest(member)));
        }
    }

    pub(crate) fn link_message(&mut self, from: RaftId, message: LinkMessage) {
        let ctx = context_of!(self);
        let arbiter_id = ctx.role.arbiter;
        match (message, &mut self.arbiter) {
            _ if !ctx.role.is_inside => {}
            (LinkMessage::Probe(probe), _) => {
                self.send(from, PeerMessage::Link(LinkMessage::Pong(probe)));
                if from == arbiter_id && self.raft.voters().contains(&self.own.id) {
                    self.send_to_members(&LinkMessage::Ping(probe));
                }
            }
            (LinkMessage::Ping(probe), _) => {
                self.send(from, PeerMessage::Link(LinkMessage::Pong(probe)));
            }
            (LinkMessage::Pong(_), Some(arbiter)) => {
                arbiter.membership.reach.record_response(ctx.now, from);
            }
            (LinkMessage::Pong(probe), None) if ctx.cluster.members.contains_key(&arbiter_id) => {
                self.send(arbiter_id, PeerMessage::Link(LinkMessage::Reached(probe, from)));
            }
            (LinkMessage::Reached(probe, member), Some(arbiter))
                if probe.0 == arbiter.lease.term() =>
            {
                arbiter.membership.reach.record_reached(&ctx, probe, from, member);
            }
            (LinkMessage::ReportRequest(member), Some(_)) => self.relay_report(from, member),
            (LinkMessage::Report(facts), None) if from == arbiter_id => {
                let is_new = self.relayed.receive(&ctx, &self.gossip, facts);
                if is_new {
                    self.out.push(Output::Changed);
                }
            }
            _ => {}
        }
    }

    fn relay_report(&mut self, to: RaftId, member: RaftId) {
        let ctx = context_of!(self);
        let is_alive =
            self.gossip.is_responsive(&ctx, member) && self.gossip.recent(&ctx, member).is_some();
        if let Some(report) = self.gossip.received().get(&member).filter(|_| is_alive) {
            let message = LinkMessage::Report(report.facts.clone());
            self.send(to, PeerMessage::Link(message));
        }
    }

    /// Sends to every other member except the arbiter.
    fn send_to_members(&mut self, message: &LinkMessage) {
        let ctx = context_of!(self);
        for id in ctx.cluster.members.keys().copied() {
            if id != ctx.own.id && id != ctx.role.arbiter {
                self.gossip.send(&ctx, &mut self.out, id, PeerMessage::Link(message.clone()));
            }
        }
    }
}
