//! The position of a member's WAL, as far as it counts, and whether it is enough to lead.
use super::{Election, Ineligible, Kept};
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{DataDirectory, Facts};
use crate::cluster::state::Member;
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;

/// Only a PostgreSQL that runs and answers can be promoted. Its copy may still catch up: without a
/// leader it never ends that.
pub(super) fn answers(
    election: &Election,
    member: &Member,
    facts: &Facts,
) -> Result<Kept, Ineligible> {
    match (&facts.sql, &facts.data) {
        (Some(sql), _) if facts.state == PgState::Running => {
            if !sql.in_recovery && election.leader_runs {
                return Err(Ineligible::NotStandby);
            }
            let (timeline, position) = (sql.timeline, sql.position());
            let unknown = Ineligible::UnknownTimeline { timeline, position };
            led(election, member, sql).ok_or(unknown)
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

/// Timeline and position of a server on the way that leaders went. What it wrote after it was promoted by hand is no
/// progress: other members lack it, and it lacks what the leader wrote since. After the pause it is a standby again,
/// which may not have replayed that far yet. `None`: it is not known where that began.
pub(super) fn led(election: &Election, member: &Member, sql: &SqlFacts) -> Option<Kept> {
    let Some(on) = election.led_on.filter(|on| sql.timeline > *on || sql.is_beside()) else {
        return Some((sql.timeline, sql.position()));
    };
    if election.is_ordered(member) || election.only_follows() {
        return Some((sql.timeline, sql.position()));
    }
    let left = sql.left.filter(|left| left.timeline <= on)?;
    Some((left.timeline, left.at.min(sql.position())))
}

/// The part of a member's position that counts: WAL that a later leader did not take over is an old
/// leader's tail, and no progress. A member that the operator names is taken as it is.
pub(super) fn kept(
    election: &Election,
    member: &Member,
    timeline: u32,
    position: Lsn,
) -> Result<Kept, Ineligible> {
    let raw = election.wants(member) || election.only_follows() || timeline >= election.timeline;
    let known = election.timelines.kept(timeline, position);
    known
        .or(raw.then_some((timeline, position)))
        .ok_or(Ineligible::UnknownTimeline { timeline, position })
}

pub(super) fn lags(
    election: &Election,
    member: &Member,
    facts: &Facts,
    (timeline, position): Kept,
) -> Result<(), Ineligible> {
    let lag_bytes = election.optime.since(position);
    let state = facts.sql.as_ref().and_then(|sql| sql.replication_state.as_deref());
    let catches_up = election.leader_runs && state == Some("streaming");
    let may_lag = election.is_ordered(member) || election.only_follows() || catches_up;
    if !may_lag && lag_bytes > election.dynamic.maximum_lag_on_failover {
        return Err(Ineligible::Lags { timeline, position, lag_bytes });
    }
    Ok(())
}

pub(super) fn older(
    election: &Election,
    member: &Member,
    (timeline, position): Kept,
) -> Result<(), Ineligible> {
    let is_older = election.dynamic.check_timeline && timeline < election.timeline;
    if is_older && !election.is_ordered(member) && !election.only_follows() {
        let lag_bytes = election.optime.since(position);
        return Err(Ineligible::OlderTimeline { timeline, position, lag_bytes });
    }
    Ok(())
}
