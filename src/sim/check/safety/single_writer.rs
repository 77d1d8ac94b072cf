//! P1: at every instant of real time at most one PostgreSQL can commit.
//!
//! Sharper forms make randomness unnecessary: an arbiter that would respect a lease for less long than
//! its holder's guard lets PostgreSQL live is a second writer that only waits for a partition; so is a writable
//! PostgreSQL without an armed guard; and a grant while an older guard may still let
//! its PostgreSQL live is one that was merely not fast enough.
use crate::engine::world::{World, newest};
use crate::model::host::Host;
use surus_pure::cluster::state::command::Command;
use surus_pure::consensus::event::ConsensusEvent;

/// The error of clocks that show whole milliseconds, in ms.
const ROUNDING_MS: u64 = 2;

/// At most one PostgreSQL can commit, and its guard is armed.
pub fn one_commits(world: &World) -> Option<String> {
    let mut writers = world.hosts.iter().filter(|host| world.may_commit(host));
    let one = writers.next()?;
    if let Some(other) = writers.next() {
        return Some(format!("{} and {} can both commit", one.name, other.name));
    }
    let unguarded = one.guard.process.is_none();
    unguarded.then(|| format!("{} can commit and no guard is armed", one.name))
}

/// No PostgreSQL here can commit while the other site accepts writes, as far as it can be asked.
pub fn one_site_commits(world: &World) -> Option<String> {
    let remote = &world.remote;
    let writes = remote.is_itself() && remote.writable && !remote.by_mistake;
    if !world.ctx.plan.standby || !writes {
        return None;
    }
    let writer = world.hosts.iter().find(|host| world.may_commit(host))?;
    Some(format!("{} can commit while the remote accepts writes", writer.name))
}

/// The arbiter of the newest term respects the lease at least as long as the guard may take. In a pause no lease ends by
/// time, also where the arbiter's own disk has not told it yet: what it proposes before is void.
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
        return None; // it was deposed and can commit nothing any more
    }
    let until = arbiter.clock.when(until);
    world.hosts.iter().find_map(|host| {
        let (_, right) = host.guard.right_until.filter(|(of, _)| *of == epoch)?;
        let more = right.saturating_sub(until);
        let paused = || newest(&world.hosts).is_some_and(|core| core.cluster().is_paused());
        (more > ROUNDING_MS && !paused()).then(|| {
            let (name, arbiter) = (&host.name, &arbiter.name);
            format!(
                "the guard of {name} may let it write {more} ms longer than {arbiter} respects \
                 epoch {epoch}"
            )
        })
    })
}

/// A node has applied an entry: a lease that it ends may not be counted on any more.
pub fn applied(world: &mut World, event: &ConsensusEvent) {
    let ConsensusEvent::Applied { command, .. } = event else { return };
    let goes_on = newest(&world.hosts).is_some_and(|core| core.cluster().failsafe.is_some());
    match &**command {
        Command::LeaseOver { epoch, .. } if !goes_on => {
            let finding = lease_over(world, *epoch);
            world.checks.note("P1", finding);
        }
        Command::InitialiseFailed { node, .. } => forget_creators_right(world, node),
        _ => {}
    }
}

/// The holder itself reports that it could not create the cluster, and nothing runs there: the time that its
/// guard might still have allowed, had it been slower, is over.
fn forget_creators_right(world: &mut World, name: &str) {
    let stopped = world.hosts.iter_mut().filter(|host| !host.postgres.runs());
    stopped.filter(|host| host.name == name).for_each(|host| host.guard.right_until = None);
}

/// The log has ended a lease that was not given back: its holder may not count on it any more.
fn lease_over(world: &World, epoch: u64) -> Option<String> {
    let now = world.ctx.now;
    world.hosts.iter().find_map(|host| {
        let live = host.daemon.as_ref()?.core.write_deadline(host.clock.at(now));
        let (_, deadline) = live.filter(|(of, _)| *of == epoch)?;
        let until = host.clock.when(deadline);
        (until > now).then(|| {
            let (name, more) = (&host.name, until - now);
            format!("epoch {epoch} was ended while {name} counts on it for {more} ms")
        })
    })
}

/// The log has ended the lease of this epoch, in whatever way: run out, given back, failed to
/// create. Its holder's PostgreSQL must not be able to write any more.
pub fn lease_ended(world: &World, epoch: u64) -> Option<String> {
    let now = world.ctx.now;
    world.hosts.iter().find_map(|host| {
        let (_, until) = host.guard.right_until.filter(|(of, _)| *of == epoch)?;
        let writes = host.postgres.runs_as_primary() && world.runs_this_cluster(host);
        (writes && until > now + ROUNDING_MS).then(|| {
            let (name, more) = (&host.name, until - now);
            format!("the lease of epoch {epoch} ended, and {name} may write for {more} ms")
        })
    })
}

/// A lease was granted just now: no other node may still be allowed to write.
pub fn granted(world: &World, holder: u64, epoch: u64) -> Option<String> {
    let now = world.ctx.now;
    world.hosts.iter().find_map(|host| {
        let right = host.guard.right_until.filter(|_| host.postgres.runs_as_primary());
        let (old, until) = right?;
        (host.raft_id != holder && old < epoch && until > now).then(|| {
            let (name, more) = (&host.name, until - now);
            format!(
                "epoch {epoch} was granted while the guard of {name} (epoch {old}) may let it \
                 write for another {more} ms"
            )
        })
    })
}
