//! Arguments of `upgrade`.
use clap::{ArgGroup, Args, Subcommand};

use super::Consent;

#[derive(Args, Debug)]
pub struct Upgrade {
    /// Subcommand; if omitted, the upgrade status is shown
    #[command(subcommand)]
    pub task: Option<UpgradeTask>,
}

#[derive(Subcommand, Debug)]
pub enum UpgradeTask {
    /// Show the version of each member and whether a downgrade is still possible
    Status,
    /// Wait until an upgrade from Surus 0.1.0 is final; afterwards 0.1.0 cannot read the state
    Finalize,
    /// Upgrade PostgreSQL to a new major version with pg_upgrade
    Postgresql(UpgradePostgresql),
}

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("request").required(true).args(["to", "cancel", "undo", "finish"]))]
pub struct UpgradePostgresql {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// The new major version, which must be installed on every member
    #[arg(long, value_name = "VERSION")]
    pub to: Option<u32>,
    /// The number of parallel jobs of pg_upgrade; default: the leader's number of CPUs
    #[arg(long, value_name = "N", conflicts_with_all = ["cancel", "undo", "finish"])]
    pub jobs: Option<u32>,
    /// Return to the old version if pg_upgrade takes longer; default: only if it makes no progress
    /// for 10 minutes
    #[arg(long, value_name = "DURATION", conflicts_with_all = ["cancel", "undo", "finish"])]
    pub timeout: Option<String>,
    /// Stop an upgrade before its switch, and start the old version again
    #[arg(long)]
    pub cancel: bool,
    /// Return to the old version, and abandon the commits since the upgrade
    #[arg(long)]
    pub undo: bool,
    /// Discard the data that was kept for --undo
    #[arg(long)]
    pub finish: bool,
    #[command(flatten)]
    pub consent: Consent,
}
