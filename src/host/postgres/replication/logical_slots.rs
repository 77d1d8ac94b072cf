//! Creates logical slots on a primary, copies them to replicas, and advances them there.
//!
//! Up to PostgreSQL 16, a slot cannot be created on a replica at the position of the primary's
//! slot. The slot's state file is therefore read from the primary, staged in the state directory,
//! and installed before the next start.
//!
//! The snapshot at the slot's restart LSN, in which PostgreSQL records the transactions in
//! progress, is copied too. Without it, decoding from that LSN skips all commits until those
//! transactions and all that overlap them have finished, and the consumer silently misses changes.
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::os::procfs::blocking;
use crate::postgres::client::session::{Session, literal};
use crate::postgres::client::urgent;
use crate::postgres::{Connection, DataDir, Server, TOOL_TIMEOUT, Wal};
use crate::state_files::STAGED_SLOT_PREFIX;
use surus_pure::cluster::facts::sql::Slot;
use surus_pure::cluster::slots::synchronization::Synchronization;
use surus_pure::config::Decoding;
use surus_pure::postgres::delta::control_file;
use surus_pure::postgres::format::slot_state::{self, SlotState};
use surus_pure::postgres::version::{Feature, Version, has_known_formats};
use surus_pure::postgres::wal::file_name;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt};

const APPLICATION_NAME: &str = "Surus slots";
/// Separator between the state and the Base64-encoded snapshot in a staged file.
const SNAPSHOT_SEPARATOR: char = ':';
/// Maximum size of a file that is read from the primary. A snapshot has four bytes per transaction.
const FILE_BYTES_MAX: u32 = 16 << 20;
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The empty file in a slot's directory that distinguishes a copy from a slot that a consumer has
/// created on the standby. PostgreSQL ignores it, and removes it with the slot.
const COPY_MARKER: &str = "surus_copy";

const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// The sessions of one round of advances, by database.
#[derive(Default)]
pub struct SlotSessions(BTreeMap<String, Session>);

impl Server {
    /// Creates a logical slot. Waits without a timeout for all current transactions to finish.
    ///
    /// # Errors
    /// Returns PostgreSQL's error, for example if the database or the plugin does not exist, or
    /// wal_level is not logical.
    pub async fn create_logical_slot(&self, name: &str, of: &Decoding) -> Result<(), Problem> {
        let session = self.session_without_timeout(&of.database).await?;
        let has_failover_slots = self.version().await?.has(Feature::FAILOVER_SLOTS);
        let failover = if has_failover_slots { ", failover => true" } else { "" };
        let (name, plugin) = (literal(name), literal(&of.plugin));
        let create = "pg_catalog.pg_create_logical_replication_slot";
        let created = session.run(&format!("SELECT {create}({name}, {plugin}{failover})")).await;
        // The only privilege that a superuser can lack is the permission for the plugin.
        created.map_err(|problem| match problem.sqlstate() {
            Some(INSUFFICIENT_PRIVILEGE) => {
                format!("{problem}; add {plugin} to the parameter output_plugin_libraries").into()
            }
            _ => problem,
        })
    }

    /// Advances a logical slot. PostgreSQL reads all WAL up to the target, and keeps no progress if
    /// it is interrupted, so there is no timeout. A slot that is already further ahead is no error.
    ///
    /// The session stays in `sessions` for the database's next slot.
    ///
    /// # Errors
    /// Returns PostgreSQL's error, for example if required WAL is missing on this server.
    pub async fn advance_logical_slot(
        &self,
        sessions: &mut SlotSessions,
        name: &str,
        database: &str,
        to: Lsn,
    ) -> Result<(), Problem> {
        let session = match sessions.0.remove(database) {
            Some(session) if !session.is_closed() => session,
            _ => self.session_without_timeout(database).await?,
        };
        let session = sessions.0.entry(database.to_owned()).or_insert(session);
        let advance = "pg_catalog.pg_replication_slot_advance";
        let name = literal(name);
        let Err(problem) = session.run(&format!("SELECT {advance}({name}, '{to}')")).await else {
            return Ok(());
        };
        // PostgreSQL reports such a slot with the same SQLSTATE as an unusable one.
        let is_ahead = format!(
            "SELECT confirmed_flush_lsn >= '{to}' FROM pg_catalog.pg_replication_slots \
             WHERE slot_name = {name}"
        );
        match session.value(&is_ahead).await?.as_deref() {
            Some("t") => Ok(()),
            _ => Err(problem),
        }
    }

