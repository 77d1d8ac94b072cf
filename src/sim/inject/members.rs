//! Operator actions on running members: removal and change of address.
use super::hosts::{is_removed, may_lose_state, wipe_state};
use crate::driver::consensus::{feed, propose};
use crate::engine::event::{Event, HostEvent};
use crate::engine::world::World;
use crate::fault::{Fault, Target};
use crate::model::host::Host;
use crate::model::network::next_addr_of;
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::command::Command;
use surus_pure::consensus::io::Input;

/// The interval at which the operator checks for completion, in ms.
const RETRY_INTERVAL_MS: Millis = 3_000;
/// The time that a daemon needs to restart with a new address, in ms.
const RESTART_MS: Millis = 1_000;

/// Requests the removal of a running member and retries until it is removed. Its state directory is
/// then moved aside, and `ms` later the node joins as a new member.
pub fn remove_alive(world: &mut World, at: usize, ms: Millis) {
    if is_removed(world, at) && wipe_state(world, at, ms) {
        return;
    }
    let retry = Fault::RemoveAlive { target: Target::Node(at), ms };
    world.ctx.after(RETRY_INTERVAL_MS, Event::Fault(Box::new(retry)));
    let by = world.hosts.iter().position(|host| host.at != at && is_responsive(world, host));
    let Some(by) = by.filter(|_| !world.ctx.healed) else { return };
    let id = world.hosts[at].raft_id;
    propose(world, by, Command::RemoveMember { id, even_if_alive: true });
}

/// Restarts a daemon at a new address, which the other daemons do not discover automatically.
pub fn move_node(world: &mut World, at: usize) {
    if world.ctx.healed || !may_lose_state(world, at) {
        return;
    }
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    host.member.raft_addr = next_addr_of(at);
    host.kill_daemon("the node moves to a new address", &mut world.network, ctx);
    ctx.on_host(at, RESTART_MS, HostEvent::StartDaemon);
    ctx.after(RETRY_INTERVAL_MS, Event::Fault(Box::new(Fault::MemberMoved { node: at })));
}

/// Gives the member's new address to every responsive daemon (`ctl members move`). This repeats
/// until all have the address from the Raft log, because a restart discards the operator's input.
pub fn announce_address(world: &mut World, at: usize) {
    let (id, addr) = (world.hosts[at].raft_id, world.hosts[at].member.raft_addr.clone());
    let knows = |host: &Host| {
        let core = host.daemon.as_ref().map(|daemon| &daemon.core);
        let member = core.and_then(|core| core.cluster().members.get(&id));
        member.is_some_and(|member| member.raft_addr == addr)
    };
    if world.hosts.iter().all(knows) {
        return;
    }
    let others = world.hosts.iter().filter(|host| host.at != at && is_responsive(world, host));
    let others: Vec<usize> = others.filter(|host| !knows(host)).map(|host| host.at).collect();
    world.ctx.after(RETRY_INTERVAL_MS, Event::Fault(Box::new(Fault::MemberMoved { node: at })));
    for other in others {
        feed(world, other, Input::MemberMoved { id, addr: addr.clone() });
    }
}

/// Returns true if the host's daemon accepts requests.
fn is_responsive(world: &World, host: &Host) -> bool {
    host.daemon.is_some() && !host.frozen && !world.network.is_suspended(host.at)
}
