//! A corpus of scenarios worth rerunning, because each covers something that no simpler one does.
//!
//! A coverage point is a chart transition combined with the most recent fault and the effective
//! settings. New scenarios are either generated from a seed or derived from kept scenarios, by
//! varying them and adding faults from another scenario. The rare states that one scenario reaches
//! thus become starting points for the next.
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use super::coverage::CoveragePoint;
use crate::engine::rng::Rng;
use crate::plan::mutate::varied;
use crate::plan::scenario::Scenario;
use crate::plan::{Plan, PlanConstraints};
use surus_pure::cluster::Millis;

/// The file name prefix of the files that the corpus manages.
const FILE_PREFIX: &str = "kept-";
/// The maximum distance in ms between an existing fault and faults added from another scenario.
const NEAR_MS: Millis = 2_000;
/// The shortest time in ms from the last fault until all faults end.
const HEAL_DELAY_MS_MIN: Millis = 1_000;

/// The kept scenarios and the coverage points for which each is kept.
#[derive(Default)]
pub struct Corpus {
    scenarios: BTreeMap<usize, Plan>,
    /// For each coverage point, the simplest scenario that reaches it and its number of faults.
    simplest: BTreeMap<CoveragePoint, (usize, usize)>,
    /// The number of scenarios that have ever been kept.
    count: usize,
}

impl Corpus {
    pub fn len(&self) -> usize {
        self.scenarios.len()
    }

    pub fn is_empty(&self) -> bool {
        self.scenarios.is_empty()
    }

    /// Returns the number of coverage points that all scenarios together reach.
    pub fn coverage(&self) -> usize {
        self.simplest.len()
    }

    /// Returns a new scenario for even seeds, and one derived from the corpus for odd seeds.
    pub fn next(&self, seed: u64, wanted: &PlanConstraints) -> Plan {
        if self.is_empty() || seed.is_multiple_of(2) {
            return Plan::generate_with(seed, wanted);
        }
        let scenarios: Vec<&Plan> = self.scenarios.values().collect();
        let mut rng = Rng::new(seed ^ 0x00C0_2905);
        let mut plan = varied(seed, &[scenarios[rng.below(scenarios.len())].clone()]);
        let other = scenarios[rng.below(scenarios.len())];
        if rng.in_thousand(700) && can_be_mixed(&plan, other) {
            mix(&mut plan, other, &mut rng);
        }
        plan
    }

    /// Keeps a scenario that reaches a new coverage point, or a known one with fewer faults.
    /// Scenarios that are no longer the simplest for any point are dropped.
    pub fn keep(&mut self, plan: &Plan, coverage: &BTreeSet<CoveragePoint>) {
        let faults = plan.faults.len();
        let is_simpler = |coverage: &&CoveragePoint| {
            self.simplest.get(*coverage).is_none_or(|(_, known)| faults < *known)
        };
        let better: Vec<CoveragePoint> = coverage.iter().filter(is_simpler).copied().collect();
        if better.is_empty() {
            return;
        }
        self.count += 1;
        self.scenarios.insert(self.count, plan.clone());
        self.simplest.extend(better.into_iter().map(|coverage| (coverage, (self.count, faults))));
        let needed: BTreeSet<usize> =
            self.simplest.values().map(|(scenario, _)| *scenario).collect();
        self.scenarios.retain(|scenario, _| needed.contains(scenario));
    }

    /// Writes the kept scenarios, replacing the previous ones. Other files are left alone.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be written.
    pub fn write(&self, folder: &Path) -> io::Result<()> {
        std::fs::create_dir_all(folder)?;
        for file in std::fs::read_dir(folder)? {
            let path = file?.path();
            if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(FILE_PREFIX))
            {
                std::fs::remove_file(path)?;
            }
        }
        for (number, plan) in self.scenarios.values().enumerate() {
            std::fs::write(folder.join(format!("{FILE_PREFIX}{number:05}.yaml")), text(plan))?;
        }
        Ok(())
    }
}

