//! Simulates two sites that swap roles and back, hand over permanently, or both write by mistake.
//!
//! In a role swap the operator removes the `standby_cluster` section and the other site follows
//! this one, until the roles are reversed again. Every command is issued only once, because a late
//! duplicate would contradict the next command. With a peer, the operator uses the commands
//! of [`handover`] instead.
use super::handover;
use super::operator::{remove_section, write_section};
use crate::engine::context::NO_NODE;
use crate::engine::event::Event;
use crate::engine::world::{REMOTE_WRITE_MS, World, newest};
use crate::fault::Fault;
use crate::model::host::Host;
use crate::model::remote_site::{FOREVER, REMOTE, RemoteSite, RoleSwap};
use crate::postgres::archiver;
use surus_pure::cluster::Millis;
use surus_pure::cluster::standby_cluster::hold;
use surus_pure::cluster::state::PromotionOrder;
use surus_pure::cluster::state::command::Command;
use surus_pure::flow::node::State;

/// The time after the end of the faults during which an earlier edit may still arrive, in ms.
const LATE_EDIT_MS: Millis = 40_000;
/// The time after the end of the faults within which diverged members must be repaired, in ms.
const REPAIR_MS_MAX: Millis = 100_000;
/// The time after which a refused promotion must no longer take effect, in ms. The members save
/// the hold in their next round, which begins within a second.
const REFUSAL_MS: Millis = 1_500;

/// Lets the other site's clients write and advances any role swap.
pub fn remote_writes(world: &mut World) {
    let (id, site) = (world.ctx.next_serial(), world.ctx.environment.other_site);
    if !site.is_some_and(|site| site.is_leader_down(world.ctx.now)) {
        world.remote.write(id);
    }
    match world.ctx.plan.has_peer() {
        true => handover::proceed(world),
        false => continue_role_swap(world),
    }
    refusal_ms(world);
    repeat_held_promotion(world);
    end_split_brain(world);
    archive_remote(world);
    world.ctx.after(REMOTE_WRITE_MS, Event::RemoteWrites);
}

/// Repeats a held promotion once the operator has stopped the writes of the other site.
fn repeat_held_promotion(world: &mut World) {
    let is_wanted = !world.remote.writable && world.remote.change != RoleSwap::Returning;
    if is_wanted && is_held(&world.hosts) {
        handover::send(world, Command::PromoteCluster { order: PromotionOrder::default() });
    }
}

/// Returns true if the most current member shows the operator that the promotion is held.
fn is_held(hosts: &[Host]) -> bool {
    newest(hosts).is_some_and(|core| {
        let mut reports = core.received_facts().values();
        reports.any(|report| hold::is_held(core.cluster(), Some(&report.facts)))
    })
}

/// Begins an outage of the other site. In a run that removes `standby_cluster` by mistake, the
/// outage requires a refused promotion, because any other request correctly succeeds in an outage.
pub(super) fn remote_fails(world: &mut World) {
    let mut faults = world.ctx.plan.faults.iter();
    let slips = faults.any(|(_, fault)| matches!(fault, Fault::SectionSlips { .. }));
    if !slips || refusal_ms(world) >= REFUSAL_MS {
        world.remote.up = false;
    }
}

/// Returns how long a working arbiter has known that the other site has accepted writes since the
/// request for a promotion.
fn refusal_ms(world: &mut World) -> Millis {
    let works = |at: &usize| !world.hosts[*at].frozen && !world.network.is_suspended(*at);
    let arbiter = world.arbiter().filter(works).and_then(|at| world.hosts[at].daemon.as_ref());
    let is_refused = arbiter.is_some_and(|daemon| {
        let (core, cluster) = (&daemon.core, daemon.core.cluster());
        let is_current = cluster.applied == world.checks.applied;
        let polls = core.received_facts().values().filter_map(|it| it.facts.remote.as_deref());
        let mut polls = polls.filter(|poll| poll.config_version == cluster.config_version);
        let finds_primary = polls.any(|poll| cluster.has_other_primary(poll));
        core.dynamic().leaves_standby && is_current && finds_primary
    });
    world.checks.duration_of("the promotion is refused", is_refused, world.ctx.now)
}

