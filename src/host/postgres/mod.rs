//! Operations on a single PostgreSQL data directory.
//!
//! [`Server`] is plain data. Its methods and those of its parts (`parts.rs`) are spread over the
//! submodules by topic. The caller supplies finished text (postgresql.conf, pg_hba.conf, connection
//! strings, password file lines); this module does not decide its content. Every method can safely
//! be run again after a crash.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use crate::log::warn_once::OrUnknown;
use surus_pure::config::{BinNames, Secret};
use surus_pure::postgres::guc::session_options::tool_options;
use surus_pure::postgres::version::Version;
use surus_pure::problem::{Problem, problem};

pub mod client;
pub mod conf;
pub mod datadir;
pub mod delta;
pub(crate) mod local_files;
mod parts;
pub mod postmaster;
pub mod process;
pub mod provision;
pub mod recovery;
pub mod replication;
mod restore;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub(crate) mod upgrade;
pub mod wal;

use super::os::account::Account;
use super::os::fs::Files;
pub(crate) use parts::{Conf, DataDir, Postmaster, ServerLog, Wal};
use process::command::Program;

/// A data directory, its PostgreSQL binaries, and the connection settings for its server.
#[derive(Clone, Debug)]
pub struct Server {
    /// The data directory as configured. It may be absent, a symlink or a mount point.
    pub data_dir: PathBuf,
    /// Directory of `postgres` and its tools.
    pub bin_dir: PathBuf,
    /// Non-default names of the binaries in `bin_dir`.
    pub bin_names: BinNames,
    /// Directory of postgresql.conf and pg_hba.conf, or `None` for the data directory.
    pub config_dir: Option<PathBuf>,
    /// Name of postgresql.conf without its extension. The operator can configure a different name.
    pub conf_name: String,
    /// The OS user for external commands, which is never root. `None` unless the daemon is root.
    pub run_as: Option<Account>,
    /// Path of the password file that external commands and WAL receivers read.
    pub pgpass: PathBuf,
    /// The daemon's superuser connection settings.
    pub connection: Connection,
    /// Absolute path of Surus's state directory for this server. It contains the server log, marker
    /// files and process state files.
    pub state_dir: PathBuf,
    /// Process handle of the postmaster, acquired at its start or at the first inspection. All
    /// clones of this value share it.
    pub held: process::pidfd::PostmasterTracker,
}

#[cfg(any(test, feature = "testing"))]
impl Server {
    /// Returns a test server in `dir`, owned by the current OS user. It has no binaries to start.
    pub fn example(dir: &Path) -> Server {
        std::fs::create_dir_all(dir.join("data/pg_wal/archive_status")).expect("mkdir");
        Server {
            data_dir: dir.join("data"),
            bin_dir: PathBuf::new(),
            bin_names: BinNames::default(),
            config_dir: None,
            conf_name: String::from("postgresql"),
            run_as: None,
            pgpass: PathBuf::new(),
            connection: Connection::default(),
            state_dir: dir.to_owned(),
            held: Default::default(),
        }
    }
}

/// Settings for the daemon's own connections to the server.
#[derive(Clone, Default, PartialEq)]
pub struct Connection {
    /// Host name or address. A value that starts with `/` is a Unix socket directory.
    pub host: String,
    /// TCP port, which is also part of the Unix socket name.
    pub port: u16,
    /// Role to log in as.
    pub user: String,
    /// Password of the role, or `None` to send no password.
    pub password: Option<Secret>,
    /// Database to connect to. An empty name means `postgres`.
    pub database: String,
    /// libpq connection options for this user. Security options are either enforced or rejected.
    pub options: Vec<(String, String)>,
    /// The running server's Unix socket, preferred to `host` if it exists. `None` disables its use.
    pub socket: Option<client::connect::Socket>,
    /// Name or address that other nodes use to reach the server, which may be the only name in its
    /// certificate. If `None`, only `host` is accepted.
    pub public_host: Option<String>,
    /// Statement timeout in ms for sessions with short timeouts, or `None` for the default.
    pub statement_ms: Option<u32>,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection")
            .field("host", &self.host)
            .field("port", &self.port)
            .field("user", &self.user)
            .field("database", &self.database)
            .finish_non_exhaustive()
    }
}

/// The binaries that a `bin_dir` must contain.
#[cfg(feature = "testing")]
const REQUIRED_BINARIES: [&str; 2] = ["postgres", "pg_controldata"];

