//! The operator: orders and requests on any node, and the decisions that only a person may take.
use serde_json::{Value, json};

use super::hosts::may_lose_state;
use super::resume::must_lead_first;
use crate::driver::consensus::propose;
use crate::driver::situation::wall_clock;
use crate::engine::context::Context;
use crate::engine::event::{Event, HostEvent};
use crate::engine::world::{World, newest};
use crate::fault::{Fault, Tag};
use crate::model::host::Host;
use crate::plan::config_changes::Settings;
use crate::plan::standby_section;
use crate::postgres::ByHand;
use surus_pure::cluster::state::command::Command;
use surus_pure::cluster::state::{FailoverRequest, Order};
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::flow::node::State;
use surus_pure::node::situation::OperatorRequests;

/// The time from the end of the faults until the operator checks the cluster, in ms.
const CHECKS_AFTER_MS: Millis = 20_000;
/// The time after which the operator looks whether the cluster is resumed, in ms.
const RESUMES_AGAIN_MS: Millis = 3_000;

// ---- requests to one node

/// Changes the requests that a node's daemon has.
pub fn ask(world: &mut World, node: usize, change: impl FnOnce(&mut OperatorRequests)) {
    if let Some(daemon) = &mut world.hosts[node].daemon {
        change(&mut daemon.requests);
        world.hosts[node].notify_soon(&mut world.ctx);
    }
}

/// Stops a daemon, unless another one is stopped already, and starts it again `ms` later.
pub fn stop(world: &mut World, node: usize, ms: Millis) {
    let away = world.hosts.iter().any(|host| host.is_away);
    if away || world.hosts[node].daemon.is_none() || world.hosts[node].member.witness {
        return;
    }
    world.hosts[node].is_away = true;
    ask(world, node, |requests| requests.stop = true);
    world.ctx.after(ms + 1000, Event::Fault(Box::new(Fault::Start { node })));
}

// ---- commands for the cluster

/// Asks for a switchover to any member.
pub fn ask_switchover(world: &mut World) {
    let Some(holder) = world.holder() else { return };
    let leader = Some(world.hosts[holder].name.clone());
    let request = FailoverRequest { leader, candidate: None, scheduled_at: None };
    propose(world, holder, Command::SetFailover { request });
}

/// Orders a switchover (`in_ms` 0: at once) or a failover to this member.
pub fn order_leader(world: &mut World, to: usize, failover: bool, in_ms: Millis) {
    let Some(asked) = world.holder().or_else(|| world.arbiter()) else { return };
    let leader = world.holder().filter(|_| !failover);
    let leader = leader.map(|holder| world.hosts[holder].name.clone());
    let candidate = Some(world.hosts[to].name.clone());
    let later = in_ms > 0 && leader.is_some();
    let scheduled_at = later.then(|| wall_clock(world.ctx.now + in_ms).to_string());
    let request = FailoverRequest { leader, candidate, scheduled_at };
    propose(world, asked, Command::SetFailover { request });
}

/// Patches the dynamic configuration, on the arbiter or else on the leader.
pub fn change_settings(world: &mut World, settings: Settings) {
    let Some(at) = world.arbiter().or_else(|| world.holder()) else { return };
    propose(world, at, Command::PatchConfig { patch: settings.patch() });
}

/// Writes another tag into a node's file in place of those that it had, and has the file read again. Once
/// the faults have ended all nodes may lead and vote, as some have to.
pub fn tag(world: &mut World, at: usize, tag: Tag) {
    let takes_vote = tag == Tag::Novote && !may_lose_state(world, at);
    if world.hosts[at].member.witness || takes_vote || world.ctx.healed && tag != Tag::Nothing {
        return;
    }
    let next = world.hosts[(at + 1) % world.hosts.len()].name.clone();
    let (host, tags) = (&mut world.hosts[at], tag.section(&next));
    if host.member.tags == tags {
        return;
    }
    host.member.tags = tags;
    if let Some(daemon) = &mut host.daemon {
        daemon.core.set_member(host.member.clone());
    }
}

/// Pauses the cluster.
pub fn pause(world: &mut World) {
    let Some(at) = world.arbiter().or_else(|| world.holder()) else { return };
    propose(world, at, Command::PatchConfig { patch: json!({"pause": true}) });
}

