//! Applies `fail_step` and `hang_step` to a running operation.
use surus_pure::cluster::Millis;

use crate::engine::context::Context;
use crate::engine::world::World;
use crate::fault::{Fault, Members, Target};
use crate::model::daemon::Work;
use crate::model::step_fault::{Effect, StepFault};

/// The time in ms for which a fault's last failure remains visible to the periodic checks.
const LAST_FAILURE_MS: Millis = 1_000;

/// Returns true if `node` is currently one of `members`.
pub(crate) fn includes(world: &World, members: Members, node: usize) -> bool {
    match members {
        Members::Any => true,
        Members::One(Target::Node(named)) => named == node,
        Members::One(Target::Holder) => world.holder() == Some(node),
        Members::One(Target::Arbiter) => world.arbiter() == Some(node),
    }
}

/// Activates a `fail_step` or `hang_step`. It ends with all other faults at the latest.
pub(super) fn begin(ctx: &mut Context, fault: Fault) {
    let (effect, target, step, count, ms) = match fault {
        Fault::FailStep { target, step, count, ms } => (Effect::Fails, target, step, count, ms),
        Fault::HangStep { target, step, count, ms } => (Effect::Hangs, target, step, count, ms),
        _ => return,
    };
    let ends_at = ms.map_or(Millis::MAX, |ms| ctx.now.saturating_add(ms));
    ctx.step_faults.push(StepFault {
        target,
        step: step.0,
        effect,
        ends_at: ends_at.min(ctx.plan.heal_at),
        attempts: 0,
        attempts_max: count.unwrap_or(u64::MAX),
    });
}

/// Applies the first active fault of the step that the flow `serial` runs. Returns true if the step
/// fails now. A step that hangs cannot also fail.
pub(crate) fn apply(world: &mut World, at: usize, serial: u64, work: &mut Work) -> bool {
    let now = world.ctx.now;
    if world.ctx.step_faults.is_empty() || now < work.hangs_until {
        return false;
    }
    let Some(machine) = world.hosts[at].flow(serial).map(|it| it.frame.machine()) else {
        return false;
    };
    let (flow, state) = (machine.flow(), machine.state());
    let applies = |fault: &StepFault| {
        fault.is_active(now)
            && fault.step.contains(flow, state)
            && includes(world, fault.target, at)
    };
    let Some(index) = world.ctx.step_faults.iter().position(applies) else { return false };
    world.ctx.step_faults[index].attempts += 1;
    let fault = world.ctx.step_faults[index];
    world.ctx.faulted_at = now;
    world.checks.calm.disturbed_at = now;
    match fault.effect {
        Effect::Hangs => {
            world.ctx.log(at, &format!("{} hangs until {} ms", fault.step, fault.ends_at));
            work.hangs_until = fault.ends_at;
        }
        Effect::Fails => {
            let until = if fault.is_active(now) { fault.ends_at } else { now + LAST_FAILURE_MS };
            world.hosts[at].step_fails_until = until;
        }
    }
    fault.effect == Effect::Fails
}
