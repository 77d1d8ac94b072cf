//! Monitors the recovery of a restored cluster and checks its end against the recovery target.
mod archive;
pub(super) mod candidates;
pub(super) mod launch;
pub(super) mod options;

use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;
use std::time::Duration;

use jiff::Timestamp;

use crate::node::NodeContext;
use crate::postgres::client::error::Refusal;
use crate::postgres::client::session::{Session, literal};
use crate::postgres::datadir::bootstrap_marker::RestoreRecord;
use crate::postgres::{Connection, Server};
use crate::progress::RunningStep;
use archive::Archive;
use surus_pure::cluster::cutover::Stage;
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::operation::Report;
use surus_pure::postgres::format::process_title::awaited_file;
use surus_pure::postgres::guc::recovery_target::{
    PARAMETERS, RecoveryEnd, RecoveryProgress, last_switch, left_by_restores,
};
use surus_pure::postgres::restore::missing_wal::EndOfWal;
use surus_pure::postgres::restore::server_log::{Pause, latest_pause};
use surus_pure::postgres::state::PgState;
use surus_pure::postgres::wal::timeline_history;
use surus_pure::problem::{Problem, problem};
use surus_pure::quoting::CommandLine;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Number of rejected logins after which the rejection is returned as the error.
const DENIALS_MAX: u32 = 20;
/// Time without progress after which a hint is shown for the recovery.
const STALL_THRESHOLD: Duration = Duration::from_secs(10);
const PROGRESS_QUERY: &str = "SELECT pg_catalog.pg_is_in_recovery(), \
    pg_catalog.pg_last_wal_replay_lsn(), pg_catalog.pg_last_xact_replay_timestamp()::text, \
    CASE WHEN pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_is_wal_replay_paused() END";
/// Makes a session interpret times as the startup process did, which ignores the settings of roles
/// and databases.
const SERVER_TIME_SETTINGS: &str = "SELECT pg_catalog.set_config(s.name, coalesce((\
    SELECT f.setting FROM pg_catalog.pg_file_settings f \
    WHERE pg_catalog.lower(f.name) = pg_catalog.lower(s.name) ORDER BY f.seqno DESC LIMIT 1), \
    s.boot_val), false) FROM pg_catalog.pg_settings s WHERE s.name IN ('TimeZone', 'DateStyle')";

enum RecoveryPoll {
    Ended,
    Running(RecoveryProgress),
    Denied(Problem),
}

/// Number of logins that PostgreSQL has rejected.
#[derive(Default)]
struct Denials(u32);

impl Denials {
    /// Counts a rejected login.
    ///
    /// # Errors
    /// Returns the rejection once there have been too many.
    fn record(&mut self, why: Problem) -> Result<(), Problem> {
        if self.0 >= DENIALS_MAX {
            return Err(why);
        }
        self.0 += 1;
        Ok(())
    }
}

/// Clears the published progress when the operation finishes or is cancelled.
struct ProgressGuard(Rc<NodeContext>);

impl Drop for ProgressGuard {
    fn drop(&mut self) {
        self.0.replace_recovery_progress(None);
        self.0.wake.poll.notify_one();
    }
}

