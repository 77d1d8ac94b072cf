//! Changes synchronous_standby_names.
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::oneshot;
use tracing::Level;

use super::standby;
use crate::consensus::Propose;
use crate::log::warn_once::OrUnknown;
use crate::log::{self, PLANNED_OUTAGE_MS};
use crate::node::NodeContext;
use crate::node::config_files;
use crate::node::health::monitor;
use crate::postgres::Server;
use surus_pure::cluster::RaftId;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::sync::first_standbys::{APPLY_MS, FirstSetting, NewPrimary};
use surus_pure::cluster::sync::{
    LEAVE_MS, STRICT_PLACEHOLDER, commits_wait_for, lacks_standbys, must_leave_before_stop,
    waits_for_absent_standbys, waits_for_nobody,
};
use surus_pure::config::SynchronousMode;
use surus_pure::operation::Report;
use surus_pure::postgres::state::PgState;
use surus_pure::problem::Problem;

/// Begins with Patroni's message, which alerts match.
pub(crate) const NO_STANDBY_IN_STRICT_MODE: &str = "No active replication connections from Patroni \
    members and synchronous_mode_strict is requested: commits wait until a standby is available";
const SETTING: &str = "synchronous_standby_names";
/// Timeout for the value to take effect. The next HA loop iteration retries.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Applies a synchronous_standby_names value. If commits do not wait for any standby yet, a
/// nonexistent standby is set first, until commits are observed to wait. An empty value leaves the
/// operator's value, if any, in effect.
///
/// # Errors
/// Returns an error if the value does not take effect in time. The previous or the intermediate
/// value may then be in effect.
pub async fn set_names(context: &Rc<NodeContext>, value: String) -> Result<Report, Problem> {
    let done = apply_value(context, value).await;
    // The next decision needs the effective value, even after a partial failure.
    monitor::poll(context, 0).await;
    if context.seen.borrow().server.sql.as_ref().is_some_and(waits_for_absent_standbys) {
        // The standbys of a new primary connect late. `status_log` warns if they do not.
        let is_new = context.since_last_transition() < PLANNED_OUTAGE_MS;
        log::emit!(if is_new { Level::INFO } else { Level::WARN }, "{NO_STANDBY_IN_STRICT_MODE}");
    }
    done.map(|()| Report::Done)
}

/// Makes the first commits of a standby that is about to be promoted wait for synchronous standbys,
/// and proposes them as the set. `reserved` is the timeline of the promotion.
///
/// # Errors
/// Returns an error if a binding setting does not take effect, which must prevent the promotion.
pub(super) async fn name_first_standbys(
    context: &Rc<NodeContext>,
    server: &Server,
    reserved: u32,
) -> Result<(), Problem> {
    if context.dynamic().synchronous_mode == SynchronousMode::Off {
        return Ok(());
    }
    // A daemon that has resumed the promotion after a restart may not have polled yet.
    if context.seen.borrow().server.sql.is_none() {
        monitor::poll(context, 0).await;
    }
    if context.seen.borrow().server.sql.as_ref().is_some_and(|sql| !sql.in_recovery) {
        return Ok(());
    }
    let written = config_files::synchronous_standby_names(context, server)?;
    let mut applied = None;
    if let Some(first) =
        as_new_primary(context, |it| it.setting_before_promotion(written.as_deref()))
    {
        applied = apply_before_promotion(context, server, &first).await?.then_some(first.value);
    }
    if applied.is_some() && as_new_primary(context, |it| it.may_confirm_to_previous_leader()) {
        let stopped = standby::stop_confirming(context, server).await;
        applied = applied.filter(|_| stopped.or_unknown("stop the WAL receiver").is_some());
        monitor::poll(context, 0).await;
    }
    if let Some(command) = as_new_primary(context, |it| it.first_set(applied.as_deref(), reserved))
    {
        // The entry is committed during the promotion. If it is lost, the usual steps replace it.
        context.consensus.do_send(Propose(command, oneshot::channel().0));
    }
    Ok(())
}

