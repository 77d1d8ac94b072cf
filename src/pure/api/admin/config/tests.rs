use super::*;
use serde_json::json;

fn refusal(change: Value) -> String {
    check(change.as_object().expect("an object")).expect_err("refused").text
}

#[test]
fn patch_merges_recursively_and_null_deletes() {
    let before = json!({"ttl": 30, "postgresql": {"parameters": {"a": 1, "b": 2}, "c": 3}});
    let patch = json!({"ttl": null, "new": {"x": null, "y": 1},
        "postgresql": {"parameters": {"a": null, "d": 4}}});
    let after = json!({"postgresql": {"parameters": {"b": 2, "d": 4}, "c": 3},
        "new": {"x": null, "y": 1}});
    assert_eq!(patched(&before, &patch), after);
    assert_eq!(patched(&before, &json!({})), before);
    assert_eq!(patched(&json!({"a": {"b": 1}}), &json!({"a": 5})), json!({"a": 5}));
}

/// Otherwise the old value could win, depending on alphabetical order.
#[test]
fn parameter_replaces_variant_in_other_case() {
    let before = json!({"postgresql": {"parameters": {"timezone": "UTC", "jit": "on"}, "a": 3}});
    let after = |patch: Value| patched(&before, &with_case_variants_deleted(&before, patch));
    let named = after(json!({"postgresql": {"parameters": {"TimeZone": "CET"}}}));
    let wanted = json!({"postgresql": {"parameters": {"jit": "on", "TimeZone": "CET"}, "a": 3}});
    assert_eq!(named, wanted);
    let gone = after(json!({"postgresql": {"parameters": {"TIMEZONE": null}}}));
    assert_eq!(gone, json!({"postgresql": {"parameters": {"jit": "on"}, "a": 3}}));
    for patch in [json!({"postgresql": {"parameters": {"jit": 1}, "A": 1}}), json!({"ttl": 9})] {
        assert_eq!(with_case_variants_deleted(&before, patch.clone()), patch);
    }
}

/// Spec: QC-57.
#[test]
fn type_error_names_key() {
    let text = refusal(json!({"ttl": "abc"}));
    assert_eq!(
        text,
        "ttl must be an integer of at least 2 (seconds), not \"abc\"; nothing was changed"
    );
    assert!(refusal(json!({"loop_wait": 0})).starts_with("loop_wait "));
    assert!(refusal(json!({"retry_timeout": "5MB"})).starts_with("retry_timeout "));
    assert!(refusal(json!({"synchronous_mode": "maybe"})).contains("quorum"));
    assert!(refusal(json!({"maximum_lag_on_failover": "1min"})).starts_with("maximum_lag"));
    let nested = json!({"postgresql": {"parameters": ["x"]}});
    assert!(refusal(nested).starts_with("postgresql.parameters must be an object"));
    let nested = json!({"postgresql": {"pg_hba_primary": ["x"]}});
    assert!(refusal(nested).starts_with("postgresql.pg_hba_primary must be a list of lines"));
    assert!(refusal(json!({"slots": 3})).starts_with("slots must be an object"));
    let text = refusal(json!({"slots": {"a": null, "cdc": {"keep_unready": "maybe"}}}));
    assert!(text.contains("each `keep_unready` is true or false"), "{text}");
    assert!(refusal(json!({"slots_copy": "later"})).starts_with("slots_copy must be \"restart\""));
    for hba in [json!([1]), json!(["hots all all all md5"]), json!("local all all trust")] {
        let text = refusal(json!({"postgresql": {"pg_hba": hba}}));
        assert!(text.starts_with("postgresql.pg_hba must be a list of lines"), "{text}");
    }
    let rules = ["local all all trust", "hots all all all md5", "host all all all md5"];
    let text = refusal(json!({"postgresql": {"pg_hba": rules}}));
    assert!(text.ends_with(", not \"hots all all all md5\"; nothing was changed"), "{text}");
    assert!(refusal(json!({"join_requires_token": 7})).ends_with("nothing was changed"));
    assert!(refusal(json!({"ttl": 1})).starts_with("ttl must be an integer of at least 2"));
}

