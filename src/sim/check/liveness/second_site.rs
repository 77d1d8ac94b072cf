//! Checks P11 for two sites that are operated as the manual describes. Every member of a standby
//! cluster follows the other site, and a planned handover ends with every commit. The other site's
//! slot exists for as long as that site needs it. `single_writer` detects two writable sites.
//!
//! The other site is a single WAL that can be unreachable, fail over, or follow this site. Without
//! a peer, the simulated operator only edits `standby_cluster`. With a peer, the operator
//! hands over with a token, and promotes the other site if this site loses its primary and its
//! majority in a power failure. One host may survive, and a failover may be in progress. The other
//! site then uses the permanent slot `other_site`. A returning site that reaches its peer must
//! start no primary, unless the operator has requested a failover after the takeover (P1). If
//! `standby_cluster` is removed by mistake, the other site fails after the promotion was refused,
//! and the request must not take effect.
//!
//! A plan has a peer if it sets `peer_cluster` or declares that slot. A takeover must also stop a
//! running primary once the sites reach each other, and nothing else may stop this site.
//!
//! Of 20 standby clusters, four also read the other site's archive, three follow only that archive,
//! and three list three hosts. The leader of the listed hosts is down for a while, may itself be a
//! standby, and may have the slot in use by another client. After the faults, the standby leader
//! must have all archived WAL, or stream through its slot on that leader. Clusters without a host
//! or with several hosts do not hand over.
use super::recovery::{RECOVERY_MS_MAX, streams};
use crate::engine::world::World;
use crate::model::host::Host;
use crate::model::remote_site::{FOREVER, OTHER_SITE, REMOTE, RoleSwap};
use crate::plan::PEER_SLOT;
use crate::postgres::slots::Slot;
use crate::postgres::{archive_recovery, blocking};
use surus_pure::flow::node::State;

/// Returns true until the last handover of the run has ended.
pub(crate) fn is_pending(world: &World) -> bool {
    world.ctx.plan.has_peer() && world.remote.change != RoleSwap::Away(FOREVER)
}

/// Returns true for a standby cluster in which every member receives the other site's WAL.
pub(crate) fn follows(world: &World) -> bool {
    let leader = || world.hosts[world.holder()?].postgres.server.as_ref()?.upstream;
    world.checks.only_follows() && leader() == Some(REMOTE) && straggler(world).is_none()
}

fn straggler(world: &World) -> Option<&Host> {
    world.hosts.iter().filter(|host| !host.member.witness).find(|host| {
        let copy = host.postgres.cluster().filter(|_| streams(host, world.ctx.now));
        copy.is_none_or(|copy| !copy.wal.is_prefix_of(&world.remote.wal))
    })
}

/// Returns the lease holder of a standby cluster, if it serves as the standby leader.
pub(crate) fn standby_leader(world: &World) -> Option<usize> {
    let host = &world.hosts[world.holder()?];
    let runs_as_standby = host.postgres.responds() && !host.postgres.runs_as_primary();
    (runs_as_standby && host.state() == Some(State::StandbyLeading)).then_some(host.at)
}

/// Returns why a standby cluster is unhealthy, or `None` if its leader receives the other site's
/// WAL and all replicas stream.
pub(crate) fn missing(world: &World) -> Option<String> {
    let Some(leader) = standby_leader(world).map(|at| &world.hosts[at]) else {
        return Some("there is no standby leader".into());
    };
    let is_served = |host: &Host| {
        if host.at == leader.at && world.ctx.plan.follows_only_archive() {
            archive_recovery::readable(host, &world.ctx).is_some() && !blocking::is_blocked(host)
        } else {
            streams(host, world.ctx.now)
        }
    };
    let is_behind = |host: &&Host| {
        let copy = host.postgres.cluster();
        !is_served(host) || copy.is_none_or(|copy| !copy.wal.is_prefix_of(&world.remote.wal))
    };
    let host = world.hosts.iter().filter(|host| !host.member.witness).find(is_behind)?;
    Some(format!("{} does not receive the WAL of the other site", host.name))
}

/// Reports a stage of a role swap that does not end although all faults have ended.
pub(crate) fn overdue(world: &World) -> Option<String> {
    let ctx = &world.ctx;
    // Each attempt to resume counts as a fault, and the operator repeats it until the pause ends.
    let is_paused = world.checks.state.as_ref().is_some_and(|state| state.is_paused());
    let faulted_at = if is_paused { ctx.story_ends_at() } else { ctx.faulted_at };
    let since = faulted_at.max(ctx.long_steps.busy_at).max(world.remote.handover.stage_began_at);
    let since = since.max(ctx.plan.expects_until);
    if !ctx.healed || ctx.now < since + RECOVERY_MS_MAX || !is_pending(world) {
        return None;
    }
    let what = match world.remote.change {
        RoleSwap::None => {
            let name = straggler(world).map_or("the cluster", |host| &host.name);
            format!("{name} does not follow the other site")
        }
        RoleSwap::Leaving(_) if ctx.now < world.remote.handover.caught_up_at + RECOVERY_MS_MAX => {
            return None;
        }
        RoleSwap::Leaving(_) => "the handover to this site has not ended".into(),
        RoleSwap::Away(until) if ctx.now < until + RECOVERY_MS_MAX => return None,
        RoleSwap::Away(_) => "the other site cannot follow this site".into(),
        RoleSwap::Returning => "the handover to the other site has not ended".into(),
    };
    Some(format!("{RECOVERY_MS_MAX} ms after the last fault, {what}"))
}

