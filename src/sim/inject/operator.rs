//! The simulated operator, who sends requests and makes the decisions that Surus must not make.
use serde_json::{Value, json};

use super::hosts::may_lose_state;
use super::resume::must_lead_first;
use crate::driver::consensus::propose;
use crate::driver::situation::wall_clock;
use crate::driver::supervision;
use crate::engine::context::Context;
use crate::engine::event::{Event, HostEvent};
use crate::engine::world::{World, newest};
use crate::fault::{Fault, Tag};
use crate::model::host::Host;
use crate::plan::config_changes::Settings;
use crate::postgres::ManualPromotion;
use surus_pure::cluster::state::command::Command;
use surus_pure::cluster::state::{FailoverRequest, PromotionOrder};
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::flow::node::State;
use surus_pure::node::situation::Requests;

/// The time from the end of the faults until the operator checks the cluster, in ms.
const CHECKS_AFTER_MS: Millis = 20_000;
/// The interval at which the operator checks whether the cluster has resumed, in ms.
const RESUME_RETRY_MS: Millis = 3_000;

// ---- requests to one node

pub fn request(world: &mut World, node: usize, change: impl FnOnce(&mut Requests)) {
    if let Some(daemon) = &mut world.hosts[node].daemon {
        change(&mut daemon.requests);
        world.hosts[node].notify_soon(&mut world.ctx);
    }
}

/// Stops a daemon and restarts it `ms` later.
pub fn stop(world: &mut World, node: usize, ms: Millis) {
    if world.hosts[node].is_away || world.hosts[node].daemon.is_none() {
        return;
    }
    world.hosts[node].is_away = true;
    request(world, node, |requests| requests.stop = true);
    world.ctx.after(ms + 1000, Event::Fault(Box::new(Fault::Start { node })));
}

// ---- commands for the cluster

/// Requests a switchover to any member.
pub fn request_switchover(world: &mut World) {
    let Some(holder) = world.holder() else { return };
    let leader = Some(world.hosts[holder].name.clone());
    let request = FailoverRequest { leader, candidate: None, scheduled_at: None };
    propose(world, holder, Command::SetFailover { request });
}

/// Requests a switchover or failover to this member. If `in_ms` is 0, the switchover is immediate.
pub fn request_leader(world: &mut World, to: usize, failover: bool, in_ms: Millis) {
    let Some(asked) = world.holder().or_else(|| world.arbiter()) else { return };
    let leader = world.holder().filter(|_| !failover);
    let leader = leader.map(|holder| world.hosts[holder].name.clone());
    let candidate = Some(world.hosts[to].name.clone());
    let later = in_ms > 0 && leader.is_some();
    let scheduled_at = later.then(|| wall_clock(world.ctx.now + in_ms).to_string());
    world.remote.handover.has_later_failover |= leader.is_none();
    world.checks.confirmed.extend((!later).then_some(to));
    let request = FailoverRequest { leader, candidate, scheduled_at };
    propose(world, asked, Command::SetFailover { request });
}

/// Patches the dynamic configuration through the arbiter, or through the leader if there is none.
pub fn change_settings(world: &mut World, settings: Settings) {
    let Some(at) = world.arbiter().or_else(|| world.holder()) else { return };
    propose(world, at, Command::PatchConfig { patch: settings.patch() });
}

/// Replaces the tags in a node's configuration file and reloads it. After the faults have ended,
/// tags can only be removed, because some nodes must be able to lead and vote.
pub fn tag(world: &mut World, at: usize, tag: Tag) {
    let takes_vote = tag == Tag::Novote && !may_lose_state(world, at);
    if world.hosts[at].member.witness || takes_vote || world.ctx.healed && tag != Tag::Nothing {
        return;
    }
    let next = world.hosts[(at + 1) % world.hosts.len()].name.clone();
    let (host, mut tags) = (&mut world.hosts[at], tag.section(&next));
    tags.set_site(host.member.site());
    if host.member.tags == tags {
        return;
    }
    host.member.tags = tags;
    if let Some(daemon) = &mut host.daemon {
        daemon.core.set_member(host.member.clone());
    }
    reload(world, at);
}

/// Reloads the node's configuration file.
fn reload(world: &mut World, at: usize) {
    let host = &mut world.hosts[at];
    if let Some(daemon) = &mut host.daemon {
        daemon.reloads += 1;
        daemon.rested_in = None;
    }
    host.notify_soon(&mut world.ctx);
}

pub fn pause(world: &mut World) {
    let Some(at) = world.arbiter().or_else(|| world.holder()) else { return };
    propose(world, at, Command::PatchConfig { patch: json!({"pause": true}) });
}

