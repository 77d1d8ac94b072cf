//! Runs complete clusters in the simulator with fixed seeds. Set `SURUS_SEEDS=a..b` to run more.
//!
//! `SURUS_VERBOSE=1` prints every log line of a run. A failing seed reports the violated promise,
//! the last events and the command that reproduces it.
use surus_sim::cli::load_plans;
use surus_sim::plan::{Plan, PlanConstraints};
use surus_sim::runner::run::{Failure, Summary, run};
use surus_sim::runner::seeds;

/// The default seeds. Every fifth seed runs twice. Use `SURUS_SEEDS` for more.
const SEEDS: std::ops::Range<u64> = 0..60;

/// Seeds for the short scenarios with clustered faults.
const CLUSTERED: std::ops::Range<u64> = 0..100;

/// Seeds for variations of the scenarios.
const VARIED: std::ops::Range<u64> = 0..60;

type Failures = Vec<Box<Failure>>;

fn verbose() -> bool {
    std::env::var_os("SURUS_VERBOSE").is_some()
}

fn seeds() -> std::ops::Range<u64> {
    let Ok(text) = std::env::var("SURUS_SEEDS") else { return SEEDS };
    let (from, to) = text.split_once("..").expect("SURUS_SEEDS must have the form a..b");
    let number = |text: &str| text.trim().parse().expect("SURUS_SEEDS must contain two numbers");
    number(from)..number(to)
}

/// Returns the values that must be identical in two runs of the same seed.
fn fingerprint(outcome: &seeds::Outcome) -> Result<(u64, u64), String> {
    outcome.as_ref().map(|s| (s.fingerprint, s.events)).map_err(|f| f.to_string())
}

/// Runs every seed, with one thread per core. Returns the successes and failures, sorted by seed.
fn run_all(
    seeds: std::ops::Range<u64>,
    plan: &(dyn Fn(u64) -> Plan + Sync),
) -> (Vec<Summary>, Failures) {
    let first_only = std::env::var_os("SURUS_FIRST").is_some();
    let (mut passed, mut failed) = (Vec::new(), Vec::new());
    let twice = std::env::var_os("SURUS_SEEDS").is_none();
    let one = |seed| {
        let outcome = run(plan(seed), verbose());
        if twice && seed % 5 == 0 {
            assert_eq!(fingerprint(&run(plan(seed), false)), fingerprint(&outcome), "seed {seed}");
        }
        outcome
    };
    seeds::seeds(seeds, seeds::cores(), &one, &mut |outcome| {
        match outcome {
            Ok(summary) => passed.push(summary),
            Err(failure) => failed.push(failure),
        }
        failed.is_empty() || !first_only
    });
    failed.sort_by_key(|failure| failure.plan.seed);
    (passed, failed)
}

#[test]
fn fault_free_cluster_forms_and_streams() {
    let mut plan = Plan::quiet(1, 3);
    plan.heal_at = 20_000;
    let summary = run(plan, verbose()).unwrap_or_else(|failure| panic!("{failure}"));
    assert!(summary.promised > 50, "{summary:?}");
    assert_eq!(summary.lost, 0);
    assert!(summary.recovered_in_ms < 100, "the cluster was healthy without any faults");
}

/// Also checks that a seed is deterministic, down to every event and log line.
#[test]
fn random_seeds_violate_no_promise() {
    let started = std::time::Instant::now();
    let (passed, failed) = run_all(seeds(), &Plan::generate);
    let events: u64 = passed.iter().map(|s| s.events).sum();
    let slowest = passed.iter().map(|s| s.recovered_in_ms).max();
    eprintln!(
        "{} runs in {:?}: {events} events, slowest recovery {slowest:?} ms, {} failed",
        passed.len() + failed.len(),
        started.elapsed(),
        failed.len()
    );
    let mut kinds = std::collections::BTreeMap::<&str, Vec<u64>>::new();
    for failure in &failed {
        kinds.entry(failure.violation.promise).or_default().push(failure.plan.seed);
    }
    if let Some(first) = failed.first() {
        panic!("{first}\n{} of the seeds failed: {kinds:?}", failed.len());
    }
}

/// Injects several faults within seconds, like `surus sim --clustered`.
#[test]
fn clustered_faults_violate_no_promise() {
    let wanted = PlanConstraints { clustered: true, ..PlanConstraints::default() };
    let (passed, failed) = run_all(CLUSTERED, &|seed| Plan::generate_with(seed, &wanted));
    assert!(failed.is_empty(), "{}", failed[0]);
    assert_eq!(passed.len() as u64, CLUSTERED.end);
}

/// Runs the scenarios with different random numbers and shifted fault times, like `surus sim
/// --vary`.
#[test]
fn varied_scenarios_violate_no_promise() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenario");
    let stories = load_plans(folder.as_ref()).unwrap_or_else(|problem| panic!("{problem}"));
    let wanted = PlanConstraints { stories, ..PlanConstraints::default() };
    let (passed, failed) = run_all(VARIED, &|seed| Plan::generate_with(seed, &wanted));
    assert!(failed.is_empty(), "{}", failed[0]);
    assert_eq!(passed.len() as u64, VARIED.end);
}