/// Promotes a standby past Surus, once its node knows of the pause for good: at any other time that is a mistake, and
/// the server is stopped at once.
pub fn promote_by_hand(world: &mut World, target: usize) {
    let leads = world.holder() == Some(target);
    let at = if leads { (target + 1) % world.hosts.len() } else { target };
    let is_ready = !world.ctx.plan.standby && !world.ctx.healed && !world.network.is_asleep(at);
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let rests = matches!(host.state(), Some(State::Following | State::DivergenceUnknown));
    let is_whole = !host.postgres.removed && !host.postgres.is_its_builds();
    if !is_ready || !rests || !is_whole || !host.disk.unflushed.is_empty() {
        return;
    }
    let known = host.daemon.as_ref().map(|daemon| daemon.core.cluster());
    let Some(cluster) = known.filter(|cluster| cluster.pause_is_in_force()) else { return };
    let (pause, epoch, node) = (cluster.last_pause, cluster.epoch, host.raft_id);
    let follows = host.postgres.answers() && !host.postgres.runs_as_primary();
    let Some(server) = host.postgres.server.as_mut().filter(|s| follows && !s.is_promoted) else {
        return;
    };
    (server.by_hand, server.is_promoted) = (Some(ByHand { pause, epoch, node }), true);
    let generation = server.generation;
    ctx.log(at, "the operator promotes PostgreSQL by hand");
    let takes = ctx.rng.between(50, 900);
    ctx.on_host(at, takes, HostEvent::PgPromoted { generation });
}

/// Resumes, and looks a little later whether that is done; a second primary is given up with that, by name. A
/// leader that is never back under its old identity is waited for in vain: its PostgreSQL is ended, and the operator
/// says so.
pub fn resume(world: &mut World) {
    let Some(core) = newest(&world.hosts).filter(|core| core.cluster().is_paused()) else { return };
    let (in_force, lease) = (core.cluster().pause_is_in_force(), core.cluster().lease.clone());
    world.ctx.after(RESUMES_AGAIN_MS, Event::Fault(Box::new(Fault::Resume)));
    let Some(at) = world.arbiter().or_else(|| world.holder()) else { return };
    if in_force {
        return match must_lead_first(world, at) {
            Some(to) => let_lead(world, to),
            None => propose(world, at, Command::PatchConfig { patch: json!({"pause": null}) }),
        };
    }
    let Some(lease) = lease else { return };
    if world.hosts.iter().any(|host| host.raft_id == lease.holder) {
        return;
    }
    end_leader(world, at, lease.holder);
    propose(world, at, Command::LeaderIsDown { epoch: lease.epoch });
}

/// The pause cannot end before this second primary leads, as no leader is heard. One that will be back is waited for.
fn let_lead(world: &mut World, to: usize) {
    let lease = newest(&world.hosts).and_then(|core| core.cluster().lease.as_ref());
    match lease.map(|lease| lease.holder) {
        None => order_leader(world, to, true, 0),
        Some(id) if world.hosts.iter().any(|host| host.raft_id == id) => {}
        Some(_) => replace_leader(world, to),
    }
}

/// The operator makes sure that PostgreSQL does not run on the holder of the lease, and says so at this node.
fn end_leader(world: &mut World, at: usize, holder: RaftId) {
    let core = world.hosts[at].daemon.as_ref().map(|daemon| daemon.core.cluster());
    let name = core.and_then(|cluster| cluster.name_of(holder)).unwrap_or_default().to_owned();
    world.ctx.log(at, &format!("the operator ends PostgreSQL on {name}, and says that it is down"));
    for host in world.hosts.iter_mut().filter(|host| host.name == name) {
        host.end_postgres(false, &mut world.ctx);
        host.guard.disarm();
    }
}

/// A failover in a pause in place of a leader that is down.
pub fn replace_leader(world: &mut World, to: usize) {
    let lease = newest(&world.hosts).and_then(|core| core.cluster().lease.clone());
    let (Some(lease), Some(at)) = (lease, world.arbiter()) else { return };
    end_leader(world, at, lease.holder);
    let candidate = world.hosts[to].name.clone();
    propose(world, at, Command::ReplaceLeader { epoch: lease.epoch, candidate });
}

