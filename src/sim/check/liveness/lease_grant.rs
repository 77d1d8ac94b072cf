//! Checks P7: a free lease is granted once a member is eligible. No client can write until then.
//!
//! The arbiter's own logic selects the member, using the facts of all members that it can reach.
use crate::check::connected_peers;
use crate::driver::facts;
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::cluster::consistency::add_to_report;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::state::ClusterState;
use surus_pure::consensus::Consensus;

/// The longest time in ms that an arbiter may take to find an available leader. If a member does
/// not respond, the arbiter retries several times with increasing delays.
const GRANT_MS_MAX: Millis = 30_000;

/// Reports a lease that has been free for too long while a member was eligible throughout.
pub fn grant_is_overdue(world: &mut World) -> Option<String> {
    let (now, next) = (world.ctx.now, next_leader(world));
    let duration = world.checks.duration_of("free lease", next.is_some(), now);
    let name = next.filter(|_| duration.saturating_sub(announced_wait_ms(world)) > GRANT_MS_MAX)?;
    Some(format!(
        "{name} is eligible but has not been granted the lease, which has been free for {duration} ms"
    ))
}

/// Returns the longest wait for a member with more WAL, if a decision of this election announced
/// one. The wait continues through decisions in which the candidate responds too late.
fn announced_wait_ms(world: &World) -> Millis {
    let Some(state) = &world.checks.state else { return 0 };
    let election = state.decisions.iter().rev().take_while(|decision| decision.winner.is_none());
    let waits = election.flat_map(|it| &it.verdicts).any(|it| it.outcome == "eligible");
    if waits { state.dynamic().primary_start_timeout_ms } else { 0 }
}

/// Returns the member that the arbiter would choose from all reachable members' current facts.
fn next_leader(world: &World) -> Option<String> {
    let state = world.checks.state.as_ref().filter(|state| is_checked(world, state))?;
    let (core, reachable) = working_arbiter(world)?;
    if core.cluster().applied < state.applied {
        return None;
    }
    let facts_of = |host: &&Host| {
        let mut facts = facts::of(host, facts::sql(host, &world.ctx), &world.remote, &world.ctx);
        host.daemon.iter().for_each(|it| add_to_report(&it.contradictions, state, &mut facts));
        facts
    };
    let facts: Vec<Facts> = reachable.iter().map(facts_of).collect();
    let id = core.next_leader(|id| facts.iter().find(|facts| facts.raft_id == id))?;
    core.cluster().name_of(id).map(str::to_owned)
}

/// Returns the arbiter and the hosts that it reaches, if they can commit a Raft log entry.
pub(super) fn working_arbiter(world: &World) -> Option<(&Consensus, Vec<&Host>)> {
    let arbiters = world.hosts.iter().filter(|host| term(host).is_some());
    let arbiter = arbiters.max_by_key(|host| term(host))?;
    let core = &arbiter.daemon.as_ref()?.core;
    let reachable = connected_peers::of(world, arbiter);
    connected_peers::can_commit(&reachable, core.group()?.voters()).then_some((core, reachable))
}

/// Returns the term in which this node is the arbiter, or `None` if it is not the arbiter.
fn term(host: &Host) -> Option<u64> {
    let group = host.daemon.as_ref()?.core.group()?;
    group.is_leader().then(|| group.term())
}

/// Returns false if the lease waits for an operator or another site, or if messages are dropped.
fn is_checked(world: &World, state: &ClusterState) -> bool {
    let is_free = state.lease.is_none() && state.system_identifier().is_some();
    let is_lossy = !world.ctx.healed && world.ctx.plan.link_profile.lost > 0;
    let is_superseded = state.standby.is_none() && world.other_site_writes();
    is_free && !is_lossy && !state.is_paused() && !is_superseded
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::quiet_cluster;

    #[test]
    fn ungranted_free_lease_is_reported() {
        let (mut world, _) = quiet_cluster();
        assert_eq!(next_leader(&world), None, "the lease is not free");
        world.checks.state.iter_mut().for_each(|state| state.lease = None);
        assert_eq!(grant_is_overdue(&mut world), None, "the lease has only just become free");
        world.ctx.now += GRANT_MS_MAX + 1;
        assert!(grant_is_overdue(&mut world).is_some());
    }
}
