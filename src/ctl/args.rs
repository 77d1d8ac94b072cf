//! Commands and arguments of `surus ctl`.
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::FalseyValueParser;
use clap::{Arg, Args, Parser, Subcommand, ValueEnum};

mod backups;
mod conflicts;
mod dsn;
mod events;
mod members;
mod pause;
mod query;
mod reinit;
mod restart;
mod restore;
mod standby_cluster;
mod switch;
mod token;
mod upgrade;
mod wait;
mod why;

pub use backups::Backups;
pub(crate) use conflicts::matches;
pub use dsn::Dsn;
pub use events::Events;
pub use members::{
    AddMember, Arbiter, ArbiterTask, Members, MembersTask, MoveMember, RekeyMembers, RemoveMember,
    ReplaceMember,
};
pub use pause::{Pause, Resume};
pub use query::Query;
pub use reinit::Reinit;
pub use restart::{Flush, Reload, Restart};
pub use restore::{Consent, Restore};
pub use standby_cluster::{DemoteCluster, ForgetPeer, PromoteCluster};
pub use switch::{Failover, Switchover};
pub use token::{JoinRole, NewToken, Token, TokenTask};
pub use upgrade::{Upgrade, UpgradePostgresql, UpgradeTask};
pub use wait::Wait;
pub use why::{ReportFormat, Why};

/// The help heading of the options that every subcommand accepts.
const GLOBAL: &str = "Global options";

/// Inspect and manage a cluster.
#[derive(Parser, Debug)]
#[command(disable_version_flag = true, args_override_self = true)]
pub struct Arguments {
    /// Connection options
    #[command(flatten)]
    pub client: ClientOptions,
    /// Exit with status 1 if the operation fails; only the name patronictl needs this option
    #[arg(long, global = true, help_heading = GLOBAL, display_order = 1000, hide_env_values = true)]
    #[arg(env = "PATRONICTL_STRICT", value_parser = FalseyValueParser::new())]
    pub strict: bool,
    /// Citus group (Surus does not manage Citus)
    #[arg(long, global = true, hide = true)]
    pub group: Option<String>,
    /// The command to run
    #[command(subcommand)]
    pub task: Task,
}

impl Arguments {
    /// Rejects the combinations that clap cannot express.
    pub(crate) fn check(&self) -> Result<(), clap::Error> {
        conflicts::check(&self.task)
    }
}

/// Options for connecting to the cluster.
#[derive(Args, Debug)]
pub struct ClientOptions {
    /// Configuration file; default: PATRONICTL_CONFIG_FILE, ~/.config/patroni/patronictl.yaml,
    /// PATRONI_* variables or, without --dcs-url, /etc/surus/surus.yml
    #[arg(short = 'c', long, value_name = "FILE", global = true, help_heading = GLOBAL)]
    pub config_file: Option<PathBuf>,
    /// REST API address (host:port) of any member, overriding the configuration file; default:
    /// DCS_URL. Use https://host:port#SHA256 to verify the member by its certificate fingerprint
    #[arg(short = 'd', long = "dcs-url", visible_alias = "dcs", value_name = "URL")]
    #[arg(global = true, help_heading = GLOBAL)]
    pub dcs_url: Option<String>,
    /// Do not verify the members' TLS certificates
    #[arg(short = 'k', long, global = true, help_heading = GLOBAL)]
    pub insecure: bool,
}

/// Returns the connection options without `-c` and `-d`, which mean the statement and the database
/// in patronictl's `query`. They replace the global options that have the same IDs.
fn query_connection_options() -> Vec<Arg> {
    let options = ClientOptions::augment_args(clap::Command::new("query"));
    let without_conflict = |option: &Arg| match option.get_short() {
        Some('c' | 'd') => option.clone().short(None),
        _ => option.clone(),
    };
    options.get_arguments().map(without_conflict).collect()
}

#[derive(Subcommand, Debug)]
pub enum Task {
    /// List the members of a cluster
    List(List),
    /// Show the replication topology as a tree
    Topology(Topology),
    /// Explain the last change of primary, or whether a member could be promoted now
    Why(Why),
    /// Wait until the cluster meets a condition; exits with status 1 on timeout
    Wait(Wait),
    /// Perform a planned switchover to another member
    Switchover(Switchover),
    /// Fail over to a candidate member, even if there is no leader
    Failover(Failover),
    /// Restart PostgreSQL on members
    Restart(Restart),
    /// Rebuild the data directory of a replica
    Reinit(Reinit),
    /// Make members reload their configuration files
    Reload(Reload),
    /// Discard scheduled restarts or a scheduled switchover
    Flush(Flush),
    /// Print the dynamic configuration
    ShowConfig(Cluster),
    /// Edit the dynamic configuration
    EditConfig(EditConfig),
    /// Show the timeline history, the cutovers, and recent actions of a guard
    History(History),
    /// Show operator requests, leader and membership changes, and the guard's actions
    Events(Events),
    /// Show the last backup, the recoverable periods and the reports of restore drills
    Backups(Backups),
    /// Print a member's PostgreSQL connection string
    Dsn(Dsn),
    /// Print the versions of this program and of the cluster members
    Version(Version),
    /// Print the value of a Patroni DCS key
    DcsGet(DcsGet),
    /// Promote a standby cluster to a primary cluster
    PromoteCluster(PromoteCluster),
    /// Demote a primary cluster to a standby cluster
    DemoteCluster(DemoteCluster),
    /// Forget another site that this cluster has learned
    ForgetPeer(ForgetPeer),
    /// Record the primary's sort order of text as the cluster's, after REINDEX
    RecordSortOrder(Cluster),
    /// Show Raft voters and failure tolerance; add members, change their voting role or remove lost
    /// members
    Members(Members),
    /// Show which member is the arbiter (the Raft leader) and why, or transfer that role
    Arbiter(Arbiter),
    /// Create, list and revoke join tokens for new nodes
    Token(Token),
    /// Recover the cluster to a point in time, or test that its backups can be restored
    Restore(Restore),
    /// Upgrade PostgreSQL to a new major version, or show or finalize an upgrade of Surus
    Upgrade(Upgrade),
    /// Report risks and their remedies, most urgent first; exits with status 2 for critical
    /// findings and 1 for warnings
    Doctor(Doctor),
    /// Enter maintenance mode: disable all automatic actions until `resume`
    Pause(Pause),
    /// Leave maintenance mode
    Resume(Resume),
    /// Run an SQL statement on a member
    #[command(args = query_connection_options())]
    Query(Query),
    /// Remove a cluster by moving this node's copy of the cluster state aside
    Remove(Remove),
}

