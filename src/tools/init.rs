//! `surus init`: writes the configuration files of a new cluster.
use clap::Args;

#[derive(Args, Debug)]
pub struct InitArgs {
    /// Database hosts, as NAME=ADDRESS
    pub hosts: Vec<String>,
}

pub fn run(_args: &InitArgs) -> i32 {
    eprintln!("`init` is not implemented");
    1
}
