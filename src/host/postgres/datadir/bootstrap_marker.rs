//! The mark of a cluster that is being created, and files that a restored one needs to start.
//!
//! From the first byte until every role exists and every script has run the directory carries a
//! mark, so that no later life of the daemon takes it for a complete cluster. The mark names the
//! phase: a finished restore is continued, not repeated.
use std::fs;
use std::path::{Path, PathBuf};

use crate::os::procfs::{self, blocking};
use crate::postgres::Server;
use crate::postgres::conf::files::without_missing;
use surus_pure::config::CustomMethod;
use surus_pure::postgres::connection_security::requires_channel_binding;
use surus_pure::problem::{Problem, problem};

const MARK: &str = "bootstrap";
/// Name of the pg_hba file that admits this machine without a password while the restored passwords
/// are unknown.
const TRUSTING_HBA: &str = "surus_recovery_hba.conf";

/// Phase of the creation of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The method runs, or was interrupted.
    Restoring,
    /// The method succeeded.
    Restored,
    /// The recovery settings are written: from here on PostgreSQL itself knows whether recovery is
    /// done.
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

/// Content of the mark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootstrapMarker {
    /// Phase that the creation has reached.
    pub phase: Phase,
    /// `initdb`, or the name of the custom method.
    pub method: String,
    /// Checksum of the method's whole section, by which a changed section counts as another
    /// restore; `-` for initdb.
    print: String,
}

impl BootstrapMarker {
    pub fn of_initdb() -> BootstrapMarker {
        BootstrapMarker { phase: Phase::Restoring, method: "initdb".into(), print: "-".into() }
    }

    pub fn of_method(method: &CustomMethod) -> BootstrapMarker {
        // The mark outlives the program that wrote it: a hash that is the same in every build.
        let print = format!("{:08x}", crc32fast::hash(format!("{method:?}").as_bytes()));
        BootstrapMarker { phase: Phase::Restoring, method: method.name.clone(), print }
    }

    pub fn at(&self, phase: Phase) -> BootstrapMarker {
        BootstrapMarker { phase, ..self.clone() }
    }

    pub fn is_of(&self, other: &BootstrapMarker) -> bool {
        (&self.method, &self.print) == (&other.method, &other.print)
    }

    /// True for a custom restore that succeeded: it may have taken hours, and is moved aside, not
    /// removed.
    pub fn is_worth_keeping(&self) -> bool {
        self.phase > Phase::Restoring && self.print != "-"
    }

    pub fn text(&self) -> String {
        let phase = PHASES.iter().find(|(phase, _)| *phase == self.phase).map_or("", |(_, t)| t);
        format!("{MARK} {phase} {} {}", self.print, self.method)
    }

    pub fn parse(mark: &str) -> Option<BootstrapMarker> {
        let mut words = mark.splitn(4, ' ');
        words.next().filter(|word| *word == MARK)?;
        let (phase, print, method) = (words.next()?, words.next()?, words.next()?);
        let (phase, _) = PHASES.iter().find(|(_, text)| *text == phase)?;
        Some(BootstrapMarker {
            phase: *phase,
            method: method.to_string(),
            print: print.to_string(),
        })
    }
}

impl Server {
    /// The mark of a creation that was begun here and is not sealed; none counts beside an empty directory, as a method
    /// that ends well may have left nothing. Blocks.
    ///
    /// # Errors
    /// The mark or the directory cannot be read: a finished restore may lie here.
    pub fn bootstrap_marker(&self) -> Result<Option<BootstrapMarker>, Problem> {
        let is_empty = self.files().is_empty(&self.data_dir)?;
        let mark = self.unfinished()?.filter(|_| !is_empty);
        Ok(mark.as_deref().and_then(BootstrapMarker::parse))
    }

    /// Moves the mark on; never back.
    pub async fn mark_bootstrap(&self, bootstrap_marker: &BootstrapMarker) -> Result<(), Problem> {
        let (server, bootstrap_marker) = (self.clone(), bootstrap_marker.clone());
        let mark = move || match server.bootstrap_marker()? {
            Some(known)
                if known.is_of(&bootstrap_marker) && known.phase >= bootstrap_marker.phase =>
            {
                Ok(())
            }
            _ => server.mark_unfinished(&bootstrap_marker.text()),
        };
        self.held.changing(mark).await?
    }

