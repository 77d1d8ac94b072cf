use super::*;
use crate::postgres::guc::settings::quoted;
use serde_json::json;

fn map(value: Value) -> Map<String, Value> {
    value.as_object().cloned().expect("a map")
}

#[test]
fn standby_has_no_target_and_follows_latest_timeline() {
    let conf = map(json!({"restore_command": "cp %f %p", "recovery_target_time": "x",
            "primary_conninfo": "evil", "standby_mode": "on", "recovery_min_apply_delay": 5,
            "recovery_target_action": "shutdown"}));
    let upstream = Upstream {
        primary_conninfo: "host=a",
        primary_slot_name: Some("b"),
        ..Upstream::default()
    };
    let found = standby_parameters(&conf, upstream);
    assert_eq!(found["restore_command"], "cp %f %p");
    assert_eq!(found["recovery_target_time"], "");
    assert_eq!(found["recovery_target_timeline"], "latest");
    assert_eq!(found["primary_conninfo"], "host=a");
    assert_eq!(found["primary_slot_name"], "b");
    assert_eq!(found["recovery_min_apply_delay"], "5");
    assert!(!found.contains_key("standby_mode"));
    assert!(!found.contains_key("recovery_target_action"), "a standby has no recovery target");
}

/// Otherwise PostgreSQL would run a command named `off`.
#[test]
fn yaml_boolean_command_is_written_as_true_or_false() {
    let conf = map(json!({"restore_command": false, "recovery_target_inclusive": false}));
    assert_eq!(standby_parameters(&conf, Upstream::default())["restore_command"], "false");
    let (target, _) = target_parameters(&conf);
    assert_eq!(target["restore_command"], "false");
    assert_eq!(target["recovery_target_inclusive"], "off");
}

#[test]
fn standby_without_upstream_sets_empty_conninfo_and_slot() {
    let found = standby_parameters(&Map::new(), Upstream::default());
    assert_eq!((found["primary_conninfo"].as_str(), found["primary_slot_name"].as_str()), ("", ""));
}

/// Spec: SC-5.
#[test]
fn standby_cluster_commands_override_recovery_conf() {
    let cluster = StandbyCluster {
        restore_command: Some("r".into()),
        recovery_min_apply_delay: Some("5min".into()),
        ..StandbyCluster::default()
    };
    let mut upstream = Upstream { standby_cluster: Some(&cluster), ..Upstream::default() };
    let conf = map(json!({"restore_command": "x"}));
    let found = standby_parameters(&conf, upstream);
    assert_eq!(found["restore_command"], "r");
    assert!(
        !found.contains_key("recovery_min_apply_delay"),
        "only the standby leader delays replay"
    );
    upstream.leads_standby_cluster = true;
    assert_eq!(standby_parameters(&conf, upstream)["recovery_min_apply_delay"], "5min");
}

/// Spec: B-18.
#[test]
fn target_parameters_keep_user_settings() {
    let conf = json!({"recovery_target_time": "2026-01-01", "pause_at_recovery_target": false});
    let (found, signal) = target_parameters(&map(conf));
    assert_eq!((signal, target_action(&found)), (Signal::Recovery, "promote"));
    assert_eq!(found["recovery_target_time"], "2026-01-01");
    let (found, signal) = target_parameters(&map(json!({"standby_mode": "on"})));
    assert_eq!((signal, target_action(&found)), (Signal::Standby, "pause"));
    let (found, other) = target_parameters(&map(json!({"standby_mode": "off", "work_mem": 1})));
    assert_eq!((other, found.len()), (Signal::Recovery, 0));
}

/// Spec: B-17, B-18, B-21.
#[test]
fn restored_cluster_is_promoted_unless_pause_is_configured() {
    let method = |conf: Option<Value>, keep| CustomMethod {
        recovery_conf: conf.map(map),
        keep_existing_recovery_conf: keep,
        ..CustomMethod::default()
    };
    let plain = restored(&method(None, false), "recovery_target_action = 'pause'");
    assert_eq!(plain, Restored::default(), "discarded settings do not apply");
    let target = restored(&method(Some(json!({"recovery_target_name": "x"})), false), "");
    assert!(target.recovers && !target.keeps_signals && !target.follows);
    assert_eq!(target.arguments, ["--recovery_target_action=promote", "--hot_standby=off"]);
    let kept = restored(&method(None, true), "Recovery_Target_Action = 'pause'\n");
    assert!(kept.keeps_signals && kept.arguments.is_empty());
    assert_eq!(kept.action.as_deref(), Some("pause"));
    let kept = restored(&method(None, true), "restore_command = 'x'\n");
    assert_eq!(kept.arguments.len(), 2);
    let both = restored(&method(Some(json!({"recovery_target_action": "promote"})), true), "");
    assert!(!both.keeps_signals, "recovery_conf overrides the existing settings");
    let follows = restored(&method(Some(json!({"standby_mode": "on"})), false), "");
    assert!(follows.follows && !follows.arguments.contains(&"--hot_standby=off".into()));
}