impl Server {
    /// Returns the accessor for this server's files.
    pub fn files(&self) -> Files<'_> {
        Files::of(self.run_as.as_ref())
    }

    /// Returns the configured binary directory, or else the first that contains the binaries. The
    /// search covers PATH and then the distributions' directories, newest version first. If `major`
    /// is given, the distributions' directories for it are searched before PATH.
    #[cfg(feature = "testing")]
    pub fn find_bin_dir(configured: Option<&Path>, major: Option<u32>) -> Result<PathBuf, Problem> {
        let has_all = |dir: &PathBuf| REQUIRED_BINARIES.iter().all(|name| dir.join(name).is_file());
        if let Some(dir) = configured {
            let dir = dir.to_owned();
            return if has_all(&dir) {
                Ok(dir)
            } else {
                Err(problem!(
                    "postgresql.bin_dir: could not find `postgres` and `pg_controldata` in {}; \
                     correct the setting",
                    dir.display()
                ))
            };
        }
        let path = std::env::var_os("PATH").unwrap_or_default();
        let mut dirs: Vec<PathBuf> = std::env::split_paths(&path).collect();
        let majors: Vec<u32> = major.map_or_else(
            || surus_pure::postgres::version::MANAGED.rev().collect(),
            |one| vec![one],
        );
        let mut standard_dirs: Vec<PathBuf> = majors
            .iter()
            .flat_map(|major| {
                [format!("/usr/lib/postgresql/{major}/bin"), format!("/usr/pgsql-{major}/bin")]
            })
            .map(PathBuf::from)
            .collect();
        if major.is_some() {
            standard_dirs.append(&mut dirs);
            dirs = standard_dirs;
        } else {
            dirs.append(&mut standard_dirs);
        }
        dirs.into_iter().find(has_all).ok_or_else(|| {
            "could not find the PostgreSQL binaries on PATH or in the standard locations; set \
             postgresql.bin_dir"
                .into()
        })
    }

    /// Returns the path of a PostgreSQL binary.
    fn program(&self, name: &str) -> PathBuf {
        self.bin_dir.join(self.bin_names.of(name))
    }

    /// Returns a command that runs a PostgreSQL binary with English messages.
    pub fn tool(&self, name: &str) -> Program {
        Program::new(self.program(name), &self.state_dir, self.run_as.as_ref())
            .env("LC_ALL", "C")
            .env("LANG", "C")
            .env("PGOPTIONS", tool_options())
    }

    /// Returns a command for a user-supplied command line, which is run without a shell.
    pub fn script(&self, command: &str) -> Result<Program, Problem> {
        Program::from_command_line(command, &self.state_dir, self.run_as.as_ref())
    }

    /// Returns true if the PostgreSQL OS user can create files in `dir`.
    pub async fn may_write(&self, dir: &Path) -> bool {
        self.has_access(dir, "-w").await && self.has_access(dir, "-x").await
    }

    /// Like [`Server::allows`], but returns false if the check could not be run.
    pub async fn has_access(&self, path: &Path, flag: &str) -> bool {
        self.allows(path, flag).await == Some(true)
    }

    /// Runs test(1) as the PostgreSQL OS user with `flag` (`-w`, `-x`) and `path`. Returns its
    /// result, or `None` if it could not be run.
    pub async fn allows(&self, path: &Path, flag: &str) -> Option<bool> {
        let test = Program::new("test", &self.state_dir, self.run_as.as_ref());
        let result = test.arg(flag).arg(path).timeout(TOOL_TIMEOUT).run_any(&mut |_, _| true).await;
        match result.or_unknown(format_args!("check the access to {}", path.display()))?.code {
            0 => Some(true),
            1 => Some(false),
            _ => None,
        }
    }

    pub async fn major(&self) -> Result<u32, Problem> {
        self.installed().await.map(|(major, _)| major)
    }

    /// Returns the version of the binaries with the minor release, or `None` if it is unknown.
    pub(crate) async fn installed_release(&self) -> Option<Version> {
        self.installed().await.ok()?.1
    }

    async fn installed(&self) -> Result<Installed, Problem> {
        let program = self.program("postgres");
        let changed = std::fs::metadata(&program).and_then(|meta| meta.modified()).ok();
        let key = changed.map(|at| (program, at));
        if let Some(known) = key.as_ref().and_then(|key| version_cache().get(key).copied()) {
            return Ok(known);
        }
        let installed = self.query_version().await?;
        key.map(|key| version_cache().insert(key, installed));
        Ok(installed)
    }

    /// Returns the reason why the binaries cannot read data of version `major`, or `None` if they
    /// can or their version is unknown.
    pub async fn version_mismatch(&self, major: u32) -> Option<Problem> {
        let own = self.major().await.ok().filter(|own| *own != major)?;
        Some(problem!(
            "the data is from PostgreSQL {major}, but the binaries in {} are version {own}; set \
             postgresql.bin_dir to the binaries of version {major} and restart this node",
            self.bin_dir.display()
        ))
    }

    /// Returns the version of the binaries without the minor release.
    pub async fn version(&self) -> Result<Version, Problem> {
        self.major().await.map(Version::major_release)
    }

    async fn query_version(&self) -> Result<Installed, Problem> {
        let output = self.tool("postgres").arg("--version").timeout(TOOL_TIMEOUT).run().await?;
        let major = parse_major(&output.stdout).ok_or_else(|| {
            problem!("unexpected output from `postgres --version`: `{}`", output.stdout.trim())
        })?;
        Ok((major, Version::of_program(&output.stdout)))
    }

    /// Returns the directory of the server's configuration files.
    pub fn config_dir(&self) -> &Path {
        self.config_dir.as_deref().unwrap_or(&self.data_dir)
    }
}

/// The major version of a binary, and its full version if that could be parsed.
type Installed = (u32, Option<Version>);

/// Cache of versions, keyed by the path and modification time of the binary.
type Versions = BTreeMap<(PathBuf, SystemTime), Installed>;

fn version_cache() -> MutexGuard<'static, Versions> {
    static KNOWN: Mutex<Versions> = Mutex::new(Versions::new());
    KNOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Timeout for read-only tools.
pub(crate) const TOOL_TIMEOUT: Duration = Duration::from_secs(10);

fn parse_major(text: &str) -> Option<u32> {
    let version = text.split_whitespace().find(|w| w.starts_with(|c: char| c.is_ascii_digit()))?;
    let digits: String = version.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().ok()
}

#[cfg(test)]
mod tests;
