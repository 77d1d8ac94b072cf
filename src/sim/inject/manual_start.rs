//! A person starts PostgreSQL past Surus (`pg_ctl start`), in a pause in which it has ended.
//!
//! Absent on purpose: a former primary beside the leader, as a standby that is promoted by hand is a second primary,
//! too; and a leader whose guard has ended with its host.
use crate::engine::context::Context;
use crate::engine::world::World;
use crate::model::host::Host;
use crate::postgres::postmaster;
use surus_pure::flow::node::State;

/// Starts a server as what it was, on the leader or on a standby. Nothing is done where its node does not rest, or does
/// not know of the pause.
pub fn start(world: &mut World, at: usize) {
    let Some(leader) = world.holder().filter(|_| !world.ctx.plan.standby) else { return };
    let (host, leads) = (&world.hosts[at], leader == at);
    let lease = world.checks.lease.filter(|_| leads);
    let guarded = (host.guard.epoch(), host.guard.armed_epoch(world.ctx.now));
    let is_awake = !world.network.is_asleep(at);
    if !is_awake || guarded != (lease, lease) || !can_start(host, leads, &world.ctx) {
        return;
    }
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let upstream = (!leads).then_some(leader);
    let Some(generation) = host.postgres.start(!leads, upstream) else { return };
    host.postgres.server.iter_mut().for_each(|server| server.unmanaged = true);
    ctx.log(at, "the operator starts PostgreSQL by hand");
    postmaster::ready(world, at, generation);
}

/// True where a whole copy of this cluster lies, as a primary or as a standby, and its node leaves it as it is.
fn can_start(host: &Host, as_primary: bool, ctx: &Context) -> bool {
    let Some(daemon) = &host.daemon else { return false };
    let rests = daemon.state() == Some(State::Deciding) && daemon.rest().is_some();
    let is_paused = daemon.core.cluster().pause_is_in_force();
    let postgres = &host.postgres;
    let copy = postgres.cluster().filter(|_| !postgres.runs() && !postgres.is_its_builds());
    let is_whole = copy.is_some_and(|copy| copy.sealed && !copy.unripe && !copy.recovers);
    let fits = copy.is_some_and(|copy| copy.standby != as_primary);
    let is_free = !host.disk.stuck && ctx.now >= host.port_taken_until;
    let is_ours = host.holds_known_cluster() == Some(true);
    !ctx.healed && rests && is_paused && is_whole && fits && is_free && is_ours
}
