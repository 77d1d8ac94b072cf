//! Runs a scheduled restart by the rules in [`surus_pure::node::requests::scheduled_restart`].
use std::rc::Rc;

use jiff::Timestamp;
use serde_json::Value;

use crate::node::NodeContext;
use crate::node::provision::preflight;
use crate::node::task::{Scope, detach, during};
use crate::os::clock;
use surus_pure::api::admin::restart;
use surus_pure::doctor::preflight::Action;
use surus_pure::node::requests::scheduled_restart::{Decision, Schedule, ServerRun};

/// Returns the time until the scheduled restart, 0 if it is overdue, or `None` if there is none.
pub(super) fn restart_due_in_ms(context: &NodeContext) -> Option<u64> {
    let stored = context.asked.scheduled_restart.borrow();
    evaluate(context, stored.get()?, |schedule| schedule.due_in_ms())
}

/// Runs or drops the scheduled restart when it is due.
pub(super) fn run_scheduled_restart(context: &Rc<NodeContext>) {
    if restart_due_in_ms(context) != Some(0) {
        return;
    }
    let Some(schedule) = context.asked.scheduled_restart.borrow_mut().take() else { return };
    let wanted = restart::of_schedule(&schedule);
    let meets_conditions = context.with_snapshot(|snapshot| restart::applies(&wanted, snapshot));
    match evaluate(context, &schedule, |schedule| schedule.decide(meets_conditions)) {
        Decision::Restart if preflight::is_serving(context) => {
            detach(check_and_restart(context.clone(), schedule, wanted.timeout_ms));
        }
        Decision::Restart => request_restart(context, wanted.timeout_ms),
        Decision::Drop(why) => {
            tracing::warn!(%schedule, "the scheduled restart {why}; dropping it");
            report_dropped(context, &schedule, why);
        }
        Decision::AlreadyRestarted => {
            tracing::info!(%schedule, "PostgreSQL has been restarted in the meantime; dropping the scheduled restart");
        }
        Decision::ConditionsUnmet => {
            tracing::info!(%schedule, "the conditions of the scheduled restart are not met; not restarting");
        }
    }
    context.wake.poll.notify_one();
}

/// Applies `rule` to the stored `request` in the current circumstances.
fn evaluate<T>(context: &NodeContext, request: &Value, rule: impl FnOnce(&Schedule) -> T) -> T {
    let observed = &context.seen.borrow().server;
    let server = match &observed.sql {
        Some(sql) => ServerRun::StartedAt(&sql.postmaster_start_time),
        None if observed.postmaster_alive && observed.sql_failure.is_none() => ServerRun::Unpolled,
        None => ServerRun::Unavailable,
    };
    rule(&Schedule {
        request,
        server,
        is_paused: context.view().cluster.is_paused(),
        loop_wait_ms: context.dynamic().loop_wait_ms,
        now: Timestamp::now(),
    })
}

/// Runs a scheduled restart, or drops it if PostgreSQL would not come back or the role changes.
async fn check_and_restart(context: Rc<NodeContext>, schedule: Value, timeout_ms: Option<u64>) {
    let checked = during(&context, Scope::Role, preflight::for_running(&context, Action::Restart));
    let why = match checked.await.map(|checked| checked.result()) {
        Some(Ok(())) => return request_restart(&context, timeout_ms),
        Some(Err(problem)) => {
            tracing::error!(%schedule, "dropping the scheduled restart: {problem}");
            "failed its preflight check (see `surus ctl doctor`)"
        }
        None => {
            let why = "became due during a stop or a change of role";
            tracing::warn!(%schedule, "the scheduled restart {why}; dropping it");
            why
        }
    };
    report_dropped(&context, &schedule, why);
    context.wake.poll.notify_one();
}

fn report_dropped(context: &NodeContext, schedule: &Value, why: &str) {
    let at = schedule["schedule"].as_str().unwrap_or_default();
    context.seen.borrow_mut().remarks.record_dropped("restart", at, why, clock::now());
}

fn request_restart(context: &NodeContext, timeout_ms: Option<u64>) {
    context.seen.borrow_mut().restart_timeout_ms = timeout_ms;
    context.asked.requests.borrow_mut().restart = true;
    context.wake.cycle.notify_one();
}

#[cfg(test)]
mod tests;
