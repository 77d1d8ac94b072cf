//! Checks the text that Surus generates against a real PostgreSQL.
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Map, Value, json};
use surus_host::config::bin_dir::program_version;
use surus_host::config::{check_host, check_ports, find_bin_dir, load_file};
use surus_pure::config::{Config, HostPort, PgUser, PostgresSettings, Postgresql, load};
use surus_pure::postgres::conninfo::user_conninfo;
use surus_pure::postgres::guc::recovery::{Upstream, standby_parameters};
use surus_pure::postgres::guc::settings::{
    Parameters, Server, command_line, conf_text, parameters,
};
use surus_pure::postgres::guc::sync_standby_names::{any_names, first_names};
use surus_pure::postgres::version::Version;
use tempfile::TempDir;

use crate::prerequisite::require;

fn config(text: &str) -> Config {
    load(Path::new("surus.yml"), text, &BTreeMap::new()).expect("valid")
}

fn node(dir: &Path, more: &str) -> String {
    let dir = dir.display();
    format!(
        "scope: s\nname: n\nrestapi:\n  listen: 127.0.0.1:8008\nraft:\n  data_dir: {dir}/raft\n  \
         self_addr: 127.0.0.1:2222\npostgresql:\n  listen: 127.0.0.1:5432\n  \
         data_dir: {dir}/data\n  pgpass: {dir}/pgpass\n  authentication:\n    \
         superuser: {{username: postgres}}\n    replication: {{username: rep}}\n{more}"
    )
}

fn postgresql(text: &str) -> Postgresql {
    config(text).postgresql.expect("a postgresql section")
}

/// Returns the binary directory of the newest installed PostgreSQL.
fn bin_dir(dir: &Path) -> Option<PathBuf> {
    require("postgresql", find_bin_dir(&postgresql(&node(dir, ""))))
}

