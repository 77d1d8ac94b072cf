//! Tracks the soft state about other nodes that is kept outside the Raft log: handshakes, facts,
//! and the time of each node's last response.
//!
//! This state is lost on restart. Every node resends its facts in each HA loop iteration and to
//! each peer that connects. The arbiter collects the data for a failover separately.
use std::collections::BTreeMap;

use super::old_peers::OldPeers;
use crate::cluster::facts::{DataDirectory, Facts};
use crate::cluster::failover::service::Downtime;
use crate::cluster::state::{CopyId, Member};
use crate::cluster::{Millis, RaftId};
use crate::consensus::context::Context;
use crate::consensus::io::{Outbox, Output};
use crate::consensus::membership::description::name_owner;
use crate::consensus::membership::founding::Traces;
use crate::consensus::message::{Book, Greeting, PeerMessage};
use crate::postgres::guc::sync_standby_names;
use crate::postgres::wal::lsn::Lsn;
use crate::shared::Shared;
use crate::view::ReceivedFacts;

/// Time after which facts of this node with a lower serial number are accepted, on the assumption
/// that the serial numbers have restarted.
const OUTDATED_MS: Millis = 60_000;

/// The peers' handshakes, facts and address books, and the facts that this node sends to them.
pub struct Gossip {
    /// The handshakes of the connected peers.
    pub(crate) greetings: BTreeMap<RaftId, Greeting>,
    /// The time of each peer's last Raft message. A connection can outlive its peer.
    answered: BTreeMap<RaftId, Millis>,
    /// For each disconnected peer, the time of its last Raft message, if any, and the time of the
    /// disconnection.
    disconnected: BTreeMap<RaftId, (Option<Millis>, Millis)>,
    /// The latest facts of every member that has sent any, including this node.
    received: BTreeMap<RaftId, ReceivedFacts>,
    /// The time since which this daemon has been able to receive facts.
    pub(crate) started_at: Millis,
    /// The latest facts of this node, as sent to its peers.
    own: Shared<Facts>,
    /// The outage of the local PostgreSQL, if any.
    downtime: Downtime,
    /// The arbiter that requested current facts, and the number of its round.
    asked_by: Option<(RaftId, u64)>,
    /// The address books that members have sent.
    pub(crate) books: BTreeMap<RaftId, Book>,
    /// Raft address of the last node whose join was rejected, which must be sent the reason.
    pub(crate) last_rejected_addr: Option<String>,
    old_peers: OldPeers,
}

impl Gossip {
    pub fn new(id: RaftId) -> Gossip {
        Gossip {
            greetings: BTreeMap::new(),
            answered: BTreeMap::new(),
            disconnected: BTreeMap::new(),
            received: BTreeMap::new(),
            started_at: 0,
            own: Facts { raft_id: id, ..Facts::default() }.into(),
            downtime: Downtime::default(),
            asked_by: None,
            books: BTreeMap::new(),
            last_rejected_addr: None,
            old_peers: OldPeers::default(),
        }
    }

    /// Returns the latest facts of every member that has sent any, including this node.
    pub fn received(&self) -> &BTreeMap<RaftId, ReceivedFacts> {
        &self.received
    }

    pub fn facts_of(&self, id: RaftId) -> Option<&Facts> {
        self.received.get(&id).map(|received| &*received.facts)
    }

    pub fn greeting_of(&self, id: RaftId) -> Option<&Greeting> {
        self.greetings.get(&id)
    }

    pub(crate) fn connected(&self) -> impl Iterator<Item = RaftId> {
        self.greetings.keys().copied()
    }

    pub fn is_connected(&self, id: RaftId) -> bool {
        self.greetings.contains_key(&id)
    }

    pub fn is_reachable(&self, ctx: &Context, id: RaftId) -> bool {
        id == ctx.own.id || self.is_connected(id)
    }

