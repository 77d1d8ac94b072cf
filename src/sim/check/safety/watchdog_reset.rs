//! Checks I-WD: the watchdog device resets a stalled host before another node becomes the leader,
//! and never resets a host whose guard works.
//!
//! When a suspended host resumes, its PostgreSQL may be writable before the guard wakes up. Other
//! checks tolerate that interval, because the watchdog would have reset the host before another
//! node became the leader.
use crate::engine::context::Context;
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::state::Lease;

/// Checks that the guard's deadline, extended by each renewal, has passed when this host is reset.
pub fn reset(host: &Host, ctx: &Context) -> Option<String> {
    let more = host.guard.process.as_ref()?.deadline().saturating_sub(host.local(ctx));
    let name = &host.name;
    (more > 0).then(|| {
        format!("the watchdog resets {name} although its guard allows writes for another {more} ms")
    })
}

/// Checks that a suspended former leader has been reset when a lease is granted, unless its device
/// still uses the timeout of a different `ttl`.
pub fn granted(world: &World, lease: &Lease) -> Option<String> {
    let host = world.hosts.iter().find(|host| {
        let device = host.guard.watchdog.as_ref();
        let is_stalled =
            world.network.is_suspended(host.at) || world.ctx.now < host.guard.waking_until;
        let writes = is_stalled
            && host.raft_id != lease.holder
            && host.postgres.runs_as_primary()
            && !host.postgres.is_suspended();
        writes && device.is_some_and(|device| device.countdown.fits(lease.ttl_ms))
    })?;
    let (name, epoch) = (&host.name, lease.epoch);
    Some(format!("epoch {epoch} was granted before the watchdog reset the stalled host {name}"))
}
