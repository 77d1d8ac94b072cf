//! Reports a broken promise with its minimized scenario, both as text and as a scenario file.
use super::args::SimArgs;
use super::output::print_line;

use crate::plan::Plan;
use crate::plan::scenario::Scenario;
use crate::runner::run::{Failure, run};
use crate::runner::shrink::shrink;
use surus_pure::quoting::option;

/// Prints the broken promise, the seed, the minimized scenario and the command that reproduces it.
/// Returns the exit code.
pub fn report(mut failure: Box<Failure>, args: &SimArgs) -> i32 {
    failure.again = args.repro_command(failure.plan.seed);
    print_line!("\n{failure}");
    let source = failure.again.clone();
    // A scenario without an environment can also be varied, and be the oracle of a mutation.
    let plain = Plan { environment: Default::default(), ..failure.plan.clone() };
    let again = run(plain, false).err();
    if let Some(again) = again.filter(|it| it.violation.promise == failure.violation.promise) {
        failure = again;
    }
    let file = args.failure.display();
    let save = |failure: &Failure| {
        let scenario = Scenario {
            title: format!("seed {}: {}", failure.plan.seed, failure.violation),
            source: source.clone(),
            plan: failure.plan.clone(),
            expects: Vec::new(),
        };
        let written = std::fs::write(&args.failure, scenario.text());
        written.inspect_err(|error| eprintln!("could not write {file}: {error}")).is_ok()
    };
    // The search has no time limit, so an interrupted one must leave a scenario too.
    let is_writable = save(&failure);
    print_line!("searching for the shortest scenario that breaks the same promise …");
    let short = shrink(failure, &|plan| run(plan, false).err());
    print_line!("\n{}\n{}", short.violation, describe(&short));
    if is_writable && save(&short) {
        print_line!("to reproduce: surus sim {}", option("--scenario", &file));
    }
    1
}

/// Formats a failure's plan as a readable timeline.
fn describe(failure: &Failure) -> String {
    let plan = &failure.plan;
    let mut moments: Vec<_> = plan.faults.iter().map(|(at, it)| (*at, it.to_string())).collect();
    moments.extend(plan.cutovers.iter().map(|it| {
        let request = serde_json::to_string(&it.request).unwrap_or_default();
        (it.at_ms, format!("the operator makes the cutover request {request}"))
    }));
    moments.extend(plan.long_steps.iter().map(|it| {
        let second = it.during.map(|it| format!("; after {} ms, {}", it.after_ms, it.fault));
        let (name, second) = (it.step.step().name(), second.unwrap_or_default());
        (it.at_ms, format!("the next {name} will take {} ms{second}", it.ms))
    }));
    moments.extend(plan.revert.map(|it| {
        (it.at_ms, format!("{} is reverted to its snapshot of {} ms", it.target, it.snapshot_ms))
    }));
    moments.push((plan.heal_at, "all faults end".into()));
    moments.retain(|(at, _)| *at <= failure.at);
    moments.push((failure.at, "the promise is broken".into()));
    moments.sort_by_key(|(at, _)| *at);
    let mode = if plan.synchronous { "synchronous" } else { "asynchronous" };
    let mut text = format!("{} nodes, ttl {} ms, {mode}:\n", plan.nodes, plan.ttl_ms);
    for (at, what) in moments {
        text.push_str(&format!("  at {:>7.3} s {what}\n", at as f64 / 1000.0));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Violation;
    use crate::fault::Fault;

    #[test]
    fn timeline_is_sorted_and_ends_with_the_violation() {
        let faults = vec![(9_000, Fault::Resume), (7_000, Fault::Switchover)];
        let failure = Failure {
            plan: Plan { faults, ..Plan::quiet(1, 3) },
            violation: Violation { promise: "P1", what: String::new() },
            at: 9_500,
            lines: Vec::new(),
            standing: String::new(),
            again: String::new(),
        };
        let text = describe(&failure);
        let expected = [
            "  at   7.000 s the operator requests a switchover",
            "  at   9.000 s the operator resumes",
            "  at   9.500 s the promise is broken",
        ];
        assert_eq!(text.lines().skip(1).collect::<Vec<_>>(), expected);
    }
}
