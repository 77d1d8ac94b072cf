//! Gives the `standby` flow the node's current state.
use super::NodeContext;
use crate::os::clock;
use surus_pure::node::standby::observed::Observed;
use surus_pure::node::standby::supervisor::Supervisor;
use surus_pure::postgres::version::Version;

impl NodeContext {
    /// Calls `decide` with the flow and the node's state, neither of which it may borrow again.
    pub(crate) fn with_standby<T>(&self, decide: impl FnOnce(&mut Supervisor, Observed) -> T) -> T {
        let (config, dynamic, view) = (self.config(), self.dynamic(), self.view());
        let seen = &mut *self.seen.borrow_mut();
        let node = Observed {
            now: clock::now(),
            name: &view.own_name,
            tags: &config.tags,
            dynamic: &dynamic,
            cluster: &view.cluster,
            is_failsafe: view.lease.failsafe,
            phase: seen.phase(),
            copy: seen.local_copy.id,
            is_running: seen.server.postmaster_alive,
            sql: seen.server.sql.as_ref(),
            version: seen.server.sql.as_ref().map(|sql| Version(sql.server_version)),
            contradictions: &seen.server.contradictions,
            is_restart_pending: self.asked.requests.borrow().wants_restart(),
        };
        decide(&mut seen.standby, node)
    }
}
