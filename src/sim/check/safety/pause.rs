//! Checks I-PA: during a pause, no server is changed unless the operator requests it. A manually
//! promoted server is left running until the pause ends, and no longer.
//!
//! Such a server is not a second writer in the sense of P1 (single writer), because the operator
//! promoted it. Its commits are not guaranteed to survive.
use crate::check::Checks;
use crate::model::host::Host;
use surus_pure::cluster::state::ClusterState;
use surus_pure::cluster::{Millis, NEVER};
use surus_pure::flow::node::State;
use surus_pure::node::situation::{LeaseStatus, Situation};
use surus_pure::operation::Operation;

/// The node states that carry out an operator request that stops the server.
const REQUESTED_STATES: [State; 3] = [State::Restarting, State::Rebuilding, State::Building];

/// The states in which a node is idle.
const IDLE_STATES: [State; 4] =
    [State::Deciding, State::Following, State::DivergenceUnknown, State::Leading];

/// Returns true if, in this cluster state, the pause has ended or another member has since been
/// made the leader. The pause is identified by its log index and the last grant.
fn is_past(cluster: &ClusterState, (pause, epoch): (u64, u64)) -> bool {
    let is_over = cluster.last_pause > pause || cluster.last_pause == pause && !cluster.is_paused();
    is_over || cluster.epoch > epoch
}

/// Like [`is_past`], but uses the newest entry that any node has applied. A restarted daemon
/// resumes its earlier work before it has relearned the reason.
fn is_past_in_the_log(checks: &Checks, pause: (u64, u64)) -> bool {
    checks.state.as_ref().is_some_and(|cluster| is_past(cluster, pause))
}

/// Checks an operation that is starting. During its pause, a manually promoted server may be
/// stopped only on request. This also applies to a daemon that has just restarted.
pub fn operation_begins(checks: &mut Checks, host: &Host, operation: &Operation) {
    check_no_unrequested_change(checks, host, operation);
    let promotion = host.postgres.server.as_ref().and_then(|server| server.by_hand);
    let (Some(promotion), Some(daemon)) = (promotion, &host.daemon) else { return };
    let pause = (promotion.pause, promotion.epoch);
    let is_over = is_past(daemon.core.cluster(), pause) || is_past_in_the_log(checks, pause);
    // A node that has lost its state directory does not know about the pause.
    let is_known = promotion.node == host.raft_id;
    // After a resume, a stopping daemon also stops PostgreSQL, although the pause has not ended yet.
    let shuts_down = matches!(host.state(), Some(State::ShuttingDown | State::FailingOverAtStop))
        && !daemon.core.cluster().pause_is_active();
    let is_requested =
        shuts_down || host.state().is_some_and(|state| REQUESTED_STATES.contains(&state));
    let stops = matches!(operation, Operation::StopPostgres { .. });
    if stops && is_known && !is_over && !is_requested {
        let name = &host.name;
        let what = format!("{name} stops a server that was promoted manually during this pause");
        checks.violate("I-PA", what);
    }
}

/// Returns the pause that this node knows to be in effect, and the last grant; any later leader was
/// requested by the operator. Returns `None` in a standby cluster, and while a guard still has a
/// deadline, even for a lease that expired before the pause.
fn paused(host: &Host) -> Option<(u64, u64)> {
    let core = &host.daemon.as_ref()?.core;
    let cluster = core.cluster();
    let follows = cluster.standby.is_some() || core.dynamic().standby_cluster.is_some();
    let lease = cluster.lease.as_ref().filter(|lease| lease.holder == host.raft_id);
    let guard_is_suspended = host.guard.process.as_ref().map_or(lease.is_none(), |guard| {
        guard.deadline() == NEVER && lease.is_none_or(|lease| lease.epoch == guard.epoch)
    });
    let applies = cluster.pause_is_active() && guard_is_suspended && !follows;
    applies.then_some((cluster.last_pause, cluster.epoch))
}

