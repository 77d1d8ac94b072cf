//! Putting the configuration files in place: atomically, 0600, the originals kept.
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use crate::os::fs::Files;
use crate::postgres::Server;
use surus_pure::postgres::guc::recovery::{setting_in, without, without_recovery};
use surus_pure::postgres::guc::settings::quoted;
use surus_pure::problem::{Problem, ResultExt};

/// Configuration files to start with.
#[derive(Clone, Debug, Default)]
pub struct ConfFiles {
    /// Text of postgresql.conf; `None` leaves the file as it is.
    pub postgresql_conf: Option<String>,
    /// Text of pg_hba.conf; `None` leaves the file as it is.
    pub pg_hba: Option<String>,
    /// Text of pg_ident.conf; `None` leaves the file as it is.
    pub pg_ident: Option<String>,
    /// Rules for a missing pg_hba.conf (`bootstrap.pg_hba`), appended to those in the data
    /// directory. A copy of a server that keeps its files elsewhere has none.
    pub hba_where_missing: Vec<String>,
    /// The signal file to start with.
    pub signal: Signal,
    /// Further arguments of the postmaster, `--name=value`.
    pub arguments: Vec<String>,
    /// Keep recovery settings in postgresql.auto.conf, which a custom bootstrap wrote; otherwise
    /// they are removed.
    pub keep_auto_conf: bool,
    /// synchronous_standby_names is Surus's: one of ALTER SYSTEM, which would win, is removed.
    pub owns_sync_names: bool,
    /// Their number, drawn before the texts were put together ([`Held::begin_files`]
    /// (super::held::Held::begin_files)): a reload never writes older ones over newer ones. 0: they are
    /// always written.
    pub number: u64,
}

/// The signal file in the data directory at a start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Signal {
    /// No signal file: a primary.
    #[default]
    None,
    Standby,
    /// Point-in-time recovery of a custom bootstrap.
    Recovery,
    /// The files that the custom bootstrap left.
    Keep,
}

const SYNC_NAMES: &str = "synchronous_standby_names";

impl Server {
    /// postgresql.conf, by the name that it has here.
    pub fn conf_file(&self) -> PathBuf {
        self.config_dir().join(format!("{}.conf", self.conf_name))
    }

