//! Maintains this member's copy of the record of the archived WAL, and the status files of the
//! running server.
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use super::last_backup;
use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::wal::archive_pending::Originals;
use crate::postgres::wal::archive_status::Listing;
use crate::state_files::ARCHIVE_PROGRESS;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::postgres::wal::archiving::disposition::{Disposition, Kind, Role};
use surus_pure::postgres::wal::archiving::progress::Progress;
use surus_pure::postgres::wal::archiving::report::Observation;
use surus_pure::problem::{Problem, ResultExt};

/// The interval while the server archives. A successor offers the segments of the last interval
/// again.
const INTERVAL: Duration = Duration::from_secs(1);
/// The interval for reading the time of the last backup, and for listing an unchanged pg_wal.
const SLOW_INTERVAL_MS: Millis = 20_000;
/// The minimum time between two writes of the record's file.
const SAVE_INTERVAL_MS: Millis = 3_000;
/// The delay after a failed query.
const RETRY_MS: Millis = 10_000;
/// The pause after a listing, as a multiple of its duration. A backlog can have many files.
const PAUSE_FACTOR: u64 = 10;

/// Adopts the other members' reports, applies `change`, and returns the record.
pub(crate) fn update(context: &NodeContext, change: impl FnOnce(&mut Progress)) -> Progress {
    let (view, is_standby_cluster) = (context.view(), context.dynamic().standby_cluster.is_some());
    let holder = view.cluster.lease.as_ref().map(|lease| lease.holder);
    let others = view.facts.iter().filter(|(id, _)| **id != context.id);
    let reports = others
        .filter_map(|(id, it)| Some((it.facts.archive_progress.as_deref()?, Some(*id) == holder)));
    let progress = &mut context.seen.borrow_mut().remarks.archive_progress;
    if let Some(system_identifier) = view.cluster.system_identifier() {
        progress.learn((system_identifier, is_standby_cluster), reports);
    }
    change(progress);
    progress.clone()
}

/// Returns the record with everything that the other members have reported.
pub(crate) fn current(context: &NodeContext) -> Progress {
    update(context, |_| ())
}

/// Reads the saved record. Call this before the first flow starts.
pub(crate) async fn load(context: &NodeContext) {
    let read = async {
        let server = context.server()?;
        let text = blocking(move || server.files().read(&path(&server))).await??;
        text.map(|text| serde_json::from_str(&text).context(ARCHIVE_PROGRESS)).transpose()
    };
    if let Some(Some(saved)) = read.await.or_unknown("read how far the WAL is archived") {
        update(context, |progress| *progress = saved);
    }
}

/// Records what a stopped primary has archived, so that its successor offers no duplicates.
pub(crate) async fn record_stopped(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let Some(timeline) = current(context).own_timeline else { return Ok(()) };
    let reader = server.clone();
    let is_standby = move || reader.files().exists(&reader.data_dir.join("standby.signal"));
    if blocking(is_standby.clone()).await?? {
        return Ok(());
    }
    let listing = server.list_wal(Role::FormerPrimary, Some(timeline)).await?;
    // A rewind or a copy brings the status files of a server on a later timeline.
    let is_later = |kind: Kind| matches!(kind, Kind::Segment(id) if id.timeline > timeline);
    let is_own = !listing.directory.files.iter().any(|file| is_later(file.kind));
    if is_own && !blocking(is_standby).await?? && listing.is_described_by(&current(context)) {
        update(context, |progress| progress.record_status_files(&listing.directory));
    }
    Ok(())
}

fn path(server: &Server) -> PathBuf {
    server.state_dir.join(ARCHIVE_PROGRESS)
}

/// The circumstances of a listing. pg_wal is listed again when one of them changes.
#[derive(PartialEq)]
struct Occasion {
    status_changed_at: Option<SystemTime>,
    /// The role and the timeline of the running server.
    server: Option<(Role, u32)>,
    progress: Progress,
}

#[derive(Default)]
pub(crate) struct ArchiveProgress {
    /// The start time of the server, and its archive_mode.
    mode: Option<(String, String)>,
    /// The last listing's occasion and time.
    listed: Option<(Occasion, Millis)>,
    list_at: Millis,
    backup_at: Millis,
    saved: Progress,
    save_at: Millis,
}

impl Task for ArchiveProgress {
    const SCOPE: Scope = Scope::Always;
    const RUNS_AT_START: bool = true;

    fn schedule(&self, context: &NodeContext) -> Schedule {
        match self.has_mode("off") {
            true => Schedule::every_loop_wait(context),
            false => Schedule::Every(INTERVAL),
        }
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        if clock::now() >= self.backup_at {
            self.backup_at = clock::now() + SLOW_INTERVAL_MS;
            let time =
                last_backup::publish(context).await.or_unknown("read the last backup's time");
            update(context, |progress| progress.backup_at = progress.backup_at.max(time.flatten()));
        }
        let server = context.server()?;
        let examined = Box::pin(self.examine(context, &server)).await;
        let saved = self.save(current(context), server).await;
        examined.context("could not update the archive status of the WAL").and(saved)
    }
}

impl ArchiveProgress {
    fn has_mode(&self, wanted: &str) -> bool {
        self.mode.as_ref().is_some_and(|(_, mode)| mode == wanted)
    }

