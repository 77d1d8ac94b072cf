//! Arguments of `query`.
use std::path::PathBuf;

use clap::Args;

use super::{Format, RoleChoice, Watch};

#[derive(Args, Debug)]
pub struct Query {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// SQL statement to run
    #[arg(short, long, value_name = "SQL")]
    pub command: Option<String>,
    /// File that contains the SQL statement (- for standard input)
    #[arg(short, long)]
    pub file: Option<PathBuf>,
    /// Run on a member with this role; default: the leader
    #[arg(short, long, value_enum)]
    pub role: Option<RoleChoice>,
    /// Run on this member
    #[arg(short, long)]
    pub member: Option<String>,
    /// Database user to connect as; default: PGUSER, or your OS user name
    #[arg(short = 'U', long)]
    pub username: Option<String>,
    /// Prompt for the password; default: PGPASSWORD or ~/.pgpass
    #[arg(long)]
    pub password: bool,
    /// Database to connect to; default: PGDATABASE, or the user name
    #[arg(short, long)]
    pub dbname: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value = "tsv")]
    pub format: Format,
    /// Column delimiter for tsv output
    #[arg(long, default_value = "\t")]
    pub delimiter: String,
    /// Refresh options
    #[command(flatten)]
    pub watch: Watch,
}
