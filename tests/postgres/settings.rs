//! Settings and rules that a real PostgreSQL refuses are rejected, or omitted from its files.
use std::process::Command;

use serde_json::{Value, json};
use surus_host::node::config_files;
use surus_host::node::diagnostics::host;
use surus_pure::operation::StopMode;
use surus_pure::postgres::guc::recovery::setting_in;

use crate::harness::Fixture;
use crate::operations::RealNode;
use crate::slow_start::{bootstrapped_node, execute_ok, stop};

const RULE: &str = "host all all all scram-sha-256";

fn parameters(given: Value) -> Value {
    json!({"postgresql": {"parameters": given}})
}

/// Asserts that each change is refused with a message that contains the given text.
async fn assert_refused(daemon: &RealNode, cases: Vec<(Value, &str)>) {
    let mut wrong = Vec::new();
    for (change, expected) in cases {
        let result = config_files::check_settings(&daemon.0, &change).await;
        if !result.as_ref().is_err_and(|problem| problem.to_string().contains(expected)) {
            wrong.push(format!("{change}: {result:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[actix::test]
async fn change_that_postgres_refuses_is_rejected() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = bootstrapped_node(fixture.dir.path(), "  parameters: {work_mem: 1MB}\n").await;
    let server = daemon.0.server().expect("the node has a server");
    let delay = json!({"recovery_min_apply_delay": "1 hour"});
    let targets = json!({"recovery_target_name": "a", "recovery_target_xid": 5});
    let mut cases = vec![
        (parameters(json!({"app.a.b": 1, "app.c": 1})), "parameters.app.a.b: syntax error"),
        (parameters(json!({"a = 1\nb": 1})), "not a valid parameter name"),
        (parameters(json!({"work_mem": "overridden locally"})), "parameters.work_mem: "),
        (parameters(json!({"include_dir": "missing"})), "parameters.include_dir: "),
        (parameters(json!({"include": "postgresql.conf"})), "would include itself"),
        (parameters(targets), "multiple recovery targets"),
        (parameters(json!({"wal_level": "minimal"})), "parameters.wal_level: "),
        (parameters(json!({"wal_consistency_checking": "x"})), "wal_consistency_checking: "),
        (parameters(json!({"hba_file": "missing.conf"})), "parameters.hba_file: "),
        (json!({"postgresql": {"parameters_replica": {"a.2b": 1}}}), "parameters_replica.a.2b: "),
        (json!({"postgresql": {"recovery_conf": delay}}), "recovery_conf.recovery_min_apply_delay"),
        (json!({"standby_cluster": {"host": "a", "recovery_min_apply_delay": "x"}}), "standby_cl"),
        (json!({"postgresql": {"pg_ident": ["a b c", "a /( c"]}}), "`a /( c`"),
        (json!({"postgresql": {"pg_hba": ["# no rule"]}}), "at least one rule"),
    ];
    let major = server.major().await.expect("a version");
    if major >= 15 {
        let locks = json!({"max_locks_per_transaction": 200_000_000});
        cases.push((parameters(locks), "parameters.max_locks_per_transaction: "));
    }
    if major >= 18 {
        let oauth = "host all app all oauth issuer=https://issuer.example scope=openid";
        cases.push((json!({"postgresql": {"pg_hba": [RULE, oauth]}}), "oauth"));
    }
    assert_refused(&daemon, cases).await;

    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    for name in ["server.crt", "server.key"] {
        server.files().write_private(&server.data_dir.join(name), "garbage").expect("written");
    }
    assert_refused(&daemon, vec![(parameters(json!({"ssl": "on"})), "parameters.ssl: ")]).await;
    server.files().write(&server.data_dir.join("more.conf"), "").expect("written");
    let valid = json!({"postgresql": {
        "parameters": {"include": "more.conf", "max_connections": 300, "wal_level": "hot_standby",
            "superuser_reserved_connections": 200},
        "recovery_conf": {"recovery_min_apply_delay": "1h"},
        "pg_hba": ["hostssl all all all scram-sha-256", "host all @more.conf,a all reject", RULE],
        "pg_ident": ["a /^(.*)$ \\1"]}});
    assert_eq!(config_files::check_settings(&daemon.0, &valid).await, Ok(()));
}

const INVALID: &str = "  parameters: {app.a.b: 1, wal_consistency_checking: x, work_mem: 1MB}\n  \
    recovery_conf: {recovery_min_apply_delay: 1 hour, restore_command: fetch}\n  \
    pg_ident: [a b c, incomplete]\n";
const INVALID_KEYS: [&str; 4] = [
    "postgresql.parameters.app.a.b",
    "postgresql.parameters.wal_consistency_checking",
    "postgresql.pg_ident",
    "postgresql.recovery_conf.recovery_min_apply_delay",
];

#[actix::test]
async fn stored_value_that_postgres_refuses_is_omitted_and_reported() {
    let Some(fixture) = Fixture::new() else { return };
    let daemon = RealNode::new(fixture.dir.path(), INVALID).await;
    let server = daemon.0.server().expect("the node has a server");
    let files = config_files::files(&daemon.0, &server, Some(&None)).await.expect("files");
    let conf = files.postgresql_conf.expect("postgresql.conf is generated");
    for name in ["app.a.b", "wal_consistency_checking", "recovery_min_apply_delay"] {
        assert_eq!(setting_in(&conf, name), None, "{name}");
    }
    let kept = ["work_mem", "restore_command"].map(|name| setting_in(&conf, name));
    assert_eq!(kept, [Some("1MB".into()), Some("fetch".into())]);
    assert!(files.pg_ident.expect("pg_ident.conf is generated").ends_with("\na b c\n"));
    assert_eq!(host::collect_host_facts(&daemon.0).await.refused_settings, INVALID_KEYS);
    let unrelated = parameters(json!({"deadlock_timeout": "2s"}));
    assert_eq!(config_files::check_settings(&daemon.0, &unrelated).await, Ok(()));
}

/// Returns the output of `validate` for an invalid file that ends with `settings`, after line 10.
fn errors_of(settings: &str) -> Option<String> {
    let fixture = Fixture::new()?;
    let (dir, file) = (fixture.dir.path().display(), fixture.dir.path().join("surus.yml"));
    let text = format!(
        "scope: s\nname: n\nrestapi: {{listen: '127.0.0.1:1'}}\n\
         bootstrap: {{dcs: {{postgresql: {{parameters_primary: {{nosuch: 1}}}}}}}}\n\
         raft: {{data_dir: {dir}/state, self_addr: '127.0.0.1:2'}}\n\
         postgresql:\n  listen: 127.0.0.1:3\n  data_dir: {dir}/data\n  pgpass: {dir}/pgpass\n  \
         authentication: {{superuser: {{username: a}}, replication: {{username: b}}}}\n{settings}"
    );
    std::fs::write(&file, text).expect("written");
    let mut validate = Command::new(env!("CARGO_BIN_EXE_surus"));
    let output = validate.args(["validate", "-i"]).arg(&file).output().expect("the command runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{printed}");
    Some(printed.into_owned())
}

#[test]
fn validate_without_data_reports_refused_values() {
    let Some(printed) = errors_of(INVALID) else { return };
    let in_dcs = "bootstrap.dcs.postgresql.parameters_primary.nosuch";
    for key in INVALID_KEYS.into_iter().chain([in_dcs]) {
        assert!(printed.contains(&format!(" {key}: ")), "{key}: {printed}");
    }
}

/// A bisection for each of them would keep every start and promotion from checking its settings.
#[actix::test]
async fn many_invalid_entries_are_rejected_without_bisecting_all() {
    let Some(fixture) = Fixture::new() else { return };
    let daemon = RealNode::new(fixture.dir.path(), "").await;
    let unknown = Value::from_iter((0..1000).map(|n| (format!("p{n}"), 1)));
    let rules = Value::from_iter((0..1000).map(|n| format!("m{n} /( c")));
    let cases = vec![
        (parameters(unknown), "parameters.p0: unrecognized configuration parameter"),
        (json!({"postgresql": {"pg_ident": rules}}), "`m0 /( c`"),
    ];
    assert_refused(&daemon, cases).await;
}

#[actix::test]
async fn every_stored_value_is_checked_however_many_are_invalid() {
    let Some(fixture) = Fixture::new() else { return };
    let invalid: String = (0..30).map(|n| format!("app.{n}x: 1, p{n}: 1, ")).collect();
    let section = format!("  parameters: {{{invalid}work_mem: 1MB}}\n");
    let daemon = RealNode::new(fixture.dir.path(), &section).await;
    let server = daemon.0.server().expect("the node has a server");
    let files = config_files::files(&daemon.0, &server, Some(&None)).await.expect("files");
    let conf = files.postgresql_conf.expect("postgresql.conf is generated");
    assert_eq!(setting_in(&conf, "work_mem").as_deref(), Some("1MB"));
    assert_eq!(host::collect_host_facts(&daemon.0).await.refused_settings.len(), 60);
}

#[test]
fn validate_reports_errors_of_large_file_with_their_lines() {
    let custom = (0..600).map(|n| format!("    app.p{n}: 1\n"));
    let unknown = (0..600).map(|n| format!("    p{n}: 1\n"));
    let given: String = custom.chain(unknown).collect();
    let rules: String = (0..30).map(|n| format!("  - m{n} /( c\n")).collect();
    let Some(printed) =
        errors_of(&format!("  parameters:\n{given}    z.1x: 1\n  pg_ident:\n{rules}"))
    else {
        return;
    };
    assert_eq!(printed.matches("unrecognized configuration parameter \"p").count(), 600);
    for expected in [
        ":1211: postgresql.parameters.p599: ",
        ":1212: postgresql.parameters.z.1x: ",
        ":1215: postgresql.pg_ident: PostgreSQL could not load `m1 /( c`",
        "postgresql: has at least 20 invalid values or rules, and the rest was not checked",
    ] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
}