/// Waits until PostgreSQL has finished recovery and publishes its progress, with a hint while it is
/// waiting for an operator. There is no timeout; the flow's delay cancels the operation.
///
/// # Errors
/// Returns an error if PostgreSQL repeatedly rejects Surus's login, or exits for a reason other
/// than the restored data.
pub async fn await_recovery(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let server = context.server()?.under_trusting_hba();
    let _doing = context.override_state(PgState::StartingAfterBootstrap);
    let _progress_guard = ProgressGuard(context.clone());
    let mut denials = Denials::default();
    let (step, hasher) = (RunningStep::begin(Step::Restore), RandomState::new());
    let (mut examined_pause, mut pause) = (None, None);
    loop {
        let Some(held) = server.postmaster_handle().await? else {
            let exit = problem!("PostgreSQL exited during recovery{}", server.log_tail());
            return launch::examine_exit(context, &server, exit).await;
        };
        match poll_recovery(&server).await {
            RecoveryPoll::Ended => return Ok(Report::Done),
            RecoveryPoll::Denied(why) => denials.record(why)?,
            RecoveryPoll::Running(mut progress) => {
                if progress.paused && examined_pause.replace(progress.lsn) != Some(progress.lsn) {
                    if launch::has_low_limits(&server).await? {
                        return Ok(Report::LimitsTooLow);
                    }
                    if let Some(why) = newer_backup(&server).await? {
                        return Ok(Report::Rejected(why));
                    }
                }
                if progress.paused && candidates::move_on(context, &server, progress.lsn).await? {
                    return Ok(Report::TargetMoved);
                }
                step.observe(Measure::of_work(hasher.hash_one((progress.lsn.0, &progress.doing))));
                // The reason is remembered, because only the end of the log is read.
                if progress.paused && pause != Some(Pause::AtTarget) {
                    pause = latest_pause(&server.log().log_lines()).or(pause);
                }
                let operators =
                    Server { connection: server.script_connection().await?, ..server.clone() };
                progress.hint =
                    hint(&operators, &progress, pause, step.check(STALL_THRESHOLD).is_err());
                publish_progress(context, progress);
            }
        }
        held.exited_within(POLL_INTERVAL).await;
    }
}

pub(super) fn publish_progress(context: &NodeContext, progress: RecoveryProgress) {
    let before = context.replace_recovery_progress(Some(progress.clone()));
    let hint = before.map(|before| before.hint);
    if !progress.hint.is_empty() && hint.as_ref() != Some(&progress.hint) {
        tracing::warn!("{}", progress.text());
    }
    context.publish();
    context.wake.poll.notify_one();
}

/// Returns advice for the operator, or an empty string while recovery is progressing normally.
fn hint(
    server: &Server,
    progress: &RecoveryProgress,
    pause: Option<Pause>,
    is_stalled: bool,
) -> String {
    if progress.paused {
        let Connection { host, port, user, database, .. } = &server.connection;
        let psql = CommandLine::new("sudo psql").option("-h", host).option("-p", port);
        let psql = psql.option("-U", user).option("-d", database);
        let resume = psql.option("-c", "SELECT pg_wal_replay_resume()");
        let reason = match pause {
            Some(Pause::AtTarget) => "at its target; inspect the data and, if it is correct,",
            Some(Pause::Requested) => "by pg_wal_replay_pause() before its target; to continue,",
            None => "for a reason that is not in the server log; to continue,",
        };
        return format!("recovery is paused {reason} run `{resume}` on this member");
    }
    let file = awaited_file(&progress.doing);
    if let (true, Some(file)) = (is_stalled, file) {
        return format!(
            "recovery is waiting for {file}; check that it is in the archive and that \
             restore_command finds it"
        );
    }
    if is_stalled && server.files().exists(&server.data_dir.join("standby.signal")) == Ok(true) {
        let promote = CommandLine::new("pg_ctl promote").option("-D", server.data_dir.display());
        return format!("standby.signal exists, so only a promotion ends recovery: {promote}");
    }
    String::new()
}

async fn poll_recovery(server: &Server) -> RecoveryPoll {
    let doing = server.startup_activity().await.unwrap_or_default();
    let starting = RecoveryProgress { doing, ..RecoveryProgress::default() };
    let session = match Session::open(&server.connection, "Surus recovery").await {
        Ok(session) => session,
        Err(Refusal::Denied(why)) => return RecoveryPoll::Denied(why),
        Err(Refusal::NotThere(_) | Refusal::Failed(_)) => return RecoveryPoll::Running(starting),
    };
    let Ok(rows) = session.rows(PROGRESS_QUERY).await else {
        return RecoveryPoll::Running(starting);
    };
    let Some(row) = rows.first() else { return RecoveryPoll::Running(starting) };
    if row.get(0) == Some("f") {
        return RecoveryPoll::Ended;
    }
    RecoveryPoll::Running(RecoveryProgress {
        lsn: row.get(1).and_then(|text| text.parse().ok()).unwrap_or_default(),
        time: row.get(2).map(str::to_string),
        paused: row.get(3) == Some("t"),
        ..starting
    })
}

