use std::net::SocketAddr;
use std::sync::Arc;

use actix_web::test::TestRequest;
use tokio::runtime::Builder;
use tokio::sync::watch;

use super::*;
use crate::rest::read_authenticated;
use surus_pure::cluster::state::Member;
use surus_pure::view::View;

/// Returns a fake node with these lines in its `restapi` section.
fn handle(rules: &str) -> Handle {
    let text = format!(
        "scope: s\nname: n\nraft: {{data_dir: /r, self_addr: 127.0.0.1:2380}}\n\
         restapi:\n  listen: 127.0.0.1\n  {rules}\n"
    );
    Handle::fake(&text)
}

/// No password is requested or accepted on a connection where it could be read in transit.
/// Spec: SEC-22, SEC-33.
#[tokio::test]
async fn plain_reads_refuses_remote_login_over_http() {
    for (plain, remote_code) in [("plain: all", 401), ("plain: reads", 426), ("", 426)] {
        let login = "authentication: {username: admin, password: secret}";
        let handle = handle(&format!("{plain}\n  {login}"));
        for (client, wanted) in [("127.0.0.1:5", 401), ("10.0.0.3:5", remote_code)] {
            let from: SocketAddr = client.parse().expect("an address");
            let request = TestRequest::default().peer_addr(from).to_http_request();
            let change = check(&request, &handle).await.err().map(|reply| reply.code);
            let read = authenticate_reader(&request, &handle).await.err().map(|reply| reply.code);
            assert_eq!((change, read), (Some(wanted), Some(wanted)), "{plain}: {client}");
        }
    }
}

/// Otherwise passwords could be guessed as fast as the connection allows.
#[tokio::test]
async fn address_is_blocked_after_ten_wrong_passwords() {
    let handle = handle("authentication: {username: admin, password: secret}");
    let guesses = Guesses::default();
    for _ in 0..10 {
        guesses.record_failure([127, 0, 0, 1].into(), Instant::now());
    }
    let from: SocketAddr = "127.0.0.1:5".parse().expect("an address");
    let request = TestRequest::default().peer_addr(from).app_data(web::Data::new(guesses));
    let request = request.insert_header((AUTHORIZATION, "Basic YWRtaW46c2VjcmV0"));
    let refused = check(&request.to_http_request(), &handle).await.err();
    assert_eq!(refused.map(|reply| reply.code), Some(429), "even the correct password is refused");
}

/// Otherwise an attacker with many addresses in the same network could lock out the operators.
#[tokio::test]
async fn allowlisted_address_is_exempt_from_network_block() {
    let login = "authentication: {username: admin, password: secret}";
    let handle = handle(&format!("allowlist: ['fd00::7']\n  plain: all\n  {login}"));
    let guesses = Guesses::default();
    for host in 100..200_u16 {
        guesses.record_failure(IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, host]), Instant::now());
    }
    let from: SocketAddr = "[fd00::7]:5".parse().expect("an address");
    let request = TestRequest::default().peer_addr(from).app_data(web::Data::new(guesses));
    let request = request.insert_header((AUTHORIZATION, "Basic YWRtaW46c2VjcmV0"));
    let refused = check(&request.to_http_request(), &handle).await.err();
    assert_eq!(refused.map(|reply| reply.code), None);
}

/// Otherwise a configuration backup would contain `<secret>`, unnoticed until a restore.
#[tokio::test]
async fn admin_reads_secrets_from_outside_allowlist() {
    let login = "authentication: {username: admin, password: secret}";
    let handle = handle(&format!("allowlist: [10.0.0.1]\n  plain: all\n  {login}"));
    let from: SocketAddr = "10.0.0.3:5".parse().expect("an address");
    let request = TestRequest::default().peer_addr(from);
    let request = request.insert_header((AUTHORIZATION, "Basic YWRtaW46c2VjcmV0"));
    let request = request.to_http_request();
    assert!(check(&request, &handle).await.is_err() && is_admin(&request, &handle).await);
    let without = TestRequest::default().peer_addr(from).to_http_request();
    assert!(!is_admin(&without, &handle).await);
}

