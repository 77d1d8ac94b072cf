//! Tests for the server parameters and the generated postgresql.conf.
use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::postgres::format::controldata;
use crate::postgres::guc::recovery::setting_in;

fn settings(parameters: Value) -> PostgresSettings {
    let parameters = parameters.as_object().cloned().expect("a map");
    PostgresSettings { parameters, ..PostgresSettings::default() }
}

fn render(given: Value, change: impl Fn(&mut Server)) -> Rendered {
    render_known(given, None, change)
}

fn render_known(
    parameters_given: Value,
    known: Option<&BTreeSet<String>>,
    change: impl Fn(&mut Server),
) -> Rendered {
    let settings = settings(parameters_given);
    // Use the pg_controldata parser, because both modules must agree on the setting names.
    let control =
        controldata::parse(controldata::tests::SAMPLE).expect("the sample parses").settings;
    let mut server = Server {
        scope: "batman",
        listen_addresses: "127.0.0.1",
        port: 5433,
        config_dir: "/data",
        version: Version(150_018),
        settings: &settings,
        control: &control,
        standby: false,
        synchronous_standby_names: None,
        decodes: false,
        known,
    };
    change(&mut server);
    parameters(&server)
}

/// An existing invalid parameter must not prevent operators from changing other parameters.
#[test]
fn only_changed_untranslated_parameters_are_validated() {
    let given = json!({"old_one": 1, "work_mem": "8MB", "wal_keep_segments": 8,
        "wal_level": "hot_standby", "new_one": true});
    let before = json!({"old_one": "1", "work_mem": "4MB"});
    let names = |before: Option<&Value>| -> Vec<String> {
        to_validate(given.as_object().expect("a map"), before).into_keys().collect()
    };
    assert_eq!(names(Some(&before)), ["new_one", "work_mem"]);
    assert_eq!(names(None), ["new_one", "old_one", "work_mem"]);
}

#[test]
fn node_overrides_address_port_and_cluster_name() {
    let given = json!({"Port": 1, "cluster_name": "x", "listen_addresses": "*"});
    let found = render(given, |_| ()).parameters;
    assert_eq!(found["port"], "5433");
    assert_eq!(found["cluster_name"], "batman");
    assert_eq!(found["listen_addresses"], "127.0.0.1");
    assert!(!found.contains_key("Port"));
    assert_eq!(found["hba_file"], "/data/pg_hba.conf");
}

#[test]
fn user_hba_file_lists_and_booleans_are_kept() {
    let given = json!({"hba_file": "/x/hba", "shared_preload_libraries": ["a", "b"], "fsync": true,
        "app.x": 1.5});
    let found = render(given, |_| ());
    assert_eq!(found.parameters["hba_file"], "/x/hba");
    assert_eq!(found.parameters["shared_preload_libraries"], "a, b");
    assert_eq!(found.parameters["fsync"], "on");
    assert_eq!(found.parameters["app.x"], "1.5");
    assert!(found.warnings.is_empty());
}

/// Otherwise `archive_command: true` would run a command named `on`, and WAL would fill the disk.
#[test]
fn boolean_command_is_written_as_true_or_false() {
    let found = render(json!({"archive_mode": true, "Archive_Command": true}), |_| ());
    assert_eq!(found.parameters["archive_mode"], "on");
    assert_eq!(found.parameters["Archive_Command"], "true");
}

/// Spec: PR-2.
#[test]
fn only_standby_settings_are_raised_to_control_file() {
    let lowered = json!({"max_connections": 77, "max_prepared_transactions": 3});
    let standby = render(lowered.clone(), |server| server.standby = true);
    assert_eq!(standby.parameters["max_connections"], "100");
    assert_eq!(standby.parameters["max_prepared_transactions"], "7");
    let raised = |name: &str, from: &str, to: &str| (name.into(), from.into(), to.into());
    assert_eq!(
        standby.raised,
        [raised("max_connections", "77", "100"), raised("max_prepared_transactions", "3", "7")]
    );
    assert_eq!(render(lowered, |_| ()).parameters["max_connections"], "77");
}

#[test]
fn managed_synchronous_standby_names_override_user_setting() {
    let given = json!({"synchronous_standby_names": "mine"});
    let ours = render(given.clone(), |server| server.synchronous_standby_names = Some(""));
    assert_eq!(ours.parameters["synchronous_standby_names"], "");
    let users = render(given, |_| ());
    assert_eq!(users.parameters["synchronous_standby_names"], "mine");
}

/// Spec: PR-4.
#[test]
fn invalid_parameters_are_ignored_with_warning() {
    let known = BTreeSet::from(["work_mem".to_string(), "DateStyle".to_string()]);
    let given = json!({"work_mem": "1MB", "datestyle": "iso", "wrok_mem": 1, "a\nb": 1, "x": {}});
    let found = render_known(given, Some(&known), |_| ());
    assert!(found.parameters.contains_key("work_mem"));
    assert!(found.parameters.contains_key("datestyle"));
    assert_eq!(found.warnings.len(), 3, "{:?}", found.warnings);
    let unlisted = render(json!({"a\nb": 1, "": 1, "wrok_mem": 1}), |_| ());
    assert_eq!(unlisted.warnings.len(), 2, "{:?}", unlisted.warnings);
}

#[test]
fn command_line_contains_only_owned_parameters() {
    let arguments = command_line(&render(json!({"work_mem": "1MB"}), |_| ()).parameters);
    assert!(arguments.contains(&"--max_connections=100".to_string()));
    assert!(arguments.contains(&"--cluster_name=batman".to_string()));
    assert!(arguments.iter().all(|a| !a.contains("wal_keep") && !a.contains("work_mem")));
    assert_eq!(arguments.len(), 13);
}

