//! Stores the WAL of both sites in their archives. It consumes no random numbers.
use crate::engine::context::Context;
use crate::model::archive::{File, SEGMENT_RECORDS};
use crate::model::host::Host;
use crate::model::remote_site::RemoteSite;
use crate::model::wal_files::Pending;

/// Marks a primary's complete segments as ready, and archives the host's files that are due. After
/// the primary has stopped, the daemon archives the remaining files.
pub(crate) fn run(host: &mut Host, ctx: &mut Context) {
    let Some(storage) = ctx.environment.archive else { return };
    let is_primary = host.postgres.runs_as_primary();
    if is_primary {
        notice_promotion(host, ctx);
        if let Some(cluster) = host.postgres.cluster() {
            host.wal_files.collect_segments(cluster, host.postgres.flushed(), ctx.now);
        }
    }
    let has_archiver = match is_primary {
        true => host.postgres.is_active(),
        false => host.daemon.is_some() && !host.frozen,
    };
    if !has_archiver || !can_archive(ctx) {
        return;
    }
    let (pending, now) = (&mut host.wal_files.pending, ctx.now);
    let is_due = |it: &&Pending| now >= it.completed_at.saturating_add(storage.lag_ms);
    let due = pending.iter().take_while(is_due).count();
    for Pending { system_identifier, file, .. } in pending.drain(..due) {
        ctx.archives.own_mut(system_identifier).store(file);
    }
}

/// Returns true if this site's archive_command succeeds now.
pub(crate) fn can_archive(ctx: &Context) -> bool {
    let fails = ctx.environment.archiver_fails_ms;
    ctx.environment.archive.is_some_and(|storage| storage.is_available(ctx.now))
        && !fails.is_some_and(|(from, until)| (from..until).contains(&ctx.now))
}

/// Lets a primary archive a timeline that it has begun. No promise covers a manual promotion, or a
/// promotion on a host that has slept beyond its lease. The timeline of such a promotion is
/// archived only if Surus keeps it.
pub(crate) fn notice_promotion(host: &mut Host, ctx: &mut Context) {
    if !host.postgres.is_manually_promoted() && ctx.now >= host.guard.waking_until {
        begin_timeline(host, ctx);
    }
}

/// Marks the history file of the host's timeline as ready, unless the host has begun it earlier.
pub(crate) fn begin_timeline(host: &mut Host, ctx: &mut Context) {
    let Some(cluster) = host.postgres.cluster() else { return };
    if ctx.environment.archive.is_none() || host.wal_files.writes(cluster) {
        return;
    }
    let (timeline, system_identifier) = (cluster.wal.timeline(), cluster.system_identifier);
    host.wal_files.begin_timeline(cluster);
    let first_record = cluster.wal.id(cluster.wal.start_of(timeline));
    ctx.archives.own_mut(system_identifier).backups.extend(first_record);
    if timeline > 1 && host.postgres.runs() {
        let file = File::History { timeline, switches: cluster.wal.history() };
        let pending = Pending { system_identifier, file, completed_at: ctx.now };
        host.wal_files.pending.push_back(pending);
    }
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
