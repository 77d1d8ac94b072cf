//! Tests that Surus evaluates pg_hba.conf in the same way as a real server.
use surus_host::postgres::client::session::Session;
use surus_pure::postgres::hba::login::{Login, Origin, refusal};
use surus_pure::postgres::hba::unreadable_to;

use super::harness::*;

/// A single rule that PostgreSQL cannot parse prevents the server from starting, so Surus's
/// validation must match a real server's.
#[tokio::test]
async fn hba_rule_validation_matches_postgres() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let (session, version) = (session(&server).await, server.version().await.expect("a version"));
    let path = server.data_dir.join("pg_hba.conf");
    let original = std::fs::read_to_string(&path).expect("read pg_hba.conf");
    for rule in RULES.lines().map(str::trim).filter(|rule| !rule.is_empty()) {
        std::fs::write(&path, format!("{original}\n{rule}\n")).expect("written");
        // PostgreSQL 13 has no message for some rules that it cannot parse.
        let query = "SELECT coalesce(error, '') FROM pg_hba_file_rules \
                     WHERE error IS NOT NULL OR type IS NULL";
        let error = session.value(query).await.expect("the query succeeds");
        // Only the running server knows its build options. conda-forge's build has no PAM.
        if !error.as_ref().is_some_and(|error| error.ends_with("not supported by this build")) {
            let is_refused = !unreadable_to(&[rule.to_owned()], version).is_empty();
            assert_eq!(is_refused, error.is_some(), "{rule}: {error:?}");
        }
    }
    std::fs::write(&path, original).expect("written");
}

/// Surus predicts its login's outcome from the rules as the server does, whichever matches.
#[tokio::test]
async fn hba_login_evaluation_matches_postgres() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let mut by_socket = server.connection.clone();
    by_socket.host = server.state_dir.display().to_string();
    // A new session inherits the postmaster's load time, and the rules are reloaded by then.
    let read_at = async || {
        let session = Session::open(&by_socket, "test").await.expect("a session");
        session.value("SELECT pg_conf_load_time()::text").await.expect("the query succeeds")
    };
    let path = server.data_dir.join("pg_hba.conf");
    let way = Origin::from_host(&server.connection.host);
    let login = Login { way, database: Some("postgres"), user: "boss" };
    for list in LISTS.lines().map(str::trim).filter(|list| !list.is_empty()) {
        let (before, rules) = (read_at().await, list.replace('|', "\n"));
        std::fs::write(&path, format!("local all all scram-sha-256\n{rules}\n")).expect("written");
        server.reload().await.expect("reload");
        while read_at().await == before {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        let refused = Session::open(&server.connection, "test").await.is_err();
        assert_eq!(refusal(&[rules], &login).is_some(), refused, "{list}");
    }
}

const LISTS: &str = r#"
    host all all 127.0.0.0/8 scram-sha-256
    host all all 128.0.0.0/8 scram-sha-256
    host all all 127.0.0.9 255.255.255.0 scram-sha-256
    host all all 127.0.0.9 255.255.255.255 scram-sha-256
    host all all ::/0 scram-sha-256
    host all all 127.0.0.1/32 reject|host all all all scram-sha-256
    host all all 10.0.0.0/8 reject|host all all all scram-sha-256
    host "all" all all scram-sha-256
    host all "all" all scram-sha-256
    host app,"postgres" other,boss all scram-sha-256
    host app other,boss all scram-sha-256
    host sameuser all all scram-sha-256
    host replication all all scram-sha-256
    host all \|all all reject|host all all all scram-sha-256
    # none
"#;

const RULES: &str = "
    local all all trust
    local all all ident
    local all all peer map=x
    local all all gss
    local all all cert
    local all all MD5
    local all all sspi
    local all all
    LOCAL all all trust
    host all all 10.0.0.0/8 md5
    host all all 10.0.0.0/33 md5
    host all all 10.0.0.0/8 peer
    host all all 10.0.0.0/8 cert
    host all all 10.0.0.0/8 md5 foo
    host all all 10.0.0.0/8 md5 foo=bar
    host all all 10.0.0.0/8 ident maps=x
    host all all 10.0.0.0/8 md5 map=x
    host all all 10.0.0.0/8 ident map=x
    host all all 10.0.0.0/8 ldap
    host all all 10.0.0.0/8 ldap ldapserver=a
    host all all 10.0.0.0/8 ldap ldapserver=a ldapbasedn=b
    host all all 10.0.0.0/8 ldap ldapserver=a ldapprefix=x
    host all all 10.0.0.0/8 ldap ldapserver=a, ldapprefix=x
    host all all 10.0.0.0/8 ldap ldapserver=a ldapprefix=x ldapbasedn=b
    host all all 10.0.0.0/8 ldap ldapserver=a ldapbasedn=b ldapsearchattribute=c ldapsearchfilter=d
    host all all 10.0.0.0/8 ldap ldapserver=a ldapbasedn=b ldapport=x
    host all all 10.0.0.0/8 ldap ldapurl=ldap://a/b?c
    host all all 10.0.0.0/8 ldap ldapurl=ldap://a/b ldapprefix=x
    host all all 10.0.0.0/8 ldap ldapurl=ldap://a
    host all all 10.0.0.0/8 md5 ldapserver=a
    host all all 10.0.0.0/8 radius
    host all all 10.0.0.0/8 radius radiusservers=127.0.0.1 radiussecrets=x
    host all all 10.0.0.0/8 radius radiusservers=127.0.0.1 radiussecrets=\"x,y\"
    host all all 10.0.0.0/8 pam pamservice=x
    host all all 10.0.0.0/8 gss include_realm=0
    host all all 10/8 md5
    host all all 10.1/16 md5
    host all all 010.0.0.0/8 md5
    host all all 256/8 md5
    host all all 1.2.3.4.5/8 md5
    host all all 10.0.0.1 md5
    host all all 10.0.0.1 255.255.255.255 md5
    host all all 10.0.0.1 ffff::1 md5
    host all all ::1/128 scram-sha-256
    host all all ::1/129 scram-sha-256
    host all all example.invalid md5
    host all all .example.com md5
    host all all example.com/8 md5
    host all all samenet md5
    host all all samehost,samenet md5
    host all all one.invalid,two.invalid md5
    host all all 10.0.0.0/8 secret
";
