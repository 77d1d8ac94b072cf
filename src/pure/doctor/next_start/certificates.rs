//! Findings about certificate files. Open connections outlive a certificate, so a fault in these
//! files has no effect until a restart or a failover needs new connections.
use std::fmt::Display;

use crate::doctor::host::{CERTIFICATE_DAYS_MIN, DAY_S};
use crate::doctor::{Finding, warning};

/// Reports the file named by `key` if it expires soon. `left_s` is negative once it has expired.
pub fn expiry(key: &str, left_s: i64) -> Option<Finding> {
    let kind = if key.contains("crl") { "certificate revocation list" } else { "certificate" };
    let text = match left_s.div_euclid(DAY_S) {
        ..0 => format!("the {kind} in {key} has expired: new connections that verify it fail"),
        0 => format!("the {kind} in {key} expires in less than a day"),
        1 => format!("the {kind} in {key} expires in 1 day"),
        days @ 2..CERTIFICATE_DAYS_MIN => format!("the {kind} in {key} expires in {days} days"),
        _ => return None,
    };
    Some(warning("certificate_expires", text, "replace the file, then run `surus ctl reload`"))
}

/// Returns the finding for a certificate or key that new connections cannot use.
pub fn unusable(problem: impl Display) -> Finding {
    let text = format!("TLS connections would fail after a restart or failover: {problem}");
    warning("certificate_unusable", text, "correct the file, then run `surus ctl reload`")
}
