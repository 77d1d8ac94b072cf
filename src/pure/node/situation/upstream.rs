//! The server that this node streams from, and those that it could copy.
use std::cmp::Ordering;
use std::iter;

use super::{LeaseStatus, Sources};
use crate::cluster::facts::Facts;
use crate::cluster::standby::remote::remote_lacks_timeline;
use crate::cluster::state::Initialize;
use crate::operation::{Offer, OfferKind, Remote, Source};
use crate::postgres::slot::slot_name;
use crate::postgres::state::PgState;

/// Positions closer than this count as equal: then the less busy one is preferred.
const LAG_STEP_BYTES: u64 = 16 << 20;

/// A member as a server to connect to; the slot is ours on its server.
fn source_of(s: &Sources, name: &str) -> Option<Source> {
    let own = s.cluster.name_of(s.own).unwrap_or_default();
    let source = server_of(s, name)?;
    Some(Source { slot: s.uses_slots().then(|| slot_name(own)), ..source })
}

fn server_of(s: &Sources, name: &str) -> Option<Source> {
    let (id, member) = s.cluster.member_named(name)?;
    let at = member.host_port().filter(|_| id != s.own)?;
    Some(Source { member: name.to_string(), host: at.host, port: at.port, slot: None })
}

fn replicatefrom(s: &Sources) -> Option<String> {
    s.heard.get(&s.own)?.tags.replicatefrom()
}

/// True when this member streams from us, by the tags `replicatefrom`: WAL would go round between the two, and nothing
/// new come in.
fn streams_from_us(s: &Sources, member: &str, leader: &str) -> bool {
    let own = s.cluster.name_of(s.own);
    let above = |name: &String| s.heard.values().find(|f| f.name == *name)?.tags.replicatefrom();
    let upstreams = iter::successors(Some(member.to_owned()), above).take(s.heard.len());
    upstreams.take_while(|name| name != leader).any(|name| own == Some(name.as_str()))
}

pub(super) fn upstream(
    s: &Sources,
    lease: &LeaseStatus,
    remote: &Option<Remote>,
) -> Option<Source> {
    if s.cluster.initialize == Initialize::Absent {
        return None;
    }
    if s.heard.get(&s.own).is_some_and(|f| f.tags.nostream()) {
        return None;
    }
    match lease {
        LeaseStatus::Mine { .. } => remote.as_ref().and_then(|remote| remote.source.clone()),
        LeaseStatus::Nobody => None,
        LeaseStatus::Theirs { leader } => {
            let leader = leader.as_deref()?;
            // A standby of a member that was promoted by hand leaves the leader's history with it.
            let replicates = |f: &Facts| {
                f.state == PgState::Running && f.sql.as_ref().is_none_or(|sql| sql.in_recovery)
            };
            let wanted = replicatefrom(s).filter(|name| {
                let known = s.cluster.member_named(name);
                known.is_some_and(|(id, _)| s.fresh(id).is_some_and(replicates))
                    && !streams_from_us(s, name, leader)
            });
            wanted.and_then(|name| source_of(s, &name)).or_else(|| source_of(s, leader))
        }
    }
}

/// The leader's timeline, when it is newer than ours, or the leader was rewound to it, and we do not stream. A
/// replica may have compared itself with its leader before that, and hold more than it has: such a
/// replica never streams, and has to be compared again.
pub(super) fn timeline_behind_since(s: &Sources, lease: &LeaseStatus) -> Option<u32> {
    let leader = leader(s, lease)?;
    let lead = leader.sql.as_ref()?;
    let own = s.heard.get(&s.own)?.sql.as_ref()?;
    let streams = own.replication_state.as_deref() == Some("streaming");
    let is_elsewhere = match lead.timeline.cmp(&own.timeline) {
        Ordering::Less => remote_lacks(s, leader, own.timeline),
        Ordering::Equal => false,
        Ordering::Greater => true,
    };
    (own.in_recovery && !streams && is_elsewhere).then_some(lead.timeline)
}