/// Reads must not block on other systems, and operators need them most while DNS is down.
#[test]
fn read_times_out_on_hung_dns_lookup() {
    let runtime = Builder::new_current_thread().enable_all().max_blocking_threads(1).build();
    let runtime = runtime.expect("a runtime");
    let (_end, busy) = std::sync::mpsc::channel::<()>();
    runtime.block_on(async {
        // Occupy the only blocking thread, which DNS lookups need.
        tokio::task::spawn_blocking(move || busy.recv());
        let handle = handle("allowlist: [backup.example]\n  plain: all");
        let from: SocketAddr = "10.0.0.3:5".parse().expect("an address");
        let request = TestRequest::default().peer_addr(from).to_http_request();
        let saved =
            timeout(LOOKUP_TIMEOUT * 10, read_authenticated(&request, &handle, "snapshot")).await;
        assert_eq!(saved.expect("the read does not block").code, 503);
        let is_admin = timeout(LOOKUP_TIMEOUT * 10, is_admin(&request, &handle)).await;
        assert!(!is_admin.expect("the read does not block"));
    });
    runtime.shutdown_background();
}

/// Load balancers and operators' machines keep their names when their addresses change.
#[tokio::test]
async fn allowlist_accepts_host_names() {
    let entries = ["192.0.2.1", "localhost"].map(String::from);
    assert!(allowed(Some([127, 0, 0, 1].into()), &entries).await);
    assert!(!allowed(Some([192, 0, 2, 9].into()), &entries).await);
}

/// A configuration change can make every node run an arbitrary command.
/// Spec: SEC-23.
#[tokio::test]
async fn address_alone_admits_no_change_by_default() {
    let handle = handle("plain: all");
    let refused = async |client: &str| {
        let from: SocketAddr = client.parse().expect("an address");
        let request = TestRequest::default().peer_addr(from).to_http_request();
        check(&request, &handle).await.err().map(|reply| reply.code)
    };
    for client in ["127.0.0.1:5", "[::1]:5", "[::ffff:127.0.0.1]:5", "10.0.0.3:5"] {
        assert_eq!(refused(client).await, Some(403), "{client}");
    }
}

/// A request that a proxy on this host forwards may be from any client.
/// Spec: SEC-23.
#[tokio::test]
async fn forwarded_request_is_not_treated_as_local() {
    let handle = handle("plain: all");
    for header in PROXY_HEADERS {
        let from: SocketAddr = "127.0.0.1:5".parse().expect("an address");
        let request = TestRequest::default().peer_addr(from).insert_header((header, "x"));
        let refused = check(&request.to_http_request(), &handle).await.err().expect(header);
        assert!(
            refused.code == 403 && refused.message().contains("not through a proxy"),
            "{refused:?}"
        );
    }
}

/// Spec: SEC-23.
#[tokio::test]
async fn other_member_host_is_admitted_only_during_an_upgrade() {
    for (version, client, expected) in [
        ("0.10.0", "10.0.0.2:5", true),
        ("0.10.0", "[::ffff:10.0.0.2]:5", true),
        ("0.10.0", "10.0.0.3:5", false),
        ("0.10.0", "127.0.0.1:5", false),
        ("0.11.0", "10.0.0.2:5", false),
    ] {
        let member = |host: &str| Member {
            api_url: format!("http://{host}:8008/patroni"),
            version: version.into(),
            ..Member::default()
        };
        let mut view = View::default();
        view.cluster.members = [(1, member("127.0.0.1")), (2, member("10.0.0.2"))].into();
        let handle = Handle { view: watch::channel(Arc::new(view)).1, ..handle("plain: all") };
        let from: SocketAddr = client.parse().expect("an address");
        let request = TestRequest::default().peer_addr(from).to_http_request();
        assert_eq!(check(&request, &handle).await.is_ok(), expected, "{version}, {client}");
    }
}
