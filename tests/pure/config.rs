//! End-to-end tests of configuration loading: Patroni files are accepted, every error is reported,
//! and nothing panics.
mod characters;
mod damaged;
mod delta;
mod methods;
mod patroni_files;
mod patroni_forms;
mod sources;

use std::collections::BTreeMap;
use std::path::Path;

use surus_pure::config::redact::redacted;
use surus_pure::config::{Config, Dynamic, Fault, PeerAccess, effective, load, read_parts};

const SAMPLE: &str = include_str!("../fixtures/patroni.yml");

/// The smallest valid configuration, which describes a witness.
const WITNESS: &str = "scope: s\nname: w\nrestapi: {listen: 10.0.0.1:8008}\n\
                       raft: {data_dir: /r, self_addr: 10.0.0.1:2222}\n";

fn read(text: &str) -> Result<Config, Vec<Fault>> {
    let env = BTreeMap::from([("HOME".to_string(), "/home/p".to_string())]);
    load(Path::new("surus.yml"), text, &env)
}

fn faults(text: &str) -> Vec<String> {
    read(text).err().unwrap_or_default().iter().map(Fault::to_string).collect()
}

fn line_of(needle: &str) -> usize {
    1 + SAMPLE.lines().position(|line| line.contains(needle)).expect("a line of the sample")
}

/// Returns the sample with the first line that contains `needle` replaced by `line`.
fn changed(needle: &str, line: &str) -> String {
    let at = line_of(needle) - 1;
    let lines = SAMPLE.lines().enumerate().map(|(i, old)| if i == at { line } else { old });
    lines.collect::<Vec<_>>().join("\n")
}

/// Users start from a copy of the example.
#[test]
fn documented_example_is_valid() {
    let page = include_str!("../../docs/reference/configuration.md");
    let example = page.split("```").find_map(|part| part.strip_prefix("yaml\n"));
    let warnings = read(example.expect("an example")).expect("the example is valid").warnings;
    let unknown: Vec<_> =
        warnings.iter().filter(|warning| warning.contains("is unknown")).collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}

#[test]
fn ineffective_settings_warn_with_line_number() {
    let warnings = read(SAMPLE).expect("the sample is valid").warnings;
    let expected = [
        ("traceback_level", "log.traceback_level"),
        ("password: raft-geheim", "raft.password"),
        ("max_connections: 50", "postgresql.parameters.max_connections"),
    ];
    assert_eq!(warnings.len(), expected.len(), "{warnings:#?}");
    for (warning, (needle, key)) in warnings.iter().zip(expected) {
        let line = line_of(needle);
        assert!(warning.starts_with(&format!("surus.yml:{line}: {key}: ")), "{warning}");
    }
}

/// Without a Unix socket, Surus connects from 127.0.0.1, which the sample's pg_hba rules reject.
#[test]
fn pg_hba_that_locks_out_surus_warns_with_line_number() {
    let warned = |text: &str, start: &str| {
        let warnings = read(text).expect("valid").warnings;
        assert!(
            warnings.iter().any(|message| message.starts_with(start)),
            "{start}: {warnings:#?}"
        );
    };
    let line = line_of("- local all all peer") - 1;
    let start = format!("surus.yml:{line}: postgresql.pg_hba: locks Surus out (postgres from 127");
    warned(&changed("use_unix_socket", "  use_unix_socket: false"), &start);
    let start = format!("surus.yml:{line}: postgresql.pg_hba: has a line that PostgreSQL cannot");
    warned(&changed("- local all all peer", "    - locl all all peer"), &start);
    let line = line_of("- host replication replicator 10.0.0.0/8") - 1;
    let start = format!("surus.yml:{line}: bootstrap.pg_hba: has a line that PostgreSQL cannot");
    warned(&changed("- host replication", "    - host replication replicator md5"), &start);
    let first = "bootstrap: {dcs: {postgresql: {use_pg_rewind: true, pg_hba: [local all all peer]}}}\n\
        postgresql: {listen: '10.0.0.1:5432', data_dir: /d, use_unix_socket: true, authentication: \
        {superuser: {username: a}, replication: {username: b}}}\n";
    let text = format!("{WITNESS}{first}");
    warned(
        &text,
        "surus.yml:5: bootstrap.dcs: has a postgresql.pg_hba that locks standbys out (b)",
    );
    warned(
        &text,
        "surus.yml:5: bootstrap.dcs: has a postgresql.pg_hba that locks pg_rewind out (a)",
    );
}

