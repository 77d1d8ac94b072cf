//! Parses quantities with units in requests, such as `16MB` and `30min`, using the configuration
//! parser. Also formats durations for response bodies.
use serde_json::Value;

use crate::cluster::Millis;
use crate::config::value::scalar::parse_int;

/// Parses a size in bytes: an optionally signed integer, without a unit or in kB, MB, GB or TB.
pub fn bytes(text: &str) -> Option<i64> {
    parse_int(&Value::from(text), Some("B"))
}

/// Parses a duration into milliseconds. The unit is us, ms, s (the default), min, h or d.
pub fn milliseconds(text: &str) -> Option<i64> {
    let has_unit = parse_int(&Value::from(text), None).is_none();
    parse_int(&Value::from(format!("{text}{}", if has_unit { "" } else { "s" })), Some("ms"))
}

/// Formats a duration, for example `4.1 s`.
pub fn seconds(ms: Millis) -> String {
    format!("{}.{} s", ms / 1000, ms % 1000 / 100)
}

/// Formats a size as `pg_size_pretty` does, for example `312 bytes` or `28 MB`.
pub fn size(bytes: u64) -> String {
    let (mut number, mut unit) = (bytes, "bytes");
    for larger in ["kB", "MB", "GB", "TB"] {
        if number >= 10 * 1024 {
            (number, unit) = (number.saturating_add(512) / 1024, larger);
        }
    }
    format!("{number} {unit}")
}

/// Formats an age, for example `4.1 s ago`.
pub fn ago(ms: Millis) -> String {
    format!("{} ago", seconds(ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_applied() {
        assert_eq!(bytes("16MB"), Some(16 << 20));
        assert_eq!(bytes("1 kB"), Some(1024));
        assert_eq!(bytes("-5"), Some(-5));
        assert_eq!(milliseconds("30min"), Some(1_800_000));
        assert_eq!(milliseconds("10"), Some(10_000));
        assert_eq!(milliseconds("1.5"), Some(1_500));
        assert_eq!(milliseconds("500ms"), Some(500));
    }

    #[test]
    fn invalid_numbers_are_rejected() {
        for text in ["", "MB", "1mb", "x", "1 day", "nan", "inf"] {
            assert_eq!(bytes(text), None, "{text}");
        }
    }
}