/// Formats a corpus scenario as a scenario file.
pub fn text(plan: &Plan) -> String {
    let (title, source) = (format!("seed {}", plan.seed), String::from("surus sim --corpus"));
    Scenario { title, source, plan: plan.clone(), expects: Vec::new() }.text()
}

/// Returns true if the faults of `other` can be added to `plan`. Faults are specific to a cluster
/// configuration, and the site faults of standby clusters are mutually exclusive.
fn can_be_mixed(plan: &Plan, other: &Plan) -> bool {
    let alike = (plan.witnesses, plan.synchronous) == (other.witnesses, other.synchronous);
    alike && !plan.standby && !other.standby && other.nodes <= plan.nodes
}

/// Adds one or two faults of `other` shortly after one of the faults of `plan`.
fn mix(plan: &mut Plan, other: &Plan, rng: &mut Rng) {
    if plan.faults.is_empty() || other.faults.is_empty() {
        return;
    }
    let anchor = plan.faults[rng.below(plan.faults.len())].0;
    let from = rng.below(other.faults.len());
    let first = other.faults[from].0;
    let more = other.faults[from..].iter().take(1 + rng.below(2));
    let start = anchor + rng.between(0, NEAR_MS);
    let more: Vec<_> = more.map(|(at, fault)| (start + at.saturating_sub(first), *fault)).collect();
    plan.faults.extend(more);
    plan.faults.sort_by_key(|(at, _)| *at);
    let last = plan.faults.last().map_or(0, |(at, _)| *at);
    plan.heal_at = plan.heal_at.max(last + HEAL_DELAY_MS_MIN);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::Fault;

    fn scenario(seed: u64, faults: usize) -> Plan {
        Plan { faults: vec![(9_000, Fault::Switchover); faults], ..Plan::quiet(seed, 3) }
    }

    #[test]
    fn scenario_is_kept_while_simplest_for_some_point() {
        let mut corpus = Corpus::default();
        corpus.keep(&scenario(1, 3), &[10, 11].into());
        corpus.keep(&scenario(2, 3), &[10].into());
        assert_eq!((corpus.len(), corpus.coverage()), (1, 2), "no new coverage");
        corpus.keep(&scenario(3, 1), &[10].into());
        assert_eq!(corpus.len(), 2, "only the first scenario covers 11");
        corpus.keep(&scenario(4, 2), &[11, 12].into());
        let seeds: Vec<u64> = corpus.scenarios.values().map(|plan| plan.seed).collect();
        assert_eq!((seeds, corpus.coverage()), (vec![3, 4], 3));
    }

    #[test]
    fn new_scenarios_are_derived_from_kept_ones() {
        let (mut corpus, wanted) = (Corpus::default(), PlanConstraints::default());
        assert_eq!(corpus.next(7, &wanted), Plan::generate(7));
        corpus.keep(&scenario(1, 2), &[10].into());
        assert_eq!(corpus.next(8, &wanted), Plan::generate(8));
        let made = corpus.next(9, &wanted);
        assert!(made.faults.len() >= 2 && made.seed == 9);
        assert!(made.faults.iter().all(|(_, fault)| *fault == Fault::Switchover));
    }

    #[test]
    fn written_corpus_can_be_parsed() {
        let folder = std::env::temp_dir().join(format!("corpus{}", std::process::id()));
        let mut corpus = Corpus::default();
        corpus.keep(&scenario(1, 2), &[10].into());
        (0..2).for_each(|_| corpus.write(&folder).expect("the corpus is written"));
        let kept =
            std::fs::read_to_string(folder.join("kept-00000.yaml")).expect("the file exists");
        assert_eq!(
            Scenario::parse(&kept, &mut Vec::new()).expect("the scenario parses").plan.faults,
            scenario(1, 2).faults
        );
        assert_eq!(std::fs::read_dir(&folder).expect("a folder").count(), 1);
        std::fs::remove_dir_all(&folder).ok();
    }
}
