//! Runs one seed: injects the faults, ends them, and requires the cluster to become healthy again.
use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::coverage::{CoveragePoint, CoveredStep};
use crate::check::Violation;
use crate::check::liveness::{recovery, restore, second_site};
use crate::engine::world::World;
use crate::inject;
use crate::inject::cutover_schedule::Operator;
use crate::inject::revert::Reverting;
use crate::plan::Plan;
use surus_pure::cluster::Millis;
use surus_pure::replay::history::History;

/// The maximum time from the end of the faults and long steps until the cluster is healthy, in
/// simulated ms.
///
/// Stopping PostgreSQL may take 70 s, and a replica build backs off for up to a minute after
/// failures.
pub const RECOVERY_MS_MAX: Millis = recovery::RECOVERY_MS_MAX;
/// The time in ms for which the cluster must stay healthy to be considered recovered.
const HEALTHY_MS: Millis = 1500;
/// One in this many runs continues after the cluster is healthy.
const EXTENDED_RUN_ONE_IN: u64 = 8;
/// The time in ms for which such a run continues, to check that a settled cluster stays idle.
const EXTENDED_RUN_MS: Millis = 45_000;
/// The interval between two restores from an archive that is still incomplete, in ms.
const ARCHIVE_CHECK_MS: Millis = 1_000;
/// The number of events after which a run that has not recovered fails. Pending work postpones the
/// limit of time, so the run could otherwise continue forever.
const EVENTS_MAX: u64 = 20_000_000;
/// The number of log lines in a failure report.
const LINES: usize = 60;

/// The result of a run that kept every promise.
#[derive(Clone, Debug)]
pub struct Summary {
    pub fingerprint: u64,
    pub events: u64,
    /// The duration in simulated ms.
    pub simulated_ms: Millis,
    /// The number of transactions that clients started.
    pub writes: u64,
    /// The number of acknowledged commits that still exist.
    pub promised: usize,
    /// The number of acknowledged commits that were lost in asynchronous failovers.
    pub lost: u64,
    /// The number of promotions and primary starts.
    pub promotions: u64,
    /// The simulated ms from the end of the faults until the cluster was healthy.
    pub recovered_in_ms: Millis,
    /// The chart transitions that flows have taken.
    pub edges: BTreeSet<CoveredStep>,
    /// The transitions taken, combined with the faults and settings that applied at the time.
    pub met: BTreeSet<CoveragePoint>,
}

/// A run that broke a promise.
#[derive(Clone, Debug)]
pub struct Failure {
    pub plan: Plan,
    /// The broken promise and a description of the violation.
    pub violation: Violation,
    /// The simulated time, in ms.
    pub at: Millis,
    /// The last lines of the log.
    pub lines: Vec<String>,
    /// A description of the state of every component.
    pub standing: String,
    /// The command that reproduces the run.
    pub again: String,
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "seed {}: {} (at {} ms)", self.plan.seed, self.violation, self.at)?;
        writeln!(f, "the last events:")?;
        for line in &self.lines {
            writeln!(f, "  {line}")?;
        }
        writeln!(f, "final state:\n{}", self.standing)?;
        write!(f, "to reproduce: {}", self.again)
    }
}

/// A callback that receives the simulation and the event time before each event. It returns true
/// once it has nothing left to wait for.
pub(crate) type Watch<'a> = &'a mut dyn FnMut(&mut World, Millis) -> Result<bool, Violation>;

/// Runs a plan to completion.
///
/// # Errors
/// Returns the broken promise together with the last events.
pub fn run(plan: Plan, verbose: bool) -> Result<Summary, Box<Failure>> {
    watched(plan, verbose, &mut |_, _| Ok(true))
}

/// Runs a plan until it ends or breaks a promise, and returns a history file for `surus replay`.
pub fn history(plan: Plan) -> Value {
    let mut world = World::new(plan.clone());
    world.keep_history();
    let ended = run_to_completion(&mut world, &mut |_, _| Ok(true));
    let ending = ended.map_or_else(|broken| broken.to_string(), |_| "every promise held".into());
    let mut about = Map::new();
    about.insert("version".into(), env!("CARGO_PKG_VERSION").into());
    about.insert("ended".into(), ending.into());
    about.insert("plan".into(), serde_json::to_value(plan).unwrap_or_default());
    History::file(about, &world.history)
}