/// Reads where recovery stopped. Reports [`Report::Rejected`] if that is not the target or, without
/// a target, the end of the archive. Precondition: PostgreSQL has finished recovery.
///
/// # Errors
/// Returns an error if the server does not respond or a file cannot be read.
pub async fn check_target(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let server = context.server()?.under_trusting_hba();
    let _doing = context.override_state(PgState::StartingAfterBootstrap);
    let mut end = recovery_end(&server).await?;
    context.seen.borrow_mut().last_restored_commit.clone_from(&end.time);
    let record = server.data().restore_record()?;
    if record.as_ref().is_some_and(|record| end.lsn < record.backup.checkpoint) {
        // The history file came with the backup, so it describes an earlier recovery.
        end.reached.clear();
    }
    tracing::info!(
        timeline = end.timeline,
        lsn = %end.lsn,
        time = end.time.as_deref().unwrap_or("unknown"),
        asked = end.asked,
        reached = end.reached,
        "recovery stopped"
    );
    let mut rejection = end.check_target_reached().err();
    if rejection.is_none() {
        rejection = newer_backup(&server).await?;
    }
    if rejection.is_none() {
        let is_restore = context.restore().is_some();
        rejection = skipped_commits(&server, (record.as_ref(), &end), is_restore).await?;
    }
    if let (None, Some(record)) = (&rejection, record.filter(|record| record.must_reach_end)) {
        rejection = early_end(&server, record, &end).await?;
    }
    Ok(rejection.map_or(Report::Recovered(end), Report::Rejected))
}

async fn session_for_times(server: &Server) -> Result<Session, Problem> {
    let session = Session::open_with_retries(&server.connection, "Surus recovery").await?;
    session.run(SERVER_TIME_SETTINGS).await?;
    Ok(session)
}

/// Returns a rejection if the backup is newer than the target time, as PostgreSQL interprets it.
async fn newer_backup(server: &Server) -> Result<Option<Problem>, Problem> {
    let Some(record) = server.data().restore_record()? else { return Ok(None) };
    let target = record.target.filter(|target| target.name == "recovery_target_time");
    let Some(target) = target else { return Ok(None) };
    let query = format!(
        "SELECT pg_catalog.floor(pg_catalog.date_part('epoch', {}::pg_catalog.timestamptz))::int8",
        literal(&target.value)
    );
    let seconds = session_for_times(server).await?.value(&query).await?;
    let time = seconds.and_then(|text| Timestamp::from_second(text.parse().ok()?).ok());
    let time = time.ok_or_else(|| problem!("could not convert {target} to a time"))?;
    Ok(record.backup.check_time(&target, time).err())
}

/// Returns a rejection if a recovery without a target ended before the end of the archive.
async fn early_end(
    server: &Server,
    mut record: RestoreRecord,
    end: &RecoveryEnd,
) -> Result<Option<Problem>, Problem> {
    if let Some(archive) = Archive::of(server, &[]).await? {
        let text = server.wal().history_text(end.timeline)?.unwrap_or_default();
        let end = EndOfWal {
            history: &timeline_history::parse(&text)?,
            archived: record.archived,
            wal_segment_bytes: record.backup.wal_segment_bytes,
        };
        if let Some(why) = archive.wal_after(&end).await? {
            return Ok(Some(why));
        }
    }
    record.must_reach_end = false;
    server.write_restore_record(&record).await.map(|()| None)
}

