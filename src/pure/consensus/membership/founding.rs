//! Forms a new Raft cluster. Exactly one founder is chosen, by votes that each node casts only
//! once.
//!
//! Every new node knows the configured addresses, which are its address and those of its partners.
//! The node with the lowest address among the reachable nodes requests the votes of the other
//! nodes. A vote is made durable before it is sent and goes to only one founder, so two founders
//! can never both have the votes of a majority of the configured nodes (promise P3). The founder
//! then durably records the initial voters and sends them the result. A node that was down joins
//! later as a learner.
//!
//! A vote can move in two cases. Both are safe because only the founder counts the votes for
//! itself. First, a node withdraws its vote for *itself* in favor of a lower address. Second, a
//! vote becomes obsolete if its founder has voted for another node, or has disappeared while a node
//! responds at every configured address.
//!
//! A partner may be configured here under a different address than in its file, such as its IP
//! address. The node that responds at the configured address is the partner. Addresses are ordered
//! by the value in each node's file.
mod obstacle;
mod vote;

use std::collections::BTreeMap;

pub use super::founding_record::FoundingRecord;
use crate::cluster::state::Member;
use crate::cluster::{Millis, RaftId};
use crate::consensus::io::Options;
pub use crate::consensus::message::HeardOf;
use crate::consensus::message::{Genesis, Greeting, PeerMessage};
use crate::problem::Problem;

/// Time for which a founder that has a majority waits for the remaining configured nodes.
pub const GRACE_MS: Millis = 3000;
/// Retry interval for an unanswered request.
const RETRY_MS: Millis = 500;
/// Number of consecutive join requests to one member before the next member is tried.
const JOIN_REQUESTS_PER_MEMBER: usize = 20;

/// Evidence of an earlier cluster in the data directories of the nodes that would form a new one.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Traces {
    /// No node has data that Surus has managed.
    #[default]
    None,
    /// As with `None`, but a server is running. The new cluster adopts it and so is not empty.
    Adoptable,
    /// The contents of the named node's data directory are not known yet.
    Unknown(String),
    /// Surus has managed the named node's data, so a cluster existed before.
    Managed(String),
}

/// An action in forming a cluster. Actions are executed in order, after the records are durable.
#[derive(Clone, Debug, PartialEq)]
pub enum FoundingOutput {
    Persist(FoundingRecord),
    Say {
        /// The peer's Raft address.
        addr: String,
        message: PeerMessage,
    },
    /// The Raft group exists and includes this node.
    Begin(Genesis),
    /// A cluster already exists, and this node must ask a member for admission.
    JoinAt {
        /// The member's Raft address.
        addr: String,
        /// ID of the existing cluster.
        cluster_id: String,
    },
}

pub struct Founding {
    own: RaftId,
    member: Member,
    /// All configured addresses, including this node's, sorted.
    configured: Vec<String>,
    /// True if a majority of the configured nodes is not sufficient to form the cluster.
    pub(super) requires_all: bool,
    founding_record: FoundingRecord,
    peers: BTreeMap<RaftId, Greeting>,
    /// A configured partner address that leads another node to this node.
    shared: Option<String>,
    /// Configured addresses at which a node responded but one side rejected the handshake, and no
    /// handshake has succeeded since.
    refusals: BTreeMap<String, Problem>,
    granted: BTreeMap<RaftId, Member>,
    since: Millis,
    asked_at: Option<Millis>,
    /// Number of join requests sent so far.
    join_requests: usize,
    waits: Waiting,
    /// The evidence passed to the last [`Founding::advance`].
    traces: Traces,
    /// True if an existing cluster has been discovered but is not recorded on disk yet.
    unsaved: bool,
    /// Random seed from which the cluster ID is generated.
    seed: u64,
}

/// What forming the cluster is waiting for.
struct Waiting {
    /// A description, for `dump`.
    what: String,
    /// True if only the operator can remove the obstacle.
    is_blocked: bool,
}

