use std::collections::BTreeMap;
use std::path::Path;

use super::*;
use crate::config::load;
use crate::postgres::guc::settings::{Parameters, conf_text};

const PATRONI: &str = "include 'postgresql.base.conf'\n";
const REMOTE: &str = "{standby_cluster: {host: site-a, port: 5433}}";

fn plan_with(more: &str, found: &Found) -> Plan {
    let text = format!(
        "scope: demo\nname: n1\nrestapi: {{listen: '127.0.0.1:8008'}}\n\
         raft: {{data_dir: /state, self_addr: '127.0.0.1:2380'}}\n\
         postgresql: {{listen: '127.0.0.1:5432', data_dir: /data, pgpass: /pgpass, \
         authentication: {{superuser: {{username: a}}, replication: {{username: b}}}}}}\n{more}"
    );
    let config = load(Path::new("surus.yml"), &text, &BTreeMap::new()).expect("the file is valid");
    Plan::new(&config, config.postgresql.as_ref().expect("the node has a server"), Ok(found))
}

fn plan(dcs: &str, found: &Found) -> Plan {
    plan_with(&format!("bootstrap: {{dcs: {dcs}}}\n"), found)
}

fn server(conf: &str, cache: Option<&str>, settings: &[(&str, &str)]) -> Found {
    let setting = |(name, value): &(&str, &str)| Setting {
        name: (*name).into(),
        value: (*value).into(),
        ..Setting::default()
    };
    let (cache, settings) = (cache.map(str::to_owned), settings.iter().map(setting).collect());
    Found { cache, conf: conf.into(), settings, ..Found::default() }
}

fn written_by_surus() -> String {
    conf_text("postgresql.base.conf", &Parameters::new(), &Parameters::new())
}

fn obstacle(plan: &Plan) -> String {
    plan.obstacle.as_ref().map(ToString::to_string).unwrap_or_default()
}

/// Spec: A-1, D-1.
#[test]
fn cache_replaces_bootstrap_dcs_and_notes_name_only_keys() {
    let yaml = "pause: true\nttl: 30\npostgresql:\n  parameters:\n    archive_command: hush\n";
    let json =
        r#"{"ttl": 30, "pause": true, "postgresql": {"parameters": {"archive_command": "hush"}}}"#;
    for (conf, cache) in [(PATRONI, json), (PATRONI, yaml), (&written_by_surus(), json)] {
        let plan = plan("{ttl: 30, loop_wait: 3}", &server(conf, Some(cache), &[]));
        let parameters = json!({"archive_command": "hush"});
        assert_eq!(plan.config, json!({"ttl": 30, "postgresql": {"parameters": parameters}}));
        assert_eq!((&plan.obstacle, plan.notes.len()), (&None, 1));
        assert!(plan.notes[0].ends_with(": postgresql.parameters.archive_command, loop_wait"));
    }
}

#[test]
fn unusable_cache_is_an_obstacle_without_values() {
    let deep = format!("{{\"a\": {}{}}}", "[".repeat(100), "]".repeat(100));
    for (cache, expected) in [
        (None, "is missing"),
        (Some(""), "contains no configuration"),
        (Some("{\"ttl\": \"hush"), "neither valid JSON nor valid YAML"),
        (Some("postgresql: {parameters: {wal_level: hush}}"), "parameters.wal_level;"),
        (Some("standby_cluster: {host: a, application_name: '{hush}'}"), "application_name;"),
        (Some(deep.as_str()), "nested too deeply"),
        (Some("{ttl: hush, postgresql: {use_slots: hush}}"), "keys: ttl, postgresql.use_slots;"),
    ] {
        let text = obstacle(&plan("{}", &server(PATRONI, cache, &[])));
        assert!(text.contains(expected) && !text.contains("hush"), "{text}");
    }
    assert_eq!(plan("{}", &server(&written_by_surus(), None, &[])).obstacle, None);
}

#[test]
fn refused_archive_command_is_an_obstacle() {
    let found = server(PATRONI, Some("postgresql: {parameters: {archive_command: x}}"), &[]);
    let text = obstacle(&plan_with("security: {remote_commands: refuse}\n", &found));
    assert!(text.contains(": archive_command;"), "{text}");
}

/// Spec: D-2.
#[test]
fn cache_of_another_cluster_is_ignored() {
    let found = server(PATRONI, Some("{ttl: 77}"), &[("cluster_name", "site-a")]);
    assert!(plan("{}", &found).is_cached && !plan(REMOTE, &found).is_cached);
    assert!(!plan("{}", &Found { is_restored: true, ..found }).is_cached);
}

#[test]
fn standby_cluster_only_in_bootstrap_dcs_never_demotes_running_primary() {
    let stopped = server(PATRONI, Some("{ttl: 77}"), &[]);
    assert!(obstacle(&plan(REMOTE, &stopped)).contains("describes a primary cluster"));
    let running = plan(REMOTE, &Found { runs: true, ..stopped.clone() });
    assert_eq!((running.config, running.obstacle), (json!({"ttl": 77}), None));
    let formed_again = plan(REMOTE, &Found { conf: written_by_surus(), ..stopped }).config;
    assert!(formed_again["ttl"] == 77 && formed_again[STANDBY]["host"] == "site-a");
}

