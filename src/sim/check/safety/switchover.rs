//! I-SW: by a switchover the lease goes to a member that has everything. While there is none, the old leader keeps it.
//!
//! And writers wait for its stop and a few seconds at most: it stops for a candidate that receives its WAL, and waits
//! for a short time only until a member has the rest.
use crate::engine::world::{World, newest};
use crate::model::host::Host;
use surus_pure::cluster::state::command::Command;
use surus_pure::flow::switchover::Switchover;
use surus_pure::machine::Machine;
use surus_pure::operation::{Operation, StopMode};

/// Polls by which a leader that has stopped finds out whether a member has everything: ten in a second, and some more
/// than the chart `switchover` leaves time for in one state. A daemon that stands still makes none.
const POLLS_MAX: u32 = 60;

/// A leader proposes this. In a switchover the member that is named, or any where none is, has all of its WAL. Where a
/// disk was lost, or a copy was ordered anew, a member may have lost it since it said so.
pub fn proposed(world: &World, at: usize, command: &Command) -> Option<String> {
    let Command::Release { epoch, hand_over_to, carried_out: true, .. } = command else {
        return None;
    };
    if is_exempt(world, *epoch) {
        return None;
    }
    let ours = &world.hosts[at].postgres.cluster()?.wal;
    let has_all = |host: &Host| {
        let is_meant = hand_over_to.as_ref().is_none_or(|name| *name == host.name);
        let theirs = host.postgres.cluster().map(|cluster| &cluster.wal);
        host.at != at && is_meant && theirs.is_some_and(|theirs| ours.is_prefix_of(theirs))
    };
    let name = &world.hosts[at].name;
    (!world.hosts.iter().any(has_all)).then(|| {
        format!("{name} hands over to {hand_over_to:?}, and what it wrote last is not there")
    })
}

/// True where another site is followed, a disk was lost, or a copy was ordered anew; and where this lease is over: a
/// daemon that has just come back may go on with its switchover long after another has led.
fn is_exempt(world: &World, epoch: u64) -> bool {
    let lost = world.checks.disks_lost > 0 || !world.checks.reinitialized.is_empty();
    let lease = newest(&world.hosts).and_then(|core| core.cluster().lease.as_ref());
    lost || world.ctx.plan.standby || lease.is_none_or(|lease| lease.epoch != epoch)
}

/// I-SW-3: an operation is polled, so often by now. In a switchover writers wait while PostgreSQL stops, and after it.
pub fn polled(world: &World, at: usize, (operation, polls): (&Operation, u32)) -> Option<String> {
    match operation {
        Operation::StopPostgres { mode: StopMode::Fast } if polls == 1 => stops(world, at),
        Operation::AwaitReceived { .. } if polls > POLLS_MAX => waits(&world.hosts[at]),
        _ => None,
    }
}

/// The leader begins to stop: the candidate has all WAL up to the checkpoint before, so that little is left to be sent.
fn stops(world: &World, at: usize) -> Option<String> {
    let host = &world.hosts[at];
    let exchange = switchover(host).filter(|exchange| !is_exempt(world, exchange.epoch))?;
    let (candidate, wanted) = (exchange.candidate.as_ref()?, exchange.checkpoint.as_ref()?.optime);
    let theirs = world.hosts.iter().find(|host| host.name == *candidate)?.postgres.cluster()?;
    let (name, has) = (&host.name, theirs.wal.lsn());
    (host.postgres.runs() && has < wanted)
        .then(|| format!("{name} stops for {candidate}, which is at {has}, not at {wanted}"))
}

/// The leader has stopped, and no other member is known to have everything.
fn waits(host: &Host) -> Option<String> {
    let name = &host.name;
    let has_stopped = switchover(host)?.shutdown.is_some();
    has_stopped.then(|| format!("{name} has stopped for a switchover, and lets writers wait"))
}

/// The switchover that this node carries out.
fn switchover(host: &Host) -> Option<&Switchover> {
    let machine = host.daemon.as_ref()?.flows.last()?.frame.machine();
    machine.as_any().downcast_ref::<Machine<Switchover>>().map(Machine::knowledge)
}
