//! Writes the configuration files atomically with mode 0600, and preserves the originals.
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use crate::os::fs::{Files, raw_text};
use crate::postgres::process::written_files::Written;
use crate::postgres::{Conf, DataDir, Server};
use surus_pure::postgres::guc::recovery::{NAMES, remedy, setting_in, without, without_recovery};
use surus_pure::postgres::guc::settings::quoted;
use surus_pure::problem::{Problem, ResultExt};

/// The configuration files that the server starts with.
#[derive(Clone, Debug, Default)]
pub struct ConfFiles {
    /// Contents of postgresql.conf, or `None` to leave the file unchanged.
    pub postgresql_conf: Option<String>,
    /// Contents of pg_hba.conf, or `None` to leave the file unchanged.
    pub pg_hba: Option<String>,
    /// Contents of pg_ident.conf, or `None` to leave the file unchanged.
    pub pg_ident: Option<String>,
    /// Rules for a missing pg_hba.conf (`bootstrap.pg_hba`), appended to those in the data
    /// directory. A base backup of a server that stores its configuration elsewhere has no rules.
    pub hba_where_missing: Vec<String>,
    /// The signal file to start with.
    pub signal: Signal,
    /// Additional postmaster arguments, in the form `--name=value`.
    pub arguments: Vec<String>,
    /// Whether to keep the recovery settings that a custom bootstrap wrote to postgresql.auto.conf.
    pub keep_auto_conf: bool,
    /// Whether the server is that of a restore, which is no server of the cluster.
    pub is_isolated: bool,
    /// Whether Surus manages synchronous_standby_names. If so, a value set with ALTER SYSTEM is
    /// removed, because it would take precedence.
    pub owns_sync_names: bool,
    /// Generation number, obtained from `next_conf_generation` before the contents were assembled.
    /// A reload never overwrites newer files with older ones. Files with number 0 are always
    /// written.
    pub number: u64,
}

/// The signal file in the data directory at server start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Signal {
    /// No signal file, so the server starts as a primary.
    #[default]
    None,
    Standby,
    /// Point-in-time recovery of a custom bootstrap.
    Recovery,
    /// Keep the files that the custom bootstrap left.
    Keep,
}

const SYNC_NAMES: &str = "synchronous_standby_names";

impl Server {
    /// Returns the contents of postgresql.conf. Falls back to the default file name until the file
    /// with the configured name has been written.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn conf_text(&self) -> Result<Option<String>, Problem> {
        match self.files().read(&self.conf().conf_file())? {
            None => self.files().read(&self.config_dir().join("postgresql.conf")),
            text => Ok(text),
        }
    }

    /// Returns true if a server started with the configuration file `running` does not read the
    /// files written here, because its directory or name differs. This call blocks.
    pub fn is_read_elsewhere(&self, running: &str) -> bool {
        let (running, own) = (Path::new(running), self.conf().conf_file());
        let file_id = |file: &Path| {
            let meta = self.files().at(file, || fs::metadata(file)).ok()?;
            Some((meta.dev(), meta.ino()))
        };
        running.is_absolute() && running != own && file_id(running) != file_id(&own)
    }

    /// Writes the files that differ. Returns false if no setting or rule has changed. This call
    /// blocks.
    pub fn write_conf_files(&self, files: &ConfFiles) -> Result<bool, Problem> {
        self.held.record_conf_generation(files.number);
        self.make_inner_config_dir()?;
        let (dir, mut changed) = (self.config_dir(), false);
        if files.postgresql_conf.is_some() {
            preserve_base_conf(
                (dir, self.conf_name.as_str()),
                &self.conf().base_conf_backup_path()?,
                self.files(),
            )?;
        }
        let conf = files.postgresql_conf.as_ref().map(|text| self.conf().with_data_directory(text));
        let mut written = self.held.written.lock();
        written.clear();
        if let Some(text) = &conf {
            // An unreadable file is replaced, and counts as changed.
            let before = self.files().read(&self.conf().conf_file()).ok().flatten();
            changed |= self.files().write_if_changed(&self.conf().conf_file(), text)?
                && before.is_none_or(|before| !has_same_settings(&before, text));
            written.push(Written::new(self.conf().conf_file(), text));
        }
        for (name, text) in [("pg_hba.conf", &files.pg_hba), ("pg_ident.conf", &files.pg_ident)] {
            if let Some(text) = text {
                changed |= self.files().write_through_symlink(&dir.join(name), text)?;
                written.push(Written::new(dir.join(name), text));
            }
        }
        self.conf().fill_missing(&files.hba_where_missing)?;
        self.conf().write_backup_copies()?;
        self.data().write_signal(files.signal)?;
        if !files.keep_auto_conf {
            self.conf().scrub_auto_conf(conf.as_deref().unwrap_or(""), files.owns_sync_names)?;
        }
        Ok(changed)
    }

    /// Creates the configuration directory if it is inside the data directory, where it cannot
    /// exist before initdb. Other configuration directories are created when the daemon starts.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be created.
    pub fn make_inner_config_dir(&self) -> Result<(), Problem> {
        let dir = self.config_dir();
        if !dir.starts_with(&self.data_dir) || !self.files().exists(&self.data_dir)? {
            return Ok(());
        }
        let made = self.files().make_dir_like(dir, &self.data_dir);
        made.context(format_args!("postgresql.config_dir: could not create {}", dir.display()))
    }

    /// Returns the contents for a missing pg_hba.conf, or `None` if no source provides any.
    ///
    /// # Errors
    /// Returns an error if a source cannot be read.
    pub fn fallback_hba(&self, lines: &[String]) -> Result<Option<String>, Problem> {
        self.conf().fallback_contents("pg_hba.conf", lines)
    }
}

