//! Simulates `SetSynchronousStandbyNames`, which finishes when the setting is effective, and
//! `LeaveSynchronousSet`, which finishes when the setting no longer lists this node. Also chooses
//! the first setting of a new primary.
use crate::driver::{facts, monitor, wal_sources};
use crate::engine::context::Context;
use crate::engine::event::{DaemonEvent, HostEvent};
use crate::engine::world::World;
use crate::model::daemon::Progress::{self, Again, Done};
use crate::model::daemon::Work;
use crate::model::host::Host;
use crate::postgres::commits;
use surus_pure::cluster::RaftId;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::sync::first_standbys::{FirstSetting, NewPrimary};
use surus_pure::cluster::sync::{
    LEAVE_MS, STRICT_PLACEHOLDER, commits_wait_for, must_leave_before_stop, waits_for_nobody,
};
use surus_pure::consensus::io::Input;
use surus_pure::operation::Report;
use surus_pure::postgres::state::PgState;

/// The interval between checks of whether commits wait, in ms.
pub(super) const POLL_MS: u64 = 20;
/// The number of polls after which the operation fails. The next HA loop iteration retries it.
const POLLS_MAX: u32 = 250;

/// Sets synchronous_standby_names. If commits do not wait for standbys yet, a placeholder that
/// matches no standby is set first, until commits are observed to wait.
pub fn set_names(world: &mut World, at: usize, work: &Work, value: &str) -> Progress {
    let postgres = &world.hosts[at].postgres;
    if !postgres.responds() {
        return Progress::failed("PostgreSQL does not respond");
    }
    let names = postgres.cluster().map_or("", |cluster| &cluster.synchronous_standby_names);
    let waits = postgres.server.as_ref().is_some_and(|server| server.waits);
    let for_none = waits_for_nobody(names);
    if !value.is_empty() && for_none && !waits {
        write(world, at, STRICT_PLACEHOLDER);
        if work.polls > POLLS_MAX {
            monitor::poll_immediately(world, at, 0);
            return Progress::failed("commits do not wait for synchronous standbys");
        }
        return Again(POLL_MS);
    }
    world.ctx.log(at, &format!("commits wait for `{value}`"));
    let timeline = postgres.cluster().map_or(0, |cluster| cluster.wal.timeline());
    let first = (timeline, names.to_owned());
    if let Some(daemon) = &mut world.hosts[at].daemon {
        // The placeholder acknowledges no commit, so the new names are still this timeline's first.
        let is_first = for_none && !value.is_empty() && daemon.first_names == Some(first);
        daemon.first_names = is_first.then(|| (timeline, value.to_owned()));
    }
    write(world, at, value);
    commits::release(world, at);
    monitor::poll_immediately(world, at, 0); // the next decision sees the effective value
    Done(Report::Done)
}

/// Calls `decide` for the holder whose server has the facts `sql`.
fn as_new_primary<T>(
    host: &Host,
    sql: Option<SqlFacts>,
    ctx: &Context,
    decide: impl FnOnce(NewPrimary) -> Option<T>,
) -> Option<T> {
    let (core, copy) = (&host.daemon.as_ref()?.core, host.postgres.cluster()?.copy);
    let mut others = core.reports(host.local(ctx)).running(core.disconnected());
    let is_starting = sql.is_none() && facts::state(&host.postgres).0 == PgState::Starting;
    others.retain(|_| sql.is_some() || is_starting);
    let (cluster, dynamic, sql) = (core.cluster(), core.dynamic(), &sql.unwrap_or_default());
    decide(NewPrimary {
        name: &host.name,
        copy,
        sql,
        is_starting,
        cluster,
        dynamic,
        others: &others,
    })
}

/// Makes a primary that is about to start wait for its expected standbys, unless it names some.
pub(super) fn require_standby_at_start(host: &mut Host, ctx: &Context) {
    let cluster = host.postgres.cluster().filter(|it| it.synchronous_standby_names.is_empty());
    let Some(timeline) = cluster.map(|cluster| cluster.wal.timeline()) else { return };
    let sql = Some(SqlFacts { timeline, ..SqlFacts::default() });
    let wanted = as_new_primary(host, sql, ctx, |it| it.setting_at_start());
    if let Some((cluster, wanted)) = host.postgres.cluster_mut().zip(wanted) {
        cluster.synchronous_standby_names = wanted;
    }
}

