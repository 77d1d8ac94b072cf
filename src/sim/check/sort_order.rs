//! Checks I-SO: a member whose library sorts text differently from the one that built the indexes
//! becomes the primary only at the operator's request, and passes no read check.
use crate::driver::rest::status;
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::ClusterState;

/// The time in ms in which a member reports a new order or learns a new record.
const NOTICED_MS: Millis = 3_000;

fn differs(world: &World, host: &Host) -> bool {
    host.library != world.checks.index_library
}

/// Checks the holder of a new lease. A standby leader is not promoted.
pub(super) fn granted(world: &World, state: &ClusterState) -> Option<String> {
    let holder = state.lease.as_ref()?.holder;
    let host = world.hosts.iter().find(|host| host.raft_id == holder)?;
    let is_exempt = world.checks.confirmed.contains(&host.at) || state.standby.is_some();
    (differs(world, host) && state.sort_order.is_some() && !is_exempt)
        .then(|| format!("{} sorts text differently, but was chosen automatically", host.name))
}

/// Reports a member that keeps passing a read check.
pub(super) fn serves_reads(world: &mut World) -> Option<String> {
    let serves = |host: &&Host| status(host, "/read-only", host.local(&world.ctx)) == Some(200);
    let has_record = world.checks.state.as_ref().is_some_and(|it| it.sort_order.is_some());
    let mut differing = world.hosts.iter().filter(|host| has_record && differs(world, host));
    let name = differing.find(serves).map(|host| host.name.clone());
    let duration = world.checks.duration_of("wrong reads", name.is_some(), world.ctx.now);
    let name = name.filter(|_| duration > NOTICED_MS + 2 * world.ctx.plan.look_ms_max)?;
    Some(format!("{name} sorts text differently, but responds to GET /read-only with 200"))
}