/// Returns true if the Raft log contains the other site.
pub(crate) fn is_learned(world: &World) -> bool {
    world.checks.state.as_ref().is_some_and(|state| !state.known_peers().is_empty())
}

/// Reports a promotion of this site that would not stop the other site.
pub(crate) fn unrecorded_takeover(world: &World) -> Option<String> {
    let promotion = world.checks.state.as_ref()?.promotion()?;
    let is_recorded = promotion.takes_over_from.contains(&OTHER_SITE);
    (!is_recorded).then(|| "the promotion does not take over from the other site".into())
}

/// Reports a stop of this site without a takeover, and a primary that outlasts a takeover.
pub(crate) fn wrong_response_to_takeover(world: &mut World) -> Option<String> {
    let (state, handover) = (world.checks.state.as_ref()?, &world.remote.handover);
    if state.takeover().is_some() && matches!(world.remote.change, RoleSwap::Away(_)) {
        return Some("this site is stopped, although the other site has not taken over".into());
    }
    let must_stop =
        handover.takeover.and(handover.record).is_some() && !handover.has_later_failover;
    let can_stop = state.standby.is_none() && !state.is_paused() && is_learned(world);
    let is_due = must_stop && can_stop && world.ctx.healed && world.remote.is_available();
    let writes = is_due && world.hosts.iter().any(|host| world.may_commit(host));
    let ms = world.checks.duration_of("a primary outlasts a takeover", writes, world.ctx.now);
    (ms > world.ctx.plan.ttl_ms + 4 * world.ctx.plan.step_ms_max() + 3_000)
        .then(|| format!("this site accepts writes {ms} ms after it could find the takeover"))
}

/// Checks the first primary after a handover to this site.
pub(crate) fn this_site_lacks_commits(world: &World, primary: &Host) -> Option<String> {
    let (checks, theirs) = (&world.checks, &world.remote.wal);
    let promoted_in = world.remote.handover.standby_epoch;
    let is_forced = checks.failovers.iter().any(|(after, _)| *after >= promoted_in);
    // The last record is the shutdown checkpoint.
    let missing = theirs.len().saturating_sub(1 + theirs.common(&primary.postgres.cluster()?.wal));
    (missing > 0 && !is_forced).then(|| {
        format!("{} takes over without the last {missing} commits of the other site", primary.name)
    })
}

/// Checks that the other site has every acknowledged commit when it has reached the token.
pub(crate) fn other_site_lacks_commits(world: &World) -> Option<String> {
    let lost = world.client.commits.iter().find(|commit| !commit.is_in(&world.remote.wal))?;
    Some(format!("the other site has reached the handover token, but lacks {lost}"))
}

fn slot_of(host: &Host) -> Option<&Slot> {
    host.postgres.cluster()?.slots.all.get(PEER_SLOT)
}

/// Returns true if the slot of a possible leader retains WAL that the other site needs in order to
/// take over.
pub(crate) fn retains_wal(world: &World, at: usize) -> bool {
    let (host, theirs) = (&world.hosts[at], &world.remote.wal);
    let has_more = host.postgres.cluster().is_some_and(|ours| ours.wal.len() > theirs.len());
    let is_needed = world.remote.change == RoleSwap::Returning && !host.member.tags.nofailover();
    is_needed && has_more && slot_of(host).is_some_and(|slot| slot.restart_lsn <= theirs.lsn())
}

/// Checks a node after a round of slot maintenance that began while [`retains_wal`] was true.
pub(crate) fn dropped_slot(world: &World, at: usize) -> Option<String> {
    let host = &world.hosts[at];
    slot_of(host)
        .is_none()
        .then(|| format!("{} drops the slot that the other site still needs", host.name))
}

/// Reports a slot that retains WAL for a site that has long been the primary.
pub(crate) fn leftover_slot(world: &World) -> Option<String> {
    let is_due = world.checks.is_standby_cluster() && world.checks.calm.is_settled(world.ctx.now);
    let host = world.hosts.iter().find(|host| is_due && slot_of(host).is_some())?;
    Some(format!("{} keeps the slot of the other site, which has taken over", host.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::safety::unique_timeline;
    use crate::plan::{Plan, standby_section};
    use crate::testing::{run, run_until};

    /// Returns a standby cluster that settles at about 30 s, and is promoted at about 40 s.
    fn paired_sites(until: u64) -> (World, usize) {
        let mut plan = Plan { heal_at: 10_000, ..Plan::quiet(4, 3) };
        plan.config["standby_cluster"] = standby_section();
        plan.read_config();
        plan.add_peer();
        run(plan, until)
    }

    #[test]
    fn cluster_is_checked_before_and_after_its_promotion() {
        let (mut world, leader) = paired_sites(37_000);
        assert!(follows(&world) && world.checks.calm.is_settled(world.ctx.now));
        run_until(&mut world, 65_000);
        assert!(world.is_healthy() && world.checks.calm.is_settled(world.ctx.now));
        unique_timeline::begins(&mut world, leader, 2);
        assert!(world.checks.end_event().is_err());
    }

    #[test]
    fn member_that_does_not_follow_is_reported() {
        let (mut world, _) = paired_sites(12_000);
        assert_eq!(overdue(&world), None);
        world.ctx.now += RECOVERY_MS_MAX;
        assert!(overdue(&world).is_some_and(|what| what.contains("n0 does not follow")));
    }
}
