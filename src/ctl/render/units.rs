//! Formats values for people, with their units. A value of an unexpected type yields `None`.
use jiff::Timestamp;
use serde_json::Value;

use surus_pure::postgres::wal::lsn::Lsn;

/// Formats a number of bytes with PostgreSQL's units, for example `344 B` or `120 MB`.
pub(crate) fn size(value: &Value) -> Option<String> {
    let bytes = value.as_u64()?;
    let units = [("TB", 1_u64 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("kB", 1 << 10)];
    let Some((unit, factor)) = units.into_iter().find(|(_, factor)| bytes >= *factor) else {
        return Some(format!("{bytes} B"));
    };
    let number = bytes as f64 / factor as f64;
    Some(format!("{number:.*} {unit}", usize::from(number < 10.0)))
}

pub(crate) fn milliseconds(value: &Value) -> Option<String> {
    value.as_u64().map(|ms| format!("{ms} ms"))
}

pub(crate) fn entries(value: &Value) -> Option<String> {
    value.as_u64().map(|count| format!("{count} {}", if count == 1 { "entry" } else { "entries" }))
}

/// Formats a WAL position as PostgreSQL does, for example `0/5000150`.
pub(crate) fn lsn(value: &Value) -> Option<String> {
    value.as_u64().map(|position| Lsn(position).to_string())
}

/// Formats an RFC 3339 timestamp to the second, for example `2026-01-31 07:05:00 UTC`.
pub(crate) fn time(value: &Value) -> Option<String> {
    let at: Timestamp = value.as_str()?.parse().ok()?;
    Some(at.strftime("%Y-%m-%d %H:%M:%S UTC").to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn size_uses_largest_unit() {
        let sizes = [0, 1023, 1_600_000, 120 << 20, 3 << 30].map(|n: u64| size(&json!(n)));
        assert_eq!(sizes, ["0 B", "1023 B", "1.5 MB", "120 MB", "3.0 GB"].map(|s| Some(s.into())));
        assert_eq!(size(&json!("unknown")), None);
    }

    #[test]
    fn time_is_shown_in_utc_to_the_second() {
        let shown = time(&json!("2026-01-31T08:05:00.579778+01:00"));
        assert_eq!(shown.as_deref(), Some("2026-01-31 07:05:00 UTC"));
    }
}
