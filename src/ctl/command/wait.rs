//! The `wait` command.
use crate::ctl::Outcome;
use crate::ctl::args::Wait;
use crate::ctl::client::Client;

pub fn wait(_client: &Client, _task: &Wait) -> Outcome {
    Err("`wait` is not implemented".into())
}
