//! Implements `surus what-if`, which simulates failures on a cluster built from a dump. It reports
//! which member becomes the leader, what is lost and how long recovery takes.
use std::path::PathBuf;

use clap::Args;

use self::action::Action;
use self::assumptions::assumptions;
use self::dump::Dumped;
use self::report::report;
use self::run::{RunResult, settled, simulate, watched_ms};
use self::single::single_failures;
use super::cli::output::print_line;
use super::input_file::read_limited;
use surus_pure::input::{RECORDING_BYTES_MAX, decode_json};
use surus_pure::problem::{Problem, ResultExt};

mod action;
mod assumptions;
mod condition;
mod dump;
mod report;
mod run;
mod settings;
mod single;
mod start;

/// `surus what-if …`
#[derive(Args, Debug)]
pub struct WhatIfArgs {
    /// File that contains the output of `surus dump --json`
    #[arg(long, value_name = "FILE")]
    dump: PathBuf,
    #[arg(required_unless_present = "each")]
    #[arg(help = format!("Actions to simulate, in order and each in quotes: {}", action::GRAMMAR))]
    actions: Vec<String>,
    /// Simulate the loss of each member, each zone (from the zone tag) and each connection between
    /// two members, and the isolation of the leader, one at a time
    #[arg(long, conflicts_with = "actions")]
    each: bool,
    /// Change a top-level key of the dynamic configuration before the first action, such as
    /// synchronous_mode=quorum; can be repeated
    #[arg(short, long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Number of runs, each with different random numbers
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    runs: u64,
    /// Print every event of the first run
    #[arg(long)]
    verbose: bool,
}

/// Runs the command. Returns exit code 0 on success, 1 if a promise was broken, and 2 for invalid
/// input.
pub fn main(args: &WhatIfArgs) -> i32 {
    match try_main(args) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("{error}");
            2
        }
    }
}

fn try_main(args: &WhatIfArgs) -> Result<i32, Problem> {
    let file = args.dump.display();
    let bytes = read_limited(&args.dump, RECORDING_BYTES_MAX).context(&file)?;
    let text = decode_json(&bytes).context(&file)?;
    let mut dumped = Dumped::parse(&text).context(&file)?;
    for warning in settings::apply(&mut dumped, &args.set)? {
        eprintln!("warning: {warning}");
    }
    let actions = parsed(&args.actions, &dumped)?;
    for sentence in assumptions(&dumped) {
        print_line!("note: {sentence}");
    }
    for setting in &args.set {
        print_line!("note: {setting} is assumed to be in effect before the first action");
    }
    print_line!("note: each run ends {} s after the last action", watched_ms(&dumped) / 1000);
    if args.each {
        return simulate_single_failures(&dumped, args);
    }
    let Some(answers) = results(&dumped, &actions, args)? else { return Ok(1) };
    print_line!("{}", report(&dumped, &answers));
    Ok(0)
}

fn parsed(texts: &[String], dumped: &Dumped) -> Result<Vec<Action>, Problem> {
    texts.iter().map(|words| action::parse(words, dumped)).collect()
}

/// Returns the results of all runs. If a promise is broken, prints the violation and returns
/// `None`.
fn results(
    dumped: &Dumped,
    actions: &[Action],
    args: &WhatIfArgs,
) -> Result<Option<Vec<RunResult>>, Problem> {
    let mut answers = Vec::new();
    for run in 0..args.runs {
        let verbose = args.verbose && run == 0;
        let mut world = settled(dumped, run, verbose)?;
        match simulate(dumped, &mut world, actions) {
            Ok(result) => answers.push(result),
            Err(broken) => {
                print_line!("run {run}: {broken}");
                return Ok(None);
            }
        }
    }
    Ok(Some(answers))
}

/// Simulates each single failure, because counting votes does not show which failures the cluster
/// tolerates (CON-19).
fn simulate_single_failures(dumped: &Dumped, args: &WhatIfArgs) -> Result<i32, Problem> {
    let (mut not_tolerated, mut lossy) = (Vec::new(), Vec::new());
    for failure in single_failures(dumped) {
        let actions = parsed(&failure, dumped)?;
        let Some(answers) = results(dumped, &actions, args)? else { return Ok(1) };
        print_line!("{}:", failure.join(", "));
        print_line!("{}", report(dumped, &answers));
        let is_tolerated = answers.iter().all(|result| result.is_available);
        not_tolerated.extend((!is_tolerated).then(|| failure.join(", ")));
        lossy.extend(answers.iter().any(RunResult::has_loss).then(|| failure.join(", ")));
    }
    if !lossy.is_empty() {
        print_line!("Acknowledged commits can be lost after: {}", lossy.join("; "));
    }
    match not_tolerated.is_empty() {
        true => print_line!("The cluster has a leader after any single failure."),
        false => print_line!(
            "There may be no leader that accepts writes after: {}",
            not_tolerated.join("; ")
        ),
    }
    Ok(0)
}

#[cfg(test)]
mod tests;
