//! Arguments of the commands that act on selected members: `restart`, `reload` and `flush`.
use clap::Args;

use super::RoleChoice;

#[derive(Args, Debug)]
pub struct Chosen {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Member names; default: all members
    pub members: Vec<String>,
    /// Select only members with this role
    #[arg(short, long, value_enum)]
    pub role: Option<RoleChoice>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub force: bool,
}

#[derive(Args, Debug)]
pub struct Restart {
    /// The members to restart
    #[command(flatten)]
    pub chosen: Chosen,
    /// Restart only one of the selected members
    #[arg(long)]
    pub any: bool,
    /// When to restart: an ISO 8601 timestamp, a time today such as 23:30, or `now`
    #[arg(long)]
    pub scheduled: Option<String>,
    /// Restart only if the PostgreSQL version is older than this
    #[arg(long)]
    pub pg_version: Option<String>,
    /// Restart only if a restart is pending
    #[arg(long)]
    pub pending: bool,
    /// Timeout for PostgreSQL to start, in seconds or with a unit; with --rolling, for each wait
    #[arg(long)]
    pub timeout: Option<String>,
    /// Restart the replicas one at a time and then switch over, halting at the first failure
    #[arg(long, conflicts_with_all = ["members", "role", "any"])]
    pub rolling: bool,
    /// With --rolling: restart the leader without a switchover
    #[arg(long, requires = "rolling")]
    pub in_place: bool,
    /// With --rolling: finish with a switchover back to the current leader
    #[arg(long, requires = "rolling", conflicts_with = "in_place")]
    pub switch_back: bool,
    /// With --rolling: how long a replica fails its health checks before it stops; default: 5 s
    #[arg(long, requires = "rolling")]
    pub drain: Option<String>,
    /// With --rolling: proceed even if synchronous_mode_strict then blocks commits for a while
    #[arg(long, requires = "rolling")]
    pub allow_waiting_commits: bool,
    /// With --rolling: print the plan and change nothing
    #[arg(long, requires = "rolling")]
    pub dry_run: bool,
    /// Cancel the rolling restart, after the member that is being restarted
    #[arg(long, conflicts_with_all = [
        "members", "role", "any", "scheduled", "pg_version", "pending", "timeout", "rolling",
        "in_place", "switch_back", "drain", "allow_waiting_commits", "dry_run",
    ])]
    pub cancel: bool,
}

#[derive(Args, Debug)]
pub struct Reload {
    /// The members to reload
    #[command(flatten)]
    pub chosen: Chosen,
}

#[derive(Args, Debug)]
pub struct Flush {
    /// Cluster name
    pub cluster: String,
    /// Member names, followed by `restart` or `switchover`
    #[arg(required = true)]
    pub words: Vec<String>,
    /// Select only members with this role
    #[arg(short, long, value_enum)]
    pub role: Option<RoleChoice>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub force: bool,
}
