//! Operates two sites as the manual describes: with `demote-cluster`, a handover token and
//! `promote-cluster`. If this site loses its primary and its majority in a power failure, the
//! operator promotes the other site.
//!
//! A handover continues after the faults have ended. After the story, a last one makes this site
//! the primary.
use serde_json::json;

use crate::check::liveness::second_site;
use crate::check::steady_state::SETTLES_MS;
use crate::driver::consensus::propose;
use crate::engine::context::NO_NODE;
use crate::engine::world::World;
use crate::model::host::Host;
use crate::model::remote_site::{FOREVER, RoleSwap};
use crate::postgres::replication::transfer_ms;
use crate::postgres::wal::{Wal, lsn_of};
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::RemoteFacts;
use surus_pure::cluster::standby_cluster::choice::best;
use surus_pure::cluster::standby_cluster::handover::Token;
use surus_pure::cluster::state::command::Command;
use surus_pure::cluster::state::{ClusterState, PromotionOrder};
use surus_pure::problem::Problem;

/// The interval at which the operator repeats a command that has had no effect, in ms.
const REPEAT_MS: Millis = 1_000;
/// The time from the return of a lost site until the operator demotes it, in ms.
const NOTICES_MS: Millis = 20_000;
/// The time from the loss of the majority until the operator gives up the remaining hosts, in ms.
const GIVES_UP_MS: Millis = 1_000;
/// In one of this many runs, the standby cluster settles before the last handover.
const SETTLES_ONE_IN: u64 = 4;

/// Demotes the other site, unless its check refuses. This site is to be the primary `until` then.
pub(super) fn begin(world: &mut World, until: Millis) {
    // After a split brain, `demote-cluster` returns only when this site streams.
    let is_repaired = world.checks.mistakes == 0 || second_site::follows(world);
    if !world.checks.only_follows() || !world.remote.is_available() || !is_repaired {
        return;
    }
    if let Err(problem) = check_successor(world) {
        return world.ctx.log(NO_NODE, &format!("the other site refuses its demotion: {problem}"));
    }
    // A failover of the other site or a split brain may have discarded commits.
    world.client.commits.retain(|commit| commit.is_in(&world.remote.wal));
    // The last record represents the shutdown checkpoint.
    world.remote.write(world.ctx.next_serial());
    world.remote.writable = false;
    let received = world.hosts.iter().filter_map(|host| Some(host.postgres.cluster()?.wal.len()));
    let lag = received.min().map_or(0, |len| world.remote.wal.len().saturating_sub(len));
    world.remote.handover.caught_up_at = world.ctx.now + transfer_ms(&world.ctx, lag);
    enter(world, RoleSwap::Leaving(until), "the other site is demoted");
}

/// Runs the check of `demote-cluster` as the other site, which has the same configuration.
fn check_successor(world: &World) -> Result<String, Problem> {
    let (ours, (_, poll)) =
        world.checks.state.as_ref().zip(choose(world)).ok_or("no host responds")?;
    let (config, initialize) = (ours.config.clone(), ours.initialize.clone());
    let mut theirs = ClusterState { config, initialize, ..ClusterState::default() };
    let wal = &world.remote.wal;
    theirs.timelines.record(wal.timeline(), &wal.history());
    theirs.check_successor(&poll, (wal.timeline(), wal.lsn()))
}

/// Lets the other site stream, and performs the operator's next step if it is due.
pub(super) fn proceed(world: &mut World) {
    stream(world);
    if second_site::is_pending(world) {
        world.remote.handover.busy_at = world.ctx.now;
    }
    if world.checks.is_standby_cluster() {
        world.remote.handover.standby_epoch = world.checks.epoch;
    }
    let is_lost = is_site_lost(world);
    match world.remote.change {
        RoleSwap::None => follow_other_site(world),
        RoleSwap::Leaving(until) => promote_this_site(world, until),
        RoleSwap::Away(FOREVER) if world.ctx.has_expectations() => {}
        RoleSwap::Away(_) if is_lost => {
            take_over(world, "the other site is promoted, because this site is lost");
            // A named peer is promoted by force, so that only `peer_cluster` protects this site.
            world.remote.handover.record.take_if(|_| world.ctx.plan.names_peer());
        }
        RoleSwap::Away(until)
            if world.ctx.now >= until && world.remote.handover.stream.is_some() =>
        {
            enter(world, RoleSwap::Returning, "the operator demotes this site");
        }
        RoleSwap::Away(_) => {}
        RoleSwap::Returning => hand_back(world),
    }
}

