//! Checks P1: at every instant of real time, at most one PostgreSQL can commit.
//!
//! Stronger checks find violations without relying on unlucky timing. An arbiter that honors a
//! lease for less time than the holder's guard lets PostgreSQL run would allow a second writer
//! after a partition. The same is true of a writable PostgreSQL without an armed guard. A grant
//! made while an older guard may still let its PostgreSQL run avoids a second writer only by
//! chance.
use crate::engine::world::{World, newest};
use crate::model::host::Host;
use surus_pure::cluster::state::command::Command;
use surus_pure::consensus::event::ConsensusEvent;

/// The rounding error of clocks with millisecond resolution, in ms.
const ROUNDING_MS: u64 = 2;

/// Checks that at most one PostgreSQL can commit and that its guard is armed.
pub fn single_writer(world: &World) -> Option<String> {
    let mut writers = world.hosts.iter().filter(|host| world.may_commit(host));
    let one = writers.next()?;
    if let Some(other) = writers.next() {
        return Some(format!("{} and {} can both commit", one.name, other.name));
    }
    let unguarded = one.guard.process.is_none();
    unguarded.then(|| format!("{} can commit without an armed guard", one.name))
}

/// Checks that no local PostgreSQL can commit while the other site accepts writes, provided that
/// the other site can be queried.
pub fn single_writing_site(world: &World) -> Option<String> {
    let remote = &world.remote;
    let writes = world.other_site_writes() && remote.is_available() && !remote.by_mistake;
    // Only a failover that is requested after the takeover makes a returning site a second primary.
    let handover = &world.remote.handover;
    if !writes || handover.takeover.is_some() && handover.has_later_failover {
        return None;
    }
    let writer = world.hosts.iter().find(|host| world.may_commit(host))?;
    Some(format!("{} can commit while the remote site accepts writes", writer.name))
}

/// Checks that the arbiter of the newest term honors the lease for at least as long as the guard
/// may allow writes. During a pause no lease expires, even if the arbiter has not yet persisted the
/// pause, because its earlier proposals have no effect.
pub fn lease_outlives_guard(world: &World) -> Option<String> {
    let daemons = world.hosts.iter().filter_map(|host| Some((host, host.daemon.as_ref()?)));
    let arbiters = daemons.filter_map(|(host, daemon)| {
        let term = daemon.core.group().filter(|group| group.is_leader())?.term();
        Some((term, host, daemon.core.lease_not_before()?))
    });
    let latest = arbiters.max_by_key(|(term, ..)| *term);
    let (term, arbiter, (epoch, until)) = latest?;
    let voted = |host: &Host| host.disk.log.hard_state.as_ref().map(|state| state.term);
    if world.hosts.iter().any(|host| voted(host) > Some(term)) {
        return None; // a deposed arbiter cannot commit
    }
    let until = arbiter.clock.when(until);
    world.hosts.iter().find_map(|host| {
        let (_, right) = host.guard.right_until.filter(|(of, _)| *of == epoch)?;
        let more = right.saturating_sub(until);
        let paused = || newest(&world.hosts).is_some_and(|core| core.cluster().is_paused());
        (more > ROUNDING_MS && !paused()).then(|| {
            let (name, arbiter) = (&host.name, &arbiter.name);
            format!(
                "the guard of {name} may allow writes {more} ms longer than {arbiter} honors \
                 epoch {epoch}"
            )
        })
    })
}

/// Checks that no node still relies on a lease that an applied entry ends.
pub fn applied(world: &mut World, event: &ConsensusEvent) {
    let ConsensusEvent::Applied { command, .. } = event else { return };
    let in_failsafe = newest(&world.hosts).is_some_and(|core| core.cluster().failsafe.is_some());
    match &**command {
        Command::LeaseOver { epoch, .. } if !in_failsafe => {
            let finding = lease_over(world, *epoch);
            world.checks.record("P1", finding);
        }
        Command::InitialiseFailed { node, .. } => clear_bootstrap_write_allowance(world, node),
        _ => {}
    }
}

/// Clears the guard's write allowance when the holder reports a failed bootstrap and its PostgreSQL
/// is not running. The extra time that a slower guard might have allowed no longer applies.
fn clear_bootstrap_write_allowance(world: &mut World, name: &str) {
    let stopped = world.hosts.iter_mut().filter(|host| !host.postgres.runs());
    stopped.filter(|host| host.name == name).for_each(|host| host.guard.right_until = None);
}

/// Checks that the holder no longer relies on a lease that the Raft log has declared expired.
fn lease_over(world: &World, epoch: u64) -> Option<String> {
    let now = world.ctx.now;
    world.hosts.iter().find_map(|host| {
        let live = host.daemon.as_ref()?.core.write_deadline(host.clock.at(now));
        let (_, deadline) = live.filter(|(of, _)| *of == epoch)?;
        let until = host.clock.when(deadline);
        (until > now).then(|| {
            let (name, more) = (&host.name, until - now);
            format!("epoch {epoch} was ended while {name} still relies on it for {more} ms")
        })
    })
}

/// Checks that the holder's PostgreSQL can no longer write once the Raft log has ended the lease of
/// this epoch, whether by expiry, release or a failed bootstrap.
pub fn lease_ended(world: &World, epoch: u64) -> Option<String> {
    let now = world.ctx.now;
    world.hosts.iter().find_map(|host| {
        let (_, until) = host.guard.right_until.filter(|(of, _)| *of == epoch)?;
        let writes = host.postgres.runs_as_primary() && world.runs_this_cluster(host);
        (writes && until > now + ROUNDING_MS).then(|| {
            let (name, more) = (&host.name, until - now);
            format!(
                "the lease of epoch {epoch} has ended, but {name} may write for another {more} ms"
            )
        })
    })
}

/// Checks that no other node is still allowed to write when a lease is granted.
pub fn granted(world: &World, holder: u64, epoch: u64) -> Option<String> {
    let now = world.ctx.now;
    world.hosts.iter().find_map(|host| {
        let right = host.guard.right_until.filter(|_| host.postgres.runs_as_primary());
        let (old, until) = right?;
        (host.raft_id != holder && old < epoch && until > now).then(|| {
            let (name, more) = (&host.name, until - now);
            format!(
                "epoch {epoch} was granted while the guard of {name} (epoch {old}) may allow \
                 writes for another {more} ms"
            )
        })
    })
}