/// Otherwise bootstrap would never succeed although `validate` reported nothing.
#[test]
fn invalid_libpq_option_value_warns_with_line_number() {
    let text = changed("sslmode: prefer", "      sslmode: verify_full");
    let (message, line) = (read(&text).expect("valid").warnings.join("\n"), line_of("sslmode"));
    let start = format!("surus.yml:{line}: postgresql.authentication.replication.sslmode: has");
    assert!(message.contains(&start), "{message}");
}

#[test]
fn dynamic_and_local_settings_are_merged() {
    let config = read(SAMPLE).expect("the sample is valid");
    let dynamic = Dynamic::from_value(config.bootstrap.as_ref().map(|b| &b.dcs));
    assert_eq!((dynamic.ttl_ms, dynamic.warnings.len()), (30_000, 0));
    let settings = effective(config.postgresql.as_ref().expect("postgresql"), &dynamic);
    assert_eq!(settings.parameters["max_connections"], 200);
    assert_eq!(settings.parameters["shared_buffers"], "256MB");
    assert_eq!(settings.use_pg_rewind, Some(true));
}

#[test]
fn dump_contains_no_secrets() {
    let config = read(SAMPLE).expect("the sample is valid");
    let dump = redacted(&config).to_string();
    assert!(!dump.contains("geheim") && dump.contains("<secret>"), "{dump}");
    assert!(!format!("{config:?}").contains("geheim"));
}

#[test]
fn node_without_postgresql_section_is_witness() {
    let config = read(WITNESS).expect("valid");
    assert!(config.postgresql.is_none() && config.bootstrap.is_none());
    assert_eq!(config.raft.bind_addr, config.raft.self_addr);
    assert_eq!(config.warnings, Vec::<String>::new());
}

/// Spec: EX-33.
#[test]
fn all_errors_are_reported_with_line_numbers() {
    let text = "scope: [x]\nname: n\nrestapi:\n  listen: a:b\nraft:\n  data_dir: /r\n\
                postgresql:\n  listen: 0.0.0.0:5432\n  data_dir: [data]\n  use_pg_rewind: maybe\n";
    let found = faults(text);
    let keys = [
        "surus.yml:1: scope: ",
        "surus.yml:4: restapi.listen: ",
        "surus.yml:5: raft.self_addr: ",
        "surus.yml:7: postgresql.authentication.replication.username: ",
        "surus.yml:7: postgresql.connect_address: ",
        "surus.yml:9: postgresql.data_dir: ",
        "surus.yml:10: postgresql.use_pg_rewind: ",
    ];
    assert_eq!(found.len(), keys.len(), "{found:#?}");
    for (fault, key) in found.iter().zip(keys) {
        assert!(fault.starts_with(key), "{fault} should start with {key}");
    }
}

#[test]
fn raft_section_is_required() {
    let found = faults("scope: s\nname: n\nrestapi: {listen: 1.1.1.1:8008}\netcd: {host: x}\n");
    assert_eq!(found.len(), 1, "{found:#?}");
    assert!(found[0].contains("raft: is missing"));
}

/// The data directory is emptied before a new base backup, which deletes everything inside it.
#[test]
fn state_dir_inside_data_dir_is_rejected() {
    let with = |state: &str| {
        let users = "{superuser: {username: a}, replication: {username: b}}";
        let text = WITNESS.replace("/r,", &format!("{state},"));
        faults(&format!(
            "{text}postgresql: {{listen: '10.0.0.1:5432', data_dir: /pg, authentication: {users}}}\n"
        ))
    };
    for state in ["/pg", "/pg/surus"] {
        let found = with(state);
        assert!(found[0].contains("postgresql.data_dir: contains raft.data_dir"), "{found:?}");
    }
    assert_eq!(with("/pg-surus"), [""; 0]);
}