/// Makes the first commits of a standby that is about to be promoted wait for synchronous standbys,
/// and proposes them as the set. The checkpointer may read a new setting late.
pub(super) fn name_first_standbys(host: &mut Host, work: &Work, reserved: u32, ctx: &mut Context) {
    let poll = |host: &Host, ctx: &Context| facts::sql(host, ctx).filter(|_| !host.query_fails);
    let written = host.postgres.cluster().map(|cluster| &*cluster.synchronous_standby_names);
    let first =
        as_new_primary(host, poll(host, ctx), ctx, |it| it.setting_before_promotion(written));
    let Some(server) = &mut host.postgres.server else { return };
    server.named_at = Some(ctx.now);
    let mut applied = None;
    if let Some(FirstSetting { value, is_binding }) = first {
        let late = ctx.plan.reload_ms_max;
        let is_late = !is_binding && late != 0 && ctx.rng.in_thousand(250);
        if is_late {
            let event = HostEvent::NamesInForce { generation: server.generation };
            let wait = ctx.rng.between(0, 2 * late);
            ctx.on_host(host.at, wait, event);
        }
        server.waits |= !is_late;
        applied = (!is_late).then_some(value);
        let Some(cluster) = host.postgres.cluster_mut() else { return };
        cluster.synchronous_standby_names = applied.clone().unwrap_or(STRICT_PLACEHOLDER.into());
        // The files of a promotion name no upstream.
        wal_sources::write(host, None, ctx);
    }
    let first_set = |it: NewPrimary| it.first_set(applied.as_deref(), reserved);
    if let Some(command) = as_new_primary(host, poll(host, ctx), ctx, first_set) {
        let input = Box::new(Input::Propose { ticket: work.token, command });
        ctx.for_daemon(host.at, 0, DaemonEvent::Input(input));
    }
}

/// Finishes when commits no longer wait for this standby.
pub fn leave_set(host: &Host, ctx: &Context) -> Progress {
    let Some(daemon) = &host.daemon else { return Progress::failed("the daemon is not running") };
    let report = |id: &RaftId| daemon.core.reports(host.local(ctx)).get(*id);
    match commits_wait_for(&host.name, daemon.core.cluster(), report) {
        true => Again(POLL_MS),
        false => Done(Report::Done),
    }
}

/// Returns true while a planned stop waits for the leader to replace this synchronous standby.
pub(super) fn delays_stop(world: &World, at: usize, work: &Work) -> bool {
    let (host, ctx) = (&world.hosts[at], &world.ctx);
    let Some(daemon) = &host.daemon else { return false };
    let cluster = daemon.core.cluster();
    let may_wait = work.generation.is_none() && u64::from(work.polls) * POLL_MS < LEAVE_MS;
    let must_leave = || {
        let own = facts::own(host, facts::sql(host, ctx), &world.remote, ctx);
        let leader =
            cluster.leader().and_then(|name| daemon.core.reports(host.local(ctx)).named(name));
        must_leave_before_stop(&own, leader)
    };
    may_wait && cluster.sync.is_some() && must_leave() && matches!(leave_set(host, ctx), Again(_))
}

/// Writes the setting. It is visible immediately, but affects commits only after a delay.
fn write(world: &mut World, at: usize, value: &str) {
    let postgres = &mut world.hosts[at].postgres;
    let Some(cluster) = postgres.cluster_mut() else { return };
    if cluster.synchronous_standby_names == value {
        return;
    }
    value.clone_into(&mut cluster.synchronous_standby_names);
    let Some(generation) = postgres.server.as_ref().map(|server| server.generation) else { return };
    if world.ctx.plan.reload_ms_max == 0 {
        return commits::apply_sync_names(world, at, generation);
    }
    let wait = world.ctx.rng.between(0, world.ctx.plan.reload_ms_max);
    world.ctx.on_host(at, wait, HostEvent::NamesInForce { generation });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::quiet_cluster;

    /// As in production, commits may have been acknowledged under other names during the downtime.
    #[test]
    fn restarted_daemon_does_not_know_first_sync_names() {
        let (mut world, at) = quiet_cluster();
        let knows = |has_seen: bool| {
            let host = &mut world.hosts[at];
            let copy = host.postgres.cluster_mut().expect("the leader has a data directory");
            STRICT_PLACEHOLDER.clone_into(&mut copy.synchronous_standby_names);
            let first = has_seen.then(|| (copy.wal.timeline(), STRICT_PLACEHOLDER.to_owned()));
            let server = host.postgres.server.as_mut().expect("the server is running");
            (server.waits, server.has_acknowledged) = (true, false);
            host.daemon.as_mut().expect("the daemon is running").first_names = first;
            set_names(&mut world, at, &Work::new(1, 1, None), "n1");
            world.hosts[at].daemon.as_ref().is_some_and(|daemon| daemon.first_names.is_some())
        };
        assert_eq!([false, true].map(knows), [false, true]);
    }
}