/// Promotes the other site without a handover. A site that has not learned it returns as a primary.
fn take_over(world: &mut World, text: &str) {
    world.remote.handover.takeover = Some(world.checks.epoch);
    world.remote.handover.has_later_failover = false;
    world.remote.by_mistake |= !world.ctx.plan.names_peer() && !second_site::is_learned(world);
    promote_other_site(world, text);
}

/// Cuts the link for `ms`, and promotes the other site although this site is the primary. Returns
/// false if that is not the current stage.
pub(super) fn take_over_without_link(world: &mut World, ms: Millis) -> bool {
    let is_away = matches!(world.remote.change, RoleSwap::Away(until) if until != FOREVER);
    if !world.ctx.plan.has_peer() || !is_away || !world.remote.is_available() {
        return false;
    }
    (world.remote.up, world.remote.by_mistake) = (false, true);
    world.remote.handover.next_command_at = world.ctx.now + ms + NOTICES_MS;
    world.checks.mistakes += 1;
    world.client.protect_nothing();
    take_over(world, "the other site is promoted, because it cannot reach this site");
    true
}

/// Returns true if all hosts are without power, or if the others have no primary and no majority.
fn is_site_lost(world: &mut World) -> bool {
    let is_stranded = |host: &Host| {
        let Some(daemon) = &host.daemon else { return !host.postgres.runs_as_primary() };
        let voters = daemon.core.group().map(|group| group.voters()).unwrap_or_default();
        let is_down = |it: &&Host| !it.powered && voters.contains(&it.raft_id);
        let lacks_majority = 2 * world.hosts.iter().filter(is_down).count() >= voters.len();
        let may_start_primary = daemon.core.live_lease(host.local(&world.ctx)).is_some();
        lacks_majority && !may_start_primary && !host.postgres.runs_as_primary()
    };
    let powered = world.hosts.iter().filter(|host| host.powered).count();
    let is_down = powered < world.hosts.len() && world.hosts.iter().all(is_stranded);
    let down_ms = world.checks.duration_of("the site has no majority", is_down, world.ctx.now);
    powered == 0 || down_ms >= GIVES_UP_MS
}

fn enter(world: &mut World, stage: RoleSwap, text: &str) {
    world.ctx.log(NO_NODE, text);
    (world.remote.change, world.remote.handover.stage_began_at) = (stage, world.ctx.now);
}

/// Demotes a site that was superseded, and begins the last handover once all members follow.
fn follow_other_site(world: &mut World) {
    let now = world.ctx.now;
    if world.checks.only_follows() {
        world.remote.handover.takeover = None;
    } else if world.remote.handover.takeover.is_some() {
        world.client.protect_nothing();
        if world.hosts.iter().any(|host| !host.powered) {
            world.remote.handover.next_command_at = now + NOTICES_MS;
        }
    }
    if world.remote.by_mistake || world.remote.handover.takeover.is_some() {
        demote_this_site(world);
    }
    let follows = world.ctx.story_has_ended() && second_site::follows(world);
    let settles = world.ctx.plan.seed.is_multiple_of(SETTLES_ONE_IN);
    let wait_ms = if settles { 3 * SETTLES_MS / 2 } else { 0 };
    if world.checks.duration_of("all members follow the other site", follows, now) > wait_ms {
        begin(world, FOREVER);
    }
}

fn promote_this_site(world: &mut World, until: Millis) {
    if world.checks.has_standby_section() {
        let wal = &world.remote.wal;
        let token = Token {
            system_identifier: world.remote.system_identifier.to_string(),
            timeline: wal.timeline(),
            lsn: lsn_of(wal.len().saturating_sub(1)),
        };
        let order = PromotionOrder { token: Some(token), even_if_remote_writes: false };
        send(world, Command::PromoteCluster { order });
    } else if let Some(primary) = world.hosts.iter().find(|host| world.may_commit(host)) {
        let finding = second_site::this_site_lacks_commits(world, primary);
        world.checks.record("P11", finding.or_else(|| second_site::unrecorded_takeover(world)));
        enter(world, RoleSwap::Away(until), "this site has taken over");
    }
}