/// Spec: PR-6.
#[test]
fn conf_text_starts_with_include_and_ends_with_recovery() {
    let parameters = Parameters::from([
        ("archive_command".to_string(), "cp '%p' C:\\x".to_string()),
        ("restore_command".to_string(), "old".to_string()),
    ]);
    let recovery = Parameters::from([("restore_command".to_string(), "new".to_string())]);
    let text = conf_text("postgresql.base.conf", &parameters, &recovery);
    let lines: Vec<_> = text.lines().filter(|l| !l.starts_with('#') && !l.is_empty()).collect();
    let expected = [
        "include 'postgresql.base.conf'",
        "archive_command = 'cp ''%p'' C:\\\\x'",
        "restore_command = 'new'",
    ];
    assert_eq!(lines, expected);
    let has_recovery_section = |text: &str| text.contains("\n# recovery\n");
    assert!(
        has_recovery_section(&text)
            && !has_recovery_section(&conf_text("x", &parameters, &Parameters::new()))
    );
}

proptest! {
    #[test]
    fn quoted_value_is_one_line_and_round_trips(value in "(\\PC|[\n\r\\\\']){0,20}") {
        let text = quoted(&value);
        prop_assert!(!text.contains(['\n', '\r']));
        prop_assert_eq!(setting_in(&format!("name = {text}"), "name"), Some(value));
    }
}

/// Spec: SL-23.
#[test]
fn logical_slots_enable_required_settings() {
    let value = |decodes: bool, standby: bool, name: &str| {
        let rendered = render(json!({"wal_level": "replica"}), |server| {
            (server.decodes, server.standby) = (decodes, standby);
        });
        rendered.parameters.get(name).cloned().unwrap_or_default()
    };
    assert_eq!(value(false, true, "wal_level"), "replica");
    assert_eq!(value(true, false, "wal_level"), "logical");
    assert_eq!(value(true, false, "hot_standby_feedback"), "");
    assert_eq!(value(true, true, "hot_standby_feedback"), "on");
}

/// PostgreSQL's error messages are parsed in English. An error reported after `lc_messages` takes
/// effect would be translated, and an invalid value would pass the check.
#[test]
fn settings_that_affect_error_messages_come_last() {
    let all = ["lc_messages", "log_min_messages", "work_mem"].map(|name| (name.into(), "x".into()));
    let text = conf_settings(&Parameters::from(all));
    assert!(text.starts_with("work_mem = "), "{text}");
}

/// A standby does not start with lower limits than its primary had.
#[test]
fn arguments_are_raised_to_control_file_values() {
    let given = ["--max_connections=40", "--max_wal_senders=10", "--port=5"].map(String::from);
    let control = [("max_connections", "100"), ("max_wal_senders", "10")]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
    assert_eq!(raised_arguments(&given, &control.into()), ["--max_connections=100"]);
}

/// These settings would start a different cluster from the managed one.
#[test]
fn data_directory_and_config_file_are_ignored() {
    let found = render(json!({"data_directory": "/x", "Config_File": "/y", "x": null}), |_| ());
    let names = ["data_directory", "Config_File", "x"];
    assert!(names.iter().all(|name| !found.parameters.contains_key(*name)));
    assert_eq!(found.warnings.len(), 2, "{:?}", found.warnings);
}

/// PostgreSQL 17 and later synchronize the slots natively.
#[test]
fn sync_replication_slots_is_set_from_postgresql_17() {
    let is_set = |decodes, version| {
        let change = |server: &mut Server| {
            (server.decodes, server.version) = (decodes, Version(version));
        };
        render(json!({}), change).parameters.contains_key("sync_replication_slots")
    };
    assert!(is_set(true, 170_000) && !is_set(true, 160_009) && !is_set(false, 170_000));
}

#[test]
fn directory_list_is_parsed_like_postgresql() {
    let found: Vec<_> = directories("/run/one, \"/run/my sockets\",@abstract, relative,").collect();
    assert_eq!(found, [Path::new("/run/one"), Path::new("/run/my sockets")]);
}

/// A standby must start regardless of which limits the operator has lowered. pg_controldata uses
/// different names for two of them.
#[test]
fn every_standby_limit_is_raised() {
    for (shown, name) in [
        ("max_connections", "max_connections"),
        ("max_worker_processes", "max_worker_processes"),
        ("max_wal_senders", "max_wal_senders"),
        ("max_prepared_xacts", "max_prepared_transactions"),
        ("max_locks_per_xact", "max_locks_per_transaction"),
    ] {
        let text = format!("{}{shown} setting: 900\n", controldata::tests::SAMPLE);
        let control = controldata::parse(&text).expect("the sample parses").settings;
        let raised = raised_arguments(&[format!("--{name}=8")], &control);
        assert_eq!(raised, [format!("--{name}=900")]);
    }
}

/// Otherwise a cluster with more than ten subscriptions could not be upgraded to version 18.
#[test]
fn origin_limit_follows_slot_limit_and_stored_origins() {
    let limit = |major: u32, slots: &str, stored: u64| {
        let parameters = Parameters::from([("max_replication_slots".into(), slots.into())]);
        default_origin_limit(Version::major_release(major), &parameters, stored).map(|it| it.1)
    };
    assert_eq!(limit(18, "20", 11).as_deref(), Some("20"));
    assert_eq!(limit(18, "10", 11).as_deref(), Some("11"));
    assert_eq!([limit(18, "10", 10), limit(18, "4", 0), limit(17, "20", 11)], [None, None, None]);
}
