//! Determines the timeline that a standby is replaying, which no SQL function reports.
//!
//! The control file may be behind it. The WAL receiver may be behind it too, or may stream a
//! timeline that replay has missed: if the new timeline's first segment is not available, PostgreSQL
//! reads the old timeline's segment past the switch point. Such a standby never replays again.
use crate::node::NodeContext;
use crate::node::state::local::Replay;
use crate::os::procfs::blocking;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::Switch;
use surus_pure::problem::Problem;

/// Returns the timeline of the replay LSN in `sql`, or an ancestor that none of `forks` ends before
/// that LSN. PostgreSQL is normally asked once for each timeline switch.
///
/// # Errors
/// Returns an error if the server has WAL of a later timeline and cannot be asked.
pub(crate) async fn find(
    context: &NodeContext,
    sql: &SqlFacts,
    forks: &[Switch],
) -> Result<Replay, Problem> {
    let recovery = (sql.postmaster_start_time.clone(), sql.recovery_pid);
    let known = context.seen.borrow().server.replay.clone().filter(|it| it.recovery == recovery);
    let mut replay = known.unwrap_or(Replay { recovery, timeline: 0, asked_at: None });
    let is_doubtful = |replay: &Replay| {
        replay.asked_at != Some(sql.replay_lsn) && is_past(sql, replay.timeline, forks)
    };
    if replay.timeline == 0 || is_doubtful(&replay) {
        let recorded = context.server()?.control_summary().await?.position().0;
        replay.timeline = replay.timeline.max(recorded);
    }
    if is_doubtful(&replay) {
        match context.server()?.replay_timeline().await {
            Ok(timeline) => replay.timeline = replay.timeline.max(timeline),
            Err(problem) if sql.timeline > replay.timeline => return Err(problem),
            Err(_) => return Ok(replay),
        }
        replay.asked_at = Some(sql.replay_lsn);
    }
    Ok(replay)
}

fn is_past(sql: &SqlFacts, timeline: u32, forks: &[Switch]) -> bool {
    forks.iter().any(|fork| fork.timeline == timeline && fork.at < sql.replay_lsn)
}

/// Removes a timeline and its receive LSN from a standby's facts if replay cannot use that WAL.
///
/// # Errors
/// Returns an error if the timeline cannot be determined.
pub(super) async fn correct(context: &NodeContext, sql: &mut SqlFacts) -> Result<Replay, Problem> {
    let (known, view) = (find(context, sql, &[]).await?, context.view());
    if known.timeline < sql.timeline && !sql.streams_on(sql.timeline) {
        // The query has taken the timeline from a file name. A missed switch is detected below.
        let server = context.server()?;
        let recorded = server.control_summary().await?.position().0.max(known.timeline);
        sql.timeline = sql.timeline.min(server.timeline_reachable_from((recorded, Lsn(0))).await?);
    }
    let mut history = Vec::new();
    if known.timeline < sql.timeline {
        let (server, timeline) = (context.server()?, sql.timeline);
        history = blocking(move || server.own_history(timeline)).await??.unwrap_or_default();
    }
    let leader = view.cluster.lease.as_ref().and_then(|lease| view.facts.get(&lease.holder));
    let left = leader.and_then(|report| report.facts.sql.as_ref()?.left);
    let earlier = |fork: &Switch| {
        let began = view.cluster.timelines.began(fork.timeline);
        began.filter(|it| (known.timeline..fork.timeline).contains(&it.timeline))
    };
    let forks: Vec<Switch> = std::iter::successors(left, earlier).chain(history.clone()).collect();
    let replay = find(context, sql, &forks).await?;
    let has_missed_switch = is_past(sql, replay.timeline, &history);
    if has_missed_switch || replay.timeline > sql.timeline {
        (sql.timeline, sql.receive_lsn) = (replay.timeline, sql.replay_lsn);
    }
    if has_missed_switch {
        sql.replication_state = None;
    }
    Ok(replay)
}
