//! Upgrades a data directory with `pg_upgrade --link`, by way of a second directory.
//!
//! That directory is a sibling of the data directory, or is inside it if the data directory is a
//! mount point. The same applies to a separate WAL directory.
//!
//! The old cluster must stay usable until the switch, although the new one shares the files of its
//! user relations. The new version therefore runs no code of the user, and changes only its
//! catalogs, which are not shared.
mod checks;
mod configuration;
pub(crate) mod debian;
mod disk_space;
mod isolated;
mod local_files;
mod pg_upgrade;
mod placeholder;
mod progress;
pub(crate) mod replica;
mod settings;
mod subscriptions;

use std::path::PathBuf;

pub(crate) use checks::{Findings, check};
use surus_pure::operation::StopMode;
use surus_pure::postgres::wal;
use surus_pure::problem::{Problem, ResultExt, problem};

use crate::os::procfs::blocking;
use crate::os::procfs::with_suffix;
use crate::postgres::datadir::external_dirs::external_dirs;
use crate::postgres::datadir::move_aside::{create_destination, inside};
use crate::postgres::datadir::remove::remove_durably;
use crate::postgres::process::command::Stream;
use crate::postgres::{Connection, Server};

/// The port in the socket names of the isolated servers, and pg_upgrade's default.
const PORT: u16 = 50432;
/// The rules of the isolated servers, whose sockets are in a private directory.
const HBA_FILE: &str = "surus_upgrade_hba.conf";
/// The configuration files of initdb, with which the servers of pg_upgrade run.
const INITDB_FILES: [&str; 3] = ["postgresql.conf", "pg_hba.conf", "pg_ident.conf"];

/// Returns the suffix of the new data directory of the upgrade with this ID.
pub(crate) fn new_suffix(id: u64) -> String {
    format!("upgrade-{id}")
}

/// A data directory of the new major version, on the file system of the old one.
pub(crate) struct NewCluster {
    old: Server,
    new: Server,
    suffix: String,
    /// Whether the new data directory is inside the old one.
    is_nested: bool,
}

impl NewCluster {
    /// Checks that `bin_dir` has the binaries of version `major`. Creates an empty directory,
    /// unless the one with this suffix exists.
    pub(crate) async fn of(
        old: Server,
        (major, bin_dir): (u32, PathBuf),
        suffix: String,
    ) -> Result<NewCluster, Problem> {
        let (conf_name, held) = ("postgresql".into(), Default::default());
        let mut new = Server { bin_dir, config_dir: None, conf_name, held, ..old.clone() };
        let found = new.major().await?;
        if found != major {
            let wanted = placeholder::suggest_bin_dir(&new.bin_dir.to_string_lossy(), found);
            return Err(problem!(
                "postgresql.bin_dir names only version {found}; change that line to \
                 `bin_dir: {wanted}`, and run `surus ctl reload`"
            ));
        }
        let real = old.data_dir().await?;
        new.data_dir = create_destination(old.files(), &real, &suffix)?;
        // The path of a socket has at most 107 bytes, and that of a nested directory is long.
        let holder = new.data_dir.parent().filter(|parent| parent.starts_with(&real));
        let is_nested = holder.is_some();
        new.connection = Connection {
            host: holder.unwrap_or(&new.data_dir).display().to_string(),
            port: PORT,
            user: old.connection.user.clone(),
            ..Connection::default()
        };
        Ok(NewCluster { old, new, suffix, is_nested })
    }

    /// Creates the directory with the properties of the running old server, in place of any
    /// earlier attempt.
    async fn initialize(&self) -> Result<(), Problem> {
        self.discard().await?;
        let (files, found) = (self.new.files(), settings::read(&self.old).await?);
        let mut initdb = self.new.tool("initdb").arg("-D").arg(&self.new.data_dir);
        if let Some(dir) = self.old.external_wal_dir()? {
            initdb = initdb.arg("--waldir").arg(create_destination(files, &dir, &self.suffix)?);
        }
        // pg_upgrade flushes the directory when it has finished.
        let major = self.new.major().await?;
        let arguments = found.initdb_arguments(major);
        let initdb = initdb.args(["--auth=trust", "--no-sync"]).args(arguments);
        // The progress messages would hide the cause of a failure.
        initdb.run_with(&mut |stream, _| stream == Stream::Stderr).await?;
        let conf = self.new.data_dir.join("postgresql.conf");
        files.write(&conf, &(files.read(&conf)?.unwrap_or_default() + &found.conf_text(major)))?;
        files.write(&self.new.data_dir.join(HBA_FILE), "local all all trust\n")
    }

    pub(crate) async fn system_identifier(&self) -> Result<String, Problem> {
        Ok(self.new.control().await?.system_identifier)
    }

    /// Upgrades the stopped old cluster, and adds what pg_upgrade or the first start would lose.
    /// Each step must also be part of [`NewCluster::rehearse`].
    pub(crate) async fn convert(&self, jobs: Option<u32>) -> Result<(), Problem> {
        let programs = async {
            let subscriptions = self.read_final_subscriptions().await?;
            self.run_pg_upgrade(jobs).await?;
            self.write_subscriptions(subscriptions).await
        };
        let files = async {
            self.complete_files().await?;
            // pg_upgrade syncs the new cluster, and then starts it with `fsync` off to set
            // `wal_level`. If a power failure loses that change, recovery fails at the next start.
            self.new.flush().await
        };
        self.unless_disk_fills(self.supervise_conversion(programs, files)).await
    }

