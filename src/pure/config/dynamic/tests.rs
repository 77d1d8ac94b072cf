use super::*;
use serde_json::json;

fn times(value: Value) -> (u64, u64, u64, usize) {
    let dynamic = Dynamic::from_value(Some(&value));
    let warnings = dynamic.warnings.len();
    (dynamic.ttl_ms, dynamic.loop_wait_ms, dynamic.retry_timeout_ms, warnings)
}

#[test]
fn empty_configuration_yields_defaults_without_warnings() {
    let dynamic = Dynamic::default();
    assert_eq!(
        (dynamic.ttl_ms, dynamic.loop_wait_ms, dynamic.retry_timeout_ms),
        (5000, 2000, 2000)
    );
    assert_eq!(dynamic.primary_start_timeout_ms, 300_000);
    assert_eq!((dynamic.maximum_lag_on_failover, dynamic.warnings.len()), (1_048_576, 0));
    assert_eq!((dynamic.maximum_lag_on_syncnode, dynamic.synchronous_node_count), (-1, 1));
    assert_eq!((dynamic.member_slots_ttl_ms, dynamic.primary_stop_timeout_ms), (1_800_000, 0));
    assert_eq!(Dynamic::from_value(Some(&json!({}))), dynamic);
}

#[test]
fn patroni_default_and_fast_timings_are_unchanged() {
    let patroni = json!({"ttl": 30, "loop_wait": 10, "retry_timeout": 10});
    assert_eq!(times(patroni), (30_000, 10_000, 10_000, 0));
    let fast = json!({"ttl": 2, "loop_wait": 1, "retry_timeout": 1});
    assert_eq!(times(fast), (2000, 1000, 1000, 0));
}

#[test]
fn timings_that_do_not_fit_are_adjusted_with_warning() {
    assert_eq!(
        times(json!({"ttl": 20, "loop_wait": 20, "retry_timeout": 6})),
        (20_000, 8000, 6000, 1)
    );
    assert_eq!(times(json!({"ttl": 5, "loop_wait": 9, "retry_timeout": 9})), (5000, 1000, 2000, 1));
    assert_eq!(times(json!({"ttl": 1, "loop_wait": 0})), (2000, 1000, 1000, 3));
    assert_eq!(times(json!({"ttl": "abc"})), (5000, 2000, 2000, 1));
    assert_eq!(times(json!({"ttl": i64::MAX, "loop_wait": i64::MAX})).3, 3);
}

/// Source: patroni/patroni#1147.
#[test]
fn top_level_parameters_warning_points_to_postgresql() {
    let warning =
        Dynamic::from_value(Some(&json!({"parameters": {"max_connections": 9}}))).warnings;
    assert!(warning.len() == 1 && warning[0].ends_with("put it below `postgresql`"), "{warning:?}");
}

#[test]
fn last_spelling_of_parameter_wins() {
    let parameters = json!({"TimeZone": "UTC", "jit": "on", "timezone": "CET"});
    let read = Dynamic::from_value(Some(&json!({"postgresql": {"parameters": parameters}})));
    let left = json!({"jit": "on", "timezone": "CET"});
    assert_eq!(Value::Object(read.postgresql.parameters), left);
    let warning = "postgresql.parameters.TimeZone: is overridden by `timezone`";
    assert!(read.warnings.len() == 1 && read.warnings[0].contains(warning), "{:?}", read.warnings);
}

/// Spec: CON-13.
#[test]
fn even_number_of_voters_causes_warning() {
    let read = |value: Value| {
        let dynamic = Dynamic::from_value(Some(&json!({"voters_max": value})));
        (dynamic.voters_max, dynamic.warnings.len())
    };
    assert_eq!(read(json!(3)), (Some(3), 0));
    assert_eq!(read(json!(4)), (Some(4), 1));
    assert_eq!(read(json!(0)), (None, 1));
    assert_eq!(Dynamic::default().voters_max, None);
}

/// Spec: QC-57.
#[test]
fn synchronous_mode_is_boolean_like_or_quorum() {
    let mode =
        |v: Value| Dynamic::from_value(Some(&json!({"synchronous_mode": v}))).synchronous_mode;
    assert_eq!(mode(json!("on")), SynchronousMode::On);
    assert_eq!(mode(json!(false)), SynchronousMode::Off);
    assert_eq!(mode(json!("Quorum")), SynchronousMode::Quorum);
    assert_eq!(mode(json!("maybe")), SynchronousMode::Off);
}

