//! Arguments of `backups`.
use clap::Args;

use super::Format;

#[derive(Args, Debug)]
pub struct Backups {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    pub format: Format,
}
