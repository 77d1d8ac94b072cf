//! `surus wale-restore`: a replica creation method that fetches the latest WAL-E backup, unless too
//! much WAL has been written since. It has the same arguments and exit codes as
//! `patroni_wale_restore`.
//!
//! The exit code is 0 if the backup was restored, 1 if a retry may succeed, and 2 if the method
//! should not be retried. Any other code comes from the fetch command.
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use clap::Parser;

use surus_pure::postgres::wal::wal_e::{self, Backup, Limits, ListingError};
use surus_pure::problem::{Problem, ResultExt};

const TRY_AGAIN: i32 = 1;
const GIVE_UP: i32 = 2;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Restore a replica from the latest WAL-E backup.
#[derive(Parser, Debug)]
#[command(name = "wale-restore", rename_all = "snake_case", args_override_self = true)]
pub struct WaleArgs {
    /// Cluster name (ignored)
    #[arg(long)]
    pub scope: String,
    /// Ignored; accepted because it is passed to every replica creation method
    #[arg(long)]
    pub role: Option<String>,
    /// Directory to restore into
    #[arg(long)]
    pub datadir: PathBuf,
    /// Connection string of the leader, used to measure the WAL written since the backup; empty if
    /// there is no leader
    #[arg(long)]
    pub connstring: String,
    /// Number of retries after a failure
    #[arg(long, default_value_t = 1)]
    pub retries: u32,
    /// Directory with WAL-E's environment variables, one per file
    #[arg(long)]
    pub envdir: PathBuf,
    /// Restore only if less than this many megabytes of WAL were written since the backup
    #[arg(long, default_value_t = 10240)]
    pub threshold_megabytes: u64,
    /// Restore only if the WAL written since the backup is less than this percentage of the backup
    /// size
    #[arg(long, default_value_t = 30)]
    pub threshold_backup_size_percentage: u64,
    /// Set to 1 to use the AWS instance profile
    #[arg(long, default_value_t = 0, value_parser = number_or_boolean)]
    pub use_iam: i32,
    /// Set to 1 to restore even if the leader cannot be queried
    #[arg(long, alias = "no_master", default_value_t = 0, value_parser = number_or_boolean)]
    pub no_leader: i32,
}

/// Parses a switch. The daemon passes a boolean of the configuration file as `True` or `False`.
fn number_or_boolean(text: &str) -> Result<i32, std::num::ParseIntError> {
    match text {
        "True" => Ok(1),
        "False" => Ok(0),
        _ => text.parse(),
    }
}

pub fn run(args: &WaleArgs) -> i32 {
    if !args.envdir.is_dir() {
        eprintln!("directory {} does not exist; correct the envdir setting", args.envdir.display());
        return GIVE_UP;
    }
    for attempt in 0..=args.retries {
        if attempt > 0 {
            thread::sleep(RETRY_INTERVAL);
        }
        match latest(args) {
            Ok(backup) if is_within_thresholds(args, &backup) => return fetch(args),
            Ok(_) => return GIVE_UP,
            Err(ListingError::NotOne(number)) => {
                eprintln!("WAL-E lists {number} latest backups instead of one");
                return GIVE_UP;
            }
            Err(ListingError::Unreadable(problem)) => eprintln!("{problem}"),
        }
    }
    TRY_AGAIN
}

fn wal_e(args: &WaleArgs) -> Command {
    let mut command = Command::new("envdir");
    command.arg(&args.envdir).arg("wal-e").stdin(Stdio::null());
    if args.use_iam == 1 {
        command.arg("--aws-instance-profile");
    }
    command
}

fn latest(args: &WaleArgs) -> Result<Backup, ListingError> {
    let list = ["backup-list", "--detail", "LATEST"];
    let ran = wal_e(args).args(list).stderr(Stdio::inherit()).output();
    let output =
        ran.map_err(|error| ListingError::Unreadable(format!("could not run envdir: {error}")))?;
    if !output.status.success() {
        return Err(ListingError::Unreadable(format!("wal-e backup-list: {}", output.status)));
    }
    wal_e::parse(&String::from_utf8_lossy(&output.stdout))
}

/// Returns true if the WAL written since the backup is below both thresholds.
fn is_within_thresholds(args: &WaleArgs, backup: &Backup) -> bool {
    let limits = Limits {
        wal_megabytes: args.threshold_megabytes,
        wal_percent: args.threshold_backup_size_percentage,
    };
    let Some(bytes) = written_since(args, backup) else {
        eprintln!(
            "could not determine how much WAL the leader has written since the backup; not \
             restoring"
        );
        return false;
    };
    let allowed = limits.allow(backup, bytes);
    if !allowed {
        eprintln!(
            "{} MiB of WAL written since the backup{}; copying from the leader is faster",
            bytes >> 20,
            backup.bytes.map(|size| format!(" of {} MiB", size >> 20)).unwrap_or_default()
        );
    }
    allowed
}

/// Returns the bytes of WAL that the leader has written since the backup, or `None` if the leader
/// does not respond. Returns 0 if there is no leader to query.
fn written_since(args: &WaleArgs, backup: &Backup) -> Option<u64> {
    if args.connstring.is_empty() {
        return Some(0);
    }
    for attempt in 0..=args.retries {
        if attempt > 0 {
            thread::sleep(RETRY_INTERVAL);
        }
        if let Some(bytes) = query_wal_distance(&args.connstring, backup) {
            return Some(bytes);
        }
    }
    (args.no_leader == 1).then_some(0)
}

fn query_wal_distance(connstring: &str, backup: &Backup) -> Option<u64> {
    let sql = format!(
        "SELECT greatest(0, pg_wal_lsn_diff(CASE WHEN pg_is_in_recovery() THEN \
         coalesce(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) ELSE pg_current_wal_lsn() \
         END, '{}'))::bigint",
        backup.start
    );
    let mut psql = Command::new("psql");
    psql.args(["-X", "-A", "-t", "-q", "-w", "-d", connstring, "-c", &sql]);
    let output = psql.stdin(Stdio::null()).stderr(Stdio::inherit()).output().ok()?;
    let stdout = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    stdout.parse().ok().filter(|_| output.status.success())
}

fn fetch(args: &WaleArgs) -> i32 {
    let ran = wal_e(args).arg("backup-fetch").arg(&args.datadir).arg("LATEST").status();
    let code = match ran {
        Ok(status) => status.code().unwrap_or(TRY_AGAIN),
        Err(error) => {
            eprintln!("could not run envdir: {error}");
            return TRY_AGAIN;
        }
    };
    match fix_wal_link(&args.datadir) {
        Err(problem) if code == 0 => {
            eprintln!("{problem}");
            TRY_AGAIN
        }
        _ => code,
    }
}

/// Replaces a dangling pg_wal symlink with a directory. The backup contains the symlink of the
/// machine on which it was taken.
fn fix_wal_link(data_dir: &Path) -> Result<(), Problem> {
    let link = data_dir.join("pg_wal");
    if !link.is_symlink() || link.exists() {
        return Ok(());
    }
    std::fs::remove_file(&link)
        .and_then(|()| std::fs::create_dir(&link))
        .context(format_args!("could not create {}", link.display()))
}