/// A mix-up would show only when the setting is needed, for example during a failover a year later.
#[test]
fn each_key_sets_only_its_matching_field() {
    let read = |config: Value| {
        let read = Dynamic::from_value(Some(&config));
        serde_json::to_value(read).expect("the configuration is serializable")
    };
    let times = "loop_wait retry_timeout primary_start_timeout primary_stop_timeout \
        member_slots_ttl dead_voter_timeout";
    let numbers = "ttl maximum_lag_on_failover maximum_lag_on_syncnode max_timelines_history \
        synchronous_node_count voters_max";
    let flags = "synchronous_mode synchronous_mode_strict failsafe_mode pause join_requires_token";
    let before = read(json!({}));
    let day = ("rekey_after", json!("1d"));
    let off = ("check_timeline", json!(false));
    for (keys, value) in [(times, json!(1)), day, (numbers, json!(7)), (flags, json!(true)), off] {
        for key in keys.split_whitespace() {
            let after = read(json!({ key: value }));
            let fields = before.as_object().expect("a map").iter();
            let changed = fields.filter(|(field, old)| after[field.as_str()] != **old);
            let names: Vec<_> = changed.map(|(name, _)| name.trim_end_matches("_ms")).collect();
            assert_eq!(names, [key]);
        }
    }
}

#[test]
fn legacy_key_names_are_accepted() {
    let old = json!({"master_start_timeout": "2min", "master_stop_timeout": 7});
    let dynamic = Dynamic::from_value(Some(&old));
    let times = (dynamic.primary_start_timeout_ms, dynamic.primary_stop_timeout_ms);
    assert_eq!((times, dynamic.warnings.len()), ((120_000, 7_000), 0));
}

#[test]
fn standby_cluster_requires_wal_source() {
    let read = |v: Value| Dynamic::from_value(Some(&json!({"standby_cluster": v}))).standby_cluster;
    assert_eq!(read(json!({"primary_slot_name": "x"})), None);
    assert_eq!(read(json!({"host": ""})), None);
    let found = read(json!({"port": 5433, "primary_slot_name": "my-slot.X"})).expect("active");
    assert_eq!((found.port, found.primary_slot_name.as_deref()), (Some(5433), Some("my_slot_x")));
    let archive = json!({"restore_command": "get", "archive_cleanup_command": "clean",
        "recovery_min_apply_delay": "5min"});
    let found = read(archive).expect("active");
    let commands = (found.restore_command.as_deref(), found.archive_cleanup_command.as_deref());
    assert_eq!(commands, (Some("get"), Some("clean")));
    assert_eq!(found.recovery_min_apply_delay.as_deref(), Some("5min"));
}

/// An out-of-range port must not silently become 5432, nor a huge count one standby.
#[test]
fn too_large_number_is_reported_or_saturates() {
    let read = |value: Value| Dynamic::from_value(Some(&value));
    let remote = read(json!({"standby_cluster": {"host": "a", "port": 70_000}}));
    let warning = "standby_cluster.port: must be at most 65535, but is 70000; its default is used";
    assert!(remote.warnings[0].contains(warning), "{:?}", remote.warnings);
    let rows = read(json!({"max_timelines_history": 20_000}));
    assert_eq!((rows.max_timelines_history, rows.warnings.len()), (HISTORY_MAX, 1));
    let all = read(json!({"synchronous_node_count": 5_000_000_000_i64}));
    assert_eq!((all.synchronous_node_count, all.warnings.len()), (u32::MAX, 0));
}

/// Spec: SC-8, SL-8, SL-10.
#[test]
fn permanent_slots_record_cluster_type() {
    let read = |v: Value| Dynamic::from_value(Some(&v));
    let all = json!({"slots": {"a": {"type": "physical", "cluster_type": "standby"},
            "b-x": null, "c": {"type": "logical", "database": "d", "plugin": "p"},
            "d": {"cluster_type": "primary"}, "e": {"cluster_type": "other"}}});
    let found = read(all);
    let slots = found.permanent_slots.iter();
    let slots: Vec<_> = slots.map(|s| (s.name.as_str(), s.in_standby_cluster)).collect();
    let both = None;
    let logical = ("c", Some(false));
    let expected = [("a", Some(true)), ("b_x", both), logical, ("d", Some(false)), ("e", both)];
    assert_eq!(slots, expected);
    assert_eq!(found.warnings.len(), 2, "{:?}", found.warnings);
    let alias = read(json!({"slots": {}, "permanent_slots": {"y": 1}}));
    assert_eq!(alias.permanent_slots.len(), 1);
}