/// Returns the value of a parameter for a server started with the postgresql.conf in `dir`.
fn server_value(bin: &Path, dir: &Path, arguments: &[String], name: &str) -> String {
    let output = Command::new(bin.join("postgres"))
        .args(["-C", name, "-D", "/", "-c"])
        .arg(format!("config_file={}", dir.join("postgresql.conf").display()))
        .args(arguments)
        .output()
        .expect("postgres runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim_end_matches('\n').to_string()
}

fn write_conf(dir: &Path, bin: &Path, given: Value, recovery: &Parameters) -> Parameters {
    let settings = PostgresSettings {
        parameters: given.as_object().cloned().expect("a map"),
        ..PostgresSettings::default()
    };
    let rendered = parameters(&Server {
        scope: "it's \\ a 'scope'",
        listen_addresses: "127.0.0.1",
        port: 5999,
        config_dir: "/data",
        version: program_version(bin).expect("a version"),
        settings: &settings,
        control: &BTreeMap::new(),
        standby: true,
        synchronous_standby_names: None,
        decodes: true,
        known: None,
    });
    fs::write(dir.join("postgresql.base.conf"), "max_connections = 7\nwork_mem = '9MB'\n")
        .expect("the base file is written");
    let text = conf_text("postgresql.base.conf", &rendered.parameters, recovery);
    fs::write(dir.join("postgresql.conf"), text).expect("the file is written");
    rendered.parameters
}

/// Spec: PR-7.
#[test]
fn krbsrvname_is_in_every_connection_string() {
    let own = postgresql(&node(Path::new("/d"), "  krbsrvname: db\n"));
    let at = HostPort { host: "h".into(), port: 1 };
    for user in [&own.superuser, &own.replication] {
        let text = user_conninfo(user, &at, None, Version::major_release(15));
        assert!(text.ends_with(" krbsrvname=db"), "{text}");
    }
}

#[test]
fn postgres_parses_generated_values_unchanged() {
    let dir = TempDir::new().expect("a directory");
    let Some(bin) = bin_dir(dir.path()) else { return };
    let command = "cp '%p' \"/a b/%f\" \\ && printf 'x\\n'\nexit";
    let conf = Map::from_iter([("restore_command".to_string(), json!(command))]);
    let upstream = Upstream {
        primary_conninfo: "host=h application_name=it\\'s\\ me",
        primary_slot_name: Some("n"),
        lacks_its_slot: true,
        leads_standby_cluster: true,
        ..Upstream::default()
    };
    let recovery = standby_parameters(&conf, upstream);
    let names = ["a-b", "any", "c\"d"].map(String::from).into();
    let sync = first_names(2, &names);
    let given = json!({"archive_command": command, "synchronous_standby_names": sync, "x.y": "z",
        "max_connections": 150, "wal_keep_segments": 3});
    let parameters = write_conf(dir.path(), &bin, given, &recovery);
    assert_eq!(refused_parameters(&bin, &dir.path().join("postgresql.conf")).expect("runs"), []);
    let from_file = |name: &str| server_value(&bin, dir.path(), &[], name);
    for name in ["archive_command", "restore_command"] {
        assert_eq!(from_file(name), command, "{name}");
    }
    assert_eq!(from_file("primary_conninfo"), recovery["primary_conninfo"]);
    assert_eq!(from_file("synchronous_standby_names"), sync);
    assert_eq!(from_file("recovery_target_timeline"), "latest");
    assert_eq!(from_file("work_mem"), "9216");
    assert_eq!(from_file("cluster_name"), parameters["cluster_name"]);
    let arguments = command_line(&parameters);
    assert_eq!(
        server_value(&bin, dir.path(), &arguments, "cluster_name"),
        parameters["cluster_name"]
    );
    assert_eq!(server_value(&bin, dir.path(), &arguments, "max_connections"), "150");
    assert_eq!(server_value(&bin, dir.path(), &[], "port"), "5999");
}

#[test]
fn postgres_reports_rejected_parameters() {
    let dir = TempDir::new().expect("a directory");
    let Some(bin) = bin_dir(dir.path()) else { return };
    let file = dir.path().join("c.conf");
    let refused = |text: &str| {
        fs::write(&file, text).expect("written");
        let found = refused_parameters(&bin, &file).expect("runs");
        found.into_iter().map(|(name, _)| name).collect::<Vec<_>>()
    };
    assert_eq!(refused("wrok_mem = '1MB'\nwal_level = 'replica'\n"), ["wrok_mem"]);
    assert_eq!(refused("max_connections = 'x'\n"), ["max_connections"]);
    let names = ["a".to_string(), "b-c".to_string()].into();
    let text = format!("synchronous_standby_names = '{}'\n", any_names(1, &names));
    assert_eq!(refused(&text), Vec::<String>::new());
}

#[test]
fn libpq_parses_generated_connection_strings() {
    let dir = TempDir::new().expect("a directory");
    let Some(bin) = bin_dir(dir.path()) else { return };
    let user = PgUser { username: "a 'b\\".into(), ..PgUser::default() };
    let address = HostPort { host: "127.0.0.1".into(), port: 1 };
    let version = program_version(&bin).expect("a version");
    let text = user_conninfo(&user, &address, Some("x y"), version);
    let output = Command::new(bin.join("pg_isready")).args(["-d", &text]).output().expect("runs");
    // Exit code 2 means no response. An invalid connection string would give 3.
    assert_eq!(output.status.code(), Some(2), "{text}");
}

/// Spec: A-5, EX-7.
#[test]
fn host_check_errors_have_line_numbers() {
    let dir = TempDir::new().expect("a directory");
    fs::write(dir.path().join("data"), "a file").expect("written");
    fs::create_dir(dir.path().join("pgpass")).expect("made");
    fs::write(dir.path().join("raft"), "a file").expect("written");
    let file = dir.path().join("surus.yml");
    let more = format!("  bin_dir: /nowhere\n  config_dir: {}/raft/etc\n", dir.path().display());
    fs::write(&file, node(dir.path(), &more)).expect("written");
    let errors = check_host(&load_file(&file).expect("valid"));
    let shown: Vec<String> = errors.iter().map(ToString::to_string).collect();
    let start = |line: usize, key: &str| format!("{}:{line}: {key}: ", file.display());
    assert!(shown[0].starts_with(&start(6, "raft.data_dir")), "{shown:#?}");
    for program in ["postgres", "pg_ctl", "initdb", "pg_controldata", "pg_basebackup"] {
        let named = |f: &&String| f.contains(&format!("`{program}`"));
        let error = shown.iter().find(named).expect("every missing binary is reported");
        assert!(error.starts_with(&start(15, "postgresql.bin_dir")), "{error}");
    }
    assert!(shown.iter().any(|f| f.starts_with(&start(10, "postgresql.data_dir"))), "{shown:#?}");
    assert!(shown.iter().any(|f| f.starts_with(&start(11, "postgresql.pgpass"))), "{shown:#?}");
    let config_dir = start(16, "postgresql.config_dir");
    assert!(shown.iter().any(|f| f.starts_with(&config_dir)), "{shown:#?}");
}

/// Spec: A-5.
#[test]
fn data_directory_must_be_empty_or_complete() {
    let dir = TempDir::new().expect("a directory");
    let Some(bin) = bin_dir(dir.path()) else { return };
    let data = dir.path().join("data");
    let errors = || {
        let config = config(&node(dir.path(), &format!("  bin_dir: {}\n", bin.display())));
        check_host(&config).iter().map(|error| error.message.clone()).collect::<Vec<_>>()
    };
    assert_eq!(errors(), Vec::<String>::new());
    fs::create_dir(&data).expect("made");
    fs::create_dir(data.join("lost+found")).expect("made");
    assert_eq!(errors(), Vec::<String>::new());
    fs::write(data.join("x"), "").expect("written");
    assert!(errors()[0].contains("has no PG_VERSION"));
    fs::write(data.join("PG_VERSION"), "9.6\n").expect("written");
    assert!(errors()[0].contains("has no pg_wal"));
    fs::create_dir(data.join("pg_wal")).expect("made");
    assert!(errors()[0].contains("has version 9"), "{:?}", errors());
}

#[test]
fn port_in_use_is_an_error() {
    let dir = TempDir::new().expect("a directory");
    let taken = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").expect("a port"));
    let [rest, raft] = taken.each_ref().map(|it| it.local_addr().expect("an address"));
    // With a `postgresql` section, the check would search the host for Debian's clusters.
    let witness = |listen: &str| {
        let dir = dir.path().display();
        config(&format!(
            "scope: s\nname: n\nrestapi: {{listen: '{listen}'}}\n\
             raft: {{data_dir: {dir}/raft, self_addr: '{raft}'}}\n"
        ))
    };
    let errors = check_ports(&witness(&rest.to_string()));
    assert_eq!(errors.iter().filter(|error| error.key == "restapi.listen").count(), 1);
    let errors = check_ports(&witness("192.0.2.1:8008"));
    let found =
        errors.iter().find(|error| error.key == "restapi.listen").expect("a validation error");
    assert!(found.message.contains("not an address of this host"), "{found}");
}

#[test]
fn config_directory_is_read_in_order_and_missing_file_fails() {
    let dir = TempDir::new().expect("a directory");
    let conf = dir.path().join("conf");
    fs::create_dir(&conf).expect("made");
    fs::write(conf.join("b.yaml"), "name: later\n").expect("written");
    fs::write(conf.join("a.yml"), node(dir.path(), "")).expect("written");
    fs::write(conf.join("c.txt"), "name: not read\n").expect("written");
    assert_eq!(load_file(&conf).expect("valid").name, "later");
    let errors = load_file(&dir.path().join("none.yml")).expect_err("no file");
    assert!(errors[0].to_string().contains("none.yml: could not be read"), "{}", errors[0]);
}

/// Returns the parameters in a configuration file that the `postgres` binary in `dir` rejects, each
/// with the reason. The result is empty if the server would start. PostgreSQL reports all unknown
/// names first and checks values only if every name is known.
fn refused_parameters(dir: &Path, file: &Path) -> std::io::Result<Vec<(String, String)>> {
    let output = Command::new(dir.join("postgres"))
        // Printing a parameter is the only action that root may run, and it starts no server.
        .args(["-C", "port", "-D", "/", "-c"])
        .arg(format!("config_file={}", file.display()))
        .env("LC_ALL", "C")
        .output()?;
    if output.status.success() { Ok(Vec::new()) } else { Ok(refusals(&output.stderr)) }
}

fn refusals(answer: &[u8]) -> Vec<(String, String)> {
    let answer = String::from_utf8_lossy(answer).into_owned();
    let reasons = answer.lines().filter_map(|line| line.split_once("LOG:").map(|(_, r)| r.trim()));
    let named = reasons.filter_map(|reason| {
        let (_, rest) = reason.split_once("parameter \"")?;
        Some((rest.split_once('"')?.0.to_string(), reason.to_string()))
    });
    named.collect()
}