    /// Returns true if the node is connected and has recently sent a Raft message. A connection can
    /// stay open long after the remote host has failed.
    pub fn is_responsive(&self, ctx: &Context, id: RaftId) -> bool {
        let is_recent_response = |at: &Millis| ctx.now <= at + ctx.response_timeout_ms();
        id == ctx.own.id
            || self.is_reachable(ctx, id) && self.answered.get(&id).is_some_and(is_recent_response)
    }

    /// Returns true if the node's last Raft message arrived after `since`.
    pub fn has_answered_since(&self, id: RaftId, since: Millis) -> bool {
        self.answered.get(&id) > Some(&since)
    }

    /// Returns the latest facts of a connected member, unless they have expired.
    pub fn recent(&self, ctx: &Context, id: RaftId) -> Option<&Facts> {
        let received = self.received.get(&id).filter(|h| h.is_current(ctx.now, ctx.ttl_ms()))?;
        self.is_reachable(ctx, id).then_some(&received.facts)
    }

    /// Returns true if the node is about to stop or has asked to give up its vote.
    pub fn is_leaving(&self, id: RaftId) -> bool {
        self.facts_of(id).is_some_and(|facts| facts.leaving)
    }

    /// Returns the newest timeline that any member reports or that its data directory was last seen
    /// on, or 0 if none is known. A manually promoted server may have exited before it was polled.
    pub fn newest_timeline(&self, ctx: &Context) -> u32 {
        let of_files = |data: &DataDirectory| match data {
            DataDirectory::Present { system_identifier, timeline, .. }
                if ctx.cluster.system_identifier() == Some(system_identifier.as_str()) =>
            {
                *timeline
            }
            _ => 0,
        };
        let answered = |h: &ReceivedFacts| h.facts.sql.as_ref().map_or(0, |sql| sql.timeline);
        let on = |h: &ReceivedFacts| answered(h).max(of_files(&h.facts.data));
        self.received.values().map(on).max().unwrap_or(0)
    }

    /// Returns true if the node runs a release that is too old.
    pub(crate) fn is_refused(&self, id: RaftId) -> bool {
        self.old_peers.refusal(id).is_some()
    }

    /// Checks the release that a peer's report names. A refused peer is sent the reason, which
    /// every release logs once.
    pub(crate) fn check_release(&mut self, out: &mut Outbox, report: &Facts) {
        self.old_peers.observe(out, report);
        let id = report.raft_id;
        if let Some((why, peer)) = self.old_peers.refusal(id).zip(self.greetings.get(&id)) {
            let reason = why.to_string();
            out.send(&peer.addr, PeerMessage::JoinRefused { reason, is_running: false });
        }
    }

    /// Returns the address for messages to a node, or `None` if it is unknown or refused.
    pub fn addr_of(&self, ctx: &Context, id: RaftId) -> Option<String> {
        if self.is_refused(id) {
            return None;
        }
        let on_handshake = self.greetings.get(&id).map(|g| g.addr.clone());
        on_handshake.or_else(|| ctx.cluster.members.get(&id).map(|m| m.raft_addr.clone()))
    }

    /// Returns the evidence of an earlier cluster in the data of this node and its connected peers.
    pub fn traces(&self, ctx: &Context) -> Traces {
        let peers = self.greetings.values().map(|peer| (peer.id, &peer.name));
        let all: Vec<_> =
            std::iter::once((ctx.own.id, &ctx.own.member.name)).chain(peers).collect();
        let facts = |id: RaftId| match id == ctx.own.id {
            true => Some(&*self.own).filter(|own| own.serial > 0),
            false => self.facts_of(id),
        };
        if let Some((_, name)) = all.iter().find(|(id, _)| facts(*id).is_some_and(|f| f.copy != 0))
        {
            return Traces::Managed(name.to_string());
        }
        let unknown = |id: RaftId| {
            // A witness has no data.
            facts(id).is_none_or(|f| f.has_postgres && f.data == DataDirectory::Unknown)
        };
        if let Some((_, name)) = all.iter().find(|(id, _)| unknown(*id)) {
            return Traces::Unknown(name.to_string());
        }
        let runs =
            |f: &Facts| f.postmaster_alive && matches!(f.data, DataDirectory::Present { .. });
        match all.iter().filter_map(|(id, _)| facts(*id)).any(runs) {
            true => Traces::Adoptable,
            false => Traces::None,
        }
    }

