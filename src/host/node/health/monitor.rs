//! Polls PostgreSQL and publishes the facts.
pub(crate) mod crash;
mod held_wal;
mod pending_restart;
mod postmaster;
pub(crate) mod replay_timeline;
mod sort_order;

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use crate::consensus::NodeRequest;
use crate::node::NodeContext;
use crate::node::health::second_primary;
use crate::node::task::detach;
use crate::os::procfs::blocking;
use crate::os::{clock, pulse};
use crate::postgres::client::error::Refusal;
use crate::postgres::client::owner::{close_sessions, hasten_logins};
use crate::postgres::process::pidfd::ProcessHandle;
use crate::postgres::replication::shared_monitor;
use surus_pure::cluster::consistency::{self, Contradiction, Polled};
use surus_pure::cluster::facts::sql::{SqlFacts, SqlFailure};
use surus_pure::cluster::failover::health;
use surus_pure::cluster::failover::reception::shared_position;
use surus_pure::config::POLL_MS_MAX;
use surus_pure::postgres::guc::session_options::status_query_timeout_ms;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::postgres::wal::DEFAULT_SEGMENT_BYTES;
use surus_pure::postgres::wal::timeline_history::Switch;
use surus_pure::problem::Problem;
use surus_pure::view::View;

pub(crate) use held_wal::WalEndSearch;
pub use pending_restart::{pending_restart, refresh_pending_restart};
pub use postmaster::{PostgresDied, watch_data, watch_postmaster};
pub use shared_monitor::session;

/// Polls once per `loop_wait` or [`POLL_MS_MAX`], whichever is shorter, on each request from
/// consensus, and after each change.
pub async fn keep_polling(
    context: Rc<NodeContext>,
    mut requests: mpsc::UnboundedReceiver<NodeRequest>,
) {
    loop {
        let interval = Duration::from_millis(context.dynamic().loop_wait_ms.min(POLL_MS_MAX));
        let requested_rounds = tokio::select! {
            request = requests.recv() => match request {
                Some(first) => rounds(first, &mut requests),
                None => return,
            },
            () = context.wake.poll.notified() => BTreeSet::from([0]),
            () = pulse::wait(interval) => BTreeSet::from([0]),
        };
        poll_for(&context, &requested_rounds).await;
    }
}

/// Returns the distinct rounds of all pending requests. A single poll that starts now answers all
/// of them, so no request queues behind polls for other requests.
fn rounds(
    first: NodeRequest,
    requests: &mut mpsc::UnboundedReceiver<NodeRequest>,
) -> BTreeSet<u64> {
    let waiting = std::iter::from_fn(|| requests.try_recv().ok());
    std::iter::once(first).chain(waiting).map(|NodeRequest::AskFresh(round)| round).collect()
}

/// Polls PostgreSQL once, if it is running, and publishes the facts. The facts carry the consensus
/// `round` that requested them, or 0 if unrequested.
pub async fn poll(context: &Rc<NodeContext>, round: u64) {
    poll_for(context, &BTreeSet::from([round])).await;
}

/// Records the postmaster that is shutting down, or that there is none, and publishes a change.
pub(super) async fn record_shutdown(context: &Rc<NodeContext>, found: Option<Arc<ProcessHandle>>) {
    if context.seen.borrow().server.is_shutting_down() != found.is_some() {
        context.seen.borrow_mut().server.stopping = found;
        poll(context, 0).await;
    }
}

async fn poll_for(context: &Rc<NodeContext>, rounds: &BTreeSet<u64>) {
    let before = fingerprint(context);
    // The operation that awaits the recovery of a restored server has the only way to reach it.
    let doing = context.seen.borrow().shown.doing.map(|(_, state)| state);
    if context.is_isolated() || doing == Some(PgState::StartingAfterBootstrap) {
        let server = &mut context.seen.borrow_mut().server;
        (server.sql, server.sql_failure) = (None, None);
    } else if context.guarding.has_suspended() {
        // A suspended server does not respond, and its last facts remain true.
    } else if context.seen.borrow().server.postmaster_alive {
        let (started, earlier) = (clock::now(), context.view());
        let ours = context.sync_names.borrow().is_some();
        let number = context.seen.borrow_mut().server.looks.begin();
        let mut result = query(context).await;
        if let Ok(sql) = &mut result {
            sort_order::review(context, sql).await;
            held_wal::add_unreplayed_wal(context, sql).await;
            correct_timeline(context, sql).await;
            sql.beside_on = second_primary::second_primary_timeline(context).await;
            sql.left = timeline_switch(context, sql).await;
            // The first part of a record does not advance the position, but is progress.
            sql.reception_stalled = is_reception_stalled(context, sql);
            held_wal::reduce_to_position(context, sql).await;
            mark_stalled_standbys(context, sql);
            sql.names_are_ours = ours;
            // The files are not read again after the operator has removed the names from them.
            let may_have = ours || !sql.synchronous_standby_names.is_empty();
            let in_files = context.seen.borrow().settings.has_own_standby_names;
            sql.has_own_standby_names = in_files.map(|it| it && may_have);
            sql.names_from_the_start =
                context.seen.borrow().server.names_unchanged_since_promotion(sql);
        }
        if result.is_ok() || !context.guarding.has_suspended_since(started) {
            let responded = context.seen.borrow().server.sql.is_some();
            if responded && matches!(result, Err((None, _))) {
                detach(crash::report_internal_restart(context.clone()));
            }
            record_poll(context, number, result);
            check_consistency(context, &earlier);
        }
        second_primary::record_writes(context).await;
    }
    for round in rounds {
        context.send_report(*round);
    }
    if fingerprint(context) != before {
        context.wake.cycle.notify_one();
    }
}

