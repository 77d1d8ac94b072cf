//! Generates runs of a flow, checks properties against them, and measures their coverage.
mod daemon;
mod log;
#[macro_use]
mod run;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};

use proptest::prelude::*;
use proptest::test_runner::{TestError, TestRunner, contextualize_config};
use surus_sim::runner::coverage::coverage;

pub use daemon::{Daemon, Journal};
pub use log::Log;
pub use run::{Cause, Run, Step};

/// The largest number of turns with faults in a run.
const FAULTY_TURNS_MAX: u64 = 150;
/// The coverage test has this many times the cases of a property's test.
const COVERAGE_FACTOR: u64 = 6;

/// Defines a test for each property, and the test of the flow's coverage.
macro_rules! properties {
    ($flow:literal, $generate:ident, cases = $cases:literal, [$($property:ident),+ $(,)?]) => {
        mod holds {
            $(#[test]
            fn $property() {
                crate::properties::driver::check(super::$generate, $cases, super::$property);
            })+
        }

        #[test]
        fn every_transition_is_taken() {
            crate::properties::driver::cover($flow, $generate, $cases, &[$($property),+]);
        }
    };
}

/// Generates the runs of one test case. There are several if several members take part.
type Generator<S> = fn(&mut Random) -> Vec<Run<S>>;
type Property<S> = fn(&Run<S>);

/// Checks a property against random runs. A failure is shrunk to fewer turns with faults.
pub fn check<S: Debug>(generate: Generator<S>, cases: u32, property: Property<S>) {
    let config = ProptestConfig { cases, failure_persistence: None, ..ProptestConfig::default() };
    let inputs = (any::<u64>().no_shrink(), 0..FAULTY_TURNS_MAX);
    let result = TestRunner::new(contextualize_config(config)).run(&inputs, |(seed, turns)| {
        generate(&mut Random::new(seed, turns)).iter().for_each(property);
        Ok(())
    });
    if let Err(TestError::Fail(_, (seed, turns))) = result {
        generate(&mut Random::new(seed, turns)).iter().for_each(|run| verify(run, property));
    }
    result.expect("the property holds");
}

/// Checks all properties against a fixed series of runs. These must take every transition of the
/// chart, and every `run.each` must select a step, so that no assertion is vacuous.
pub fn cover<S: Debug>(flow: &str, generate: Generator<S>, cases: u32, properties: &[Property<S>]) {
    let runs = |seed| generate(&mut Random::new(seed, seed % FAULTY_TURNS_MAX));
    let (mut taken, mut selected) = (BTreeSet::new(), BTreeMap::<_, usize>::new());
    for run in (0..COVERAGE_FACTOR * u64::from(cases)).flat_map(runs) {
        properties.iter().for_each(|property| verify(&run, *property));
        taken.extend(run.steps().filter(|it| it.entered).map(|it| (it.flow, it.from, it.to)));
        for (location, count) in run.selections.take() {
            *selected.entry(location).or_default() += count;
        }
    }
    let taken = taken.into_iter().map(|(flow, from, to)| (flow, from.into(), to.into())).collect();
    let missing = |taken| {
        let mut steps = coverage(taken).steps_missing;
        steps.retain(|step| step.starts_with(&format!("{flow}: ")));
        steps
    };
    let nothing = BTreeSet::new();
    let (total, missing) = (missing(&nothing).len(), missing(&taken));
    assert!(total > 0 && missing.is_empty(), "of {total} transitions, no run took {missing:#?}");
    selected.retain(|_, count| *count == 0);
    assert!(selected.is_empty(), "no run has a step for {:#?}", selected.keys());
    let text = |seed| runs(seed).iter().map(Run::to_string).collect::<String>();
    assert!((100..110).all(|seed| text(seed) == text(seed)), "a run must depend only on its seed");
    println!("{flow}: all {total} transitions were taken");
}

fn verify<S: Debug>(run: &Run<S>, property: Property<S>) {
    let result = catch_unwind(AssertUnwindSafe(|| property(run)));
    assert!(result.is_ok(), "the property does not hold at the marked step:\n{run}");
}

/// The random choices of one test case.
pub struct Random {
    state: u64,
    turn: u64,
    faulty_turns: u64,
    /// The share of operations that fail or time out. Late states need a low rate, and repeated
    /// rounds a high one.
    failure_percent: u64,
}

impl Random {
    fn new(state: u64, faulty_turns: u64) -> Random {
        let mut random = Random { state, turn: 0, faulty_turns, failure_percent: 0 };
        random.failure_percent = random.pick(&[8, 15, 30, 60]);
        random
    }

    /// Begins the next turn. Returns false after `calm_turns` turns without faults.
    pub fn next_turn(&mut self, calm_turns: u64) -> bool {
        self.turn += 1;
        self.turn <= self.faulty_turns + calm_turns
    }

    pub fn below(&mut self, end: usize) -> usize {
        (surus_pure::random::next(&mut self.state) % end as u64) as usize
    }

    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    pub fn chance(&mut self, percent: u64) -> bool {
        (self.below(100) as u64) < percent
    }

    /// Like [`Random::chance`], but always false once the faults have stopped.
    pub fn fault(&mut self, percent: u64) -> bool {
        self.turn <= self.faulty_turns && self.chance(percent)
    }
}