#[derive(Args, Debug)]
pub struct Doctor {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    pub format: Format,
    /// Print one line for Nagios-compatible monitoring; exits with status 3 if no member responds
    #[arg(long)]
    pub check: bool,
    /// Also list informational findings
    #[arg(long)]
    pub all: bool,
}

/// Arguments of `surus doctor`: the `doctor` options and the `surus ctl` options that it needs.
#[derive(Args, Debug)]
pub struct DoctorAlone {
    /// Connection options
    #[command(flatten)]
    pub client: ClientOptions,
    /// Options of the `doctor` command
    #[command(flatten)]
    pub doctor: Doctor,
}

impl DoctorAlone {
    /// Rejects the combinations that clap cannot express.
    pub(crate) fn check(&self) -> Result<(), clap::Error> {
        conflicts::check_doctor(&self.doctor)
    }
}

impl From<DoctorAlone> for Arguments {
    fn from(alone: DoctorAlone) -> Arguments {
        let DoctorAlone { client, doctor } = alone;
        Arguments { client, strict: false, group: None, task: Task::Doctor(doctor) }
    }
}

#[derive(Args, Debug)]
pub struct Remove {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub force: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    pub format: Format,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    #[default]
    Pretty,
    Tsv,
    Json,
    #[value(alias = "yml")]
    Yaml,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RoleChoice {
    Leader,
    // Scripts written before Patroni 4 use the name `master`.
    #[value(alias = "master")]
    Primary,
    StandbyLeader,
    Replica,
    Standby,
    Any,
}

#[derive(Args, Debug)]
pub struct Cluster {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
}

#[derive(Args, Debug)]
pub struct Watch {
    /// Refresh the output every two seconds
    #[arg(short = 'W')]
    pub watch_two: bool,
    /// Refresh the output every SECONDS seconds
    #[arg(short = 'w', long, value_name = "SECONDS")]
    pub watch: Option<f64>,
}

impl Watch {
    /// Returns the refresh interval, capped at one day, or `None` if the output is printed only
    /// once.
    pub fn every(&self) -> Option<Duration> {
        let seconds = self.watch.or(self.watch_two.then_some(2.0)).filter(|s| *s > 0.0)?;
        Some(Duration::from_secs_f64(seconds.min(86_400.0)))
    }
}

#[derive(Args, Debug)]
pub struct List {
    /// Cluster names; default: the scope in the configuration file
    pub clusters: Vec<String>,
    /// Show only the members of this site
    #[arg(long)]
    pub site: Option<String>,
    /// Also show empty columns
    #[arg(short, long)]
    pub extended: bool,
    /// Print a timestamp before the output
    #[arg(short, long)]
    pub timestamp: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    pub format: Format,
    /// Refresh options
    #[command(flatten)]
    pub watch: Watch,
}

#[derive(Args, Debug)]
pub struct Topology {
    /// Cluster names; default: the scope in the configuration file
    pub clusters: Vec<String>,
    /// Refresh options
    #[command(flatten)]
    pub watch: Watch,
}

#[derive(Args, Debug)]
pub struct EditConfig {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Do not print the diff
    #[arg(short, long)]
    pub quiet: bool,
    /// Set a configuration key, for example ttl=30 or a.b=value
    #[arg(short, long = "set", value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Set a PostgreSQL parameter, for example work_mem=64MB
    #[arg(short, long = "pg", value_name = "NAME=VALUE")]
    pub pg: Vec<String>,
    /// Merge a YAML file into the configuration (- for standard input)
    #[arg(long, value_name = "FILE")]
    pub apply: Option<String>,
    /// Replace the whole configuration with a YAML file (- for standard input)
    #[arg(long, value_name = "FILE", conflicts_with = "apply")]
    pub replace: Option<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub force: bool,
}

#[derive(Args, Debug)]
pub struct History {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Show the timing of each phase of a leader change, in ms since the last contact with the
    /// previous leader
    #[arg(long)]
    pub phases: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    pub format: Format,
}

#[derive(Args, Debug)]
pub struct Version {
    /// Cluster name; if given, the versions of its members are also shown
    pub cluster: Option<String>,
    /// Member names; default: all members
    pub members: Vec<String>,
}

#[derive(Args, Debug)]
pub struct DcsGet {
    /// Key to print: initialize, leader, config, history, status, sync, failover or members/NAME
    pub key: String,
}

#[cfg(test)]
mod tests;
