//! The HA loop. Computes the situation on every change and at least once per `loop_wait`, and sends
//! it to the `node` flow. Also runs housekeeping once per `loop_wait`.
pub(crate) mod guard_report;
mod inputs;
mod preparation;
mod rejoin_note;
mod rollout;
mod scheduled_restart;
pub(crate) mod second_primaries;
pub(crate) mod status_log;
mod wait_log;

use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::Recipient;
use tokio::sync::watch;

use crate::node::config_files;
use crate::node::flow_actor::SituationChanged;
use crate::node::health::monitor;
use crate::node::hooks::callbacks;
use crate::node::maintenance::patroni_dynamic_json;
use crate::node::slots::{logical, physical, synchronized};
use crate::node::standby::paused_replay;
use crate::node::takeover::HistoryImport;
use crate::node::task::{Scope, during};
use crate::node::{NodeContext, takeover, watchdog};
use crate::operations::guard;
use crate::os::{clock, pulse};
use inputs::Stops;
use rollout::RolloutFlow;
use scheduled_restart::{restart_due_in_ms, run_scheduled_restart};
use surus_pure::config::Dynamic;
use surus_pure::node::lease_in_pause::Leadership;
use surus_pure::view::View;

pub use inputs::situation;

/// Maximum time for which housekeeping waits for the poll that is due at the same time.
const POLL_WAIT_MS: u64 = 50;

/// Runs the HA loop until the `node` flow has finished.
pub(crate) async fn run_cycles(
    context: Rc<NodeContext>,
    node: impl Into<Recipient<SituationChanged>>,
) {
    let (node, mut view) = (node.into(), context.view.clone());
    let mut history = HistoryImport::default();
    let rollout = RolloutFlow::default();
    let mut housekeeping_at = clock::now();
    context.seen.borrow_mut().started_at = Some(housekeeping_at);
    while !context.is_over.get() {
        view.mark_unchanged();
        refresh_dynamic(&context);
        run_scheduled_restart(&context);
        send_situation(&context, &node, &rollout);
        // Housekeeping normally starts when the poll at its pulse has published the facts. It then
        // needs no separate wakeup.
        let loop_wait_ms = context.dynamic().loop_wait_ms;
        let poll_ms = POLL_WAIT_MS.min(loop_wait_ms / 20);
        if clock::now() + poll_ms >= housekeeping_at || context.wake.housekeeping.replace(false) {
            let until_pulse = pulse::remaining(Duration::from_millis(loop_wait_ms));
            housekeeping_at = clock::now() + until_pulse.as_millis() as u64 + poll_ms;
            tokio::select! {
                () = run_housekeeping(&context, &mut history) => {}
                never = follow_view(&context, &node, &rollout, view.clone()) => match never {},
            }
        }
        let sleep_time = Duration::from_millis(next_wake(&context, housekeeping_at));
        tokio::select! {
            changed = view.changed() => if changed.is_err() { return },
            () = context.wake.cycle.notified() => {}
            () = tokio::time::sleep(sleep_time) => {}
        }
    }
}

fn send_situation(
    context: &Rc<NodeContext>,
    node: &Recipient<SituationChanged>,
    rollout: &RolloutFlow,
) {
    callbacks::adopted(context);
    callbacks::lost_leadership(context);
    callbacks::resumed(context);
    watchdog::maintain_watchdog(context, false);
    guard::start_guard_early(context);
    let before = preparation::Status::of(context);
    let built = inputs::build(context, Stops::Prepared);
    rollout.attend(context, &built);
    preparation::attend(context, before, built.checkpoint);
    node.do_send(SituationChanged(Arc::new(built.situation)));
}

/// Sends the situation for each new view while housekeeping is blocked on PostgreSQL or a disk, so
/// that a lease grant is not delayed. A view with a new configuration, and all later views, must
/// wait, because a housekeeping pass uses a single configuration.
async fn follow_view(
    context: &Rc<NodeContext>,
    node: &Recipient<SituationChanged>,
    rollout: &RolloutFlow,
    mut view: watch::Receiver<Arc<View>>,
) -> Infallible {
    let is_config_current =
        || context.seen.borrow().versions.dynamic == config_version(&context.view());
    while view.changed().await.is_ok() && is_config_current() {
        send_situation(context, node, rollout);
    }
    std::future::pending().await
}

/// Returns the configuration version, or `None` if the cluster has no configuration yet.
fn config_version(view: &View) -> Option<u64> {
    view.cluster.config.as_ref().map(|_| view.cluster.config_version)
}

/// Returns the milliseconds (at least 1) until the next HA loop iteration: the earliest of
/// housekeeping, the lease deadline, the expiry of a report, a retry, the end of a wait in the
/// situation, and a scheduled restart.
fn next_wake(context: &NodeContext, housekeeping_at: u64) -> u64 {
    let now = clock::now();
    let expiry = context.reports(&context.view()).next_expiry().filter(|at| *at > now);
    let housekeeping_at = expiry.map_or(housekeeping_at, |at| at.min(housekeeping_at));
    let retry = context.flows.borrow().retries.sync.due_at(now);
    let housekeeping_at = retry.map_or(housekeeping_at, |at| at.min(housekeeping_at));
    let review = context.seen.borrow().situations.due_at();
    let housekeeping_at = review.map_or(housekeeping_at, |at| at.min(housekeeping_at));
    let deadline = context.view().lease.deadline.filter(|at| *at > now);
    let next = deadline.map_or(housekeeping_at, |at| at.min(housekeeping_at)).saturating_sub(now);
    restart_due_in_ms(context).map_or(next, |due| due.min(next)).max(1)
}

