//! The beginning of a cluster: exactly one founder, chosen by promises that are given once.
//!
//! Every fresh node knows the configured addresses (its own and its partners'). The one with the
//! lowest address among those it can see asks the others for a promise. A promise is durable before
//! it is answered and is given to one founder only, so two founders can never both hold promises of
//! a majority of the configured nodes (promise P3). The founder then fixes the first voters,
//! durably, and sends them the result. A node that was away joins later as a learner.
//!
//! A promise may move in two cases, both safe because only the founder itself counts promises for
//! its founding: a node takes back the promise to *itself* in favour of a lower address, and a
//! promise is void when its founder has promised another one, or is gone while all configured nodes
//! are there.
//!
//! A partner may be named otherwise here than in its own file, by its IP address for example: the node
//! that answers there is the one that is meant. The order of addresses is that of the nodes' own files.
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

/// Time for which a founder waits for configured nodes that do not answer, once it has a majority.
pub const GRACE_MS: Millis = 3000;
/// Time between two repetitions of an unanswered question.
const RETRY_MS: Millis = 500;
/// Number of times that one member is asked to let this node in, before the next has its turn.
const ASKS_IN_A_ROW: usize = 20;

/// Traces of an earlier cluster in the data directories of those that would found one.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Traces {
    /// No data that Surus ever managed.
    #[default]
    None,
    /// The content of this node's data directory is not known yet.
    Unknown(String),
    /// The data of this node was managed by Surus: there was a cluster.
    Managed(String),
}

/// A duty of the node while it founds; they are done in order, after the records are durable.
#[derive(Clone, Debug, PartialEq)]
pub enum FoundingOutput {
    Persist(FoundingRecord),
    Say {
        /// The peer's raft address.
        addr: String,
        /// The message.
        message: PeerMessage,
    },
    /// The group exists and we are in it.
    Begin(Genesis),
    /// A cluster exists already: ask this node to let us in.
    JoinAt {
        /// The member's raft address.
        addr: String,
        /// Identity of the cluster that exists.
        cluster_id: String,
    },
}

pub struct Founding {
    own: RaftId,
    member: Member,
    /// All configured addresses, our own included, sorted.
    configured: Vec<String>,
    founding_record: FoundingRecord,
    peers: BTreeMap<RaftId, Greeting>,
    /// An address of a partner, at which another node dials this one.
    shared: Option<String>,
    /// Configured addresses where a node answered that has not greeted since: one side refused the other.
    refusals: BTreeMap<String, Problem>,
    granted: BTreeMap<RaftId, Member>,
    since: Millis,
    asked_at: Option<Millis>,
    /// The number of times that members of a cluster were asked to let this node in.
    asks: usize,
    waits: Waiting,
    /// As they were at the last [`Founding::advance`].
    traces: Traces,
    /// The cluster that is known to exist is not on disk yet.
    unsaved: bool,
    /// Draws the cluster's id; arrives as a value.
    seed: u64,
}