/// Only the copy of a logical slot can be unready.
#[test]
fn keep_unready_applies_only_to_logical_slots() {
    let logical = json!({"type": "logical", "database": "d", "plugin": "p", "keep_unready": true});
    let physical = json!({"type": "physical", "keep_unready": true});
    let read = Dynamic::from_value(Some(&json!({"slots": {"cdc": logical, "spare": physical}})));
    let kept: Vec<bool> = read.permanent_slots.iter().map(|slot| slot.keep_unready).collect();
    assert_eq!(kept, [true, false]);
    let warning = read.warnings.join("; ");
    assert!(warning.contains("slots.spare.keep_unready: has no effect"), "{warning}");
}

/// Otherwise a cluster migrated from Patroni would keep the slots under the newer key and drop the
/// slots that are in use.
/// Spec: SL-8.
#[test]
fn permanent_slot_aliases_follow_patroni_precedence() {
    let both = json!({"slots": {"new": null}, "permanent_replication_slots": {"old": null}});
    let read = Dynamic::from_value(Some(&both));
    let names: Vec<_> = read.permanent_slots.iter().map(|slot| slot.name.as_str()).collect();
    assert_eq!(names, ["old"]);
    let warning = read.warnings.join("; ");
    assert!(
        warning.contains("slots: is ignored because `permanent_replication_slots` is set"),
        "{warning}"
    );
}

#[test]
fn unknown_key_warning_suggests_nearest_key() {
    let value = json!({"loop_wiat": 1, "postgresql": {"data_dir": "/x"}});
    let warnings = Dynamic::from_value(Some(&value)).warnings;
    assert!(warnings[0].contains("did you mean `loop_wait`?"), "{warnings:?}");
    assert!(warnings[1].contains("postgresql.data_dir"), "{warnings:?}");
}

/// Source: zalando/postgres-operator#639.
#[test]
fn node_local_parameters_cause_warning() {
    let parameters = json!({"listen_addresses": "::", "Port": 5433, "work_mem": "8MB"});
    let read = Dynamic::from_value(Some(&json!({"postgresql": {"parameters": parameters}})));
    let warning = read.warnings.join("; ");
    assert_eq!(read.warnings.len(), 2, "{warning}");
    assert!(
        warning.contains("`listen_addresses` has no effect")
            && warning.contains("postgresql.listen")
    );
}

/// Otherwise a remote would silently be followed without its slot, or a callback that moves an
/// address would never run.
#[test]
fn misspelled_nested_key_causes_warning() {
    let warning = |value: Value| Dynamic::from_value(Some(&value)).warnings.join("; ");
    let section = json!({"standby_cluster": {"host": "a", "primary_slotname": "x"}});
    assert!(warning(section).contains("did you mean `primary_slot_name`?"));
    let callbacks = |key: &str| warning(json!({"postgresql": {"callbacks": { key: "/x.sh" }}}));
    assert!(callbacks("on_rolechange").contains("did you mean `on_role_change`?"));
    assert_eq!(callbacks("on_role_change"), "");
}

/// Every version must derive the same replicated state from these settings.
#[test]
fn selected_keys_yield_same_settings_as_whole_configuration() {
    let config = json!({"ttl": 3, "loop_wait": 9, "pause": "on", "max_timelines_history": 20_000,
        "master_start_timeout": 7, "slots": {"a": null}, "standby_cluster": {"host": "b"},
        "permanent_slots": {}, "postgresql": {"parameters": {"a": 1}}, "unknown": 1});
    let whole = Dynamic { warnings: Vec::new(), ..Dynamic::from_value(Some(&config)) };
    assert_eq!(Dynamic::without_warnings(Some(&config)), whole);
    assert_eq!(Dynamic::standby_cluster_in(Some(&config)), whole.standby_cluster);
    let of = |key| Dynamic::of_keys(Some(&config), &[key], None);
    assert_eq!((of("ttl").ttl_ms, of("pause").pause, of("ttl").pause), (3000, true, false));
    assert_eq!(of("max_timelines_history").max_timelines_history, HISTORY_MAX);
}
