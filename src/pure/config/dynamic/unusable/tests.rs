use serde_json::json;

use super::*;
use crate::config::Dynamic;

fn parameter(name: &str, value: Value) -> Value {
    json!({"postgresql": {"parameters": { name: value }}})
}

/// Returns whether the only unusable value is malformed, and asserts that it causes a warning.
fn is_malformed(config: &Value) -> bool {
    let found = Dynamic::unusable(config);
    assert_eq!(found.len(), 1, "{config}: {found:?}");
    let warnings = Dynamic::from_value(Some(config)).warnings;
    assert!(warnings.iter().any(|it| it.starts_with(&found[0].fault.to_string())), "{warnings:?}");
    found[0].is_malformed
}

#[test]
fn value_that_is_not_understood_is_malformed() {
    for config in [
        json!({"synchronous_mode": "quorom"}),
        json!({"maximum_lag_on_failover": "10mb"}),
        json!({"ignore_slots": {"name": "barman"}}),
        json!({"standby_cluster": {"host": ["a", "b"]}}),
        json!({"standby_cluster": {"host": "a", "recovery_min_apply_delay": [1]}}),
        json!({"postgresql": {"pg_ctl_timeout": "1 minute"}}),
        json!({"postgresql": {"callbacks": {"on_start": ["a", "b"]}}}),
        json!({"postgresql": {"pg_hba": [{"host": "all"}]}}),
        parameter("wal_keep_size", json!("4gb")),
        parameter("wal_keep_segments", json!("1GB")),
        parameter("Wal_Level", json!("logicl")),
        parameter("track_commit_timestamp", json!("t")),
    ] {
        assert!(is_malformed(&config), "{config}");
    }
}

/// Patroni runs with these values, so they must not prevent the creation of a cluster.
#[test]
fn empty_or_out_of_range_value_is_unusable_but_not_malformed() {
    for config in [
        json!({"ttl": "400d"}),
        json!({"rekey_after": 365}),
        json!({"max_timelines_history": 20_000}),
        json!({"maximum_lag_on_failover": -1}),
        json!({"slots": []}),
        json!({"slots": {"a-b": null}}),
        json!({"slots": {"a": "logical"}}),
        json!({"slots": {"a": {"cluster_type": "stanby"}}}),
        json!({"ignore_slots": [{"type": "Physical"}]}),
        json!({"ignore_slots": [{"name": 7}]}),
        json!({"postgresql": {"recovery_conf": {"restore_command": ["a"]}}}),
        parameter("auto_explain", json!({"log_analyze": true})),
        parameter("max_connections", json!(20)),
        parameter("wal_keep_size", json!(0)),
        parameter("wal_level", json!("minimal")),
        parameter("hot_standby", json!("off")),
    ] {
        assert!(!is_malformed(&config), "{config}");
    }
}

#[test]
fn valid_values_and_unknown_keys_are_usable() {
    let parameters = json!({"wal_level": "archive", "wal_keep_size": null, "wal_keep_segments": 8,
        "max_connections": "300", "shared_preload_libraries": ["a", "b"], "hot_standby": true});
    let config = json!({"mine": 1, "maximum_lag_on_syncnode": -5, "slots": {"a": "physical"},
        "postgresql": {"parameters": parameters}});
    assert_eq!(Dynamic::unusable(&config), []);
}

#[test]
fn path_may_contain_dotted_names() {
    let tree = json!({"a": {"b": 1, "b.c": [2]}});
    assert_eq!(value_at(&tree, "a.b.c[0]"), Some(&json!([2])));
    assert_eq!(value_at(&tree, "a.bc"), None);
    let slots = json!({"slots": {"a.b.c": {"type": 1}}});
    assert_eq!(value_at(&slots, "slots.a.b.c.type"), Some(&json!(1)));
}
