//! The monitoring query, which returns all facts about a running server.
mod local_commits;
mod names;
mod rows;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio_postgres::SimpleQueryRow;

use crate::postgres::Connection;
use crate::postgres::client::error::Refusal;
use crate::postgres::client::kept::Kept;
use crate::postgres::client::session::Session;
use crate::postgres::client::{bytes, urgent};
use local_commits::LocalCommits;
use names::Names;
use rows::{SlotRow, WalsenderRow};
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::postgres::delta::control_file;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::Problem;

/// The time after which a commit that waits for a standby counts as blocked.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(2);
const UNPARSABLE: &str = "could not parse the result of the monitoring query";

/// Prepares a single statement for PostgreSQL 13 to 19. Functions that are not allowed during
/// recovery are guarded by a CASE. When nothing is streaming, the control file may be one timeline
/// behind the WAL that was received and replayed, so the timeline is also taken from the file names.
///
/// Planning takes four times as long as execution, and a leader change waits for several results.
///
/// No lock may block the statement. It reads no view, and it neither sorts nor joins, because
/// PostgreSQL would look up the operators at the first row. It reads the control file as bytes,
/// because the `pg_control_*` functions wait while another process flushes that file.
pub(super) fn preparation() -> String {
    let names = bytes::of("current_setting('synchronous_standby_names')");
    let slots = bytes::of("(SELECT json_agg(slot) FROM pg_get_replication_slots() slot)::text");
    format!(
        r#"PREPARE surus_facts AS
WITH here AS (SELECT pg_is_in_recovery() AS rec),
receiver AS (
    SELECT status, received_tli, latest_end_lsn FROM pg_stat_get_wal_receiver()
    WHERE status <> 'connecting'),
startup AS (
    SELECT pid, wait_event_type, wait_event FROM pg_stat_get_activity(NULL)
    WHERE backend_type = 'startup' LIMIT 1)
SELECT here.rec AS in_recovery,
    current_setting('server_version_num') AS server_version,
    pg_read_binary_file('global/pg_control', 0, 512) AS control_file,
    to_char(pg_postmaster_start_time() AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US')
        || '+00:00' AS postmaster_start_time,
    pg_conf_load_time() AS conf_load_time,
    CASE WHEN here.rec THEN coalesce((SELECT received_tli FROM receiver),
            (SELECT max(('x' || substr(name, 1, 8))::bit(32)::int)
                FROM pg_ls_waldir() WHERE name COLLATE "C" ~ '^[0-9A-F]{{24}}$'), 0)
        ELSE ('x' || substr(pg_walfile_name(pg_current_wal_insert_lsn()), 1, 8))::bit(32)::int
        END AS timeline,
    CASE WHEN here.rec THEN NULL ELSE pg_current_wal_flush_lsn() END AS flush_lsn,
    CASE WHEN here.rec THEN pg_last_wal_receive_lsn() END AS receive_lsn,
    CASE WHEN here.rec THEN pg_last_wal_replay_lsn() END AS replay_lsn,
    CASE WHEN here.rec THEN (SELECT pid FROM startup) END AS recovery_pid,
    CASE WHEN here.rec THEN (SELECT wait_event_type IN ('Lock', 'BufferPin', 'Buffer')
        OR wait_event LIKE 'RecoveryConflict%' FROM startup) END AS replay_conflict,
    CASE WHEN here.rec THEN (SELECT (1000 * EXTRACT(epoch FROM
            current_setting('recovery_min_apply_delay')::interval))::bigint
        FROM startup WHERE wait_event = 'RecoveryApplyDelay') END AS apply_delay_ms,
    CASE WHEN here.rec THEN to_char(pg_last_xact_replay_timestamp() AT TIME ZONE 'UTC',
        'YYYY-MM-DD HH24:MI:SS.US') || '+00:00' END AS replay_timestamp,
    CASE WHEN here.rec THEN pg_is_wal_replay_paused() ELSE false END AS replay_paused,
    CASE WHEN NOT here.rec THEN NULL
        WHEN (SELECT status FROM receiver) = 'streaming' THEN 'streaming'
        WHEN current_setting('restore_command', true) <> ''
        THEN 'in archive recovery' END AS replication_state,
    (SELECT latest_end_lsn FROM receiver) AS latest_end_lsn,
    {names} AS synchronous_standby_names,
    current_setting('synchronous_commit') AS synchronous_commit,
    CASE WHEN NOT here.rec THEN (
        SELECT string_agg(concat_ws(' ', pid, backend_xid, query_start), ',')
        FROM pg_stat_get_activity(NULL) WHERE wait_event = 'SyncRep') END AS waiting_commits,
    {slots} AS slots,
    (SELECT json_agg((SELECT json_build_object('pid', sender.pid, 'usesysid', usesysid,
            'application_name', application_name, 'client_addr', host(client_addr),
            'state', sender.state, 'sync_state', sync_state, 'sync_priority', sync_priority,
            'flush_lsn', flush_lsn, 'replay_lsn', replay_lsn)
        FROM pg_stat_get_activity(sender.pid)))
        FROM pg_stat_get_wal_senders() sender) AS replication
FROM here"#
    )
}

/// Replaces a control file that was read during a write, or whose layout is unknown.
const CONTROL_QUERY: &str = "SELECT system_identifier, redo_lsn, \
    GREATEST(timeline_id, min_recovery_end_timeline) AS timeline \
    FROM pg_control_system(), pg_control_checkpoint(), pg_control_recovery()";

/// Queries the server over a persistent connection. A refused login is retried with backoff.
#[derive(Default)]
#[cfg(feature = "testing")]
pub struct Monitor {
    session: Option<Arc<Kept>>,
    polls: Polls,
}

#[cfg(feature = "testing")]
impl Monitor {
    /// Queries the facts once, and reconnects once if the connection was lost. Takes at most about
    /// 6 s, unless `to` has a longer statement timeout. Closes the old connection if `to` changed.
    ///
    /// # Errors
    /// Returns a [`Refusal`]. During the backoff after a refused login, the same refusal is
    /// returned again.
    pub async fn facts(&mut self, to: &Connection) -> Result<SqlFacts, Refusal> {
        self.session.take_if(|kept| !kept.serves(to));
        let kept = self.session.get_or_insert_with(|| {
            Kept::new(to, crate::postgres::client::owner::HEARTBEAT, preparation())
        });
        self.polls.run(kept, to).await
    }
}

/// Runs polls, which may overlap.
#[derive(Default)]
pub(super) struct Polls(Mutex<Remembered>);

#[derive(Default)]
struct Remembered {
    names: Names,
    local_commits: LocalCommits,
    /// The commits that waited for a standby in the last poll, and when each was first seen.
    waiting_since: BTreeMap<String, Instant>,
    waiting_commits: Option<u32>,
}

impl Polls {
    pub(super) async fn run(&self, kept: &Arc<Kept>, to: &Connection) -> Result<SqlFacts, Refusal> {
        let session = kept.get().await?.with_timeout_of(to);
        match self.query(&session).await {
            Err(_) if session.is_closed() => {
                self.query(&kept.get().await?.with_timeout_of(to)).await
            }
            result => result,
        }
        .map_err(Refusal::Failed)
    }

    /// Returns the number of blocked commits in the last successful poll.
    pub(super) fn waiting_commits(&self) -> Option<u32> {
        self.remembered().waiting_commits
    }

    fn remembered(&self) -> MutexGuard<'_, Remembered> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn query(&self, session: &Session) -> Result<SqlFacts, Problem> {
        let rows = session.rows(urgent::FACTS).await?;
        let row = rows.first().ok_or("the monitoring query returned no rows")?;
        let mut facts = facts(row).ok_or(UNPARSABLE)?;
        let timeline;
        (facts.system_identifier, timeline, facts.redo_lsn) = control(session, row).await?;
        if facts.in_recovery {
            facts.timeline = facts.timeline.max(timeline);
        }
        let slots: Vec<SlotRow> = rows::parse(column(row, "slots")).ok_or(UNPARSABLE)?;
        let senders: Vec<WalsenderRow> =
            rows::parse(column(row, "replication")).ok_or(UNPARSABLE)?;
        let mut names = self.remembered().names.clone();
        let databases = Vec::from_iter(slots.iter().filter_map(|row| row.datoid.as_deref()));
        let roles = Vec::from_iter(senders.iter().filter_map(|row| row.usesysid.as_deref()));
        names.refresh(session, &databases, &roles).await;
        facts.slots = rows::slots(slots, &names);
        facts.replication = rows::walsenders(senders, &names);
        let mut local_commits = self.remembered().local_commits;
        local_commits.add_to(&mut facts, session).await;
        let mut remembered = self.remembered();
        (remembered.names, remembered.local_commits) = (names, local_commits);
        remembered.observe_commits(column(row, "waiting_commits").unwrap_or_default());
        Ok(facts)
    }
}

