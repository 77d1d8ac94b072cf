//! Upgrades a data directory with `pg_upgrade --link`, by way of a sibling directory.
//!
//! Until the new version has run on the linked files, the old cluster stays usable: pg_upgrade only
//! renames its control file.
mod checks;
mod local_files;
pub(crate) mod replica;
mod settings;

use std::path::{Path, PathBuf};

pub(crate) use checks::{Findings, check};
use surus_pure::config::quote_word;
use surus_pure::operation::StopMode;
use surus_pure::problem::{Problem, ResultExt, problem};

use crate::os::procfs::blocking;
use crate::os::procfs::with_suffix;
use crate::postgres::datadir::external_dirs::external_dirs;
use crate::postgres::datadir::remove::remove;
use crate::postgres::process::command::Program;
use crate::postgres::{Connection, Server};

/// The port in the socket names of the isolated servers, and pg_upgrade's default.
const PORT: u16 = 50432;
/// The rules of the isolated servers, whose sockets are in a private directory.
const HBA_FILE: &str = "surus_upgrade_hba.conf";
/// The most lines of pg_upgrade's reports that an error quotes.
const REPORT_LINES_MAX: usize = 6;

/// Returns the suffix of the new data directory of the upgrade with this ID.
pub(crate) fn new_suffix(id: u64) -> String {
    format!("upgrade-{id}")
}

/// A data directory of the new major version, next to the old one.
pub(crate) struct NewCluster {
    old: Server,
    new: Server,
    suffix: String,
}

impl NewCluster {
    /// Checks that `bin_dir` has the binaries of version `major`. Creates nothing.
    pub(crate) async fn of(
        old: Server,
        (major, bin_dir): (u32, PathBuf),
        suffix: String,
    ) -> Result<NewCluster, Problem> {
        let data_dir = with_suffix(&old.data_dir().await?, &format!(".{suffix}"));
        let connection = Connection {
            host: data_dir.display().to_string(),
            port: PORT,
            user: old.connection.user.clone(),
            ..Connection::default()
        };
        let (conf_name, held) = ("postgresql".into(), Default::default());
        let new = Server {
            data_dir,
            bin_dir,
            connection,
            config_dir: None,
            conf_name,
            held,
            ..old.clone()
        };
        let found = new.major().await?;
        if found != major {
            let dir = new.bin_dir.display().to_string();
            let wanted = dir.replace(&found.to_string(), "{major}");
            let wanted = if wanted == dir { "/path/{major}/bin".into() } else { wanted };
            return Err(problem!(
                "postgresql.bin_dir names only version {found}; change that line to \
                 `bin_dir: {wanted}`, and run `surus ctl reload`"
            ));
        }
        Ok(NewCluster { old, new, suffix })
    }

    /// Creates the directory with the properties of the running old server, in place of any
    /// earlier attempt.
    pub(crate) async fn initialize(&self) -> Result<(), Problem> {
        self.discard().await?;
        let found = settings::read(&self.old).await?;
        let mut initdb = self.new.tool("initdb").arg("-D").arg(&self.new.data_dir);
        if let Some(dir) = self.wal_dir()? {
            remove(self.old.files(), &dir)?;
            initdb = initdb.arg("--waldir").arg(dir);
        }
        // pg_upgrade flushes the directory when it has finished.
        let arguments = found.initdb_arguments(self.new.major().await?);
        initdb.args(["--auth=trust", "--no-sync"]).args(arguments).run().await?;
        let (files, conf) = (self.new.files(), self.new.data_dir.join("postgresql.conf"));
        files.write(&conf, &(files.read(&conf)?.unwrap_or_default() + &found.conf_text()))?;
        files.write(&self.new.data_dir.join(HBA_FILE), "local all all trust\n")
    }

    /// Returns the place of the new WAL directory, if the old one is outside the data directory.
    fn wal_dir(&self) -> Result<Option<PathBuf>, Problem> {
        let outside = external_dirs(self.old.files(), &self.old.data_dir, None)?;
        let wal = outside.into_iter().find(|dir| dir.wal);
        Ok(wal.map(|dir| with_suffix(&dir.target, &format!(".{}", self.suffix))))
    }

    pub(crate) async fn system_identifier(&self) -> Result<String, Problem> {
        Ok(self.new.control().await?.system_identifier)
    }

    /// Runs `pg_upgrade --check` against the running old server. Returns false if that is not
    /// possible, because the server has no Unix socket.
    pub(crate) async fn check_with_pg_upgrade(&self) -> Result<bool, Problem> {
        let lock_file = self.old.postmaster().pid_file()?.ok_or("PostgreSQL is not running")?;
        if lock_file.socket_dir.is_none() {
            return Ok(false);
        }
        let port = self.old.connection.port;
        let new_port = if port == PORT { PORT + 1 } else { PORT };
        let ports = [format!("--old-port={port}"), format!("--new-port={new_port}")];
        let program = self.with_password(self.pg_upgrade());
        self.run(program.arg("--check").args(ports)).await.map(|()| true)
    }

