//! Finds, arms, replaces and disarms the guard process that runs next to PostgreSQL.
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use crate::guard::deadline::lock;
use crate::guard::watchdog_device::{Watchdog, disarm_stale};
use crate::guard::{Guard, lead, orphans};
use crate::node::NodeContext;
use crate::node::standby_cluster::peer_monitor;
use crate::node::task::detach;
use crate::node::watchdog::open_watchdog;
use crate::os::clock;
use crate::os::fs::create_dirs;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::datadir::remove::make_data_dir;
use crate::postgres::process::pidfd::ProcessHandle;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Phase;
use surus_pure::config::value::scalar::parse_int;
use surus_pure::flow::node::State;
use surus_pure::guard::{awaits_lease, covers};
use surus_pure::operation::{Report, StopMode};
use surus_pure::problem::{Problem, ResultExt, problem};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const REPLACE_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum time in ms for which a leader accepts writes while no guard can be started.
const UNGUARDED_MS_MAX: Millis = 10_000;

/// Finds the guard of an earlier daemon run and, if it is armed, binds it to the lease deadline.
/// Other guards of this data directory are terminated if they have nothing to guard. Postcondition:
/// every armed guard is known, unless the search failed; the next inspection then repeats it.
pub async fn find_guard(context: &Rc<NodeContext>) {
    let Ok(server) = context.server() else { return };
    let is_recorded = match Guard::is_recorded(guard_state_dir(&server)) {
        Ok(is_recorded) => is_recorded,
        Err(problem) => {
            // A guard may be armed, so consensus must not assume that it knows the deadline.
            tracing::warn!(%problem, "could not search for the guard of a previous daemon run");
            return;
        }
    };
    if context.guarding.process.borrow().is_none()
        && is_recorded
        && let Err(problem) = ensure_guard(context).await
    {
        tracing::warn!(%problem, "could not find the guard of a previous daemon run");
        return;
    }
    lock(&context.guarding.deadline).knows_guard = true;
    terminate_stray_guards(context).await;
}

/// Binds the guard to the current lease deadline and to later deadlines from consensus.
fn follow_deadline(context: &NodeContext, guard: &Guard) {
    let mut shared = lock(&context.guarding.deadline);
    shared.guard = Some(guard.handle());
    let epoch = shared.epoch;
    if let Some(latest) = shared.deadline_of(epoch) {
        guard.set_deadline(epoch, latest);
    }
}

async fn terminate_stray_guards(context: &Rc<NodeContext>) {
    let Ok(server) = context.server() else { return };
    let known = context.guarding.process.borrow().as_ref().and_then(|g| g.view().pid);
    let program = context.guarding.program.get().cloned();
    let terminating =
        move || orphans::kill_orphaned_guards(&server.data_dir, known, program.as_deref());
    match blocking(terminating).await {
        Ok(0) | Err(_) => {}
        Ok(ended) => tracing::warn!(ended, "terminated orphaned guards of a previous daemon run"),
    }
}

/// Returns the guard's state directory. It belongs to the daemon, not to PostgreSQL's OS user.
fn guard_state_dir(server: &Server) -> &Path {
    server.held.state_dir().unwrap_or(&server.state_dir)
}

fn set_guard(context: &NodeContext, guard: Option<Rc<Guard>>) {
    context.guarding.process.replace(guard).iter().for_each(|old| old.save_episodes());
}