impl Remembered {
    fn observe_commits(&mut self, waiting: &str) {
        let (earlier, now) = (std::mem::take(&mut self.waiting_since), Instant::now());
        let since = |commit: &str| (commit.to_owned(), earlier.get(commit).copied().unwrap_or(now));
        self.waiting_since = waiting.split_terminator(',').map(since).collect();
        let blocked = self.waiting_since.values().filter(|since| now - **since >= COMMIT_WAIT_MAX);
        self.waiting_commits = blocked.count().try_into().ok();
    }
}

/// Returns the system identifier, the newest timeline and the redo LSN in the control file.
async fn control(session: &Session, facts: &SimpleQueryRow) -> Result<(String, u32, Lsn), Problem> {
    let file = bytes::decode(column(facts, "control_file").unwrap_or_default());
    if let Some(found) = control_file::identity_and_redo(&file) {
        return Ok(found);
    }
    let parse = |row: &SimpleQueryRow| {
        let identifier = control_file::unsigned_identifier(column(row, "system_identifier")?);
        Some((identifier, column(row, "timeline")?.parse().ok()?, lsn(row, "redo_lsn")))
    };
    Ok(session.rows(CONTROL_QUERY).await?.first().and_then(parse).ok_or(UNPARSABLE)?)
}

fn column<'a>(row: &'a SimpleQueryRow, name: &str) -> Option<&'a str> {
    row.try_get(name).ok().flatten()
}