    /// Upgrades the stopped old cluster, and copies its local files.
    pub(crate) async fn convert(&self, jobs: Option<u32>) -> Result<(), Problem> {
        let cpus = std::thread::available_parallelism().map_or(1, |count| count.get() as u32);
        let hba = self.new.data_dir.join(HBA_FILE);
        let conf = self.old.conf().conf_file();
        let settings =
            [("hba_file", &hba), ("config_file", &conf), ("data_directory", &self.old.data_dir)];
        // pg_upgrade passes these options to a shell.
        let options =
            settings.map(|(name, path)| quote_word(&format!("--{name}={}", path.display())));
        let program = self.pg_upgrade().arg(format!("--jobs={}", jobs.unwrap_or(cpus)));
        self.run(program.arg("--old-options").arg(options.join(" "))).await?;
        let (old, new) = (self.old.clone(), self.new.clone());
        self.old.held.changing(move || local_files::copy(&old, &new)).await?
    }

    fn pg_upgrade(&self) -> Program {
        let (old, new) = (&self.old, &self.new);
        let program = new.tool("pg_upgrade").current_dir(&new.data_dir).arg("--link");
        let paths = [
            ("--old-bindir", &old.bin_dir),
            ("--new-bindir", &new.bin_dir),
            ("--old-datadir", &old.data_dir),
            ("--new-datadir", &new.data_dir),
            ("--socketdir", &new.data_dir),
        ];
        let program = paths.iter().fold(program, |it, (option, path)| it.arg(option).arg(path));
        program.arg(format!("--username={}", old.connection.user))
    }

    fn with_password(&self, program: Program) -> Program {
        let password = self.old.connection.password.iter();
        password.fold(program, |program, password| program.env("PGPASSWORD", &password.0))
    }

    /// Runs pg_upgrade. Its error names files in the new directory, which is then deleted, so the
    /// error quotes them.
    async fn run(&self, pg_upgrade: Program) -> Result<(), Problem> {
        let output = pg_upgrade.run_any(&mut |_, _| true).await?;
        if output.code == 0 {
            return Ok(());
        }
        let is_progress = |line: &&str| line.ends_with(" ok") || line.starts_with("---");
        let mut lines: Vec<&str> = output.stdout.lines().map(str::trim).collect();
        lines.drain(..lines.iter().rposition(is_progress).map_or(0, |last| last + 1));
        lines.retain(|line| !line.is_empty() && *line != "Failure, exiting");
        let words = lines.iter().flat_map(|line| line.split_whitespace());
        let names = words.map(|word| word.trim_matches(['"', ',']));
        let reports = names.filter(|name| name.ends_with(".txt") || name.ends_with(".log"));
        let details: Vec<String> = reports.flat_map(|name| self.report(Path::new(name))).collect();
        let text = if lines.is_empty() { output.tail.join(" ") } else { lines.join(" ") };
        let words: Vec<&str> = text.split_whitespace().collect();
        Err(problem!("pg_upgrade failed: {} {}", words.join(" "), details.join("; ")))
    }

    /// Returns the first lines of a list, or the errors in a log file.
    fn report(&self, name: &Path) -> Vec<String> {
        let text = self.new.files().read(&self.new.data_dir.join(name)).ok().flatten();
        let is_list = name.extension().is_some_and(|it| it == "txt");
        let is_error = |line: &&str| is_list || line.contains("ERROR:") || line.contains("FATAL:");
        let lines = text.iter().flat_map(|text| text.lines()).filter(is_error);
        lines.take(REPORT_LINES_MAX).map(|line| line.trim().to_owned()).collect()
    }

    async fn discard(&self) -> Result<(), Problem> {
        self.old.discard_upgrade(&self.suffix).await
    }
}

impl Server {
    async fn data_dir(&self) -> Result<PathBuf, Problem> {
        let server = self.clone();
        blocking(move || server.data().real_dir()).await?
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
        let Some(data_dir) = self.data().aside(suffix)? else { return Ok(()) };
        let new = Server { data_dir, held: Default::default(), ..self.clone() };
        if new.postmaster_handle().await?.is_some() {
            // The result describes the control file, which these binaries cannot read.
            let stopped = new.stop(StopMode::Immediate, None).await;
            if new.postmaster_handle().await?.is_some() {
                return stopped.map(drop);
            }
        }
        let (server, suffix) = (self.clone(), suffix.to_owned());
        blocking(move || server.data().delete_aside(&suffix, true)).await?.map(drop)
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
