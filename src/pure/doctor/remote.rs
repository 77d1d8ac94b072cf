//! Findings about the other site: the remote of a standby cluster, or a peer.
use super::{Finding, critical, warning};
use crate::api::snapshot::Snapshot;
use crate::api::standby_cluster::leader;
use crate::cluster::facts::Facts;
use crate::cluster::facts::peer_poll::PeerPoll;
use crate::cluster::standby_cluster::peer::{demotion_command, section_for};
use crate::cluster::standby_cluster::remote::RemoteRelation;
use crate::cluster::standby_cluster::{hold, is_handing_over};
use crate::config::StandbyCluster;
use crate::quoting::ctl;

pub(super) fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    held_promotion(snapshot).into_iter().chain(poll_findings(snapshot)).collect()
}

fn held_promotion(snapshot: &Snapshot) -> Option<Finding> {
    let section = snapshot.dynamic.standby_cluster.as_ref()?;
    let text = "the promotion of this standby cluster is held, because the other site accepted \
                writes after the request";
    hold::is_held(&snapshot.view.cluster, leader(snapshot).or(snapshot.facts()))
        .then(|| warning("held_promotion", text, hold::remedy(section)))
}

/// Returns the findings of the leader's last poll.
fn poll_findings(snapshot: &Snapshot) -> Vec<Finding> {
    let Some(leader) = leader(snapshot) else { return Vec::new() };
    if !snapshot.in_standby_cluster() {
        let polls = leader.remote.iter().flat_map(|remote| &remote.peers);
        let learned = polls.filter_map(|poll| learned_peer(snapshot, leader, poll));
        return peer(snapshot, leader).map_or_else(|| learned.collect(), |found| vec![found]);
    }
    let Some(poll) = leader.remote.as_deref() else { return Vec::new() };
    let has_host = snapshot.dynamic.standby_cluster.as_ref().is_some_and(|it| it.host.is_some());
    let remedy = match poll.accepts_writes {
        None if !has_host => "fix this problem; the archive is checked again automatically",
        None => {
            "check the other site, the network and standby_cluster; if the site is lost, run \
             `surus ctl promote-cluster`"
        }
        Some(false) => remedy_without_primary(snapshot, leader),
        Some(true) => "fix this problem; the remote is polled again automatically",
    };
    poll.problems
        .iter()
        .map(|problem| warning("remote", problem, remedy).of(&leader.name))
        .collect()
}

/// Returns the remedy while only standbys of the other site respond.
fn remedy_without_primary(snapshot: &Snapshot, leader: &Facts) -> &'static str {
    let activity = &leader.remote_activity;
    let timeline = leader.sql.as_ref().map_or(0, |sql| sql.timeline);
    if activity.as_ref().is_some_and(|it| it.evidence_of_writes().is_some()) {
        "list all hosts of the other site in standby_cluster.host and peer_cluster with `surus ctl \
         edit-config`, and check that this site can connect to them"
    } else if is_handing_over(&snapshot.view.cluster, timeline) {
        "promote the other site with the handover token that `surus ctl list` shows; to abandon \
         the handover, cancel any pending promotion there, and run `surus ctl promote-cluster` here"
    } else {
        "run `surus ctl list` on the other site; if it shows a primary, add that host to \
         standby_cluster.host; if it shows a handover token, promote this cluster with that token"
    }
}

fn two_primaries(host: &str, peer: &StandbyCluster) -> Finding {
    let text = format!("both this cluster and the other site, {host}, accept writes");
    let remedy = format!(
        "keep clients on one site, and demote the other site, whose own commits are then \
         discarded; to demote this site, run {}",
        demotion_command(peer)
    );
    critical("two_primary_sites", text, remedy)
}

/// Returns the finding about a learned peer. Its writes are expected in a rehearsal.
fn learned_peer(snapshot: &Snapshot, leader: &Facts, poll: &PeerPoll) -> Option<Finding> {
    let cluster = &snapshot.view.cluster;
    let peer = cluster.known_peers().iter().find(|peer| peer.id == poll.id)?;
    let forget = format!("`{}`", ctl("forget-peer").operand(peer.hosts.first()?));
    if let Some(problem) = &poll.problem {
        let text = format!("could not check whether the other site has taken over: {problem}");
        let remedy = format!(
            "check that site, and that its pg_hba rules admit this site's replication user; if \
             it was removed, run {forget}"
        );
        return Some(warning("peer_cluster", text, remedy));
    }
    let host = poll.primary.as_deref().filter(|_| leader.is_writable())?;
    let took_over = cluster.promotion().is_some_and(|it| it.takes_over_from.contains(&peer.id));
    if took_over || poll.takeover.is_some() {
        return Some(two_primaries(host, &section_for(peer)));
    }
    let text = format!("the other site, {host}, also accepts writes, as in a rehearsal");
    let remedy = format!("demote the site that rehearses; if one is a clone, run {forget}");
    Some(warning("peer_cluster", text, remedy))
}

fn peer(snapshot: &Snapshot, leader: &Facts) -> Option<Finding> {
    let cluster = &snapshot.view.cluster;
    let (peer, poll) = (cluster.peer()?, cluster.peer_poll(leader)?);
    if cluster.has_other_primary(poll) && leader.is_writable() {
        let host = poll.answered_by.as_deref().unwrap_or_default();
        return Some(two_primaries(host, &peer));
    }
    let reason = match poll.relation(cluster.system_identifier()) {
        RemoteRelation::Same => return None,
        RemoteRelation::Foreign => format!("{} belongs to a different cluster", poll.address),
        RemoteRelation::Silent | RemoteRelation::Unknown => poll.problems.join("; "),
    };
    let text = format!("could not check whether the other site accepts writes: {reason}");
    Some(warning("peer_cluster", text, "check the other site, its pg_hba rules and peer_cluster"))
}
