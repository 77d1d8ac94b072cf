//! Arguments of the commands for two sites: `promote-cluster`, `demote-cluster` and `forget-peer`.
use clap::Args;

#[derive(Args, Debug)]
pub struct PromoteCluster {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Token printed by demote-cluster at the other site; promotion waits until all WAL up to the
    /// token's position is replayed
    #[arg(long)]
    pub token: Option<String>,
    /// Promote even if the remote primary accepts, or might accept, writes, as for a rehearsal or a
    /// clone; such a promotion never stops the other site
    #[arg(long)]
    pub even_if_remote_writes: bool,
    /// How long to wait for the result, in seconds or with a unit; default: until no long step has
    /// made progress for 60 s
    #[arg(long)]
    pub timeout: Option<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub force: bool,
}

#[derive(Args, Debug)]
pub struct DemoteCluster {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Host to replicate from, or a comma-separated list of hosts
    #[arg(long)]
    pub host: Option<String>,
    /// Port of the hosts to replicate from
    #[arg(long)]
    pub port: Option<u16>,
    /// Command that fetches WAL from an archive
    #[arg(long)]
    pub restore_command: Option<String>,
    /// Replication slot on the remote primary; created if it does not exist
    #[arg(long)]
    pub primary_slot_name: Option<String>,
    /// Only check that the other site could take over
    #[arg(long, requires = "host", conflicts_with = "skip_check")]
    pub dry_run: bool,
    /// Demote even if the other site does not respond or is too far behind
    #[arg(long)]
    pub skip_check: bool,
    /// How long to wait for the result, in seconds or with a unit; default: until no long step has
    /// made progress for 60 s
    #[arg(long)]
    pub timeout: Option<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub force: bool,
}

#[derive(Args, Debug)]
pub struct ForgetPeer {
    /// Any host of the other site, as HOST or HOST:PORT
    pub host: String,
}
