//! Logical replication slots: made on a primary, copied to its replicas, moved there.
//!
//! Up to PostgreSQL 16 a slot cannot be made on a replica where the primary's stands. So its file is
//! read from the primary, kept in the state directory, and put into place before the next start. With it
//! goes the snapshot of the position at which it begins: PostgreSQL notes there which transactions were
//! under way. Without that, decoding that begins there leaves out what is committed until they and all
//! that were begun beside them have ended, and a consumer misses it without a word.
use std::fs;
use std::path::PathBuf;

use base64::prelude::{BASE64_STANDARD, Engine};

use super::physical_slots::drop_statement;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::client::session::{Session, literal};
use crate::postgres::{Connection, TOOL_TIMEOUT};
use surus_pure::cluster::slots::synchronization::Synchronization;
use surus_pure::config::Decoding;
use surus_pure::postgres::format::slot_state::{self, SlotState};
use surus_pure::postgres::version::Feature;
use surus_pure::postgres::wal::file_name;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt};

const NAME: &str = "Surus slots";
/// Begins the names of the files in the state directory, each with a slot's state in Base64.
const STAGED: &str = "slot.";
/// Stands in them before the snapshot, in Base64 too.
const SNAPSHOT: char = ':';
/// Limit for one file of the primary: a snapshot has four bytes for each of its transactions.
const FILE_BYTES_MAX: u32 = 16 << 20;

impl Server {
    /// Creates a logical slot. Waits, without a time limit, until the transactions end that run now.
    ///
    /// # Errors
    /// PostgreSQL's: the database or the plugin does not exist, or wal_level is not logical.
    pub async fn create_logical_slot(&self, name: &str, of: &Decoding) -> Result<(), Problem> {
        let session = self.patient_session(&of.database).await?;
        let follows = self.version().await?.has(Feature::FAILOVER_SLOTS);
        let failover = if follows { ", failover => true" } else { "" };
        let (name, plugin) = (literal(name), literal(&of.plugin));
        let create = "pg_catalog.pg_create_logical_replication_slot";
        session.run(&format!("SELECT {create}({name}, {plugin}{failover})")).await
    }

    /// Moves a logical slot forwards; PostgreSQL reads all WAL on the way.
    ///
    /// # Errors
    /// PostgreSQL's, among them that WAL is missing here.
    pub async fn advance_logical_slot(
        &self,
        name: &str,
        database: &str,
        to: Lsn,
    ) -> Result<(), Problem> {
        let session = self.patient_session(database).await?;
        let advance = "pg_catalog.pg_replication_slot_advance";
        session.run(&format!("SELECT {advance}({}, '{to}')", literal(name))).await
    }

    /// Drops a slot that no client uses now; true when none of this name is left.
    ///
    /// # Errors
    /// PostgreSQL's.
    pub async fn drop_slot(&self, name: &str) -> Result<bool, Problem> {
        let session = self.session(NAME).await?;
        session.run(&drop_statement(name)).await?;
        let left = "SELECT slot_name FROM pg_catalog.pg_replication_slots WHERE slot_name =";
        Ok(session.value(&format!("{left} {}", literal(name))).await?.is_none())
    }

    async fn patient_session(&self, database: &str) -> Result<Session, Problem> {
        let to = Connection { database: database.to_owned(), ..self.connection.clone() };
        Ok(Session::open_patient(&to, NAME).await?)
    }

    /// Reads the state of a slot of the server at `from`, for the next start of this standby; false
    /// while the WAL that the slot needs is not here.
    ///
    /// # Errors
    /// The server there does not answer, or the state could not be stored.
    pub async fn stage_slot(&self, from: &Connection, name: &str) -> Result<bool, Problem> {
        let session = Session::open(from, NAME).await?;
        let file = format!("pg_replslot/{name}/state");
        let Some(text) = file_of(&session, &file).await? else { return Ok(false) };
        let state = slot_state::parse(&bytes_of(&text)?)?;
        let snapshot = file_of(&session, &snapshot_file(state.restart_lsn)).await?;
        // A new slot has none, and needs none. Else the slot has just moved on, and its last one is gone.
        if snapshot.is_none() && file_of(&session, &file).await?.as_ref() != Some(&text) {
            return Ok(false);
        }
        let text = format!("{text}{SNAPSHOT}{}", snapshot.unwrap_or_default());
        let segment_bytes = self.control().await?.wal_segment_bytes;
        let (server, staged) = (self.clone(), self.staged(name));
        blocking(move || {
            let here = state.logical && server.has_wal(state.restart_lsn, segment_bytes)?;
            if here {
                server.files().write_note(&staged, &text)?;
            }
            Ok(here)
        })
        .await?
    }

    fn staged(&self, name: &str) -> PathBuf {
        self.state_dir.join(format!("{STAGED}{name}"))
    }

