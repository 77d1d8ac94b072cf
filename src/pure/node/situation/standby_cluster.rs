//! Computes the standby cluster status and its remote.
use super::{Demotion, Sources, StandbyStatus};
use crate::cluster::facts::Facts;
use crate::cluster::facts::RemoteFacts;
use crate::cluster::standby_cluster::activity::check_promotion;
use crate::cluster::standby_cluster::remote::{RemoteRelation, is_behind_remote, relation};
use crate::cluster::standby_cluster::repair::has_awaited_timeline;
use crate::config::StandbyCluster;
use crate::operation::{Remote, Source};

/// Returns the status for the effective `standby_cluster`, using this node's poll of the remote.
pub(super) fn standby_status(s: &Sources, own: Option<&Facts>) -> StandbyStatus {
    let sql = own.and_then(|facts| facts.sql.as_ref());
    let facts = own.and_then(|facts| facts.remote.as_deref());
    // A server that accepts writes has been promoted or was never demoted.
    let writes = sql.is_some_and(|sql| !sql.in_recovery);
    let never_followed = s.dynamic.leaves_standby && writes;
    let section = s.dynamic.standby_cluster.as_ref().filter(|_| !never_followed);
    let identifier = s.cluster.system_identifier();
    let has_host = section.is_some_and(|section| section.host.is_some());
    let lacks_token_timeline = facts.zip(sql).is_some_and(|(remote, sql)| {
        let is_stuck = sql.in_recovery && !sql.streams_on(sql.timeline);
        is_stuck && has_awaited_timeline(s.cluster, remote, sql.timeline)
    });
    StandbyStatus {
        remote: section.map(|section| remote(s, section)),
        relation: section.map(|it| relation(it, facts, identifier)).unwrap_or_default(),
        behind_remote: section.is_some() && (is_behind_remote(facts, sql) || lacks_token_timeline),
        remote_writes: facts.is_some_and(|facts| facts.accepts_writes == Some(true)),
        remote_timeline: facts
            .filter(|facts| facts.relation(identifier) == RemoteRelation::Same)
            .map_or(0, |facts| facts.timeline),
        may_be_promoted: s.dynamic.leaves_standby && may_be_promoted(s, section),
        never_followed,
        is_taken_over: s.cluster.takeover_with(own).is_some(),
        demotion: match (s.cluster.standby.as_ref().is_some_and(|it| it.owes_demotion), facts) {
            (false, _) => Demotion::Settled,
            (true, None) => Demotion::Unknown,
            (true, Some(facts)) if facts.accepts_writes == Some(true) => Demotion::Settled,
            (true, Some(facts)) if is_demotion_abandoned(s, section, facts) => Demotion::Owed,
            // An unresponsive remote may be writable, so no member is promoted just to step down.
            (true, Some(facts)) if facts.answered_by.is_none() && has_host => Demotion::Unknown,
            (true, Some(_)) => Demotion::Owed,
        },
    }
}

fn remote(s: &Sources, section: &StandbyCluster) -> Remote {
    let port = section.port.unwrap_or(5432);
    let slot = section.primary_slot_name.clone().filter(|_| s.uses_slots());
    let source = section.host.as_deref().map(|host| Source::remote(host, port, slot));
    Remote { source, methods: s.methods.clone() }
}

/// Returns true if the demotion was abandoned, so that this cluster, which never followed the
/// remote, remains a primary cluster. That is the case if the section was removed and a later poll
/// did not find the remote writable. If the request names a WAL position, the promotion conditions
/// must be met instead, because a stopped server cannot show that it has reached it.
fn is_demotion_abandoned(
    s: &Sources,
    section: Option<&StandbyCluster>,
    facts: &RemoteFacts,
) -> bool {
    let request = s.cluster.standby.as_ref().and_then(|standby| standby.order.as_ref());
    let names_position = request.is_some_and(|request| request.token.is_some());
    let is_polled = facts.config_version == s.cluster.config_version && !s.cluster.is_paused();
    s.dynamic.leaves_standby && (is_polled && !names_position || may_be_promoted(s, section))
}

fn may_be_promoted(s: &Sources, section: Option<&StandbyCluster>) -> bool {
    let own = s.heard.get(&s.own).copied();
    section.is_some_and(|section| check_promotion(s.cluster, section, own).is_ok())
}