/// Returns true if two versions of postgresql.conf differ only in lines that are comments.
fn has_same_settings(one: &str, other: &str) -> bool {
    let is_setting = |line: &&str| !line.starts_with('#');
    one.lines().filter(is_setting).eq(other.lines().filter(is_setting))
}

impl Conf<'_> {
    /// Returns the path of postgresql.conf under its configured name.
    pub(crate) fn conf_file(&self) -> PathBuf {
        self.dir.join(format!("{}.conf", self.conf_name))
    }

    /// Returns the name of the original configuration file, which the generated one includes.
    pub(crate) fn base_conf(&self) -> String {
        format!("{}.base.conf", self.conf_name)
    }

    /// Returns the argument that `postgres` needs to find the configuration file, or `None` if the
    /// file is in the default location.
    pub(crate) fn conf_argument(&self) -> Option<String> {
        let file = self.conf_file();
        let is_found = file == self.data_dir.join("postgresql.conf");
        (!is_found).then(|| format!("--config_file={}", file.display()))
    }

    /// Returns the path of the backup copy of the original configuration. Falls back to the default
    /// name if only that file exists, because the source of the base backup, or this server at an
    /// earlier time, may have used the default name.
    fn base_conf_backup_path(&self) -> Result<PathBuf, Problem> {
        let usual = self.data_dir.join("postgresql.base.conf.backup");
        let spare = self.data_dir.join(format!("{}.backup", self.base_conf()));
        let is_usual = !self.files().exists(&spare)? && self.files().exists(&usual)?;
        Ok(if is_usual { usual } else { spare })
    }

    /// Appends `data_directory` to a postgresql.conf that is not in the default location. An
    /// included file may name a different data directory, and pg_rewind and operators start
    /// `postgres` with only this file.
    fn with_data_directory(&self, text: &str) -> String {
        let data_dir = quoted(&self.data_dir.display().to_string());
        match self.conf_argument() {
            Some(_) => format!("{text}data_directory = {data_dir}\n"),
            None => text.to_owned(),
        }
    }

    /// Creates a missing pg_hba.conf or pg_ident.conf from the sources that
    /// [`Server::fallback_hba`] uses. Existing files are left unchanged.
    fn fill_missing(&self, lines: &[String]) -> Result<(), Problem> {
        for (name, lines) in [("pg_hba.conf", lines), ("pg_ident.conf", &[])] {
            let path = self.dir.join(name);
            if self.files().exists(&path)? {
                continue;
            }
            if let Some(text) = self.fallback_contents(name, lines)? {
                self.files().write(&path, &text)?;
            }
        }
        Ok(())
    }

    /// Returns the backup copy, which is complete, or else the data directory's file plus `lines`.
    fn fallback_contents(&self, name: &str, lines: &[String]) -> Result<Option<String>, Problem> {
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

    /// Copies the configuration files to `.backup` names in the data directory, because some backup
    /// tools exclude the standard names. The generated postgresql.conf is not copied, because it is
    /// regenerated wherever it is needed.
    fn write_backup_copies(&self) -> Result<(), Problem> {
        let base = self.base_conf();
        for name in [base.as_str(), "pg_hba.conf", "pg_ident.conf"] {
            if let Some(text) = self.files().read(&self.dir.join(name))? {
                let spare = self.data_dir.join(format!("{name}.backup"));
                self.files().write_if_changed(&spare, &text)?;
            }
        }
        Ok(())
    }

    fn scrub_auto_conf(&self, generated: &str, owns_sync_names: bool) -> Result<(), Problem> {
        let path = self.data_dir.join("postgresql.auto.conf");
        let Some(text) = self.files().read(&path)? else { return Ok(()) };
        let mut wanted = without_recovery(&text);
        let lost = |name: &str| {
            let next = setting_in(generated, name);
            setting_in(&text, name).filter(|it| !it.is_empty() && Some(it) != next.as_ref())
        };
        let removed: Vec<&str> = NAMES.into_iter().filter(|name| lost(name).is_some()).collect();
        if !removed.is_empty() {
            tracing::warn!(
                "removing {} from postgresql.auto.conf, because Surus manages the recovery \
                 settings; put those that standbys need in postgresql.recovery_conf",
                removed.join(", ")
            );
        }
        if let Some(slot) = lost("primary_slot_name") {
            tracing::warn!(
                "not using the replication slot \"{slot}\"; {}",
                remedy("primary_slot_name")
            );
        }
        if owns_sync_names {
            let remaining = without(&wanted, |name| name.eq_ignore_ascii_case(SYNC_NAMES));
            if remaining != wanted {
                tracing::warn!(
                    "removing {SYNC_NAMES} set by ALTER SYSTEM, because synchronous_mode manages \
                     it"
                );
            }
            wanted = remaining;
        }
        self.files().write_if_changed(&path, &wanted).map(|_| ())
    }
}

