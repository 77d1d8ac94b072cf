//! Asks the members that the cluster does not reach over Raft whether their daemons are running.
use crate::ctl::client::{Client, base, decode, local_endpoints, parse};
use surus_pure::api::bodies::cluster::Cluster;
use surus_pure::api::bodies::diagnosis::Cause;

/// A daemon that responds over REST although it has no quorum.
pub(super) struct Isolated {
    pub(super) endpoint: String,
    /// The Raft address that the other members dial.
    pub(super) address: String,
    /// What prevents the member from joining, if it knows that.
    pub(super) awaited: Option<String>,
}

/// Returns the members without a Raft connection, including witnesses.
pub(super) fn names(cluster: &Cluster) -> Vec<&str> {
    let silent = cluster.surus.members.iter().filter(|(name, member)| {
        cluster.surus.votes.dead.contains(name)
            || member.witness && !member.vote
            || member.diagnosis.as_ref().is_some_and(|it| it.cause == Cause::Silent)
    });
    silent.map(|(name, _)| name.as_str()).filter(|name| *name != cluster.surus.node).collect()
}

/// Returns `None` if the member's daemon does not respond, or has a quorum.
pub(super) fn probe(client: &Client, cluster: &Cluster, name: &str) -> Option<Isolated> {
    // The local daemon also responds if its host has lost the address that the cluster knows.
    let own = client.config.as_ref().filter(|it| it.name == name);
    let local = own.into_iter().flat_map(local_endpoints);
    let local = local.filter(|it| client.endpoints().contains(it));
    let mut endpoints = local.chain([base(&cluster.surus.members.get(name)?.api_url)]);
    let (endpoint, seen) = endpoints.find_map(|at| {
        let seen: Cluster = client.get(&at, "/cluster").and_then(parse).and_then(decode).ok()?;
        (seen.scope == cluster.scope && seen.surus.node == name).then_some((at, seen.surus))
    })?;
    if seen.quorum != Some(false) {
        return None;
    }
    let members = client.any("/members").and_then(parse).ok()?;
    let row = members["members"].as_array()?.iter().find(|row| row["name"] == name)?;
    Some(Isolated { endpoint, address: row["address"].as_str()?.into(), awaited: seen.joining })
}
