//! Implements `surus sim --scenario` for one file or all files in a directory.
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::args::SimArgs;
use super::output::{AGAIN, print_coverage, print_line, write_history};
use crate::input_file::{TEXT_BYTES_MAX, read_limited};
use crate::plan::Plan;
use crate::plan::mutate::{FIXED_PARTS, can_vary};
use crate::plan::scenario::Scenario;
use crate::runner::coverage::CoveredStep;
use crate::runner::run::Summary;
use surus_pure::config::repair_indentation;
use surus_pure::input::{decode, first_invisible};
use surus_pure::problem::{Problem, problem};
use surus_pure::quoting::CommandLine;

/// Runs a scenario file, or all scenario files in a directory. Returns the exit code.
pub fn scenarios(path: &Path, args: &SimArgs) -> i32 {
    let files = match files(path) {
        Ok(files) => files,
        Err(error) => {
            eprintln!("could not read {}: {error}", path.display());
            return 2;
        }
    };
    let mut walked = BTreeSet::new();
    let mut code = |file: &PathBuf| one_scenario(file, args, &mut walked);
    let code = files.iter().map(&mut code).max().unwrap_or(0);
    code.max(print_coverage(walked, args))
}

/// Returns the plans of a scenario file, or of all scenario files in a directory, without their
/// expectations.
///
/// # Errors
/// Returns the error and location of the first file that cannot be read.
pub fn load_plans(path: &Path) -> Result<Vec<Plan>, Problem> {
    let files = files(path).map_err(|error| problem!("{}: {error}", path.display()))?;
    let plan = |file: &PathBuf| match read(file)?.plan {
        plan if can_vary(&plan) => Ok(Plan { expects_until: 0, ..plan }),
        _ => Err(problem!("{}: {FIXED_PARTS} cannot be varied", file.display())),
    };
    let plans: Vec<Plan> = files.iter().map(plan).collect::<Result<_, _>>()?;
    match plans.is_empty() {
        true => Err(problem!("{} contains no scenario; specify a .yaml file", path.display())),
        false => Ok(plans),
    }
}

fn read(file: &Path) -> Result<Scenario, Problem> {
    let bytes = read_limited(file, TEXT_BYTES_MAX).map_err(|error| problem!("{error}"));
    let scenario = bytes.and_then(|bytes| parse(&file.display().to_string(), &decode(&bytes)?));
    scenario.map_err(|error| problem!("{}: {error}", file.display()))
}

/// Parses the scenario in the file `name` and prints its warnings. An error also names the first
/// invisible character, which may be its cause.
fn parse(name: &str, text: &str) -> Result<Scenario, Problem> {
    let (repaired, warning) = repair_indentation(name, text).unzip();
    if let Some(warning) = warning {
        eprintln!("warning: {warning}");
    }
    let (text, mut warnings) = (repaired.as_deref().unwrap_or(text), Vec::new());
    let parsed = Scenario::parse(text, &mut warnings);
    for warning in warnings {
        eprintln!("warning: {name}: {warning}");
    }
    parsed.map_err(|error| {
        let mut lines = text.lines().zip(1_usize..);
        match lines.find_map(|(line, number)| Some((first_invisible(line)?, number))) {
            Some((character, number)) => problem!("{error}; line {number} contains {character}"),
            None => error,
        }
    })
}

fn files(path: &Path) -> std::io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_path_buf()]);
    }
    let mut files: Vec<PathBuf> =
        std::fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<std::io::Result<_>>()?;
    files.retain(|file| file.extension().is_some_and(|e| e == "yaml" || e == "yml"));
    files.sort();
    Ok(files)
}

fn one_scenario(file: &Path, args: &SimArgs, walked: &mut BTreeSet<CoveredStep>) -> i32 {
    let scenario = match read(file) {
        Ok(parsed) => parsed,
        Err(error) => {
            eprintln!("{error}");
            return 2;
        }
    };
    let again = CommandLine::new("surus sim").option("--scenario", file.display()).to_string();
    AGAIN.set(Some(again.clone()));
    write_history(scenario.plan.clone(), args);
    let mut warnings = Vec::new();
    let outcome = scenario.run(args.verbose, &mut warnings);
    for warning in warnings {
        eprintln!("warning: {}: {warning}", file.display());
    }
    match outcome {
        Ok(summary) => {
            print_line!("{}: {}", scenario.title, format_summary(&summary));
            walked.extend(summary.edges);
            0
        }
        Err(mut failure) => {
            failure.again = again;
            print_line!("{}:\n{failure}", scenario.title);
            1
        }
    }
}

fn format_summary(summary: &Summary) -> String {
    format!(
        "every promise held; {} simulated s, {} events, {} promotions, {} of {} acknowledged \
         commits lost, healthy {} ms after the last fault",
        summary.simulated_ms / 1000,
        summary.events,
        summary.promotions,
        summary.lost,
        summary.promised as u64 + summary.lost,
        summary.recovered_in_ms
    )
}