impl Founding {
    pub fn new(options: &Options) -> Founding {
        let mut configured = options.partners.clone();
        configured.push(options.member.raft_addr.clone());
        configured.sort();
        configured.dedup();
        Founding {
            own: options.id,
            member: options.member.clone(),
            configured,
            requires_all: false,
            founding_record: options.founding_record.clone(),
            peers: BTreeMap::new(),
            shared: None,
            refusals: BTreeMap::new(),
            granted: BTreeMap::new(),
            since: options.now,
            asked_at: None,
            join_requests: 0,
            waits: Waiting {
                what: String::from("the first contact with the partners"),
                is_blocked: false,
            },
            traces: Traces::None,
            unsaved: false,
            seed: options.seed,
        }
    }

    /// Returns a description of what this node is waiting for.
    pub fn waits_for(&self) -> &str {
        &self.waits.what
    }

    /// Returns true if only the operator can remove the obstacle.
    pub fn is_blocked(&self) -> bool {
        self.waits.is_blocked
    }

    fn own_addr(&self) -> &str {
        &self.member.raft_addr
    }

    fn majority(&self) -> usize {
        self.configured.len() / 2 + 1
    }

    pub fn on_handshake(&mut self, greeting: Greeting) {
        self.record_existing_cluster(&greeting);
        self.refusals.retain(|addr, _| !greeting.responds_at(addr));
        // A node that returns without its state has a new ID.
        self.peers.retain(|id, old| *id == greeting.id || old.addr != greeting.addr);
        let known = self.peers.insert(greeting.id, greeting);
        if known.is_none() {
            self.asked_at = None; // the new peer has not been asked yet
        }
    }

    /// Records that a peer belongs to an existing cluster, as it may be down at the next attempt.
    fn record_existing_cluster(&mut self, greeting: &Greeting) {
        let Some(cluster_id) = greeting.standing.cluster_id.clone() else { return };
        let outside =
            self.founding_record.genesis.is_none() && self.founding_record.cluster_id.is_none();
        if outside && self.founding_record.heard_of.is_none() {
            let (name, addr) = (greeting.name.clone(), greeting.raft_addr.clone());
            self.founding_record.heard_of = Some(HeardOf { cluster_id, name, addr });
            self.unsaved = true;
        }
    }

    pub fn on_disconnect(&mut self, id: RaftId) {
        self.peers.remove(&id);
    }

    /// Returns the actions that are due now. Called on every change and every tick.
    pub fn advance(&mut self, now: Millis, traces: Traces) -> Vec<FoundingOutput> {
        self.traces = traces;
        let mut outputs = Vec::new();
        if std::mem::take(&mut self.unsaved) {
            outputs.push(FoundingOutput::Persist(self.founding_record.clone()));
        }
        self.waits.is_blocked = false;
        outputs.extend(self.next(now));
        outputs
    }

    fn next(&mut self, now: Millis) -> Vec<FoundingOutput> {
        if let Some(genesis) = self.founding_record.genesis.clone() {
            return self.begin(genesis);
        }
        // Nodes that a recovery excluded may still be running, but they cannot admit this node.
        let founded = self.peers.values().filter(|p| p.standing.cluster_id.is_some());
        if let Some(found) = founded.max_by_key(|p| p.standing.cluster_epoch) {
            let member = self.next_member_to_ask(found).clone();
            return self.join(member, now);
        }
        let misnamed = self.name_collision().or_else(|| self.shared_address());
        if let Some(obstacle) = misnamed.or_else(|| self.possible_cluster()) {
            self.waits = Waiting { what: obstacle, is_blocked: true };
            return Vec::new();
        }
        if let Some(partners) = self.absent_required_partners() {
            self.waits.what = partners;
            return Vec::new();
        }
        self.release_obsolete_vote();
        if self.lowest_visible() != self.own_addr()
            && self.founding_record.voted_for != Some(self.own)
        {
            self.waits.what = format!(
                "{} to form the Raft cluster (it has the lowest address)",
                self.lowest_visible()
            );
            return Vec::new();
        }
        self.found(now)
    }

