//! Archives the WAL that a former primary has retained, while the node is in service.
use std::rc::Rc;
use std::time::Duration;

use super::pending_wal::{archive, describe, primary_setting, report_unarchived};
use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task, during};
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::wal::archive_history::Archiving;
use crate::postgres::wal::archive_pending::ArchiveOutcome;
use surus_pure::backoff::{Backoff, LONGEST_DELAY_MS, Limits};
use surus_pure::cluster::Millis;
use surus_pure::postgres::wal::archive_route::{Circumstances, Route};
use surus_pure::problem::{Problem, ResultExt, problem};

/// Interval between checks for retained WAL.
const CHECK_INTERVAL_MS: Millis = 10_000;
/// Maximum interval between checks whether an archiver may start while Surus runs archive_command.
const ROUTE_POLL_INTERVAL: Duration = Duration::from_millis(50);
const COMMAND_DELAYS: Limits = Limits { first_ms: 10_000, longest_ms: LONGEST_DELAY_MS };
/// The archiver handles no other WAL while it retries a failing file.
const ARCHIVER_DELAYS: Limits = Limits { first_ms: LONGEST_DELAY_MS, longest_ms: LONGEST_DELAY_MS };

#[derive(Default)]
pub(crate) struct RetainedWal {
    /// The time of the next check.
    check_at: Millis,
    backoff: Backoff,
    /// The number of files that this task has archived.
    archived: u64,
    /// The file at which the last attempt gave up; empty if it reached all files.
    refused_last: String,
}

impl Task for RetainedWal {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::AfterHousekeeping
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let is_due = self.backoff.is_due(clock::now(), context.backoff_conditions());
        let is_retry = is_due && self.backoff.has_failed();
        if clock::now() < self.check_at && !is_retry {
            return Ok(());
        }
        let archived =
            if is_due { self.archive(context, &context.server()?).await } else { Ok(()) };
        report_unarchived(context, &context.server()?).await;
        self.check_at = clock::now() + CHECK_INTERVAL_MS;
        archived.context("could not archive retained WAL")
    }
}

impl RetainedWal {
    pub(super) async fn archive(
        &mut self,
        context: &NodeContext,
        server: &Server,
    ) -> Result<(), Problem> {
        let poll = server.clone();
        if blocking(move || poll.preserved_files()).await??.is_empty() {
            self.backoff.record_success();
            return Ok(());
        }
        let archiving = archive(context, server).await;
        let found = inspect(context, server, &archiving).await?;
        let last = &mut self.refused_last;
        let (attempt, delays) = match (&archiving, route(context, found)) {
            (Archiving::Off | Archiving::Waiting, _) => return Ok(()),
            (_, Route::Archiver) => {
                let attempt = server.archive_preserved(None, Duration::ZERO, last);
                (during(context, Scope::Role, attempt).await, ARCHIVER_DELAYS)
            }
            (Archiving::Command(command), Route::Command) => {
                let attempt = server.archive_preserved(Some(command), Duration::MAX, last);
                (while_no_archiver_may_start(context, found, attempt).await, COMMAND_DELAYS)
            }
            (Archiving::Command(_), Route::Wait) => return Ok(()),
            (Archiving::Library, _) => {
                return Err(problem!(
                    "archive_library will archive the files in {} once this member is the leader; \
                     alternatively, copy them to the archive and remove them from that directory",
                    server.wal().unarchived_dir().display()
                ));
            }
        };
        // An attempt that a change of role has ended is neither a failure nor a success.
        let Some(outcome) = attempt else { return Ok(()) };
        let result = outcome.and_then(|outcome| self.evaluate(server, outcome));
        match result {
            Ok(()) => self.backoff.record_success(),
            Err(_) => self.backoff.record_failure(clock::now(), delays, self.archived),
        }
        result
    }

    /// Counts and logs the archived files, and returns an error if any file is left.
    fn evaluate(&mut self, server: &Server, outcome: ArchiveOutcome) -> Result<(), Problem> {
        if !outcome.archived.is_empty() {
            self.archived += outcome.archived.len() as u64;
            tracing::info!(files = describe(&outcome.archived), "archived retained WAL");
        }
        match outcome.left.len() {
            0 => Ok(()),
            left => Err(problem!(
                "{left} files in {} are not in the archive: {}",
                server.wal().unarchived_dir().display(),
                outcome.problem
            )),
        }
    }
}

