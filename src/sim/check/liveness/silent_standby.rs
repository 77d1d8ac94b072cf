//! Checks I-QC: outside strict mode, a primary does not keep a synchronous standby that has stopped
//! reporting its status.
use crate::engine::world::World;
use surus_pure::cluster::Millis;
use surus_pure::config::SynchronousMode;
use surus_pure::flow::node::State;
use surus_pure::postgres::guc::sync_standby_names;

/// The time within which an idle primary must react to an expired report, in ms.
const REACTION_MS: Millis = 2_000;

/// Reports a standby that stays in `synchronous_standby_names` although its report has expired.
pub(crate) fn stays_synchronous(world: &mut World) -> Option<String> {
    let (now, name) = (world.ctx.now, silent_standby(world));
    let lasted = world.checks.duration_of("a silent standby is synchronous", name.is_some(), now);
    // After a start of PostgreSQL, the primary needs the poll that follows the one in progress.
    let name = name.filter(|_| lasted > REACTION_MS + 2 * world.ctx.plan.look_ms_max)?;
    Some(format!("{name} is still a synchronous standby {lasted} ms after its report expired"))
}

/// Returns such a standby if nothing prevents the primary from removing it.
fn silent_standby(world: &World) -> Option<String> {
    let host = &world.hosts[world.leader()?];
    let (core, now) = (&host.daemon.as_ref()?.core, host.local(&world.ctx));
    let dynamic = core.dynamic();
    let applies = dynamic.synchronous_mode != SynchronousMode::Off
        && !dynamic.synchronous_mode_strict
        && !core.cluster().is_paused();
    let runs = !host.frozen && !host.disk.stuck && !world.network.is_suspended(host.at);
    let is_idle = host.state() == Some(State::Leading) && !host.fails_operations(world.ctx.now);
    if !applies || !runs || !is_idle || core.live_lease(now).is_none() {
        return None;
    }
    let (_, names) = sync_standby_names::read(&host.postgres.cluster()?.synchronous_standby_names)?;
    names.into_iter().find(|name| {
        let report = core.received_facts().values().find(|heard| heard.facts.name == *name);
        let last = report.map_or(core.started_at(), |heard| heard.heard_at);
        core.cluster().member_named(name).is_some() && now > last + dynamic.ttl_ms
    })
}