/// True where this leader of a standby cluster never gets the timeline: the remote writes on an older one.
fn remote_lacks(s: &Sources, leader: &Facts, timeline: u32) -> bool {
    let polled = (leader.remote.as_deref(), s.cluster.system_identifier());
    let section = s.dynamic.standby_cluster.as_ref();
    section.is_some_and(|section| remote_lacks_timeline(section, polled, timeline))
}

fn leader<'a>(s: &'a Sources, lease: &LeaseStatus) -> Option<&'a Facts> {
    let LeaseStatus::Theirs { leader: Some(leader) } = lease else { return None };
    s.heard.values().copied().find(|f| f.name == *leader)
}

/// The leader's timeline, once we have replayed more of an older one than it took over. A replica that
/// is late replays all that it has received, also what the leader never had: compared before it got
/// that far, it had not diverged yet.
pub(super) fn timeline_diverged_from(s: &Sources, lease: &LeaseStatus) -> Option<u32> {
    let newest = timeline_behind_since(s, lease)?;
    let own = s.heard.get(&s.own)?.sql.as_ref()?;
    let timelines = leader(s, lease)?.as_leader(0).timelines(s.cluster);
    let at = (own.timeline, own.replay_lsn);
    timelines.kept(at.0, at.1).is_some_and(|kept| kept != at).then_some(newest)
}

/// Members that run, best first: those tagged `clonefrom`, then the leader, then all others; within
/// each by timeline, lag and load.
pub(super) fn clone_offers(
    s: &Sources,
    lease: &LeaseStatus,
    upstream: &Option<Source>,
) -> Vec<Offer> {
    if matches!(lease, LeaseStatus::Mine { .. }) {
        // The leader of a standby cluster has only the remote to copy from.
        let remote = upstream.clone().map(|source| Offer { source, kind: OfferKind::Leader });
        return remote.into_iter().collect();
    }
    let leader = s.cluster.leader();
    let lead = s.heard.values().find(|f| Some(f.name.as_str()) == leader);
    let end = lead.and_then(|f| f.sql.as_ref()).map(|sql| sql.position()).unwrap_or_default();
    let newest = lead.and_then(|f| f.sql.as_ref()).map_or(0, |sql| sql.timeline);
    let slot = upstream.as_ref().and_then(|u| u.slot.clone());
    let mut ranked: Vec<_> = s
        .heard
        .values()
        .filter(|f| f.raft_id != s.own && f.state == PgState::Running)
        .filter(|f| s.fresh(f.raft_id).is_some())
        .filter(|f| leader != Some(f.name.as_str()))
        .filter_map(|f| {
            let sql = f.sql.as_ref().filter(|sql| sql.in_recovery)?;
            // A copy of one that has lost its way to the leader would not find it either.
            let replicates = sql.replication_state.is_some();
            let tagged = replicates && f.tags.clonefrom() && sql.timeline >= newest;
            let kind = if tagged { OfferKind::CloneFrom } else { OfferKind::Member };
            let lag = end.since(sql.replay_lsn) / LAG_STEP_BYTES;
            let source = Source { slot: slot.clone(), ..server_of(s, &f.name)? };
            let place = if tagged { 0 } else { 2 };
            let timeline = std::cmp::Reverse(sql.timeline);
            Some(((place, timeline, lag, load(s, f), f.name.as_str()), Offer { source, kind }))
        })
        .collect();
    // As a rule it is the upstream, too.
    let known = |name: &str| upstream.as_ref().filter(|known| known.member == name).cloned();
    if let Some(source) = leader.and_then(|name| known(name).or_else(|| source_of(s, name))) {
        let key = (1, std::cmp::Reverse(0), 0, 0, "");
        ranked.push((key, Offer { source, kind: OfferKind::Leader }));
    }
    ranked.sort_by_key(|(key, _)| *key);
    ranked.into_iter().map(|(_, offer)| offer).collect()
}

/// The number of connections that it serves already: streams, and builds that copy from it.
fn load(s: &Sources, member: &Facts) -> usize {
    let builds = |f: &&&Facts| f.build.as_ref().is_some_and(|b| b.source == member.name);
    let copies = s.heard.values().filter(|f| f.raft_id != s.own).filter(builds).count();
    copies + member.sql.as_ref().map_or(0, |sql| sql.replication.len())
}

#[cfg(test)]
mod tests;
