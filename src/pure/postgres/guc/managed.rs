//! The parameters that Surus owns. They must agree on all nodes, so only the dynamic configuration
//! sets them. They are passed on the command line, where ALTER SYSTEM cannot override them.
use serde_json::Value;

use crate::config::value::scalar::{parse_bool, parse_int};
use crate::postgres::version::{Feature, Version};

#[derive(Clone, Copy)]
enum Accepts {
    /// An integer with this minimum.
    AtLeast(i64),
    Boolean,
    /// Any level except minimal, which does not support standbys.
    WalLevel,
    /// Only `on`, because a standby that accepts no queries cannot be monitored.
    True,
}

const LOCKS: &str = "max_locks_per_transaction";

const OWNED: [(&str, &str, Accepts); 10] = [
    ("max_connections", "100", Accepts::AtLeast(25)),
    ("max_worker_processes", "8", Accepts::AtLeast(2)),
    ("max_prepared_transactions", "0", Accepts::AtLeast(0)),
    (LOCKS, "64", Accepts::AtLeast(32)),
    ("max_wal_senders", "10", Accepts::AtLeast(3)),
    ("max_replication_slots", "10", Accepts::AtLeast(4)),
    ("wal_level", "replica", Accepts::WalLevel),
    ("track_commit_timestamp", "off", Accepts::Boolean),
    ("wal_log_hints", "on", Accepts::Boolean),
    ("hot_standby", "on", Accepts::True),
];

/// Owned parameters that are written to the configuration file only.
const WAL_KEEP: [&str; 2] = ["wal_keep_size", "wal_keep_segments"];
/// Parameters that are derived from `listen` and `scope` and cannot be configured directly.
const FROM_LOCAL: [&str; 3] = ["listen_addresses", "port", "cluster_name"];
const SEGMENT_MB: i64 = 16;
const WAL_KEEP_MB: i64 = 128;

/// Returns true if the local configuration file may not set `name`. The comparison ignores case.
pub fn is_owned(name: &str) -> bool {
    is_on_command_line(name) || WAL_KEEP.iter().any(|own| own.eq_ignore_ascii_case(name))
}

/// Returns true if `name` is derived from `listen` or `scope` and cannot be configured directly.
/// The comparison ignores case.
pub fn is_from_local(name: &str) -> bool {
    FROM_LOCAL.iter().any(|own| own.eq_ignore_ascii_case(name))
}

/// Returns true if `name` is passed to the postmaster as a command-line argument.
pub fn is_on_command_line(name: &str) -> bool {
    let owned = OWNED.iter().map(|(own, ..)| *own).chain(FROM_LOCAL);
    owned.into_iter().any(|own| own.eq_ignore_ascii_case(name))
}

/// Returns every owned parameter with its value, in a fixed order. `given` looks up a parameter in
/// the effective settings. An invalid value is replaced by the default, and a warning is added.
pub fn owned_values<'a>(
    given: impl Fn(&str) -> Option<&'a Value>,
    version: Version,
    warnings: &mut Vec<String>,
) -> Vec<(&'static str, String)> {
    let mut values = Vec::new();
    for (name, default, accepts) in OWNED {
        let has_more_locks = version.has(Feature::MORE_LOCKS_BY_DEFAULT);
        let default = if name == LOCKS && has_more_locks { "128" } else { default };
        let value = given(name).filter(|value| !value.is_null());
        let fitting = value.map(|value| validated(value, accepts));
        if fitting == Some(None) {
            warnings.push(format!(
                "postgresql.parameters.{name}: invalid value; using {default} instead"
            ));
        }
        values.push((name, fitting.flatten().unwrap_or_else(|| default.to_string())));
    }
    values.push(wal_keep(given, version, warnings));
    values
}

/// The reason why [`owned_values`] replaces a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    Malformed,
    /// PostgreSQL understands the value, but a cluster cannot work with it.
    OutOfRange,
}

/// Returns what is wrong with the value of an owned parameter, worded to follow its name. Returns
/// `None` if the value is valid or the parameter is not owned.
pub(crate) fn defect(name: &str, value: &Value) -> Option<(Defect, String)> {
    let name = name.to_lowercase();
    let (is_understood, wanted) = if WAL_KEEP.contains(&name.as_str()) {
        let (unit, min, wanted) = match name == "wal_keep_size" {
            true => (Some("MB"), SEGMENT_MB, "a size of at least 16MB (units: kB, MB, GB, TB)"),
            false => (None, 1, "an integer of at least 1"),
        };
        match parse_int(value, unit) {
            Some(number) if number >= min => return None,
            number => (number.is_some(), wanted.to_owned()),
        }
    } else {
        let (.., accepts) = OWNED.into_iter().find(|(own, ..)| *own == name)?;
        match accepts {
            _ if validated(value, accepts).is_some() => return None,
            Accepts::AtLeast(min) => {
                (parse_int(value, None).is_some(), format!("an integer of at least {min}"))
            }
            Accepts::Boolean => (false, "on or off".into()),
            Accepts::True => (parse_bool(value).is_some(), "on".into()),
            Accepts::WalLevel => {
                let is_minimal =
                    value.as_str().is_some_and(|it| it.eq_ignore_ascii_case("minimal"));
                (is_minimal, "replica or logical".into())
            }
        }
    };
    let defect = if is_understood { Defect::OutOfRange } else { Defect::Malformed };
    Some((defect, format!("must be {wanted}, but is {value}")))
}