    fn begin(&mut self, genesis: Genesis) -> Vec<FoundingOutput> {
        self.waits.what = String::from("nothing: the Raft cluster has been formed");
        vec![FoundingOutput::Begin(genesis)]
    }

    /// Returns the member of `found`'s cluster to ask next. The requests rotate, because a
    /// partitioned member cannot admit a node.
    fn next_member_to_ask<'a>(&'a self, found: &'a Greeting) -> &'a Greeting {
        let of = |p: &Greeting| (p.standing.cluster_id.clone(), p.standing.cluster_epoch);
        let mut members = self.peers.values().rev().filter(|p| of(p) == of(found));
        let count = members.clone().count().max(1);
        members.nth(self.join_requests / JOIN_REQUESTS_PER_MEMBER % count).unwrap_or(found)
    }

    fn join(&mut self, at: Greeting, now: Millis) -> Vec<FoundingOutput> {
        self.waits.what = format!("{} to admit this node", at.name);
        if !self.due(now) {
            return Vec::new();
        }
        self.join_requests += 1;
        let cluster_id = at.standing.cluster_id.unwrap_or_default();
        vec![FoundingOutput::JoinAt { addr: at.addr, cluster_id }]
    }

    fn due(&mut self, now: Millis) -> bool {
        let due = self.asked_at.is_none_or(|at| now >= at + RETRY_MS);
        if due {
            self.asked_at = Some(now);
        }
        due
    }

    /// Returns the peers that respond at the configured addresses, excluding this node.
    fn configured_peers(&self) -> impl Iterator<Item = &Greeting> {
        self.peers.values().filter(|p| self.configured.iter().any(|addr| p.responds_at(addr)))
    }

    fn lowest_visible(&self) -> String {
        let peers = self.configured_peers().map(|p| p.raft_addr.clone());
        peers
            .chain([self.own_addr().to_owned()])
            .min()
            .expect("this node's address is always included")
    }

    fn found(&mut self, now: Millis) -> Vec<FoundingOutput> {
        let visible = self.configured_peers().count() + 1;
        let all = self.all_visible();
        if visible < self.majority() || (!all && now < self.since + GRACE_MS) {
            self.waits.what = match all {
                true => String::from(
                    "exactly one address per node in raft.partner_addrs: several addresses lead \
                     to the same node",
                ),
                false => format!("partners to respond: {}", self.missing()),
            };
            return Vec::new();
        }
        if let (Traces::Unknown(name), false) = (&self.traces, all) {
            self.waits.what = format!("{name} to report the contents of its data directory");
            return Vec::new();
        }
        let mut outputs = Vec::new();
        if self.founding_record.voted_for.is_none() {
            self.founding_record.voted_for = Some(self.own);
            outputs.push(FoundingOutput::Persist(self.founding_record.clone()));
        }
        if self.founding_record.voted_for != Some(self.own) {
            return Vec::new();
        }
        self.granted.insert(self.own, self.member.clone());
        if self.due(now) {
            outputs.extend(self.request_votes());
        }
        self.waits.what = String::from(
            "the votes of a majority of the configured nodes (a node that withholds its vote logs \
             the reason)",
        );
        let has_all_votes = self.granted.len() >= visible;
        let waited = now >= self.since + GRACE_MS;
        if self.granted.len() >= self.majority() && (has_all_votes || waited) {
            outputs.extend(self.conclude());
        }
        outputs
    }

    fn conclude(&mut self) -> Vec<FoundingOutput> {
        let voters: Vec<(RaftId, Member)> =
            self.granted.iter().map(|(id, member)| (*id, member.clone())).collect();
        let cluster_id = format!("{:016x}{:016x}", self.seed, self.own);
        let genesis = Genesis { cluster_id, voters };
        self.founding_record.genesis = Some(genesis.clone());
        vec![FoundingOutput::Persist(self.founding_record.clone()), FoundingOutput::Begin(genesis)]
    }
}

#[cfg(test)]
mod tests;
