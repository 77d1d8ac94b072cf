//! `surus sim` without the daemon. `scripts/mutations` builds this file as an example of surus-sim.
use clap::Parser;
use surus_sim::cli::{self, SimArgs};

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    args: SimArgs,
}

fn main() {
    std::process::exit(cli::main(&Command::parse().args));
}