/// The daemon removes files created by PostgreSQL's OS user from its directories, which would
/// delete the entire data directory.
#[test]
fn data_dir_inside_surus_directory_is_rejected() {
    let with = |data_dir: &str| {
        let users = "{superuser: {username: a}, replication: {username: b}}";
        faults(&format!(
            "{WITNESS}postgresql: {{listen: '10.0.0.1:5432', data_dir: {data_dir}, authentication: {users}}}\n"
        ))
    };
    for data_dir in ["/r/postgresql", "/r/postgresql/15", "/r/log"] {
        let found = with(data_dir);
        assert!(
            found[0].contains(
                "postgresql.data_dir: is inside a part of \
            raft.data_dir"
            ),
            "{found:?}"
        );
    }
    assert_eq!(with("/r/data"), [""; 0]);
}

#[test]
fn environment_overrides_file_and_is_named_in_errors() {
    let env = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
        pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect()
    };
    let right = env(&[
        ("PATRONI_NAME", "other"),
        ("PATRONI_RAFT_PARTNER_ADDRS", "10.0.0.2:1,10.0.0.3:1"),
        ("PATRONI_RAFT_PASSWORD", "a long random word"),
        ("PATRONI_RESTAPI_ALLOWLIST_INCLUDE_MEMBERS", "on"),
    ]);
    let config = load(Path::new("f"), WITNESS, &right).expect("valid");
    assert_eq!((config.name.as_str(), config.raft.partner_addrs.len()), ("other", 2));
    assert!(config.restapi.allowlist_include_members);
    let wrong = env(&[("PATRONI_RAFT_BIND_ADDR", "x:y")]);
    let found =
        load(Path::new("f"), WITNESS, &wrong).expect_err("a validation error")[0].to_string();
    let start = "environment variable PATRONI_RAFT_BIND_ADDR: raft.bind_addr: `x:y`";
    assert!(found.starts_with(start), "{found}");
}

#[test]
fn later_file_overrides_and_errors_name_their_file() {
    let parts = [
        ("a.yml".to_string(), WITNESS.to_string()),
        ("b.yml".to_string(), "name: later\nlog: {level: LOUD}\n".to_string()),
    ];
    let reading = read_parts(Path::new("dir"), &parts, &BTreeMap::new());
    assert_eq!(reading.faults.len(), 1);
    assert!(reading.faults[0].to_string().starts_with("b.yml:2: log.level: "));
    assert!(reading.config.is_none());
}

#[test]
fn unusable_tls_settings_are_rejected_or_warned_about() {
    let with = |keys: &str| WITNESS.replace("8008}", &format!("8008, {keys}}}"));
    assert!(faults(&with("verify_client: required"))[0].contains("needs restapi.certfile"));
    let without_ca = faults(&with("certfile: /x.crt, verify_client: optional"));
    assert!(without_ca[0].contains("needs restapi.cafile"), "{without_ca:?}");
    let old = faults(&with("certfile: /x.crt, ciphers: AES128-SHA"));
    assert!(old[0].contains("restapi.ciphers: selects no cipher"), "{old:?}");
    let some = read(&with("certfile: /x.crt, ciphers: 'HIGH:AES128-SHA'")).expect("valid").warnings;
    assert!(some.len() == 1 && some[0].contains("does not support AES128-SHA"), "{some:?}");
    let warnings = read(&with("cafile: /x.crt")).expect("valid").warnings;
    assert_eq!(warnings.len(), 1);
    assert!(warnings[0].contains("without restapi.certfile"), "{warnings:?}");
    let encrypted = read(&with("certfile: /x.crt, cafile: /y.crt, verify_client: required"));
    assert_eq!(encrypted.expect("valid").warnings, [""; 0]);
}

/// A playbook writes the same partner list for all nodes, and sets `self_addr` from the host's own
/// spelling of its name. If the node's address were counted as another node, the majority would
/// grow and a single node could not form a cluster.
#[test]
fn own_address_is_excluded_from_partners_in_any_case() {
    let raft = "self_addr: 'DB1:2222', password: sixteen-and-more, \
        partner_addrs: ['db1:2222', 'db2:2222', 'DB2:2222']";
    let config = read(&WITNESS.replace("self_addr: 10.0.0.1:2222", raft)).expect("valid");
    let partners: Vec<String> = config.raft.partner_addrs.iter().map(ToString::to_string).collect();
    assert_eq!(partners, ["db2:2222"]);
    assert!(!config.warnings.iter().any(|it| it.contains("db1:2222")), "{:?}", config.warnings);
}

