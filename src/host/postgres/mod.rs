//! One PostgreSQL data directory and the operations on it.
//!
//! [`Server`] is plain data; its methods live in the files of this directory, one idea each. Texts
//! (postgresql.conf, pg_hba.conf, connection strings, passfile lines) arrive ready: nothing here
//! decides what is in them. Every method is begun again safely after a crash.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use surus_pure::config::{BinNames, Secret};
use surus_pure::postgres::guc::session_options::tool_options;
use surus_pure::postgres::version::{MANAGED, Version};
use surus_pure::problem::{Problem, problem};

pub mod client;
pub mod conf;
pub mod datadir;
pub mod postmaster;
pub mod process;
pub mod provision;
pub mod recovery;
pub mod replication;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod wal;

use super::os::account::Account;
use process::command::Program;

/// A data directory, the binaries for it, and how to reach the server in it.
#[derive(Clone, Debug)]
pub struct Server {
    /// The data directory as configured; it may be absent, a symbolic link or a mount point.
    pub data_dir: PathBuf,
    /// Directory of `postgres` and its tools.
    pub bin_dir: PathBuf,
    /// The programs that have other names there.
    pub bin_names: BinNames,
    /// Directory of postgresql.conf and pg_hba.conf; `None`: the data directory.
    pub config_dir: Option<PathBuf>,
    /// Name of postgresql.conf without its ending: the operator may have given it another.
    pub conf_name: String,
    /// The account that this value's programs run as, never root; `None` unless the daemon is root.
    pub run_as: Option<Account>,
    /// Path of the passfile that programs and walreceivers read.
    pub pgpass: PathBuf,
    /// The daemon's own way to the server, as the superuser.
    pub connection: Connection,
    /// Surus's own directory for this server, absolute: the postmaster's log, marks, notes about
    /// processes.
    pub state_dir: PathBuf,
    /// Hold on the postmaster from its start, or from the first inspection, on; shared by all
    /// copies of this value.
    pub held: process::pidfd::Held,
}

#[cfg(any(test, feature = "testing"))]
impl Server {
    /// A server of this account in a directory of its own; nothing of it can be started.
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

/// The daemon's own way to the server.
#[derive(Clone, Default, PartialEq)]
pub struct Connection {
    /// Host name or address; a text that begins with `/` is the directory of the socket.
    pub host: String,
    /// TCP port, also part of the name of the socket.
    pub port: u16,
    /// Role to log in as.
    pub user: String,
    /// Password of that role; `None`: none is sent.
    pub password: Option<Secret>,
    /// Database to connect to; empty: `postgres`.
    pub database: String,
    /// libpq's keywords for this user; the security keywords among them are enforced or refused.
    pub options: Vec<(String, String)>,
    /// The running server's socket, preferred to `host` where the server has one; `None`: not
    /// wanted.
    pub socket: Option<client::connect::Socket>,
    /// Name or address by which others reach the server: its certificate may have that alone. `None`: only
    /// `host` counts.
    pub public_host: Option<String>,
    /// Limit in ms for a statement of a session with short limits; `None`: the usual one.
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

/// The binaries that must lie in a bin_dir.
const PROGRAMS: [&str; 2] = ["postgres", "pg_controldata"];

impl Server {
    /// The configured directory; else the first that holds the programs, on PATH and then in the
    /// distributions' places, newest version first. With `major` the distributions' place of that
    /// version comes before PATH.
    pub fn find_bin_dir(configured: Option<&Path>, major: Option<u32>) -> Result<PathBuf, Problem> {
        let has_all = |dir: &PathBuf| PROGRAMS.iter().all(|name| dir.join(name).is_file());
        if let Some(dir) = configured {
            let dir = dir.to_owned();
            return if has_all(&dir) {
                Ok(dir)
            } else {
                Err(problem!(
                    "postgresql.bin_dir: {} holds no `postgres` and `pg_controldata`: correct it",
                    dir.display()
                ))
            };
        }
        let path = std::env::var_os("PATH").unwrap_or_default();
        let mut dirs: Vec<PathBuf> = std::env::split_paths(&path).collect();
        let majors: Vec<u32> = major.map_or_else(|| MANAGED.rev().collect(), |one| vec![one]);
        let mut usual: Vec<PathBuf> = majors
            .iter()
            .flat_map(|major| {
                [format!("/usr/lib/postgresql/{major}/bin"), format!("/usr/pgsql-{major}/bin")]
            })
            .map(PathBuf::from)
            .collect();
        if major.is_some() {
            usual.append(&mut dirs);
            dirs = usual;
        } else {
            dirs.append(&mut usual);
        }
        dirs.into_iter().find(has_all).ok_or_else(|| {
            "PostgreSQL's binaries are neither on PATH nor in the usual places: \
             set postgresql.bin_dir"
                .into()
        })
    }