    /// Terminates Surus's own sessions that are using a logical slot, and waits until they have
    /// released it. A canceled advance, or one that an earlier daemon began, may still be running.
    pub(crate) async fn end_slot_advances(&self) -> Result<(), Problem> {
        let terminate = format!(
            "SELECT pg_catalog.bool_or(pg_catalog.pg_terminate_backend(pid)) \
             FROM pg_catalog.pg_replication_slots JOIN pg_catalog.pg_stat_activity \
             ON pid = active_pid WHERE slot_type = 'logical' AND application_name = '{APPLICATION_NAME}'"
        );
        let session = self.session(APPLICATION_NAME).await?;
        while session.value(&terminate).await?.as_deref() == Some("t") {
            tokio::time::sleep(RELEASE_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Drops a slot unless a client is using it. Returns true if the slot no longer exists.
    ///
    /// # Errors
    /// Returns PostgreSQL's error.
    pub async fn drop_slot(&self, name: &str) -> Result<bool, Problem> {
        self.drop_slot_with(name, &urgent::drop_slot(name)).await
    }

    /// Like [`Server::drop_slot`], but a primary keeps the slot. The server checks this itself,
    /// because it can be promoted manually after the last poll.
    pub(crate) async fn drop_slot_on_standby(&self, name: &str) -> Result<bool, Problem> {
        let statement = format!("{} AND pg_catalog.pg_is_in_recovery()", urgent::drop_slot(name));
        self.drop_slot_with(name, &statement).await
    }

    async fn drop_slot_with(&self, name: &str, statement: &str) -> Result<bool, Problem> {
        let session = self.session(APPLICATION_NAME).await?;
        session.run(statement).await?;
        Ok(session.value(&urgent::find_slot(name)).await?.is_none())
    }

    async fn session_without_timeout(&self, database: &str) -> Result<Session, Problem> {
        let to = Connection { database: database.to_owned(), ..self.connection.clone() };
        Ok(Session::open_without_timeout(&to, APPLICATION_NAME).await?)
    }

    /// Reads the state of a slot from the server at `from` and stages it for the next start of this
    /// standby. Returns false if the WAL that the slot needs is not available locally.
    ///
    /// # Errors
    /// Returns an error if the source does not respond or the state could not be stored.
    pub async fn stage_slot(&self, from: &Connection, name: &str) -> Result<bool, Problem> {
        let session = Session::open(from, APPLICATION_NAME).await?;
        let file = format!("pg_replslot/{name}/state");
        let Some(text) = read_remote_file(&session, &file).await? else { return Ok(false) };
        let state = slot_state::parse(&decode_base64(&text)?)?;
        let snapshot = read_remote_file(&session, &snapshot_file(state.restart_lsn)).await?;
        // A new slot has no snapshot and needs none. If the state has changed, the slot has just
        // advanced and its previous snapshot was removed.
        if snapshot.is_none() && read_remote_file(&session, &file).await?.as_ref() != Some(&text) {
            return Ok(false);
        }
        let text = format!("{text}{SNAPSHOT_SEPARATOR}{}", snapshot.unwrap_or_default());
        let segment_bytes = self.control().await?.wal_segment_bytes;
        let (server, staged) = (self.clone(), self.data().staged(name));
        blocking(move || {
            let is_usable =
                state.logical && server.wal().has_wal(state.restart_lsn, segment_bytes)?;
            if is_usable {
                server.files().write_state_file(&staged, &text)?;
            }
            Ok(is_usable)
        })
        .await?
    }

    /// Returns those of `names` that are staged and whose WAL is still available. A copy of an idle
    /// slot is never advanced, so nothing else would show that its WAL is missing.
    pub(crate) async fn usable_staged(&self, names: Vec<String>) -> Result<Vec<String>, Problem> {
        let server = self.clone();
        let read = move || {
            let read =
                |name: String| Ok((server.files().read(&server.data().staged(&name))?, name));
            names.into_iter().map(read).collect::<Result<Vec<_>, Problem>>()
        };
        let mut staged = Vec::new();
        for (text, name) in blocking(read).await?? {
            let Some(text) = text else { continue };
            let state = decode_base64(text.split(SNAPSHOT_SEPARATOR).next().unwrap_or_default())?;
            staged.push((name, slot_state::parse(&state)?.restart_lsn));
        }
        if staged.is_empty() {
            return Ok(Vec::new());
        }
        let (server, segment_bytes) = (self.clone(), self.control().await?.wal_segment_bytes);
        blocking(move || {
            let mut usable = Vec::new();
            for (name, restart_lsn) in staged {
                usable.extend(server.wal().has_wal(restart_lsn, segment_bytes)?.then_some(name));
            }
            Ok(usable)
        })
        .await?
    }

    /// Fills in [`Slot::is_copy`].
    pub(crate) async fn find_copies(&self, mut slots: Vec<Slot>) -> Result<Vec<Slot>, Problem> {
        if slots.iter().all(|slot| slot.physical) {
            return Ok(slots);
        }
        let server = self.clone();
        blocking(move || {
            for slot in slots.iter_mut().filter(|slot| !slot.physical) {
                let dir = server.data_dir.join("pg_replslot").join(&slot.name);
                slot.is_copy = server.files().exists(&dir.join(COPY_MARKER))?;
            }
            Ok(slots)
        })
        .await?
    }

    /// Marks the logical slots of a stopped primary as copies. This call blocks.
    pub(crate) fn mark_slots_as_copies(&self) -> Result<(), Problem> {
        for slot in self.logical_slot_dirs()? {
            if !self.files().exists(&slot.join(COPY_MARKER))? {
                self.files().write(&slot.join(COPY_MARKER), "")?;
            }
        }
        Ok(())
    }

    /// Installs the staged slots that are in `wanted`, up to a total of `most` slots, and discards
    /// the other staged files. Returns the names of the installed slots. PostgreSQL must be
    /// stopped, and must then be started as a standby with `wal_level = logical`. This call blocks.
    ///
    /// # Errors
    /// Returns an error if a file could not be written. The slots that were already installed are
    /// complete.
    pub fn install_slots(&self, wanted: &[String], most: usize) -> Result<Vec<String>, Problem> {
        let dir = self.data_dir.join("pg_replslot");
        let mut installed = Vec::new();
        for staged in self.files().entries(&self.state_dir)? {
            let name = staged.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let Some(name) = name.strip_prefix(STAGED_SLOT_PREFIX) else { continue };
            let has_capacity = self.files().entries(&dir)?.len() < most;
            let exists = self.files().exists(&dir.join(name))?;
            let text = self.files().read(&staged)?.unwrap_or_default();
            // Remove the staged file first, so that a slot that cannot be installed is not retried
            // at every start.
            self.files().remove_durably(&staged)?;
            if wanted.iter().any(|wanted| wanted == name) && has_capacity && !exists {
                let (state, snapshot) =
                    text.split_once(SNAPSHOT_SEPARATOR).unwrap_or((text.as_str(), ""));
                let state = decode_base64(state)?;
                // Install the snapshot first, so that the slot never exists without it.
                self.data().install_snapshot(&state, &decode_base64(snapshot)?)?;
                self.data().install(name, &state)?;
                installed.push(name.to_owned());
            }
        }
        Ok(installed)
    }

    /// Returns true if the data directory contains a logical slot, in which case PostgreSQL only
    /// starts with `wal_level = logical`. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be read.
    pub fn has_logical_slots(&self) -> Result<bool, Problem> {
        Ok(!self.logical_slot_dirs()?.is_empty())
    }

    fn logical_slot_dirs(&self) -> Result<Vec<PathBuf>, Problem> {
        let mut found = Vec::new();
        for slot in self.files().entries(&self.data_dir.join("pg_replslot"))? {
            let bytes = self.files().read_bytes(&slot.join("state"))?.unwrap_or_default();
            if slot_state::parse(&bytes).is_ok_and(|SlotState { logical, .. }| logical) {
                found.push(slot);
            }
        }
        Ok(found)
    }

    /// Returns true if a client is running a statement or has an open transaction.
    ///
    /// # Errors
    /// Returns an error if PostgreSQL does not respond.
    pub async fn is_busy(&self) -> Result<bool, Problem> {
        const BUSY: &str = "SELECT count(*) FROM pg_catalog.pg_stat_activity WHERE state <> 'idle' \
            AND backend_type = 'client backend' AND application_name NOT LIKE 'Surus%'";
        let session = self.session(APPLICATION_NAME).await?;
        let busy = tokio::time::timeout(TOOL_TIMEOUT, session.value(BUSY)).await;
        Ok(busy.map_err(|_| "PostgreSQL did not respond")??.as_deref() != Some("0"))
    }
}

impl DataDir<'_> {
    /// Returns the major version in PG_VERSION, if there is one. This call blocks.
    pub(crate) fn data_version(&self) -> Result<Option<Version>, Problem> {
        let text = self.files().read(&self.data_dir.join("PG_VERSION"))?;
        Ok(text.and_then(|text| Version::parse(&text)))
    }

    fn staged(&self, name: &str) -> PathBuf {
        self.state_dir.join(format!("{STAGED_SLOT_PREFIX}{name}"))
    }

    fn install_snapshot(&self, slot: &[u8], snapshot: &[u8]) -> Result<(), Problem> {
        if snapshot.is_empty() {
            return Ok(());
        }
        let destination = self.data_dir.join(snapshot_file(slot_state::parse(slot)?.restart_lsn));
        self.files().write_bytes(&destination, snapshot)
    }

    /// Installs a slot atomically through a `.tmp` directory, which PostgreSQL removes if it is
    /// left behind.
    fn install(&self, name: &str, bytes: &[u8]) -> Result<(), Problem> {
        slot_state::parse(bytes)?;
        let dir = self.data_dir.join("pg_replslot");
        let (temporary, destination) = (dir.join(format!("{name}.tmp")), dir.join(name));
        let files = self.files();
        let make = || {
            if temporary.try_exists()? {
                fs::remove_dir_all(&temporary)?;
            }
            fs::create_dir(&temporary)?;
            fs::set_permissions(&temporary, fs::metadata(&dir)?.permissions())
        };
        files
            .below(&dir, make)
            .context(format_args!("could not create {}", temporary.display()))?;
        files.write_bytes(&temporary.join("state"), bytes)?;
        files.write(&temporary.join(COPY_MARKER), "")?;
        files.sync_dir(&temporary)?;
        let rename = || fs::rename(&temporary, &destination);
        files
            .below(&dir, rename)
            .context(format_args!("could not create {}", destination.display()))?;
        files.sync_dir(&dir)
    }

    /// Sets the `synced` flags of the logical slots as `plan` requires, and returns the changed
    /// slots' names. SQL cannot change this flag, so PostgreSQL must be stopped. This call blocks.
    pub(crate) fn set_synced_flags(&self, plan: &Synchronization) -> Result<Vec<String>, Problem> {
        self.postmaster().refuse_running()?;
        // A later build may keep the file's format but change the meaning of the flag.
        let control = self.files().read_bytes(&self.data_dir.join(control_file::PATH))?;
        let formats = self.data_version()?.zip(control.and_then(|it| control_file::versions(&it)));
        if !formats.is_some_and(|(version, it)| has_known_formats(version.major(), it.0, it.1)) {
            return Ok(Vec::new());
        }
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
}

impl Wal<'_> {
    /// Returns true if pg_wal contains the segment with `lsn`, on any timeline.
    fn has_wal(&self, lsn: Lsn, segment_bytes: u64) -> Result<bool, Problem> {
        let wanted = file_name(0, lsn, segment_bytes);
        let all = self.files().entries(&self.data_dir.join("pg_wal"))?;
        Ok(all.iter().any(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.len() == wanted.len() && name.get(8..) == wanted.get(8..)
        }))
    }
}

/// Returns the path of the snapshot file for an LSN, relative to the data directory.
fn snapshot_file(at: Lsn) -> String {
    format!("pg_logical/snapshots/{}.snap", at.to_string().replace('/', "-"))
}

/// Returns a file from the server's data directory in Base64, or `None` if it does not exist.
async fn read_remote_file(session: &Session, path: &str) -> Result<Option<String>, Problem> {
    let path = literal(path);
    let bytes = format!("pg_catalog.pg_read_binary_file({path}, 0, {FILE_BYTES_MAX}, true)");
    session.value(&format!("SELECT pg_catalog.encode({bytes}, 'base64')")).await
}

fn decode_base64(text: &str) -> Result<Vec<u8>, Problem> {
    let text: String = text.split_whitespace().collect();
    BASE64_STANDARD.decode(text).context("could not decode the state of a replication slot")
}

#[cfg(test)]
mod tests;
