//! Archives the WAL that this member has set aside or inherited, while the node is in service.
use std::rc::Rc;
use std::time::Duration;

use super::inherited_wal::InheritedWal;
use super::pending_wal::{
    archive, archives_in_recovery, describe, primary_setting, report_unarchived,
};
use super::set_aside::SetAside;
use crate::log::warn_once::OrUnknown;
use crate::node::task::{Schedule, Scope, Task, during};
use crate::node::{NodeContext, config_files};
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::wal::archive_history::Archiving;
use crate::postgres::wal::archive_pending::ArchiveOutcome;
use surus_pure::backoff::{Backoff, LONGEST_DELAY_MS, Limits};
use surus_pure::cluster::Millis;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::wal::archive_route::{Circumstances, HOLD, Hold, Route};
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
    inherited: InheritedWal,
    /// True once this task has run archive_command, for which the archiver may still be waiting.
    has_run_command: bool,
}

impl Task for RetainedWal {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::AfterHousekeeping
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        if let Err(problem) = self.inherited.archive(context).await {
            context.warn_of_failure(&problem.to_string());
        }
        let is_due = self.backoff.is_due(clock::now(), context.backoff_conditions());
        let is_retry = is_due && self.backoff.has_failed();
        if clock::now() < self.check_at && !is_retry {
            return Ok(());
        }
        remove_archived(context).await.or_unknown("remove retained WAL that is in the archive");
        let archived =
            if is_due { self.archive(context, &context.server()?).await } else { Ok(()) };
        // A start that overlaps the end of the command writes its files later, so this is repeated.
        if self.has_run_command && is_archiver_held(&context.server()?).await? {
            config_files::request_rewrite(context);
        }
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
        let (last, segments) = (&mut self.refused_last, SetAside::find(context, server).await?);
        let (attempt, delays) = match (&archiving, current(context, found).route()) {
            (Archiving::Off | Archiving::Waiting, _) => return Ok(()),
            (_, Route::Archiver) => {
                let attempt = server.archive_preserved(None, Duration::ZERO, last);
                (during(context, Scope::Role, attempt).await, ARCHIVER_DELAYS)
            }
            (Archiving::Command(command), Route::Command) => {
                self.has_run_command = true;
                let attempt = server.archive_preserved(Some(command), Duration::MAX, last);
                (while_no_archiver_may_start(context, server, found, attempt).await, COMMAND_DELAYS)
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
        let Some(outcome) = attempt else { return segments.record_removed(context, server).await };
        let outcome = async { segments.settle(context, server, outcome?).await }.await;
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

/// Removes the segments that another member has archived, unless each may have its own archive.
async fn remove_archived(context: &NodeContext) -> Result<(), Problem> {
    let server = context.server()?;
    let segments = SetAside::find(context, &server).await?;
    if segments.is_empty() || archives_in_recovery(context, &server).await {
        return Ok(());
    }
    segments.remove_archived(context, &server).await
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

/// Adds this member's current role to the result of [`inspect`].
fn current(context: &NodeContext, found: Circumstances) -> Circumstances {
    let cluster = &context.view().cluster;
    let is_holder = cluster.lease.as_ref().is_some_and(|lease| lease.holder == context.id);
    let may_become_primary = is_holder && !cluster.only_follows(&context.dynamic());
    let in_recovery = context.seen.borrow().server.sql.as_ref().map(|sql| sql.in_recovery);
    Circumstances { may_become_primary, in_recovery, ..found }
}

/// Runs `work` until the server may start an archiver, and then until the end of its current
/// command. A command that stands still ends by its own limit.
async fn while_no_archiver_may_start<T>(
    context: &NodeContext,
    server: &Server,
    found: Circumstances,
    work: impl Future<Output = T>,
) -> Option<T> {
    let must_be_killed = async {
        // The role is read first, because a promotion writes the files before it changes.
        while current(context, found).may_finish(hold(server).await) {
            context.until_view_changes(ROUTE_POLL_INTERVAL).await;
        }
    };
    let last_command_ends = async {
        while current(context, found).route() == Route::Command {
            context.until_view_changes(ROUTE_POLL_INTERVAL).await;
        }
        // The lock is fair, so `work` cannot start another command first.
        tokio::select! {
            biased;
            turn = server.held.archiving.lock() => Some(turn),
            () = must_be_killed => None,
        }
    };
    tokio::select! {
        biased;
        _turn = last_command_ends => None,
        done = work => Some(done),
    }
}

/// Unreadable files count as the case in which the archiver would not wait.
async fn hold(server: &Server) -> Hold {
    let altered = server.auto_conf().await.map(|text| setting_in(&text, "archive_command"));
    match (altered, is_archiver_held(server).await) {
        (Ok(None), Ok(true)) => Hold::Written,
        (Ok(None), Ok(false)) => Hold::Pending,
        _ => Hold::Overridden,
    }
}

async fn is_archiver_held(server: &Server) -> Result<bool, Problem> {
    let server = server.clone();
    Ok(blocking(move || server.conf_text()).await??.is_some_and(|text| text.contains(HOLD)))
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

    /// A killed command could leave a partial file in the archive.
    #[actix::test]
    async fn running_command_finishes_after_grant_of_lease() {
        let command = "echo >> DIR/runs; until test -e DIR/go; do sleep 0.01; done; touch DIR/done";
        let node = retaining_node(command).await;
        node.install_programs();
        let (context, file) = (&node.context, |name: &str| node.dir.path().join(name));
        let server = context.server().expect("the node has a server");
        let holds_archiver = async || {
            let files = config_files::files(context, &server, None).await.expect("files");
            files.postgresql_conf.is_some_and(|text| text.ends_with(HOLD))
        };
        let grant = async {
            assert!(within(Duration::from_secs(30), || file("runs").exists()).await);
            node.lease(1);
            tokio::time::sleep(4 * ROUTE_POLL_INTERVAL).await;
            assert!(holds_archiver().await);
            fs::write(file("go"), "").expect("written");
        };
        let mut task = RetainedWal::default();
        assert_eq!(tokio::join!(task.run(context), grant).0, Ok(()));
        assert!(file("done").exists() && !holds_archiver().await);
        assert_eq!(fs::read(file("runs")).expect("the command ran").len(), 1);
    }

    /// The promoted server's archiver would run the same command at the same time.
    #[actix::test]
    async fn command_ends_with_grant_of_lease_if_archiver_cannot_be_held() {
        let node = retaining_node("false").await;
        let altered = format!(
            "archive_command = 'echo >> {}/runs; exec sleep 600'",
            node.dir.path().display()
        );
        fs::write(node.dir.path().join("data/postgresql.auto.conf"), altered).expect("written");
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