/// The obstacle to the founding.
struct Waiting {
    /// In words, for `dump`.
    what: String,
    /// Only the operator can mend it.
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
            founding_record: options.founding_record.clone(),
            peers: BTreeMap::new(),
            shared: None,
            refusals: BTreeMap::new(),
            granted: BTreeMap::new(),
            since: options.now,
            asked_at: None,
            asks: 0,
            waits: Waiting {
                what: String::from("the first look at the partners"),
                is_blocked: false,
            },
            traces: Traces::None,
            unsaved: false,
            seed: options.seed,
        }
    }

    /// In words.
    pub fn waits_for(&self) -> &str {
        &self.waits.what
    }

    /// Only the operator can mend what is waited for.
    pub fn is_blocked(&self) -> bool {
        self.waits.is_blocked
    }

    fn own_addr(&self) -> &str {
        &self.member.raft_addr
    }

    fn majority(&self) -> usize {
        self.configured.len() / 2 + 1
    }

    pub fn greeted(&mut self, greeting: Greeting) {
        self.note_cluster(&greeting);
        self.refusals.retain(|addr, _| !greeting.answers_at(addr));
        // One that came back without its state has another id.
        self.peers.retain(|id, old| *id == greeting.id || old.addr != greeting.addr);
        let known = self.peers.insert(greeting.id, greeting);
        if known.is_none() {
            self.asked_at = None; // whoever just came was not asked yet
        }
    }

    /// A member of a cluster may be away at the next attempt: that it was there is kept.
    fn note_cluster(&mut self, greeting: &Greeting) {
        let Some(cluster_id) = greeting.standing.cluster_id.clone() else { return };
        let outside =
            self.founding_record.genesis.is_none() && self.founding_record.cluster_id.is_none();
        if outside && self.founding_record.heard_of.is_none() {
            let (name, addr) = (greeting.name.clone(), greeting.raft_addr.clone());
            self.founding_record.heard_of = Some(HeardOf { cluster_id, name, addr });
            self.unsaved = true;
        }
    }

    pub fn gone(&mut self, id: RaftId) {
        self.peers.remove(&id);
    }

    /// The duties of now; called on every change and every tick.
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
        // Nodes that a recovery left behind may be around; they cannot admit this one.
        let founded = self.peers.values().filter(|p| p.standing.cluster_id.is_some());
        if let Some(found) = founded.max_by_key(|p| p.standing.cluster_epoch) {
            let member = self.asked_next(found).clone();
            return self.join(member, now);
        }
        let misnamed = self.namesake().or_else(|| self.shared_address());
        if let Some(obstacle) = misnamed.or_else(|| self.possible_cluster()) {
            self.waits = Waiting { what: obstacle, is_blocked: true };
            return Vec::new();
        }
        self.release_void_vote();
        if self.lowest_visible() != self.own_addr()
            && self.founding_record.voted_for != Some(self.own)
        {
            self.waits.what = format!(
                "{} to found the cluster (it has the lowest address)",
                self.lowest_visible()
            );
            return Vec::new();
        }
        self.found(now)
    }

    fn begin(&mut self, genesis: Genesis) -> Vec<FoundingOutput> {
        self.waits.what = String::from("nothing: the cluster is founded");
        vec![FoundingOutput::Begin(genesis)]
    }

    /// The member of this one's cluster whose turn it is: one that is cut off from the others lets no node in.
    fn asked_next<'a>(&'a self, found: &'a Greeting) -> &'a Greeting {
        let of = |p: &Greeting| (p.standing.cluster_id.clone(), p.standing.cluster_epoch);
        let mut members = self.peers.values().rev().filter(|p| of(p) == of(found));
        let count = members.clone().count().max(1);
        members.nth(self.asks / ASKS_IN_A_ROW % count).unwrap_or(found)
    }

    fn join(&mut self, at: Greeting, now: Millis) -> Vec<FoundingOutput> {
        self.waits.what = format!("{} to let this node in", at.name);
        if !self.due(now) {
            return Vec::new();
        }
        self.asks += 1;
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

    /// The nodes behind the configured addresses, this one left out.
    fn fresh_configured(&self) -> impl Iterator<Item = &Greeting> {
        self.peers.values().filter(|p| self.configured.iter().any(|addr| p.answers_at(addr)))
    }

    fn lowest_visible(&self) -> String {
        let peers = self.fresh_configured().map(|p| p.raft_addr.clone());
        peers.chain([self.own_addr().to_owned()]).min().expect("our own address is there")
    }

    fn found(&mut self, now: Millis) -> Vec<FoundingOutput> {
        let visible = self.fresh_configured().count() + 1;
        let all = self.all_visible();
        if visible < self.majority() || (!all && now < self.since + GRACE_MS) {
            self.waits.what = match all {
                true => String::from(
                    "one address for each node in raft.partner_addrs: several lead to the same one",
                ),
                false => format!("partners to answer: {}", self.missing()),
            };
            return Vec::new();
        }
        if let (Traces::Unknown(name), false) = (&self.traces, all) {
            self.waits.what = format!("{name} to say what lies in its data directory");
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
            outputs.extend(self.ask_everybody());
        }
        self.waits.what = String::from(
            "promises of a majority of the configured nodes (the log of one that gives none says why)",
        );
        let everybody = self.granted.len() >= visible;
        let waited = now >= self.since + GRACE_MS;
        if self.granted.len() >= self.majority() && (everybody || waited) {
            outputs.extend(self.conclude());
        }
        outputs
    }

    fn conclude(&mut self) -> Vec<FoundingOutput> {
        let all_read_keys = self.granted.values().all(Member::reads_keys);
        let described = |member: &Member| Member {
            key: member.key.filter(|_| all_read_keys),
            ..member.clone()
        };
        let voters: Vec<(RaftId, Member)> =
            self.granted.iter().map(|(id, member)| (*id, described(member))).collect();
        let cluster_id = format!("{:016x}{:016x}", self.seed, self.own);
        let genesis = Genesis { cluster_id, voters };
        self.founding_record.genesis = Some(genesis.clone());
        vec![FoundingOutput::Persist(self.founding_record.clone()), FoundingOutput::Begin(genesis)]
    }
}

#[cfg(test)]
mod tests;