/// Corrects the timeline in a standby's facts, or records that it is unknown.
async fn correct_timeline(context: &NodeContext, sql: &mut SqlFacts) {
    let found = if sql.in_recovery {
        replay_timeline::correct(context, sql).await.map(Some)
    } else {
        Ok(None)
    };
    if let Err(problem) = &found {
        context.warn_of_failed_query(&format!("could not find the replay timeline: {problem}"));
    }
    let server = &mut context.seen.borrow_mut().server;
    server.contradictions.is_timeline_unknown = found.is_err();
    if let Ok(Some(replay)) = found {
        server.replay = Some(replay);
    }
}

/// Compares the last poll with the reports in `earlier`, which is a view from before that poll.
fn check_consistency(context: &NodeContext, earlier: &View) {
    let (view, reports) = (context.view(), context.reports(earlier).others());
    let seen = &mut *context.seen.borrow_mut();
    let Some(sql) = &seen.server.sql else { return };
    let own = Polled { name: &view.own_name, copy: seen.local_copy.id, sql };
    // The size matters only at a page boundary, where `reduce_to_position` has read it.
    let segment_bytes = seen.server.segment_bytes.as_ref().map_or(DEFAULT_SEGMENT_BYTES, |it| it.1);
    let previous = &seen.server.contradictions;
    let known = consistency::review(previous, &view.cluster, own, &reports, segment_bytes);
    let [before, now] =
        [previous, &known].map(|known| Contradiction::among(known, own, view.cluster.leader()));
    match now.filter(|now| before.is_none_or(|it| it.to_string() != now.to_string())) {
        // This is an ordinary result of a failover, and the comparison with the leader repairs it.
        Some(found @ Contradiction::PastFork(_)) => tracing::info!("{found}"),
        Some(found) => tracing::error!("{found}; run `surus doctor`"),
        None => {}
    }
    seen.server.contradictions = known;
}

/// Returns true if a standby's WAL reception has stalled relative to its source: the leader, or the
/// remote server if this node is a standby leader.
fn is_reception_stalled(context: &NodeContext, sql: &SqlFacts) -> bool {
    let view = context.view();
    let leader = view.cluster.lease.as_ref().filter(|lease| lease.holder != context.id);
    let leader = leader.and_then(|lease| view.facts.get(&lease.holder)?.facts.sql.as_ref());
    let mut seen = context.seen.borrow_mut();
    let (position, source_end) = match leader {
        Some(leader) => (shared_position(leader, sql, sql.position()), leader.position()),
        None => (sql.position(), seen.remote.as_ref().map(|it| it.position).unwrap_or_default()),
    };
    let is_streaming = sql.streams_on(sql.timeline);
    seen.server.reception.observe(clock::now(), is_streaming, position, source_end)
        && sql.in_recovery
}

fn mark_stalled_standbys(context: &NodeContext, sql: &mut SqlFacts) {
    let (view, ttl_ms) = (context.view(), context.dynamic().ttl_ms);
    let (now, reports) = (clock::now(), (context.reports(&view).all(), &*view.raft.lost));
    context.seen.borrow_mut().server.confirmations.mark(now, ttl_ms, &view.cluster, reports, sql);
}

/// Returns the point at which the server's timeline forked from its parent. It is read once per
/// timeline and server start, because rebuilt data may have a different timeline with the same
/// number. A standby has the history file before any WAL of a new timeline. The file is read on
/// another thread, because this thread must remain able to report a hanging disk.
async fn timeline_switch(context: &NodeContext, sql: &SqlFacts) -> Option<Switch> {
    let of = (sql.timeline, sql.postmaster_start_time.clone());
    let known = context.seen.borrow().server.left.clone().filter(|(known, _)| *known == of);
    if let Some((_, left)) = known {
        return left;
    }
    let history = async {
        let (server, timeline) = (context.server()?, sql.timeline);
        blocking(move || server.own_history(timeline)).await?
    };
    let left = match history.await {
        Ok(history) => history.and_then(|history| history.last().copied()),
        Err(problem) => {
            context.warn_once(&format!(
                "could not read the switch point of timeline {}: {problem}",
                sql.timeline
            ));
            return None;
        }
    };
    context.seen.borrow_mut().server.left = Some((of, left));
    left
}