fn lsn(row: &SimpleQueryRow, name: &str) -> Lsn {
    column(row, name).and_then(|text| text.parse().ok()).unwrap_or(Lsn(0))
}

fn facts(row: &SimpleQueryRow) -> Option<SqlFacts> {
    let text = |name: &str| column(row, name);
    let lsn = |name: &str| lsn(row, name);
    Some(SqlFacts {
        in_recovery: text("in_recovery")? == "t",
        server_version: text("server_version")?.parse().ok()?,
        postmaster_start_time: text("postmaster_start_time")?.to_owned(),
        conf_load_time: text("conf_load_time")?.to_owned(),
        timeline: text("timeline")?.parse().ok()?,
        flush_lsn: lsn("flush_lsn"),
        receive_lsn: lsn("receive_lsn"),
        replay_lsn: lsn("replay_lsn"),
        recovery_pid: text("recovery_pid").and_then(|pid| pid.parse().ok()).unwrap_or(0),
        replay_timestamp: text("replay_timestamp").map(str::to_owned),
        replay_paused: text("replay_paused")? == "t",
        replay_conflict: text("replay_conflict") == Some("t"),
        apply_delay_ms: text("apply_delay_ms").and_then(|ms| ms.parse().ok()).unwrap_or(0),
        replication_state: text("replication_state").map(str::to_owned),
        latest_end_lsn: lsn("latest_end_lsn"),
        synchronous_standby_names: bytes::text(text("synchronous_standby_names")?),
        synchronous_commit: text("synchronous_commit")?.to_owned(),
        ..SqlFacts::default()
    })
}
