//! Chooses the servers whose records a member reads, and concludes what their answers mean.
use std::collections::{BTreeMap, BTreeSet};

use super::site_record::{SiteRecord, address};
use crate::cluster::facts::peer_poll::PeerPoll;
use crate::cluster::state::ClusterState;
use crate::cluster::state::peers::{Change, Peer, SiteId};
use crate::config::HostPort;

/// The response of one server of another site.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Answer {
    pub system_identifier: String,
    pub accepts_writes: bool,
    /// `None` if the server publishes no record.
    pub record: Option<SiteRecord>,
}

/// The responses of the other sites to the site `own`.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    pub own: SiteId,
    /// The answer or the error of each polled `host:port`.
    pub answers: BTreeMap<String, Result<Answer, String>>,
}

/// Returns the hosts of `standby_cluster`, or else of `peer_cluster`.
fn configured(cluster: &ClusterState) -> BTreeSet<String> {
    let source = cluster
        .standby
        .as_ref()
        .and_then(|_| cluster.dynamic_of(&["standby_cluster"]).standby_cluster);
    let hosts = source.or_else(|| cluster.peer()).map(|it| it.hosts()).unwrap_or_default();
    hosts.iter().map(HostPort::to_string).collect()
}

/// Returns the servers whose records a member of `cluster` reads.
pub fn targets(cluster: &ClusterState) -> Vec<HostPort> {
    if !cluster.learns_peers() || cluster.system_identifier().is_none() {
        return Vec::new();
    }
    let mut all = configured(cluster);
    all.extend(cluster.known_peers().iter().flat_map(|peer| peer.hosts.iter().cloned()));
    all.iter().filter_map(|text| address(text)).collect()
}

impl Survey {
    /// Returns the addresses, answers and records of the servers of other sites.
    fn records(&self) -> impl Iterator<Item = (&String, &Answer, &SiteRecord)> {
        let records = self.answers.iter().filter_map(|(at, answer)| {
            let answer = answer.as_ref().ok()?;
            Some((at, answer, answer.record.as_ref()?))
        });
        records.filter(|(_, _, record)| record.id != self.own)
    }

    /// Returns true if servers have responded, and none of them publishes a record.
    pub fn finds_no_record(&self) -> bool {
        self.answers.values().any(Result::is_ok) && self.records().next().is_none()
    }

    /// Returns true if the remaining answers are not worth a long wait.
    pub fn is_conclusive(&self, cluster: &ClusterState) -> bool {
        let mut takeovers = self.polls(cluster).into_iter().filter_map(|poll| poll.takeover);
        let has_source = cluster.standby.is_some() && self.records().next().is_some();
        has_source || takeovers.any(|it| cluster.is_in_force(&it))
    }

    /// Returns the result for each known peer. An address at which another cluster responds does
    /// not count as the peer's.
    pub fn polls(&self, cluster: &ClusterState) -> Vec<PeerPoll> {
        let poll = |peer: &Peer| {
            let own: Vec<_> = self.records().filter(|(_, _, it)| it.id == peer.id).collect();
            let takeovers = own.iter().filter_map(|(_, _, it)| it.takeover_from(self.own));
            PeerPoll {
                id: peer.id,
                primary: own.iter().find(|it| it.1.accepts_writes).map(|it| it.0.clone()),
                takeover: takeovers.max_by_key(|it| (cluster.is_in_force(it), it.index)),
                problem: own.is_empty().then(|| self.problem(peer)),
            }
        };
        cluster.known_peers().iter().map(poll).collect()
    }

    fn problem(&self, peer: &Peer) -> String {
        let describe = |at: &String| match self.answers.get(at) {
            Some(Ok(_)) => format!("{at} belongs to another cluster, or has peer_cluster: false"),
            Some(Err(error)) => error.clone(),
            None => format!("no response from {at}"),
        };
        peer.hosts.iter().take(3).map(describe).collect::<Vec<_>>().join("; ")
    }

    /// Returns the changes that the member must propose, the most urgent first.
    pub fn changes(&self, cluster: &ClusterState) -> Vec<Change> {
        let stored = cluster.peers.as_ref().and_then(|peers| peers.taken_over);
        let mut takeovers = self.polls(cluster).into_iter().filter_map(|poll| poll.takeover);
        let takeover = takeovers.find(|it| stored.is_none() && cluster.is_in_force(it));
        let ids: BTreeSet<SiteId> = self.records().map(|(_, _, record)| record.id).collect();
        let learned = ids.into_iter().filter_map(|id| self.addresses(cluster, id));
        takeover
            .map(Change::TakenOver)
            .into_iter()
            .chain(learned)
            .chain(self.replaced(cluster))
            .collect()
    }

    /// Returns the change of the addresses of the site `id`, which has responded. An unknown site
    /// is learned only if the operator has named its host, and if it has this cluster's data.
    fn addresses(&self, cluster: &ClusterState, id: SiteId) -> Option<Change> {
        let (configured, mut hosts, mut is_named) = (configured(cluster), BTreeSet::new(), false);
        for (at, answer, record) in self.records().filter(|(_, _, record)| record.id == id) {
            hosts.extend(record.hosts.iter().chain([at]).cloned());
            let is_copy = cluster.system_identifier() == Some(&answer.system_identifier);
            is_named |= is_copy && configured.contains(at);
        }
        let Some(known) = cluster.known_peers().iter().find(|peer| peer.id == id) else {
            return is_named.then_some(Change::Learn(Peer { id, hosts }));
        };
        // A server that has not applied its site's first peer yet lists no hosts.
        let is_listed = self.records().any(|(_, _, it)| it.id == id && !it.hosts.is_empty());
        let kept = known.hosts.iter().filter(|at| !is_listed || configured.contains(*at));
        hosts.extend(kept.cloned());
        (hosts != known.hosts).then_some(Change::Update(Peer { id, hosts }))
    }

    /// Forgets the peers whose every address belongs to another peer, as after a new set-up.
    fn replaced(&self, cluster: &ClusterState) -> Option<Change> {
        let peers = cluster.known_peers();
        let is_replaced = |old: &&Peer| {
            let others = self.records().filter(|(_, _, record)| record.id != old.id);
            let others = others.filter(|(_, _, record)| peers.iter().any(|it| it.id == record.id));
            let taken: BTreeSet<&String> = others.map(|(at, ..)| at).collect();
            old.hosts.iter().all(|at| taken.contains(at))
        };
        let ids: BTreeSet<SiteId> = peers.iter().filter(is_replaced).map(|it| it.id).collect();
        (!ids.is_empty()).then_some(Change::Forget(ids))
    }

    /// Returns the server of the source to which the standby leader `at` must announce its site.
    pub fn unaware_source(&self, cluster: &ClusterState, at: &HostPort) -> Option<HostPort> {
        let configured = configured(cluster);
        let sources = self.records().filter(|(host, answer, _)| {
            let is_copy = cluster.system_identifier() == Some(&answer.system_identifier);
            is_copy && cluster.standby.is_some() && configured.contains(*host)
        });
        let (host, _, record) = sources.max_by_key(|(_, answer, _)| answer.accepts_writes)?;
        address(host).filter(|_| !record.lists(self.own, at))
    }
}

#[cfg(test)]
mod tests;