/// Lets the other site archive the WAL that it has written as the primary.
fn archive_remote(world: &mut World) {
    let (remote, ctx) = (&world.remote, &mut world.ctx);
    let storage = ctx.environment.archive.unwrap_or_default();
    let has_own_wal = matches!(remote.change, RoleSwap::None | RoleSwap::Leaving(_));
    let can_archive = remote.is_available() && storage.is_available(ctx.now);
    if ctx.plan.reads_remote_archive() && has_own_wal && can_archive {
        archiver::archive_remote(remote, (storage.lag_ms / REMOTE_WRITE_MS) as usize, ctx);
    }
}

/// Ends an outage of the other site. After every second outage, the site has failed over and lost
/// up to 40 of its last records. A story with an expectation left must contain that failover.
pub(super) fn remote_returns(world: &mut World) {
    let (remote, ctx) = (&mut world.remote, &world.ctx);
    let fails_over =
        !remote.up && !ctx.healed && !ctx.has_expectations() && ctx.now.is_multiple_of(2);
    (remote.up, remote.replaced) = (true, false);
    if fails_over {
        fail_over_remote(world, (world.ctx.now / 2 % 41) as usize);
    }
}

/// Lets the other site lose its last `lost` records, which this site may have received. It loses no
/// archived record of a site that follows only the archive, because only an operator could repair
/// that site.
pub(super) fn fail_over_remote(world: &mut World, lost: usize) {
    let remote = &mut world.remote;
    let is_standby = world.ctx.environment.other_site.is_some_and(|site| site.is_standby_cluster);
    let has_primary =
        remote.writable && remote.change == RoleSwap::None && !remote.by_mistake && !is_standby;
    if !world.ctx.plan.standby || !has_primary {
        return;
    }
    let timeline = remote.wal.timeline();
    let mut kept = remote.wal.len().saturating_sub(lost).max(remote.wal.start_of(timeline) + 1);
    if world.ctx.plan.follows_only_archive() {
        kept = kept.max(world.ctx.archives.remote_wal.len());
    }
    remote.wal.truncate(kept);
    promote_remote(world, timeline + 1, &format!("after {kept} records, in a failover"));
    world.client.protect_nothing();
}

/// Ends the writes of the other site permanently, and promotes this cluster. A reachable peer hands
/// over with a token.
pub(super) fn promote_cluster(world: &mut World) {
    if !world.checks.only_follows() {
        return world.ctx.log(NO_NODE, "there is no standby cluster to promote");
    }
    if world.ctx.plan.has_peer() {
        if world.remote.is_available() {
            return handover::begin(world, FOREVER);
        }
        (world.remote.change, world.remote.handover.record) = (RoleSwap::Away(FOREVER), None);
    }
    world.remote.writable = false;
    handover::send(world, Command::PromoteCluster { order: PromotionOrder::default() });
}

