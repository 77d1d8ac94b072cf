//! Tests the comparison of two sites.
use serde_json::{Value, json};

use super::*;
use crate::config::SynchronousMode;

fn site(dynamic: &Value, settings: &[(&str, &str)], rules: &[&str]) -> Site {
    let definitions = [
        ("shared_buffers", "integer", "8kB", "1024"),
        ("statement_timeout", "integer", "ms", "0"),
        ("random_page_cost", "real", "", "4"),
        ("max_connections", "integer", "", "100"),
        ("fsync", "bool", "", "on"),
        ("synchronous_commit", "enum", "", "on"),
        ("search_path", "string", "", "public"),
    ];
    let definitions = definitions.map(|(name, kind, unit, default)| Definition {
        name: name.into(),
        kind: kind.into(),
        unit: unit.into(),
        default: default.into(),
    });
    Site {
        version: 180_000,
        dynamic: Some(dynamic.to_string()),
        settings: settings.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
        definitions: definitions.into(),
        rules: rules.iter().filter_map(|line| Rule::parse(line)).collect(),
        ..Site::default()
    }
}

fn differences(primary: Site, standby: Site) -> Vec<Difference> {
    let primary = Site { hosts: vec!["10.0.0.1".into()], ..primary };
    let standby = Site { hosts: vec!["10.0.1.1".into()], ..standby };
    compare(&primary, &standby, &["postgres", "replicator"]).expect("the configurations are valid")
}

/// Returns the first word of each difference, with `!` if it weakens the durability.
fn summary(primary: Site, standby: Site) -> String {
    let word = |it: Difference| {
        let name = it.text.split(' ').next().unwrap_or_default();
        format!("{name}{}", if it.weakens_durability { "!" } else { "" })
    };
    Vec::from_iter(differences(primary, standby).into_iter().map(word)).join(" ")
}

#[test]
fn absent_mode_has_the_default_of_its_site() {
    let old = || site(&json!({}), &[], &[]);
    let synchronous_mode = SynchronousMode::Quorum;
    let dynamic = Dynamic { safe_defaults: true, synchronous_mode, ..Dynamic::default() };
    let new = || Site { conf: mode_comment(&dynamic), ..old() };
    let explicit = || site(&json!({"synchronous_mode": "quorum"}), &[], &[]);
    assert_eq!(summary(new(), old()), "synchronous_mode!");
    assert_eq!(summary(old(), new()), "synchronous_mode");
    assert_eq!(summary(new(), explicit()) + &summary(old(), old()), "");
    let written = r#"# Replication mode: {"synchronous_mode":"quorum","synchronous_node_count":2}"#;
    assert_eq!(summary(Site { conf: written.into(), ..old() }, new()), "synchronous_node_count!");
}

#[test]
fn each_key_of_the_mode_can_weaken_durability() {
    let on = || site(&json!({"synchronous_mode": true}), &[], &[]);
    let stronger = [
        ("synchronous_mode_strict", json!(true)),
        ("synchronous_node_count", json!(2)),
        ("synchronous_cross_site", json!("remote_only")),
    ];
    for (key, value) in stronger {
        let with = |mode: bool| site(&json!({"synchronous_mode": mode, key: value}), &[], &[]);
        assert_eq!(summary(with(true), on()), format!("{key}!"));
        assert_eq!(summary(on(), with(true)), key);
        assert_eq!(summary(with(false), site(&json!({}), &[], &[])), "", "{key} has no effect");
    }
    let names = site(&json!({}), &[("synchronous_standby_names", "a")], &[]);
    let unmanaged = Site { dynamic: None, ..site(&json!({}), &[("max_connections", "100")], &[]) };
    assert!(summary(names, unmanaged).starts_with("synchronous_mode!"));
}

#[test]
fn parameters_are_compared_by_effective_value() {
    let with = |settings: &[(&str, &str)]| site(&json!({"synchronous_mode": true}), settings, &[]);
    let primary = [("shared_buffers", "1GB"), ("fsync", "true"), ("random_page_cost", "4.0")];
    let standby =
        [("shared_buffers", "1MB"), ("Shared_Buffers", "131072"), ("max_connections", "500")];
    assert_eq!(summary(with(&primary), with(&standby)), "");
    let local = ["port", "archive_mode", "ssl_cert_file", "primary_conninfo", "cron.host"];
    assert_eq!(summary(with(&local.map(|name| (name, "1"))), with(&[])), "");
    let changed = [("statement_timeout", "5s"), ("fsync", "off"), ("synchronous_commit", "local")];
    assert_eq!(summary(with(&[]), with(&changed)), "fsync! synchronous_commit! statement_timeout");
    assert_eq!(summary(with(&changed), with(&[])), "fsync statement_timeout synchronous_commit");
    let found = differences(with(&primary), with(&[])).remove(0).text;
    assert_eq!(found, "shared_buffers is 1GB on the primary site and 8192kB on the standby site");
    assert_eq!(summary(with(&[("search_path", "app")]), with(&[])), "search_path");
}

#[test]
fn settings_of_the_primary_role_are_compared() {
    let config = json!({"postgresql": {
        "parameters_primary": {"statement_timeout": "5s"},
        "parameters_standby_leader": {"fsync": "off"},
        "pg_hba_primary": ["host app app 192.0.2.0/24 md5"]}});
    let rule = "host app app 192.0.2.0 255.255.255.0 md5";
    let primary = site(&json!({}), &[("statement_timeout", "5000")], &[rule]);
    assert_eq!(differences(primary, site(&config, &[("fsync", "off")], &[])), []);
}

#[test]
fn only_rules_for_clients_are_compared() {
    let with = |rules: &[&str]| site(&json!({}), &[], rules);
    let texts = |primary: &[&str], standby: &[&str]| {
        Vec::from_iter(differences(with(primary), with(standby)).into_iter().map(|it| it.text))
    };
    let primary = [
        "host replication replicator 10.0.0.2/32 md5",
        "host all all 10.0.0.2/32 md5",
        "host postgres postgres 10.0.1.0/24 md5",
        "host app app 10.0.0.0/24 md5",
    ];
    assert_eq!(texts(&primary, &["host app app 10.0.1.0/24 md5"]), [""; 0]);
    let (wide, reject) = ("host app app 0.0.0.0/0 md5", "host all all 192.0.2.0/24 reject");
    assert_eq!(texts(&[wide], &[]), [format!("only the primary site has the rule `{wide}`")]);
    assert_eq!(texts(&[wide], &["host app app 10.0.1.0/24 md5"]).len(), 2);
    assert!(texts(&[reject, wide], &[wide, reject])[0].contains("different order"));
    let (same, local) = ("host b b 0.0.0.0/0 md5", "local b b reject");
    assert_eq!(texts(&[reject, wide, same, local], &[local, reject, same, wide]), [""; 0]);
    assert_eq!(texts(&[wide, reject, same], &[wide, same, reject]).len(), 1);
}

#[test]
fn differences_contain_no_secret() {
    let with = |secret: &str| {
        let rule = format!("host all all 192.0.2.0/24 ldap ldapserver=a ldapbindpasswd={secret}");
        let names = ["app.key", "search_path", "statement_timeout"];
        site(&json!({}), &names.map(|name| (name, secret)), &[&rule])
    };
    let found = differences(with("hunter2"), with("hunter3"));
    assert_eq!(found.len(), 4, "{found:?}");
    let shown = |trusted| format!("{:?}", findings(&found, trusted));
    assert!(!format!("{found:?}").contains("hunter"), "{found:?}");
    assert!(shown(true).contains("192.0.2.0") && !shown(false).contains("192.0.2.0"));
}