/// Otherwise a typo could disable `failsafe_mode`, or remove a data directory meant to be kept.
#[test]
fn every_key_rejects_value_of_wrong_type() {
    for key in Dynamic::KEYS {
        assert!(refusal(json!({ *key: [7] })).starts_with(&format!("{key} must be ")), "{key}");
    }
    let of_postgresql = "parameters recovery_conf callbacks callbacks_mode pg_hba pg_ident \
        use_pg_rewind use_slots remove_data_directory_on_rewind_failure \
        remove_data_directory_on_diverged_timelines";
    for key in of_postgresql.split(' ') {
        let text = refusal(json!({"postgresql": { key: 7 }}));
        assert!(text.starts_with(&format!("postgresql.{key} must be ")), "{text}");
    }
}

/// Otherwise a primary cluster would step down and follow port 5432 of that host.
#[test]
fn invalid_remote_port_is_rejected() {
    let remote =
        |port: Value| json!({"standby_cluster": {"host": "a", "port": port, "password": "p"}});
    for port in [json!("543x"), json!("5432,5433"), json!(0), json!(65536)] {
        let text = refusal(remote(port));
        assert!(text.starts_with("standby_cluster.port must be a port from 1 to 65535"), "{text}");
        assert!(!text.contains("password"), "{text}");
    }
    for port in [json!(5433), json!("5433"), json!(""), json!(null)] {
        assert!(check(remote(port).as_object().expect("an object")).is_ok());
    }
    assert!(check(json!({"standby_cluster": null}).as_object().expect("an object")).is_ok());
}

#[test]
fn one_redacted_secret_in_list_is_rejected() {
    let rules = ["local all all peer", "host all all all ldap ldapbindpasswd=<secret>"];
    let text = refusal(json!({"postgresql": {"pg_hba": rules}}));
    assert!(text.contains("in place of a secret; read /config as an admin"), "{text}");
}

#[test]
fn unchanged_values_are_not_validated_again() {
    let stored = json!({"ttl": "abc", "postgresql": {"pg_hba": ["odd"], "use_slots": true}});
    let change = json!({"ttl": "abc", "loop_wait": 3,
        "postgresql": {"pg_hba": ["odd"], "use_slots": "x"}});
    let map = |value: &Value| value.as_object().cloned().expect("an object");
    let left = different(Some(&stored), &map(&change));
    let expected = json!({"loop_wait": 3, "postgresql": {"use_slots": "x"}});
    assert_eq!(Value::Object(left), expected);
    assert_eq!(different(None, &map(&change)), map(&change));
}

/// Spec: SL-44.
#[test]
fn invalid_slot_name_is_rejected() {
    for name in ["my-slot", "Slot", &"x".repeat(64)] {
        let text = refusal(json!({"slots": { name: {"type": "physical"} }}));
        assert!(text.starts_with("slots must be an object") && text.contains(name), "{text}");
    }
    let good = json!({"slots": {"cdc_1": {"type": "physical"}, "old-one": null}});
    assert_eq!(check(good.as_object().expect("an object")), Ok(()), "null deletes a slot");
}

/// Otherwise such slots would be stored, and no consumer would find its slot.
/// Spec: SL-8.
#[test]
fn uncreatable_slot_is_rejected() {
    let check = |before: Value, slot: Value| {
        let after = json!({"slots": {"cdc": slot}});
        check_slots(Some(&before), &after).map_err(|refusal| (refusal.code, refusal.text))
    };
    let lacks = json!({"type": "logical", "database": "app"});
    let text = "slots.cdc is logical and needs `database` and `plugin`; nothing was changed";
    assert_eq!(check(json!({}), lacks.clone()), Err((400, text.to_owned())));
    assert_eq!(
        check(json!({"slots": {"cdc": lacks}}), lacks.clone()),
        Ok(()),
        "the slot is unchanged"
    );
    for typo in ["logcial".into(), json!(7)] {
        assert!(check(json!({}), json!({"type": typo})).is_err());
    }
    let decodes = json!({"database": "app", "plugin": "wal2json"});
    let half = json!({"database": "app"});
    let numbered = json!({"type": "logical", "database": 2024, "plugin": "pgoutput"});
    for good in [decodes, half, numbered, json!({"type": "physical"}), json!(null), json!({})] {
        assert_eq!(check(json!({}), good), Ok(()));
    }
}

