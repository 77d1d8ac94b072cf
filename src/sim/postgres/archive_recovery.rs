//! Simulates a standby's restore_command, and the target timeline that limits its recovery.
use super::Server;
use super::recovery::Blocker;
use super::wal::{Record, Wal, length_at};
use crate::engine::context::Context;
use crate::engine::event::HostEvent;
use crate::model::archive::Archive;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::postgres::wal::timeline_history::Lineage;

/// PostgreSQL's default of wal_retrieve_retry_interval, in ms.
const DEFAULT_RETRY_INTERVAL_MS: Millis = 5_000;

/// Returns true if the host's server is a standby whose restore_command reads a simulated archive.
pub(crate) fn has_command(host: &Host) -> bool {
    let server = host.postgres.server.as_ref();
    host.wal_files.restores_from.is_some()
        && server.is_some_and(|server| server.in_recovery && !server.recovery.lacks_archive)
}

/// Returns the archive that the restore_command in the host's files reads, unless it fails now.
pub(crate) fn readable<'a>(host: &Host, ctx: &'a Context) -> Option<&'a Archive> {
    if !ctx.environment.archive.unwrap_or_default().is_available(ctx.now) {
        return None;
    }
    ctx.archives.of(host.wal_files.restores_from?, host.postgres.cluster()?.system_identifier)
}

/// Runs [`restore`] unless the last attempt is more recent than wal_retrieve_retry_interval.
pub(crate) fn retry(host: &mut Host, ctx: &Context) {
    let Some(server) = &mut host.postgres.server else { return };
    let recovery = &mut server.recovery;
    if ctx.now < recovery.retries_at {
        return;
    }
    let interval = recovery.sources.as_ref().and_then(|sources| sources.retry_interval_ms);
    recovery.retries_at = ctx.now + interval.unwrap_or(DEFAULT_RETRY_INTERVAL_MS);
    restore(host, ctx);
}

/// Replays all WAL that the standby's archive has for it. A target that does not contain the
/// standby's WAL is ignored (xlogrecovery.c: rescanLatestTimeLine).
pub(crate) fn restore(host: &mut Host, ctx: &Context) {
    if !has_command(host) {
        return;
    }
    let Some(archive) = readable(host, ctx) else { return };
    let fixed = host.postgres.server.as_ref().and_then(|it| it.recovery.target_timeline);
    let Some(cluster) = host.postgres.cluster_mut() else { return };
    let wal = &mut cluster.wal;
    let wanted = fixed.unwrap_or_else(|| archive.latest(wal.timeline()));
    // `latest` also finds the histories in pg_wal. The upstream then provides the WAL.
    let fetched = host.wal_files.fetched.as_ref().filter(|it| it.copy == cluster.copy);
    if fixed.is_none() && fetched.is_some_and(|it| it.upstream.timeline > wanted) {
        return;
    }
    let target = if archive.is_reachable(wal, wanted) { wanted } else { wal.timeline() };
    let length_before = wal.len();
    archive.replay(wal, target);
    if let Some(source) = host.wal_files.rewound.as_ref().filter(|it| it.copy == cluster.copy) {
        wal.truncate(length_on(wal, &source.upstream).max(length_before));
    }
    let replayed = wal.len();
    host.postgres.server.iter_mut().for_each(|server| server.replayed = replayed);
}

/// Returns the number of records in `wal` before it passes a switch point of the `source` of a
/// rewind. From there on, PostgreSQL prefers the source's segment in pg_wal to an archived segment
/// of an older timeline (xlogrecovery.c: XLogFileReadAnyTLI).
fn length_on(wal: &Wal, source: &Lineage) -> usize {
    let switch = source.history.iter().find(|switch| switch.timeline == wal.timeline());
    switch.map_or(wal.len(), |switch| length_at(switch.at).min(wal.len()))
}

/// Returns the first timeline from `lowest` on that has no history file in the host's archive. A
/// promotion begins that timeline (xlog.c: StartupXLOG).
pub(crate) fn first_unused(host: &Host, lowest: u32, ctx: &Context) -> u32 {
    readable(host, ctx).map_or(lowest, |archive| archive.latest(lowest - 1) + 1)
}

/// Removes the records beyond the server's fixed target timeline. Returns `None` if the first
/// record is beyond it, so that the stream ends.
pub(crate) fn within_target(server: &Server, mut records: Vec<Record>) -> Option<Vec<Record>> {
    let Some(target) = server.recovery.target_timeline else { return Some(records) };
    if records.first().is_some_and(|record| record.timeline > target) {
        return None;
    }
    records.retain(|record| record.timeline <= target);
    Some(records)
}

/// Makes the host's restore_command hang while the storage does, and lets it return afterwards.
pub(crate) fn follow_storage(host: &mut Host, ctx: &mut Context) {
    let Some((from, until)) = ctx.environment.archive.and_then(|it| it.hangs_ms) else { return };
    if (from..until).contains(&ctx.now) {
        host.restore_hangs_until = host.restore_hangs_until.max(until);
        return;
    }
    let Some(server) = &mut host.postgres.server else { return };
    let Some((Blocker::RestoreCommand, since)) = server.recovery.blocked else { return };
    if !(from..until).contains(&since) {
        return;
    }
    server.recovery.blocked = None;
    ctx.log(host.at, "restore_command returns");
    let generation = server.generation;
    if !server.accepts {
        ctx.on_host(host.at, 0, HostEvent::PgReady { generation });
    }
    if server.is_promoted {
        ctx.on_host(host.at, 0, HostEvent::PgPromoted { generation });
    }
}
