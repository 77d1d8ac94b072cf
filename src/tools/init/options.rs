//! The arguments of `surus init`, and its other inputs.
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use jiff::Timestamp;
use serde_json::Value;
use surus_pure::config::Config;

use super::hosts;

/// Arguments of `surus init`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("source").args(["standby_of", "clone_of", "join"]))]
pub struct InitArgs {
    /// The database hosts: a member name, and the IP address or host name at which the other
    /// members reach it. Without NAME=, the name is derived from the address
    #[arg(required_unless_present = "join", value_name = "NAME=ADDRESS")]
    pub(super) hosts: Vec<String>,
    /// Cluster name
    #[arg(long, value_name = "NAME", default_value = "main", value_parser = hosts::name)]
    pub(super) scope: String,
    /// Add a witness, which votes but runs no PostgreSQL; may be repeated
    #[arg(long = "witness", value_name = "NAME=ADDRESS")]
    pub(super) witnesses: Vec<String>,
    /// Network from which PostgreSQL accepts clients; may be repeated; default: the subnets that
    /// the host is connected to
    #[arg(long, value_name = "CIDR", value_parser = hosts::network)]
    pub(super) clients: Vec<String>,
    /// PostgreSQL's data directory on the hosts; default: the cluster name in /var/lib/postgresql,
    /// or in /var/lib/pgsql if this machine has only that directory
    #[arg(long, value_name = "DIR", value_parser = absolute_path)]
    pub(super) data_dir: Option<String>,
    /// Directory in which to create one directory for each host; default: the cluster name
    #[arg(short, long, value_name = "DIR")]
    pub(super) output: Option<PathBuf>,
    /// Back up with pgBackRest to a shared directory, an NFS export (HOST:/PATH) or a bucket
    /// (s3://BUCKET/PREFIX)
    ///
    /// A bucket needs the variables AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION. Set
    /// AWS_ENDPOINT_URL for other storage than Amazon's.
    #[arg(long, value_name = "PLACE", conflicts_with = "clone_of")]
    pub(super) backup_repo: Option<String>,
    /// Run PgBouncer on every database host
    #[arg(long, conflicts_with = "join")]
    pub(super) pgbouncer: bool,
    /// Write HAProxy's configuration for this host; may be repeated
    #[arg(long, value_name = "NAME=ADDRESS")]
    pub(super) haproxy: Vec<String>,
    /// Write a standby cluster of the cluster to which this database host's file belongs
    #[arg(long, value_name = "FILE", requires = "dynamic_config")]
    pub(super) standby_of: Option<PathBuf>,
    /// The output of `surus ctl show-config` on the first site
    #[arg(long, value_name = "FILE", requires = "standby_of")]
    #[arg(conflicts_with_all = ["clone_of", "join"])]
    pub(super) dynamic_config: Option<PathBuf>,
    /// Write a cluster that restores the backup of the cluster to which this database host's file
    /// belongs
    #[arg(long, value_name = "FILE")]
    pub(super) clone_of: Option<PathBuf>,
    /// Restore the clone to this time, such as '2027-01-05 18:30:00+00'; default: the end of the
    /// archive
    #[arg(long, value_name = "TIME", requires = "clone_of", value_parser = past_time)]
    #[arg(conflicts_with_all = ["standby_of", "join"])]
    pub(super) to_time: Option<Timestamp>,
    /// Write new members of the running cluster to which this database host's file belongs
    #[arg(long, value_name = "FILE", conflicts_with_all = ["scope", "clients"])]
    pub(super) join: Option<PathBuf>,
    /// The lost member that the new member replaces
    #[arg(long, value_name = "NAME", requires = "join")]
    #[arg(conflicts_with_all = ["standby_of", "clone_of"])]
    pub(super) replace: Option<String>,
}

/// What the command reads apart from its arguments and files.
pub struct Surroundings<'a> {
    /// Returns an environment variable, unless it is empty.
    pub variable: &'a dyn Fn(&str) -> Option<String>,
    /// Returns the body of a REST path of the cluster that a configuration describes.
    pub get: &'a dyn Fn(&Config, &str) -> anyhow::Result<Value>,
}

impl InitArgs {
    /// Returns the data directory of a cluster that does not take it from a source.
    pub(super) fn own_data_dir(&self) -> String {
        let default = || format!("{}/{}", postgres_home(Path::is_dir), self.scope);
        self.data_dir.clone().unwrap_or_else(default)
    }
}

fn absolute_path(text: &str) -> Result<String, &'static str> {
    let is_valid = text.starts_with('/') && !text.contains(char::is_control);
    is_valid.then(|| text.to_owned()).ok_or("expected an absolute path, such as /srv/pg/main")
}

fn past_time(text: &str) -> Result<Timestamp, &'static str> {
    let expected = "expected a time with its offset from UTC, such as '2027-01-05 18:30:00+00'";
    let time: Timestamp = text.parse().map_err(|_| expected)?;
    (time <= Timestamp::now()).then_some(time).ok_or("the time is in the future")
}

/// Returns the directory that the PostgreSQL packages of this machine's distribution create.
pub fn postgres_home(is_dir: impl Fn(&Path) -> bool) -> &'static str {
    let (deb, rpm) = ("/var/lib/postgresql", "/var/lib/pgsql");
    if is_dir(rpm.as_ref()) && !is_dir(deb.as_ref()) { rpm } else { deb }
}
