//! Simulates two sites that swap roles and back, hand over permanently, or both write by mistake.
//!
//! In a role swap the operator removes the `standby_cluster` section and the other site follows
//! this one, until the roles are reversed again. Every command is issued only once, because a late
//! duplicate would contradict the next command.
use super::operator::{remove_section, write_section};
use crate::engine::event::Event;
use crate::engine::world::{REMOTE_WRITE_MS, World, newest};
use crate::model::remote_site::{REMOTE, RemoteSite, RoleSwap};
use surus_pure::cluster::Millis;
use surus_pure::flow::node::State;

/// The time after the end of the faults during which an earlier edit may still arrive, in ms.
const LATE_EDIT_MS: Millis = 40_000;

/// Lets the other site's clients write and advances any role swap.
pub fn remote_writes(world: &mut World) {
    world.remote.write(world.ctx.next_serial());
    continue_role_swap(world);
    end_split_brain(world);
    world.ctx.after(REMOTE_WRITE_MS, Event::RemoteWrites);
}

/// Starts a role swap in which this site is the primary for `ms`.
pub fn swap_roles(world: &mut World, ms: Millis) {
    let remote = &mut world.remote;
    if world.ctx.healed || remote.change != RoleSwap::None || !remote.writable {
        return;
    }
    remote.writable = false;
    remote.change = RoleSwap::Leaving(world.ctx.now + ms);
    remove_section(world);
}

/// Performs the operator's next step of the role swap once the previous step is complete.
fn continue_role_swap(world: &mut World) {
    let follows = newest(&world.hosts).and_then(|core| {
        let config = core.cluster().config.as_ref()?;
        Some(config["standby_cluster"].is_object())
    });
    match world.remote.change {
        RoleSwap::None => return,
        RoleSwap::Leaving(until) if follows == Some(false) => {
            world.remote.change = RoleSwap::Away(until);
        }
        RoleSwap::Away(until) if world.ctx.now >= until => {
            world.remote.change = RoleSwap::Returning;
            write_section(world);
        }
        RoleSwap::Returning if follows == Some(true) && remote_has_all(world) => {
            let (timeline, length) = (world.remote.wal.timeline() + 1, world.remote.wal.len());
            let text = format!("to timeline {timeline} after {length} records");
            promote_remote(world, timeline, &text);
        }
        _ => {}
    }
    remote_follows(world);
}

/// Returns true if the other site has reached the position in the demotion token, and the local
/// standby leader has no WAL that the other site lacks.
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
    world.remote.promote(timeline, world.ctx.next_serial());
}

/// Lets the other site stream from the local leader while this site is the primary.
fn remote_follows(world: &mut World) {
    let led = matches!(world.remote.change, RoleSwap::Away(_) | RoleSwap::Returning);
    let leader = world.holder().filter(|_| led && world.remote.is_available());
    let theirs = leader.and_then(|at| world.hosts[at].postgres.cluster());
    theirs.into_iter().for_each(|cluster| world.remote.follow(&cluster.wal));
}

/// Stops writes at the other site permanently and removes `standby_cluster`. The removal repeats
/// until the cluster has applied it, and again if an earlier edit arrives late from a stuck disk.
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

/// Promotes the other site by mistake while this site is the primary. Once that is noticed, this
/// cluster follows the other site again and gives up the commits acknowledged in the meantime.
pub fn both_write(world: &mut World) {
    if world.ctx.healed || !matches!(world.remote.change, RoleSwap::Away(_)) {
        return;
    }
    let leads = world.holder().is_some_and(|at| world.hosts[at].postgres.accepts_writes());
    if !leads || !world.remote.is_available() {
        return;
    }
    let timeline = world.remote.wal.timeline() + 1;
    promote_remote(world, timeline, &format!("by mistake, to timeline {timeline}"));
    world.remote.by_mistake = true;
    world.checks.mistakes += 1;
    world.client.protect_nothing();
    write_section(world);
}

/// Ends the split brain once no local server accepts writes and the local leader follows the other
/// site. It is not enough that any server streams from there, because it may have done so since an
/// earlier term as the leader.
fn end_split_brain(world: &mut World) {
    let writes = world.hosts.iter().any(|host| host.postgres.is_writable());
    let leader = world.holder().and_then(|at| world.hosts[at].postgres.server.as_ref());
    let follows = leader.is_some_and(|server| server.upstream == Some(REMOTE));
    if world.remote.by_mistake {
        world.client.protect_nothing();
    }
    world.remote.by_mistake &= writes || !follows;
}
