//! Implements `surus sim --corpus`, which reruns the scenarios in a directory, derives new
//! scenarios from them and keeps the better ones.
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::output::{AGAIN, print_line};
use super::scenarios::load_plans;
use crate::plan::{Plan, PlanConstraints};
use crate::runner::corpus::{Corpus, text};
use crate::runner::run;
use crate::runner::seeds::Outcome;
use surus_pure::problem::Problem;

/// A corpus directory, with its stored scenarios that have not been rerun yet.
pub struct CorpusDir<'a> {
    folder: &'a Path,
    before: Mutex<Vec<Plan>>,
    corpus: Mutex<Corpus>,
}

fn locked<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

impl CorpusDir<'_> {
    /// Loads the scenarios in `folder`, which may be empty or missing.
    ///
    /// # Errors
    /// Returns an error if a file in the directory is not a valid scenario.
    pub fn open(folder: &Path) -> Result<CorpusDir<'_>, Problem> {
        let is_empty = std::fs::read_dir(folder).map_or(true, |mut files| files.next().is_none());
        let before = if is_empty { Vec::new() } else { load_plans(folder)? };
        Ok(CorpusDir { folder, before: Mutex::new(before), corpus: Mutex::default() })
    }

    /// Runs the next stored scenario. Once all have run, runs a new or corpus-derived scenario.
    pub fn run(&self, seed: u64, wanted: &PlanConstraints) -> Outcome {
        let before = locked(&self.before).pop();
        let plan = before.unwrap_or_else(|| locked(&self.corpus).next(seed, wanted));
        // The seed alone does not reproduce this scenario.
        AGAIN
            .set(Some(format!("surus sim --scenario FILE, where FILE contains:\n{}", text(&plan))));
        let summary = run::run(plan.clone(), false)?;
        locked(&self.corpus).keep(&plan, &summary.met);
        Ok(summary)
    }

    /// Writes the retained scenarios and returns the exit code.
    pub fn close(self) -> i32 {
        let corpus = locked(&self.corpus);
        let remaining = locked(&self.before).len();
        if remaining > 0 {
            print_line!(
                "{remaining} scenarios of the corpus were not rerun, so the corpus is not written"
            );
            return 0;
        }
        print_line!(
            "{} scenarios kept, which cover all {} coverage points",
            corpus.len(),
            corpus.coverage()
        );
        match corpus.write(self.folder) {
            Ok(()) => 0,
            Err(error) => {
                eprintln!("could not write {}: {error}", self.folder.display());
                2
            }
        }
    }
}
