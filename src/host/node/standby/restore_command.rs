//! Starts a standby without a restore_command that hangs or kills PostgreSQL, and re-enables the
//! command later, by the rules in [`surus_pure::node::standby::archive_bypass`].
use std::rc::Rc;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::node::config_files::{StartLimits, files_with_limits};
use crate::node::standby::streaming_check::streams;
use crate::node::standby::{foreign_history, repair};
use crate::node::task::detach;
use crate::node::{NodeContext, config_files};
use crate::postgres::Server;
use crate::postgres::conf::files::ConfFiles;
use crate::postgres::postmaster::start::Ready;
use surus_pure::cluster::Millis;
use surus_pure::config::FAST_STOP_MS_MAX;
use surus_pure::node::standby::archive_bypass::Start;
use surus_pure::node::standby::repair::Symptom;
use surus_pure::operation::{Source, StopMode};
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::problem::Problem;

/// A recovery has no time limit. The flow or the promotion that awaits it detects a standstill.
pub const RECOVERY_MAX: Duration = Duration::MAX;
/// Interval between checks whether the standby is streaming.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const BLOCKED: &str = "startup is blocked by a restore_command that does not return; restarting \
    PostgreSQL without it";

/// Starts PostgreSQL with `files` and waits until it is `ready`. `standby` is `None` for a primary;
/// for a standby it holds the upstream, if there is one. If a standby's restore_command hangs or
/// may have caused PostgreSQL to exit, the standby is restarted without it, and housekeeping
/// restores the command later. A standby follows no foreign timeline. Returns true if the files are
/// in effect unmodified.
///
/// # Errors
/// Returns an error if PostgreSQL exited or could not be stopped.
pub async fn start(
    context: &Rc<NodeContext>,
    server: &Server,
    files: &ConfFiles,
    (standby, ready): (Option<&Option<Source>>, Ready),
) -> Result<bool, Problem> {
    let Some(upstream) = standby else {
        return server.start(files, RECOVERY_MAX, ready).await.map(|_| true);
    };
    let command = foreign_history::command_in(files);
    let limits =
        foreign_history::limits_at_start(context, server, command, upstream.is_some()).await;
    let limited = &Box::pin(files_with_limits(context, server, upstream, files, limits)).await?;
    if limits.without_archive {
        disable_restore_command(context);
        return server.start(limited, RECOVERY_MAX, ready).await.map(|_| false);
    }
    let Some(patience) = restore_timeout(context, server, limited, upstream.is_some()).await?
    else {
        return server.start(limited, RECOVERY_MAX, ready).await.map(|_| true);
    };
    let first_error = tokio::select! {
        started = server.start(limited, RECOVERY_MAX, ready) => {
            let Err(problem) = started else { return Ok(true) };
            let in_recovery = server.exited_in_archive_recovery().await;
            if in_recovery.or_unknown("determine why PostgreSQL exited") != Some(true) {
                return Err(problem);
            }
            Some(problem)
        }
        child = server.restore_command_hangs(patience) => {
            tracing::warn!(child, "{BLOCKED}");
            None
        }
    };
    server.stop(StopMode::Fast, Some(Duration::from_millis(FAST_STOP_MS_MAX))).await?;
    start_without(context, server, upstream, files).await?;
    // Only a successful second start points to restore_command as the cause.
    if let Some(problem) = first_error {
        tracing::warn!(%problem, "PostgreSQL started only without restore_command");
    }
    Ok(false)
}

/// Starts a standby without its restore_command, which housekeeping restores later.
pub(crate) async fn start_without(
    context: &Rc<NodeContext>,
    server: &Server,
    upstream: &Option<Source>,
    files: &ConfFiles,
) -> Result<(), Problem> {
    // The first start may have copied a foreign history file to pg_wal.
    let limits = foreign_history::limits_at_start(context, server, None, false).await;
    let limits = StartLimits { without_archive: true, ..limits };
    let without = Box::pin(files_with_limits(context, server, upstream, files, limits)).await?;
    disable_restore_command(context);
    server.start(&without, RECOVERY_MAX, Ready::Accepting).await?;
    Ok(())
}

