//! Logs warnings about certificates that expire soon, in addition to `doctor` and the metrics
//! (SEC-29).
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::node::NodeContext;
use crate::os::clock;
use surus_pure::patroni::metrics::certificates;

const DAY_S: i64 = 24 * 3600;
/// Days before expiry at which a warning is logged. 0 means that the certificate has expired.
const WARNED_AT_DAYS: [i64; 4] = [30, 7, 1, 0];

/// The last threshold, in days, that each certificate was reported at, keyed by its configuration
/// key or file.
#[derive(Default, PartialEq)]
pub struct ExpiryWarnings(BTreeMap<&'static str, i64>);

/// Warns about each certificate that this node presents, once at each of `WARNED_AT_DAYS` and
/// once after a daemon start.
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
/// REST certificate's expiry, which is the only local state that a witness exposes through the REST
/// API.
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

impl ExpiryWarnings {
    /// Returns the warning that is due `left_s` seconds before expiry, if any.
    fn due(&mut self, file: &'static str, left_s: i64) -> Option<String> {
        let reached = WARNED_AT_DAYS.into_iter().filter(|days| left_s <= days * DAY_S).min();
        let before = match reached {
            Some(days) => self.0.insert(file, days),
            None => self.0.remove(file),
        };
        let days = reached.filter(|_| reached != before)?;
        Some(match days {
            0 => format!("the certificate of {file} has expired; replace it"),
            _ => format!("the certificate of {file} expires within {days} days; replace it"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A warning in every HA loop iteration would drown out other log lines.
    /// Spec: SEC-29.
    #[test]
    fn certificate_expiry_is_logged_four_times() {
        let mut warned = ExpiryWarnings::default();
        let mut due = |hours: i64| warned.due("restapi.certfile", hours * 3600).is_some();
        let polls = (-2..=40_i64).rev().flat_map(|days| [days; 2]);
        assert_eq!(polls.filter(|days| due(days * 24)).collect::<Vec<_>>(), [30, 7, 1, 0]);
        assert!(!due(40 * 24) && due(3 * 24), "the replacement certificate also expires");
        let message =
            warned.due("raft.tls.certfile", -1).expect("each certificate is reported separately");
        assert!(message.contains("raft.tls.certfile has expired"), "{message}");
    }
}