    pub fn send(&self, ctx: &Context, out: &mut Outbox, to: RaftId, message: PeerMessage) {
        if let Some(addr) = self.addr_of(ctx, to) {
            out.push(Output::SendPeer { addr, message });
        }
    }

    pub fn send_to_all(&self, out: &mut Outbox, message: &PeerMessage) {
        let peers = self.greetings.values().filter(|peer| !self.is_refused(peer.id));
        peers.for_each(|peer| out.send(&peer.addr, message.clone()));
    }

    /// Handles a peer that connected or changed its handshake, and therefore needs this node's
    /// facts and address book.
    pub fn on_handshake(&mut self, ctx: &Context, out: &mut Outbox, greeting: Greeting) {
        if self.own.serial > 0 {
            out.send(&greeting.addr, PeerMessage::Facts(self.own.clone()));
        }
        if ctx.role.is_inside {
            out.send(&greeting.addr, PeerMessage::Book(Gossip::book(ctx)));
        }
        self.disconnected.remove(&greeting.id);
        self.greetings.retain(|id, old| old.addr != greeting.addr || *id == greeting.id);
        self.greetings.insert(greeting.id, greeting);
        out.push(Output::Changed);
    }

    pub fn on_disconnect(&mut self, now: Millis, id: RaftId) {
        self.greetings.remove(&id);
        let answered = self.answered.remove(&id);
        self.disconnected.entry(id).or_insert((answered, now));
    }

    /// Returns the time of the node's last Raft message or facts.
    pub fn last_message_at(&self, id: RaftId) -> Option<Millis> {
        let disconnected = self.disconnected.get(&id).and_then(|(answered, _)| *answered);
        let facts = self.received.get(&id).map(|report| report.heard_at);
        self.answered.get(&id).copied().max(disconnected).max(facts)
    }

    /// Returns the time at which a disconnected node's last connection closed.
    pub fn disconnected_at(&self, id: RaftId) -> Option<Millis> {
        self.disconnected.get(&id).map(|(_, at)| *at)
    }

    /// Records that a Raft message from `from` has arrived.
    pub fn record_response(&mut self, now: Millis, from: RaftId) {
        self.answered.insert(from, now);
    }

    /// Returns true if the facts are not older than the known facts, or come from another node,
    /// which orders its facts itself.
    pub fn is_newer(&self, ctx: &Context, facts: &Facts) -> bool {
        let known = self.received.get(&facts.raft_id);
        let older = known.is_some_and(|k| k.facts.serial > facts.serial && facts.serial != 0);
        let is_recent = known.is_some_and(|k| ctx.now < k.heard_at + OUTDATED_MS);
        !(older && is_recent && facts.raft_id == ctx.own.id)
    }

    /// Returns true if another node reports under a member's name. Reports are looked up by name,
    /// so such a report would replace that member's. A node that is not a member may use the name
    /// of a disconnected member, which it is about to replace.
    pub(crate) fn is_misnamed(&self, ctx: &Context, facts: &Facts) -> bool {
        let (id, members) = (facts.raft_id, &ctx.cluster.members);
        let is_running = |(other, member): (&RaftId, &Member)| {
            member.name == facts.name && self.is_reachable(ctx, *other)
        };
        id != ctx.own.id
            && match members.contains_key(&id) {
                true => name_owner(ctx.cluster, id, &facts.name).is_some(),
                false => members.iter().any(is_running),
            }
    }

