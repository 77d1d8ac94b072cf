//! Defines the two messages that sites exchange over replication connections.
//!
//! Every server publishes its cluster's [`SiteRecord`] in a parameter. The record is not in the
//! WAL, so no site inherits it through replication. A standby leader that is missing from the
//! record of its source sends an announcement, which is the `application_name` of a connection.
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::cluster::facts::sql::Walsender;
use crate::cluster::state::ClusterState;
use crate::cluster::state::peers::{Change, HostsBySite, Peer, SiteId, Takeover};
use crate::config::HostPort;

/// The parameter that contains the record. Its value is empty if `peer_cluster` is false.
pub const PARAMETER: &str = "surus.site";
const ANNOUNCEMENT: &str = "surus:";
/// PostgreSQL truncates a longer `application_name`.
const NAME_BYTES_MAX: usize = 63;
/// The longest host name in DNS.
const HOST_BYTES_MAX: usize = 253;

/// What a cluster publishes for other sites. Later versions may add fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SiteRecord {
    pub id: SiteId,
    /// The addresses of the cluster's servers. Empty while it knows no peer, so that the files of
    /// a single site do not change with its members.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub hosts: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "HostsBySite::is_empty")]
    pub peers: HostsBySite,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub took_over: Option<TookOver>,
}

/// The part of a promotion that its sources need.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TookOver {
    pub from: BTreeSet<SiteId>,
    pub index: u64,
    pub timeline: u32,
}

/// Returns the FNV-1a hash of the ID with which the Raft group was founded.
pub fn site_id(original_cluster_id: &str) -> SiteId {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01B3);
    original_cluster_id.bytes().fold(0xCBF2_9CE4_8422_2325, step)
}

impl SiteRecord {
    /// Returns the record of `cluster`, or `None` if it publishes none.
    pub fn of(cluster: &ClusterState, id: SiteId) -> Option<SiteRecord> {
        let peers = cluster.known_peers();
        let hosts = cluster.members.values().filter(|it| !it.witness && !peers.is_empty());
        let promotion = cluster.promotion().filter(|it| !it.takes_over_from.is_empty());
        cluster.learns_peers().then(|| SiteRecord {
            id,
            hosts: hosts.filter_map(|member| Some(member.host_port()?.to_string())).collect(),
            peers: peers.iter().map(|peer| (peer.id, peer.hosts.clone())).collect(),
            took_over: promotion.map(|it| TookOver {
                from: it.takes_over_from.clone(),
                index: it.index,
                timeline: it.timeline,
            }),
        })
    }

    /// Parses the value of [`PARAMETER`], and drops unusable addresses.
    pub fn parse(text: &str) -> Option<SiteRecord> {
        let mut record: SiteRecord = serde_json::from_str(text).ok()?;
        record.hosts.retain(|text| address(text).is_some());
        Some(record)
    }

    /// Returns the value of [`PARAMETER`].
    pub fn text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns the takeover of this record's site from the site `source`, if there is one.
    pub fn takeover_from(&self, source: SiteId) -> Option<Takeover> {
        let TookOver { from, index, timeline } = self.took_over.as_ref()?;
        from.contains(&source).then_some(Takeover {
            by: self.id,
            index: *index,
            timeline: *timeline,
        })
    }

    /// Returns true if this record's site knows the site `id` at the address `at`.
    pub fn lists(&self, id: SiteId, at: &HostPort) -> bool {
        self.peers.get(&id).is_some_and(|hosts| hosts.contains(&at.to_string()))
    }
}

/// Parses an address from another site. It must be one TCP host, and never a socket or a list.
pub(super) fn address(text: &str) -> Option<HostPort> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_:".contains(c);
    let is_host = |host: &str| host.len() <= HOST_BYTES_MAX && host.chars().all(is_plain);
    text.parse::<HostPort>().ok().filter(|at| !at.host.is_empty() && is_host(&at.host))
}

/// Returns the announcement of the site `id` by its server `at`. A long host name is omitted, and
/// the source then begins with the address of the connection.
pub fn announcement(id: SiteId, at: &HostPort) -> String {
    let short = format!("{ANNOUNCEMENT}{id:016x}:{}:", at.port);
    if short.len() + at.host.len() > NAME_BYTES_MAX { short } else { short + &at.host }
}

/// Returns the change that the connection `sender` announces to the site `own`, if it is news.
///
/// Only this cluster's replication `user` can announce a site, because the polls of that site send
/// the same credentials.
pub fn announced(
    cluster: &ClusterState,
    own: SiteId,
    user: &str,
    sender: &Walsender,
) -> Option<Change> {
    let mut parts = sender.application_name.strip_prefix(ANNOUNCEMENT)?.splitn(3, ':');
    let id = SiteId::from_str_radix(parts.next()?, 16).ok()?;
    let port = parts.next()?.parse().ok()?;
    let host = parts.next().filter(|it| !it.is_empty()).or(sender.client_addr.as_deref())?;
    let at = address(&HostPort { host: host.into(), port }.to_string())?.to_string();
    let is_known = cluster.known_peers().iter().any(|it| it.id == id && it.hosts.contains(&at));
    let is_accepted = sender.usename == user && id != own && cluster.learns_peers();
    (is_accepted && !is_known).then(|| Change::Learn(Peer { id, hosts: [at].into() }))
}
