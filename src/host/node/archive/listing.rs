//! Lists the backups for the leader's summary, and for a restore.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::clock;
use surus_pure::backoff::Conditions;
use surus_pure::cluster::Millis;
use surus_pure::cluster::backups::source::Source;
use surus_pure::cluster::backups::summary::Summary;
use surus_pure::cluster::backups::{Ancestry, Listing};
use surus_pure::problem::Problem;

/// The interval for checking whether a reading is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The circumstances of a reading. The backups are listed again when one of them changes.
#[derive(PartialEq)]
struct Occasion {
    conditions: Conditions,
    /// The leader's timeline, and the newest one whose history is recorded.
    timelines: (u32, Option<u32>),
    /// The time of the file `last-backup`.
    backup_at: Option<i64>,
    /// True until `on_cutover` has ended, which usually takes a backup.
    is_following_up: bool,
}

#[derive(Default)]
pub(crate) struct BackupListing {
    occasion: Option<Occasion>,
    source: Option<Source>,
    due_at: Millis,
    /// The number of readings on this occasion.
    repeats: u32,
}

impl Task for BackupListing {
    const SCOPE: Scope = Scope::Role;

    fn schedule(&self, context: &NodeContext) -> Schedule {
        match self.source {
            Some(_) => Schedule::Every(CHECK_INTERVAL),
            None => Schedule::every_loop_wait(context),
        }
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let (view, config) = (context.view(), context.config());
        let leads = view.cluster.leader() == Some(&config.name);
        let Some(identifier) = view.cluster.system_identifier().filter(|_| leads) else {
            self.withdraw(context);
            return Ok(());
        };
        let Some(occasion) = occasion(context) else { return Ok(()) };
        let timeline = occasion.timelines.0;
        if self.occasion.as_ref() != Some(&occasion) {
            let source = Source::of_cluster(&config, &context.settings());
            if source != self.source {
                self.withdraw(context);
            }
            *self = BackupListing { occasion: Some(occasion), source, due_at: 0, repeats: 0 };
        }
        let began = clock::now();
        let Some(source) = self.source.as_ref().filter(|_| began >= self.due_at) else {
            return Ok(());
        };
        let listing = Box::pin(read(context, source)).await;
        let fresh = Summary {
            epoch: view.cluster.epoch,
            system_identifier: identifier.to_owned(),
            ..Summary::default()
        };
        let published = context.rest.handle.files().backups.as_deref().cloned();
        let mut summary = published.filter(|it| it.epoch == fresh.epoch).unwrap_or(fresh);
        let now = clock::epoch_s().try_into().unwrap_or_default();
        let before = summary.problem.take();
        summary.record(&listing, &Ancestry::of(&view.cluster.timelines, timeline), now);
        if let (None, Some(problem)) = (before, &summary.problem) {
            tracing::warn!("could not list the backups: {problem}");
        }
        let took_ms = clock::now().saturating_sub(began);
        self.due_at = clock::now() + summary.pause_ms(took_ms, self.repeats);
        self.repeats = self.repeats.saturating_add(1);
        context.rest.handle.files().backups = Some(summary.into());
        context.wake.poll.notify_one();
        Ok(())
    }

    fn withdraw(&mut self, context: &NodeContext) {
        *self = BackupListing::default();
        context.rest.handle.files().backups = None;
    }
}

/// Returns `None` while the leader's server does not report its timeline, or awaits its promotion.
fn occasion(context: &NodeContext) -> Option<Occasion> {
    let (view, is_standby_cluster) = (context.view(), context.dynamic().standby_cluster.is_some());
    let conditions = context.backoff_conditions();
    let seen = context.seen.borrow();
    let sql = seen.server.sql.as_ref().filter(|sql| is_standby_cluster || !sql.in_recovery)?;
    Some(Occasion {
        conditions,
        timelines: (sql.timeline, view.cluster.timelines.newest()),
        backup_at: seen.remarks.archive_progress.backup_at,
        is_following_up: view.cluster.cutover().is_some_and(|record| record.needs_follow_up),
    })
}

/// Lists the cluster's backups now.
pub(crate) async fn read(context: &NodeContext, source: &Source) -> Result<Listing, Problem> {
    let view = context.view();
    let identifier = view.cluster.system_identifier().ok_or("the cluster is not initialized")?;
    let backlog = context.seen.borrow().remarks.archive_progress.backlog();
    let mut listing = context.server()?.list_backups(source, identifier).await?;
    if let Some(archive) = &mut listing.archive {
        archive.pending_from = backlog.map(|backlog| backlog.next.number);
    }
    Ok(listing)
}
