//! Decides which members a rolling restart still has to restart, and in which order (ROL-3, ROL-4).
//!
//! The plan is never stored. It is derived before every turn, so it follows changes of the members
//! and of the configuration.
use std::cmp::Reverse;

use serde_json::Value;

use super::survey::Survey;
use super::{RollingRestart, Way, readiness};
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::slots::cascade::upstream_chain;
use crate::cluster::state::Member;

/// The settings that must be at least as high on a standby as on its primary. Source: "Hot Standby,
/// Administrator's Overview" in the PostgreSQL manual.
const LIMITS: [&str; 5] = [
    "max_connections",
    "max_worker_processes",
    "max_wal_senders",
    "max_prepared_transactions",
    "max_locks_per_transaction",
];

/// A future turn. For [`Way::SwitchBack`], the member is the one that gets the lease back.
pub(crate) type Planned = (RaftId, Way);

/// Returns the limits whose pending value is lower than the running one.
pub(crate) fn lowered_limits(facts: &Facts) -> Vec<&'static str> {
    let number = |value: &Value| value.as_str()?.parse::<u64>().ok();
    let is_lowered = |name: &&str| {
        let change = facts.pending_restart.get(*name);
        let values = change.and_then(|it| number(&it["new_value"]).zip(number(&it["old_value"])));
        values.is_some_and(|(new, old)| new < old)
    };
    LIMITS.into_iter().filter(is_lowered).collect()
}

/// Returns the remaining turns, including the current one.
pub(crate) fn turns(survey: &Survey, restart: &RollingRestart) -> Vec<Planned> {
    let mut replicas: Vec<(RaftId, &Member)> = survey.replicas().collect();
    // A new copy starts with the current configuration and binaries.
    replicas.retain(|(id, _)| survey.unstarted_build(*id).is_none());
    replicas.sort_by_key(|(id, member)| {
        let sync = survey.cluster.sync.as_ref();
        let is_synchronous = sync.is_some_and(|sync| sync.sync_standby.contains(&member.name));
        (Reverse(upstream_chain(survey.cluster, *id).len()), is_synchronous, member.name.clone())
    });
    let replica_turns = |is_wanted: &dyn Fn(RaftId) -> bool| -> Vec<Planned> {
        let wanted = replicas.iter().filter(|(id, _)| is_wanted(*id));
        wanted.map(|(id, _)| (*id, Way::Replica)).collect()
    };
    let leader = survey.leader;
    let way = is_due(survey, restart, leader).then(|| way_of_leader(survey, restart));
    if way == Some(Way::Lowering) {
        // A replica needs a raised limit before the leader has it, and any other new setting should
        // fail on a replica first. Such a replica is restarted twice.
        let has_other_change =
            |facts: &Facts| facts.pending_restart.len() > lowered_limits(facts).len();
        let mut turns = replica_turns(&|id| {
            is_due(survey, restart, id)
                && survey.facts.get(&id).is_some_and(|it| has_other_change(it))
        });
        turns.push((leader, Way::Lowering));
        turns.extend(replica_turns(&|id| meets_conditions(survey, restart, id)));
        return turns;
    }
    let mut turns = replica_turns(&|id| is_due(survey, restart, id));
    turns.extend(way.map(|way| (leader, way)));
    let home = match way {
        Some(Way::Switchover) if restart.options.switch_back => restart.home.or(Some(leader)),
        _ => restart.home.filter(|home| *home != leader),
    };
    let home = home.filter(|home| survey.cluster.members.contains_key(home));
    turns.extend(home.map(|home| (home, Way::SwitchBack)));
    turns
}

/// Returns true if the sort order leaves the leader without a successor. A restart that begins so
/// restarts the leader in place. If a replica differs only after its own restart, the restart waits
/// instead, because the leader would probably load the same library.
pub(crate) fn lacks_successor_with_same_order(survey: &Survey) -> bool {
    let differs = |id| survey.facts.get(&id).is_some_and(|it| survey.cluster.sorts_differently(it));
    let mut able = survey.replicas().filter(|(_, it)| !it.tags.nofailover() && !it.tags.nostream());
    able.next().is_some_and(|(id, _)| differs(id)) && able.all(|(id, _)| differs(id))
}

fn way_of_leader(survey: &Survey, restart: &RollingRestart) -> Way {
    // A standby leader's limits are bound by its remote primary, whatever the order.
    let leader = survey.facts.get(&survey.leader);
    let lowers = leader.is_some_and(|facts| !lowered_limits(facts).is_empty());
    if lowers && survey.dynamic.standby_cluster.is_none() {
        return Way::Lowering;
    }
    let may_lead = |(id, it): (RaftId, &Member)| {
        !it.tags.nofailover()
            && !it.tags.nostream()
            && !survey.is_held_by_delay(id)
            && !survey.has_failing_build(id)
            && survey.slots_lost_on(id).is_empty()
    };
    let would_lose_rows = leader.is_some_and(|facts| facts.has_unlogged_rows());
    match restart.options.in_place || would_lose_rows || !survey.replicas().any(may_lead) {
        true => Way::InPlace,
        false => Way::Switchover,
    }
}

/// Returns true if the member needs a turn. A member that has had one needs another only if the
/// configuration has changed since and requires a restart.
fn is_due(survey: &Survey, restart: &RollingRestart, id: RaftId) -> bool {
    match restart.done.iter().find(|done| done.member == id) {
        None => meets_conditions(survey, restart, id),
        Some(done) => {
            let is_pending = survey.facts.get(&id).is_some_and(|it| !it.pending_restart.is_empty());
            is_pending && done.config_version < survey.cluster.config_version
        }
    }
}

/// Returns true if the member meets the operator's conditions, or could not be checked.
fn meets_conditions(survey: &Survey, restart: &RollingRestart, id: RaftId) -> bool {
    let Ok((facts, sql)) = survey.running(id) else { return true };
    let options = &restart.options;
    let is_outdated = facts.config_version < survey.cluster.config_version;
    (!options.pending || is_outdated || !facts.pending_restart.is_empty())
        && options.older_than.is_none_or(|version| sql.server_version < version)
}

/// Returns the obstacle if one of the turns would block commits however long it waited.
pub(crate) fn blocks_commits(survey: &Survey, turns: &[Planned]) -> Option<String> {
    let may_be_synchronous = |member: &Member| !member.tags.nosync() && !member.tags.nostream();
    let can_be_synchronous = |(id, member): &(RaftId, &Member)| {
        upstream_chain(survey.cluster, *id).len() == 1 && may_be_synchronous(member)
    };
    let standbys = survey.replicas().filter(can_be_synchronous).map(|it| it.0);
    let standbys: Vec<RaftId> = standbys.filter(|id| !survey.has_failing_build(*id)).collect();
    let blocks = |(id, way): &&Planned| match way {
        Way::Replica => standbys == [*id],
        Way::Switchover | Way::SwitchBack => standbys.len() < 2,
        Way::InPlace | Way::Lowering => false,
    };
    let (id, _) = turns.iter().find(blocks).filter(|_| readiness::is_strict(survey.dynamic))?;
    let name = survey.name(*id);
    let cascading =
        survey.replicas().find(|it| may_be_synchronous(it.1) && !can_be_synchronous(it));
    Some(match cascading {
        Some((_, member)) => format!(
            "without {name}, synchronous_mode_strict would block commits until {}, which is tagged \
             replicatefrom, streams from the leader",
            member.name
        ),
        None => readiness::last_standby(name),
    })
}