/// Promotes a standby without Surus, once its node has durably recorded the pause. At any other
/// time a manual promotion is a mistake, and the server is stopped immediately.
pub fn promote_manually(world: &mut World, target: usize) {
    let leads = world.holder() == Some(target);
    let at = if leads { (target + 1) % world.hosts.len() } else { target };
    let is_ready = !world.ctx.plan.standby && !world.ctx.healed && !world.network.is_suspended(at);
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let is_idle = matches!(host.state(), Some(State::Following | State::DivergenceUnknown));
    let is_complete = !host.postgres.removed && !host.postgres.is_unfinished_build();
    if !is_ready || !is_idle || !is_complete || !host.disk.unflushed.is_empty() {
        return;
    }
    let known = host.daemon.as_ref().map(|daemon| daemon.core.cluster());
    let Some(cluster) = known.filter(|cluster| cluster.pause_is_active()) else { return };
    let (pause, epoch, node) = (cluster.last_pause, cluster.epoch, host.raft_id);
    let follows = host.postgres.responds() && !host.postgres.runs_as_primary();
    let Some(server) = host.postgres.server.as_mut().filter(|s| follows && !s.is_promoted) else {
        return;
    };
    (server.by_hand, server.is_promoted) = (Some(ManualPromotion { pause, epoch, node }), true);
    let generation = server.generation;
    ctx.log(at, "the operator promotes PostgreSQL manually");
    let takes = ctx.rng.between(50, 900);
    ctx.on_host(at, takes, HostEvent::PgPromoted { generation });
    world.checks.has_manual_promotion = true;
}

/// Resumes the cluster and checks shortly afterwards whether that succeeded. Resuming explicitly
/// abandons any second primary. If the leader can never return under its old identity, waiting is
/// pointless, so the operator stops its PostgreSQL and declares it down.
pub fn resume(world: &mut World) {
    let Some(core) = newest(&world.hosts).filter(|core| core.cluster().is_paused()) else { return };
    let (is_effective, lease) = (core.cluster().pause_is_active(), core.cluster().lease.clone());
    world.ctx.after(RESUME_RETRY_MS, Event::Fault(Box::new(Fault::Resume)));
    let Some(at) = world.arbiter().or_else(|| world.holder()) else { return };
    if is_effective {
        return match must_lead_first(world, at) {
            Some(to) => let_lead(world, to),
            None => propose(world, at, Command::PatchConfig { patch: json!({"pause": null}) }),
        };
    }
    let Some(lease) = lease else { return };
    if world.hosts.iter().any(|host| host.raft_id == lease.holder) {
        return;
    }
    stop_leader(world, at, lease.holder);
    propose(world, at, Command::LeaderIsDown { epoch: lease.epoch });
}

/// Makes a second primary the leader, because the pause cannot end otherwise while no leader is
/// reachable. If the old leader will return, the operator waits for it instead.
fn let_lead(world: &mut World, to: usize) {
    let lease = newest(&world.hosts).and_then(|core| core.cluster().lease.as_ref());
    match lease.map(|lease| lease.holder) {
        None => request_leader(world, to, true, 0),
        Some(id) if world.hosts.iter().any(|host| host.raft_id == id) => {}
        Some(_) => replace_leader(world, to),
    }
}

/// Stops the holder's PostgreSQL, as the operator does before declaring it down on node `at`.
fn stop_leader(world: &mut World, at: usize, holder: RaftId) {
    let core = world.hosts[at].daemon.as_ref().map(|daemon| daemon.core.cluster());
    let name = core.and_then(|cluster| cluster.name_of(holder)).unwrap_or_default().to_owned();
    world.ctx.log(at, &format!("the operator stops PostgreSQL on {name} and declares it down"));
    for host in world.hosts.iter_mut().filter(|host| host.name == name) {
        host.end_postgres(false, &mut world.ctx);
        host.guard.disarm();
    }
}

/// Performs a failover during a pause to replace a leader that is down.
pub fn replace_leader(world: &mut World, to: usize) {
    let lease = newest(&world.hosts).and_then(|core| core.cluster().lease.clone());
    let (Some(lease), Some(at)) = (lease, world.arbiter()) else { return };
    stop_leader(world, at, lease.holder);
    let candidate = world.hosts[to].name.clone();
    world.remote.handover.has_later_failover = true;
    propose(world, at, Command::ReplaceLeader { epoch: lease.epoch, candidate });
}

/// Sets the `standby_cluster` section of the configuration through the leader.
pub fn edit_section(world: &mut World, section: Value) {
    let Some(holder) = world.holder() else { return };
    let patch = json!({ "standby_cluster": section });
    propose(world, holder, Command::PatchConfig { patch });
}

/// Removes the `standby_cluster` section, so that the cluster stops following the other site.
pub fn remove_section(world: &mut World) {
    edit_section(world, Value::Null);
}

