//! The situation that a simulated node gives its flows: made from its consensus, its server and its guard.
use std::collections::BTreeMap;

use jiff::Timestamp;

use super::situation_inputs::{Basis, Known};
use crate::engine::context::Context;
use crate::model::daemon::Daemon;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Facts;
use surus_pure::config::{Dynamic, SynchronousMode};
use surus_pure::consensus::Consensus;
use surus_pure::node::situation::{Situation, Sources};
use surus_pure::operation::Method;
use surus_pure::view::Heard;

/// The values that this node's situation is made of now; `None` without a daemon. One that has just come back is given
/// the situation at once, as in production: what it does not know yet of its lease, its guard knows.
pub fn basis(host: &Host, ctx: &Context) -> Option<Basis> {
    let (local, daemon) = (host.local(ctx), host.daemon.as_ref()?);
    let core = &daemon.core;
    let (cluster, heard) = (core.cluster(), core.heard());
    let guard = host.guard.process.as_ref();
    let live_epoch = core.live_lease(local).map(|(epoch, _)| epoch);
    let positions_count = positions_count(core, live_epoch.is_some(), ctx);
    let known = |heard: &Heard| Known { facts: heard.facts.clone(), positions_count };
    Some(Basis {
        applied: cluster.applied,
        live_epoch,
        guard: guard.map(|guard| (guard.epoch, local < guard.page.deadline())),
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

/// False where this node's situation depends on no position in the WAL. A standby compares its own with the leader's
/// only while it does not stream; a leader compares those of others for a synchronous set and for its successor.
fn positions_count(core: &Consensus, leads: bool, ctx: &Context) -> bool {
    let own = core.heard().get(&core.id()).and_then(|heard| heard.facts.sql.as_ref());
    let streams = own.is_some_and(|sql| sql.streams_on(sql.timeline));
    let dynamic = dynamic(core, ctx);
    let is_alone = dynamic.synchronous_mode == SynchronousMode::Off;
    let goes_on = if leads { is_alone && core.cluster().failover.is_none() } else { streams };
    !goes_on || dynamic.standby_cluster.is_some()
}

/// The configuration that this node goes by. Before there is a cluster, its founder reads its own file.
fn dynamic<'a>(core: &'a Consensus, ctx: &'a Context) -> &'a Dynamic {
    if core.cluster().config.is_some() { core.dynamic() } else { &ctx.first_config }
}

/// The situation of this node, of which these are the present values.
pub fn of(host: &Host, daemon: &Daemon, ctx: &Context, basis: &Basis) -> Situation {
    let cluster = daemon.core.cluster();
    let heard = basis.heard.iter().map(|(id, known)| (*id, &*known.facts));
    let heard: BTreeMap<u64, &Facts> = heard.collect();
    Situation::compute(Sources {
        own: daemon.core.id(),
        copy: basis.copy,
        cluster,
        dynamic: dynamic(&daemon.core, ctx),
        settings: &ctx.settings,
        live_epoch: basis.live_epoch,
        heard: &heard,
        silent: basis.silent.clone(),
        disconnected: basis.disconnected.clone(),
        requests: basis.requests.clone(),
        methods: if ctx.plan.has_tool { tool_first() } else { Vec::new() },
        postmaster_alive: basis.postmaster_alive,
        data_is_gone: basis.data_is_gone,
        data_is_back: basis.data_is_back,
        guard: host.guard.process.as_ref().map(|guard| (guard.epoch, guard.page.deadline())),
        now: host.local(ctx),
        wall_clock: wall_clock(ctx.now),
        another_can_lead: basis.another_can_lead,
        is_returning: basis.is_returning,
    })
}

/// The wall clock of the simulated world at this real time.
pub fn wall_clock(now: Millis) -> Timestamp {
    Timestamp::from_millisecond(now as i64).unwrap_or_default()
}

/// `create_replica_methods: [tool, basebackup]`.
fn tool_first() -> Vec<Method> {
    let method = |name: &str| Method { name: name.to_owned(), keep_data: false, no_leader: false };
    vec![method("tool"), method("basebackup")]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::monitor::poll_at_once;
    use crate::driver::startup::start_daemon;
    use crate::engine::world::World;
    use crate::testing::quiet_cluster;

    /// Else no story would show that a healthy primary is left alone until its lease is confirmed again.
    #[test]
    fn a_daemon_that_comes_back_goes_by_its_guard_at_once() {
        let (mut world, leader) = quiet_cluster();
        let World { hosts, network, ctx, .. } = &mut world;
        hosts[leader].kill_daemon("kill -9", network, ctx);
        start_daemon(&mut world, leader);
        let host = &world.hosts[leader];
        let daemon = host.daemon.as_ref().expect("it runs again");
        let now = basis(host, &world.ctx).expect("it runs again");
        let situation = of(host, daemon, &world.ctx, &now);
        assert_eq!((situation.epoch(), situation.local.guarded), (None, true));
    }

    /// With each beat the positions of all members are others.
    #[test]
    fn a_standby_that_streams_goes_by_no_position() {
        let (mut world, leader) = quiet_cluster();
        let at = (leader + 1) % 3;
        let is_same = |world: &mut World, at: usize| {
            let before = basis(&world.hosts[at], &world.ctx);
            poll_at_once(world, at, 0);
            basis(&world.hosts[at], &world.ctx) == before
        };
        assert!(is_same(&mut world, leader) && is_same(&mut world, at));
        world.ctx.now += 2_000; // nothing has come meanwhile
        is_same(&mut world, at);
        assert!(!is_same(&mut world, at), "it may hold more than its leader");
    }
}
