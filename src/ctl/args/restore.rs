//! Arguments of `restore`.
use clap::{ArgGroup, Args};

use super::why::ReportFormat;

/// The options that describe a new restore.
const NEW: [&str; 9] =
    ["target", "verify", "exclusive", "timeline", "on", "method", "backup", "overwrite", "drain"];
/// The options that describe or control an operation. `--on` names the member that lists.
const NOT_FOR_LISTS: [&str; 12] = [
    "target",
    "verify",
    "exclusive",
    "timeline",
    "method",
    "backup",
    "overwrite",
    "drain",
    "switch",
    "cancel",
    "undo",
    "finish",
];

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("target").args([
    "to_time", "to_lsn", "to_xid", "to_name", "before_drop", "lost",
]))]
#[command(group = ArgGroup::new("search").args(["list_drops", "before_drop"]))]
#[command(group = ArgGroup::new("request").required(true).multiple(true).args([
    "to_time", "to_lsn", "to_xid", "to_name", "verify", "switch", "cancel", "undo", "finish",
    "list_drops", "before_drop", "lost",
]))]
pub struct Restore {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Recover to this time, which must have a zone, such as '2026-12-28 14:05+00'
    #[arg(long, value_name = "TIME")]
    pub to_time: Option<String>,
    /// Recover to this WAL position
    #[arg(long, value_name = "LSN")]
    pub to_lsn: Option<String>,
    /// Recover to this transaction
    #[arg(long, value_name = "XID")]
    pub to_xid: Option<String>,
    /// Recover to this restore point
    #[arg(long, value_name = "NAME")]
    pub to_name: Option<String>,
    /// Recover to just before the first commit since --since that dropped or truncated this table
    #[arg(long, value_name = "TABLE", requires = "since", conflicts_with_all = ["verify", "timeline"])]
    pub before_drop: Option<String>,
    /// Recover the commits that the last failover lost, and export their rows
    #[arg(long, conflicts_with_all = ["verify", "exclusive"])]
    pub lost: bool,
    /// List the commits that dropped or truncated tables, and change nothing
    #[arg(long, conflicts_with_all = NOT_FOR_LISTS)]
    pub list_drops: bool,
    /// Search from this time, or from this long ago, such as 2h; default for a list: 24h
    #[arg(long, value_name = "TIME", requires = "search")]
    pub since: Option<String>,
    /// Search up to this time, or up to this long ago; default: the present
    #[arg(long, value_name = "TIME", requires = "search")]
    pub until: Option<String>,
    /// Search only this database
    #[arg(long, value_name = "NAME", requires = "search")]
    pub database: Option<String>,
    /// Stop just before the target
    #[arg(long)]
    pub exclusive: bool,
    /// Follow this timeline; default: the history that was in use at the target
    #[arg(long, value_name = "N")]
    pub timeline: Option<u32>,
    /// Restore on this replica; default: one that can be promoted, preferably asynchronous
    #[arg(long, value_name = "MEMBER")]
    pub on: Option<String>,
    /// Use this method; default: restore.method, or else the first custom method
    #[arg(long, value_name = "NAME")]
    pub method: Option<String>,
    /// The value of {backup} in restore.args; default: the last listed backup before the target
    #[arg(long, value_name = "LABEL")]
    pub backup: Option<String>,
    /// Delete the replica's data instead of moving it aside
    #[arg(long)]
    pub overwrite: bool,
    /// How long the replica fails its health checks before it stops; default: 5s
    #[arg(long, value_name = "DURATION")]
    pub drain: Option<String>,
    /// Restore, check and discard the result; default target: the present
    #[arg(long, conflicts_with = "switch")]
    pub verify: bool,
    /// Make the restored data the cluster's data; with a target, do so without waiting
    #[arg(long)]
    pub switch: bool,
    /// Discard the restored data
    #[arg(long, conflicts_with_all = NEW, conflicts_with_all = ["switch", "undo", "finish"])]
    pub cancel: bool,
    /// Return to the data from before the switch, and abandon the commits since
    #[arg(long, conflicts_with_all = NEW, conflicts_with_all = ["switch", "finish"])]
    pub undo: bool,
    /// Discard the data that was kept for --undo
    #[arg(long, conflicts_with_all = NEW, conflicts_with = "switch")]
    pub finish: bool,
    /// Output format; with json, the plan and the progress go to standard error
    #[arg(short, long, value_enum, default_value_t)]
    pub format: ReportFormat,
    #[command(flatten)]
    pub consent: Consent,
}

/// The options that a restore and a major upgrade share.
#[derive(Args, Clone, Debug)]
pub struct Consent {
    /// Accept that synchronous_mode_strict blocks commits until a replica has the new data
    #[arg(long)]
    pub allow_waiting_commits: bool,
    /// With --finish, do not wait until a replica has the new data
    #[arg(long, requires = "finish")]
    pub allow_single_copy: bool,
    /// Print the plan and any obstacles, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub force: bool,
}
