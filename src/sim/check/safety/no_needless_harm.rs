//! Checks P8: Surus ends no session of a serving primary because of a stall, as long as the lease
//! has not ended. Scenario files check that the lease itself survives.
use crate::check::Checks;
use crate::engine::context::Context;
use crate::model::host::Host;
use surus_pure::cluster::facts::Phase;
use surus_pure::flow::node::State;
use surus_pure::operation::Operation;
use surus_pure::suspension::{GuardOrder, StopReason};

/// Returns true if the host runs a primary under the lease that is current in the Raft log.
fn is_rightful_primary(checks: &Checks, host: &Host) -> bool {
    let lease = checks.state.as_ref().and_then(|state| state.lease.as_ref());
    let is_current = lease.is_some_and(|lease| {
        lease.holder == host.raft_id && Some(lease.epoch) == host.guard.epoch()
    });
    is_current && host.postgres.runs_as_primary()
}

/// Checks a stop that the guard begins.
pub(crate) fn guard_stops(checks: &mut Checks, host: &Host, reason: StopReason) {
    let published = host.daemon.as_ref().and_then(|daemon| daemon.published.as_ref());
    let serves = host.state() == Some(State::Leading)
        && published.is_some_and(|facts| facts.phase == Phase::Leading);
    // The other reasons are stated limits, or mean that the server would be stopped without a stall.
    let is_needless = matches!(reason, StopReason::NotServing | StopReason::LeaseEnded);
    if is_needless && serves && host.guard.is_instructed && is_rightful_primary(checks, host) {
        let name = &host.name;
        checks.violate("P8", format!("the guard of {name} stops a primary that keeps its lease"));
    }
}

/// Checks an operation that begins. A demotion must not stop a server that the guard suspends.
pub(crate) fn operation_begins(
    checks: &mut Checks,
    host: &Host,
    operation: &Operation,
    ctx: &Context,
) {
    let demotes = matches!(operation, Operation::StopPostgres { .. })
        && host.state() == Some(State::Demoting);
    let is_stopped_anyway = host.guard_action(ctx).is_none();
    let is_suspended = host.postgres.is_suspended() && !is_stopped_anyway;
    let is_kept = is_suspended && matches!(host.guard.order, GuardOrder::Suspend { .. });
    if demotes && is_kept && is_rightful_primary(checks, host) {
        checks.violate("P8", format!("{} stops a primary that keeps its lease", host.name));
    }
}
