//! Stores the WAL of both sites in their archives. It consumes no random numbers.
use crate::engine::context::Context;
use crate::model::archive::{Archive, File, Inheritance, SEGMENT_RECORDS, UnmanagedTimeline};
use crate::model::host::Host;
use crate::model::remote_site::RemoteSite;
use crate::model::wal_files::{Pending, first_record};
use surus_pure::cluster::Millis;

/// The time in ms after which all connected members know what one member has seen.
const SPREADS_MS: Millis = 6_000;
/// The number of records after which a checkpoint removes the segments of earlier timelines.
const WAL_KEEP_RECORDS: usize = 8 * SEGMENT_RECORDS;

/// Marks a primary's complete segments as ready, and archives the host's files that are due. After
/// the primary has stopped, the daemon archives the remaining files.
pub(crate) fn run(host: &mut Host, ctx: &mut Context) {
    let Some(storage) = ctx.environment.archive else { return };
    let is_primary = host.postgres.runs_as_primary();
    if is_primary {
        begin_timeline(host, ctx);
        if let Some(cluster) = host.postgres.cluster() {
            host.wal_files.collect_segments(cluster, host.postgres.flushed(), ctx.now);
            let written = cluster.wal.len() - cluster.wal.start_of(cluster.wal.timeline());
            if written > WAL_KEEP_RECORDS {
                host.wal_files.request_incomplete(cluster.system_identifier, ctx.now);
            }
        }
    } else if let Some(cluster) = host.postgres.cluster().filter(|it| it.standby) {
        host.wal_files.follow(cluster);
    }
    if host.postgres.removed {
        host.wal_files.lose(&mut ctx.archives);
    }
    let has_archiver = match is_primary {
        true => host.postgres.is_active(),
        false => host.daemon.is_some() && !host.frozen,
    };
    if !has_archiver || !can_archive(ctx) {
        return;
    }
    let files = &mut host.wal_files;
    while let Some(next) = files.pending.front() {
        let archive = ctx.archives.own_mut(next.system_identifier);
        let is_due = ctx.now >= next.completed_at.saturating_add(storage.lag_ms);
        if !is_due || is_primary && blocks_archiver(archive, next) {
            break;
        }
        let Some(Pending { system_identifier, file, .. }) = files.pending.pop_front() else {
            break;
        };
        let is_own = files.progress.system_identifier == system_identifier.to_string();
        if let (Some(id), true) = (file.id().filter(|_| is_own), archive.store(file)) {
            files.progress.record_archived(id);
        }
    }
}

/// Returns true if PostgreSQL's archiver fails on this segment forever. The operator removes the
/// files of a server that was promoted without Surus.
pub(crate) fn blocks_archiver(archive: &Archive, next: &Pending) -> bool {
    let is_managed = |timeline| archive.unmanaged.iter().all(|it| it.timeline != timeline);
    !next.is_set_aside
        && next.file.id().is_some_and(|id| is_managed(id.timeline))
        && archive.refuses(&next.file)
}

/// Returns true if this site's archive_command succeeds now.
pub(crate) fn can_archive(ctx: &Context) -> bool {
    let fails = ctx.environment.archiver_fails_ms;
    ctx.environment.archive.is_some_and(|storage| storage.is_available(ctx.now))
        && !fails.is_some_and(|(from, until)| (from..until).contains(&ctx.now))
}

/// Marks the history file of the host's timeline as ready, unless the host has begun it earlier.
pub(crate) fn begin_timeline(host: &mut Host, ctx: &mut Context) {
    let Some(cluster) = host.postgres.cluster() else { return };
    if ctx.environment.archive.is_none() || host.wal_files.writes(cluster) {
        return;
    }
    let (timeline, system_identifier) = (cluster.wal.timeline(), cluster.system_identifier);
    host.wal_files.begin_timeline(cluster);
    let is_unmanaged = host.postgres.is_manually_promoted() || ctx.now < host.guard.waking_until;
    let is_known = has_seen_second_primary(host, timeline, ctx.now);
    let archive = ctx.archives.own_mut(system_identifier);
    archive.backups.extend(first_record(cluster));
    let files = &mut host.wal_files;
    let retained = files.retains_from.take().filter(|(copy, _)| *copy == cluster.copy);
    let (from, is_informed) =
        (retained.map_or(u64::MAX, |it| it.1), files.progress.backlog().is_some());
    archive.inheritances.insert(timeline, Inheritance { from, is_informed });
    if is_unmanaged && let Some(first_record) = first_record(cluster) {
        let begun = UnmanagedTimeline { timeline, first_record, is_knowingly_reused: false };
        archive.unmanaged.push(begun);
    } else {
        for earlier in archive.unmanaged.iter_mut().filter(|it| it.timeline == timeline) {
            earlier.is_knowingly_reused |= is_known;
        }
    }
    if timeline > 1 && host.postgres.runs() {
        let file = File::History { timeline, switches: cluster.wal.history() };
        let pending =
            Pending { system_identifier, file, completed_at: ctx.now, is_set_aside: false };
        host.wal_files.pending.push_back(pending);
    }
}

/// Returns true if the host's daemon saw a second primary on `timeline` well before the last lease
/// ended, so that the arbiter could know of it.
fn has_seen_second_primary(host: &Host, timeline: u32, now: Millis) -> bool {
    let Some(daemon) = &host.daemon else { return false };
    let sighting = daemon.second_primaries.get(&timeline);
    sighting.is_some_and(|it| it.epoch < daemon.lease_epoch && it.at + SPREADS_MS < now)
}

/// Archives the WAL of the other site, except for the last `lag` records. A site that has stopped
/// writing also archives its incomplete last segment.
pub(crate) fn archive_remote(remote: &RemoteSite, lag: usize, ctx: &mut Context) {
    let (wal, archives) = (&remote.wal, &mut ctx.archives);
    let length = match remote.writable {
        true => wal.len().saturating_sub(lag) / SEGMENT_RECORDS * SEGMENT_RECORDS,
        false => wal.len(),
    };
    let common = archives.remote_wal.common(wal);
    if length <= common {
        return;
    }
    let history = wal.history();
    for timeline in 2..=wal.timeline() {
        archives.remote.store(File::history(timeline, &history));
    }
    let numbers = common / SEGMENT_RECORDS..length.div_ceil(SEGMENT_RECORDS);
    for file in numbers.filter_map(|number| File::segment(wal, number)) {
        archives.remote.store(file);
    }
    archives.remote_wal.truncate(common);
    archives.remote_wal.receive(wal.after(common, length - common));
}