/// Rejects a recovery that lacks commits from before its target, because it followed the timeline
/// of an earlier restore. That timeline contains nothing that was written after the earlier
/// restore's target. A bootstrap is exempt if the operator has chosen the timeline.
async fn skipped_commits(
    server: &Server,
    (record, end): (Option<&RestoreRecord>, &RecoveryEnd),
    is_restore: bool,
) -> Result<Option<Problem>, Problem> {
    if !end.asked.starts_with("recovery_target_time = ") {
        return Ok(None);
    }
    let history = server.wal().history_text(end.timeline)?.unwrap_or_default();
    let before_backup = record.map(|it| left_by_restores(&history, it.backup.redo).len());
    for (index, (timeline, since)) in left_by_restores(&history, end.lsn).into_iter().enumerate() {
        // Recovery may have passed the fork without replaying any transaction.
        let is_replayed = before_backup.is_some_and(|count| index >= count);
        let session = session_for_times(server).await?;
        let left_out = format!("{}::pg_catalog.timestamptz", literal(&since));
        let query = format!(
            "SELECT ({is_restore} \
             OR pg_catalog.current_setting('recovery_target_timeline') = 'latest') \
             AND pg_catalog.current_setting('recovery_target_time')::pg_catalog.timestamptz >= {left_out} \
             AND coalesce(pg_catalog.pg_last_xact_replay_timestamp() < {left_out}, {is_replayed})"
        );
        if session.value(&query).await?.as_deref() == Some("t") {
            let remedy = match is_restore {
                true => format!("restore with --timeline {timeline}"),
                false => {
                    format!(
                        "add recovery_target_timeline: {timeline} to the method's recovery_conf"
                    )
                }
            };
            return Ok(Some(problem!(
                "recovery followed the timeline of an earlier restore, which lacks the commits \
                 from {since} onward; {remedy}"
            )));
        }
    }
    Ok(None)
}

/// Commits an empty transaction if a restore or undo is about to abandon this primary's history.
/// Recovery reaches a time only at a later commit, so the last commit could otherwise never be
/// restored by time.
pub(super) async fn mark_end_of_history(context: &NodeContext) -> Result<(), Problem> {
    let view = context.view();
    if view
        .cluster
        .cutover()
        .is_none_or(|it| it.stage != Stage::Switching || it.restore().is_none())
    {
        return Ok(());
    }
    let session = context.server()?.session("Surus restore").await?;
    session.run("SET LOCAL synchronous_commit = local; SELECT txid_current()").await.map(drop)
}

