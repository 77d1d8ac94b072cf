//! Computes the situation for a node's flows from its consensus machine, server and guard.
use std::collections::BTreeMap;

use jiff::Timestamp;

use super::preparation;
use super::side_flows::Pending;
use super::situation_inputs::{Basis, KnownFacts};
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::model::daemon::Daemon;
use crate::model::host::Host;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::stop::is_in_service;
use surus_pure::cluster::sync::removal::Inquiry;
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::config::{Dynamic, SynchronousMode};
use surus_pure::consensus::Consensus;
use surus_pure::consensus::io::Input;
use surus_pure::node::requests::preparation::Member;
use surus_pure::node::situation::builder::{Built, Inputs, StopInputs};
use surus_pure::node::situation::{Situation, Sources, compute};
use surus_pure::operation::Method;
use surus_pure::view::ReceivedFacts;

/// Returns the current inputs of this node's situation, or `None` if no daemon is running. As in
/// production, a restarted daemon gets its situation immediately, and its guard supplies what it
/// does not yet know about its lease.
pub fn basis(host: &Host, ctx: &Context) -> Option<Basis> {
    let (local, daemon) = (host.local(ctx), host.daemon.as_ref()?);
    let core = &daemon.core;
    let (cluster, heard) = (core.cluster(), core.received_facts());
    let (guard, is_suspended) = (host.guard.process.as_ref(), host.guard_has_suspended(ctx));
    let live_epoch = core.live_lease(local).map(|(epoch, _)| epoch);
    let positions_count = depends_on_positions(core, live_epoch.is_some(), ctx);
    let known = |heard: &ReceivedFacts| KnownFacts { facts: heard.facts.clone(), positions_count };
    Some(Basis {
        applied: cluster.applied,
        live_epoch,
        guard: guard.map(|guard| (guard.epoch, local < guard.page.deadline() || is_suspended)),
        copy: host.postgres.cluster().map_or(0, |cluster| cluster.copy),
        postmaster_alive: host.postgres.runs(),
        data_is_gone: host.postgres.removed,
        data_is_back: host.postgres.is_put_back,
        another_can_lead: core.another_can_lead(),
        is_returning: core.is_returning(local),
        wall_clock: cluster.failover.as_ref().map(|_| wall_clock(ctx.now)),
        requests: daemon.requests.clone(),
        silent: core.reports(local).silent(cluster, Some(core.started_at())),
        disconnected: core.disconnected().collect(),
        heard: heard.iter().map(|(id, heard)| (*id, known(heard))).collect(),
    })
}

/// Returns false if this node's situation depends on no WAL position. A standby compares its
/// position with the leader's only while it is not streaming. A leader compares the other members'
/// positions to choose a synchronous set or a successor.
fn depends_on_positions(core: &Consensus, leads: bool, ctx: &Context) -> bool {
    let own = core.received_facts().get(&core.id()).and_then(|heard| heard.facts.sql.as_ref());
    let streams = own.is_some_and(|sql| sql.streams_on(sql.timeline));
    let dynamic = dynamic(core, ctx);
    let is_asynchronous = dynamic.synchronous_mode == SynchronousMode::Off;
    let is_steady =
        if leads { is_asynchronous && core.cluster().failover.is_none() } else { streams };
    let is_rolling = core.cluster().rollout.as_ref().is_some_and(|restart| restart.is_active());
    !is_steady || is_rolling || dynamic.standby_cluster.is_some()
}

/// Returns the configuration that this node applies. Before the cluster exists, the founder uses
/// its local configuration file.
pub(super) fn dynamic<'a>(core: &'a Consensus, ctx: &'a Context) -> &'a Dynamic {
    if core.cluster().config.is_some() { core.dynamic() } else { &ctx.first_config }
}

/// Returns this node's situation for the current inputs `basis`, without the memory of the builder.
/// It serves only to check that [`Basis`] contains all inputs.
pub(super) fn unrestricted(
    host: &Host,
    daemon: &Daemon,
    ctx: &Context,
    basis: &Basis,
) -> Situation {
    let heard = heard(basis);
    compute(sources(&daemon.core, &Readings::of(host, ctx), ctx, basis, &heard))
}

/// Builds this node's situation for the current inputs `basis`, and starts the work that it waits
/// for. Returns `None` if no daemon is running, or if it could not write its journal.
pub(super) fn build(host: &mut Host, ctx: &mut Context, basis: &Basis) -> Option<Built> {
    let was_due_at = host.daemon.as_ref()?.situations.due_at();
    let built = run_builder(host, ctx, basis)?;
    let due_at = host.daemon.as_ref()?.situations.due_at();
    if let Some(at) = due_at.filter(|_| due_at != was_due_at) {
        let wait = ctx.until_local(host.clock, at.saturating_sub(host.local(ctx)));
        ctx.for_daemon(host.at, wait, DaemonEvent::Notify);
    }
    for inquiry in &built.inquiries {
        let event = match *inquiry {
            Inquiry::Poll => DaemonEvent::Fresh { round: 0 },
            Inquiry::Report(id) => DaemonEvent::Input(Box::new(Input::AskMember { id })),
            // A simulated standby does not sleep between its attempts to connect.
            Inquiry::Reconnect => continue,
        };
        ctx.for_daemon(host.at, 0, event);
    }
    preparation::attend(host, ctx, built.checkpoint);
    let Some(version) = built.turn_to_check else { return Some(built) };
    // The simulated preflight check passes immediately.
    host.daemon.as_mut()?.situations.permit_turn(version);
    build(host, ctx, basis)
}

