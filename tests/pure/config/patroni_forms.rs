//! Tests of the older spellings, omitted keys and loose forms that Patroni accepts.
use surus_pure::config::{Postgresql, Secret, yaml_value};

use super::*;

const ACCOUNTS: &str = "authentication: {replication: {username: r}}";

fn postgresql(keys: &str) -> (Postgresql, String) {
    let text = format!("{WITNESS}postgresql: {{listen: '*:5432', data_dir: /d, {keys}}}\n");
    let config = read(&text).expect(keys);
    (config.postgresql.expect("a section"), config.warnings.join("\n"))
}

fn restapi(keys: &str) -> String {
    WITNESS.replace("8008}", &format!("8008, {keys}}}"))
}

#[test]
fn auth_protects_the_rest_api() {
    let config = read(&(restapi("auth: 'admin:a:b'") + "ctl: {auth: 'c:d'}\n")).expect("valid");
    let login = config.restapi.authentication.expect("credentials");
    assert_eq!((login.username.as_str(), login.password), ("admin", Some(Secret("a:b".into()))));
    assert_eq!(config.ctl.authentication.expect("credentials").username, "c");
    assert_eq!(config.warnings, [""; 0]);
    let both = read(&restapi("auth: 'a:b', authentication: {username: c, password: d}"));
    assert_eq!(both.expect("valid").restapi.authentication.expect("credentials").username, "c");
    for wrong in ["geheim", "'admin:'", "{username: a, password: geheim}"] {
        let expected = "surus.yml:3: restapi.auth: must have the form `NAME:PASSWORD`";
        assert_eq!(faults(&restapi(&format!("auth: {wrong}"))), [expected]);
    }
}

#[test]
fn accounts_outside_authentication_are_used_as_in_patroni() {
    let (own, _) = postgresql("superuser: {username: s}, replication: {username: r}");
    assert_eq!((own.superuser.username.as_str(), own.replication.username.as_str()), ("s", "r"));
    assert_eq!(own.settings.use_pg_rewind, Some(false));
    let (own, _) = postgresql("pg_rewind: {username: w}, replication: {username: r}");
    assert_eq!((own.superuser.username.as_str(), own.settings.use_pg_rewind), ("w", Some(true)));
    let (own, warnings) = postgresql(&format!("replication: {{username: old}}, {ACCOUNTS}"));
    assert_eq!((own.replication.username.as_str(), own.settings.use_pg_rewind), ("r", None));
    assert!(warnings.contains("postgresql.replication: has no effect"), "{warnings}");
}

#[test]
fn scope_may_be_in_postgresql_section() {
    let text = WITNESS.replace("scope: s\n", "");
    let text = format!("{text}postgresql: {{scope: old, listen: h, data_dir: /d, {ACCOUNTS}}}\n");
    assert_eq!(read(&text).expect("valid").scope, "old");
}

#[test]
fn superuser_and_connect_address_have_defaults() {
    let (own, warnings) = postgresql(ACCOUNTS);
    assert_eq!(own.superuser.username, "postgres");
    assert_eq!(own.connect_address.to_string(), "10.0.0.1:5432");
    assert!(warnings.contains("postgresql.connect_address: is not set"), "{warnings}");
}

#[test]
fn empty_values_of_any_type_count_as_absent() {
    let empty = "parameters: [], callbacks: '', pg_hba: {}, database: '', bin_name: []";
    assert_eq!(postgresql(&format!("{empty}, {ACCOUNTS}")), postgresql(ACCOUNTS));
    let text = restapi("verify_client: no") + "tags: []\nlog: ''\nbootstrap: {method: ''}\n";
    assert!(read(&text).expect("valid").bootstrap.is_some());
    assert_eq!(faults(&restapi("authentication: ''")).len(), 1, "the API would be unprotected");
}

#[test]
fn options_below_method_names_are_ignored_with_a_warning() {
    for methods in ["{own: ~, basebackup: {checkpoint: fast}}", "[own, basebackup: [verbose]]"] {
        let (own, warnings) = postgresql(&format!("create_replica_methods: {methods}, {ACCOUNTS}"));
        let names: Vec<_> = own.create_replica_methods.iter().map(|it| &it.name).collect();
        assert_eq!(names, ["own", "basebackup"]);
        assert!(own.basebackup.is_empty() && warnings.contains("only names"), "{warnings}");
    }
}

#[test]
fn unusable_copy_options_are_skipped_with_a_warning() {
    let options = "basebackup: [wal-method: stream, {a: 1, b: 2}, ~, verbose], rewind: [dry-run]";
    let (own, warnings) = postgresql(&format!("{options}, {ACCOUNTS}"));
    assert_eq!((own.basebackup.len(), own.rewind_options.len()), (1, 0));
    assert_eq!(warnings.matches("an entry is ignored").count(), 3, "{warnings}");
}

#[test]
fn log_accepts_numeric_level_and_unlimited_size() {
    let log = read(&format!("{WITNESS}log: {{level: 30, file_size: 0}}\n")).expect("valid").log;
    assert_eq!((log.level.as_str(), log.file_size_bytes), ("WARNING", usize::MAX));
}

#[test]
fn comments_are_accepted_wherever_patroni_accepts_them() {
    let many = "  # c\n".repeat(100);
    let text = format!("é: 'x'# c\nb: [y]#c\nc:\n  - # c\n{many}    z\n");
    assert_eq!(yaml_value(&text), Ok(serde_json::json!({"é": "x", "b": ["y"], "c": ["z"]})));
}
