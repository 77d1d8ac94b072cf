//! Tests of the settings of the built-in replica method `delta`.
use surus_pure::config::{DeltaSettings, Postgresql};

use super::*;

fn file(more: &str) -> String {
    format!(
        "{WITNESS}postgresql:\n  listen: 127.0.0.1:5432\n  data_dir: /data\n  authentication: \
         {{superuser: {{username: s}}, replication: {{username: r}}}}\n{more}"
    )
}

fn section(more: &str) -> Postgresql {
    read(&file(more)).expect("the file is valid").postgresql.expect("a postgresql section")
}

/// Spec: CPY-1.
#[test]
fn delta_is_built_in_unless_it_has_a_command() {
    let listed = "  create_replica_methods: [delta]\n";
    assert!(section(listed).create_replica_methods[0].is_delta());
    assert!(section("").method("delta").is_delta());
    let custom = section(&format!("{listed}  delta: {{command: sync, jobs: many}}\n"));
    assert!(!custom.method("delta").is_delta());
    assert_eq!(DeltaSettings::of(&custom), DeltaSettings::default());
}

/// Spec: CPY-1.
#[test]
fn delta_settings_default_to_those_of_basebackup() {
    let own = section(
        "  basebackup: [max-rate: 100, waldir: /wal, tablespace-mapping: /a=/b]\n  \
         delta: [jobs: 8, max-rate: 1.5M, tablespace-mapping: '/c\\=d=/e/']\n",
    );
    let expected = DeltaSettings {
        jobs: Some(8),
        max_rate: Some(3 << 19),
        waldir: Some("/wal".into()),
        tablespace_mapping: vec![("/a".into(), "/b".into()), ("/c=d".into(), "/e".into())],
    };
    assert_eq!(DeltaSettings::of(&own), expected);
}

/// Spec: CPY-1.
#[test]
fn invalid_delta_setting_is_reported_once() {
    for setting in ["jobs: 0", "jobs: 33", "max-rate: 1k", "waldir: wal", "tablespace-mapping: /a"]
    {
        for methods in ["[delta]", "[basebackup]"] {
            let more = format!("  create_replica_methods: {methods}\n  delta: {{{setting}}}\n");
            let found = faults(&file(&more));
            assert!(found.len() == 1 && found[0].contains("postgresql.delta: `"), "{found:?}");
        }
    }
}