/// Edits the section `standby_cluster` of the configuration, on the leader.
pub fn edit_section(world: &mut World, section: Value) {
    let Some(holder) = world.holder() else { return };
    let patch = json!({ "standby_cluster": section });
    propose(world, holder, Command::PatchConfig { patch });
}

/// Takes the section out: the cluster follows no other site any more.
pub fn remove_section(world: &mut World) {
    edit_section(world, Value::Null);
}

/// Puts the section back.
pub fn write_section(world: &mut World) {
    edit_section(world, standby_section());
}

// ---- decisions that only a person may take

/// Calls the operator, to check the cluster after a while.
pub fn call(ctx: &mut Context) {
    ctx.after(CHECKS_AFTER_MS, Event::OperatorChecks);
}

/// The operator does what nothing else may do: moves foreign data away, and gives up what is lost.
pub fn check(world: &mut World) {
    world.ctx.after(CHECKS_AFTER_MS / 2, Event::OperatorChecks);
    // A pause that was asked for may have come into force after its end was.
    resume(world);
    for host in world.hosts.iter_mut().filter(|host| host.state() == Some(State::Blocked)) {
        world.ctx.log(host.at, "the operator moves the data away");
        host.end_postgres(false, &mut world.ctx);
        host.postgres.move_aside();
    }
    give_up_timeline(world);
    if world.checks.disks_lost > 0 || world.checks.mistakes > 0 {
        fail_over(world);
    }
    if world.checks.mistakes > 0 {
        promote_cluster(world);
    }
}

/// No member may lead where `check_timeline` asks for the newest timeline, and its only copy is gone or about
/// to be made anew: the operator takes the setting out.
fn give_up_timeline(world: &mut World) {
    let leads = world.holder().is_some() || world.leader().is_some();
    let is_asked_for = newest(&world.hosts).is_some_and(|core| core.dynamic().check_timeline);
    let (Some(arbiter), true, false) = (world.arbiter(), is_asked_for, leads) else { return };
    world.ctx.log(arbiter, "the operator takes check_timeline out");
    propose(world, arbiter, Command::PatchConfig { patch: json!({"check_timeline": null}) });
}

/// No member may lead, because the one that had everything lost its data: the operator names the member that
/// has most, and gives up the rest. One that came after a leader whose lease ran out also needs the
/// operator's word that this leader does not write (`failsafe_mode`).
fn fail_over(world: &mut World) {
    let leads = world.holder().is_some() || world.leader().is_some();
    let (Some(arbiter), false) = (world.arbiter(), leads) else { return };
    let running = world.hosts.iter().filter(|host| host.postgres.answers());
    let length = |host: &&Host| host.postgres.cluster().map(|c| (c.wal.timeline(), c.wal.len()));
    let Some(best) = running.max_by_key(length) else { return };
    let Some(wal) = best.postgres.cluster().map(|cluster| &cluster.wal) else { return };
    let candidate = Some(best.name.clone());
    let cluster = newest(&world.hosts).map(|core| core.cluster());
    let waits = cluster.filter(|it| it.is_outside_failsafe(best.raft_id, candidate.as_deref()));
    let is_down = waits.map(|cluster| Command::LeaderIsDown { epoch: cluster.epoch });
    world.ctx.log(arbiter, &format!("the operator fails over to {candidate:?}"));
    world.client.protect_only(|commit| commit.is_in(wal));
    if let Some(is_down) = is_down {
        world.ctx.log(arbiter, "the operator says that the last leader does not write");
        propose(world, arbiter, is_down);
    }
    let request = FailoverRequest { leader: None, candidate, scheduled_at: None };
    propose(world, arbiter, Command::SetFailover { request });
}

/// Of two sites that both wrote one keeps its own writes only: this cluster is promoted though it lacks
/// some of what it had acknowledged.
fn promote_cluster(world: &mut World) {
    let writes = world.leader().is_some() || world.remote.writable;
    let (Some(holder), false) = (world.holder(), writes) else { return };
    world.ctx.log(holder, "the operator promotes the cluster, whatever it lacks");
    world.client.protect_nothing();
    let order = Order { token: None, even_if_remote_writes: true };
    propose(world, holder, Command::PromoteCluster { order });
}
