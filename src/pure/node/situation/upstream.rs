//! Chooses the server that this node streams from, and the possible sources of a base backup.
use std::cmp::Ordering;
use std::iter;

use super::{LeaderTimeline, LeaseStatus, Sources};
use crate::cluster::consistency::{fork_from_leader, is_unfit};
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::progress::Step;
use crate::cluster::standby_cluster::remote::remote_lacks_timeline;
use crate::cluster::standby_cluster::repair::{
    is_source, is_under_repair, may_be_timeline_of_other_site,
};
use crate::cluster::state::Initialize;
use crate::node::lease_in_pause::Leadership;
use crate::operation::{Offer, OfferKind, Remote, Source};
use crate::postgres::slot::slot_name;
use crate::postgres::state::PgState;

/// The granularity in bytes at which lag is compared. Among members with equal lag, the less loaded
/// one is preferred.
const LAG_STEP_BYTES: u64 = 16 << 20;

/// Returns the member `name` as a source, with this node's replication slot on that server.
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

/// Returns true if `member` streams from this node, directly or indirectly, according to the
/// `replicatefrom` tags. Following it would create a replication cycle that receives no new WAL.
fn streams_from_us(s: &Sources, member: &str, leader: &str) -> bool {
    let own = s.cluster.name_of(s.own);
    let upstream_of =
        |name: &String| s.heard.values().find(|f| f.name == *name)?.tags.replicatefrom();
    let upstreams = iter::successors(Some(member.to_owned()), upstream_of).take(s.heard.len());
    upstreams.take_while(|name| name != leader).any(|name| own == Some(name.as_str()))
}

/// Returns the primary without a lease from which this node streams during a pause. Surus creates
/// no slots on that server, so the slot is used only if it exists.
fn current_primary(s: &Sources, leadership: &Leadership) -> Option<Source> {
    let primary = leadership.primary_of(s.cluster.name_of(s.own)?)?;
    let (source, slots) = (source_of(s, &primary.name)?, &primary.sql.as_ref()?.slots);
    let slot = source.slot.clone().filter(|name| slots.iter().any(|slot| slot.name == *name));
    Some(Source { slot, ..source })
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
    let leadership = Leadership::of(s.cluster, s.dynamic, |id| s.fresh(id));
    if s.requests.wants_restart() {
        // A restart rewrites the upstream, so it needs one even while the lease is in doubt.
        if let Some(source) = current_primary(s, &leadership) {
            return Some(source);
        }
    } else if leadership.keeps_upstream(s.fresh(s.own)) {
        return None;
    }
    match lease {
        LeaseStatus::Mine { .. } => remote.as_ref().and_then(|remote| remote.source.clone()),
        LeaseStatus::Nobody => None,
        LeaseStatus::Theirs { leader } => {
            let leader = leader.as_deref()?;
            // A manually promoted member's standby would diverge from the leader's history with it.
            let replicates = |f: &Facts| {
                f.state == PgState::Running && f.sql.as_ref().is_none_or(|sql| sql.in_recovery)
            };
            // Silence may be a short network outage, and a new upstream would end pg_rewind.
            let step = s.heard.get(&s.own).and_then(|own| own.step);
            let is_rewinding = step.is_some_and(|it| it.step == Step::Rewind);
            let wanted = replicatefrom(s).filter(|name| {
                let known = s.cluster.member_named(name);
                known.is_some_and(|(id, _)| s.fresh(id).map_or(is_rewinding, replicates))
                    && !streams_from_us(s, name, leader)
            });
            wanted.and_then(|name| source_of(s, &name)).or_else(|| source_of(s, leader))
        }
    }
}

/// Returns the leader's timeline if this node is not streaming and that timeline is newer than its
/// own, or the leader was rewound to it. A replica that was compared with its leader before the
/// change may have more WAL than the leader. It would never stream, so it must be compared again.
pub(super) fn timeline_behind_since(s: &Sources, lease: &LeaseStatus) -> Option<LeaderTimeline> {
    let leader = leader(s, lease)?;
    let follows = s.dynamic.standby_cluster.is_some();
    if follows && is_under_repair(leader) {
        return Some(LeaderTimeline::UnderRepair);
    }
    let lead = leader.sql.as_ref()?;
    let own = s.heard.get(&s.own)?.sql.as_ref()?;
    let streams = own.replication_state.as_deref() == Some("streaming");
    let is_elsewhere = match lead.timeline.cmp(&own.timeline) {
        Ordering::Less => remote_lacks(s, leader, own.timeline),
        Ordering::Equal => {
            (follows && own.left.is_some() && lead.left != own.left) || may_collide(s, own, lead)
        }
        Ordering::Greater => true,
    };
    (own.in_recovery && !streams && is_elsewhere).then_some(LeaderTimeline::Known(lead.timeline))
}

/// Returns true if the standby leader streams a timeline that only its WAL can distinguish from
/// this node's. A member that was cut off during the leader's repair has no other sign of it.
fn may_collide(s: &Sources, own: &SqlFacts, lead: &SqlFacts) -> bool {
    s.dynamic.standby_cluster.is_some()
        && lead.streams_on(own.timeline)
        && may_be_timeline_of_other_site(s.cluster, own.left.as_slice())
}

