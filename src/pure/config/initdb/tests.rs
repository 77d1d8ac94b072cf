//! Tests of the defaults of a new cluster.
use std::path::Path;

use super::*;
use crate::config::{Config, load};

const OF_INITDB: &str = "# rules\nlocal all all peer\nhost all all ::1/128 scram-sha-256\n";

fn config(postgresql: &str, bootstrap: &str) -> Config {
    let text = format!(
        "scope: s\nname: n\nrestapi: {{listen: 'h:1'}}\nraft: {{data_dir: /r, self_addr: 'h:2'}}\n\
         bootstrap: {{dcs: {{ttl: 30}}, {bootstrap}}}\n\
         postgresql: {{listen: '*:3', connect_address: 'h:3', data_dir: /d, {postgresql}}}\n"
    );
    load(Path::new("f"), &text, &Default::default()).expect("the configuration is valid")
}

fn accounts(superuser: &str) -> String {
    format!("authentication: {{superuser: {{{superuser}}}, replication: {{username: r}}}}")
}

fn options(list: &str, major: u32) -> String {
    let config = config(&accounts("username: postgres"), &format!("initdb: {list}"));
    let configured = config.bootstrap.expect("a section").initdb;
    arguments(&configured, Some(Version::major_release(major))).join(" ")
}

/// Returns the rules and the map of a cluster whose OS user is `postgres`.
fn files(postgresql: &str, bootstrap: &str) -> Result<String, Problem> {
    let Config { postgresql: own, bootstrap, .. } = config(postgresql, bootstrap);
    let (own, section) = (own.expect("a server"), bootstrap.expect("a section"));
    let first =
        FirstRules::new((&own, &own.settings), (&section.initdb, &section.pg_hba), "postgres")?;
    let (top, appended) = first.arrange(OF_INITDB);
    let lines = top.lines().skip(1).map(str::to_owned).chain(appended).chain(first.map);
    Ok(lines.collect::<Vec<_>>().join("|"))
}

#[test]
fn initdb_gets_no_trust_unless_the_file_asks_for_it() {
    for (list, expected) in [
        ("[]", "--auth-local=peer --auth-host=scram-sha-256 --data-checksums"),
        ("[auth: trust]", "--data-checksums --auth=trust"),
        ("[auth-host: md5]", "--auth-local=peer --data-checksums --auth-host=md5"),
        ("[auth-l: md5]", "--auth-host=scram-sha-256 --data-checksums --auth-l=md5"),
    ] {
        assert_eq!(options(list, 15), expected);
    }
}

#[test]
fn checksums_can_be_refused_in_every_version() {
    for refusal in ["no-data-checksums", "no-data", "data-checksums: false"] {
        let list = format!("[auth: peer, {refusal}]");
        assert_eq!(options(&list, 13), "--auth=peer");
        assert!(options(&list, 18).starts_with("--auth=peer --no-data"), "{refusal}");
    }
    assert_eq!(options("[auth: peer, data-checksums]", 13), "--auth=peer --data-checksums");
}

/// Otherwise a default would hide the operator's method on loopback.
#[test]
fn configured_rules_precede_the_defaults_but_not_a_chosen_method() {
    let (own, rule) = (accounts("username: postgres, password: x"), "host all all all md5");
    let (local, host) = ("local all all peer", "host all all ::1/128 scram-sha-256");
    for (options, expected) in [
        ("[]", [rule, local, host]),
        ("[auth-host: scram-sha-256]", [host, rule, local]),
        ("[auth: scram-sha-256]", [local, host, rule]),
    ] {
        let bootstrap = format!("initdb: {options}, pg_hba: [{rule}]");
        assert_eq!(files(&own, &bootstrap), Ok(expected.join("|")));
    }
}

#[test]
fn surus_can_log_in_with_every_account() {
    const DEFAULTS: &str = "|local all all peer|host all all ::1/128 scram-sha-256";
    const BY_TCP: &str = "host all \"postgres\" samehost scram-sha-256|";
    const BY_PEER: &str = "local all \"postgres\" peer|";
    let (with, without) = ("username: postgres, password: x", "username: postgres");
    for (superuser, uses_socket, rule, added) in [
        (with, false, "host all all all pam", BY_TCP),
        (with, false, "host all +staff all pam", BY_TCP),
        (with, false, "hostssl all all all md5 clientcert=verify-full", BY_TCP),
        (with, false, "host all app all pam", ""),
        (with, false, "local all all reject", ""),
        (with, true, "local all all reject", BY_PEER),
        (with, true, "local all all md5", ""),
        (without, false, "local all all md5", BY_PEER),
        (without, false, "host all all all md5", ""),
    ] {
        let own = format!("use_unix_socket: {uses_socket}, {}", accounts(superuser));
        let expected = format!("{added}{rule}{DEFAULTS}");
        assert_eq!(files(&own, &format!("pg_hba: [{rule}]")), Ok(expected));
    }
    let by_password = format!("local all \"boss\" scram-sha-256{DEFAULTS}");
    assert_eq!(files(&accounts("username: boss, password: x"), ""), Ok(by_password));
    let by_map = format!("local all \"boss\" peer map=surus{DEFAULTS}|surus \"postgres\" \"boss\"");
    assert_eq!(files(&accounts("username: boss"), ""), Ok(by_map));
}

#[test]
fn superuser_without_any_login_is_refused_before_initdb() {
    let own = accounts("username: postgres") + ", parameters: {unix_socket_directories: ''}";
    assert!(files(&own, "").is_err_and(|problem| problem.says("superuser.password")));
    assert!(files(&own, "pg_hba: [host all all all trust]").is_ok());
    assert!(files(&own, "initdb: [auth-host: trust]").is_ok());
}
