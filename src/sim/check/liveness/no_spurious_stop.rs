//! Checks P7: a healthy cluster stays healthy. In a settled cluster, no server is stopped without a
//! cause, because a stop terminates its sessions.
use crate::check::Checks;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::flow::node::State;
use surus_pure::operation::Operation;

/// Checks an operation that starts at the real time `now`.
pub fn operation_begins(checks: &mut Checks, host: &Host, operation: &Operation, now: Millis) {
    let stops = matches!(operation, Operation::StopPostgres { .. }) && host.postgres.responds();
    if stops && checks.calm.is_settled(now) {
        let (name, state) = (&host.name, host.state().map_or("no state", State::name));
        let what = format!(
            "{name} ({state}) stops its server without a request although the cluster is healthy"
        );
        checks.violate("P7", what);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::steady_state::SteadyState;
    use crate::testing::quiet_cluster;
    use surus_pure::operation::StopMode;

    #[test]
    fn server_stop_in_settled_cluster_is_reported() {
        let (mut world, leader) = quiet_cluster();
        let stop = Operation::StopPostgres { mode: StopMode::Fast };
        let mut is_violation = |well_since: Option<Millis>| {
            world.checks.calm = SteadyState { disturbed_at: 0, well_since };
            operation_begins(&mut world.checks, &world.hosts[leader], &stop, 30_000);
            world.checks.end_event().is_err()
        };
        assert!(is_violation(Some(10_000)) && !is_violation(Some(10_001)) && !is_violation(None));
    }
}