/// Returns true if this standby leader will never receive `timeline`, because the remote accepts
/// writes on an older timeline.
fn remote_lacks(s: &Sources, leader: &Facts, timeline: u32) -> bool {
    let polled = (leader.remote.as_deref(), s.cluster.system_identifier());
    let section = s.dynamic.standby_cluster.as_ref();
    section.is_some_and(|section| remote_lacks_timeline(section, polled, timeline))
}

fn leader<'a>(s: &'a Sources, lease: &LeaseStatus) -> Option<&'a Facts> {
    let LeaseStatus::Theirs { leader: Some(leader) } = lease else { return None };
    s.heard.values().copied().find(|f| f.name == *leader)
}

/// Returns the leader's timeline once this node has replayed an older timeline past the leader's
/// switch point. A lagging replica replays all WAL that it has received, including WAL that the
/// leader never had. A comparison made before it got that far would not have found a divergence.
/// The same applies to a comparison with another timeline that had the same ID, and to a replica
/// that has followed the archive to a timeline which the leader has skipped.
pub(super) fn timeline_diverged_from(s: &Sources, lease: &LeaseStatus) -> Option<u32> {
    let newest = timeline_behind_since(s, lease)?.known()?;
    let own = s.heard.get(&s.own)?.sql.as_ref()?;
    let lead = leader(s, lease)?.sql.as_ref()?;
    let is_past = fork_from_leader(s.cluster, lead, own).is_some();
    let is_abandoned =
        lead.left.is_some_and(|left| left.timeline < own.timeline && own.timeline < lead.timeline);
    (is_past || is_abandoned || may_collide(s, own, lead)).then_some(newest)
}

/// Returns the running members as base backup sources, best first: members tagged `clonefrom`, then
/// the leader, then all other members. The first two groups come first for this node's site. Each
/// group is ordered by timeline, lag and load.
pub(super) fn clone_offers(
    s: &Sources,
    lease: &LeaseStatus,
    upstream: &Option<Source>,
) -> Vec<Offer> {
    if matches!(lease, LeaseStatus::Mine { .. }) {
        // A standby leader can copy only from the remote.
        let remote = upstream.clone().map(|source| Offer { source, kind: OfferKind::Leader });
        return remote.into_iter().collect();
    }
    let leader = s.cluster.leader();
    let lead = s.heard.values().find(|f| Some(f.name.as_str()) == leader);
    let end = lead.and_then(|f| f.sql.as_ref()).map(|sql| sql.position()).unwrap_or_default();
    let newest = lead.and_then(|f| f.sql.as_ref()).map_or(0, |sql| sql.timeline);
    let slot = upstream.as_ref().and_then(|u| u.slot.clone());
    let site = s.heard.get(&s.own).and_then(|own| own.site());
    let is_elsewhere = |other: Option<&str>| site.is_some() && other != site;
    let mut ranked: Vec<_> = s
        .heard
        .values()
        .filter(|f| f.raft_id != s.own && f.state == PgState::Running)
        .filter(|f| s.fresh(f.raft_id).is_some())
        .filter(|f| leader != Some(f.name.as_str()) && !is_unfit(f, s.cluster))
        .filter_map(|f| {
            let sql = f.sql.as_ref().filter(|sql| sql.in_recovery)?;
            // A copy of a replica that can no longer follow the leader could not follow it either.
            let replicates = sql.replication_state.is_some();
            let tagged = replicates && f.tags.clonefrom() && sql.timeline >= newest;
            let kind = if tagged { OfferKind::CloneFrom } else { OfferKind::Member };
            let lag = end.since(sql.replay_lsn) / LAG_STEP_BYTES;
            let source = Source { slot: slot.clone(), ..server_of(s, &f.name)? };
            let priority = (!tagged, is_elsewhere(f.site()), 0);
            let timeline = std::cmp::Reverse(sql.timeline);
            Some(((priority, timeline, lag, load(s, f), f.name.as_str()), Offer { source, kind }))
        })
        .collect();
    // The leader is usually also the upstream.
    let known = |name: &str| upstream.as_ref().filter(|known| known.member == name).cloned();
    if let Some(source) = leader.and_then(|name| known(name).or_else(|| source_of(s, name))) {
        let key =
            ((false, is_elsewhere(s.cluster.current_site()), 1), std::cmp::Reverse(0), 0, 0, "");
        ranked.push((key, Offer { source, kind: OfferKind::Leader }));
    }
    if s.dynamic.standby_cluster.as_ref().is_some_and(|section| section.host.is_some()) {
        let member = |name: &str| s.heard.values().find(|facts| facts.name == name);
        ranked.retain(|(_, offer)| {
            member(&offer.source.member).zip(lead).is_some_and(|(it, lead)| is_source(it, lead))
        });
    }
    ranked.sort_by_key(|(key, _)| *key);
    ranked.into_iter().map(|(_, offer)| offer).collect()
}

/// Returns the number of replication streams and builds that `member` already serves.
fn load(s: &Sources, member: &Facts) -> usize {
    let builds = |f: &&&Facts| f.build.as_ref().is_some_and(|b| b.source == member.name);
    let copies = s.heard.values().filter(|f| f.raft_id != s.own).filter(builds).count();
    copies + member.sql.as_ref().map_or(0, |sql| sql.replication.len())
}

#[cfg(test)]
mod tests;
