//! Reports a broken promise with its minimized scenario, both as text and as a scenario file.
use std::time::Duration;

use super::args::SimArgs;
use super::output::print_line;

use crate::plan::scenario::Scenario;
use crate::runner::run::{Failure, with_schedule};
use crate::runner::shrink::shrink_with;

/// Time limit for minimization, which is enough for a few hundred runs.
const SHRINK_TIMEOUT: Duration = Duration::from_secs(60);

/// Prints the broken promise, the seed, the minimized scenario and the command that reproduces it.
/// Returns the exit code.
pub fn report(mut failure: Box<Failure>, args: &SimArgs) -> i32 {
    let seed = failure.plan.seed;
    failure.again = args.repro_command(seed);
    print_line!("\n{failure}");
    print_line!("searching for the shortest scenario that breaks the same promise …");
    let source = failure.again.clone();
    let schedule = args.schedule(&failure.plan);
    let fails = |plan| with_schedule(plan, &schedule, false).err();
    let short = shrink_with(failure, SHRINK_TIMEOUT, &fails);
    let scenario = Scenario {
        title: format!("seed {seed}: {}", short.violation),
        source,
        plan: short.plan.clone(),
        expects: Vec::new(),
    };
    print_line!("\n{}\n{}", short.violation, describe(&short));
    match std::fs::write(&args.failure, scenario.text_with_schedule(&schedule)) {
        Ok(()) => print_line!("to reproduce: surus sim --scenario {}", args.failure.display()),
        Err(error) => eprintln!("could not write {}: {error}", args.failure.display()),
    }
    1
}

/// Formats a failure's plan as a readable timeline.
fn describe(failure: &Failure) -> String {
    let plan = &failure.plan;
    let mode = if plan.synchronous { "synchronous" } else { "asynchronous" };
    let mut text = format!("{} nodes, ttl {} ms, {mode}:\n", plan.nodes, plan.ttl_ms);
    for (at, fault) in &plan.faults {
        text.push_str(&format!("  at {:>7.3} s {fault}\n", *at as f64 / 1000.0));
    }
    let (heal, end) = (plan.heal_at as f64 / 1000.0, failure.at as f64 / 1000.0);
    text.push_str(&format!("  at {heal:>7.3} s all faults end\n"));
    text.push_str(&format!("  at {end:>7.3} s the promise is broken\n"));
    text
}