/// Starts a role swap in which this site is the primary for `ms`.
pub fn swap_roles(world: &mut World, ms: Millis) {
    let remote = &mut world.remote;
    if world.ctx.healed || remote.change != RoleSwap::None || !remote.writable {
        return;
    }
    if world.ctx.plan.has_peer() {
        return handover::begin(world, world.ctx.now + ms);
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

/// Once the story has ended, stops writes at the other site permanently and removes
/// `standby_cluster`. The removal repeats until the cluster has applied it, and again if an earlier
/// edit arrives late from a stuck disk.
pub fn hand_over(world: &mut World) {
    if !world.ctx.plan.standby {
        return;
    }
    if world.ctx.plan.has_peer() {
        return remote_returns(world);
    }
    if world.ctx.has_expectations() {
        (world.remote.up, world.remote.replaced) = (true, false);
        return world.ctx.after(world.ctx.plan.expects_until - world.ctx.now, Event::HandOver);
    }
    if awaits_repair(world) || awaits_source(world) {
        return world.ctx.after(1000, Event::HandOver);
    }
    let wal = std::mem::take(&mut world.remote.wal);
    let handover = world.remote.handover;
    world.remote = RemoteSite { wal, handover, writable: false, ..RemoteSite::default() };
    let follows = world.hosts.iter().filter_map(|host| host.daemon.as_ref()).any(|daemon| {
        let config = daemon.core.cluster().config.as_ref();
        config.is_none_or(|config| config["standby_cluster"].is_object())
    });
    // Each request before the cluster exists would add a rejected entry to the Raft log.
    let exists = world.checks.state.as_ref().is_some_and(|it| it.system_identifier().is_some());
    if follows && exists {
        world.ctx.log(NO_NODE, "the story has ended, so the operator promotes the standby cluster");
        remove_section(world);
    }
    if follows || world.ctx.now < world.ctx.story_ends_at() + LATE_EDIT_MS {
        world.ctx.after(1000, Event::HandOver);
    }
}

/// Checks P7: once faults have ended, every member of a standby cluster returns to the history of
/// the other site. Returns true while that may still happen.
fn awaits_repair(world: &mut World) -> bool {
    let follows = newest(&world.hosts).is_some_and(|core| {
        let is_promoting = core.dynamic().leaves_standby && !is_held(&world.hosts);
        core.cluster().standby.is_some() && !is_promoting
    });
    if !follows || !world.remote.writable {
        return false;
    }
    (world.remote.up, world.remote.replaced) = (true, false);
    let has_diverged = |host: &&Host| {
        host.postgres.cluster().is_some_and(|it| !it.wal.is_prefix_of(&world.remote.wal))
    };
    let Some(host) = world.hosts.iter().find(has_diverged) else { return false };
    if world.ctx.now > world.ctx.story_ends_at().max(world.ctx.long_steps.busy_at) + REPAIR_MS_MAX {
        world.checks.violate("P7", format!("{} is not on the other site's history", host.name));
    }
    true
}

/// Checks P11 before the promotion. A cluster that follows only the archive replays all WAL of the
/// other site once that has stopped writing. One that lists several hosts streams through its slot
/// on their leader. Returns true while that may still happen.
fn awaits_source(world: &mut World) -> bool {
    let is_promoted = world.checks.identity.is_some() && !world.checks.has_standby_section();
    if world.ctx.plan.can_swap_roles() || is_promoted {
        return false;
    }
    (world.remote.up, world.remote.replaced) = (true, false);
    let (follows, source) = if world.ctx.plan.follows_only_archive() {
        world.remote.writable = false;
        let leader = world.holder().and_then(|at| world.hosts[at].postgres.cluster());
        (leader.is_some_and(|cluster| cluster.wal == world.remote.wal), "the archive")
    } else {
        (world.ctx.remote_hosts.followed_at > world.ctx.story_ends_at(), "the other site's leader")
    };
    let deadline = world.ctx.story_ends_at().max(world.ctx.long_steps.busy_at) + REPAIR_MS_MAX;
    if !follows && world.ctx.now > deadline {
        world.checks.violate("P11", format!("the standby leader does not follow {source}"));
    }
    !follows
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
    let wal = &mut world.remote.wal;
    let mut timeline = wal.timeline() + 1;
    // A site that was cut off begins the same timeline as this site, at the same LSN.
    let ours = world.hosts.iter().filter(|host| host.postgres.accepts_writes());
    let ours = ours.filter_map(|host| host.postgres.cluster()).map(|it| it.wal.timeline()).max();
    if ours == Some(wal.timeline()) && world.ctx.now.is_multiple_of(2) {
        timeline = wal.timeline();
        wal.truncate(wal.start_of(timeline));
    }
    promote_remote(world, timeline, &format!("by mistake, to timeline {timeline}"));
    world.remote.by_mistake = true;
    world.checks.mistakes += 1;
    world.client.protect_nothing();
    if !world.ctx.plan.has_peer() {
        write_section(world);
    }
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