fn run_builder(host: &mut Host, ctx: &mut Context, basis: &Basis) -> Option<Built> {
    let (readings, heard) = (Readings::of(host, ctx), heard(basis));
    let polls = host.polls.sequence;
    let mut pending = Pending::new(host);
    let daemon = host.daemon.as_mut().filter(|daemon| daemon.journal_error.is_none())?;
    let is_node_flow = daemon.flows.first().is_some_and(|it| it.frame.cutover().is_none());
    let state = daemon.state();
    let reports = Vec::from_iter(daemon.core.reports(readings.now).all());
    let inputs = Inputs {
        sources: sources(&daemon.core, &readings, ctx, basis, &heard),
        // Simulated data has no configuration files, so nothing can prevent its adoption.
        has_adoption_obstacle: false,
        delayed_sync_step: daemon.retries.sync.delayed_step(readings.now),
        polls,
        running: daemon.core.reports(readings.now).running(daemon.core.disconnected()),
    };
    let member = Member {
        state: if is_node_flow { state } else { None },
        observation: preparation::observation(&daemon.core, &reports, readings.now),
        is_hurried: false,
        is_in_service: daemon.published.as_ref().is_some_and(|own| is_in_service(own)),
    };
    let stop = StopInputs { preparation: &mut daemon.preparation, member, journal: &mut pending };
    let built = daemon.situations.build_with_stop(inputs, stop);
    pending.write(built, host, ctx)
}

/// The sources that change too often to be part of a [`Basis`].
struct Readings {
    /// The host's clock.
    now: Millis,
    /// The lease epoch and deadline of the armed guard.
    guard: Option<(u64, Millis)>,
    is_suspended: bool,
}

impl Readings {
    fn of(host: &Host, ctx: &Context) -> Readings {
        let guard = host.guard.process.as_ref().map(|guard| (guard.epoch, guard.page.deadline()));
        Readings { now: host.local(ctx), guard, is_suspended: host.guard_has_suspended(ctx) }
    }
}

fn heard(basis: &Basis) -> BTreeMap<RaftId, &Facts> {
    basis.heard.iter().map(|(id, known)| (*id, &*known.facts)).collect()
}

fn sources<'a>(
    core: &'a Consensus,
    readings: &Readings,
    ctx: &'a Context,
    basis: &Basis,
    heard: &'a BTreeMap<RaftId, &'a Facts>,
) -> Sources<'a> {
    Sources {
        own: core.id(),
        copy: basis.copy,
        cluster: core.cluster(),
        dynamic: dynamic(core, ctx),
        settings: &ctx.settings,
        live_epoch: basis.live_epoch,
        heard,
        silent: basis.silent.clone(),
        disconnected: basis.disconnected.clone(),
        requests: basis.requests.clone(),
        methods: methods(ctx),
        postmaster_alive: basis.postmaster_alive,
        data_is_gone: basis.data_is_gone,
        data_is_back: basis.data_is_back,
        guard: readings.guard,
        is_suspended: readings.is_suspended,
        now: readings.now,
        wall_clock: wall_clock(ctx.now),
        another_can_lead: basis.another_can_lead,
        is_returning: basis.is_returning,
    }
}

/// Returns the simulated wall-clock time at this real time.
pub fn wall_clock(now: Millis) -> Timestamp {
    Timestamp::from_millisecond(now as i64).unwrap_or_default()
}

/// Returns `create_replica_methods`. A cluster that follows only an archive restores a backup.
fn methods(ctx: &Context) -> Vec<Method> {
    let method = |name: &str| Method { name: name.to_owned(), keep_data: false, no_leader: false };
    if ctx.plan.follows_only_archive() {
        vec![Method { no_leader: true, ..method("tool") }, method("basebackup")]
    } else if ctx.plan.has_tool {
        vec![method("tool"), method("basebackup")]
    } else {
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::monitor::poll_immediately;
    use crate::driver::startup::start_daemon;
    use crate::engine::world::World;
    use crate::testing::quiet_cluster;

    /// Otherwise no scenario would show that a healthy primary runs until its lease is reconfirmed.
    #[test]
    fn restarted_daemon_uses_guard_state_immediately() {
        let (mut world, leader) = quiet_cluster();
        let World { hosts, network, ctx, .. } = &mut world;
        hosts[leader].kill_daemon("kill -9", network, ctx);
        start_daemon(&mut world, leader);
        let (host, ctx) = (&mut world.hosts[leader], &mut world.ctx);
        let now = basis(host, ctx).expect("the daemon has restarted");
        let situation = build(host, ctx, &now).expect("the daemon has restarted").situation;
        assert_eq!((situation.epoch(), situation.local.guarded), (None, true));
    }

    /// The positions of all members change with every heartbeat.
    #[test]
    fn streaming_standby_situation_ignores_positions() {
        let (mut world, leader) = quiet_cluster();
        let at = (leader + 1) % 3;
        let is_same = |world: &mut World, at: usize| {
            let before = basis(&world.hosts[at], &world.ctx);
            poll_immediately(world, at, 0);
            basis(&world.hosts[at], &world.ctx) == before
        };
        assert!(is_same(&mut world, leader) && is_same(&mut world, at));
        world.ctx.now += 2_000; // no WAL has arrived meanwhile
        is_same(&mut world, at);
        assert!(!is_same(&mut world, at), "the standby may have more WAL than its leader");
    }
}
