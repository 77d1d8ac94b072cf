//! Resumes a daemon in every state of a machine, combined with every possible state of the rest of
//! the cluster. No promise may be violated, no state may be a dead end, and the cluster must become
//! healthy within the recovery bound.
use std::collections::BTreeSet;
use std::path::Path;

use surus_pure::chart::{Chart, Trigger};
use surus_pure::flow::BUILT_IN;
use surus_sim::engine::world::World;
use surus_sim::runner::coverage::{CoveredStep, coverage};
use surus_sim::runner::coverage_file;
use surus_sim::runner::run::RECOVERY_MS_MAX;
use surus_sim::runner::seeds;

mod node;
mod standby_leader;

type Coverage = BTreeSet<CoveredStep>;

/// Returns the states in which a flow can rest: neither compound, final nor transient.
fn resting_states(flow: &str) -> Vec<String> {
    let (_, json) = BUILT_IN.iter().find(|(id, _)| *id == flow).expect("the chart is built in");
    let chart = Chart::parse(json).expect("the build script has validated the chart");
    let is_transient = |at: usize| chart.edges_of(at).any(|edge| edge.trigger == Trigger::Always);
    let states = chart.states.iter().enumerate();
    let rests = states.filter(|(at, s)| s.initial.is_none() && !s.is_final && !is_transient(*at));
    rests.map(|(_, state)| state.name.to_string()).collect()
}

/// Runs the simulation and checks that no promise is violated and that the cluster is healthy at
/// some time after `not_before`.
fn run_until_recovered(mut world: World, not_before: u64) -> Result<(u64, Coverage), String> {
    let until = world.now() + RECOVERY_MS_MAX;
    while world.now() < until {
        world.step().map_err(|violation| format!("{violation} (at {} ms)", world.now()))?;
        if world.now() > not_before && world.missing().is_none() {
            return Ok((world.now(), std::mem::take(&mut world.checks.edges)));
        }
    }
    Err(format!("{}\n{}", world.missing().unwrap_or_default(), world.describe_state()))
}

/// Returns true if all cases are run, in which case every transition must be covered.
pub fn runs_all_cases() -> bool {
    std::env::var_os("SURUS_ALL").is_some()
}

/// CI runs only every 61st case. No case table has a multiple of 61 rows, so every kind of case is
/// included. `SURUS_ALL=1` runs all cases.
const SAMPLE_STEP: usize = 61;

/// Checks that all `count` cases, or a sample, recover. Returns the covered transitions.
fn run_cases(
    count: u64,
    one: impl Fn(u64) -> Result<(u64, Coverage), String> + std::marker::Sync,
) -> Coverage {
    let (mut recovered, mut slowest) = (0_u64, 0);
    let (mut walked, mut failed) = (Coverage::new(), Vec::new());
    let step = if runs_all_cases() { 1 } else { SAMPLE_STEP };
    let chosen: Vec<u64> = (0..count).step_by(step).collect();
    let one = |at: u64| one(chosen[at as usize]);
    seeds::seeds(0..chosen.len() as u64, seeds::cores(), &one, &mut |outcome| {
        match outcome {
            Ok((took, steps)) => {
                (recovered, slowest) = (recovered + 1, slowest.max(took));
                walked.extend(steps);
            }
            Err(why) => failed.push(why),
        }
        true
    });
    eprintln!("{recovered} of {} cases recovered, the slowest after {slowest} ms", chosen.len());
    failed.sort();
    let some: Vec<_> = failed.iter().take(5).cloned().collect();
    assert!(failed.is_empty(), "{} of {}:\n{}", failed.len(), chosen.len(), some.join("\n"));
    if let Some(file) = std::env::var_os("SURUS_WALKED") {
        coverage_file::add(Path::new(&file), &walked).expect("the coverage file can be updated");
    }
    walked
}

/// Returns the transitions of a flow that no case covered.
fn uncovered(flow: &str, walked: &Coverage) -> Vec<String> {
    let missing = coverage(walked).steps_missing.into_iter();
    missing.filter_map(|step| Some(step.strip_prefix(flow)?.strip_prefix(": ")?.into())).collect()
}