    /// Its text. Until it is written under a name of the operator's, the file of the usual name counts.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn conf_text(&self) -> Result<Option<String>, Problem> {
        match self.files().read(&self.conf_file())? {
            None => self.files().read(&self.config_dir().join("postgresql.conf")),
            text => Ok(text),
        }
    }

    /// True where a server that reads its settings from `running` takes nothing that is written here: it was started
    /// with another directory or name of these files. Blocks.
    pub fn is_read_elsewhere(&self, running: &str) -> bool {
        let (running, own) = (Path::new(running), self.conf_file());
        let place = |file: &Path| {
            let meta = self.files().at(file, || fs::metadata(file)).ok()?;
            Some((meta.dev(), meta.ino()))
        };
        running.is_absolute() && running != own && place(running) != place(&own)
    }

    /// Name of the original one, which ours includes.
    pub fn base_conf(&self) -> String {
        format!("{}.base.conf", self.conf_name)
    }

    /// The argument by which `postgres` finds that file; `None`: it does without.
    pub(crate) fn conf_argument(&self) -> Option<String> {
        let file = self.conf_file();
        let is_found = file == self.data_dir.join("postgresql.conf");
        (!is_found).then(|| format!("--config_file={}", file.display()))
    }

    /// Writes the files that differ; false when all three were as they should be. Blocks.
    pub fn write_conf_files(&self, files: &ConfFiles) -> Result<bool, Problem> {
        self.held.note_files(files.number);
        self.make_inner_config_dir()?;
        let (dir, mut changed) = (self.config_dir(), false);
        if files.postgresql_conf.is_some() {
            keep_base((dir, self.conf_name.as_str()), &self.spare_base()?, self.files())?;
        }
        let conf = files.postgresql_conf.as_ref().map(|text| self.with_data_directory(text));
        if let Some(text) = &conf {
            changed |= self.files().write_if_changed(&self.conf_file(), text)?;
        }
        for (name, text) in [("pg_hba.conf", &files.pg_hba), ("pg_ident.conf", &files.pg_ident)] {
            if let Some(text) = text {
                changed |= self.files().write_behind_link(&dir.join(name), text)?;
            }
        }
        self.fill_missing(&files.hba_where_missing)?;
        self.keep_spares()?;
        self.write_signal(files.signal)?;
        if !files.keep_auto_conf {
            self.scrub_auto_conf(files.owns_sync_names)?;
        }
        Ok(changed)
    }

    /// The spare copy of the original, by the usual name where it has no other: the data may be a copy of a server that
    /// has no other name for these files, or this one had none before.
    fn spare_base(&self) -> Result<PathBuf, Problem> {
        let usual = self.data_dir.join("postgresql.base.conf.backup");
        let spare = self.data_dir.join(format!("{}.backup", self.base_conf()));
        let is_usual = !self.files().is_there(&spare)? && self.files().is_there(&usual)?;
        Ok(if is_usual { usual } else { spare })
    }

    /// Creates a directory of configuration files that lies in the data directory. Before initdb it cannot be there;
    /// others are made at the daemon's start.
    ///
    /// # Errors
    /// It cannot be made.
    pub fn make_inner_config_dir(&self) -> Result<(), Problem> {
        let dir = self.config_dir();
        if !dir.starts_with(&self.data_dir) || !self.files().is_there(&self.data_dir)? {
            return Ok(());
        }
        let made = self.files().make_dir(dir);
        made.context(format_args!("postgresql.config_dir: {} cannot be made", dir.display()))
    }

    /// The text of a postgresql.conf that lies elsewhere names the data directory, as what it includes
    /// may name another one: pg_rewind and operators start `postgres` with this file alone.
    fn with_data_directory(&self, text: &str) -> String {
        let data_dir = quoted(&self.data_dir.display().to_string());
        match self.conf_argument() {
            Some(_) => format!("{text}data_directory = {data_dir}\n"),
            None => text.to_owned(),
        }
    }

    /// Writes a missing pg_hba.conf or pg_ident.conf, with the text that [`Server::hba_at_hand`]
    /// finds; existing files are left as they are.
    fn fill_missing(&self, lines: &[String]) -> Result<(), Problem> {
        for (name, lines) in [("pg_hba.conf", lines), ("pg_ident.conf", &[])] {
            let path = self.config_dir().join(name);
            if self.files().is_there(&path)? {
                continue;
            }
            if let Some(text) = self.at_hand(name, lines)? {
                self.files().write(&path, &text)?;
            }
        }
        Ok(())
    }

    /// Text for a missing pg_hba.conf; `None` where no source has one.
    ///
    /// # Errors
    /// A source cannot be read.
    pub fn hba_at_hand(&self, lines: &[String]) -> Result<Option<String>, Problem> {
        self.at_hand("pg_hba.conf", lines)
    }

    /// The spare copy, which is complete; else the data directory's own file with `lines` appended.
    fn at_hand(&self, name: &str, lines: &[String]) -> Result<Option<String>, Problem> {
        let spare = self.data_dir.join(format!("{name}.backup"));
        if let Some(text) = self.files().read(&spare)? {
            return Ok(Some(text));
        }
        let own = self.files().read(&self.data_dir.join(name))?;
        if lines.is_empty() {
            return Ok(own);
        }
        Ok(Some(format!("{}\n{}\n", own.unwrap_or_default(), lines.join("\n"))))
    }

    /// Copies configuration files to other names in the data directory: some backup tools leave out
    /// the usual names. Our own postgresql.conf is written again wherever it is needed.
    fn keep_spares(&self) -> Result<(), Problem> {
        let base = self.base_conf();
        for name in [base.as_str(), "pg_hba.conf", "pg_ident.conf"] {
            if let Some(text) = self.files().read(&self.config_dir().join(name))? {
                let spare = self.data_dir.join(format!("{name}.backup"));
                self.files().write_if_changed(&spare, &text)?;
            }
        }
        Ok(())
    }

    /// Writes and removes signal files as wanted. Blocks.
    pub fn write_signal(&self, signal: Signal) -> Result<(), Problem> {
        let wanted = match signal {
            Signal::Keep => return Ok(()),
            Signal::None => None,
            Signal::Standby => Some("standby.signal"),
            Signal::Recovery => Some("recovery.signal"),
        };
        // The wanted one first: at no moment does a standby look like a primary.
        if let Some(name) = wanted {
            self.files().write_if_changed(&self.data_dir.join(name), "")?;
        }
        for name in ["standby.signal", "recovery.signal"] {
            if wanted != Some(name) {
                // PostgreSQL itself goes by them after a power cut.
                self.files().remove_for_good(&self.data_dir.join(name))?;
            }
        }
        Ok(())
    }

    fn scrub_auto_conf(&self, owns_sync_names: bool) -> Result<(), Problem> {
        let path = self.data_dir.join("postgresql.auto.conf");
        let Some(text) = self.files().read(&path)? else { return Ok(()) };
        let mut wanted = without_recovery(&text);
        if owns_sync_names {
            let others = without(&wanted, |name| name.eq_ignore_ascii_case(SYNC_NAMES));
            if others != wanted {
                tracing::warn!("{SYNC_NAMES} of ALTER SYSTEM is removed: synchronous_mode sets it");
            }
            wanted = others;
        }
        self.files().write_if_changed(&path, &wanted).map(|_| ())
    }
}