pub(super) async fn recovery_end(server: &Server) -> Result<RecoveryEnd, Problem> {
    let session = Session::open_with_retries(&server.connection, "Surus recovery").await?;
    let asked = PARAMETERS.map(|name| format!("pg_catalog.current_setting('{name}')")).join(", ");
    let query = format!(
        "SELECT ('x' || pg_catalog.substr(pg_catalog.pg_walfile_name(\
             pg_catalog.pg_current_wal_insert_lsn()), 1, 8))::bit(32)::int, \
         pg_catalog.pg_current_wal_insert_lsn(), \
         pg_catalog.pg_last_xact_replay_timestamp()::text, {asked}"
    );
    let rows = session.rows(&query).await?;
    let row = rows.first().ok_or("PostgreSQL did not report its WAL position")?;
    let timeline: u32 = row.get(0).and_then(|text| text.parse().ok()).unwrap_or_default();
    let lsn = row.get(1).and_then(|text| text.parse().ok()).unwrap_or_default();
    let targets = PARAMETERS.iter().enumerate().filter_map(|(at, name)| {
        let value = row.get(3 + at).filter(|value| !value.is_empty())?;
        Some(format!("{name} = {value}"))
    });
    let asked = targets.last().unwrap_or_default();
    let switch = server.wal().history_text(timeline)?.as_deref().and_then(last_switch);
    let (lsn, reached) = switch.unwrap_or((lsn, String::new()));
    let time = row.get(2).map(str::to_string);
    Ok(RecoveryEnd { timeline, lsn, time, asked, reached })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::testing::server_with_row;

    /// Runs the check, and returns a rejection as the error.
    async fn verdict(node: &FakeNode) -> Result<(), Problem> {
        match check_target(&node.context).await.expect("the check runs") {
            Report::Rejected(why) => Err(why),
            _ => Ok(()),
        }
    }

    #[test]
    fn hint_explains_what_recovery_waits_for() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let hint_for = |doing: &str, paused: bool, is_stalled: bool| {
            let doing = doing.to_owned();
            let progress = RecoveryProgress { doing, paused, ..RecoveryProgress::default() };
            hint(&server, &progress, Some(Pause::Requested), is_stalled)
        };
        let waits = "waiting for 000000010000000000000003";
        assert!(hint_for(waits, true, false).contains("pg_wal_replay_resume()"));
        assert!(!hint_for(waits, true, false).contains("at its target"));
        assert!(hint_for(waits, false, true).contains("check that it is in the archive"));
        assert_eq!((hint_for(waits, false, false), hint_for("", false, true)), Default::default());
        std::fs::write(server.data_dir.join("standby.signal"), "").expect("written");
        assert!(hint_for("", false, true).contains("only a promotion ends recovery"));
        assert_eq!(hint_for("", false, false), "");
    }

    /// Otherwise an operator would wait for hours to learn of a wrong password.
    #[test]
    fn repeatedly_rejected_login_is_error() {
        let mut denials = Denials::default();
        let mut ends = || denials.record("wrong password".into()).is_err();
        assert!(!(0..DENIALS_MAX).any(|_| ends()), "the next login may succeed");
        assert!(ends());
    }

    /// Otherwise clients would write to a cluster that lacks data they had, or contains data that
    /// was meant to be discarded.
    #[actix::test]
    async fn recovery_that_misses_target_fails() {
        let node = FakeNode::new("");
        let checked = async |transaction: &'static str| {
            let end = ["1", "0/3000060", "", "", "", "", "", transaction];
            node.runs_at(server_with_row(move |_| Vec::from(end.map(String::from))).await);
            verdict(&node).await
        };
        checked("").await.expect("no target was requested");
        let missed = checked("7").await.expect_err("recovery continued to the end of WAL");
        assert!(missed.says("not at the requested recovery_target_xid `7`"), "{missed}");
    }

    /// A restore to 10:00 was too early, and a second restore to 10:05 would contain no additional
    /// data. Source: pgbackrest/pgbackrest#2590.
    #[actix::test]
    async fn recovery_along_earlier_restore_timeline_is_rejected() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        let history = "1\t0/3002108\tbefore 2026-12-23 10:00:01+00\n\
            2\t0/3004730\tbefore 2026-12-23 12:00:00+00\n";
        std::fs::write(server.data_dir.join("pg_wal/00000003.history"), history).expect("written");
        let checked = async |is_missing: &'static str| {
            let end = ["3", "0/3004800", "", "", "", "", "2026-12-23 10:05:00+00", ""];
            let answer = move |asked: &str| match asked.contains("'latest'") {
                true => vec![String::from(is_missing)],
                false => Vec::from(end.map(String::from)),
            };
            node.runs_at(server_with_row(answer).await);
            verdict(&node).await
        };
        checked("f").await.expect("the first restore had the same target");
        let refused = checked("t").await.expect_err("five minutes of commits are missing");
        assert!(refused.says("add recovery_target_timeline: 1 to"), "{refused}");
    }

    #[actix::test]
    async fn progress_is_published_while_awaiting_recovery() {
        let node = FakeNode::new("");
        let shown = || node.context.seen.borrow().creation.recovery.clone();
        let waits = ProgressGuard(node.context.clone());
        let progress = RecoveryProgress { paused: true, ..RecoveryProgress::default() };
        publish_progress(&node.context, progress.clone());
        assert_eq!(shown(), Some(progress));
        drop(waits);
        assert_eq!(shown(), None);
    }
}
