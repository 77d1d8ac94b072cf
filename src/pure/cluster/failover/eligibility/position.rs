//! Determines a member's effective WAL position and whether it is sufficient to become the leader.
use super::{EffectivePosition, Election, Ineligible};
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{DataDirectory, Facts};
use crate::cluster::state::Member;
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;

/// Returns the position of a running, responding PostgreSQL, since only that can be promoted. A new
/// replica that is still catching up is accepted, as it could never finish without a leader.
pub(super) fn reported_position(
    election: &Election,
    member: &Member,
    facts: &Facts,
) -> Result<EffectivePosition, Ineligible> {
    match (&facts.sql, &facts.data) {
        (Some(sql), _) if facts.state == PgState::Running => {
            if !sql.in_recovery && election.leader_runs {
                return Err(Ineligible::NotStandby);
            }
            let (timeline, position) = (sql.timeline, sql.position());
            let unknown = Ineligible::UnknownTimeline { timeline, position };
            position_on_leader_history(election, member, sql).ok_or(unknown)
        }
        (_, DataDirectory::Empty | DataDirectory::Incomplete) => {
            Err(Ineligible::NoCompleteCopy { state: facts.state })
        }
        _ => Err(match &facts.sql_failure {
            Some(failure) => Ineligible::Denied { failure: failure.text.clone() },
            None => Ineligible::NotAnswering { state: facts.state },
        }),
    }
}

/// Returns a server's timeline and LSN on the history that the leaders followed, or `None` if the
/// point where it diverged is unknown. WAL written after a manual promotion is not progress: other
/// members lack it, and this server lacks what the leader wrote since. After the pause the server
/// is a standby again, and may not have replayed up to that point yet.
pub(super) fn position_on_leader_history(
    election: &Election,
    member: &Member,
    sql: &SqlFacts,
) -> Option<EffectivePosition> {
    let is_past_leader = |timeline: u32| election.led_on.is_some_and(|on| timeline > on);
    // The member's own record also applies if the last lease holder never reported a timeline.
    let was_promoted = is_past_leader(sql.timeline) || sql.wrote_without_lease();
    if !was_promoted || election.is_chosen_by_operator(member) || election.is_standby_cluster() {
        return Some((sql.timeline, sql.position()));
    }
    let left = sql.left.filter(|left| !is_past_leader(left.timeline))?;
    Some((left.timeline, left.at.min(sql.position())))
}

/// Returns the effective part of a member's position. WAL that a later leader did not inherit is an
/// old leader's tail and is not progress. A member that the operator names is accepted as it is.
pub(super) fn effective_position(
    election: &Election,
    member: &Member,
    timeline: u32,
    position: Lsn,
) -> Result<EffectivePosition, Ineligible> {
    let raw =
        election.wants(member) || election.is_standby_cluster() || timeline >= election.timeline;
    let known = election.timelines.shared_position(timeline, position);
    known
        .or(raw.then_some((timeline, position)))
        .ok_or(Ineligible::UnknownTimeline { timeline, position })
}

pub(super) fn check_lag(
    election: &Election,
    member: &Member,
    facts: &Facts,
    (timeline, position): EffectivePosition,
) -> Result<(), Ineligible> {
    let lag_bytes = election.optime.since(position);
    let state = facts.sql.as_ref().and_then(|sql| sql.replication_state.as_deref());
    let catches_up = election.leader_runs && state == Some("streaming");
    let may_lag =
        election.is_chosen_by_operator(member) || election.is_standby_cluster() || catches_up;
    if !may_lag && lag_bytes > election.dynamic.maximum_lag_on_failover {
        return Err(Ineligible::Lags { timeline, position, lag_bytes });
    }
    Ok(())
}

pub(super) fn check_timeline(
    election: &Election,
    member: &Member,
    (timeline, position): EffectivePosition,
) -> Result<(), Ineligible> {
    let is_older = election.dynamic.check_timeline && timeline < election.timeline;
    if is_older && !election.is_chosen_by_operator(member) && !election.is_standby_cluster() {
        let lag_bytes = election.optime.since(position);
        return Err(Ineligible::OlderTimeline { timeline, position, lag_bytes });
    }
    Ok(())
}
