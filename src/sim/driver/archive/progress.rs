//! Shares how far the WAL is archived, and handles the files in pg_wal, by the daemon's rules.
use std::collections::BTreeMap;

use crate::engine::context::Context;
use crate::model::archive::{Archive, File, SEGMENT_RECORDS};
use crate::model::host::Host;
use crate::model::wal_files::WalFiles;
use crate::postgres::archiver::can_archive;
use crate::postgres::data_directory::Cluster;
use crate::postgres::wal::length_at;
use surus_pure::postgres::wal::archiving::disposition::{
    Directory, Disposition, Kind, Role, Status, WalFile,
};
use surus_pure::postgres::wal::archiving::report::Observation;
use surus_pure::postgres::wal::archiving::segments::{History, SegmentId};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::Switch;

/// The number of inherited segments that one round archives, so that a primary can fail meanwhile.
const OFFERS_PER_ROUND: usize = 4;

/// Runs one round of the daemon's tasks.
pub(crate) fn maintain(host: &mut Host, ctx: &mut Context) {
    let Some(daemon) = host.daemon.as_ref().filter(|_| ctx.environment.archive.is_some()) else {
        return;
    };
    let (core, now) = (&daemon.core, host.local(ctx));
    let Some(identifier) = core.cluster().system_identifier() else { return };
    let holder = core.cluster().lease.as_ref().map(|lease| lease.holder);
    let others = core.received_facts().iter().filter(|(id, _)| **id != core.id());
    let reports = others
        .filter_map(|(id, it)| Some((it.facts.archive_progress.as_deref()?, Some(*id) == holder)));
    let files = &mut host.wal_files;
    files.progress.learn((identifier, core.dynamic().standby_cluster.is_some()), reports);
    let is_ours = |it: &&Cluster| it.system_identifier.to_string() == identifier;
    let cluster = host.postgres.cluster().filter(is_ours).filter(|_| !host.postgres.removed);
    let Some(cluster) = cluster else { return };
    let role = match (cluster.standby, host.postgres.runs()) {
        (true, true) => Role::Standby,
        (false, false) if files.writes(cluster) => Role::FormerPrimary,
        (false, true) if files.writes(cluster) && core.live_lease(now).is_some() => Role::Primary,
        _ => return,
    };
    let (is_accepted, length) = (can_archive(ctx), host.postgres.flushed());
    if role == Role::Primary {
        // PostgreSQL creates a segment's `.ready` file before it reports a later position.
        files.collect_segments(cluster, length, ctx.now);
    }
    let archive = ctx.archives.own_mut(cluster.system_identifier);
    let directory = list(files, (cluster, length), archive, role);
    match role {
        Role::Primary => {
            let (current, segment_bytes) =
                ((length / SEGMENT_RECORDS) as u64, SEGMENT_RECORDS as u64);
            let seen = Observation { current, segment_bytes, ..Observation::default() };
            files.progress.report(&directory, seen);
        }
        Role::FormerPrimary => files.progress.record_status_files(&directory),
        Role::Standby | Role::Copy => {}
    }
    let mut offers = if is_accepted { OFFERS_PER_ROUND } else { 0 };
    for (file, disposition) in directory.files.iter().zip(directory.dispositions(&files.progress)) {
        let Kind::Segment(id) = file.kind else { continue };
        if disposition == Disposition::MarkArchived {
            files.mark_archived(cluster.system_identifier, id);
        } else if disposition == Disposition::Archive && file.status != Status::Ready && offers > 0
        {
            offers -= 1;
            if File::segment(&cluster.wal, id.number as usize).is_some_and(|it| archive.store(it)) {
                files.progress.record_archived(id);
            }
        }
    }
}

/// Lists pg_wal, whose WAL has `length` records. The unit of the LSNs is a record.
fn list(
    wal_files: &WalFiles,
    (cluster, length): (&Cluster, usize),
    archive: &Archive,
    role: Role,
) -> Directory {
    let in_records = |it: Switch| Switch { at: Lsn(length_at(it.at) as u64), ..it };
    let switches: Vec<Switch> = cluster.wal.history().into_iter().map(in_records).collect();
    let history = History::new(cluster.wal.timeline(), &switches, SEGMENT_RECORDS as u64);
    let waiting = |is_set_aside: bool| {
        let own =
            wal_files.pending.iter().filter(|it| it.system_identifier == cluster.system_identifier);
        own.filter(move |it| it.is_set_aside == is_set_aside).filter_map(|it| it.file.id())
    };
    let mut files: BTreeMap<SegmentId, Status> = BTreeMap::new();
    let slots = cluster.slots.all.values().map(|slot| slot.restart_lsn);
    let kept = (length_at(slots.fold(cluster.slots.redo_lsn, Lsn::min)) / SEGMENT_RECORDS) as u64;
    let current = (length / SEGMENT_RECORDS) as u64;
    // A primary removes none of its own segments before it has archived them.
    let is_unarchived = |it: &u64| role != Role::Standby && !archive.has(history.at(*it));
    let unarchived = (history.first..kept).filter(is_unarchived);
    for id in (kept..=current).chain(unarchived).map(|number| history.at(number)) {
        let is_received = role == Role::Standby || id.timeline < history.timeline;
        let is_done = id.number < current && (is_received || archive.has(id));
        files.insert(id, if is_done { Status::Done } else { Status::Missing });
    }
    files.extend(wal_files.incomplete.iter().filter_map(File::id).map(|id| (id, Status::Missing)));
    files.extend(waiting(false).map(|id| (id, Status::Ready)));
    let last = files.iter().rev().find(|(_, status)| **status != Status::Missing).map(|it| *it.0);
    let file = |(id, status)| WalFile { kind: Kind::Segment(id), status };
    Directory {
        role,
        last,
        history,
        archives_in_recovery: false,
        files: files.into_iter().map(file).collect(),
        set_aside: waiting(true).collect(),
    }
}
