//! Handles the operator's requests, which mostly come from the REST API.
use std::rc::Rc;
use std::time::{Duration, Instant};

use actix::Addr;
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};

use crate::consensus::key_rotation::Rekey;
use crate::consensus::snapshot_key::GenerateSnapshotKey;
use crate::consensus::{Consensus, PromiseOverRest, Propose};
use crate::node::NodeContext;
use crate::node::api::reload;
use crate::node::archive::listing;
use crate::node::config_files;
use crate::node::diagnostics::host;
use crate::node::provision::preflight;
use crate::node::standby_cluster::remote_monitor;
use crate::node::task::{Scope, detach, during};
use crate::os::clock;
use crate::rest::handle::{Request, propose_wait_ms};
use surus_pure::api::admin::restart::STARTED;
use surus_pure::api::standby_cluster::may_rebuild_leader;
use surus_pure::cluster::state::FailoverRequest;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::consensus::io::Input;
use surus_pure::doctor::preflight::{Action, Report};
use surus_pure::dump;
use surus_pure::operation::ReinitOptions;
use surus_pure::postgres::state::PgState;
use surus_pure::problem::{Problem, problem};

const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);
const CANCEL_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Patroni's default for `pg_ctl_timeout`. It applies if no other setting limits the start time.
const START_MAX: Duration = Duration::from_secs(60);
const START_POLL_INTERVAL: Duration = Duration::from_millis(250);
const PROPOSE_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Handles requests until the REST API shuts down. Slow requests run concurrently with later ones.
pub async fn serve_requests(context: Rc<NodeContext>, mut requests: mpsc::Receiver<Request>) {
    while let Some(request) = requests.recv().await {
        answer(&context, request).await;
    }
}

async fn answer(context: &Rc<NodeContext>, request: Request) {
    match request {
        Request::Propose { command, reply } => propose(context, normalized(command), reply),
        Request::Vet { change, reply } => {
            let context = context.clone();
            detach(async move {
                reply.send(validate_change(&context, &change).await).ok();
            });
        }
        Request::Restart { timeout_ms, reply } => {
            detach(check_and_restart(context.clone(), timeout_ms, reply));
        }
        Request::Reinitialize { force, reinit, reply } => {
            let context = context.clone();
            detach(async move {
                reply.send(check_and_reinitialize(&context, force, reinit).await).ok();
            });
        }
        Request::CheckReinitialize { force, reinit, reply } => {
            let context = context.clone();
            detach(async move {
                reply.send(check_reinitialize(&context, force, &reinit).await).ok();
            });
        }
        Request::CheckPromotion { reply } => {
            let context = context.clone();
            detach(async move {
                reply.send(preflight::for_running(&context, Action::Promotion).await).ok();
            });
        }
        Request::ListBackups { source, reply } => {
            let context = context.clone();
            detach(async move {
                reply.send(listing::read(&context, &source).await).ok();
            });
        }
        Request::CancelReinitialize { reply } => {
            reply.send(cancel_reinitialize(context)).ok();
        }
        Request::Reload { reply } => {
            // Run in a separate task, because a reload may have to wait for PostgreSQL.
            let context = context.clone();
            detach(async move {
                reply.send(reload::reload(&context).await).ok();
            });
        }
        Request::ScheduleRestart { schedule, reply } => {
            reply.send(Ok(schedule_restart(context, schedule))).ok();
        }
        Request::Rekey { reply } => context.consensus.do_send(Rekey(reply)),
        Request::DrawSnapshotKey { reply } => context.consensus.do_send(GenerateSnapshotKey(reply)),
        Request::MoveArbiter { to } => context.feed_consensus(Input::MoveArbiter { to }),
        Request::MoveMember { id, addr } => {
            context.feed_consensus(Input::MemberMoved { id, addr });
        }
        Request::Promise { request, reply } => {
            context.consensus.do_send(PromiseOverRest(request, reply));
        }
        Request::HostFacts { reply } => {
            let context = context.clone();
            detach(async move { host::report_host_facts(&context, reply).await });
        }
        Request::Dump { reply } => {
            reply.send(dump(context)).ok();
        }
    }
}

async fn validate_change(context: &Rc<NodeContext>, change: &Value) -> Result<(), Problem> {
    config_files::check_settings(context, change).await?;
    remote_monitor::check_section(context, change).await
}