/// Returns the circumstances that the server's processes and files show.
async fn inspect(
    context: &NodeContext,
    server: &Server,
    archiving: &Archiving,
) -> Result<Circumstances, Problem> {
    // If the settings are unreadable, `archiving` is a command that archives nothing.
    let mode = primary_setting(context, server, "archive_mode").await.unwrap_or_default();
    let (reader, is_stopped) = (server.clone(), server.postmaster_handle().await?.is_none());
    let has_pending_wal =
        is_stopped && !blocking(move || reader.wal().waiting_for_archive()).await??.is_empty();
    Ok(Circumstances {
        has_archiver: server.archiver_pid().await?.is_some(),
        uses_library: *archiving == Archiving::Library,
        archives_in_recovery: mode.is_some_and(|mode| mode.eq_ignore_ascii_case("always")),
        has_pending_wal,
        ..Circumstances::default()
    })
}

/// Returns the route for the result of [`inspect`] and this member's current role.
fn route(context: &NodeContext, found: Circumstances) -> Route {
    let cluster = &context.view().cluster;
    let is_holder = cluster.lease.as_ref().is_some_and(|lease| lease.holder == context.id);
    let may_become_primary = is_holder && !cluster.only_follows(&context.dynamic());
    let in_recovery = context.seen.borrow().server.sql.as_ref().map(|sql| sql.in_recovery);
    Circumstances { may_become_primary, in_recovery, ..found }.route()
}

/// Runs `work` until the server may start an archiver. A killed command can leave a partial file in
/// the archive, so the work survives other changes of role, such as the start of a standby.
async fn while_no_archiver_may_start<T>(
    context: &NodeContext,
    found: Circumstances,
    work: impl Future<Output = T>,
) -> Option<T> {
    let route_changes = async {
        while route(context, found) == Route::Command {
            context.until_view_changes(ROUTE_POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = route_changes => None,
        done = work => Some(done),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::node::testing::{FakeNode, within};
    use crate::postgres::wal::archive_pending::Originals;

    /// Returns a stopped node that has retained 20 segments and archives with `command`.
    async fn retaining_node(command: &str) -> FakeNode {
        let settings = format!("archive_mode: 'on', archive_command: '{command}'");
        let node = FakeNode::new(&format!("  parameters: {{{settings}}}\n"));
        let server = node.context.server().expect("the node has a server");
        let names: Vec<String> = (1..=20).map(|it| format!("0000000100000000{it:08X}")).collect();
        for name in &names {
            fs::write(server.data_dir.join("pg_wal").join(name), "").expect("written");
        }
        server.preserve_unarchived(&names, Originals::Stay).await.expect("retained");
        node
    }

    #[actix::test]
    async fn failing_command_runs_twice_per_attempt_and_again_after_reload() {
        let node = retaining_node("echo >> DIR/runs; test -e DIR/repaired").await;
        let runs = || fs::read(node.dir.path().join("runs")).expect("the command ran").len();
        let mut task = RetainedWal::default();
        assert!(task.run(&node.context).await.is_err());
        task.check_at = 0;
        assert_eq!((task.run(&node.context).await, runs()), (Ok(()), 2));
        fs::write(node.dir.path().join("repaired"), "").expect("written");
        node.context.seen.borrow_mut().reloads += 1;
        assert_eq!((task.run(&node.context).await, runs()), (Ok(()), 22));
    }

    /// The promoted server's archiver would run the same command at the same time.
    #[actix::test]
    async fn command_ends_with_grant_of_lease() {
        let node = retaining_node("echo >> DIR/runs; exec sleep 600").await;
        let (mut task, runs) = (RetainedWal::default(), node.dir.path().join("runs"));
        let grant = async {
            let has_run = || fs::read(&runs).is_ok_and(|lines| !lines.is_empty());
            assert!(within(Duration::from_secs(30), has_run).await);
            node.lease(1);
        };
        assert_eq!(tokio::join!(task.run(&node.context), grant).0, Ok(()));
        task.check_at = 0;
        assert_eq!(task.run(&node.context).await, Ok(()));
        assert_eq!(fs::read(runs).expect("the command ran").len(), 1);
    }
}
