//! Detects that the primary's archiver makes no progress, whether its command fails or hangs.
use std::rc::Rc;
use std::time::Duration;

use super::progress;
use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::wal::archive_history::Archiving;
use surus_pure::cluster::Millis;
use surus_pure::postgres::wal::archiving::disposition::{Kind, Role, WalFile};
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
        for file in waiting.iter().filter(|name| name.ends_with(".partial")) {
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

/// Looks up the name of a partial segment in the archive, because a duplicate blocks the archiver.
async fn skip_if_archived(context: &NodeContext, file: &str) -> Result<(), Problem> {
    let Some(command) = context.configured_restore_command() else { return Ok(()) };
    let server = context.server()?;
    let is_name_in_archive = server.restore_error(&command, file, CHECK_INTERVAL).await?.is_none();
    let mut listing = server.list_wal(Role::Primary, None).await?;
    let status = listing.names.iter().position(|name| name == file);
    let Some(status) = status.map(|at| listing.directory.files[at].status) else { return Ok(()) };
    listing.names = vec![file.to_owned()];
    listing.directory.files = vec![WalFile { kind: Kind::Partial { is_name_in_archive }, status }];
    server.update_status_files(&listing, &progress::current(context)).await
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
        for name in &names {
            std::fs::write(server.wal().wal_dir().join(name), "").expect("written");
            std::fs::write(server.wal().status_path(name, "ready"), "").expect("written");
        }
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
