//! Two sites: they change places and back, one takes over for good, or both write by a mistake.
//!
//! In an exchange the operator takes the section out, the other site follows us, and later it is the other
//! way round again. Every command is given once: one that comes twice, and late, would contradict the next.
use super::operator::{remove_section, write_section};
use crate::engine::event::Event;
use crate::engine::world::{REMOTE_WRITE_MS, World, newest};
use crate::model::remote_site::{Change, REMOTE, RemoteSite};
use surus_pure::cluster::Millis;
use surus_pure::flow::node::State;

/// The time after the end of the faults at which an edit of before may still arrive, in ms.
const LATE_EDIT_MS: Millis = 40_000;

/// The other site's clients write, and an exchange goes on.
pub fn remote_writes(world: &mut World) {
    world.remote.write(world.ctx.fresh());
    continue_exchange(world);
    end_mistake(world);
    world.ctx.after(REMOTE_WRITE_MS, Event::RemoteWrites);
}

/// Begins an exchange, in which this site leads for `ms`.
pub fn exchange(world: &mut World, ms: Millis) {
    let remote = &mut world.remote;
    if world.ctx.healed || remote.change != Change::None || !remote.writable {
        return;
    }
    remote.writable = false;
    remote.change = Change::Leaving(world.ctx.now + ms);
    remove_section(world);
}

/// The operator goes on when the step before is seen to be done.
fn continue_exchange(world: &mut World) {
    let follows = newest(&world.hosts).and_then(|core| {
        let config = core.cluster().config.as_ref()?;
        Some(config["standby_cluster"].is_object())
    });
    match world.remote.change {
        Change::None => return,
        Change::Leaving(until) if follows == Some(false) => {
            world.remote.change = Change::Away(until);
        }
        Change::Away(until) if world.ctx.now >= until => {
            world.remote.change = Change::Returning;
            write_section(world);
        }
        Change::Returning if follows == Some(true) && remote_has_all(world) => {
            let (timeline, length) = (world.remote.wal.timeline() + 1, world.remote.wal.len());
            let text = format!("to timeline {timeline} after {length} records");
            promote_remote(world, timeline, &text);
        }
        _ => {}
    }
    remote_follows(world);
}

/// True when the other site has what the token of the demotion names, and our leader, a standby
/// leader, has nothing that the other site lacks.
fn remote_has_all(world: &World) -> bool {
    let token = newest(&world.hosts).and_then(|core| core.cluster().handover.clone());
    let reached = (world.remote.wal.timeline(), world.remote.wal.lsn());
    if token.is_some_and(|token| reached < (token.timeline, token.lsn)) {
        return false;
    }
    let Some(leader) = world.holder().map(|at| &world.hosts[at]) else { return false };
    let copy = leader.postgres.cluster();
    leader.state() == Some(State::StandbyLeading)
        && copy.is_some_and(|copy| copy.wal.is_prefix_of(&world.remote.wal))
}

fn promote_remote(world: &mut World, timeline: u32, text: &str) {
    world.ctx.log(0, &format!("the other site is promoted {text}"));
    world.remote.promote(timeline, world.ctx.fresh());
}

/// While we lead, the other site streams from our leader.
fn remote_follows(world: &mut World) {
    let led = matches!(world.remote.change, Change::Away(_) | Change::Returning);
    let leader = world.holder().filter(|_| led && world.remote.is_itself());
    let theirs = leader.and_then(|at| world.hosts[at].postgres.cluster());
    theirs.into_iter().for_each(|cluster| world.remote.follow(&cluster.wal));
}

/// The other site stops writing for good, and the operator takes the section out: until the
/// cluster has heard of it, and again when an edit from before comes late from a stuck disk.
pub fn hand_over(world: &mut World) {
    if !world.ctx.plan.standby {
        return;
    }
    let wal = std::mem::take(&mut world.remote.wal);
    world.remote = RemoteSite { wal, writable: false, ..RemoteSite::default() };
    let follows = world.hosts.iter().filter_map(|host| host.daemon.as_ref()).any(|daemon| {
        let config = daemon.core.cluster().config.as_ref();
        config.is_none_or(|config| config["standby_cluster"].is_object())
    });
    if follows {
        remove_section(world);
    }
    if follows || world.ctx.now < world.ctx.plan.heal_at + LATE_EDIT_MS {
        world.ctx.after(1000, Event::HandOver);
    }
}

/// Promotes the other site by a mistake while this one leads. When it is noticed, this cluster is made
/// to follow it again: what was acknowledged here since is given up.
pub fn both_write(world: &mut World) {
    if world.ctx.healed || !matches!(world.remote.change, Change::Away(_)) {
        return;
    }
    let leads = world.holder().is_some_and(|at| world.hosts[at].postgres.takes_writes());
    if !leads || !world.remote.is_itself() {
        return;
    }
    let timeline = world.remote.wal.timeline() + 1;
    promote_remote(world, timeline, &format!("by mistake, to timeline {timeline}"));
    world.remote.by_mistake = true;
    world.checks.mistakes += 1;
    world.client.protect_nothing();
    write_section(world);
}

/// Ends the mistake once no server here writes any more and our leader follows: there is one writer of
/// the two sites again. A server that streams from there may do so since an earlier lead.
fn end_mistake(world: &mut World) {
    let writes = world.hosts.iter().any(|host| host.postgres.is_writable());
    let leader = world.holder().and_then(|at| world.hosts[at].postgres.server.as_ref());
    let follows = leader.is_some_and(|server| server.upstream == Some(REMOTE));
    if world.remote.by_mistake {
        world.client.protect_nothing();
    }
    world.remote.by_mistake &= writes || !follows;
}