/// Records the result of a poll, unless a later poll has already finished. Operations and requests
/// poll concurrently.
fn record_poll(context: &NodeContext, number: u64, result: PollResult) {
    let standby = context.standby_role();
    let mut seen = context.seen.borrow_mut();
    if !seen.server.looks.is_newest(number) {
        return;
    }
    match &result {
        Ok(sql) => seen.shown.role = if sql.in_recovery { standby } else { Role::Primary },
        Err((_, Some(in_recovery))) => {
            seen.shown.role = if *in_recovery { standby } else { Role::Primary }
        }
        Err(_) => {}
    }
    let alive = seen.server.postmaster_alive;
    let refusal = result.as_ref().err().and_then(|(refusal, _)| refusal.clone()).filter(|_| alive);
    let denied = refusal.as_ref().is_some_and(Refusal::is_denied);
    let problem = refusal.map(Problem::from);
    let sqlstate = problem.as_ref().and_then(Problem::sqlstate).map(String::from);
    let failure = problem.map(|problem| SqlFailure { text: problem.into(), denied });
    match change(seen.server.sql_failure.as_ref(), failure.as_ref(), result.is_ok()) {
        Some(Change::Denied(text)) => {
            let advice = health::advice(denied, sqlstate.as_deref());
            tracing::error!("PostgreSQL rejected Surus's login: {text}; {advice}");
        }
        // An operation that stops PostgreSQL also ends the session of a poll in progress.
        Some(Change::Failed(text)) if seen.shown.doing.is_some() => {
            tracing::info!("Surus's monitoring query was interrupted: {text}");
        }
        Some(Change::Failed(text)) => {
            tracing::warn!("Surus's monitoring query failed: {text}");
        }
        Some(Change::Ended) => tracing::info!("Surus's monitoring query is succeeding again"),
        None => {}
    }
    seen.server.sql_failure = failure;
    seen.server.sqlstate = sqlstate;
    let sql = result.ok().filter(|_| alive);
    seen.server.failures.confirmations.observe(sql.as_ref(), clock::now());
    let may_wait =
        sql.as_ref().is_some_and(|it| !it.in_recovery && !it.synchronous_standby_names.is_empty());
    seen.server.failures.waiting_commits = shared_monitor::waiting_commits().filter(|_| may_wait);
    seen.server.sql = sql;
    if seen.server.sql.is_some() || seen.server.sql_failure.is_some() {
        seen.server.wal_end = None;
    }
    if seen.server.sql.is_some() {
        seen.server.failures.record_running(clock::now());
    }
}

/// A change in the poll's failure state, with the error text.
#[derive(Debug, PartialEq, Eq)]
enum Change<'a> {
    /// PostgreSQL rejects Surus's login.
    Denied(&'a str),
    Failed(&'a str),
    Ended,
}

fn change<'a>(
    before: Option<&SqlFailure>,
    now: Option<&'a SqlFailure>,
    has_facts: bool,
) -> Option<Change<'a>> {
    match now {
        Some(now) if before == Some(now) => None,
        Some(now) if now.denied => Some(Change::Denied(&now.text)),
        Some(now) => Some(Change::Failed(&now.text)),
        None => before.filter(|_| has_facts).map(|_| Change::Ended),
    }
}

fn fingerprint(context: &NodeContext) -> (Option<bool>, bool, bool) {
    let seen = context.seen.borrow();
    let in_recovery = seen.server.sql.as_ref().map(|sql| sql.in_recovery);
    (in_recovery, seen.server.postmaster_alive, seen.server.sql_failure.is_some())
}

/// A poll's facts, or else the failure (if any) and whether the control file shows recovery.
type PollResult = Result<SqlFacts, (Option<Refusal>, Option<bool>)>;

async fn query(context: &NodeContext) -> PollResult {
    let Ok(mut server) = context.server() else { return Err((None, None)) };
    if context.seen.borrow().server.is_shutting_down() {
        // A smart shutdown waits for these sessions, in which the query would still succeed.
        close_sessions();
        return Err((None, None));
    }
    if context.flows.borrow().retries.is_urgent() {
        hasten_logins();
    }
    server.connection.statement_ms =
        Some(status_query_timeout_ms(context.dynamic().retry_timeout_ms));
    match shared_monitor::facts(&server.connection).await {
        Ok(facts) => Ok(facts),
        Err(refusal @ Refusal::Denied(_)) => {
            // A server that asks for a password has finished recovery or is in hot standby, so the
            // control file is current.
            let control = server.control_summary().await.ok();
            let in_recovery = control.map(|control| !control.out_of_recovery());
            Err((Some(refusal), in_recovery))
        }
        Err(refusal @ Refusal::Failed(_)) => Err((Some(refusal), None)),
        Err(Refusal::NotThere(problem)) => {
            tracing::debug!(%problem, "PostgreSQL did not respond");
            Err((None, None))
        }
    }
}

#[cfg(test)]
mod tests;
