//! `surus sim`: whole clusters, thousands of faults, every promise checked after every event.
mod args;
mod corpus;
mod failure;
pub mod output;
mod scenarios;
mod seeds;

pub use args::{SimArgs, duration};
pub use output::tell_run_of_a_panic;
pub use scenarios::stories;

use super::plan::correlated;

/// The exit code: 0 when every promise held, 1 when one was broken, 2 when nothing could be run.
pub fn main(args: &SimArgs) -> i32 {
    match (&args.scenario, &args.history, args.seed) {
        (None, Some(_), None) => {
            eprintln!("--history is one run's: say which with --seed or --scenario");
            2
        }
        (Some(path), ..) => scenarios::scenarios(path, args),
        (None, ..) => match missing_kind(args) {
            None => seeds::seeds(args),
            Some(kind) => {
                eprintln!("--clustered never tells of {kind}: leave one of them out");
                2
            }
        },
    }
}

/// A fault that was asked for and happens in no clustered story.
fn missing_kind(args: &SimArgs) -> Option<&String> {
    args.faults.iter().find(|kind| args.clustered && !correlated::has_kind(kind))
}