/// If `pause` with a trailing comment were missed, the cluster would be promoted uninspected.
#[test]
fn pause_action_is_recognized_in_every_notation() {
    let pauses = |conf: Option<Value>, auto_conf: &str| {
        let keep_existing_recovery_conf = conf.is_none();
        let recovery_conf = conf.map(map);
        let method =
            CustomMethod { keep_existing_recovery_conf, recovery_conf, ..CustomMethod::default() };
        restored(&method, auto_conf).arguments.is_empty()
    };
    for written in [" = 'pause' # note", "'pause'", " pause#note", "=PAUSE\r", "= 'p\\141use'"] {
        assert!(pauses(None, &format!("recovery_target_action{written}\n")), "{written}");
    }
    assert!(!pauses(None, "#recovery_target_action = 'pause'\n"));
    assert!(pauses(Some(json!({"recovery_target_action": "Pause"})), ""));
}

/// Otherwise the cluster would silently recover past the target. Source: patroni/patroni#1870.
#[test]
fn target_set_by_method_applies_if_config_has_none() {
    let applies = |conf: Option<Value>, auto_conf: &str| {
        let method = CustomMethod { recovery_conf: conf.map(map), ..CustomMethod::default() };
        sets_target(&method, auto_conf)
    };
    let auto = "restore_command = 'x'\nrecovery_target_time = '2026-01-01'\n";
    assert!(applies(None, auto) && applies(Some(json!({"restore_command": "y"})), auto));
    assert!(!applies(Some(json!({"recovery_target_name": "x"})), auto));
    assert!(!applies(None, "recovery_target_time = ''\nrecovery_target_action = 'pause'\n"));
}

/// Spec: M-21.
#[test]
fn setting_in_parses_like_postgresql() {
    let text = "restore_command = 'old'\nRestore_Command='x --a=''b c'' \"%p\"'\n# end\n";
    assert_eq!(setting_in(text, "restore_command").as_deref(), Some("x --a='b c' \"%p\""));
    assert_eq!(setting_in("port = 5 # five", "port").as_deref(), Some("5"));
    let with_comment = setting_in("port = 'a b''' # it's a remark", "port");
    assert_eq!(with_comment.as_deref(), Some("a b'"));
    assert_eq!(setting_in(r"port 'it\'s' # one's", "port").as_deref(), Some("it's"));
    assert_eq!(setting_in(text, "port"), None);
}

/// The backslashes in a retained restore_command must not double each time it is written.
#[test]
fn quoted_setting_round_trips() {
    for value in [r#"sed 's/\./_/' "%p""#, r"a\\b\", "x\ny", "", "'", r"\'"] {
        let text = format!("restore_command = {}\n", quoted(value));
        assert_eq!(setting_in(&text, "restore_command").as_deref(), Some(value), "{text}");
    }
}

/// Spec: B-18.
#[test]
fn recovery_settings_are_removed_from_auto_conf() {
    let text = "# do not edit\nwork_mem = '4MB'\n Primary_conninfo = 'host=a'\n\
            recovery_target_time='x'\nrestore_commands = 'kept'\n";
    assert_eq!(
        without_recovery(text),
        "# do not edit\nwork_mem = '4MB'\nrestore_commands = 'kept'\n"
    );
    assert_eq!(without_recovery("standby_mode = on\nPause_At_Recovery_Target=1\n"), "");
}

/// PostgreSQL reads postgresql.auto.conf last, so a standby would stop at the recovery target of
/// the backup that it was built from.
#[test]
fn all_backup_tool_recovery_settings_are_removed() {
    let others = [
        "restore_command",
        "archive_cleanup_command",
        "recovery_end_command",
        "recovery_min_apply_delay",
        "recovery_target_action",
        "recovery_target_inclusive",
        "recovery_target_timeline",
        "primary_conninfo",
        "primary_slot_name",
    ];
    for name in TARGETS.iter().chain(&others) {
        assert_eq!(without_recovery(&format!("{name} = 'x'\n")), "", "{name}");
    }
}