/// Keeps the original postgresql.conf, which may be called `name` here, under the name that ours
/// includes; never overwrites it. Once it is removed, it comes back from its `spare` copy in the
/// data directory: ours in its place would include itself, and PostgreSQL not start.
fn keep_base((dir, name): (&Path, &str), spare: &Path, files: Files<'_>) -> Result<(), Problem> {
    let own = format!("{name}.base.conf");
    let base = dir.join(&own);
    if files.is_there(&base)? {
        return Ok(());
    }
    let includes_itself = |text: &String| setting_in(text, "include").as_ref() == Some(&own);
    let originals = ["conf", "conf.backup"].map(|end| dir.join(format!("{name}.{end}")));
    for path in originals.iter().map(|path| path.as_path()).chain([spare]) {
        if let Some(text) = files.read(path)?.filter(|text| !includes_itself(text)) {
            if path != spare && link_alike(files, path, &base)? {
                return Ok(());
            }
            let text = if path == spare { without_missing(&text, dir, files)? } else { text };
            return files.write(&base, &text);
        }
    }
    // initdb's own has the time zone and the locale. What a file includes lies beside it, and not here.
    let includes = |text: &String| {
        let words = ["include", "include_if_exists", "include_dir"];
        words.iter().any(|word| setting_in(text, word).is_some())
    };
    let made = files.read(&spare.with_file_name("postgresql.conf"))?.filter(|text| !includes(text));
    files.write(&base, &made.unwrap_or_default())
}

/// Lets `base` lead where the original at `path` leads, if that is a symbolic link: what an operator changes there goes
/// on counting. False where it is none.
fn link_alike(files: Files<'_>, path: &Path, base: &Path) -> Result<bool, Problem> {
    let Ok(target) = files.at(path, || fs::read_link(path)) else { return Ok(false) };
    files.remove(base)?;
    let linked = files.at(base, || symlink(target, base));
    linked.context(format_args!("could not link {}", base.display())).map(|()| true)
}

/// This text without the files and directories that it includes and that are missing here, with which PostgreSQL does
/// not start: Debian's includes `conf.d`, and the spare copy may be of another host.
pub(crate) fn without_missing(text: &str, dir: &Path, files: Files<'_>) -> Result<String, Problem> {
    let is_there = |name: String| files.by_account(|| dir.join(name).try_exists());
    let mut left = String::new();
    for line in text.split_inclusive('\n') {
        let named = ["include", "include_dir"].iter().find_map(|word| setting_in(line, word));
        if named.map_or(Ok(true), is_there).context("what postgresql.base.conf includes")? {
            left.push_str(line);
        }
    }
    Ok(left)
}

#[cfg(test)]
mod tests;