    async fn examine(&mut self, context: &NodeContext, server: &Server) -> Result<(), Problem> {
        if clock::now() < self.list_at {
            return Ok(());
        }
        let (sql, is_running) = {
            let seen = context.seen.borrow();
            (seen.server.sql.clone(), seen.server.postmaster_alive)
        };
        let running = match &sql {
            Some(sql) => self.role(context, server, sql).await.map(|role| (role, sql)),
            None => None,
        };
        if running.is_none() && (is_running || sql.is_some()) {
            return Ok(());
        }
        let (reader, began) = (server.clone(), clock::now());
        let occasion = Occasion {
            status_changed_at: blocking(move || reader.wal().status_changed_at()).await?,
            server: running.map(|(role, sql)| (role, sql.timeline)),
            progress: current(context),
        };
        let is_recent =
            |(last, at): &(Occasion, Millis)| *last == occasion && began < at + SLOW_INTERVAL_MS;
        if self.listed.as_ref().is_some_and(is_recent) {
            return Ok(());
        }
        self.listed = Some((occasion, began));
        let Some((role, sql)) = running else { return record_stopped(context, server).await };
        let mut listing = server.list_wal(role, Some(sql.timeline)).await?;
        self.list_at = clock::now() + PAUSE_FACTOR * clock::now().saturating_sub(began);
        listing.directory.archives_in_recovery = self.has_mode("always");
        // A member of an earlier version would not report, and the replicas would keep their slots.
        if role == Role::Primary && context.dynamic().safe_defaults {
            report(context, server, &listing, sql).await?;
        }
        server.update_status_files(&listing, &current(context)).await?;
        match role {
            Role::Standby => set_aside_for_gap(context, server, &listing).await,
            _ => Ok(()),
        }
    }

    /// Returns the role of a running server, or `None` if its status files must not be changed.
    async fn role(
        &mut self,
        context: &NodeContext,
        server: &Server,
        sql: &SqlFacts,
    ) -> Option<Role> {
        let started = &sql.postmaster_start_time;
        if self.mode.as_ref().is_none_or(|(of, _)| of != started) {
            // The monitor reports a server that does not respond.
            self.mode = server.archive_mode().await.ok().map(|mode| (started.clone(), mode));
            self.list_at = if self.mode.is_none() { clock::now() + RETRY_MS } else { 0 };
        }
        let view = context.view();
        let is_ours = view.cluster.system_identifier() == Some(sql.system_identifier.as_str());
        let role = match sql.in_recovery {
            true => Role::Standby,
            false => view.lease.held.then_some(Role::Primary)?,
        };
        if is_ours && role == Role::Primary && self.has_mode("off") {
            update(context, |progress| progress.report_no_archiving(sql.timeline));
        }
        (is_ours && self.mode.is_some() && !self.has_mode("off")).then_some(role)
    }

    async fn save(&mut self, progress: Progress, server: Server) -> Result<(), Problem> {
        let is_unused = progress.primary.is_none() && self.saved.primary.is_none();
        if is_unused || progress == self.saved || clock::now() < self.save_at {
            return Ok(());
        }
        self.save_at = clock::now() + SAVE_INTERVAL_MS;
        let text = serde_json::to_string(&progress).context(ARCHIVE_PROGRESS)?;
        let written = blocking(move || server.files().write(&path(&server), &text)).await?;
        written.context("could not save how far the WAL is archived")?;
        self.saved = progress;
        Ok(())
    }
}

/// Sets aside the segments of a standby that neither the archive nor the primary has. They are then
/// archived as retained WAL.
async fn set_aside_for_gap(
    context: &NodeContext,
    server: &Server,
    listing: &Listing,
) -> Result<(), Problem> {
    let due = listing.with(&current(context), Disposition::Archive);
    let names = Vec::from_iter(due.into_iter().map(|(name, _)| name));
    if !names.is_empty() {
        server.preserve_unarchived(&names, Originals::Stay).await?;
    }
    Ok(())
}

/// Publishes the progress of this primary. `sql` is older than the `listing`.
async fn report(
    context: &NodeContext,
    server: &Server,
    listing: &Listing,
    sql: &SqlFacts,
) -> Result<(), Problem> {
    let before = current(context);
    if !listing.is_described_by(&before) {
        return Ok(());
    }
    let (reader, files) = (server.clone(), listing.clone());
    let backup = blocking(move || reader.wal().last_backup(&files)).await?;
    let listed = context.rest.handle.files().backups.clone();
    let backup = backup.max(listed.and_then(|summary| summary.last_start(listing.segment_bytes)));
    let seen = Observation {
        current: sql.flush_lsn.0 / listing.segment_bytes.max(1),
        segment_bytes: listing.segment_bytes,
        backup,
        restored_timeline: context.view().cluster.cutover().map(|record| record.timeline),
        now: clock::epoch_s().try_into().unwrap_or_default(),
    };
    let after = update(context, |progress| progress.report(&listing.directory, seen));
    if before != after {
        context.wake.poll.notify_one();
    }
    let [old, new] = [before, after].map(|it| it.backlog().and_then(|backlog| backlog.gap));
    if let (None, Some((first, segments))) = (old, new) {
        let first = first.name(listing.segment_bytes);
        tracing::warn!(first, segments, "neither the archive nor this server has some earlier WAL");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::postgres::wal::archiving::progress::PrimaryReport;
    use surus_pure::postgres::wal::archiving::segments::SegmentId;

    /// After a restart of all daemons, no other member can tell the successor where to begin.
    #[actix::test]
    async fn record_survives_restart_of_daemon() {
        let node = FakeNode::new("");
        let saved = update(&node.context, |progress| {
            progress.primary = Some(PrimaryReport::default());
            progress.record_archived(SegmentId { timeline: 1, number: 7 });
        });
        let server = node.context.server().expect("the node has a server");
        std::fs::create_dir_all(&server.state_dir).expect("a directory");
        assert_eq!(ArchiveProgress::default().save(saved.clone(), server).await, Ok(()));
        update(&node.context, |progress| *progress = Progress::default());
        load(&node.context).await;
        assert_eq!(current(&node.context), saved);
    }
}
