//! Arguments of `wait`.
use clap::Args;

#[derive(Args, Debug)]
pub struct Wait {
    /// Conditions to wait for
    pub conditions: Vec<String>,
}
