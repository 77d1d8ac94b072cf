//! Tests how Surus's sessions log in: TLS configured by libpq keywords, Unix socket connections as
//! the server's OS user, and independence from users' session defaults.
use std::path::{Path, PathBuf};
use std::process::Command;

use surus_host::postgres::client::connect::Socket;
use surus_host::postgres::client::error::Refusal;
use surus_host::postgres::client::libpq_defaults::with_home_files;
use surus_host::postgres::client::session::Session;
use surus_host::postgres::postmaster::start::Ready;
use surus_host::postgres::replication::status::Monitor;
use surus_host::postgres::{Connection, Server};
use surus_pure::problem::Problem;

use super::harness::*;

const TLS_ONLY: &str = "local all all trust\nhostssl all all 127.0.0.1/32 scram-sha-256\n\
    hostssl all all ::1/128 scram-sha-256\n";

/// Creates a key and a self-signed certificate with the subject alternative name `subject`.
fn certificate(server: &Server, name: &str, subject: &str) -> PathBuf {
    let (cert, key) = (server.state_dir.join(name), server.state_dir.join(format!("{name}.key")));
    let openssl_output = Command::new("openssl")
        .args(["req", "-new", "-x509", "-days", "30", "-nodes", "-subj", "/CN=other"])
        .args(["-addext", subject, "-out"])
        .arg(&cert)
        .arg("-keyout")
        .arg(&key)
        .output()
        .expect("openssl");
    assert!(openssl_output.status.success(), "{}", String::from_utf8_lossy(&openssl_output.stderr));
    if let Some(account) = &server.run_as {
        account.own(&cert).expect("chown");
        account.own(&key).expect("chown");
    }
    cert
}

async fn encrypted(fixture: &mut Fixture) -> (Server, PathBuf) {
    encrypted_as(fixture, "subjectAltName=IP:127.0.0.1").await
}

async fn encrypted_as(fixture: &mut Fixture, subject: &str) -> (Server, PathBuf) {
    let server = fixture.primary("one").await;
    let cert = certificate(&server, "server.crt", subject);
    let mut wanted = files(&server, None);
    wanted.pg_hba = Some(TLS_ONLY.into());
    let conf = wanted.postgresql_conf.get_or_insert_default();
    let at = cert.display();
    conf.push_str(&format!("ssl = on\nssl_cert_file = '{at}'\nssl_key_file = '{at}.key'\n"));
    server.reload_with(&wanted).await.expect("reload");
    (server, cert)
}

fn with_sslmode(server: &Server, mode: &str, root: Option<&Path>) -> Server {
    let mut server = server.clone();
    server.connection.options.push(("sslmode".into(), mode.into()));
    let root = root.map(|root| ("sslrootcert".into(), root.display().to_string()));
    server.connection.options.extend(root);
    server
}

/// Source: zalando/patroni#172.
#[tokio::test]
async fn sslmode_applies_to_surus_sessions() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (server, cert) = encrypted(&mut fixture).await;
    let untrusted_cert = certificate(&server, "stranger.crt", "subjectAltName=IP:127.0.0.1");
    wait_until_encrypted(&server).await;
    let modes = [("allow", None), ("prefer", None), ("require", None), ("verify-ca", Some(&cert))];
    for (mode, root) in modes {
        let result = with_sslmode(&server, mode, root.map(PathBuf::as_path)).session("test").await;
        let session = result.unwrap_or_else(|error| panic!("{mode}: {error}"));
        let used = session.value("SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()").await;
        assert_eq!(used.expect("answered").as_deref(), Some("t"), "{mode}");
    }
    let full = with_sslmode(&server, "verify-full", Some(&cert));
    drop(full.session("test").await.expect("the host name matches"));
    // Certificates made for Patroni name `localhost`, because that is where Patroni connects.
    let mut same = full.clone();
    same.connection.host = "localhost".into();
    drop(same.session("test").await.expect("another name of this host"));
    let refused = |result: Result<Session, Problem>| result.err().expect("refused");
    let other = with_sslmode(&server, "verify-ca", Some(&untrusted_cert)).session("test").await;
    assert!(refused(other).says("certificate"));
    let plain = with_sslmode(&server, "disable", None).session("test").await;
    assert!(refused(plain).says("SQLSTATE 28000"));
    let missing = with_sslmode(&server, "verify-full", None).session("test").await;
    assert!(refused(missing).says("sslrootcert"));
}