/// Stores a schedule if there is none, or removes the existing one if `schedule` is `None`. Returns
/// false if nothing changed. The schedule is tied to the running server, because any other restart
/// makes it redundant.
fn schedule_restart(context: &Rc<NodeContext>, schedule: Option<Value>) -> bool {
    let mut scheduled = context.asked.scheduled_restart.borrow_mut();
    context.wake.poll.notify_one();
    let Some(mut schedule) = schedule else { return scheduled.take().is_some() };
    if scheduled.get().is_some() {
        return false;
    }
    if let Some(sql) = &context.seen.borrow().server.sql {
        schedule[STARTED] = sql.postmaster_start_time.as_str().into();
    }
    scheduled.set(schedule);
    true
}

fn propose(
    context: &NodeContext,
    command: Command,
    reply: oneshot::Sender<Result<Outcome, Problem>>,
) {
    let (consensus, limit) = (context.consensus.clone(), propose_max(context));
    detach(async move {
        let decided = propose_until_decided(&consensus, command);
        let outcome = match tokio::time::timeout(limit, decided).await {
            Ok(outcome) => outcome,
            Err(_) => Err("no quorum: the change was not committed in time".into()),
        };
        reply.send(outcome).ok();
    });
}

/// Returns the timeout for committing a change. An election alone can take five seconds.
fn propose_max(context: &NodeContext) -> Duration {
    Duration::from_millis(propose_wait_ms(&context.dynamic()))
}

/// Proposes `command` until there is an outcome. A receipt with an error means that the entry was
/// not proposed or was lost, because the arbiter is changing; a new arbiter is elected shortly.
async fn propose_until_decided(
    consensus: &Addr<Consensus>,
    command: Command,
) -> Result<Outcome, Problem> {
    loop {
        let (sender, answer) = oneshot::channel();
        consensus.do_send(Propose(command.clone(), sender));
        match answer.await {
            Ok(Ok(outcome)) => return Ok(outcome),
            Ok(Err(why)) => tracing::debug!(%why, "retrying the proposal"),
            Err(_) => return Err("the consensus thread has stopped".into()),
        }
        tokio::time::sleep(PROPOSE_RETRY_INTERVAL).await;
    }
}

/// Returns the command with the empty strings of a failover request replaced by `None`.
fn normalized(command: Command) -> Command {
    let Command::SetFailover { request } = command else { return command };
    let some = |text: Option<String>| text.filter(|t| !t.is_empty());
    Command::SetFailover {
        request: FailoverRequest {
            leader: some(request.leader),
            candidate: some(request.candidate),
            scheduled_at: some(request.scheduled_at),
        },
    }
}

/// Records a stop signal. Returns true if it ends the wait for a clean shutdown.
pub(crate) fn record_stop_signal(context: &NodeContext) -> bool {
    let signals = &mut context.seen.borrow_mut().stop_signals;
    *signals = signals.received(clock::now());
    signals.is_repeated
}

fn busy(context: &NodeContext) -> Option<String> {
    context.local.borrow().busy.clone()
}

/// Restarts PostgreSQL, unless the preflight check shows that it would not come back.
async fn check_and_restart(
    context: Rc<NodeContext>,
    timeout_ms: Option<u64>,
    reply: oneshot::Sender<Result<(), Problem>>,
) {
    if busy(&context).is_none() {
        let check = preflight::for_running(&context, Action::Restart);
        let refusal = match during(&context, Scope::Role, check).await.map(|it| it.result()) {
            Some(Ok(())) => None,
            Some(Err(why)) => Some(problem!("restart refused, PostgreSQL is still running: {why}")),
            None => Some("restart refused: this member is stopping or changing its role".into()),
        };
        if let Some(refusal) = refusal {
            reply.send(Err(refusal)).ok();
            return;
        }
    }
    restart(&context, timeout_ms, reply);
}

fn restart(
    context: &Rc<NodeContext>,
    timeout_ms: Option<u64>,
    reply: oneshot::Sender<Result<(), Problem>>,
) {
    if let Some(task) = busy(context) {
        reply.send(Err(problem!("{task} already in progress"))).ok();
        return;
    }
    if let Err((reply, why)) = context.asked.request_restart(reply) {
        reply.send(Err(why)).ok();
        return;
    }
    detach(respond_to_slow_start(context.clone(), start_timeout(context, timeout_ms)));
    context.seen.borrow_mut().restart_timeout_ms = timeout_ms;
    context.wake.cycle.notify_one();
}

