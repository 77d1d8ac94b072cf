//! Manages the marker file of a cluster that is being bootstrapped, and the files that a restored
//! cluster needs in order to start.
//!
//! The marker exists from before the first write until all roles exist and all scripts have run, so
//! that a restarted daemon does not mistake the directory for a complete cluster. The marker
//! records the phase, so that bootstrap continues after a finished restore instead of repeating it.
mod record;

use std::fs;
use std::path::{Path, PathBuf};

use crate::log::warn_once::OrUnknown;
use crate::os::procfs::{self, blocking};
use crate::postgres::client::connect::Socket;
use crate::postgres::conf::files::without_missing_includes;
use crate::postgres::{Conf, DataDir, Server, Wal};
use surus_pure::config::CustomMethod;
use surus_pure::postgres::connection_security::requires_channel_binding;
use surus_pure::postgres::format::process_title;
use surus_pure::problem::{Problem, problem};

pub(crate) use record::RestoreRecord;

const MARKER_PREFIX: &str = "bootstrap";
/// The pg_hba file of a restored server, whose passwords are unknown and whose socket is private.
const TRUSTING_HBA: &str = "surus_recovery_hba.conf";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The bootstrap method is running or was interrupted.
    Restoring,
    /// The bootstrap method succeeded.
    Restored,
    /// The recovery settings are written. PostgreSQL itself now tracks whether recovery finished.
    Recovering,
    /// The operator's script succeeded.
    Scripted,
}

const PHASES: [(Phase, &str); 4] = [
    (Phase::Restoring, "restoring"),
    (Phase::Restored, "restored"),
    (Phase::Recovering, "recovering"),
    (Phase::Scripted, "scripted"),
];

/// Contents of the marker file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootstrapMarker {
    pub phase: Phase,
    /// `initdb`, or the name of the custom method.
    pub method: String,
    /// Checksum of the method's configuration section, or `-` for initdb. A changed section is
    /// treated as a different restore.
    fingerprint: String,
}

impl BootstrapMarker {
    pub fn of_initdb() -> BootstrapMarker {
        BootstrapMarker {
            phase: Phase::Restoring,
            method: "initdb".into(),
            fingerprint: "-".into(),
        }
    }

    pub fn of_method(method: &CustomMethod) -> BootstrapMarker {
        // The marker outlives its process, so the hash must be the same in every build.
        let fingerprint = format!("{:08x}", crc32fast::hash(format!("{method:?}").as_bytes()));
        BootstrapMarker { phase: Phase::Restoring, method: method.name.clone(), fingerprint }
    }

    pub fn at(&self, phase: Phase) -> BootstrapMarker {
        BootstrapMarker { phase, ..self.clone() }
    }

    pub fn is_same_bootstrap(&self, other: &BootstrapMarker) -> bool {
        (&self.method, &self.fingerprint) == (&other.method, &other.fingerprint)
    }

    /// Returns true for a custom restore that succeeded. It may have taken hours, so its data is
    /// moved aside instead of being removed.
    pub fn is_worth_keeping(&self) -> bool {
        self.phase > Phase::Restoring && self.fingerprint != "-"
    }

    pub fn text(&self) -> String {
        let phase = PHASES.iter().find(|(phase, _)| *phase == self.phase).map_or("", |(_, t)| t);
        format!("{MARKER_PREFIX} {phase} {} {}", self.fingerprint, self.method)
    }

    pub fn parse(mark: &str) -> Option<BootstrapMarker> {
        let mut fields = mark.splitn(4, ' ');
        fields.next().filter(|word| *word == MARKER_PREFIX)?;
        let (phase, fingerprint, method) = (fields.next()?, fields.next()?, fields.next()?);
        let (phase, _) = PHASES.iter().find(|(_, text)| *text == phase)?;
        Some(BootstrapMarker {
            phase: *phase,
            method: method.to_string(),
            fingerprint: fingerprint.to_string(),
        })
    }
}

impl Server {
    /// Advances the marker. Never returns to an earlier phase of the same bootstrap.
    pub async fn mark_bootstrap(&self, bootstrap_marker: &BootstrapMarker) -> Result<(), Problem> {
        let (server, bootstrap_marker) = (self.clone(), bootstrap_marker.clone());
        let mark = move || match server.data().bootstrap_marker()? {
            Some(known)
                if known.is_same_bootstrap(&bootstrap_marker)
                    && known.phase >= bootstrap_marker.phase =>
            {
                Ok(())
            }
            _ => server.data().mark_unfinished(&bootstrap_marker.text()),
        };
        self.held.changing(mark).await?
    }

    /// Finishes the bootstrap, after which the data directory is treated as complete.
    pub async fn seal(&self) -> Result<(), Problem> {
        let server = self.clone();
        let seal = move || {
            server.files().remove_durably(&trusting_hba(&server.data_dir))?;
            server.files().remove_durably(&server.data().restore_record_path())?;
            server.data().keep_generated_conf()?;
            server.data().mark_finished()
        };
        self.held.changing(seal).await?
    }

