//! Warns of certificates that expire soon, in addition to `doctor` and the metrics (SEC-29).
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::node::NodeContext;
use crate::node::diagnostics::certificate_files;
use crate::node::diagnostics::certificate_renewal::Renewal;
use crate::node::state::expiry_warnings::ExpiryWarnings;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::clock;
use surus_pure::api::metrics::certificates;
use surus_pure::config::Config;
use surus_pure::problem::Problem;

/// Interval at which the certificate files are read if nothing has changed.
const READ_INTERVAL: Duration = Duration::from_secs(300);

/// Warns about each certificate that this node depends on, once at each warning threshold and once
/// after a daemon start. Also loads renewed certificates.
#[derive(Default)]
pub(crate) struct CertificateExpiry {
    pub(crate) warnings: ExpiryWarnings,
    pub(crate) last_read: Option<LastRead>,
    pub(crate) renewal: Renewal,
}

/// The time of the last inspection of the files, and the configurations that were in effect.
pub(crate) struct LastRead {
    at: Instant,
    config: Arc<Config>,
    /// PostgreSQL's configuration load time; `None` if it did not respond.
    loaded: Option<String>,
}

impl Task for CertificateExpiry {
    const SCOPE: Scope = Scope::Always;
    const RUNS_AT_START: bool = true;

    fn schedule(&self, context: &NodeContext) -> Schedule {
        Schedule::every_loop_wait(context)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let config = context.config();
        let loaded = context.seen.borrow().server.sql.as_ref().map(|it| it.conf_load_time.clone());
        let is_current = self.last_read.as_ref().is_some_and(|last| {
            last.at.elapsed() < READ_INTERVAL
                && Arc::ptr_eq(&last.config, &config)
                && last.loaded == loaded
        });
        let mut result = Ok(());
        if self.renewal.has_changed().await || !is_current {
            let found = certificate_files::inspect(context).await;
            result = self.renewal.load(context, found).await;
            self.last_read = Some(LastRead { at: Instant::now(), config, loaded });
        }
        self.check(context);
        result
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
        let files = context.rest.handle.files().certificates.clone();
        for (file, expires_at) in
            [context.with_snapshot(certificates::expiry_times), files].concat()
        {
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