    pub fn receive(&mut self, ctx: &Context, out: &mut Outbox, facts: Shared<Facts>) {
        // A node that has lost its state directory returns with a new ID, which makes the facts
        // under its old ID obsolete.
        let (alive, greetings) = ([facts.raft_id, ctx.own.id], &self.greetings);
        let is_over = |other: &RaftId| !alive.contains(other) && !greetings.contains_key(other);
        self.received.retain(|other, old| old.facts.name != facts.name || !is_over(other));
        self.received.insert(facts.raft_id, ReceivedFacts { facts, heard_at: ctx.now });
        out.push(Output::Changed);
    }

    /// Stores the latest facts about this node, and returns them completed as they will be sent.
    pub fn describe(&mut self, ctx: &Context, mut own: Facts, leaving: bool) -> Shared<Facts> {
        let waits = self.waits(&own);
        self.downtime.observe(ctx.now, ctx.ttl_ms(), &own, ctx.cluster.only_follows(ctx.dynamic));
        (own.raft_id, own.leaving) = (ctx.own.id, leaving);
        let refusals = self.connected().filter_map(|id| self.old_peers.refusal(id));
        own.remarks.extend(refusals.map(ToString::to_string));
        if let (Some(sql), Some(waits)) = (&mut own.sql, waits) {
            (sql.waits_since, sql.waits_for) = waits;
        }
        self.own = own.into();
        self.own.clone()
    }

    /// Returns true if the local PostgreSQL has been down for longer than `at_most` ms.
    pub fn is_down(&self, now: Millis, at_most: Millis) -> bool {
        self.downtime.exceeds(now, at_most)
    }

    /// Returns the LSN since which this primary has waited for its named synchronous standbys, and
    /// their copy IDs. The LSN is reset when a standby's copy changes, because the earlier wait
    /// proves nothing about the new copy.
    fn waits(&self, now: &Facts) -> Option<(Lsn, BTreeMap<String, CopyId>)> {
        let sql = now.sql.as_ref().filter(|sql| !sql.in_recovery)?;
        let (_, named) =
            sync_standby_names::read(&sql.synchronous_standby_names).unwrap_or_default();
        let facts = self.received.values().map(|received| &*received.facts);
        let named = facts.filter(|facts| named.contains(&facts.name));
        let copies: BTreeMap<String, CopyId> =
            named.map(|facts| (facts.name.clone(), facts.copy)).collect();
        let same = self.own.sql.as_ref().filter(|old| {
            !old.in_recovery
                && old.synchronous_standby_names == sql.synchronous_standby_names
                && old.postmaster_start_time == sql.postmaster_start_time
                && old.waits_for == copies
        });
        Some((same.map_or(sql.flush_lsn, |old| old.waits_since), copies))
    }

    /// Sends this node's facts to the arbiter if it requested this round, or else to all peers.
    pub fn send_own(&mut self, ctx: &Context, out: &mut Outbox) {
        let message = PeerMessage::Facts(self.own.clone());
        match self.asked_by.filter(|(_, round)| self.own.round == *round) {
            Some((arbiter, _)) => {
                self.asked_by = None;
                self.send(ctx, out, arbiter, message);
            }
            None => self.send_to_all(out, &message),
        }
    }

    /// Marks this node as about to stop, and returns the facts that it sends from now on.
    pub fn set_leaving(&mut self) -> Shared<Facts> {
        self.own.leaving = true;
        self.own.clone()
    }

    /// Records that a member has asked to leave. It does not regain its vote until its next daemon
    /// run sends facts.
    pub fn mark_leaving(&mut self, id: RaftId) {
        if let Some(received) = self.received.get_mut(&id) {
            received.facts.leaving = true;
        }
    }

    /// Handles the arbiter's request for current facts, which are then sent only to the arbiter.
    pub fn on_facts_request(&mut self, out: &mut Outbox, from: Option<RaftId>, round: u64) {
        self.asked_by = from.map(|from| (from, round));
        out.push(Output::AskFresh { round });
    }

    pub fn forget(&mut self, id: RaftId) {
        self.disconnected.remove(&id);
        self.received.remove(&id);
        self.old_peers.forget(id);
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod waiting_tests;
