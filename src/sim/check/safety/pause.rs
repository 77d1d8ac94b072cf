//! I-PA: in a pause every server is left as it is, unless something is ordered; one that a person has promoted is left
//! alone while that lasts, and no longer.
//!
//! It is no second writer in the sense of P1, as the operator has made it a primary: no promise covers
//! its commits.
use crate::check::Checks;
use crate::model::host::Host;
use surus_pure::cluster::state::ClusterState;
use surus_pure::cluster::{Millis, NEVER};
use surus_pure::flow::node::State;
use surus_pure::node::situation::{LeaseStatus, Situation};
use surus_pure::operation::Operation;

/// The states of a node in which an order is carried out that ends its server.
const ORDERED: [State; 3] = [State::Restarting, State::Rebuilding, State::Building];

/// The states in which nothing is under way on a node.
const RESTS: [State; 4] =
    [State::Deciding, State::Following, State::DivergenceUnknown, State::Leading];

/// True where this pause (its entry, and the last grant) is over by these entries, or another member was ordered to lead
/// since.
fn is_past(cluster: &ClusterState, (pause, epoch): (u64, u64)) -> bool {
    let is_over = cluster.last_pause > pause || cluster.last_pause == pause && !cluster.is_paused();
    is_over || cluster.epoch > epoch
}

/// The same by the newest entry that any node has applied: a daemon that has just come back goes on with what it had
/// begun before it knows again why.
fn is_past_in_the_log(checks: &Checks, pause: (u64, u64)) -> bool {
    checks.state.as_ref().is_some_and(|cluster| is_past(cluster, pause))
}

/// An operation begins: in its pause such a server is stopped by order only. A daemon that has just come back knows of
/// the pause, too.
pub fn operation_begins(checks: &mut Checks, host: &Host, operation: &Operation) {
    nothing_is_ordered(checks, host, operation);
    let made = host.postgres.server.as_ref().and_then(|server| server.by_hand);
    let (Some(made), Some(daemon)) = (made, &host.daemon) else { return };
    let pause = (made.pause, made.epoch);
    let is_over = is_past(daemon.core.cluster(), pause) || is_past_in_the_log(checks, pause);
    // A node that has lost its state directory does not know of the pause.
    let is_known = made.node == host.raft_id;
    let is_ordered = host.state().is_some_and(|state| ORDERED.contains(&state));
    let stops = matches!(operation, Operation::StopPostgres { .. });
    if stops && is_known && !is_over && !is_ordered {
        let name = &host.name;
        let what = format!("{name} stops the server that a person has promoted in this pause");
        checks.broken("I-PA", what);
    }
}

/// The pause that this node knows to be in force, and the last grant: another leader since then was ordered. `None`
/// while a guard has a deadline still, be it for a lease that was over before the pause began, and where another site is
/// followed.
fn paused(host: &Host) -> Option<(u64, u64)> {
    let core = &host.daemon.as_ref()?.core;
    let cluster = core.cluster();
    let follows = cluster.standby.is_some() || core.dynamic().standby_cluster.is_some();
    let lease = cluster.lease.as_ref().filter(|lease| lease.holder == host.raft_id);
    let stood_down = host.guard.process.as_ref().map_or(lease.is_none(), |guard| {
        guard.deadline() == NEVER && lease.is_none_or(|lease| lease.epoch == guard.epoch)
    });
    let counts = cluster.pause_is_in_force() && stood_down && !follows;
    counts.then_some((cluster.last_pause, cluster.epoch))
}

