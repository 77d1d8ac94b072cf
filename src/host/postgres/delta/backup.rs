//! The low-level backup and the temporary replication slot of one attempt.
use std::collections::BTreeMap;

use tokio_postgres::error::SqlState;

use super::source::{Source, column, failed, parsed, session_ended};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};

const SLOT_NAME: &str = "'surus_delta_' || pg_backend_pid()";

/// PostgreSQL 15 renamed the backup functions and removed their exclusive mode.
const RENAMED_IN: u32 = 15;
const START: [&str; 2] = [
    "SELECT pg_start_backup('surus delta', true, false)::text",
    "SELECT pg_backup_start('surus delta', true)::text",
];
const STOP: [&str; 2] = [
    "SELECT lsn::text, textsend(labelfile) FROM pg_stop_backup(false, false)",
    "SELECT lsn::text, textsend(labelfile) FROM pg_backup_stop(false)",
];

const FULL_PAGE_WRITES: &str = "SELECT full_page_writes FROM pg_control_checkpoint()";

/// Lists each tablespace with NULL, and each database with a value that changes when the database
/// is moved, even if it is then moved back. A move recreates `PG_VERSION`, whose time has a
/// resolution of one second. `xmin` is used only for a recent file, because GRANT also changes it.
const LAYOUT: &str = "SELECT oid, NULL FROM pg_tablespace UNION ALL \
    SELECT oid, concat(dattablespace, modification, \
      CASE WHEN modification > backend_start - interval '2 s' THEN xmin END) \
    FROM pg_stat_get_activity(pg_backend_pid()), pg_database, pg_stat_file(concat_ws('/', \
      CASE dattablespace WHEN 1663 THEN 'base' \
        ELSE concat_ws('/', 'pg_tblspc', dattablespace, $1::text) END, \
      oid, 'PG_VERSION'), true)";

type Layout = BTreeMap<u32, Option<String>>;

pub(super) struct Backup<'a> {
    source: &'a Source,
    pub start: Lsn,
    layout: Layout,
}

impl<'a> Backup<'a> {
    /// Checks that a backup could start.
    pub async fn check(source: &Source) -> Result<(), Problem> {
        if source.server.is_standby && !has_full_page_writes(source).await? {
            // The setting may have been turned on since the last restartpoint.
            source.session.run("CHECKPOINT").await?;
            if !has_full_page_writes(source).await? {
                return Err(no_full_page_writes());
            }
        }
        reserve_wal(source).await?;
        release_wal(source).await
    }

    pub async fn start(source: &'a Source) -> Result<Backup<'a>, Problem> {
        reserve_wal(source).await?;
        let layout = layout(source).await?;
        let start = parsed(&call(source, START).await?, 0)?;
        Ok(Backup { source, start, layout })
    }

    /// Stops the backup without waiting for the archive. Returns its end and its `backup_label`.
    pub async fn stop(&self) -> Result<(Lsn, Vec<u8>), Problem> {
        let row = call(self.source, STOP).await?;
        Ok((parsed(&row, 0)?, column(&row, 1)?))
    }

    /// Returns true if a tablespace was created or a database was moved since the start. Recovery
    /// would create the tablespace at the source's location, regardless of the mapping. It would
    /// move the database by copying files that may have vanished before they were fetched.
    pub async fn has_layout_changed(&self) -> Result<bool, Problem> {
        Ok(layout(self.source).await?.iter().any(|(oid, now)| match self.layout.get(oid) {
            Some(before) => before != now,
            None => now.is_none(),
        }))
    }

    /// Drops the slot. Success proves that the slot has protected the WAL until now.
    pub async fn release(self) -> Result<(), Problem> {
        release_wal(self.source).await
    }
}

/// Calls the start or stop function under the name that the source's version uses.
async fn call(source: &Source, names: [&str; 2]) -> Result<tokio_postgres::Row, Problem> {
    let sql = names[usize::from(source.server.major >= RENAMED_IN)];
    let error = match source.session.client().query_one(sql, &[]).await {
        Ok(row) => return Ok(row),
        Err(error) => error,
    };
    // A standby reports both of its reasons for refusing a backup with this code.
    let is_refused = error.code() == Some(&SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
    if !source.server.is_standby || !is_refused {
        return Err(failed(&error));
    }
    if column(&source.row("SELECT pg_is_in_recovery()", &[]).await?, 0)? {
        return Err(no_full_page_writes());
    }
    Err("the source was promoted during the copy, which voids the backup; the next attempt \
         resumes the copy"
        .into())
}

async fn has_full_page_writes(source: &Source) -> Result<bool, Problem> {
    column(&source.row(FULL_PAGE_WRITES, &[]).await?, 0)
}

fn no_full_page_writes() -> Problem {
    "the source is a standby and has replayed WAL that was written with full_page_writes off; turn \
     the setting on and run CHECKPOINT on the primary, or copy from the primary"
        .into()
}

async fn reserve_wal(source: &Source) -> Result<(), Problem> {
    let sql = format!("SELECT pg_create_physical_replication_slot({SLOT_NAME}, true, true)");
    source.session.run(&sql).await.map_err(|problem| {
        problem!(
            "could not create a temporary replication slot on the source: {problem}; the copy \
             needs one free slot, so check max_replication_slots and wal_level there"
        )
    })
}

/// Resets the idle time of the slot, which PostgreSQL counts although the session holds it. Does
/// nothing unless `idle_replication_slot_timeout` is set.
///
/// # Errors
/// Returns an error if the control session has ended.
pub(super) async fn keep_slot_active(source: &Source) -> Result<(), Problem> {
    if source.session.is_closed() {
        return Err(session_ended());
    }
    if !source.server.expires_idle_slots {
        return Ok(());
    }
    let sql = format!(
        "SELECT pg_replication_slot_advance(slot_name, restart_lsn) FROM pg_replication_slots \
         WHERE slot_name = {SLOT_NAME}"
    );
    source.row(&sql, &[]).await.map(drop)
}

async fn release_wal(source: &Source) -> Result<(), Problem> {
    source.row(&format!("SELECT pg_drop_replication_slot({SLOT_NAME})"), &[]).await.map(drop)
}

async fn layout(source: &Source) -> Result<Layout, Problem> {
    let rows = source.session.client().query(LAYOUT, &[&source.server.tablespace_dir()]).await;
    let rows = rows.map_err(|error| failed(&error))?;
    rows.iter().map(|row| Ok((column(row, 0)?, column(row, 1)?))).collect()
}