/// Calls `decide` with the last poll of the local server. If a running server cannot be polled, no
/// replica is expected, because nothing would end the wait for one that stays away.
fn as_new_primary<T>(context: &NodeContext, decide: impl FnOnce(NewPrimary) -> T) -> T {
    let (view, dynamic) = (context.view(), context.dynamic());
    let (sql, copy) = {
        let seen = context.seen.borrow();
        (seen.server.sql.clone(), seen.local_copy.id)
    };
    // The operator's own setting is about to select asynchronous mode.
    let is_overridden =
        |sql: &SqlFacts| dynamic.has_default_mode && sql.has_own_standby_names == Some(true);
    let mut others = context.reports(&view).running(view.raft.disconnected());
    let is_starting = sql.is_none() && context.pg_state() == PgState::Starting;
    others.retain(|_| sql.as_ref().map_or(is_starting, |sql| !is_overridden(sql)));
    let (name, cluster, sql) = (&view.own_name, &view.cluster, &sql.unwrap_or_default());
    decide(NewPrimary { name, copy, sql, is_starting, cluster, dynamic: &dynamic, others: &others })
}

/// Writes the setting of a standby. Returns true if the checkpointer has read it. Otherwise the
/// setting is the placeholder, because a value that names standbys must have been read.
async fn apply_before_promotion(
    context: &Rc<NodeContext>,
    server: &Server,
    first: &FirstSetting,
) -> Result<bool, Problem> {
    let write = async |value: &str| {
        *context.sync_names.borrow_mut() = Some(value.to_owned());
        let upstream = context.flows.borrow().upstream_in_use().flatten();
        server.reload_with(&config_files::files(context, server, Some(&upstream)).await?).await
    };
    write(&first.value).await?;
    if first.value == STRICT_PLACEHOLDER && !first.is_binding {
        // Nothing relies on this value, and a starting server could not confirm it.
        return Ok(false);
    }
    let show = async {
        let shown = server.await_setting(SETTING, &first.value, APPLY_TIMEOUT).await;
        monitor::poll(context, 0).await;
        shown
    };
    let reload = server.reload_checkpointer(Duration::from_millis(APPLY_MS));
    let is_read = match tokio::join!(show, reload) {
        (Err(problem), _) if first.is_binding => return Err(problem),
        (shown, is_read) => shown.and(is_read),
    };
    if is_read.or_unknown("check that commits will wait for a standby") == Some(true) {
        return Ok(true);
    }
    if first.is_binding {
        // The checkpointer reads the setting before a restartpoint.
        server.checkpoint_in(server.preemptive_session().await?, "CHECKPOINT").await?;
    } else {
        tracing::info!("the checkpointer is busy, so the first commits may not wait for a standby");
        write(STRICT_PLACEHOLDER).await?;
    }
    Ok(first.is_binding)
}