async fn run_housekeeping(context: &Rc<NodeContext>, history: &mut HistoryImport) {
    monitor::watch_data(context).await;
    if context.awaits_adoption() {
        let runs = context.seen.borrow().server.postmaster_alive;
        takeover::survey(context, &context.observed_data(), runs).await;
    } else if !context.guarding.has_suspended() {
        maintain_server(context, history).await;
    }
    guard::replace_dead_guard(context).await;
    guard::retry_guard_record(context).await;
    guard::update_lead(context);
    watchdog::maintain_watchdog(context, true);
    context.publish();
    if status_log::is_status_informative(context) {
        context.log_status();
    }
}

/// Applies the cluster's configuration to the server. These steps must run in this order and with
/// one configuration. Other periodic work belongs in a [`crate::node::task::Task`]. The steps that
/// write configuration files need no scope, because older files never replace newer ones.
async fn maintain_server(context: &Rc<NodeContext>, history: &mut HistoryImport) {
    save_for_patroni(context).await;
    follow_configuration(context).await;
    monitor::refresh_pending_restart(context).await;
    // This must run first. Dropping a slot that is still listed in synchronized_standby_slots would
    // block every consumer.
    synchronized::update_awaited_slots(context).await;
    during(context, Scope::Epoch, physical::maintain_slots(context)).await;
    during(context, Scope::Epoch, paused_replay::check_paused_replay(context)).await;
    context.seen.borrow().housekeeping.notify_waiters();
    history.proceed(context).await;
    status_log::warn_unknown_upstream(context);
}

/// The limit of logged warnings per configuration. More would flood the log and delay the HA loop.
const LOGGED_WARNINGS_MAX: usize = 100;

/// Makes the replicated configuration effective for subsequent decisions.
pub fn refresh_dynamic(context: &Rc<NodeContext>) {
    let view = context.view();
    let version = config_version(&view);
    if context.seen.borrow().versions.dynamic == version {
        return;
    }
    let mut dynamic = view.cluster.dynamic();
    if context.config().refuses_commands {
        dynamic.refuse_commands();
    }
    for warning in dynamic.warnings.iter().take(LOGGED_WARNINGS_MAX) {
        // The parser's warnings already name their source.
        let warning = warning.trim_start_matches("dynamic configuration: ");
        tracing::warn!("dynamic configuration: {warning}");
    }
    if let more @ 1.. = dynamic.warnings.len().saturating_sub(LOGGED_WARNINGS_MAX) {
        tracing::warn!("dynamic configuration: {more} more warnings; see GET /config/warnings");
    }
    // The request for a promotion changes no file, and a reload would prolong the pause of writes.
    let is_request = dynamic.leaves_standby
        && *context.dynamic() == Dynamic { leaves_standby: false, ..dynamic.clone() };
    {
        let seen = &mut *context.seen.borrow_mut();
        let previous = std::mem::replace(&mut seen.versions.dynamic, version);
        if is_request && previous.is_some() && seen.versions.applied == previous {
            seen.versions.applied = version;
        }
        seen.adoption.plan = None;
    }
    let resumes = context.dynamic().pause && !dynamic.pause;
    context.dynamic.send_replace(Arc::new(dynamic));
    if resumes && let Err(problem) = watchdog::change_watchdog(context) {
        tracing::error!(
            "could not reopen the watchdog after the pause: {problem}; continuing as leader \
             without it"
        );
    }
    context.wake.housekeeping.set(true);
}

async fn follow_configuration(context: &Rc<NodeContext>) {
    let version = context.seen.borrow().versions.dynamic;
    // During bootstrap the configuration is left unchanged. It is applied afterwards.
    let is_applied = context.seen.borrow().versions.applied == version;
    let is_applied = is_applied && !logical::synchronization::is_worker_missing(context);
    let is_applied = is_applied && !context.is_site_record_outdated();
    let is_applied = is_applied && !config_files::wal_zeroing_is_due(context);
    if is_applied && !config_files::former_archive_is_obsolete(context)
        || context.is_bootstrapping()
        || keeps_files(context)
    {
        return;
    }
    let site_record = context.site_record();
    match config_files::try_apply_configuration(context, false).await {
        Ok(true) => {
            context.record_applied_version(version);
            context.record_published(site_record);
        }
        // The next housekeeping pass retries.
        Ok(false) => return,
        Err(problem) => {
            context.warn_of_failure(&format!("could not apply the configuration: {problem}"));
        }
    }
    context.wake.cycle.notify_one();
}

/// Returns true while a pause forbids rewriting the configuration files.
fn keeps_files(context: &NodeContext) -> bool {
    let (view, own) = (context.view(), context.own_facts());
    let facts = |id| if id == context.id { Some(&own) } else { context.reports(&view).get(id) };
    let has_applied = context.seen.borrow().versions.applied.is_some();
    Leadership::of(&view.cluster, &context.dynamic(), facts).keeps_files(has_applied)
}

/// Writes `patroni.dynamic.json` if the configuration has changed or the data is a new copy. This
/// does not depend on PostgreSQL having applied the configuration. A failed write is retried.
pub(crate) async fn save_for_patroni(context: &NodeContext) {
    let copy = context.seen.borrow().local_copy.id;
    let current = config_version(&context.view()).map(|version| (version, copy));
    if context.seen.borrow().versions.saved == current || context.is_bootstrapping() {
        return;
    }
    match patroni_dynamic_json::write_patroni_cache(context).await {
        Ok(true) => context.seen.borrow_mut().versions.saved = current,
        Ok(false) => {}
        Err(problem) => context
            .warn_once(&format!("could not save the dynamic configuration for Patroni: {problem}")),
    }
}

#[cfg(test)]
mod housekeeping_tests;
#[cfg(test)]
mod tests;
