//! Determines the timeline that a standby is replaying, which no SQL function reports.
//!
//! The control file may be behind it. The WAL receiver may be behind it too, or may stream a
//! timeline that replay has missed: if the new timeline's first segment is not available, PostgreSQL
//! reads the old timeline's segment past the switch point. Such a standby never replays again.
use crate::node::NodeContext;
use crate::node::state::local::Replay;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::cluster::consistency::fork_from_leader;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::passed_fork;
use surus_pure::problem::Problem;

/// Returns the timeline of the replay LSN in `sql`, or an ancestor for which `is_past` is false.
/// `is_past` tells whether that LSN would be past a fork on the given timeline.
///
/// # Errors
/// Returns an error if pg_wal does not show the timeline and the server cannot be asked.
pub(crate) async fn find(
    context: &NodeContext,
    sql: &SqlFacts,
    is_past: impl Fn(u32) -> bool,
) -> Result<Replay, Problem> {
    let recovery = (sql.postmaster_start_time.clone(), sql.recovery_pid);
    let known = context.seen.borrow().server.replay.clone().filter(|it| it.recovery == recovery);
    let mut replay = known.unwrap_or(Replay { recovery, timeline: 0, asked_at: None });
    let is_doubtful =
        |replay: &Replay| replay.asked_at != Some(sql.replay_lsn) && is_past(replay.timeline);
    if replay.timeline == 0 || is_doubtful(&replay) {
        let recorded = context.server()?.control_summary().await?.position().0;
        replay.timeline = replay.timeline.max(recorded);
    }
    if is_doubtful(&replay) {
        let server = context.server()?;
        replay.timeline = match candidates(&server, sql, replay.timeline).await?[..] {
            [only] => only,
            _ => server.replay_timeline().await?.max(replay.timeline),
        };
        replay.asked_at = Some(sql.replay_lsn);
    }
    Ok(replay)
}

/// Returns the timelines from `oldest` on in whose files a record may end at the replay LSN. This
/// needs no login, which a catalog lock or the connection limit could prevent.
async fn candidates(server: &Server, sql: &SqlFacts, oldest: u32) -> Result<Vec<u32>, Problem> {
    let (end, newest) = (sql.replay_lsn, server.timeline_reachable_from((oldest, Lsn(0))).await?);
    if newest.max(sql.timeline) == oldest {
        return Ok(vec![oldest]);
    }
    let Some(bytes) = server.segment_bytes().await? else { return Ok(Vec::new()) };
    let reader = server.clone();
    let history = blocking(move || reader.own_history(newest)).await??.unwrap_or_default();
    let mut found = Vec::new();
    for fork in history.iter().copied().filter(|it| it.timeline >= oldest && it.at < end) {
        let has_record = server.read_wal((fork.timeline, bytes), move |old| {
            // The segment of the fork also exists if the old timeline ends there.
            let may_continue = old.path.segment_end(fork.at) < end || old.has_record_at(fork.at)?;
            Ok(old.ends_record(end)?.unwrap_or(may_continue))
        });
        found.extend(has_record.await?.then_some(fork.timeline));
    }
    if server.read_wal((newest, bytes), move |wal| wal.ends_record(end)).await? != Some(false) {
        found.push(
            history.iter().find(|it| end <= it.at).map_or(newest, |it| it.timeline).max(oldest),
        );
    }
    Ok(found)
}

/// Removes a timeline and its receive LSN from a standby's facts if replay cannot use that WAL.
///
/// # Errors
/// Returns an error if the timeline cannot be determined.
pub(super) async fn correct(context: &NodeContext, sql: &mut SqlFacts) -> Result<Replay, Problem> {
    let (known, view) = (find(context, sql, |_| false).await?, context.view());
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
    let leader = leader.and_then(|report| report.facts.sql.as_ref());
    let misses_switch =
        |timeline| passed_fork((timeline, &[]), sql.replay_lsn, (sql.timeline, &history)).is_some();
    let is_past = |timeline| {
        let own = SqlFacts { timeline, replay_lsn: sql.replay_lsn, ..SqlFacts::default() };
        misses_switch(timeline)
            || leader.is_some_and(|it| fork_from_leader(&view.cluster, it, &own).is_some())
    };
    let replay = find(context, sql, is_past).await?;
    let has_missed_switch = misses_switch(replay.timeline);
    if has_missed_switch || replay.timeline > sql.timeline {
        (sql.timeline, sql.receive_lsn) = (replay.timeline, sql.replay_lsn);
    }
    if has_missed_switch {
        sql.replication_state = None;
    }
    Ok(replay)
}
