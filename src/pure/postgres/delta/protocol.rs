//! The messages between the daemon and the copier, `surus delta-copy --request=FILE`.
//!
//! The copier reads one [`Request`] in JSON from the file and prints [`Progress`] lines in JSON to
//! standard output. If it fails, it prints the reason to standard error and exits with code 1. Both
//! processes run the same binary, so these messages have no version.
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::baseline::Baseline;

/// The first argument of the copier's command line.
pub const COMMAND: &str = "delta-copy";
/// The default number of parallel connections.
pub const JOBS_DEFAULT: u32 = 4;
/// The maximum number of parallel connections.
pub const JOBS_MAX: u32 = 32;

/// The task of one run of the copier. It contains a password, so it does not implement `Debug`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Request {
    /// The absolute path of an existing directory, which may be empty.
    pub data_dir: PathBuf,
    pub source: Login,
    /// If true, the copier performs its checks, starts no backup and changes nothing.
    pub check_only: bool,
    /// The system identifier that the source must have, if it is known.
    pub system_identifier: Option<String>,
    /// The state of the local data. Without it, all pages are compared by hash.
    pub baseline: Option<Baseline>,
    /// The number of parallel connections, from 1 to [`JOBS_MAX`]; `None` means [`JOBS_DEFAULT`].
    pub jobs: Option<u32>,
    /// The limit for all connections together, in bytes per second.
    pub max_rate: Option<u64>,
    /// The location for WAL. It applies only if `pg_wal` is not a symbolic link already.
    pub waldir: Option<PathBuf>,
    /// Pairs of a tablespace's location on the source and its local location. A tablespace that
    /// already has a local link keeps that location.
    pub tablespace_mapping: Vec<(PathBuf, PathBuf)>,
    /// Local tablespace and WAL locations whose contents belong to this copy although it has no
    /// link to them. An interrupted pg_basebackup leaves such directories.
    pub claimed: Vec<PathBuf>,
}

/// A superuser login at the source.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Login {
    /// One host name or address, or a Unix socket directory.
    pub host: String,
    pub port: u16,
    pub user: String,
    pub password: Option<String>,
    /// The database to connect to. An empty name means `postgres`.
    pub database: String,
    /// libpq's security options, such as `sslmode`.
    pub options: Vec<(String, String)>,
}

/// The copier's report, which it prints once a second and at each change of phase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub phase: Phase,
    /// The size of the source's files in bytes, or 0 until they have been listed.
    pub total: u64,
    /// The part of `total` that has been compared, and fetched if it differed.
    pub compared: u64,
    /// The bytes received so far, including WAL.
    pub fetched: u64,
    /// Whether the baseline is an earlier state of the source. If a check reports false, the daemon
    /// must discard the baseline, because the copy will mix in pages of another history.
    pub uses_baseline: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The source is writing a checkpoint or listing its files, which can take long.
    #[default]
    Starting,
    /// The copier has begun to change the data directory.
    Copying,
    /// All data files have been received. The copier fetches WAL and flushes the files.
    Finishing,
    /// The copy is complete and durable, or the check has passed.
    Done,
}
