//! Warns of certificates that expire soon, in addition to `doctor` and the metrics (SEC-29).
use std::rc::Rc;
use std::sync::Arc;

use crate::node::NodeContext;
use crate::node::state::expiry_warnings::ExpiryWarnings;
use crate::node::task::{Schedule, Task};
use crate::os::clock;
use surus_pure::patroni::metrics::certificates;
use surus_pure::problem::Problem;

/// Warns about each certificate that this node presents, once at each warning threshold and once
/// after a daemon start.
#[derive(Default)]
pub(crate) struct CertificateExpiry {
    pub(crate) warnings: ExpiryWarnings,
}

impl Task for CertificateExpiry {
    const RUNS_AT_START: bool = true;

    fn schedule(&self, context: &NodeContext) -> Schedule {
        Schedule::every_loop_wait(context)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        self.check(context);
        Ok(())
    }
}

impl CertificateExpiry {
    /// Also publishes the expiry of the REST certificate, which a witness does nowhere else.
    pub(crate) fn check(&mut self, context: &NodeContext) {
        let expires_at = context.rest.certificate_expires_at();
        context.local.send_if_modified(|local| {
            let is_new = local.rest_certificate_ends_at != expires_at;
            if is_new {
                Arc::make_mut(local).rest_certificate_ends_at = expires_at;
            }
            is_new
        });
        let now_s = clock::epoch_s() as i64;
        for (file, expires_at) in context.with_snapshot(certificates::expiry_times) {
            if let Some(message) = self.warnings.due(file, expires_at - now_s) {
                tracing::warn!("{message}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;

    #[actix::test]
    async fn expired_raft_certificate_is_reported() {
        let (node, mut task) = (FakeNode::new(""), CertificateExpiry::default());
        node.update_view(|view| view.raft.certificate_ends_at = Some(1));
        assert_eq!(task.run(&node.context).await, Ok(()));
        assert!(task.warnings != ExpiryWarnings::default());
    }
}
