//! Tests what the REST API exposes to unauthenticated clients.
use std::io::Read;
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use surus_pure::config::{Credentials, Dynamic, Secret, ServerTls, load};

use super::live::Live;
use super::node::{LOGIN, leader};

/// A connection that never starts its TLS handshake occupies a slot like any other connection.
/// Spec: SEC-41.
#[test]
fn connection_limit_applies_before_tls_handshake() {
    let temp_dir = tempfile::tempdir().expect("a directory");
    let (certfile, keyfile) = (temp_dir.path().join("rest.pem"), temp_dir.path().join("rest.key"));
    let openssl_output = Command::new("openssl")
        .args(["req", "-new", "-x509", "-nodes", "-subj", "/CN=rest", "-out"])
        .args([&certfile, std::path::Path::new("-keyout"), &keyfile])
        .output();
    assert!(openssl_output.expect("openssl").status.success());
    let mut node = leader();
    node.config.restapi.tls = Some(ServerTls { certfile, keyfile, ..ServerTls::default() });
    let live = Live::start(node);
    let wanted = 200 - 128;
    let closed = (0..10).find_map(|_| count_closed_connections(200, live.port, wanted));
    assert_eq!(closed, Some(wanted), "each address has 128 slots, including the loopback address");
}

/// Opens `count` idle connections, waits until the server has closed `wanted` of them, and returns
/// the number closed. Returns `None` if the attempt took too long to be meaningful, because the
/// server times out a handshake after three seconds.
fn count_closed_connections(count: usize, port: u16, wanted: usize) -> Option<usize> {
    let (started, limit) = (Instant::now(), Duration::from_millis(2_500));
    let connect =
        |_| TcpStream::connect(("127.0.0.1", port)).expect("the server accepts connections");
    let idle_sockets: Vec<TcpStream> = (0..count).map(connect).collect();
    let is_closed = |mut socket: &TcpStream| {
        socket.set_nonblocking(true).expect("set nonblocking mode");
        !socket.read(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    };
    let closed = || idle_sockets.iter().filter(|socket| is_closed(socket)).count();
    while closed() < wanted && started.elapsed() < limit {
        std::thread::sleep(Duration::from_millis(10));
    }
    std::thread::sleep(Duration::from_millis(300)); // catches an extra close
    let closed = closed();
    if started.elapsed() < limit {
        return Some(closed);
    }
    drop(idle_sockets);
    std::thread::sleep(Duration::from_secs(1)); // lets the server free the slots
    None
}

/// An unauthenticated client reads the configuration with its secrets redacted. The redacted value
/// cannot be written back.
/// Spec: SEC-34.
#[test]
fn config_secrets_require_authentication() {
    let mut node = leader().with_password();
    let config = json!({
        "ttl": 30,
        "postgresql": {"parameters": {
            "archive_command": "aws_secret_access_key=geheim1 push %p",
            "password_encryption": "md5",
        }},
        "standby_cluster": {"host": "a", "restore_command": "get --token geheim2 %f",
            "primary_conninfo": "host=a password=geheim3"},
    });
    node.view.cluster.config = Some(config.clone());
    let live = Live::start(node);
    for path in ["/config", "/dcs/config", "//config/", "/config?x=1"] {
        let (code, _, body) = live.get(path);
        let read: Value = serde_json::from_str(&body).expect("JSON");
        assert!(code == 200 && !body.contains("geheim"), "{path}: {code} {body}");
        assert_eq!(read["ttl"], 30);
        assert_eq!(read["postgresql"]["parameters"]["password_encryption"], "md5");
    }
    for path in ["/config", "/dcs/config"] {
        let body = live.raw(&format!("GET {path} HTTP/1.0\r\n{LOGIN}\r\n")).2;
        assert_eq!(serde_json::from_str::<Value>(&body).expect("JSON"), config, "{path}");
    }
    let (_, _, returned_config) = live.get("/config");
    for method in ["PUT", "PATCH"] {
        let (code, response) = live.send(method, "/config", LOGIN, &returned_config);
        assert!(
            code == 400 && response.contains("in place of a secret"),
            "{method}: {code} {response}"
        );
    }
}

/// Puts a marker into every kind of value that is not known to be public, and reads every route.
#[test]
fn no_route_shows_private_values_without_login() {
    const FILE: &str = "
        {scope: batman, name: pg0, raft: {data_dir: /r, self_addr: '127.0.0.1:1', password: MARK},
         restapi: {listen: '127.0.0.1:2'},
         log: {static_fields: {id: MARK}}, ctl: {authentication: {username: MARK, password: MARK}},
         pgbouncer: {admin: user=MARK, password: MARK, file: /MARK, databases: {a: user=MARK}},
         bootstrap: {method: m, m: {command: get MARK, from: MARK, recovery_conf: {restore_command: get MARK}},
           initdb: [{waldir: /MARK}], post_init: run MARK, dcs: {own: 4711471}},
         postgresql: {listen: '127.0.0.1:3', data_dir: /d, pgpass: /MARK, basebackup: [{label: MARK}],
           authentication: {superuser: {username: MARK, password: MARK}, replication: {username: MARK}},
           create_replica_methods: [r], r: {command: get -p MARK, host: MARK, n: 4711471},
           pre_promote: ID=MARK run, before_stop: run MARK, callbacks: {on_stop: run MARK},
           parameters: {ssl_passphrase_command: run MARK, app.id: MARK, app.pin: 4711471}}}";
    let config = json!({"ttl": 30, "own": {"host": "MARK", "pin": 4711471, "list": ["MARK"]},
        "standby_cluster": {"host": "a", "restore_command": "get MARK", "own": "MARK"},
        "postgresql": {"pre_promote": "run MARK", "callbacks": {"on_start": "run MARK"},
            "method": {"command": "get MARK", "port": 4711471},
            "recovery_conf": {"recovery_end_command": "run MARK"},
            "parameters_replica": {"app.id": "MARK"},
            "parameters": {"Archive_Command": "put MARK", "app.password": 4711471, "work_mem": "7MB"}}});
    let mut node = leader();
    let loaded = load("node.yml".as_ref(), FILE, &Default::default()).expect("a valid file");
    node.config = loaded;
    (node.dynamic, node.view.cluster.config) = (Dynamic::from_value(Some(&config)), Some(config));
    let live = Live::start(node.with_password());
    let routes = "patroni cluster members tokens history leader-changes metrics liveness readiness \
        replica-build rollout failsafe primary replica config config/warnings dcs dcs/config \
        dcs/members/pg0 doctor dump events snapshot why why/switchover why/promotion ui/data ui/node";
    for route in routes.split_whitespace() {
        let (_, head, body) = live.get(&format!("/{route}"));
        let text = head + &body;
        let found = text.find("MARK").or(text.find("4711471"));
        assert_eq!(found.map(|at| &text[at.saturating_sub(80)..at + 4]), None, "{route}");
    }
    let public = live.get("/config").2;
    assert!(public.contains("7MB") && public.contains("put <secret>"), "{public}");
    assert!(live.raw(&format!("GET /dump HTTP/1.0\r\n{LOGIN}\r\n")).2.contains("put MARK"));
}

/// A cross-site request carries the browser's credentials, so it is rejected based on its origin.
/// Spec: SEC-27.
#[test]
fn cross_site_request_changes_nothing() {
    let live = Live::start(leader());
    let local_address = format!("127.0.0.1:{}", live.port);
    let reload = |origin: &str, host: &str, kind: &str| {
        let headers =
            format!("Origin: http://{origin}\r\nHost: {host}\r\nContent-Type: {kind}\r\n");
        live.send("POST", "/reload", &headers, "{}").0
    };
    assert_eq!(reload("other.example", &local_address, "application/json"), 403);
    assert_eq!(
        reload("other.example", "other.example", "application/json"),
        421,
        "a foreign host name that resolves to this node"
    );
    assert_eq!(
        reload(&local_address, &local_address, "text/plain"),
        415,
        "a content type that an HTML form can send"
    );
    for site in ["cross-site", "same-site"] {
        let header = format!("Sec-Fetch-Site: {site}\r\n");
        assert_eq!(live.send("POST", "/reload", &header, "").0, 403, "{site}");
    }
    assert_eq!(live.received(), Vec::<String>::new());
    assert_eq!(reload(&local_address, &local_address, "application/json"), 202);
}

/// An attacker must not learn that the password is short.
/// Spec: CON-18, SEC-13.
#[test]
fn weak_password_finding_requires_authentication() {
    let mut node = leader().with_password();
    node.config.raft.password = Some(Secret("short".into()));
    let live = Live::start(node);
    let (code, _, body) = live.get("/doctor");
    assert!(code == 200 && !body.contains("short_password"), "{code} {body}");
    let body = live.raw(&format!("GET /doctor HTTP/1.0\r\n{LOGIN}\r\n")).2;
    assert!(body.contains("short_password"), "{body}");
}

/// Alerts are based on this metric.
/// Spec: SEC-25.
#[test]
fn wrong_passwords_are_counted_in_metrics() {
    let live = Live::start(leader().with_password());
    let count = || {
        let text = live.get("/metrics").2;
        let row = text.lines().find(|row| row.starts_with("surus_rest_wrong_passwords_total{"));
        row.and_then(|row| row.rsplit(' ').next()?.parse::<u64>().ok()).expect("a number")
    };
    let before = count();
    assert_eq!(live.send("POST", "/reload", "Authorization: Basic eDp5\r\n", "").0, 401);
    assert!(count() > before);
}

/// Otherwise a monitor with an outdated password would lock out the operators on its host.
#[test]
fn reading_config_without_secrets_ignores_wrong_password() {
    let mut node = leader().with_password();
    node.view.cluster.config = Some(json!({"ttl": 30}));
    let live = Live::start(node);
    for _ in 0..10 {
        let wrong = "GET /config HTTP/1.0\r\nAuthorization: Basic eDp5\r\n\r\n";
        assert_eq!(live.raw(wrong).0, 200);
    }
    assert_eq!(live.send("POST", "/reload", LOGIN, "").0, 202);
}

/// The credentials of a monitoring system are stored in more places than those of an administrator.
/// Spec: SEC-26, SEC-34.
#[test]
fn secrets_and_weak_password_findings_require_admin_role() {
    use surus_pure::api::auth::basic;
    use surus_pure::config::{RestRole, RestUser};
    let mut node = leader();
    let roles = [RestRole::Viewer, RestRole::Operator, RestRole::Admin];
    let user = |role: RestRole| {
        let password = Some(Secret("secret".into()));
        let login = Credentials { username: format!("{role:?}"), password };
        RestUser { login, cert_sha256: None, role }
    };
    node.config.restapi.users = roles.map(user).to_vec();
    node.config.raft.password = Some(Secret("short".into()));
    let command = "get --token geheim %f";
    node.view.cluster.config = Some(json!({"standby_cluster": {"restore_command": command}}));
    let live = Live::start(node);
    for role in roles {
        let login = basic::header(&user(role).login);
        let get = |path: &str| {
            live.raw(&format!("GET {path} HTTP/1.0\r\nAuthorization: {login}\r\n\r\n")).2
        };
        let is_admin = role == RestRole::Admin;
        assert_eq!(get("/config").contains("geheim"), is_admin, "{role:?}");
        assert_eq!(get("/doctor").contains("short_password"), is_admin, "{role:?}");
        let login = format!("Authorization: {login}\r\n");
        let (code, returned_config) = live.send("PATCH", "/config", &login, r#"{"pause": true}"#);
        assert_eq!(
            returned_config.contains("geheim"),
            is_admin,
            "{role:?}: {code} {returned_config}"
        );
    }
}

/// If no password is configured, local clients can read everything. A web page in a local browser
/// could do the same, because any site's host name can resolve to this host.
/// Spec: SEC-27, SEC-34.
#[test]
fn request_with_foreign_host_header_reads_no_secrets() {
    let mut node = leader();
    let command = "get --token geheim %f";
    node.view.cluster.config = Some(json!({"standby_cluster": {"restore_command": command}}));
    let live = Live::start(node);
    let get = |path: &str, host: &str| {
        let (code, _, body) = live.raw(&format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n"));
        (code, body.contains("geheim"))
    };
    let local_address = format!("127.0.0.1:{}", live.port);
    assert_eq!(get("/config", &local_address), (200, true));
    assert_eq!(get("/config", "LocalHost"), (200, true), "host names are case-insensitive");
    assert_eq!(get("/config", "other.example"), (200, false));
    assert_ne!(get("/snapshot", &local_address).0, 421);
    assert_eq!(get("/snapshot", "other.example"), (421, false));
}

/// Each user can do what its role allows. A rejection names the required role.
/// Spec: SEC-26.
#[test]
fn rest_users_are_limited_by_role() {
    use surus_pure::config::{RestRole, RestUser};
    let mut node = leader();
    let user = |name: &str, role| RestUser {
        login: Credentials { username: name.into(), password: Some(Secret("secret".into())) },
        cert_sha256: None,
        role,
    };
    node.config.restapi.users =
        vec![user("look", RestRole::Viewer), user("admin", RestRole::Operator)];
    node.view.cluster.config = Some(json!({"ttl": 30}));
    let live = Live::start(node);
    assert_eq!(live.send("POST", "/restart", "", "{}").0, 401, "anonymous request");
    let viewer = "Authorization: Basic bG9vazpzZWNyZXQ=\r\n";
    let (code, response) = live.send("POST", "/restart", viewer, "{}");
    assert!(
        code == 403
            && response.contains(
                "role operator, but your role is \
        viewer"
            ),
        "{code} {response}"
    );
    let (code, _, response) = live.raw(&format!("GET /snapshot HTTP/1.0\r\n{viewer}\r\n"));
    assert!(
        code == 403 && response.contains("role admin, but your role is viewer"),
        "the snapshot contains secrets: {response}"
    );
    assert_eq!(live.get("/snapshot").0, 401);
    let operator = "Authorization: Basic YWRtaW46c2VjcmV0\r\n";
    let (code, response) = live.send("PATCH", "/config", operator, r#"{"ttl": 40}"#);
    assert!(code == 403 && response.contains("`ttl` requires the role admin"), "{code} {response}");
    let code = live.send("PATCH", "/config", operator, r#"{"pause": true}"#).0;
    assert!(code != 403 && code != 401, "{code}");
}
