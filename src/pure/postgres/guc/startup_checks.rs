//! Detects settings that PostgreSQL parses without error but that prevent it from starting.
//! PostgreSQL checks them against each other and against the data directory only at startup.
//!
//! Source: the postmaster's checks before it opens the data directory (postmaster.c) and against
//! the control file (xlog.c).
use serde_json::Value;

use super::settings::Parameters;
use crate::config::value::scalar::parse_int;

const MIB: u64 = 1 << 20;
/// WAL size settings that must be at least two WAL segments.
const WAL_SIZES: [&str; 2] = ["min_wal_size", "max_wal_size"];
const SUPERUSER_RESERVED: &str = "superuser_reserved_connections";
/// PostgreSQL's default for `superuser_reserved_connections`.
const SUPERUSER_RESERVED_DEFAULT: i64 = 3;
/// This setting exists since PostgreSQL 16.
const ROLE_RESERVED: &str = "reserved_connections";

/// Returns the settings that would prevent PostgreSQL from starting, each with the reason.
/// `segment_bytes` is the cluster's WAL segment size, or 0 if it is unknown.
pub fn startup_errors(all: &Parameters, segment_bytes: u64) -> Vec<(&'static str, String)> {
    let minimum_mb = i64::try_from(2 * (segment_bytes / MIB)).unwrap_or(0);
    let sizes = WAL_SIZES.into_iter().filter_map(|name| {
        let size_mb = number(all, name, Some("MB"))?;
        let why = || format!("{size_mb}MB is less than the size of two WAL segments, which is {minimum_mb}MB in this \
             cluster");
        (size_mb < minimum_mb).then(|| (name, why()))
    });
    sizes.chain(reserved(all)).collect()
}

/// Returns the offending setting if every connection slot is reserved.
fn reserved(all: &Parameters) -> Option<(&'static str, String)> {
    let max = number(all, "max_connections", None)?;
    let for_superusers =
        number(all, SUPERUSER_RESERVED, None).unwrap_or(SUPERUSER_RESERVED_DEFAULT);
    let reserved = for_superusers.saturating_add(number(all, ROLE_RESERVED, None).unwrap_or(0));
    let name = if for_superusers >= max { SUPERUSER_RESERVED } else { ROLE_RESERVED };
    let why = || format!("{reserved} connections are reserved, but max_connections is {max}");
    (reserved >= max).then(|| (name, why()))
}

/// Returns a setting's numeric value, converted to `unit` if given. The name is case-insensitive.
fn number(all: &Parameters, wanted: &str, unit: Option<&str>) -> Option<i64> {
    let (_, text) = all.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted))?;
    parse_int(&Value::from(text.as_str()), unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rejected(settings: &[(&str, &str)], segment_mb: u64) -> Vec<&'static str> {
        let all = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let found = startup_errors(&all.collect(), segment_mb * MIB);
        found.into_iter().map(|(name, _)| name).collect()
    }

    #[test]
    fn wal_sizes_must_cover_two_segments() {
        assert_eq!(rejected(&[("min_wal_size", "16MB"), ("Max_WAL_Size", "31")], 16), WAL_SIZES);
        assert_eq!(rejected(&[("min_wal_size", "32MB"), ("max_wal_size", "1GB")], 16), [""; 0]);
        assert_eq!(rejected(&[("min_wal_size", "80MB")], 64), ["min_wal_size"]);
        assert_eq!(rejected(&[("min_wal_size", "2MB")], 1), [""; 0]);
        assert_eq!(rejected(&[("min_wal_size", "2MB")], 0), [""; 0], "the segment size is unknown");
    }

    #[test]
    fn one_connection_must_remain_unreserved() {
        let max = ("max_connections", "30");
        assert_eq!(rejected(&[max, (SUPERUSER_RESERVED, "30")], 16), [SUPERUSER_RESERVED]);
        assert_eq!(rejected(&[max, (SUPERUSER_RESERVED, "29")], 16), [""; 0]);
        assert_eq!(
            rejected(&[max, (ROLE_RESERVED, "27")], 16),
            [ROLE_RESERVED],
            "3 connections are reserved for superusers"
        );
        assert_eq!(
            rejected(&[(SUPERUSER_RESERVED, "200")], 16),
            [""; 0],
            "max_connections is unknown"
        );
    }
}