/// Starts a server that has a P-521 key, a certificate without extensions and the given settings.
/// Returns it with `verify-full`.
async fn encrypted_on_p521(fixture: &mut Fixture, settings: &str) -> Server {
    let server = fixture.primary("one").await;
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:secp521r1 -nodes";
    for arguments in [
        format!("req -x509 {key} -subj /CN=root -keyout root.key -out root"),
        format!("req -new {key} -subj /CN=127.0.0.1 -keyout key -out request"),
        "x509 -req -in request -CA root -CAkey root.key -set_serial 7 -out cert".into(),
    ] {
        let mut command = Command::new("openssl");
        let made = command.args(arguments.split(' ')).current_dir(&server.state_dir).output();
        assert!(made.is_ok_and(|made| made.status.success()), "{arguments}");
    }
    let [root, cert, key] = ["root", "cert", "key"].map(|name| server.state_dir.join(name));
    if let Some(account) = &server.run_as {
        account.own(&cert).expect("chown");
        account.own(&key).expect("chown");
    }
    let mut wanted = files(&server, None);
    let (cert, key) = (cert.display(), key.display());
    let conf = format!("ssl = on\nssl_cert_file = '{cert}'\nssl_key_file = '{key}'\n{settings}\n");
    wanted.postgresql_conf.get_or_insert_default().push_str(&conf);
    server.reload_with(&wanted).await.expect("reload");
    with_sslmode(&server, "verify-full", Some(&root))
}

#[tokio::test]
async fn p521_and_version_1_certificate_work_with_openssl() {
    for version in ["TLSv1.2", "TLSv1.3"] {
        let Some(mut fixture) = Fixture::new() else { return };
        let settings =
            format!("ssl_ecdh_curve = secp521r1\nssl_max_protocol_version = '{version}'");
        let server = encrypted_on_p521(&mut fixture, &settings).await;
        wait_until_encrypted(&server).await;
        let session = server.session("test").await.expect("the certificate is accepted");
        let used = session.value("SELECT version FROM pg_stat_ssl WHERE pid = pg_backend_pid()");
        assert_eq!(used.await.expect("answered").as_deref(), Some(version));
    }
}

#[tokio::test]
async fn required_channel_binding_accepts_only_scram_over_tls() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (server, _) = encrypted(&mut fixture).await;
    wait_until_encrypted(&server).await;
    let mut bound = server.clone();
    bound.connection.options.push(("channel_binding".into(), "require".into()));
    drop(bound.session("test").await.expect("the server offers SCRAM-SHA-256-PLUS"));
    bound.connection.socket = Some(Socket::of(&server.data_dir, server.run_as.as_ref()));
    let refused = Session::open(&bound.connection, "test").await.err().expect("`trust` is refused");
    assert!(refused.is_denied() && Problem::from(refused).says("channel binding"));
}

#[tokio::test]
async fn certificate_for_another_host_is_rejected() {
    let Some(mut fixture) = Fixture::new() else { return };
    let (server, cert) = encrypted_as(&mut fixture, "subjectAltName=DNS:db.example.com").await;
    wait_until_encrypted(&server).await;
    drop(
        with_sslmode(&server, "verify-ca", Some(&cert))
            .session("test")
            .await
            .expect("the certificate has a trusted signature"),
    );
    let mut full = with_sslmode(&server, "verify-full", Some(&cert));
    let refused = full.session("test").await.err();
    assert!(refused.expect("refused").says("certificate"));
    // Source: patroni/patroni#1884.
    full.connection.public_host = Some("db.example.com".into());
    drop(full.session("test").await.expect("other members reach this server by that name"));
    let line = |_: &Connection| String::from("*:*:*:boss:it's\\:\\\\secret\n");
    let to = full.with_verified_host(full.connection.clone(), line).await;
    assert_eq!(to.host, "db.example.com", "psql verifies only one host name");
    full.connection.public_host = Some("db2.example.com".into());
    assert!(full.session("test").await.is_err());
}

/// libpq clients read passwords from this file, and so does Patroni.
#[tokio::test]
async fn password_is_read_from_os_users_passfile() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let file = server.state_dir.join("own");
    std::fs::write(&file, "localhost:*:*:boss:it's\\:\\\\secret\n").expect("written");
    own(&server, &file);
    // SAFETY: nextest runs each test in a separate process, and no other thread is reading the
    // environment.
    unsafe { std::env::set_var("PGPASSFILE", &file) };
    let mut to = server.connection.clone();
    to.password = None;
    assert!(Session::open(&to, "test").await.is_err());
    let to = with_home_files(server.run_as.as_ref(), to);
    Session::open(&to, "test").await.expect("a session");
}

