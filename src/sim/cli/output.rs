//! The secondary output of `surus sim`: histories, coverage, and the command to reproduce a panic.
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::Write;

use super::args::SimArgs;
use crate::plan::Plan;
use crate::runner::coverage::{CoveredStep, coverage};
use crate::runner::{coverage_file, run};
use surus_pure::quoting::CommandLine;

/// Prints a line. If the reader has closed the pipe, the process exits successfully.
macro_rules! print_line {
    ($($text:tt)*) => {
        $crate::cli::output::line(&format!($($text)*))
    };
}
pub(crate) use print_line;

/// Prints one line to standard output.
pub fn line(text: &str) {
    if writeln!(std::io::stdout(), "{text}").is_err() {
        std::process::exit(0);
    }
}

thread_local! {
    /// The command that reproduces this thread's run, printed if an assertion fails.
    pub static AGAIN: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Prints the command that reproduces a failed assertion, before the panic terminates the process.
pub fn print_panic_repro_command() {
    let Some(again) = AGAIN.take() else { return };
    eprintln!("the simulation has panicked\nto reproduce: {again}");
}

/// Reruns a plan and writes its history. Runs are deterministic, so the rerun is identical.
pub(super) fn write_history(plan: Plan, args: &SimArgs) {
    let Some(file) = &args.history else { return };
    match std::fs::write(file, run::history(plan).to_string()) {
        Ok(()) => print_line!(
            "history written; view it with: {}",
            CommandLine::new("surus replay").operand(file.display())
        ),
        Err(error) => eprintln!("could not write {}: {error}", file.display()),
    }
}

/// Prints the chart coverage, including that of earlier runs if requested. Returns the exit code.
pub fn print_coverage(walked: BTreeSet<CoveredStep>, args: &SimArgs) -> i32 {
    let walked = match args.walked.as_ref().map(|file| (file, coverage_file::add(file, &walked))) {
        None => walked,
        Some((_, Ok(all))) => all,
        Some((file, Err(error))) => {
            eprintln!("{}: {error}", file.display());
            return 2;
        }
    };
    let reach = coverage(&walked);
    if args.walked.is_some() {
        let (entered, stepped) = (reach.states_entered, reach.steps_walked);
        let (states, steps) = (reach.states, reach.steps);
        print_line!(
            "all runs: {entered} of {states} states entered, {stepped} of {steps} transitions \
             covered"
        );
    }
    if args.unreached {
        reach.states_missing.iter().for_each(|state| print_line!("never entered: {state}"));
        reach.steps_missing.iter().for_each(|step| print_line!("never covered: {step}"));
    }
    0
}