async fn ensure_guard(context: &Rc<NodeContext>) -> Result<Rc<Guard>, Problem> {
    // Guards started concurrently would not know about each other. The lock is owned because a
    // caller may be cancelled in the meantime.
    let start_lock = context.guarding.one_at_a_time.clone().lock_owned().await;
    if let Some(guard) = context.guarding.process.borrow().clone().filter(|g| g.is_alive()) {
        return Ok(guard);
    }
    let server = context.server()?;
    // A replacement guard adopts the deadline in the shared page at a time that is not known here.
    lock(&context.guarding.deadline).knows_guard = false;
    let program = context.guarding.program.get().cloned();
    let ensure = move || {
        (Guard::ensure(&server.data_dir, guard_state_dir(&server), program.as_deref()), start_lock)
    };
    let (guard, _start_lock) = blocking(ensure).await?;
    let guard = guard.context("could not start the guard")?;
    let guard = Rc::new(guard);
    // The guard was found armed, or inherited a hung guard's grant. Renewals now apply to it.
    if guard.armed().is_some() {
        follow_deadline(context, &guard);
    }
    set_guard(context, Some(guard.clone()));
    context.guarding.changed.notify_one();
    Ok(guard)
}

/// Starts a disarmed guard as soon as a switchover or the promotion of the cluster is requested, so
/// that clients do not wait for that process to start. A failure is ignored, because arming starts
/// the guard too.
pub(crate) fn start_guard_early(context: &Rc<NodeContext>) {
    let view = context.view();
    let is_candidate = match (context.seen.borrow().node_state, &view.cluster.failover) {
        (Some(State::Following), Some(request)) => {
            request.candidate.as_ref().is_none_or(|name| *name == view.own_name)
        }
        (Some(State::StandbyLeading), _) => {
            view.cluster.standby.iter().any(|it| it.order.is_some())
        }
        _ => false,
    };
    let guarding = &context.guarding;
    // A start clears `knows_guard` until it succeeds, so a failed start is not repeated here.
    let has_no_guard = guarding.process.borrow().is_none() && lock(&guarding.deadline).knows_guard;
    if is_candidate && has_no_guard {
        let context = context.clone();
        detach(async move {
            if ensure_guard(&context).await.is_ok() {
                lock(&context.guarding.deadline).knows_guard = true;
            }
        });
    }
}

/// Arms the guard for `epoch`, starting it if needed. Waits without a timeout until the lease has a
/// future deadline. If a postmaster is running, the guard also takes a process handle on it.
///
/// # Errors
/// Returns an error if the guard does not start or respond, or if a watchdog is required and
/// unusable.
pub async fn arm_guard(context: &Rc<NodeContext>, epoch: u64) -> Result<Report, Problem> {
    peer_monitor::may_become_primary(context).await?;
    context.guarding.disarmed.set(false);
    arm(context, epoch).await.map(|()| Report::Done)
}

async fn arm(context: &Rc<NodeContext>, epoch: u64) -> Result<(), Problem> {
    prepare_data_dir(&context.server()?).await?;
    let guard = ensure_guard(context).await?;
    let is_ahead = || {
        let deadline = lock(&context.guarding.deadline).deadline_of(epoch);
        deadline.is_some_and(|at| at > clock::now())
    };
    while !is_ahead() {
        context.until_view_changes(POLL_INTERVAL).await;
    }
    // Open the watchdog first, so that nothing is armed if a required watchdog is missing.
    open_watchdog(context)?;
    // From its first armed poll on, the guard tracks the same postmaster as the daemon.
    if let Some(held) = context.server()?.postmaster_handle().await? {
        guard.watch(held.pid)?;
    }
    let not_armed = |error| format!("could not arm the guard: {error}");
    {
        // Hold one lock throughout, so that an older deadline never overwrites one from consensus.
        let mut shared = lock(&context.guarding.deadline);
        // A lease that was released in the meantime may now belong to another node.
        let ended = || problem!("lease {epoch} ended before its guard was armed");
        let latest = shared.deadline_of(epoch).ok_or_else(ended)?;
        guard.write_grant(epoch, latest).map_err(not_armed)?;
        (shared.guard, shared.knows_guard) = (Some(guard.handle()), true);
    }
    guard.wait_for_ack_async().await.map_err(not_armed)?;
    context.guarding.missing_since.set(None);
    Ok(())
}