async fn wait_until_encrypted(server: &Server) {
    let encrypted = with_sslmode(server, "require", None);
    while encrypted.session("test").await.is_err() {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

/// Source: patroni/patroni#928, #457.
/// Spec: PR-7.
#[tokio::test]
async fn socket_login_uses_server_os_user() {
    let Some(mut fixture) = Fixture::new() else { return };
    let mut server = fixture.server("one");
    let account =
        surus_host::os::account::Account::by_name("postgres").expect("the OS user exists");
    server.connection.user = "postgres".into();
    let options = ["--auth-local=peer".to_owned(), no_sync()];
    server.initdb(&options, "postgres", None).await.expect("initdb");
    let mut wanted = files(&server, None);
    wanted.pg_hba = Some("local all postgres peer\n".into());
    server.connection.password = None;
    server.connection.socket = Some(Socket::of(&server.data_dir, Some(&account)));
    server.start(&wanted, LONG, Ready::ReadWrite).await.expect("start");
    let current_user = sql(&server, "SELECT current_user").await;
    assert_eq!(current_user.as_deref(), Some("postgres"));
    assert!(
        rustix::process::geteuid().is_root() || server.run_as.is_none(),
        "the process keeps its user ID"
    );
    assert!(server.script_connection().await.expect("the server is running").host.starts_with('/'));
}

/// Source: ubicloud/ubicloud#5433; CVE-2026-55769.
#[tokio::test]
async fn surus_sessions_ignore_user_defaults() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    for text in [
        "CREATE SCHEMA trap",
        "CREATE FUNCTION trap.pg_is_in_recovery() RETURNS bool LANGUAGE sql AS 'SELECT true'",
        "ALTER DATABASE postgres SET search_path TO trap, pg_catalog",
        "ALTER ROLE boss SET default_transaction_isolation TO serializable",
        "ALTER ROLE boss SET default_transaction_read_only TO on",
        "ALTER ROLE boss SET idle_session_timeout TO 700",
        "ALTER SYSTEM SET datestyle TO german",
    ] {
        sql(&primary, text).await;
    }
    let replica = fixture.replica("two", &primary).await;
    let observed = facts_when(&replica, |facts| facts.replication_state.is_some()).await;
    assert!(observed.in_recovery);
    assert_eq!(sql(&primary, "SELECT pg_is_in_recovery()").await.as_deref(), Some("f"));
    assert_eq!(sql(&primary, "SHOW transaction_read_only").await.as_deref(), Some("off"));
    let session = session(&primary).await;
    tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
    let path = session.value("SHOW search_path").await.expect("answered");
    assert_eq!(path.as_deref(), Some("pg_catalog, pg_temp"));
}

#[tokio::test]
async fn rejected_login_is_reported_and_retried_with_backoff() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let mut wrong = server.clone();
    wrong.connection.password = Some(surus_pure::config::Secret("wrong".into()));
    let mut monitor = Monitor::default();
    for _ in 0..20 {
        let refused = monitor.facts(&wrong.connection).await.expect_err("refused");
        let Refusal::Denied(text) = refused else { panic!("{refused:?}") };
        assert!(text.says("SQLSTATE 28P01") && !text.says("wrong"), "{text}");
    }
    let log = std::fs::read_to_string(server.log().log_path()).expect("read the server log");
    let attempts = log.matches("password authentication failed").count();
    assert!((1..10).contains(&attempts), "{attempts} attempts of 20");
    monitor.facts(&server.connection).await.expect("a different password is tried immediately");
    // Starting the server does not depend on a successful login by Surus.
    server.stop(surus_pure::operation::StopMode::Fast, Some(LONG)).await.expect("stop");
    wrong.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("the server starts");
}

/// Otherwise a database that allows no connections would make every member appear to be starting.
#[tokio::test]
async fn database_without_connections_is_reported_as_login_denied() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let session = session(&server).await;
    session.run("CREATE DATABASE closed ALLOW_CONNECTIONS false").await.expect("created");
    let mut closed = server.connection.clone();
    closed.database = String::from("closed");
    let refused = Session::open(&closed, "test").await.map(|_| ()).expect_err("refused");
    assert!(refused.is_denied(), "{refused:?}");
}

#[tokio::test]
async fn monitor_responds_while_pg_authid_is_locked() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let (locker, mut monitor) = (session(&server).await, Monitor::default());
    let to = Connection { statement_ms: Some(500), ..server.connection.clone() };
    monitor.facts(&to).await.expect("the server responds");
    locker.run("BEGIN; LOCK pg_authid").await.expect("locked");
    for _ in 0..3 {
        monitor.facts(&to).await.expect("the query needs no catalog");
    }
    let waiting = locker.value("SELECT count(*) FROM pg_locks WHERE NOT granted").await;
    assert_eq!(waiting.expect("answered").as_deref(), Some("0"));
    locker.run("COMMIT").await.expect("unlocked");
    monitor.facts(&to).await.expect("the server responds again");
}