    /// True when the segment with this position is in pg_wal, on any timeline.
    fn has_wal(&self, lsn: Lsn, segment_bytes: u64) -> Result<bool, Problem> {
        let wanted = file_name(0, lsn, segment_bytes);
        let all = self.files().entries(&self.data_dir.join("pg_wal"))?;
        Ok(all.iter().any(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.len() == wanted.len() && name.get(8..) == wanted.get(8..)
        }))
    }

    /// Puts the states that were read for `wanted` into place, as long as `most` slots are not
    /// exceeded, and removes the others; returns the names. PostgreSQL must be stopped, and must be
    /// started as a standby with `wal_level = logical`. Blocks.
    ///
    /// # Errors
    /// A file could not be written: the slots that are in place are whole.
    pub fn install_slots(&self, wanted: &[String], most: usize) -> Result<Vec<String>, Problem> {
        let dir = self.data_dir.join("pg_replslot");
        let mut installed = Vec::new();
        for staged in self.files().entries(&self.state_dir)? {
            let name = staged.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let Some(name) = name.strip_prefix(STAGED) else { continue };
            let room = self.files().entries(&dir)?.len() < most;
            let there = self.files().is_there(&dir.join(name))?;
            let text = self.files().read(&staged)?.unwrap_or_default();
            // First: one that cannot be put into place must not be tried at every start.
            self.files().remove(&staged)?;
            if wanted.iter().any(|wanted| wanted == name) && room && !there {
                let (state, snapshot) = text.split_once(SNAPSHOT).unwrap_or((text.as_str(), ""));
                let state = bytes_of(state)?;
                // First: no slot is to be there without it.
                self.install_snapshot(&state, &bytes_of(snapshot)?)?;
                self.install(name, &state)?;
                installed.push(name.to_owned());
            }
        }
        Ok(installed)
    }

    fn install_snapshot(&self, slot: &[u8], snapshot: &[u8]) -> Result<(), Problem> {
        if snapshot.is_empty() {
            return Ok(());
        }
        let place = self.data_dir.join(snapshot_file(slot_state::parse(slot)?.restart_lsn));
        self.files().write_bytes(&place, snapshot)
    }

    /// PostgreSQL removes a directory that ends in `.tmp`, so that a slot is whole or not there.
    fn install(&self, name: &str, bytes: &[u8]) -> Result<(), Problem> {
        slot_state::parse(bytes)?;
        let dir = self.data_dir.join("pg_replslot");
        let (draft, place) = (dir.join(format!("{name}.tmp")), dir.join(name));
        let files = self.files();
        let make = || {
            if draft.try_exists()? {
                fs::remove_dir_all(&draft)?;
            }
            fs::create_dir(&draft)
        };
        files.below(&dir, make).context(format_args!("could not make {}", draft.display()))?;
        files.write_bytes(&draft.join("state"), bytes)?;
        files.sync_dir(&draft)?;
        let put = || fs::rename(&draft, &place);
        files.below(&dir, put).context(format_args!("could not make {}", place.display()))?;
        files.sync_dir(&dir)
    }

    /// Sets the `synced` flags of the logical slots as `plan` requires, and returns the names of the
    /// changed slots. SQL cannot change this flag, so PostgreSQL must be stopped. Blocks.
    pub(crate) fn set_synced_flags(&self, plan: &Synchronization) -> Result<Vec<String>, Problem> {
        self.refuse_running()?;
        let (files, mut changed) = (self.files(), Vec::new());
        for slot in files.entries(&self.data_dir.join("pg_replslot"))? {
            let name = slot.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let path = slot.join("state");
            let bytes = files.read_bytes(&path)?.unwrap_or_default();
            let choose = |has_failover| plan.synced_flag(&name, has_failover);
            if let Some(bytes) = slot_state::with_synced(&bytes, choose) {
                files.write_bytes(&path, &bytes)?;
                changed.push(name);
            }
        }
        Ok(changed)
    }

    /// True when a logical slot lies in the data directory: PostgreSQL does not start with it below
    /// `wal_level = logical`. Blocks.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn has_logical_slots(&self) -> Result<bool, Problem> {
        for slot in self.files().entries(&self.data_dir.join("pg_replslot"))? {
            let bytes = self.files().read_bytes(&slot.join("state"))?.unwrap_or_default();
            if slot_state::parse(&bytes).is_ok_and(|SlotState { logical, .. }| logical) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// True while clients run statements here, or hold a transaction open.
    ///
    /// # Errors
    /// PostgreSQL does not answer.
    pub async fn is_busy(&self) -> Result<bool, Problem> {
        const BUSY: &str = "SELECT count(*) FROM pg_catalog.pg_stat_activity WHERE state <> 'idle' \
            AND backend_type = 'client backend' AND application_name NOT LIKE 'Surus%'";
        let session = self.session(NAME).await?;
        let busy = tokio::time::timeout(TOOL_TIMEOUT, session.value(BUSY)).await;
        Ok(busy.map_err(|_| "PostgreSQL did not answer")??.as_deref() != Some("0"))
    }
}

/// The snapshot of the transactions that were under way at this position, below the data directory.
fn snapshot_file(at: Lsn) -> String {
    format!("pg_logical/snapshots/{}.snap", at.to_string().replace('/', "-"))
}

/// A file below the server's data directory, in Base64; `None`: it is not there.
async fn file_of(session: &Session, path: &str) -> Result<Option<String>, Problem> {
    let path = literal(path);
    let bytes = format!("pg_catalog.pg_read_binary_file({path}, 0, {FILE_BYTES_MAX}, true)");
    session.value(&format!("SELECT pg_catalog.encode({bytes}, 'base64')")).await
}

fn bytes_of(text: &str) -> Result<Vec<u8>, Problem> {
    let text: String = text.split_whitespace().collect();
    BASE64_STANDARD.decode(text).context("the state of a slot cannot be read")
}

#[cfg(test)]
mod tests;
