//! The `surus sim` command, which simulates complete clusters under thousands of faults and checks
//! every promise after every event.
mod args;
mod corpus;
mod failure;
pub mod output;
mod scenarios;
mod seeds;

pub use args::{SimArgs, duration};
pub use output::print_panic_repro_command;
pub use scenarios::load_plans;

use super::plan::correlated;
use super::plan::cutover::CUTOVER_KINDS;
use super::plan::long_steps::LONG_STEP_KIND;
use super::plan::revert::REVERT_KIND;

/// Returns exit code 0 if every promise held, 1 if one was broken, and 2 if nothing could be run.
pub fn main(args: &SimArgs) -> i32 {
    match (&args.scenario, &args.history, args.seed) {
        (None, Some(_), None) => {
            eprintln!("--history requires a single run; specify --seed or --scenario");
            2
        }
        (Some(path), ..) => scenarios::scenarios(path, args),
        _ if args.corpus.is_some()
            && args.faults.iter().any(|it| {
                CUTOVER_KINDS.contains(&it.as_str()) || it == LONG_STEP_KIND || it == REVERT_KIND
            }) =>
        {
            eprintln!(
                "a corpus keeps no cutover, long step or revert; omit --corpus or those faults"
            );
            2
        }
        (None, ..) => match missing_kind(args) {
            None => seeds::seeds(args),
            Some(kind) => {
                eprintln!(
                    "--clustered never generates the fault {kind}; omit either the option or the \
                     fault"
                );
                2
            }
        },
    }
}

/// Returns a requested fault kind that clustered scenarios never generate.
fn missing_kind(args: &SimArgs) -> Option<String> {
    args.plan_kinds().into_iter().find(|kind| args.clustered && !correlated::has_kind(kind))
}