impl DataDir<'_> {
    /// Creates the requested signal file and removes the other. This call blocks.
    pub(crate) fn write_signal(&self, signal: Signal) -> Result<(), Problem> {
        let wanted = match signal {
            Signal::Keep => return Ok(()),
            Signal::None => None,
            Signal::Standby => Some("standby.signal"),
            Signal::Recovery => Some("recovery.signal"),
        };
        // Create the new file first, so that a standby never looks like a primary.
        if let Some(name) = wanted {
            self.files().write_if_changed(&self.data_dir.join(name), "")?;
        }
        for name in ["standby.signal", "recovery.signal"] {
            if wanted != Some(name) {
                // Remove durably, because PostgreSQL relies on these files after a power failure.
                self.files().remove_durably(&self.data_dir.join(name))?;
            }
        }
        Ok(())
    }
}

/// Preserves the original postgresql.conf, here called `name`, as the base file that the generated
/// configuration includes. An existing base file is never overwritten.
///
/// A deleted base file is restored from its `spare` copy in the data directory. The generated file
/// must not take its place, because it would include itself and PostgreSQL would not start.
fn preserve_base_conf(
    (dir, name): (&Path, &str),
    spare: &Path,
    files: Files<'_>,
) -> Result<(), Problem> {
    let own = format!("{name}.base.conf");
    let base = dir.join(&own);
    if files.exists(&base)? {
        return Ok(());
    }
    let includes_itself = |text: &String| setting_in(text, "include").as_ref() == Some(&own);
    let originals = ["conf", "conf.backup"].map(|end| dir.join(format!("{name}.{end}")));
    for path in originals.iter().map(|path| path.as_path()).chain([spare]) {
        if let Some(text) = files.read(path)?.filter(|text| !includes_itself(text)) {
            if path != spare && copy_symlink(files, path, &base)? {
                return Ok(());
            }
            let text =
                if path == spare { without_missing_includes(&text, dir, files)? } else { text };
            return files.write(&base, &text);
        }
    }
    // Fall back to initdb's file, which sets the time zone and locale. Skip it if it has includes,
    // because the included files are next to it and not in this directory.
    let includes = |text: &String| {
        let directives = ["include", "include_if_exists", "include_dir"];
        directives.iter().any(|directive| setting_in(text, directive).is_some())
    };
    let made = files.read(&spare.with_file_name("postgresql.conf"))?.filter(|text| !includes(text));
    files.write(&base, &made.unwrap_or_default())
}

/// If the original at `path` is a symlink, makes `base` a symlink to the same target, so that the
/// operator's later changes there still apply. Returns false if `path` is not a symlink.
fn copy_symlink(files: Files<'_>, path: &Path, base: &Path) -> Result<bool, Problem> {
    let Ok(target) = files.at(path, || fs::read_link(path)) else { return Ok(false) };
    files.remove(base)?;
    let linked = files.at(base, || symlink(target, base));
    linked.context(format_args!("could not create symlink {}", base.display())).map(|()| true)
}

/// Returns `text` without includes of missing files and directories, which would keep PostgreSQL
/// from starting. Debian includes `conf.d`, and the backup copy may come from another host.
pub(crate) fn without_missing_includes(
    text: &str,
    dir: &Path,
    files: Files<'_>,
) -> Result<String, Problem> {
    let is_there =
        |name: String| files.as_postgres_user(|| dir.join(raw_text::file_name(&name)).try_exists());
    let mut kept = String::new();
    for line in text.split_inclusive('\n') {
        let named =
            ["include", "include_dir"].iter().find_map(|directive| setting_in(line, directive));
        if named
            .map_or(Ok(true), is_there)
            .context("could not check the includes of postgresql.base.conf")?
        {
            kept.push_str(line);
        }
    }
    Ok(kept)
}

#[cfg(test)]
mod tests;
