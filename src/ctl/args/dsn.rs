//! Arguments of `dsn`.
use clap::Args;

use super::RoleChoice;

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
}
