//! Checks I-SW: a switchover passes the lease only to a member that has all WAL. Until there is
//! such a member, the old leader keeps the lease.
//!
//! Writers also wait no longer than the leader's shutdown plus a few seconds. The leader stops only
//! for a candidate that is receiving its WAL, and then waits only briefly for a member to receive
//! the rest.
use crate::engine::world::{World, newest};
use crate::model::host::Host;
use surus_pure::cluster::state::command::Command;
use surus_pure::flow::switchover::Switchover;
use surus_pure::machine::Machine;
use surus_pure::operation::{Operation, StopMode};

/// Maximum number of polls with which a stopped leader checks whether a member has all WAL. There
/// are ten polls per second, and the limit slightly exceeds the time that the `switchover` chart
/// allows in one state. A frozen daemon does not poll.
const POLLS_MAX: u32 = 60;

/// Checks a command that a leader proposes. In a switchover, the named member (or any member, if
/// none is named) must have all of the leader's WAL. After a disk loss or a reinitialization, a
/// member may have lost WAL that it had reported.
pub fn proposed(world: &World, at: usize, command: &Command) -> Option<String> {
    let Command::Release { epoch, hand_over_to, carried_out: true, .. } = command else {
        return None;
    };
    if is_exempt(world, *epoch) {
        return None;
    }
    let ours = &world.hosts[at].postgres.cluster()?.wal;
    let has_all = |host: &Host| {
        let is_candidate = hand_over_to.as_ref().is_none_or(|name| *name == host.name);
        let theirs = host.postgres.cluster().map(|cluster| &cluster.wal);
        host.at != at && is_candidate && theirs.is_some_and(|theirs| ours.is_prefix_of(theirs))
    };
    let (name, to) = (&world.hosts[at].name, hand_over_to.as_deref().unwrap_or("any member"));
    (!world.hosts.iter().any(has_all))
        .then(|| format!("{name} hands over to {to}, which lacks its latest WAL"))
}

/// Returns true in a standby cluster, after a disk loss or a reinitialization, and if this lease
/// has ended. A restarted daemon may resume its switchover long after another member took over.
fn is_exempt(world: &World, epoch: u64) -> bool {
    let lost = world.checks.disks_lost > 0 || !world.checks.reinitialized.is_empty();
    let lease = newest(&world.hosts).and_then(|core| core.cluster().lease.as_ref());
    lost || world.checks.is_standby_cluster() || lease.is_none_or(|lease| lease.epoch != epoch)
}

/// Checks I-SW-3 at each poll of an operation; `polls` is the count so far. In a switchover,
/// writers wait during and after the shutdown of PostgreSQL.
pub fn polled(world: &World, at: usize, (operation, polls): (&Operation, u32)) -> Option<String> {
    match operation {
        Operation::StopPostgres { mode: StopMode::Fast } if polls == 1 => {
            stops_too_early(world, at)
        }
        Operation::AwaitReceived { .. } if polls > POLLS_MAX => waits_too_long(&world.hosts[at]),
        _ => None,
    }
}

/// Checks that the candidate has all WAL up to the preceding checkpoint when the leader starts to
/// stop, so that little remains to be sent.
fn stops_too_early(world: &World, at: usize) -> Option<String> {
    let host = &world.hosts[at];
    let exchange = switchover(host).filter(|exchange| !is_exempt(world, exchange.epoch))?;
    let (candidate, wanted) = (exchange.candidate.as_ref()?, exchange.checkpoint.as_ref()?.optime);
    let theirs = world.hosts.iter().find(|host| host.name == *candidate)?.postgres.cluster()?;
    let (name, has) = (&host.name, theirs.wal.lsn());
    (host.postgres.runs() && has < wanted).then(|| {
        format!("{name} is stopping for {candidate}, which is at {has} instead of {wanted}")
    })
}

/// Reports a leader that has stopped and is still waiting for another member to have all WAL.
fn waits_too_long(host: &Host) -> Option<String> {
    let name = &host.name;
    let has_stopped = switchover(host)?.shutdown.is_some();
    has_stopped
        .then(|| format!("{name} has stopped for a switchover and keeps writers waiting too long"))
}

/// Returns the switchover that this node is performing.
pub(crate) fn switchover(host: &Host) -> Option<&Switchover> {
    let machine = host.daemon.as_ref()?.flows.last()?.frame.machine();
    machine.as_any().downcast_ref::<Machine<Switchover>>().map(Machine::knowledge)
}
