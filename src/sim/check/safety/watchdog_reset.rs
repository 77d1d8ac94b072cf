//! I-WD: the watchdog device resets a machine that stands still before another node leads, and no machine whose
//! guard works.
//!
//! In the moment in which a suspended host goes on, its PostgreSQL may be writable before the guard has woken.
//! That is excused elsewhere because of this.
use crate::engine::context::Context;
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::state::Lease;

/// The device resets this machine now: the deadline of the guard must have passed, which each renewal moves.
pub fn reset(host: &Host, ctx: &Context) -> Option<String> {
    let more = host.guard.process.as_ref()?.deadline().saturating_sub(host.local(ctx));
    let name = &host.name;
    (more > 0).then(|| {
        format!(
            "the watchdog resets {name}, and its guard lets PostgreSQL write for {more} ms more"
        )
    })
}

/// A lease was granted just now: a suspended host that led before has been reset, unless its device counts for
/// another ttl still.
pub fn granted(world: &World, lease: &Lease) -> Option<String> {
    let host = world.hosts.iter().find(|host| {
        let device = host.guard.watchdog.as_ref();
        let stands = world.network.is_asleep(host.at) || world.ctx.now < host.guard.waking_until;
        let writes = stands && host.raft_id != lease.holder && host.postgres.runs_as_primary();
        writes && device.is_some_and(|device| device.countdown.fits(lease.ttl_ms))
    })?;
    let (name, epoch) = (&host.name, lease.epoch);
    Some(format!("epoch {epoch} was granted before the watchdog reset {name}, which stands still"))
}