/// Restores the `standby_cluster` section.
pub fn write_section(world: &mut World) {
    edit_section(world, world.ctx.plan.section());
}

// ---- decisions that require an operator

/// Schedules the operator's check of the cluster.
pub fn schedule_check(ctx: &mut Context) {
    ctx.after(CHECKS_AFTER_MS, Event::OperatorChecks);
}

/// Performs the operator's manual actions: ends a pause and, once no expectation is left, moves
/// foreign data aside and accepts data loss.
pub fn check(world: &mut World) {
    world.ctx.after(CHECKS_AFTER_MS / 2, Event::OperatorChecks);
    // A requested pause may have taken effect only after the resume was requested.
    resume(world);
    if world.ctx.has_expectations() {
        return;
    }
    for host in world.hosts.iter_mut().filter(|host| host.state() == Some(State::Blocked)) {
        world.ctx.log(host.at, "the operator moves the data aside");
        host.end_postgres(false, &mut world.ctx);
        host.postgres.move_aside();
    }
    give_up_timeline(world);
    if world.checks.has_manual_promotion && world.leader().is_some() {
        discard_protected_wal(world);
    }
    if world.checks.disks_lost > 0 || world.checks.mistakes > 0 {
        fail_over(world);
    }
    if world.checks.mistakes > 0 && !world.ctx.plan.has_peer() {
        promote_cluster(world);
    }
}

/// Reinitializes the standbys that protect WAL which the leader lacks. A manually promoted server
/// may have archived such WAL under the leader's timeline ID, and only the operator may discard it.
fn discard_protected_wal(world: &mut World) {
    for at in 0..world.hosts.len() {
        let protects =
            supervision::inspect(&world.hosts[at], |it, node| it.restrictions(node).protects_wal);
        if protects == Some(true) {
            world.ctx.log(at, "the operator reinitializes the standby that protects its WAL");
            world.checks.reinitialized.insert(at);
            request(world, at, |requests| requests.reinitialize = true);
        }
    }
}

/// Disables `check_timeline` if no member is eligible because the only copy of the newest timeline
/// is lost or about to be rebuilt.
fn give_up_timeline(world: &mut World) {
    let leads = world.holder().is_some() || world.leader().is_some();
    let is_asked_for = newest(&world.hosts).is_some_and(|core| core.dynamic().check_timeline);
    let (Some(arbiter), true, false) = (world.arbiter(), is_asked_for, leads) else { return };
    world.ctx.log(arbiter, "the operator disables check_timeline");
    propose(world, arbiter, Command::PatchConfig { patch: json!({"check_timeline": false}) });
}

/// Fails over to the most advanced member and gives up the remaining commits, if no member is
/// eligible because the only complete copy was lost. With `failsafe_mode`, a member that joined
/// after the last lease expired also needs confirmation that the last leader does not write.
fn fail_over(world: &mut World) {
    let leads = world.holder().is_some() || world.leader().is_some();
    let (Some(arbiter), false) = (world.arbiter(), leads) else { return };
    let running = world.hosts.iter().filter(|host| host.postgres.responds());
    let length = |host: &&Host| host.postgres.cluster().map(|c| (c.wal.timeline(), c.wal.len()));
    let Some(best) = running.max_by_key(length) else { return };
    let Some(wal) = best.postgres.cluster().map(|cluster| &cluster.wal) else { return };
    let candidate = Some(best.name.clone());
    let cluster = newest(&world.hosts).map(|core| core.cluster());
    let waits = cluster.filter(|it| it.is_outside_failsafe(best.raft_id, candidate.as_deref()));
    let is_down = waits.map(|cluster| Command::LeaderIsDown { epoch: cluster.epoch });
    world.ctx.log(arbiter, &format!("the operator fails over to {}", best.name));
    world.client.protect_only(|commit| commit.is_in(wal));
    if let Some(is_down) = is_down {
        world.ctx.log(arbiter, "the operator confirms that the last leader does not write");
        propose(world, arbiter, is_down);
    }
    world.remote.handover.has_later_failover = true;
    let request = FailoverRequest { leader: None, candidate, scheduled_at: None };
    propose(world, arbiter, Command::SetFailover { request });
}

/// Promotes this cluster although it lacks some commits that it acknowledged. After both sites
/// accepted writes, only one site's writes can be kept.
fn promote_cluster(world: &mut World) {
    let writes = world.leader().is_some() || world.remote.writable;
    let (Some(holder), false) = (world.holder(), writes) else { return };
    world.ctx.log(holder, "the operator promotes the cluster despite missing commits");
    world.client.protect_nothing();
    let order = PromotionOrder { token: None, even_if_remote_writes: true };
    propose(world, holder, Command::PromoteCluster { order });
}
