//! The options of `surus sim`.
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use jiff::SignedDuration;

use crate::fault::random::{BASIC_KINDS, FURTHER_KINDS, ROLLOUT_KINDS};
use crate::plan::Plan;
use crate::plan::cutover::CUTOVER_KINDS;
use crate::plan::long_steps::LONG_STEP_KIND;
use crate::plan::revert::REVERT_KIND;
use crate::plan::sites::{SITE_KINDS, SiteLayout};
use surus_pure::problem::{Problem, problem};
use surus_pure::quoting::option;

/// `surus sim …`
#[derive(Args, Debug)]
pub struct SimArgs {
    /// Run a single seed to completion
    #[arg(long, conflicts_with_all = ["seeds", "time", "scenario"])]
    pub seed: Option<u64>,
    /// Run the seeds from A up to but not including B; without B, continue until the time limit
    #[arg(long, value_name = "A..B", value_parser = range)]
    pub seeds: Option<Range<u64>>,
    /// Time limit, such as 90s or 10m; without --seeds, the first seed is derived from the clock
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    pub time: Option<Duration>,
    /// Number of members in each cluster; by default three, sometimes five
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=9))]
    pub nodes: Option<u64>,
    /// Servers in each site, such as 2+2+1 or 2+2+witness; whole sites are then lost too
    #[arg(long, value_name = "LAYOUT")]
    #[arg(conflicts_with_all = ["nodes", "clustered", "vary", "corpus", "scenario"])]
    pub sites: Option<SiteLayout>,
    /// Inject only these faults, separated by commas: kill_daemon, freeze, …
    #[arg(long, value_delimiter = ',', value_parser = kinds())]
    pub faults: Vec<String>,
    /// Generate short scenarios with a few related faults within seconds of each other
    #[arg(long, conflicts_with = "scenario")]
    pub clustered: bool,
    /// Rerun the scenarios in a file or directory with different random numbers and timing
    #[arg(long, value_name = "FILE", conflicts_with_all = ["scenario", "clustered", "nodes", "faults"])]
    pub vary: Option<PathBuf>,
    /// Dedicated directory that keeps the scenarios with new coverage, from which further scenarios
    /// are derived
    #[arg(long, value_name = "DIR", conflicts_with_all = ["scenario", "vary", "seed"])]
    pub corpus: Option<PathBuf>,
    /// Run a scenario file, or all scenario files in a directory
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seeds", "time", "nodes", "faults"])]
    pub scenario: Option<PathBuf>,
    /// File to which the minimized scenario of a failure is written
    #[arg(long, value_name = "FILE", default_value = "surus-sim-failure.yaml")]
    pub failure: PathBuf,
    /// Also write every transition of the run to this file, for `surus replay`; requires --seed or
    /// --scenario
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
    /// Number of threads; by default one per core
    #[arg(long)]
    pub jobs: Option<usize>,
    /// Print every event of a run
    #[arg(long)]
    pub verbose: bool,
    /// Afterwards, list the chart states and transitions that no run reached
    #[arg(long)]
    pub unreached: bool,
    /// File with the chart transitions that earlier runs covered; this run's transitions are added
    /// to it
    #[arg(long, value_name = "FILE")]
    pub walked: Option<PathBuf>,
}

fn range(text: &str) -> Result<Range<u64>, Problem> {
    let wrong =
        || problem!("`{text}` is not a range of seeds; use a form such as 0..2000 or 2000..");
    let (from, to) = text.split_once("..").ok_or_else(wrong)?;
    let from: u64 = from.trim().parse().map_err(|_| wrong())?;
    let to = if to.is_empty() { u64::MAX } else { to.trim().parse().map_err(|_| wrong())? };
    if from < to { Ok(from..to) } else { Err(wrong()) }
}

/// Parses a duration such as 90s or 10m.
pub fn duration(text: &str) -> Result<Duration, Problem> {
    let parsed = text.parse::<SignedDuration>().ok().and_then(|d| Duration::try_from(d).ok());
    parsed
        .ok_or_else(|| problem!("`{text}` is not a duration; use a form such as 90s, 10m or 1h30m"))
}

fn kinds() -> impl TypedValueParser<Value = String> {
    let names = BASIC_KINDS
        .iter()
        .chain(&FURTHER_KINDS)
        .chain(&SITE_KINDS)
        .chain(&ROLLOUT_KINDS)
        .chain(&CUTOVER_KINDS)
        .chain(&[LONG_STEP_KIND, REVERT_KIND])
        .map(|name| PossibleValue::new(*name));
    PossibleValuesParser::new(names)
}

impl SimArgs {
    /// Returns the kinds of `--faults` that restrict a plan. Long steps only accompany the faults.
    pub(super) fn plan_kinds(&self) -> Vec<String> {
        self.faults.iter().filter(|kind| *kind != LONG_STEP_KIND).cloned().collect()
    }

    /// Adds the cutovers, long steps, environment and revert to a generated plan. Variations and
    /// the runs of a corpus have none.
    pub(super) fn complete(&self, plan: Plan) -> Plan {
        match self.vary.is_some() || self.corpus.is_some() {
            true => plan,
            false => plan.with_extras(&self.faults),
        }
    }

    /// Returns the command that reproduces the run of one seed.
    pub fn repro_command(&self, seed: u64) -> String {
        if self.corpus.is_some() {
            return format!("surus sim {}", option("--scenario", self.failure.display()));
        }
        let nodes = self.nodes.map(|n| format!(" --nodes {n}")).unwrap_or_default();
        let nodes = self.sites.as_ref().map_or(nodes, |sites| format!(" --sites {sites}"));
        let faults = self.faults.join(",");
        let faults = if faults.is_empty() { faults } else { format!(" --faults {faults}") };
        let clustered = if self.clustered { " --clustered" } else { "" };
        let vary = self.vary.as_ref().map(|from| format!(" {}", option("--vary", from.display())));
        let vary = vary.unwrap_or_default();
        format!("surus sim --seed {seed}{nodes}{faults}{clustered}{vary}")
    }
}