/// Creates the parent of a missing data directory. The directory itself is left to the command that
/// populates it, if PostgreSQL's OS user is allowed to create it.
async fn prepare_data_dir(server: &Server) -> Result<(), Problem> {
    let dir = &server.data_dir;
    if let (false, Some(parent)) = (server.files().exists(dir)?, dir.parent()) {
        server
            .files()
            .at(parent, || create_dirs(parent, 0o777))
            .context(format_args!("could not create {}", parent.display()))?;
        if server.may_write(parent).await {
            return Ok(());
        }
    }
    make_data_dir(dir, server.run_as.as_ref())
}

/// Waits for the guard to exit and replaces it immediately, without waiting for housekeeping.
pub async fn watch_guard(context: Rc<NodeContext>) {
    loop {
        let guard = context.guarding.process.borrow().clone();
        // A guard that could not be armed runs but protects nothing, so retry that case soon too.
        let guard = guard.filter(|_| context.guarding.missing_since.get().is_none());
        match guard
            .as_ref()
            .map(|guard| ProcessHandle::of(guard.pid() as i32, guard.clone_pidfd()?))
        {
            Some(Ok(hold)) => {
                tokio::select! { () = hold.exited() => {}, () = context.guarding.changed.notified() => continue }
            }
            // No guard exists yet, or no descriptor is free. Housekeeping also checks the guard.
            None | Some(Err(_)) => {
                tokio::select! {
                    () = until_retry(&context) => {}
                    () = context.guarding.changed.notified() => continue,
                }
            }
        }
        replace_dead_guard(&context).await;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the next attempt to replace a guard. A node that has never had a guard needs none
/// before it holds the lease.
async fn until_retry(context: &NodeContext) {
    if context.guarding.process.borrow().is_none() {
        context.view.clone().wait_for(|view| view.lease.held).await.ok();
    }
    tokio::time::sleep(REPLACE_RETRY_INTERVAL).await;
}

/// Starts and arms a new guard if the current one has exited or hangs while the lease is held. This
/// includes a guard that exited before this daemon started.
pub async fn replace_dead_guard(context: &Rc<NodeContext>) {
    let held = context.view().lease.held;
    let dead = context.guarding.process.borrow().as_ref().is_none_or(|g| !g.is_alive());
    // This also covers a replacement guard that was started but could not be armed.
    let lacks = armed(context).is_none();
    let armed = lock(&context.guarding.deadline).guard.is_some();
    // A guard that responded too late to arming was marked missing, but has since read its page.
    if armed && !lacks {
        context.guarding.missing_since.set(None);
    }
    if !held || !(lacks && armed || !armed && is_unguarded(context)) {
        return;
    }
    tracing::warn!("PostgreSQL is accepting writes without a guard; starting a new guard");
    if dead {
        set_guard(context, None);
    }
    let epoch = lock(&context.guarding.deadline).epoch;
    context.guarding.disarmed.set(false);
    let arming = tokio::time::timeout(Duration::from_secs(2), arm(context, epoch));
    let is_armed = matches!(arming.await, Ok(Ok(())));
    // A flow may have stopped PostgreSQL and disarmed the previous guard in the meantime; the new
    // guard would then fence the next server. A server that is merely not running may be starting,
    // and needs this guard.
    if context.guarding.disarmed.get() {
        disarm_guard(context).await.ok();
    } else if !is_armed {
        tracing::error!("could not arm a guard");
        stop_unguarded(context).await;
    }
    context.publish();
}

/// Stops a writable PostgreSQL that has had no guard for too long, as nothing would fence it at
/// lease expiry if this daemon hangs. Its flow then releases the lease, unless it obtains a guard.
async fn stop_unguarded(context: &NodeContext) {
    let writes = {
        let seen = context.seen.borrow();
        seen.server.postmaster_alive && seen.phase() == Phase::Leading
    };
    let missing_since = &context.guarding.missing_since;
    if !writes || context.view().cluster.lease_expiry_is_suspended() {
        return missing_since.set(None);
    }
    let (now, since) = (clock::now(), missing_since.get());
    missing_since.set(since.or(Some(now)));
    if now < since.unwrap_or(now) + UNGUARDED_MS_MAX {
        return;
    }
    tracing::error!("stopping PostgreSQL because it is the primary and no guard can be started");
    let Ok(server) = context.server() else { return };
    if let Err(problem) = server.stop(StopMode::Immediate, None).await {
        tracing::error!(%problem, "could not stop PostgreSQL, which is accepting writes without a guard; kill it \
             manually");
    }
}

/// Retries writing the guard's state file if that failed at its start because the disk was full.
pub async fn retry_guard_record(context: &Rc<NodeContext>) {
    let Some(guard) = context.guarding.process.borrow().clone() else { return };
    if let Err(error) = guard.ensure_pid_file() {
        context.warn_once(&format!(
            "could not write the guard's state file: {error}; free some space in raft.data_dir"
        ));
    }
}

/// Updates the conditions that determine how early the guard must act.
pub(crate) fn update_lead(context: &NodeContext) {
    let seen = context.seen.borrow();
    let pending = seen.settings.pending_restart.get("max_connections");
    let former = pending.and_then(|change| parse_int(&change["old_value"], None));
    lead::record_conditions(former.map(i64::unsigned_abs));
}

/// Returns true if PostgreSQL runs as a primary and no active flow arms or disarms the guard.
fn is_unguarded(context: &NodeContext) -> bool {
    let seen = context.seen.borrow();
    let writes = seen.server.sql.as_ref().is_some_and(|sql| !sql.in_recovery);
    seen.server.postmaster_alive && writes && seen.phase() == Phase::Leading
}

/// Checks that the guard is running and armed for `epoch`. Required before any step toward writes.
///
/// # Errors
/// Returns an error if the guard is not armed for `epoch` or its deadline has passed.
pub fn must_be_armed(context: &NodeContext, epoch: u64) -> Result<(), Problem> {
    let armed = armed(context);
    if covers(armed, epoch, clock::now()) {
        return Ok(());
    }
    Err(problem!("the guard is not armed for epoch {epoch}: {armed:?}"))
}

/// Calls [`awaits_lease`] for this node's guard.
pub fn is_lease_awaited(context: &NodeContext, epoch: u64) -> bool {
    awaits_lease(armed(context), epoch, clock::now())
}

/// Returns the epoch and deadline for which the guard is armed, if it is running.
fn armed(context: &NodeContext) -> Option<(u64, Millis)> {
    let guard = context.guarding.process.borrow();
    guard.as_ref().and_then(|g| g.armed().filter(|_| g.is_alive()))
}

/// Disarms the guard and closes the watchdog. The guard process keeps running.
///
/// # Errors
/// Returns an error, and leaves the guard armed, if a PostgreSQL that may accept writes is running
/// or this cannot be determined.
pub async fn disarm_guard(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let Ok(server) = context.server() else { return Ok(Report::Done) };
    if !server.cannot_write().await? {
        return Err("PostgreSQL is still running, so the guard stays armed".into());
    }
    let watchdog = {
        let mut shared = lock(&context.guarding.deadline);
        shared.guard = None;
        shared.watchdog.take()
    };
    let guard = context.guarding.process.borrow().clone();
    // If the guard is armed but no watchdog is open, the watchdog of a previous daemon run may
    // still be active. This applies even if the guard is late with its polls.
    if watchdog.is_none() && guard.as_ref().is_some_and(|guard| guard.armed().is_some()) {
        disarm_stale(&context.config().watchdog);
    }
    watchdog.into_iter().for_each(Watchdog::disarm);
    context.guarding.disarmed.set(true);
    if let Some(guard) = guard {
        guard.disarm();
    }
    Ok(Report::Done)
}

#[cfg(test)]
mod tests;
