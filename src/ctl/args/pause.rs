//! Arguments of `pause` and `resume`.
use clap::Args;

#[derive(Args, Debug)]
pub struct Pause {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Wait until all members have applied the pause
    #[arg(long)]
    pub wait: bool,
}

#[derive(Args, Debug)]
pub struct Resume {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Wait until all members have resumed
    #[arg(long)]
    pub wait: bool,
    /// Confirm that you have verified that PostgreSQL is not running on this unreachable leader, so
    /// that a new leader can be chosen
    #[arg(long, value_name = "NAME")]
    pub leader_is_down: Option<String>,
    /// Stop this member, which is running as a second primary, and preserve the data that was
    /// committed only there; repeat the option for each such member
    #[arg(long, value_name = "NAME")]
    pub demote: Vec<String>,
}