/// Spec: SL-49.
#[test]
fn ignore_slots_rule_with_typo_is_rejected() {
    let text = refusal(json!({"ignore_slots": [{"name": "a"}, {"nmae": "barman"}]}));
    assert!(text.starts_with("ignore_slots must be a list of rules"), "{text}");
    let good = json!({"ignore_slots": [{"name": "a", "type": "physical"}, {"database": "d", "plugin": "p"}]});
    assert_eq!(check(good.as_object().expect("an object")), Ok(()));
}

/// Spec: PR-19.
#[test]
fn ineffective_key_is_reported_once() {
    let before = json!({"ttl": 30, "tttl": 20});
    let after = json!({"ttl": 30, "tttl": 20, "loopwait": 5});
    let reported = warnings(Some(&before), &after);
    assert!(reported.len() == 1 && reported[0].contains("loopwait"), "{reported:?}");
    assert_eq!(warnings(Some(&after), &before), [""; 0]);
}

/// Values that the nodes parse case-insensitively are accepted in any case.
/// Spec: QC-57.
#[test]
fn keywords_are_case_insensitive() {
    for good in [
        json!({"synchronous_mode": "Quorum"}),
        json!({"synchronous_mode": "ON"}),
        json!({"postgresql": {"callbacks_mode": "Queue"}}),
        json!({"slots_copy": "Wait"}),
    ] {
        assert_eq!(check(good.as_object().expect("an object")), Ok(()), "{good}");
    }
}

#[test]
fn valid_and_unknown_values_are_accepted() {
    let good = json!({"ttl": "30s", "loop_wait": "10", "retry_timeout": null, "mine": [1],
        "synchronous_mode": "quorum", "check_timeline": "on", "member_slots_ttl": "30min",
        "maximum_lag_on_failover": "1MB", "primary_start_timeout": "5 min", "dead_voter_timeout": 0,
        "slots_copy": "wait", "slots": {"a": 1, "b": null, "cdc": {"keep_unready": "on"}},
        "postgresql": {"parameters": null, "use_slots": true, "mine": 1,
            "pg_hba": ["local all all peer", null]}, "pause": false});
    assert_eq!(check(good.as_object().expect("an object")), Ok(()));
}

#[test]
fn value_that_nodes_would_replace_is_rejected_unless_stored() {
    let with = |connections: u32, ttl: u32| json!({"ttl": ttl, "postgresql": {"parameters": {"max_connections": connections}}});
    let text = check_values(Some(&with(200, 9)), &with(20, 9)).expect_err("refused").text;
    let expected = "postgresql.parameters.max_connections must be an integer of at least 25, but \
        is 20; nothing was changed";
    assert_eq!(text, expected);
    assert_eq!(check_values(Some(&with(20, 9)), &with(20, 10)), Ok(()));
    let timeout = |value: &str| json!({"postgresql": {"pg_ctl_timeout": value}});
    assert!(check_values(Some(&timeout("a")), &timeout("b")).is_err());
}

/// `edit-config` sends the whole configuration.
#[test]
fn stored_invalid_value_does_not_block_change_in_same_section() {
    let stored = json!({"slots": {"a-b": {}}, "standby_cluster": {"host": "a", "port": "x"}});
    let next = patched(&stored, &json!({"slots": {"c": {}}, "standby_cluster": {"host": "b"}}));
    assert_eq!(check(&different(Some(&stored), next.as_object().expect("an object"))), Ok(()));
    assert_eq!(check_values(Some(&stored), &next), Ok(()));
}

#[test]
fn canceled_promotion_restores_the_whole_section() {
    let section = json!({"host": "a", "port": 5432, "recovery_min_apply_delay": "1h"});
    let standby = crate::cluster::state::Standby { section, order: None, owes_demotion: false };
    let mut cluster =
        ClusterState { config: Some(json!({})), standby: Some(standby), ..ClusterState::default() };
    let cancel = json!({"standby_cluster": {"host": "b", "port": null}});
    assert_eq!(
        with_followed_section(&cluster, cancel.clone()),
        json!({"standby_cluster": {"host": "b", "recovery_min_apply_delay": "1h"}})
    );
    for other in [json!({"ttl": 9}), json!({"standby_cluster": null})] {
        assert_eq!(with_followed_section(&cluster, other.clone()), other);
    }
    cluster.standby = None;
    assert_eq!(with_followed_section(&cluster, cancel.clone()), cancel, "a demotion");
}