/// Checks that a node that became idle during a pause does not start, stop, promote or replace its
/// server. Work that an operator request has started since then may finish. So may the work of a
/// leader whose lease expired before its guard was suspended.
fn check_no_unrequested_change(checks: &mut Checks, host: &Host, operation: &Operation) {
    let Some(idle_in) = checks.rested.get(&host.raft_id).copied() else { return };
    let carries_out = |state: State| {
        REQUESTED_STATES.contains(&state)
            || matches!(state, State::SwitchingOver | State::FailingOver)
    };
    let is_over = paused(host) != Some(idle_in) || is_past_in_the_log(checks, idle_in);
    if is_over || host.state().is_some_and(carries_out) {
        checks.rested.remove(&host.raft_id);
        return;
    }
    let changes = match operation {
        Operation::StartPostgres { .. } => !host.postgres.runs(),
        Operation::StopPostgres { .. } => host.postgres.runs(),
        Operation::Promote { .. } | Operation::Rewind { .. } => true,
        Operation::ClearDataDirectory { .. }
        | Operation::ReuseDataDirectory { .. }
        | Operation::MoveDataDirectoryAside { .. } => true,
        _ => false,
    };
    if changes {
        let name = &host.name;
        let what =
            format!("{name} starts {operation:?} during a pause without an operator request");
        checks.violate("I-PA", what);
    }
}

/// Checks a change of the guard's deadline. A guard that has no deadline because of a pause must
/// not get one before the pause ends, or it would stop PostgreSQL if the daemon were stopped.
pub fn deadline_moves(
    checks: &mut Checks,
    host: &Host,
    (epoch, deadline): (u64, Millis),
    now: Millis,
) {
    let (Some(guard), Some(daemon)) = (&host.guard.process, &host.daemon) else { return };
    let had_none = guard.epoch == epoch && guard.deadline() == NEVER;
    let knows =
        daemon.core.live_lease(now).is_some() && daemon.core.cluster().lease_expiry_is_suspended();
    let lasts = checks.state.as_ref().is_some_and(ClusterState::lease_expiry_is_suspended);
    if had_none && deadline != NEVER && knows && lasts {
        let name = &host.name;
        checks.violate("I-PA", format!("{name} gives its guard a deadline during a pause"));
    }
}

/// Records that a node is idle during a pause. The lease holder is recorded only if it is already
/// leading, because its promotion may have been requested earlier.
fn record_idle(checks: &mut Checks, host: &Host) {
    let Some(daemon) = &host.daemon else { return };
    let cluster = daemon.core.cluster();
    let holds = cluster.lease.as_ref().is_some_and(|lease| lease.holder == host.raft_id);
    let state = host.state().filter(|state| IDLE_STATES.contains(state));
    let is_idle = daemon.flows.len() == 1 && daemon.flows[0].work.is_none();
    if is_idle && state.is_some_and(|state| !holds || state == State::Leading) {
        checks.rested.insert(host.raft_id, (cluster.last_pause, cluster.epoch));
    }
}

/// Checks that the lease holder keeps leading with a writable server under its guard, even if the
/// server was started manually during the pause. Otherwise requests for the leader would wait.
fn check_keeps_leading(checks: &mut Checks, host: &Host, s: &Situation) {
    let LeaseStatus::Mine { epoch, creates: false } = s.lease else { return };
    let writes = s.local.postmaster_alive && s.local.in_recovery == Some(false);
    let is_its_own = s.local.armed == Some(epoch) && s.standby.remote.is_none();
    if writes && is_its_own && host.state() == Some(State::Deciding) {
        let name = &host.name;
        checks.violate(
            "I-PA",
            format!("{name} holds the lease but does not continue to lead with its running server"),
        );
    }
}

/// Checks a situation that caused no transition. Once the node knows that the pause has ended, it
/// must be stopping any manually promoted server.
pub fn check_idle(checks: &mut Checks, host: &Host, s: &Situation) {
    check_keeps_leading(checks, host, s);
    if s.policy.paused && s.cluster.system_identifier.is_some() {
        record_idle(checks, host);
    }
    let Some(daemon) = host.daemon.as_ref().filter(|_| host.postgres.is_manually_promoted()) else {
        return;
    };
    let writes = s.local.postmaster_alive && s.local.in_recovery == Some(false);
    let may_write =
        s.policy.paused || s.local.guarded || matches!(s.lease, LeaseStatus::Mine { .. });
    let is_busy = daemon.flows.last().is_some_and(|flow| flow.work.is_some());
    let will_retry = host.state() == Some(State::WaitingToRetry);
    if writes && !may_write && !is_busy && !will_retry && s.cluster.system_identifier.is_some() {
        let name = &host.name;
        let what = format!(
            "{name} is idle although a server that was promoted manually during a pause is still \
             running"
        );
        checks.violate("I-PA", what);
    }
}
