//! Detects that the primary's archiver makes no progress, whether its command fails or hangs.
use std::rc::Rc;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::wal::archive_history::Archiving;
use crate::postgres::wal::archiver::ArchiveState;
use surus_pure::cluster::Millis;
use surus_pure::postgres::wal::partial_segment::{PendingFile, is_partial};
use surus_pure::problem::Problem;

const CHECK_INTERVAL: Duration = Duration::from_secs(20);
/// The time for which one file may be the next in line. PostgreSQL retries once a minute.
const STANDSTILL_MS: Millis = 90_000;

/// Publishes the value of the metric `surus_archive_failing`.
#[derive(Default)]
pub(crate) struct ArchiveBacklog {
    /// The oldest waiting file, and the time since which it has been the oldest.
    oldest: Option<(String, Millis)>,
}

impl Task for ArchiveBacklog {
    const SCOPE: Scope = Scope::Primary;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(CHECK_INTERVAL)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let server = context.server()?;
        let waiting = blocking(move || server.wal().waiting_for_archive()).await??;
        for file in waiting.iter().filter(|name| is_partial(name)) {
            let skipped = Box::pin(skip_if_archived(context, file)).await;
            skipped.or_unknown(format_args!("check whether the archive has {file}"));
        }
        // Status files can remain from a time when archive_mode was on.
        let is_failing = self.stands_still(clock::now(), waiting.into_iter().min())
            && context.server()?.archiving().await? != Archiving::Off;
        context.rest.handle.files().is_archive_failing = is_failing;
        Ok(())
    }

    fn withdraw(&mut self, context: &NodeContext) {
        self.oldest = None;
        context.rest.handle.files().is_archive_failing = false;
    }
}

/// Skips a partial segment whose name is in the archive, because it would block the archiver.
async fn skip_if_archived(context: &NodeContext, file: &str) -> Result<(), Problem> {
    let Some(command) = context.configured_restore_command() else { return Ok(()) };
    let server = context.server()?;
    let is_in_archive = server.restore_error(&command, file, CHECK_INTERVAL).await?.is_none();
    let is_waiting = server.archive_state(file).await? == ArchiveState::Waiting;
    let pending = PendingFile { name: file, is_in_archive, is_waiting };
    if pending.is_skipped() {
        tracing::info!("skipping {file}, because the archive already has a file with that name");
        server.mark_archived(file).await?;
        // The archiver sleeps for a minute after three failures.
        server.reload().await?;
    }
    Ok(())
}

impl ArchiveBacklog {
    fn stands_still(&mut self, now: Millis, oldest: Option<String>) -> bool {
        if self.oldest.as_ref().map(|(name, _)| name) != oldest.as_ref() {
            self.oldest = oldest.map(|name| (name, now));
        }
        self.oldest.as_ref().is_some_and(|(_, since)| now >= since + STANDSTILL_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;

    #[actix::test]
    async fn only_partial_segment_that_archive_has_is_skipped() {
        let node = FakeNode::new("  recovery_conf: {restore_command: 'cp DIR/%f %p'}\n");
        let server = node.context.server().expect("the node has a server");
        let names =
            ["1", "2.partial", "3.partial"].map(|end| format!("00000001000000000000000{end}"));
        server.mark_ready_for_archive(&names).expect("written");
        for name in [&names[0], &names[2]] {
            std::fs::write(node.dir.path().join(name), "").expect("written");
        }
        assert_eq!(ArchiveBacklog::default().run(&node.context).await, Ok(()));
        assert_eq!(server.wal().waiting_for_archive(), Ok(names[..2].to_vec()));
    }

    #[test]
    fn archive_is_failing_only_while_one_file_stays_oldest() {
        let mut backlog = ArchiveBacklog::default();
        let mut at = |steps: u64, oldest: Option<&str>| {
            backlog.stands_still(steps * STANDSTILL_MS, oldest.map(String::from))
        };
        assert!(!at(0, Some("1")) && !at(1, Some("2")), "a backlog that advances is no failure");
        assert!(at(2, Some("2")));
        assert!(!at(3, None) && !at(4, None));
    }
}
