//! Arguments of `events`.
use clap::Args;

use super::Format;

#[derive(Args, Debug)]
pub struct Events {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Show only events within this period, for example 1h, 30min or 7d
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    pub format: Format,
}