    /// Runs the steps of [`NewCluster::convert`] while the primary is running. A restore of the
    /// schema replaces pg_upgrade. Nothing is flushed, because that would slow down the primary.
    async fn rehearse(&self) -> Result<(), Problem> {
        self.restore_schema().await?;
        let subscriptions = self.read_subscriptions(&self.old.connection).await?;
        self.write_subscriptions(subscriptions).await?;
        self.complete_files().await
    }

    /// Prepares the stopped new cluster for its first start, which is as a standby.
    async fn complete_files(&self) -> Result<(), Problem> {
        let (old, new) = (self.old.clone(), self.new.clone());
        let complete = move || {
            new.exclude_wal_from_archive()?;
            local_files::copy(&old, &new)
        };
        self.old.held.changing(complete).await?
    }

    /// Returns the options with which the old cluster runs in isolation. The reserve does not get
    /// the WAL of that server, so a standby that read it from the archive could not follow an undo.
    /// PostgreSQL keeps the segments, and archives them if the old version returns.
    async fn old_options(&self) -> Result<Vec<String>, Problem> {
        let (hba, conf) = (self.new.data_dir.join(HBA_FILE), self.old.conf().conf_file());
        let paths =
            [("hba_file", &hba), ("config_file", &conf), ("data_directory", &self.old.data_dir)];
        let mut options = Vec::from(paths.map(|(name, at)| format!("--{name}={}", at.display())));
        options.push("--archive_command=".into());
        if self.old.major().await? >= 15 {
            options.push("--archive_library=".into());
        }
        Ok(options)
    }

    async fn discard(&self) -> Result<(), Problem> {
        // The thread of a canceled step may still be copying files.
        self.old.held.changing(|| ()).await?;
        self.old.discard_upgrade(&self.suffix).await
    }
}

impl Server {
    async fn data_dir(&self) -> Result<PathBuf, Problem> {
        let server = self.clone();
        blocking(move || server.data().real_dir()).await?
    }

    /// Returns the WAL directory, if it is outside the data directory. This call blocks.
    fn external_wal_dir(&self) -> Result<Option<PathBuf>, Problem> {
        let outside = external_dirs(self.files(), &self.data_dir, None)?;
        Ok(outside.into_iter().find(|dir| dir.wal).map(|dir| dir.target))
    }

    /// Marks the WAL of a new cluster as archived, so that its promotion archives no `.partial`
    /// file. No backup needs that WAL. It is on timeline 1 after every upgrade, so the archive may
    /// already have other files with these names. This call blocks.
    fn exclude_wal_from_archive(&self) -> Result<(), Problem> {
        let (files, dir) = (self.files(), self.data_dir.join("pg_wal"));
        let all = files.entries(&dir)?;
        let names = all.iter().filter_map(|path| path.file_name()?.to_str());
        let mut segments = names.filter(|name| wal::is_file_name(name));
        segments.try_for_each(|it| files.write(&dir.join(format!("archive_status/{it}.done")), ""))
    }

    /// Returns true if the server on this data directory is in binary upgrade mode.
    pub(crate) async fn runs_for_pg_upgrade(&self) -> Result<bool, Problem> {
        let options = self.files().read(&self.data_dir.join("postmaster.opts"))?;
        let is_upgrading = options.is_some_and(|text| text.contains("\"-b\""));
        Ok(is_upgrading && self.postmaster_handle().await?.is_some())
    }

    /// Stops any server on the new data directory with this suffix, and deletes that directory.
    /// pg_upgrade's servers leave its process group, so they outlive it.
    pub(crate) async fn discard_upgrade(&self, suffix: &str) -> Result<(), Problem> {
        if let Some(data_dir) = self.data().aside(suffix)? {
            let new = Server { data_dir, held: Default::default(), ..self.clone() };
            if new.postmaster_handle().await?.is_some() {
                // The result describes the control file, which these binaries cannot read.
                let stopped = new.stop(StopMode::Immediate, None).await;
                if new.postmaster_handle().await?.is_some() {
                    return stopped.map(drop);
                }
            }
        }
        let (server, suffix) = (self.clone(), suffix.to_owned());
        blocking(move || server.delete_upgrade(&suffix)).await?
    }

    /// Deletes the new cluster, or the directories of a failed initdb. This call blocks.
    fn delete_upgrade(&self, suffix: &str) -> Result<(), Problem> {
        self.data().delete_aside(suffix, true)?;
        let (files, ending) = (self.files(), format!(".{suffix}"));
        for dir in self.external_wal_dir()?.into_iter().chain([self.data().real_dir()?]) {
            let nested = inside(&dir);
            remove_durably(files, &[with_suffix(&dir, &ending), with_suffix(&nested, &ending)])?;
            // This fails if the directory holds other data that was moved aside.
            let holder = nested.parent().unwrap_or(&nested);
            files.at(holder, || std::fs::remove_dir(holder)).ok();
        }
        Ok(())
    }

    /// Lets the old version start again after pg_upgrade has renamed the control file.
    pub(crate) async fn enable_control_file(&self) -> Result<(), Problem> {
        let server = self.clone();
        let enable = move || {
            let (files, dir) = (server.files(), server.data_dir.join("global"));
            let (disabled, enabled) = (dir.join("pg_control.old"), dir.join("pg_control"));
            if files.exists(&enabled)? || !files.exists(&disabled)? {
                return Ok(());
            }
            let renamed = files.at(&disabled, || std::fs::rename(&disabled, &enabled));
            renamed.context(format_args!("could not rename {}", disabled.display()))?;
            files.sync_dir(&dir)
        };
        self.held.changing(enable).await?
    }
}
