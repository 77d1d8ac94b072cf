//! Arguments of `upgrade`.
use clap::{Args, Subcommand};

#[derive(Args, Debug)]
pub struct Upgrade {
    /// Subcommand; if omitted, the upgrade status is shown
    #[command(subcommand)]
    pub task: Option<UpgradeTask>,
}

#[derive(Clone, Copy, Subcommand, Debug, PartialEq, Eq)]
pub enum UpgradeTask {
    /// Show the version of each member and whether a downgrade is still possible
    Status,
    /// Enable the features of the new version immediately; afterwards no member can be downgraded
    Finalize,
}
