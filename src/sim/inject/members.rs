//! Members that run, and what the operator does to them: one is removed, another gets a new address.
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

/// The time after which the operator looks whether it is done, in ms.
const LOOKS_AGAIN_MS: Millis = 3_000;
/// The time that a daemon needs to start with another address, in ms.
const STARTS_AGAIN_MS: Millis = 1_000;

/// Orders the removal of a member that runs, and again until it is removed. Then its state directory is moved aside, and
/// `ms` later it joins as another member.
pub fn remove_alive(world: &mut World, at: usize, ms: Millis) {
    if is_removed(world, at) && wipe_state(world, at, ms) {
        return;
    }
    let again = Fault::RemoveAlive { target: Target::Node(at), ms };
    world.ctx.after(LOOKS_AGAIN_MS, Event::Fault(Box::new(again)));
    let by = world.hosts.iter().position(|host| host.at != at && answers(world, host));
    let Some(by) = by.filter(|_| !world.ctx.healed) else { return };
    let id = world.hosts[at].raft_id;
    propose(world, by, Command::RemoveMember { id, even_if_alive: true });
}

/// Starts a daemon at another address, at which no other one looks for it by itself.
pub fn move_node(world: &mut World, at: usize) {
    if world.ctx.healed || !may_lose_state(world, at) {
        return;
    }
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    host.member.raft_addr = next_addr_of(at);
    host.kill_daemon("it gets another address", &mut world.network, ctx);
    ctx.on_host(at, STARTS_AGAIN_MS, HostEvent::StartDaemon);
    ctx.after(LOOKS_AGAIN_MS, Event::Fault(Box::new(Fault::MemberMoved { node: at })));
}

/// Tells each daemon that answers where this member is now (`ctl members move`), and again until all have that from the
/// log: a restart forgets what the operator said.
pub fn tell_address(world: &mut World, at: usize) {
    let (id, addr) = (world.hosts[at].raft_id, world.hosts[at].member.raft_addr.clone());
    let knows = |host: &Host| {
        let core = host.daemon.as_ref().map(|daemon| &daemon.core);
        let member = core.and_then(|core| core.cluster().members.get(&id));
        member.is_some_and(|member| member.raft_addr == addr)
    };
    if world.hosts.iter().all(knows) {
        return;
    }
    let others = world.hosts.iter().filter(|host| host.at != at && answers(world, host));
    let others: Vec<usize> = others.filter(|host| !knows(host)).map(|host| host.at).collect();
    world.ctx.after(LOOKS_AGAIN_MS, Event::Fault(Box::new(Fault::MemberMoved { node: at })));
    for other in others {
        feed(world, other, Input::MemberMoved { id, addr: addr.clone() });
    }
}

/// True where a daemon takes requests.
fn answers(world: &World, host: &Host) -> bool {
    host.daemon.is_some() && !host.frozen && !world.network.is_asleep(host.at)
}