/// Any client that can speak the Raft protocol can change everything, so a password is required if
/// other hosts can connect.
/// Spec: SEC-5, SEC-13.
#[test]
fn raft_password_is_required_for_remote_access() {
    let with = |raft: &str| WITNESS.replace("self_addr: 10.0.0.1:2222", raft);
    let others = with("self_addr: 10.0.0.1:2222, partner_addrs: ['10.0.0.2:2222']");
    assert!(faults(&others)[0].contains("raft.password: is missing"), "{:?}", faults(&others));
    let everywhere = "self_addr: 127.0.0.1:1, bind_addr: 0.0.0.0:1, partner_addrs: ['127.0.0.1:2']";
    assert!(faults(&with(everywhere))[0].contains("raft.password: is missing"));
    let access = |text: &str| {
        let config = read(text).expect("valid");
        (config.raft.access(), config.warnings.iter().any(|w| w.contains(": raft.")))
    };
    assert_eq!(access(WITNESS), (PeerAccess::Members, false), "no partners are configured");
    let here = with("self_addr: 127.0.0.1:1, partner_addrs: ['[::1]:2', 'localhost:3']");
    assert_eq!(access(&here), (PeerAccess::Loopback, false));
    let insecure = others.replace("}", ", insecure: true}");
    assert_eq!(access(&insecure), (PeerAccess::Insecure, true));
    let empty = others.replace("}", ", password: ''}");
    assert_eq!(faults(&empty).len(), 1);
    let long = others.replace("}", ", insecure: true, password: sixteen-and-more}");
    assert_eq!(access(&long), (PeerAccess::Password, false));
}

#[test]
fn unknown_dynamic_key_warns_with_line_number() {
    let config = read(&changed("loop_wait: 10", "    loop_wiat: 10")).expect("still valid");
    let line = line_of("loop_wait: 10");
    let start = format!("surus.yml:{line}: bootstrap.dcs.loop_wiat: is unknown");
    assert!(config.warnings.iter().any(|w| w.starts_with(&start)), "{:#?}", config.warnings);
}

#[test]
fn pgpass_defaults_to_home_directory() {
    let text: String =
        SAMPLE.lines().filter(|l| !l.contains("pgpass:")).collect::<Vec<_>>().join("\n");
    let postgresql = read(&text).expect("valid").postgresql.expect("postgresql");
    assert_eq!(postgresql.pgpass, Path::new("/home/p/pgpass"));
}

/// Spec: PA-21, PA-48.
#[test]
fn pause_in_bootstrap_dcs_is_rejected() {
    let with_pause = |pause: &str| format!("{WITNESS}bootstrap:\n  dcs:\n    pause: {pause}\n");
    let found = faults(&with_pause("true"));
    assert!(
        found[0].starts_with(
            "surus.yml:7: bootstrap.dcs.pause: cannot \
        be enabled"
        ),
        "{found:?}"
    );
    assert!(read(&with_pause("false")).is_ok());
}

#[test]
fn folded_header_is_joined_and_invalid_header_is_reported() {
    let text = "scope: a\nname: n\nraft: {data_dir: /r, self_addr: '127.0.0.1:1'}\nrestapi:\n  \
        listen: 127.0.0.1:2\n  http_extra_headers:\n    X B: c\n    X-A: |\n      a\n      b\n";
    let config =
        surus_pure::config::load("a.yml".as_ref(), text, &Default::default()).expect("valid");
    assert_eq!(
        serde_json::json!(config.restapi.http_extra_headers),
        serde_json::json!({"X-A": "a b"})
    );
    assert!(format!("{:?}", config.warnings).contains("is not a valid header name"));
}

#[test]
fn duplicate_section_is_reported_before_the_keys_that_it_hides() {
    let found = faults(&format!("{WITNESS}raft: {{voters_max: 3}}\n"));
    assert!(found.len() > 1 && found[0].contains("raft: is a duplicate key"), "{found:?}");
}

#[test]
fn misspelled_tag_causes_a_warning() {
    let text = format!("{WITNESS}tags: {{no_failover: true, nosync: true, note: a}}\n");
    let found = read(&text).expect("valid").warnings;
    assert!(found.len() == 1 && found[0].ends_with("did you mean `nofailover`?"), "{found:?}");
}