/// Returns how long the client of a restart waits for PostgreSQL to start: the client's timeout,
/// otherwise `pg_ctl_timeout` if set, otherwise `primary_start_timeout`.
fn start_timeout(context: &NodeContext, timeout_ms: Option<u64>) -> Duration {
    let configured = context.settings().pg_ctl_timeout.map(Duration::from_secs);
    let usual = Duration::from_millis(context.dynamic().primary_start_timeout_ms);
    let usual = if usual.is_zero() { START_MAX } else { usual };
    timeout_ms.map(Duration::from_millis).or(configured).unwrap_or(usual)
}

/// Responds to the restart request once PostgreSQL has been starting for `limit`. The start
/// continues, but the client need not wait for it.
async fn respond_to_slow_start(context: Rc<NodeContext>, limit: Duration) {
    let mut since = None;
    while context.asked.restart_reply.borrow().is_some() {
        let starts = context.pg_state() == PgState::Starting;
        since = starts.then(|| since.unwrap_or_else(Instant::now));
        if since.is_some_and(|since| since.elapsed() >= limit)
            && let Some(reply) = context.asked.restart_reply.take()
        {
            reply.send(Err("postgres is still starting".into())).ok();
        }
        tokio::time::sleep(START_POLL_INTERVAL).await;
    }
}

/// Starts a reinitialize, unless it would discard usable data that no method could replace.
async fn check_and_reinitialize(
    context: &Rc<NodeContext>,
    force: bool,
    reinit: ReinitOptions,
) -> Result<(), Problem> {
    if preflight::has_usable_data(context) {
        let checked = check_reinitialize(context, force, &reinit).await?.result();
        checked.map_err(|why| problem!("reinitialize refused, nothing was changed: {why}"))?;
    }
    reinitialize(context, force, reinit)?;
    if force {
        until_build_cancelled(context).await;
    }
    Ok(())
}

async fn check_reinitialize(
    context: &NodeContext,
    force: bool,
    reinit: &ReinitOptions,
) -> Result<Report, Problem> {
    may_reinitialize(context, force)?;
    Ok(preflight::for_rebuild(context, reinit, true).await)
}

fn reinitialize(
    context: &Rc<NodeContext>,
    force: bool,
    reinit: ReinitOptions,
) -> Result<(), Problem> {
    may_reinitialize(context, force)?;
    context.asked.request_reinitialize(force, reinit)?;
    context.wake.cycle.notify_one();
    Ok(())
}

fn may_reinitialize(context: &NodeContext, force: bool) -> Result<(), Problem> {
    let view = context.view();
    let Some(leader) = view.cluster.leader() else {
        return Err("Cluster has no leader, can not reinitialize".into());
    };
    if leader == view.own_name {
        context.with_snapshot(may_rebuild_leader)?;
    }
    if let Some(task) = busy(context).filter(|_| !force) {
        return Err(problem!("{task} already in progress"));
    }
    context.holds_foreign_data().map_or(Ok(()), |why| Err(why.into()))
}

/// Waits until the running build is cancelled. Only then is a forced reinitialize acknowledged.
async fn until_build_cancelled(context: &Rc<NodeContext>) {
    let in_progress = || {
        let doing = context.seen.borrow().shown.doing;
        let copies = doing.is_some_and(|(_, state)| state == PgState::CreatingReplica);
        context.asked.requests.borrow().reinitialize || copies
    };
    let ended = async {
        while in_progress() {
            tokio::time::sleep(CANCEL_POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(CANCEL_TIMEOUT, ended).await.ok();
}

/// Cancels a pending or running reinitialize. Returns false if there was none.
fn cancel_reinitialize(context: &Rc<NodeContext>) -> Result<bool, Problem> {
    let requested = std::mem::take(&mut context.asked.requests.borrow_mut().reinitialize);
    let builds = context.flows.borrow().reinitializes();
    context.asked.requests.borrow_mut().cancel_build = builds;
    context.wake.cycle.notify_one();
    Ok(requested || builds)
}

fn dump(context: &Rc<NodeContext>) -> Value {
    let own = context.own_facts();
    let postgres = serde_json::to_value(&own).unwrap_or_default();
    let mut value = dump::assemble(
        &context.view(),
        &context.local.borrow(),
        &context.dynamic(),
        &context.config(),
        postgres,
    );
    value["wall"] = clock::wall().into();
    value["callbacks"] =
        serde_json::to_value(context.callbacks.borrow().last_results()).unwrap_or_default();
    value
}

#[cfg(test)]
mod tests;