    /// The file of one of PostgreSQL's programs.
    fn program(&self, name: &str) -> PathBuf {
        self.bin_dir.join(self.bin_names.of(name))
    }

    /// A program of PostgreSQL's with English messages.
    pub fn tool(&self, name: &str) -> Program {
        Program::new(self.program(name), &self.state_dir, self.run_as.as_ref())
            .env("LC_ALL", "C")
            .env("LANG", "C")
            .env("PGOPTIONS", tool_options())
    }

    /// A user's command line (no shell).
    pub fn script(&self, command: &str) -> Result<Program, Problem> {
        Program::from_words(command, &self.state_dir, self.run_as.as_ref())
    }

    /// True when the account that PostgreSQL runs as may create files in `dir`.
    pub async fn may_write(&self, dir: &Path) -> bool {
        self.may(dir, "-w").await && self.may(dir, "-x").await
    }

    /// As [`Server::allows`]; false also where that cannot be told.
    pub async fn may(&self, path: &Path, flag: &str) -> bool {
        self.allows(path, flag).await == Some(true)
    }

    /// The answer of test(1), run by that account, to `flag` (`-w`, `-x`) and `path`; `None`: it could not run.
    pub async fn allows(&self, path: &Path, flag: &str) -> Option<bool> {
        let test = Program::new("test", &self.state_dir, self.run_as.as_ref());
        let asked = test.arg(flag).arg(path).timeout(TOOL_TIMEOUT).run_any(&mut |_, _| true).await;
        match asked.ok()?.code {
            0 => Some(true),
            1 => Some(false),
            _ => None,
        }
    }

    /// The binaries' major version.
    pub async fn major(&self) -> Result<u32, Problem> {
        let program = self.program("postgres");
        let changed = std::fs::metadata(&program).and_then(|meta| meta.modified()).ok();
        let key = changed.map(|at| (program, at));
        if let Some(known) = key.as_ref().and_then(|key| known_majors().get(key).copied()) {
            return Ok(known);
        }
        let major = self.ask_major().await?;
        key.map(|key| known_majors().insert(key, major));
        Ok(major)
    }

    /// The reason for which these programs cannot read data of this major version; `None`: they can, or do not say
    /// which version they are.
    pub async fn unfit_for(&self, major: u32) -> Option<Problem> {
        let own = self.major().await.ok().filter(|own| *own != major)?;
        Some(problem!(
            "it is of PostgreSQL {major}, and the programs in {} are of {own}: set \
             postgresql.bin_dir to those of {major}, and start this node again",
            self.bin_dir.display()
        ))
    }

    /// The binaries' version, as far as a major one goes.
    pub async fn version(&self) -> Result<Version, Problem> {
        self.major().await.map(Version::major_release)
    }

    async fn ask_major(&self) -> Result<u32, Problem> {
        let output = self.tool("postgres").arg("--version").timeout(TOOL_TIMEOUT).run().await?;
        parse_major(&output.stdout)
            .ok_or_else(|| problem!("`postgres --version` said `{}`", output.stdout.trim()))
    }

    /// Directory of the server's configuration files.
    pub fn config_dir(&self) -> &Path {
        self.config_dir.as_deref().unwrap_or(&self.data_dir)
    }
}

/// Major versions by binary and the time of its last change.
type Majors = BTreeMap<(PathBuf, SystemTime), u32>;

fn known_majors() -> MutexGuard<'static, Majors> {
    static KNOWN: Mutex<Majors> = Mutex::new(Majors::new());
    KNOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Limit for tools that only read.
const TOOL_TIMEOUT: Duration = Duration::from_secs(10);

fn parse_major(text: &str) -> Option<u32> {
    let version = text.split_whitespace().find(|w| w.starts_with(|c: char| c.is_ascii_digit()))?;
    let digits: String = version.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().ok()
}

#[cfg(test)]
mod tests;
