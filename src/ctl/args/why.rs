//! Arguments of `why`.
use std::path::PathBuf;

use clap::{Args, ValueEnum};

#[derive(Args, Debug)]
pub struct Why {
    /// Member to check; exits with status 1 if anything prevents its promotion. Default: explain the
    /// last change of primary
    pub member: Option<String>,
    /// Read this file from `surus dump -f json` instead of asking the cluster; can be repeated
    #[arg(long, value_name = "FILE")]
    pub dump: Vec<PathBuf>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    pub format: ReportFormat,
}

/// The format of a report that is not a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ReportFormat {
    #[default]
    Pretty,
    Json,
}

impl ReportFormat {
    pub fn is_json(self) -> bool {
        self == ReportFormat::Json
    }
}
