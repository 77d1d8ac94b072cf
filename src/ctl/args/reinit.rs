//! Arguments of `reinit`.
use clap::Args;

#[derive(Args, Debug)]
pub struct Reinit {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Names of the members to rebuild
    pub members: Vec<String>,
    /// Do not ask for confirmation, and cancel any running operation
    #[arg(long)]
    pub force: bool,
    /// Take the base backup from the leader
    #[arg(long)]
    pub from_leader: bool,
    /// Use only this method from the member's create_replica_methods, or basebackup or delta
    #[arg(long)]
    pub method: Option<String>,
    /// Use only this member as the source
    #[arg(long, value_name = "MEMBER")]
    pub source: Option<String>,
    /// Keep the existing data and transfer only the differences, by default with delta
    #[arg(long)]
    pub keep_data: bool,
    /// Cancel a reinitialization that is in progress
    #[arg(long, conflicts_with_all = ["from_leader", "method", "source", "keep_data", "wait"])]
    pub cancel: bool,
    /// Wait until the reinitialization has finished
    #[arg(long)]
    pub wait: bool,
    /// Only check whether a new copy could be made; nothing is stopped or removed
    #[arg(long, conflicts_with_all = ["cancel", "wait"])]
    pub dry_run: bool,
}