#[test]
fn standby_leader_keeps_its_application_name() {
    let adopted = |conninfo: &str| {
        let found = server(PATRONI, Some(REMOTE), &[("primary_conninfo", conninfo)]);
        let plan = plan("{}", &Found { runs: true, is_standby: true, ..found });
        (plan.may_lead, plan.config[STANDBY]["application_name"].clone())
    };
    let streams_as =
        |name: &str| adopted(&format!("host=site-a port=5433 application_name={name}"));
    assert_eq!(streams_as("n1"), (true, json!("{name}")));
    assert_eq!(streams_as("dr"), (true, json!("dr")));
    assert_eq!(streams_as("demo/n1"), (true, Value::Null));
    assert!(!adopted("host=site-a port=5432 application_name=n1").0, "it follows a member");
}

#[test]
fn unmanaged_server_keeps_owned_parameters_and_reports_the_rest() {
    let settings = [
        ("max_connections", "500"),
        ("max_wal_senders", "10"),
        ("wal_level", "minimal"),
        ("work_mem", "7MB"),
        ("shared_buffers", "1GB"),
        ("synchronous_standby_names", "s1"),
    ];
    let dcs = "{postgresql: {parameters: {work_mem: 4MB}, pg_hba: [local all all peer]}}";
    let plan = plan(dcs, &server("", None, &settings));
    let expected = json!({"work_mem": "4MB", "max_connections": "500"});
    assert_eq!(plan.config["postgresql"]["parameters"], expected);
    assert!(plan.notes[1].ends_with(": wal_level, work_mem, pg_hba.conf"), "{:?}", plan.notes);
    assert!(plan.notes[2].contains("synchronous_mode"));
}

const CONNINFO: (&str, &str) = ("primary_conninfo", "host=site-a port=5433 user=b sslmode=prefer");
const SLOT: (&str, &str) = ("primary_slot_name", "old");

/// Returns an unmanaged standby with these lines in postgresql.auto.conf.
fn standby_with(settings: &[(&str, &str)]) -> Found {
    let mut found = Found { is_standby: true, ..server("", None, settings) };
    for (index, setting) in found.settings.iter_mut().enumerate() {
        (setting.is_auto, setting.line) = (true, index + 1);
    }
    found
}

#[test]
fn each_recovery_setting_is_kept_or_reported() {
    let kept = ["restore_command", "archive_cleanup_command", "recovery_min_apply_delay"];
    let lost = [
        "recovery_end_command",
        "promote_trigger_file",
        "recovery_target_time",
        "recovery_target_timeline",
    ];
    for name in kept.into_iter().chain(lost) {
        let found = standby_with(&[CONNINFO, (name, "hush")]);
        for (dcs, keeps) in [(REMOTE, kept.contains(&name)), ("{}", false)] {
            let Plan { config, notes, .. } = plan(dcs, &found);
            assert_eq!(config[STANDBY][name] == "hush", keeps, "{name}");
            assert!(notes[0].contains(name) && !notes[0].contains("hush"), "{notes:?}");
        }
    }
    let found = standby_with(&[(CONNINFO.0, "host=site-a port=5433 user=c sslmode=verify-full")]);
    assert!(plan(REMOTE, &found).notes[0].ends_with(": user, sslmode"));
}

#[test]
fn configured_or_refused_command_is_not_taken_from_the_server() {
    let found = standby_with(&[CONNINFO, ("restore_command", "old")]);
    let replaced = plan(&REMOTE.replace("5433", "5433, restore_command: new"), &found);
    assert_eq!(replaced.config[STANDBY]["restore_command"], "new");
    assert!(replaced.notes[0].contains("replaces the server's restore_command"));
    let file = format!("security: {{remote_commands: refuse}}\nbootstrap: {{dcs: {REMOTE}}}\n");
    assert!(plan_with(&file, &found).notes[0].contains("restore_command is not kept"));
}

#[test]
fn slot_of_standby_leader_is_kept_or_named() {
    let outcome = |dcs: &str, found: &Found| {
        let Plan { config, notes, .. } = plan(dcs, found);
        (config[STANDBY][SLOT.0].clone(), notes.iter().any(|note| note.contains("\"old\"")))
    };
    let found = standby_with(&[CONNINFO, SLOT]);
    assert_eq!(outcome(REMOTE, &found), (json!("old"), false));
    let other = REMOTE.replace("5433", "5433, primary_slot_name: new");
    assert_eq!(outcome(&other, &found), (json!("new"), true));
    let no_slots = REMOTE.replace("}}", "}, postgresql: {use_slots: false}}");
    assert_eq!(outcome(&no_slots, &found), (Value::Null, true));
    assert_eq!(outcome(REMOTE, &Found { is_restored: true, ..found }), (json!("old"), false));
    let inherited = Found { is_restored: true, ..standby_with(&[SLOT, CONNINFO]) };
    assert_eq!(outcome(REMOTE, &inherited), (Value::Null, false));
    // A member of the other site still uses the slot that a snapshot of its disk names.
    let member = server(PATRONI, None, &[CONNINFO, SLOT, ("cluster_name", "site-a")]);
    assert_eq!(outcome(REMOTE, &Found { is_standby: true, ..member }).0, Value::Null);
}