fn demote_this_site(world: &mut World) {
    if !world.checks.has_standby_section() {
        let patch = json!({"standby_cluster": world.ctx.plan.section()});
        send(world, Command::PatchConfig { patch });
    }
}

/// Promotes the other site once it has reached this site's token.
fn hand_back(world: &mut World) {
    demote_this_site(world);
    let token = world.checks.state.as_ref().and_then(|state| state.handover.as_ref());
    let Some(token) = token.filter(|_| world.remote.is_available()) else { return };
    let has_all = |wal: &Wal| wal.timeline() == token.timeline && wal.lsn() >= token.lsn;
    let mut copies = world.hosts.iter().filter_map(|host| host.postgres.cluster());
    let has_lost_data = world.checks.disks_lost > 0 || !world.checks.reinitialized.is_empty();
    if has_all(&world.remote.wal) {
        let finding = second_site::other_site_lacks_commits(world);
        world.checks.record("P11", finding);
        promote_other_site(world, "the other site is promoted with the token");
    } else if has_lost_data && !copies.any(|copy| has_all(&copy.wal)) {
        world.client.protect_nothing();
        promote_other_site(world, "the other site is promoted without the lost end of the WAL");
    }
}

fn promote_other_site(world: &mut World, text: &str) {
    let (timeline, serial) = (world.remote.wal.timeline() + 1, world.ctx.next_serial());
    world.remote.promote(timeline, serial);
    world.remote.handover.record = Some((serial, timeline));
    enter(world, RoleSwap::None, text);
}

/// Sends a command to the arbiter. A forwarded duplicate could arrive after the next command.
pub(super) fn send(world: &mut World, command: Command) {
    let is_due = world.ctx.now >= world.remote.handover.next_command_at;
    let Some(at) = world.arbiter().filter(|_| is_due) else { return };
    if !world.hosts[at].frozen && !world.network.is_suspended(at) {
        world.remote.handover.next_command_at = world.ctx.now + REPEAT_MS;
        propose(world, at, command);
    }
}

/// Returns the host that the other site chooses by the daemon's rule, and the result of its poll.
fn choose(world: &World) -> Option<(&Host, RemoteFacts)> {
    let answer = |host: &Host| {
        let responds = host.postgres.responds() && !world.network.is_suspended(host.at);
        let copy =
            host.postgres.cluster().filter(|_| responds && world.is_of_this_cluster(host))?;
        Some(RemoteFacts {
            answered_by: Some(host.name.clone()),
            system_identifier: copy.system_identifier.to_string(),
            timeline: copy.wal.timeline(),
            position: lsn_of(host.postgres.flushed()),
            accepts_writes: Some(host.postgres.runs_as_primary()),
            ..RemoteFacts::default()
        })
    };
    let answers: Vec<RemoteFacts> = world.hosts.iter().filter_map(answer).collect();
    let chosen = best(&answers, None)?;
    let host = world.hosts.iter().find(|host| chosen.answered_by.as_ref() == Some(&host.name))?;
    Some((host, chosen.clone()))
}

/// Lets the demoted other site stream from this site. It receives nothing during a shutdown, so it
/// usually needs the end of the WAL from a standby.
fn stream(world: &mut World) {
    let follows = matches!(world.remote.change, RoleSwap::Away(_) | RoleSwap::Returning);
    let is_able = follows && world.remote.is_available() && world.network.streams(world.ctx.now);
    let source = is_able.then(|| choose(world)).flatten().map(|(host, _)| host.at);
    world.remote.handover.stream = source.and_then(|at| {
        let postgres = &world.hosts[at].postgres;
        let mut wal = postgres.cluster()?.wal.clone();
        wal.truncate(postgres.flushed());
        world.remote.follow(&wal);
        world.remote.wal.is_prefix_of(&wal).then(|| (at, world.remote.wal.lsn()))
    });
}