/// Waits until a standby that was already running is `ready`. If its restore_command hangs, stops
/// the standby and returns false, so that [`start_without`] can follow.
pub(crate) async fn await_or_stop(
    context: &NodeContext,
    server: &Server,
    has_upstream: bool,
    ready: impl Future<Output = Result<(), Problem>>,
) -> Result<bool, Problem> {
    let Some(patience) = command_timeout(context, server, has_upstream).await? else {
        return ready.await.map(|()| true);
    };
    let child = tokio::select! {
        ready = ready => return ready.map(|()| true),
        child = server.restore_command_hangs(patience) => child,
    };
    tracing::warn!(child, "{BLOCKED}");
    server.stop(StopMode::Fast, Some(Duration::from_millis(FAST_STOP_MS_MAX))).await?;
    Ok(false)
}

/// Reports that one run of restore_command has taken `running_ms` in a recovery that no start
/// operation awaits.
pub(super) async fn restart_if_hung(
    context: &NodeContext,
    server: &Server,
    running_ms: Millis,
) -> Result<(), Problem> {
    let needs_former_archive = config_files::needs_former_archive(context, server).await?;
    let version = server.version().await?;
    let has_upstream = context.flows.borrow().upstream_in_use().flatten().is_some();
    let start = Start { has_upstream, needs_former_archive };
    repair::report(context, Symptom::BlockedRecovery { start, version, running_ms });
    Ok(())
}

/// Records that the server will start without restore_command.
fn disable_restore_command(context: &Rc<NodeContext>) {
    repair::report(context, Symptom::ArchiveSkipped);
    // Otherwise the next housekeeping pass would rewrite the files.
    let version = context.seen.borrow().versions.dynamic;
    context.record_applied_version(version);
    watch_bypass(context);
}

/// Records that the server has exited, so that the next server starts with restore_command.
pub fn reset_restore_override(context: &NodeContext) {
    repair::report(context, Symptom::ServerExited);
}

/// Returns the timeout for one run of restore_command, or `None` if there is no command or it must
/// be waited for.
async fn restore_timeout(
    context: &NodeContext,
    server: &Server,
    files: &ConfFiles,
    has_upstream: bool,
) -> Result<Option<Duration>, Problem> {
    let conf = files.postgresql_conf.as_deref().unwrap_or_default();
    // If Surus's file does not set the command, an included file may set it.
    if setting_in(conf, "restore_command").is_some_and(|command| command.is_empty()) {
        return Ok(None);
    }
    command_timeout(context, server, has_upstream).await
}

async fn command_timeout(
    context: &NodeContext,
    server: &Server,
    has_upstream: bool,
) -> Result<Option<Duration>, Problem> {
    let needs_former_archive = config_files::needs_former_archive(context, server).await?;
    let (start, version) = (Start { has_upstream, needs_former_archive }, server.version().await?);
    let timeout = context.with_standby(|it, node| it.start_timeout_ms(node, start, version));
    Ok(timeout.map(Duration::from_millis))
}