/// Runs a plan to completion, and continues for as long as `watch` is waiting for something.
///
/// # Errors
/// Returns the broken promise or the error from `watch`, together with the last events.
pub(crate) fn watched(plan: Plan, verbose: bool, watch: Watch) -> Result<Summary, Box<Failure>> {
    let mut world = World::new(plan);
    world.ctx.verbose = verbose;
    let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        run_to_completion(&mut world, watch)
    }));
    match ended.unwrap_or_else(|panic| Err(assertion(&*panic))) {
        Ok(recovered_in_ms) => Ok(Summary {
            fingerprint: world.ctx.fingerprint(),
            events: world.ctx.events(),
            simulated_ms: world.ctx.now,
            writes: world.client.writes,
            promised: world.client.commits.len(),
            lost: world.checks.lost(),
            promotions: world.checks.promotions,
            recovered_in_ms,
            edges: world.checks.edges,
            met: world.checks.met,
        }),
        Err(violation) => Err(Box::new(Failure {
            again: format!("surus sim --seed {}", world.ctx.plan.seed),
            violation,
            at: world.ctx.now,
            standing: world.describe_state(),
            lines: world.ctx.last_lines(LINES),
            plan: world.ctx.plan,
        })),
    }
}

/// Converts a failed assertion in the decision code to a violation. Production would abort.
fn assertion(panic: &(dyn std::any::Any + Send)) -> Violation {
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string));
    Violation { promise: "assertion", what: text.unwrap_or_default() }
}

fn is_rolling(world: &World) -> bool {
    let restart = world.checks.state.as_ref().and_then(|state| state.rollout.as_ref());
    restart.is_some_and(|restart| restart.is_active())
}

/// Continues a run that has recovered until every backup can be restored.
fn await_complete_archive(
    world: &mut World,
    step: &mut dyn FnMut(&mut World) -> Result<bool, Violation>,
) -> Result<(), Violation> {
    let recovered_at = world.ctx.now;
    while let Some(what) = restore::shortfall(world) {
        if world.ctx.now > recovered_at.max(world.ctx.long_steps.busy_at) + RECOVERY_MS_MAX {
            return Err(Violation { promise: "I-AR", what });
        }
        let until = world.ctx.now + ARCHIVE_CHECK_MS;
        while world.ctx.now < until {
            step(world)?;
        }
    }
    Ok(())
}

fn run_to_completion(world: &mut World, watch: Watch) -> Result<Millis, Violation> {
    let plan = &world.ctx.plan;
    let mut operator = Operator::new(&plan.cutovers);
    let mut reverting = plan.revert.map(Reverting::Planned);
    let mut unqueued: Vec<_> = plan.faults.iter().filter(|it| !it.1.is_queued()).copied().collect();
    unqueued.sort_by_key(|(at, _)| *at);
    let mut unqueued = unqueued.into_iter().peekable();
    let mut step = |world: &mut World| {
        while let Some((_, fault)) = unqueued.next_if(|(at, _)| *at <= world.ctx.now) {
            inject::inject(world, fault);
        }
        reverting = reverting.take().and_then(|it| it.advance(world));
        let at = world.ctx.next_at();
        let watch_is_done = watch(world, at)?;
        let is_done = operator.act(world)? && watch_is_done;
        world.step().map(|()| is_done)
    };
    while !world.ctx.healed {
        step(world)?;
    }
    let healed_at = world.ctx.now;
    let calm_since = |world: &World| {
        healed_at.max(world.ctx.long_steps.busy_at).max(world.remote.handover.busy_at)
    };
    let mut healthy_since = None;
    while world.ctx.now
        < calm_since(world).max(world.ctx.plan.expects_until).saturating_add(RECOVERY_MS_MAX)
    {
        let is_done = step(world)?;
        if world.ctx.events() > EVENTS_MAX {
            let what = format!("the cluster has not settled after {EVENTS_MAX} events");
            return Err(Violation { promise: "P5", what });
        }
        let is_busy = !world.ctx.long_steps.running.is_empty() || second_site::is_pending(world);
        if !world.is_healthy() || is_busy {
            healthy_since = None;
        } else if world.ctx.now >= *healthy_since.get_or_insert(world.ctx.now) + HEALTHY_MS
            && is_done
            && !is_rolling(world)
        {
            let recovered_in_ms = (world.ctx.now - HEALTHY_MS).saturating_sub(calm_since(world));
            let is_extended = world.ctx.plan.seed.is_multiple_of(EXTENDED_RUN_ONE_IN);
            let until = world.ctx.now + if is_extended { EXTENDED_RUN_MS } else { 0 };
            while world.ctx.now < until {
                step(world)?;
            }
            await_complete_archive(world, &mut step)?;
            return Ok(recovered_in_ms);
        }
    }
    if is_rolling(world) && world.is_healthy() {
        let what = String::from("the rolling restart has neither ended nor halted");
        return Err(Violation { promise: "P5", what });
    }
    let missing = world
        .missing()
        .unwrap_or_else(|| String::from("the cluster never stayed healthy for long enough"));
    let what = format!("{RECOVERY_MS_MAX} ms after the last fault, {missing}");
    Err(Violation { promise: "P7", what })
}
