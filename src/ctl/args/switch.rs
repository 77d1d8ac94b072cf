//! Arguments of `switchover` and `failover`.
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use super::why::ReportFormat;

#[derive(Args, Debug)]
pub struct Switchover {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// The current leader
    #[arg(long, visible_alias = "primary", alias = "master")]
    pub leader: Option<String>,
    /// Member to promote
    #[arg(long)]
    pub candidate: Option<String>,
    /// Promote the best member of this site
    #[arg(long, conflicts_with = "candidate", value_parser = NonEmptyStringValueParser::new())]
    pub site: Option<String>,
    /// When to switch over: an ISO 8601 timestamp, a time today such as 23:30, or `now`
    #[arg(long)]
    pub scheduled: Option<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub force: bool,
    /// Cancel the switchover if a transaction is still open in a PgBouncer after
    /// pooler_drain_timeout
    #[arg(long, conflicts_with = "dry_run")]
    pub only_if_drained: bool,
    /// Only check whether the switchover would be accepted; exits with status 1 if it would not
    #[arg(long)]
    pub dry_run: bool,
    /// Output format of --dry-run
    #[arg(short, long, value_enum, requires = "dry_run")]
    pub format: Option<ReportFormat>,
}

#[derive(Args, Debug)]
pub struct Failover {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Member to promote
    #[arg(long)]
    pub candidate: Option<String>,
    /// Offer only the members of this site as candidates
    #[arg(long, conflicts_with = "candidate", value_parser = NonEmptyStringValueParser::new())]
    pub site: Option<String>,
    /// In maintenance mode, confirm that you have verified that PostgreSQL is not running on this
    /// unreachable leader
    #[arg(long, value_name = "NAME")]
    pub leader_is_down: Option<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub force: bool,
}