/// Reports the standby's progress in the background for as long as restore_command is disabled.
pub(super) fn watch_bypass(context: &Rc<NodeContext>) {
    let context = context.clone();
    detach(async move {
        while repair::findings(&context).bypasses_archive {
            let activity = recovery_activity(&context).await;
            repair::report(&context, Symptom::RecoveryActivity(activity.as_deref()));
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
}

/// Returns what recovery is doing without an upstream, or `None` if unknown or streaming.
async fn recovery_activity(context: &NodeContext) -> Option<String> {
    let server = context.server().ok().filter(|_| !streams(context))?;
    server.startup_activity().await
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use serde_json::json;

    use super::*;
    use crate::node::standby::streaming_check::ADVISED_LIMIT_S;
    use crate::node::testing::{FakeNode, within};
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::flow::node::State;
    use surus_pure::node::standby::archive_bypass::{START_RESTORE_MS_MAX, URGENT_RESTORE_MS_MAX};

    const RESTORE_MAX: Duration = Duration::from_millis(START_RESTORE_MS_MAX);
    const URGENT_RESTORE_MAX: Duration = Duration::from_millis(URGENT_RESTORE_MS_MAX);

    /// A standby cluster's newest WAL may exist only in the archive. The same applies to a replica
    /// that was built without a leader.
    #[actix::test]
    async fn archive_is_skipped_only_when_members_have_all_wal() {
        let node = FakeNode::new("");
        node.install_programs();
        let server = node.context.server().expect("the node has a server");
        let limit = async |command: &str, has_upstream: bool| {
            let postgresql_conf = Some(format!("restore_command = '{command}'\n"));
            let files = ConfFiles { postgresql_conf, ..ConfFiles::default() };
            restore_timeout(&node.context, &server, &files, has_upstream)
                .await
                .expect("the timeout can be determined")
        };
        assert_eq!(limit("", true).await, None);
        assert_eq!(limit("fetch %f %p", true).await, Some(RESTORE_MAX));
        let included = restore_timeout(&node.context, &server, &ConfFiles::default(), true).await;
        assert_eq!(included, Ok(Some(RESTORE_MAX)), "a distribution's file may set the command");
        assert_eq!(limit("fetch %f %p", false).await, Some(URGENT_RESTORE_MAX));
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        node.set_sql_facts(SqlFacts { server_version: 160_004, ..SqlFacts::default() });
        assert!(repair::report(&node.context, Symptom::HungRestoreCommand).is_some());
        assert_eq!(limit("fetch %f %p", true).await, Some(URGENT_RESTORE_MAX));
        node.context.seen.borrow_mut().node_state = Some(State::Building);
        assert_eq!(limit("fetch %f %p", false).await, None);
        assert_eq!(limit("fetch %f %p", true).await, Some(URGENT_RESTORE_MAX));
        node.configure(&json!({"standby_cluster": {"host": "10.1.0.1"}}));
        assert_eq!(limit("fetch %f %p", true).await, None);
        node.configure(&json!({}));
        node.update_view(|view| view.cluster.binds_from = 2);
        let conf = server.data_dir.join("postgresql.conf");
        std::fs::write(conf, "restore_command = 'fetch %f %p'\n").expect("written");
        assert_eq!(
            limit("fetch %f %p", true).await,
            None,
            "the previously followed site has needed WAL"
        );
    }

    /// An operator who follows the advice avoids the restarts, so the advised timeout must expire
    /// before Surus's own.
    #[test]
    fn advised_restore_timeout_expires_before_restart() {
        assert!(Duration::from_secs(ADVISED_LIMIT_S) < RESTORE_MAX);
        let page = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
            .join("docs/reference/hooks.md");
        let page = std::fs::read_to_string(page).expect("the page exists");
        assert!(page.contains(&format!("`timeout {ADVISED_LIMIT_S}`")));
    }

    /// The server would get the command back only at its next start, and may need it earlier.
    #[actix::test]
    async fn archive_is_not_skipped_if_reload_cannot_reenable_it() {
        let node = FakeNode::new("");
        node.install("postgres", "echo 'postgres (PostgreSQL) 13.22'");
        let server = node.context.server().expect("the node has a server");
        let postgresql_conf = Some(String::from("restore_command = 'fetch'\n"));
        let files = ConfFiles { postgresql_conf, ..ConfFiles::default() };
        assert_eq!(restore_timeout(&node.context, &server, &files, true).await, Ok(None));
        let without_upstream = restore_timeout(&node.context, &server, &files, false).await;
        assert_eq!(
            without_upstream,
            Ok(Some(URGENT_RESTORE_MAX)),
            "otherwise no member could become leader"
        );
    }

    /// The next server may also block on the archive, and would get the command back before it
    /// streams.
    #[actix::test]
    async fn pending_reenable_does_not_affect_next_server() {
        let node = FakeNode::new("");
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        let replication_state = Some(String::from("streaming"));
        node.set_sql_facts(SqlFacts {
            in_recovery: true,
            replication_state,
            ..SqlFacts::default()
        });
        let is_reenabled = async |has_ended: bool| {
            disable_restore_command(&node.context);
            assert!(repair::findings(&node.context).bypasses_archive);
            if has_ended {
                reset_restore_override(&node.context);
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
            assert!(!repair::findings(&node.context).bypasses_archive);
            node.context.wake.housekeeping.take()
        };
        assert!(!is_reenabled(true).await && is_reenabled(false).await);
    }

    #[actix::test]
    async fn restore_command_is_reenabled_once_standby_streams() {
        let node = FakeNode::new("");
        node.context.seen.borrow_mut().versions.dynamic = Some(3);
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        disable_restore_command(&node.context);
        let is_rewritten = || node.context.seen.borrow().versions.applied.is_none();
        assert!(!within(2 * POLL_INTERVAL, is_rewritten).await);
        assert!(repair::findings(&node.context).bypasses_archive);
        let replication_state = Some(String::from("streaming"));
        node.set_sql_facts(SqlFacts {
            in_recovery: true,
            replication_state,
            ..SqlFacts::default()
        });
        assert!(within(Duration::from_secs(30), is_rewritten).await);
        assert!(!repair::findings(&node.context).bypasses_archive);
        assert!(node.context.wake.housekeeping.get());
    }
}