/// Waits briefly until a new primary in a synchronous mode has its standbys. An immediate checkpoint
/// must not begin earlier, because the checkpointer reads no setting until it has finished.
pub(super) async fn await_first_standby(context: &NodeContext) {
    let names_nobody = || {
        let seen = context.seen.borrow();
        let mut polls = seen.server.sql.iter();
        polls.any(|sql| waits_for_nobody(&sql.synchronous_standby_names) || lacks_standbys(sql))
    };
    let named = async {
        while context.dynamic().synchronous_mode != SynchronousMode::Off && names_nobody() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(APPLY_TIMEOUT, named).await.ok();
}

/// Lets the leader replace this standby in the synchronous set before a shutdown of the daemon or a
/// reinitialization. The restart flow waits in a separate state.
pub(super) async fn leave_before_planned_stop(context: &Rc<NodeContext>) {
    let view = context.view();
    let leader = view.cluster.leader().and_then(|name| context.reports(&view).named(name));
    if view.cluster.sync.is_some() && must_leave_before_stop(&context.own_facts(), leader) {
        tokio::time::timeout(Duration::from_millis(LEAVE_MS), leave_set(context)).await.ok();
    }
}

/// Waits until commits no longer wait for this standby.
pub async fn leave_set(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    // The leader removes a standby from the synchronous set once it learns of its restart.
    monitor::poll(context, 0).await;
    loop {
        let view = context.view();
        let report_of = |id: &RaftId| context.reports(&view).get(*id);
        if !commits_wait_for(&view.own_name, &view.cluster, report_of) {
            return Ok(Report::Done);
        }
        context.until_view_changes(POLL_INTERVAL).await;
    }
}

async fn apply_value(context: &Rc<NodeContext>, value: String) -> Result<(), Problem> {
    let server = context.server()?;
    if value.is_empty() && config_files::operator_sets_names(context) {
        *context.sync_names.borrow_mut() = None;
        let files = config_files::files(context, &server, None).await?;
        return server.reload_with(&files).await.map(|_| ());
    }
    // Nothing was acknowledged under names that match no standby, so the next value can take over
    // as the timeline's first value.
    let first = context.seen.borrow_mut().server.take_first_names();
    if !value.is_empty() && server.may_wait_for_nobody().await? {
        // The placeholder blocks all commits, so the session for the test commit must exist first.
        server.preemptive_session().await?;
        write_names(context, &server, STRICT_PLACEHOLDER).await?;
        server.await_commits_wait(APPLY_TIMEOUT, None).await?;
        let names = first.map(|timeline| (timeline, value.clone()));
        context.seen.borrow_mut().server.first_names = names;
    }
    write_names(context, &server, &value).await?;
    if waits_for_nobody(&value) { Ok(()) } else { server.release_waiting().await }
}

async fn write_names(
    context: &Rc<NodeContext>,
    server: &Server,
    value: &str,
) -> Result<(), Problem> {
    *context.sync_names.borrow_mut() = Some(value.to_owned());
    server.reload_with(&config_files::files(context, server, None).await?).await?;
    server.await_setting(SETTING, value, APPLY_TIMEOUT).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::client::urgent;
    use crate::postgres::testing::{Process, facts, server_with_columns};
    use surus_pure::cluster::state::Sync;

    /// Otherwise the standby's restart would block the leader's commits.
    #[actix::test]
    async fn standby_waits_until_removed_from_sync_set() {
        let node = FakeNode::new("");
        let leaves = async |standby: &str, at_most: Duration| {
            let sync_standby = vec![standby.to_owned()];
            node.update_view(|view| {
                view.cluster.sync = Some(Sync { sync_standby, ..Sync::default() })
            });
            let leaving = leave_set(&node.context);
            tokio::time::timeout(at_most, leaving).await.is_ok()
        };
        assert!(!leaves("n1", Duration::from_millis(200)).await);
        assert!(node.context.seen.borrow().serial > 0, "the leader is notified of the restart");
        assert!(leaves("n2", Duration::from_secs(30)).await);
    }

    /// Otherwise the replicated state would rely on standbys that no commit waits for.
    #[actix::test]
    async fn set_names_fails_if_server_does_not_apply_them() {
        let node = FakeNode::new("");
        assert!(set_names(&node.context, "n2".into()).await.is_err());
        assert!(node.context.seen.borrow().serial > 0, "the effective names are polled");
    }

    /// After a change from n2 to n3 and back, n2 would otherwise be assumed to have every
    /// acknowledged commit (P2).
    #[actix::test]
    async fn replacing_names_clears_first_names() {
        let node = FakeNode::new("");
        node.context.seen.borrow_mut().server.first_names = Some((1, "n2".into()));
        set_names(&node.context, "n3".into()).await.expect_err("no server applies the names");
        assert_eq!(node.context.seen.borrow().server.first_names, None);
    }

    /// Otherwise clients would hang after a leader change, because a standby that is caught up
    /// reports only every ten seconds.
    #[actix::test]
    async fn waiting_commits_are_released_after_names_change() {
        let node = FakeNode::new("");
        node.install_programs();
        let server = node.context.server().expect("the node has a server");
        let _running = Process::start(&server, "postgres", "trap : HUP");
        let (query_sender, queries) = std::sync::mpsc::channel();
        let login = server_with_columns(move |query| {
            query_sender.send(query.contains(urgent::IS_ANY_COMMIT_WAITING)).ok();
            match query.contains("surus_facts") {
                true => facts(false, 1),
                false => vec![("names", String::from("n2"))],
            }
        });
        node.runs_at(login.await);
        assert_eq!(set_names(&node.context, "n2".into()).await, Ok(Report::Done));
        assert!(queries.try_iter().any(|is_sync_rep_query| is_sync_rep_query));
    }
}
