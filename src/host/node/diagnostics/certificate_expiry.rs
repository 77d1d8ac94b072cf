//! Warns of certificates that expire soon, in addition to `doctor` and the metrics (SEC-29).
use std::sync::Arc;

use crate::node::NodeContext;
use crate::os::clock;
use surus_pure::patroni::metrics::certificates;

/// Warns about each certificate that this node presents, once at each warning threshold and once
/// after a daemon start.
pub fn warn_of_expiry(context: &NodeContext) {
    let now_s = clock::epoch_s() as i64;
    for (file, expires_at) in context.with_snapshot(certificates::expiry_times) {
        let due = context.seen.borrow_mut().upkeep.certificates.due(file, expires_at - now_s);
        if let Some(message) = due {
            tracing::warn!("{message}");
        }
    }
}

/// Like [`warn_of_expiry`], for a witness, which runs no periodic maintenance. Also publishes the
/// REST certificate's expiry, the only local state that a witness exposes through the REST API.
pub fn watch_as_witness(context: &NodeContext) {
    let expires_at = context.rest.certificate_expires_at();
    context.local.send_if_modified(|local| {
        let is_new = local.rest_certificate_ends_at != expires_at;
        if is_new {
            Arc::make_mut(local).rest_certificate_ends_at = expires_at;
        }
        is_new
    });
    warn_of_expiry(context);
}
