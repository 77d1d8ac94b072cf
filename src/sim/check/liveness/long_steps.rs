//! Checks that patience is not endless. A step that stands still is ended within its stated time
//! (P5). The operator's limits apply despite progress, and a long step delays only the members that
//! depend on it (P7).
use surus_pure::cluster::Millis;
use surus_pure::flow::node::State;

use super::recovery::{RECOVERY_MS_MAX, streams};
use crate::check::safety::patience::operator_limit_ms;
use crate::engine::world::World;
use crate::model::host::Host;
use crate::model::long_steps::Running;
use crate::plan::long_steps::Kind;

/// The time in ms that the operations between a timeout and the end of its step may take.
const REACTION_MS: Millis = 15_000;

/// Records that a fault or request may have started the timeouts of the running steps again.
pub(crate) fn interrupt(world: &mut World) {
    world.checks.long_steps.values_mut().for_each(|watch| watch.interrupted_at = world.ctx.now);
}

/// Returns the standstill in ms after which the manual says that the step is ended. A recovery is
/// only reported. The limits of the other steps are not part of the decision code.
fn standstill_ms(world: &World, step: &Running) -> Option<Millis> {
    let host = &world.hosts[step.node];
    let daemon = host.daemon.as_ref()?;
    match step.kind {
        Kind::Checkpoint if daemon.flows.first()?.frame.cutover().is_some() => Some(600_000),
        Kind::Checkpoint if daemon.core.cluster().failover.is_some() => Some(120_000),
        Kind::Checkpoint if daemon.core.dynamic().standby_cluster.is_some() => Some(120_000),
        Kind::Checkpoint => match host.state()? {
            State::SwitchingOver | State::SteppingDown => Some(120_000),
            _ => Some(10_000),
        },
        Kind::Shutdown => operator_limit_ms(world, step).or(Some(45_000)),
        Kind::Promotion => Some(110_000 + daemon.core.dynamic().retry_timeout_ms),
        Kind::Recovery | Kind::Rewind | Kind::BaseBackup | Kind::Restore | Kind::Upgrade => None,
    }
}

/// Returns true if `limit_ms` has passed since `since` and since the step's last interruption.
fn is_overdue(world: &World, step: &Running, since: Millis, limit_ms: Millis) -> bool {
    let watch = world.checks.long_steps.get(&step.node);
    let since = watch.map_or(since, |watch| since.max(watch.interrupted_at));
    world.ctx.now.saturating_sub(since) > limit_ms.saturating_add(limit_ms / 100 + REACTION_MS)
}

/// Reports a step that has stood still for longer than its stated time.
pub(crate) fn endless_standstill(world: &World) -> Option<String> {
    world.ctx.long_steps.running.iter().find_map(|step| {
        let limit_ms = standstill_ms(world, step)?;
        let (name, what) = (&world.hosts[step.node].name, step.kind.step().name());
        is_overdue(world, step, step.advances_until, limit_ms)
            .then(|| format!("the {what} of {name} stands still for more than {limit_ms} ms"))
    })
}

/// Reports a step that continues beyond the operator's limit.
pub(crate) fn ignored_limit(world: &mut World) -> Option<String> {
    for step in world.ctx.long_steps.running.iter().filter(|step| step.kind == Kind::Recovery) {
        // primary_start_timeout applies only to a leader that another member can replace.
        let core = world.hosts[step.node].daemon.as_ref().map(|daemon| &daemon.core);
        let applies = world.holder() == Some(step.node)
            && core.is_some_and(|core| core.another_can_lead() && !core.cluster().is_paused());
        let Some(watch) = world.checks.long_steps.get_mut(&step.node) else { continue };
        if !applies {
            watch.interrupted_at = world.ctx.now;
        }
    }
    world.ctx.long_steps.running.iter().find_map(|step| {
        let limit_ms = operator_limit_ms(world, step)?;
        let (name, what) = (&world.hosts[step.node].name, step.kind.step().name());
        is_overdue(world, step, step.began_at, limit_ms)
            .then(|| format!("the {what} of {name} exceeds the operator's limit of {limit_ms} ms"))
    })
}

/// Reports a replica that does not stream, although only other replicas run long steps.
pub(crate) fn delayed_bystander(world: &mut World) -> Option<String> {
    let (now, name) = (world.ctx.now, bystander(world));
    let lasted = world.checks.duration_of("a replica waits for a long step", name.is_some(), now);
    let name = name.filter(|_| lasted > RECOVERY_MS_MAX)?;
    Some(format!("{name} does not stream while another replica runs a long step"))
}

fn bystander(world: &World) -> Option<String> {
    let ctx = &world.ctx;
    if !ctx.healed || ctx.long_steps.running.is_empty() {
        return None;
    }
    let follows = |at: &usize| world.checks.only_follows() && streams(&world.hosts[*at], ctx.now);
    let leader = world.leader().or_else(|| world.holder().filter(follows))?;
    let cuts_over = world.checks.state.as_ref()?.cutover().is_some_and(|it| it.is_active());
    if cuts_over
        || ctx.long_step(leader).is_some()
        || !world.runs_this_cluster(&world.hosts[leader])
    {
        return None;
    }
    let waits = |host: &&Host| {
        let is_replica = host.at != leader && !host.member.witness;
        is_replica && ctx.long_step(host.at).is_none() && !streams(host, ctx.now)
    };
    world.hosts.iter().find(waits).map(|host| host.name.clone())
}