/// A node that has come to rest in a pause neither starts its server in it, nor stops, promotes or replaces it. What an
/// order has begun since goes on to its end, and so does what a leader does whose lease ran out before its guard stood
/// down.
fn nothing_is_ordered(checks: &mut Checks, host: &Host, operation: &Operation) {
    let Some(rested_in) = checks.rested.get(&host.raft_id).copied() else { return };
    let carries_out = |state: State| ORDERED.contains(&state) || state == State::SwitchingOver;
    let is_over = paused(host) != Some(rested_in) || is_past_in_the_log(checks, rested_in);
    if is_over || host.state().is_some_and(carries_out) {
        checks.rested.remove(&host.raft_id);
        return;
    }
    let changes = match operation {
        Operation::StartPostgres { .. } => !host.postgres.runs(),
        Operation::StopPostgres { .. } => host.postgres.runs(),
        Operation::Promote { .. } | Operation::Rewind { .. } => true,
        Operation::ClearDataDirectory { .. } | Operation::MoveDataDirectoryAside { .. } => true,
        _ => false,
    };
    if changes {
        let name = &host.name;
        let what = format!("{name} begins {operation:?} in a pause, without an order");
        checks.broken("I-PA", what);
    }
}

/// The guard gets another deadline. One that has none, because of a pause, gets none before that is over: it would end
/// PostgreSQL if the daemon were stopped then.
pub fn deadline_moves(
    checks: &mut Checks,
    host: &Host,
    (epoch, deadline): (u64, Millis),
    now: Millis,
) {
    let (Some(guard), Some(daemon)) = (&host.guard.process, &host.daemon) else { return };
    let had_none = guard.epoch == epoch && guard.deadline() == NEVER;
    let knows = daemon.core.live_lease(now).is_some() && daemon.core.cluster().no_lease_ends();
    let lasts = checks.state.as_ref().is_some_and(ClusterState::no_lease_ends);
    if had_none && deadline != NEVER && knows && lasts {
        let name = &host.name;
        checks.broken("I-PA", format!("{name} gives its guard a deadline in a pause"));
    }
}

/// Notes that a node rests in a pause. Of the holder of the lease only one that leads already: else its promotion may
/// have been ordered before.
fn note_rest(checks: &mut Checks, host: &Host) {
    let Some(daemon) = &host.daemon else { return };
    let cluster = daemon.core.cluster();
    let holds = cluster.lease.as_ref().is_some_and(|lease| lease.holder == host.raft_id);
    let state = host.state().filter(|state| RESTS.contains(state));
    let is_idle = daemon.flows.len() == 1 && daemon.flows[0].work.is_none();
    if is_idle && state.is_some_and(|state| !holds || state == State::Leading) {
        checks.rested.insert(host.raft_id, (cluster.last_pause, cluster.epoch));
    }
}

/// This node holds the lease, and a server accepts writes there under its guard: the node leads on with it, also where
/// a person has started it in the pause. Else orders for the leader would wait.
fn leads_on(checks: &mut Checks, host: &Host, s: &Situation) {
    let LeaseStatus::Mine { epoch, creates: false } = s.lease else { return };
    let writes = s.local.postmaster_alive && s.local.in_recovery == Some(false);
    let is_its_own = s.local.armed == Some(epoch) && s.standby.remote.is_none();
    if writes && is_its_own && host.state() == Some(State::Deciding) {
        let name = &host.name;
        checks.broken("I-PA", format!("{name} does not lead on with the server that runs there"));
    }
}

/// This situation has moved no flow: where the pause is known to be over, such a server is being
/// stopped.
pub fn rests(checks: &mut Checks, host: &Host, s: &Situation) {
    leads_on(checks, host, s);
    if s.policy.paused && s.cluster.system_identifier.is_some() {
        note_rest(checks, host);
    }
    let Some(daemon) = host.daemon.as_ref().filter(|_| host.postgres.is_made_by_hand()) else {
        return;
    };
    let writes = s.local.postmaster_alive && s.local.in_recovery == Some(false);
    let may_write =
        s.policy.paused || s.local.guarded || matches!(s.lease, LeaseStatus::Mine { .. });
    let is_busy = daemon.flows.last().is_some_and(|flow| flow.work.is_some());
    let looks_again = host.state() == Some(State::WaitingToRetry);
    if writes && !may_write && !is_busy && !looks_again && s.cluster.system_identifier.is_some() {
        let name = &host.name;
        let what = format!("{name} rests beside the server that a person has promoted in a pause");
        checks.broken("I-PA", what);
    }
}
