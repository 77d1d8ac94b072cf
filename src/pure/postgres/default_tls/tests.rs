//! Tests the rules for the TLS that Surus enables by default.
use serde_json::json;

use super::*;
use crate::config::{Dynamic, HostPort};
use crate::postgres::conninfo::{PrimaryConninfo, as_written_by_patroni};
use crate::postgres::version::Version;

/// Returns the TLS parameters of a `postgresql` section and of `name=value` lines in files.
fn operator(section: Value, lines: &str) -> OperatorTls {
    let settings = Dynamic::from_value(Some(&json!({"postgresql": section}))).postgresql;
    let lines = lines.split(' ').filter_map(|line| line.split_once('='));
    let files: Vec<Setting> = lines
        .map(|(name, value)| Setting {
            name: name.into(),
            value: value.into(),
            ..Setting::default()
        })
        .collect();
    OperatorTls::of(&in_every_role(&settings), &files)
}

#[test]
fn parameter_in_any_place_conflicts() {
    for (section, lines, conflict) in [
        (json!({}), "port=1 ssl_ca_file=", None),
        (json!({"parameters": {"ssl": null, "ssl_min_protocol_version": "TLSv1.3"}}), "", None),
        (json!({"parameters": {"SSL": false}}), "", Some("ssl")),
        (json!({"parameters_primary": {"ssl": "on"}}), "", Some("ssl")),
        (json!({"parameters_standby_leader": {"ssl_ciphers": "x"}}), "", Some("ssl_ciphers")),
        (json!({}), "ssl=off", Some("ssl")),
        (json!({}), "ssl_cert_file=a", Some("ssl_cert_file")),
    ] {
        assert_eq!(operator(section.clone(), lines).conflict(), conflict, "{section} {lines}");
    }
}

#[test]
fn argument_of_an_adopted_server_conflicts() {
    assert!(!has_tls_argument(r#"ssl=/postgres "-D" "ssl" "--cluster_name=ssl=on""#));
    for arguments in [r#""-c" "SSL=off""#, r#""--ssl-cert-file=a""#, r#""-cssl=on""#, r#""-l""#] {
        assert!(has_tls_argument(&format!("postgres {arguments}")), "{arguments}");
    }
}

#[test]
fn later_settings_win_and_never_prevent_a_start() {
    for (lines, files, supply) in [
        ("", "server.crt server.key", Ok(Supply::Everything)),
        ("ssl_ca_file=ca", "ca", Ok(Supply::Everything)),
        ("ssl_ca_file=ca", "", Err("ssl_ca_file")),
        ("ssl=off", "", Ok(Supply::Nothing)),
        ("ssl=on", "", Ok(Supply::Everything)),
        ("ssl=off ssl=on", "", Ok(Supply::Certificate)),
        ("ssl=on", "server.crt server.key", Ok(Supply::Nothing)),
        ("ssl=on ssl_cert_file=a", "", Ok(Supply::Nothing)),
        ("ssl_cert_file=a ssl_key_file=b", "a b", Ok(Supply::Switch)),
        ("ssl_cert_file=a", "a server.key", Ok(Supply::Switch)),
        ("ssl_cert_file=a", "a", Err("ssl_key_file")),
    ] {
        let exists = |file: &str| files.split(' ').any(|it| it == file);
        assert_eq!(operator(json!({}), lines).supply(exists), supply, "{lines}: {files}");
    }
    let names = |supply: Supply| Vec::from_iter(supply.parameters(Path::new("/")).into_keys());
    assert_eq!(names(Supply::Everything), ["ssl", "ssl_cert_file", "ssl_key_file"]);
    assert_eq!(names(Supply::Certificate), ["ssl_cert_file", "ssl_key_file"]);
    assert_eq!(names(Supply::Switch), ["ssl"]);
    assert!(names(Supply::Nothing).is_empty());
}

#[test]
fn only_connection_type_makes_a_tls_rule() {
    assert!(!has_tls_rule("# hostssl all all all md5\nhost hostssl all all md5 # hostnossl"));
    for rule in ["hostssl all all all md5", "\t\"hostnossl\" all all all reject"] {
        assert!(has_tls_rule(&format!("local all all peer\r\n{rule}")), "{rule}");
    }
    let text = "include a\ninclude_if_exists \"b c\"\n#include d\ninclude_dir e";
    assert_eq!(included_rules(text), ["a", "b c", "e"]);
}

fn user(options: &str) -> PgUser {
    let options = parse_conninfo(options).expect("a connection string");
    PgUser { username: "rep".into(), options, ..PgUser::default() }
}

fn certificates() -> MemberCertificates {
    let files = [MemberCertificates::file_name("Pg-1")].into();
    MemberCertificates { dir: "/a b".into(), files, has_client_certificate: false }
}

#[test]
fn libpq_searches_the_home_directory_only_if_it_has_a_client_certificate() {
    for (options, member, has_client_certificate, file) in [
        ("", "Pg-1", false, Some("/a b/none")),
        ("", "Pg-1", true, None),
        ("", "pg2", false, None),
        ("sslcert=/own", "Pg-1", false, Some("/own")),
    ] {
        let known = MemberCertificates { has_client_certificate, ..certificates() };
        assert_eq!(value(&known.account_at(&user(options), member).options, "sslcert"), file);
    }
}

#[test]
fn member_is_verified_unless_the_operator_has_decided() {
    let verified = certificates().account_at(&user("channel_binding=require"), "Pg-1");
    assert_eq!(sslmode(&verified.options), "verify-ca");
    assert_eq!(value(&verified.options, "sslrootcert"), Some("/a b/pg_1.crt"));
    assert!(requires_channel_binding(&verified.options));
    for (options, member) in [
        ("", "pg2"),
        ("", "remote pg-1:5432"),
        ("sslmode=prefer", "Pg-1"),
        ("sslrootcert=system", "Pg-1"),
    ] {
        assert_eq!(certificates().account_at(&user(options), member), user(options));
    }
}

#[test]
fn local_session_keeps_the_operators_mode() {
    assert!(may_skip_local_tls(&user("").options));
    for options in ["sslmode=prefer", "sslrootcert=system", "channel_binding=require"] {
        assert!(!may_skip_local_tls(&user(options).options), "{options}");
    }
}

/// Patroni removes the settings of TLS, so a standby that required it could not reconnect.
#[test]
fn patroni_gets_connection_string_without_verification() {
    let version = Version::major_release(17);
    let text = |user: &PgUser| {
        let upstream = &HostPort { host: "h".into(), port: 5432 };
        let (database, passfile, application_name) = ("postgres", None, "pg2");
        PrimaryConninfo { upstream, user, database, passfile, application_name, version }.text()
    };
    let (plain, own) = (text(&user("")), text(&user("sslmode=verify-ca sslrootcert=/ca.crt")));
    let removed = certificates().removed_from(&text(&certificates().account_at(&user(""), "Pg-1")));
    assert_eq!(removed, plain);
    assert!(as_written_by_patroni(&removed, version).is_some());
    assert_eq!(certificates().removed_from(&own), own);
}
