//! Arguments of `dsn`.
use clap::Args;

use super::{Format, RoleChoice};

#[derive(Args, Debug)]
pub struct Dsn {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Use any member with this role; default: leader
    #[arg(short, long, value_enum)]
    pub role: Option<RoleChoice>,
    /// Use the member with this name
    #[arg(short, long)]
    pub member: Option<String>,
    /// List all database hosts, so that the client finds the role itself after a failover
    ///
    /// Add connect_timeout to a libpq string, so that a host that is switched off does not delay
    /// the client for minutes. --role replica needs libpq 14 or later.
    #[arg(long, conflicts_with = "member")]
    pub multi: bool,
    /// With --multi, print a JDBC URL
    #[arg(long, requires = "multi")]
    pub jdbc: bool,
    /// With --multi, use each member's postgresql.proxy_address
    #[arg(long, requires = "multi")]
    pub pooled: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    pub format: Format,
}