    /// Ends the creation: the directory counts as complete.
    pub async fn seal(&self) -> Result<(), Problem> {
        let server = self.clone();
        let seal = move || {
            server.files().remove(&trusting_hba(&server.data_dir))?;
            server.keep_made_conf()?;
            server.mark_finished()
        };
        self.held.changing(seal).await?
    }

    /// Puts back configuration files that a backup of a managed cluster holds under another name,
    /// and removes `triggers` and `promote`: an order to promote the original is none to the copy.
    pub async fn complete_restored(&self, triggers: Vec<String>) -> Result<(), Problem> {
        let server = self.clone();
        let complete = move || {
            server.make_inner_config_dir()?;
            let dir = server.config_dir();
            let (conf, base) = (format!("{}.conf", server.conf_name), server.base_conf());
            for name in [conf.as_str(), base.as_str(), "pg_hba.conf", "pg_ident.conf"] {
                server.put_back(dir, name)?;
            }
            let ident = dir.join("pg_ident.conf");
            if !server.files().is_there(&ident)? {
                server.files().write(&ident, "")?;
            }
            server.files().remove(&server.data_dir.join("promote"))?;
            let remove = |path: &String| server.files().remove(&server.data_dir.join(path));
            triggers.iter().try_for_each(remove)
        };
        self.held.changing(complete).await?
    }

    fn put_back(&self, dir: &Path, name: &str) -> Result<(), Problem> {
        if self.files().is_there(&dir.join(name))? {
            return Ok(());
        }
        let spare = self.files().read(&self.data_dir.join(format!("{name}.backup")))?;
        let Some(text) = spare else { return Ok(()) };
        let is_base = name == self.base_conf();
        let text = if is_base { without_missing(&text, dir, self.files())? } else { text };
        self.files().write(&dir.join(name), &text)
    }

    /// Writes the pg_hba file that admits only this machine, without a password; returns its path.
    pub async fn write_trusting_hba(&self, text: String) -> Result<String, Problem> {
        let (path, server) = (trusting_hba(&self.data_dir), self.clone());
        let name = path.display().to_string();
        self.held.changing(move || server.files().write_if_changed(&path, &text)).await??;
        Ok(name)
    }

    /// Returns this server for use while that pg_hba file is in effect. Its `trust` rules cannot
    /// satisfy `channel_binding=require`, so the session drops the requirement together with the
    /// password that it protects.
    pub(crate) fn under_trusting_hba(mut self) -> Server {
        if requires_channel_binding(&self.connection.options) {
            self.connection.options.push(("channel_binding".into(), "disable".into()));
            self.connection.password = None;
        }
        self
    }

    /// Renames the postmaster's log, so that the new one begins with the next start.
    pub async fn put_log_away(&self) -> Result<(), Problem> {
        let (server, path) = (self.clone(), self.log_path());
        let older = procfs::beside(&path, ".1");
        blocking(move || match server.files().at(&path, || fs::rename(&path, &older)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(problem!("could not rename {}: {error}", path.display()))
            }
            _ => Ok(()),
        })
        .await?
    }

    /// Activity of the startup process by its title: `recovering 0000…`, `waiting for 0000…`;
    /// `None` where none is found.
    pub async fn startup_doing(&self) -> Option<String> {
        let server = self.clone();
        let look = move || server.place(None)?.inhabitants();
        let inhabitants = blocking(look).await.and_then(|found| found).ok()?;
        inhabitants.iter().find_map(|one| {
            let (_, doing) = one.title.split_once("startup ")?;
            Some(doing.trim_matches(['\0', ' ']).to_string()).filter(|doing| !doing.is_empty())
        })
    }

    /// Text of the history file of `timeline`; `None` where it is absent, as on timeline 1. Blocks.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn history_text(&self, timeline: u32) -> Result<Option<String>, Problem> {
        self.files().read(&self.data_dir.join(format!("pg_wal/{timeline:08X}.history")))
    }
}

/// Path of the pg_hba file that admits this machine during recovery.
pub fn trusting_hba(data_dir: &Path) -> PathBuf {
    data_dir.join(TRUSTING_HBA)
}

#[cfg(test)]
mod tests;
