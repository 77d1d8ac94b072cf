//! Arguments of `why`.
use clap::Args;

#[derive(Args, Debug)]
pub struct Why {
    /// Member name; default: explain the last change of primary
    pub member: Option<String>,
}