fn validated(value: &Value, accepts: Accepts) -> Option<String> {
    let on_off = |flag: bool| if flag { "on" } else { "off" }.to_string();
    match accepts {
        Accepts::AtLeast(min) => {
            parse_int(value, None).filter(|n| *n >= min).map(|n| n.to_string())
        }
        Accepts::Boolean => parse_bool(value).map(on_off),
        Accepts::True => parse_bool(value).filter(|flag| *flag).map(on_off),
        Accepts::WalLevel => match value.as_str()?.to_lowercase().as_str() {
            "archive" | "hot_standby" | "replica" => Some("replica".into()),
            "logical" => Some("logical".into()),
            _ => None,
        },
    }
}

/// Returns the setting for the amount of WAL to keep: a size since PostgreSQL 13, and a number of
/// segments before. Either form is accepted as input.
fn wal_keep<'a>(
    given: impl Fn(&str) -> Option<&'a Value>,
    version: Version,
    warnings: &mut Vec<String>,
) -> (&'static str, String) {
    let given = |name: &str| given(name).filter(|value| !value.is_null());
    let size =
        given("wal_keep_size").map(|v| parse_int(v, Some("MB")).filter(|mb| *mb >= SEGMENT_MB));
    let segments = given("wal_keep_segments")
        .map(|v| parse_int(v, None).filter(|n| *n >= 1).map(|n| n.saturating_mul(SEGMENT_MB)));
    let by_size = version.has(Feature::WAL_KEEP_SIZE);
    let chosen = if by_size { size.or(segments) } else { segments.or(size) };
    if chosen == Some(None) {
        let is_size = size.is_some() && (by_size || segments.is_none());
        let name = if is_size { "wal_keep_size" } else { "wal_keep_segments" };
        warnings.push(format!(
            "postgresql.parameters.{name}: invalid value; using {WAL_KEEP_MB}MB instead"
        ));
    }
    let megabytes = chosen.flatten().unwrap_or(WAL_KEEP_MB);
    if by_size {
        ("wal_keep_size", format!("{megabytes}MB"))
    } else {
        ("wal_keep_segments", (megabytes / SEGMENT_MB).to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn values(given: Value, version: u32) -> (Vec<(&'static str, String)>, usize) {
        let mut warnings = Vec::new();
        let found = owned_values(|name| given.get(name), Version(version), &mut warnings);
        (found, warnings.len())
    }

    fn value_of(given: Value, name: &str, version: u32) -> (Option<String>, usize) {
        let (found, warnings) = values(given, version);
        (found.into_iter().find(|(n, _)| *n == name).map(|(_, v)| v), warnings)
    }

    #[test]
    fn invalid_wal_keep_setting_is_reported_under_given_name() {
        for name in WAL_KEEP {
            let (given, mut warnings) = (json!({name: "x"}), Vec::new());
            owned_values(|name| given.get(name), Version(150_000), &mut warnings);
            assert!(warnings[0].contains(name), "{warnings:?}");
        }
    }

    #[test]
    fn defaults_produce_no_warnings() {
        let (found, warnings) = values(json!({}), 150_000);
        assert_eq!((found.len(), warnings), (11, 0));
        assert_eq!(found[10], ("wal_keep_size", "128MB".to_string()));
    }

    #[test]
    fn invalid_value_is_replaced_with_warning() {
        let cases = [
            (json!({"max_connections": 10}), "max_connections", "100", 1),
            (json!({"max_connections": "300"}), "max_connections", "300", 0),
            (json!({"wal_level": "minimal"}), "wal_level", "replica", 1),
            (json!({"wal_level": "hot_standby"}), "wal_level", "replica", 0),
            (json!({"hot_standby": false}), "hot_standby", "on", 1),
            (json!({"wal_log_hints": "off"}), "wal_log_hints", "off", 0),
            (json!({"wal_keep_segments": 10}), "wal_keep_size", "160MB", 0),
            (json!({"wal_keep_size": "1GB"}), "wal_keep_size", "1024MB", 0),
            (json!({"wal_keep_size": "16MB"}), "wal_keep_size", "16MB", 0),
            (json!({"wal_keep_size": "15MB"}), "wal_keep_size", "128MB", 1),
            (json!({"wal_keep_segments": 1}), "wal_keep_size", "16MB", 0),
            (json!({"wal_keep_segments": 0}), "wal_keep_size", "128MB", 1),
            (json!({"max_connections": 25}), "max_connections", "25", 0),
            (json!({"max_connections": 24}), "max_connections", "100", 1),
            (json!({"track_commit_timestamp": "on"}), "track_commit_timestamp", "on", 0),
        ];
        for (given, name, expected, warnings) in cases {
            assert_eq!(
                value_of(given.clone(), name, 150_000),
                (Some(expected.into()), warnings),
                "{given}"
            );
        }
        let old = value_of(json!({"wal_keep_size": "1GB"}), "wal_keep_segments", 120_000);
        assert_eq!(old, (Some("64".into()), 0));
    }

    #[test]
    fn default_number_of_locks_follows_postgres() {
        let default = |version| value_of(json!({}), LOCKS, version).0;
        assert_eq!([180_000, 190_000].map(default), [Some("64".into()), Some("128".into())]);
    }

    #[test]
    fn parameter_names_are_case_insensitive() {
        assert!(is_owned("Max_Connections") && is_owned("wal_keep_size") && is_owned("port"));
        assert!(!is_owned("work_mem") && !is_on_command_line("wal_keep_size"));
        assert!(is_from_local("Cluster_Name") && !is_from_local("max_connections"));
    }

    #[test]
    fn wal_level_must_support_replication() {
        let level = |text: &str| validated(&Value::from(text), Accepts::WalLevel);
        assert_eq!(level("Logical").as_deref(), Some("logical"));
        assert_eq!(level("hot_standby").as_deref(), Some("replica"));
        assert_eq!(level("minimal"), None);
    }
}