    /// Restores the configuration files that a backup of a managed cluster contains under different
    /// names. Also removes `triggers` and `promote`, because a request to promote the original
    /// cluster does not apply to the restored one.
    pub async fn complete_restored(&self, triggers: Vec<String>) -> Result<(), Problem> {
        let server = self.clone();
        let complete = move || {
            server.make_inner_config_dir()?;
            let dir = server.config_dir();
            let (conf, base) = (format!("{}.conf", server.conf_name), server.conf().base_conf());
            for name in [conf.as_str(), base.as_str(), "pg_hba.conf", "pg_ident.conf"] {
                server.conf().restore_conf_file(dir, name)?;
            }
            let ident = dir.join("pg_ident.conf");
            if !server.files().exists(&ident)? {
                server.files().write(&ident, "")?;
            }
            server.files().remove_durably(&server.data_dir.join("promote"))?;
            let remove = |path: &String| server.files().remove_durably(&server.data_dir.join(path));
            triggers.iter().try_for_each(remove)
        };
        self.held.changing(complete).await?
    }

    /// Writes the pg_hba file that allows only passwordless local connections. Returns its path.
    pub async fn write_trusting_hba(&self, text: String) -> Result<String, Problem> {
        let (path, server) = (trusting_hba(&self.data_dir), self.clone());
        let name = path.display().to_string();
        self.held.changing(move || server.files().write_if_changed(&path, &text)).await??;
        Ok(name)
    }

    /// Returns this server for use while that pg_hba file is in effect, which admits only sessions
    /// on the Unix socket. Its `trust` rule cannot satisfy `channel_binding=require`, so the session
    /// drops the requirement together with the password that it protects.
    pub(crate) fn under_trusting_hba(mut self) -> Server {
        self.connection.socket = Some(Socket::of(&self.data_dir, self.run_as.as_ref()));
        if requires_channel_binding(&self.connection.options) {
            self.connection.options.push(("channel_binding".into(), "disable".into()));
            self.connection.password = None;
        }
        self
    }

    /// Rotates the server log, so that the next start writes to a new file.
    pub async fn rotate_server_log(&self) -> Result<(), Problem> {
        let (server, path) = (self.clone(), self.log().log_path());
        let older = procfs::with_suffix(&path, ".1");
        blocking(move || match server.files().at(&path, || fs::rename(&path, &older)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(problem!("could not rename {}: {error}", path.display()))
            }
            _ => Ok(()),
        })
        .await?
    }

    /// Returns the activity in the process title of the startup process, such as `recovering 0000…`
    /// or `waiting for 0000…`, or `None` if there is none.
    pub async fn startup_activity(&self) -> Option<String> {
        let server = self.clone();
        let scan = move || server.postmaster().place(None)?.processes();
        let running =
            blocking(scan).await.and_then(|found| found).or_unknown("find the startup process")?;
        running
            .iter()
            .find_map(|one| process_title::startup_activity(&one.title))
            .map(str::to_owned)
    }
}

impl DataDir<'_> {
    /// Returns true if the data is a restore that can still be rejected. Its timeline must not reach
    /// the archive, because every later restore would follow it. This call blocks.
    pub(crate) fn is_unaccepted_restore(&self) -> Result<bool, Problem> {
        Ok(self.bootstrap_marker()?.is_some_and(|marker| marker.is_worth_keeping()))
    }

    /// Returns the marker of an unfinished bootstrap. The marker is ignored if the data directory
    /// is empty, because a method can succeed without creating any files. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the marker or the directory cannot be read. The directory may then
    /// contain a finished restore.
    pub fn bootstrap_marker(&self) -> Result<Option<BootstrapMarker>, Problem> {
        let is_empty = self.files().is_empty(self.data_dir)?;
        let mark = self.unfinished()?.filter(|_| !is_empty);
        Ok(mark.as_deref().and_then(BootstrapMarker::parse))
    }
}

impl Conf<'_> {
    fn restore_conf_file(&self, dir: &Path, name: &str) -> Result<(), Problem> {
        if self.files().exists(&dir.join(name))? {
            return Ok(());
        }
        let backup = self.files().read(&self.data_dir.join(format!("{name}.backup")))?;
        let Some(text) = backup else { return Ok(()) };
        let is_base = name == self.base_conf();
        let text = if is_base { without_missing_includes(&text, dir, self.files())? } else { text };
        self.files().write(&dir.join(name), &text)
    }
}

impl Wal<'_> {
    /// Returns the contents of the history file of `timeline`, or `None` if it does not exist, as
    /// for timeline 1. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn history_text(&self, timeline: u32) -> Result<Option<String>, Problem> {
        self.files().read(&self.data_dir.join(format!("pg_wal/{timeline:08X}.history")))
    }
}

/// Returns the path of the pg_hba file that allows local connections during recovery.
pub fn trusting_hba(data_dir: &Path) -> PathBuf {
    data_dir.join(TRUSTING_HBA)
}

#[cfg(test)]
mod tests;
