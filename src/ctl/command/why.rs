//! The `why` command.
use crate::ctl::Outcome;
use crate::ctl::args::Why;
use crate::ctl::client::Client;

pub fn why(_client: &Client, _task: &Why) -> Outcome {
    Err("`why` is not implemented".into())
}
