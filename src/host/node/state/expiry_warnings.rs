//! Tracks which warnings about expiring certificates have been logged.
use std::collections::BTreeMap;

const DAY_S: i64 = 24 * 3600;
/// Days before expiry at which a warning is logged. 0 means that the certificate has expired.
const WARNED_AT_DAYS: [i64; 4] = [30, 7, 1, 0];

/// The last threshold, in days, that each certificate was reported at, keyed by its configuration
/// key or file.
#[derive(Default, PartialEq)]
pub struct ExpiryWarnings(BTreeMap<&'static str, i64>);

impl ExpiryWarnings {
    /// Returns the warning that is due `left_s` seconds before expiry, if any.
    pub(in crate::node) fn due(&mut self, file: &'static str, left_s: i64) -> Option<String> {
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
