//! Finds the timeline that a standby must follow, by the daemon's rules. Only a run with an archive
//! can have a foreign timeline.
use crate::engine::context::Context;
use crate::model::host::Host;
use crate::postgres::archive_recovery::{has_command, readable};
use crate::postgres::data_directory::Cluster;
use surus_pure::node::standby::recovery_timeline::{History, Known, Target, is_outdated};
use surus_pure::postgres::wal::timeline_history::Switch;

/// Returns the target of the host's standby, or `None` if the cluster cannot distinguish its own
/// timelines from others.
pub(crate) fn target(host: &Host, ctx: &Context) -> Option<Target> {
    let cluster = host.postgres.cluster()?;
    Some(known(host, ctx)?.target(cluster.wal.timeline(), &histories(host, cluster, ctx)))
}

/// Like [`target`], but only while a primary confirms the cluster's timeline.
pub(crate) fn confirmed_target(host: &Host, ctx: &Context) -> Option<Target> {
    if known(host, ctx)?.is_confirmed { target(host, ctx) } else { None }
}

/// Returns true if the cluster is on a later timeline than the fixed target of the host's standby.
pub(crate) fn has_outdated_target(host: &Host, ctx: &Context) -> bool {
    let fixed = host.postgres.server.as_ref().and_then(|server| server.recovery.target_timeline);
    fixed.is_some_and(|fixed| known(host, ctx).is_some_and(|known| is_outdated(fixed, &known)))
}

fn known(host: &Host, ctx: &Context) -> Option<Known> {
    if ctx.environment.archive.is_none() && !ctx.plan.reads_remote_archive() {
        return None;
    }
    let core = &host.daemon.as_ref()?.core;
    let leader = core.cluster().leader().and_then(|name| core.reports(host.local(ctx)).named(name));
    let remote = leader.and_then(|facts| facts.remote.as_deref());
    let local_wal = host.postgres.cluster()?.wal.timeline();
    Known::of((core.cluster(), core.dynamic()), leader, remote, local_wal)
}

/// Returns the history of the local timeline and the consecutive ones after it, each from the
/// archive or else from pg_wal.
fn histories(host: &Host, cluster: &Cluster, ctx: &Context) -> Vec<History> {
    let archive = if has_command(host) { readable(host, ctx) } else { None };
    let find = |timeline: u32| {
        let archived = archive.and_then(|archive| archive.history(timeline)).map(<[_]>::to_vec);
        let is_archived = archived.is_some();
        let switches = archived.or_else(|| local_history(host, cluster, timeline))?;
        Some(History { timeline, switches, is_archived })
    };
    (cluster.wal.timeline().max(2)..).map_while(find).collect()
}

/// Returns a history file in pg_wal. An upstream sends a placeholder for a skipped ID.
fn local_history(host: &Host, cluster: &Cluster, timeline: u32) -> Option<Vec<Switch>> {
    if timeline == cluster.wal.timeline() {
        return Some(cluster.wal.history());
    }
    let fetched = host.wal_files.fetched.as_ref().filter(|it| it.copy == cluster.copy)?;
    let upstream = &fetched.upstream;
    if timeline > upstream.timeline {
        return None;
    }
    let is_ancestor = upstream.history.iter().any(|switch| switch.timeline == timeline);
    if !is_ancestor && timeline != upstream.timeline {
        return Some(Vec::new());
    }
    Some(upstream.history.iter().filter(|it| it.timeline < timeline).copied().collect())
}
