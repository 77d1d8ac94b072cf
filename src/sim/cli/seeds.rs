//! Runs `surus sim` without a scenario: one seed, or as many as time allows.
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};

use indicatif::{HumanCount, ProgressBar, ProgressStyle};
use jiff::Timestamp;

use super::args::SimArgs;
use super::corpus::CorpusDir;
use super::failure;
use super::output::{AGAIN, print_coverage, print_line, write_history};
use super::scenarios::load_plans;
use crate::plan::{Plan, PlanConstraints};
use crate::runner::coverage::{CoveredStep, coverage};
use crate::runner::run::{self, Failure, Summary};
use crate::runner::seeds::{self, Outcome};

/// The totals of all runs so far.
#[derive(Default)]
struct Tally {
    runs: u64,
    events: u64,
    simulated_ms: u64,
    slowest_ms: u64,
    edges: BTreeSet<CoveredStep>,
}

impl Tally {
    fn add(&mut self, summary: Summary) {
        self.runs += 1;
        self.events += summary.events;
        self.simulated_ms += summary.simulated_ms;
        self.slowest_ms = self.slowest_ms.max(summary.recovered_in_ms);
        self.edges.extend(summary.edges);
    }

    fn line(&self, took: Duration, threads: usize) -> String {
        let ratio = self.simulated_ms as f64 / 1000.0 / took.as_secs_f64().max(0.001);
        let reach = coverage(&self.edges);
        format!(
            "{} seeds, {} events, {} of {} states entered, {} of {} transitions covered, {:.0} \
             times real time ({:.0} on each core), slowest recovery {:.1} s",
            HumanCount(self.runs),
            HumanCount(self.events),
            reach.states_entered,
            reach.states,
            reach.steps_walked,
            reach.steps,
            ratio,
            ratio / threads as f64,
            self.slowest_ms as f64 / 1000.0
        )
    }
}

/// The interval between updates of the progress line.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between progress lines outside a terminal, where lines cannot be overwritten.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Runs one or more seeds until a promise is broken or the time is up. Returns the exit code.
pub fn seeds(args: &SimArgs) -> i32 {
    let scenarios = args.vary.as_deref().map_or(Ok(Vec::new()), load_plans);
    let corpus = args.corpus.as_deref().map(CorpusDir::open).transpose();
    let (scenarios, corpus) = match (scenarios, corpus) {
        (Ok(scenarios), Ok(corpus)) => (scenarios, corpus),
        (Err(problem), _) | (_, Err(problem)) => {
            eprintln!("{problem}");
            return 2;
        }
    };
    let wanted = PlanConstraints {
        nodes: args.nodes.map(|nodes| nodes as usize),
        kinds: args.plan_kinds(),
        clustered: args.clustered,
        stories: scenarios,
    };
    let plan = |seed: u64| {
        args.complete(match &args.sites {
            Some(sites) => sites.plan(seed, &wanted),
            None => Plan::generate_with(seed, &wanted),
        })
    };
    let range = seed_range(args);
    let threads = args.jobs.unwrap_or_else(seeds::cores);
    let started = Instant::now();
    let mut shown = started;
    let limit = args.time.or(args.seeds.is_none().then_some(Duration::from_secs(60)));
    print_line!("seeds from {}", range.start);
    if let Some(plan) = args.seed.map(plan) {
        write_history(plan, args);
    }
    let (bar, mut tally, mut failed) = (bar(), Tally::default(), None::<Box<Failure>>);
    let one = |seed: u64| -> Outcome {
        if let Some(corpus) = &corpus {
            return corpus.run(seed, &wanted);
        }
        AGAIN.set(Some(args.repro_command(seed)));
        run::run(plan(seed), args.verbose)
    };
    seeds::seeds(range.clone(), threads, &one, &mut |outcome| {
        match outcome {
            Ok(summary) => tally.add(summary),
            Err(failure) => {
                let lowest = failed.take().filter(|f| f.plan.seed < failure.plan.seed);
                failed = Some(lowest.unwrap_or(failure));
            }
        }
        if shown.elapsed() > if bar.is_hidden() { LOG_INTERVAL } else { PROGRESS_INTERVAL } {
            shown = Instant::now();
            show(&bar, tally.line(started.elapsed(), threads));
        }
        failed.is_none() && (args.seed.is_some() || limit.is_none_or(|l| started.elapsed() < l))
    });
    bar.finish_and_clear();
    print_line!("{}", tally.line(started.elapsed(), threads));
    let code = print_coverage(tally.edges, args).max(corpus.map_or(0, CorpusDir::close));
    match failed {
        None => code,
        Some(failure) => failure::report(failure, args),
    }
}

fn seed_range(args: &SimArgs) -> Range<u64> {
    match (args.seed, &args.seeds) {
        (Some(seed), _) => seed..seed + 1,
        (None, Some(seeds)) => seeds.clone(),
        (None, None) => Timestamp::now().as_second().unsigned_abs() * 1000..u64::MAX,
    }
}

fn show(bar: &ProgressBar, line: String) {
    match bar.is_hidden() {
        true => print_line!("{line}"),
        false => bar.set_message(line),
    }
}

fn bar() -> ProgressBar {
    let style =
        ProgressStyle::with_template("{spinner} {wide_msg}").expect("the template is valid");
    ProgressBar::new_spinner().with_style(style)
}
