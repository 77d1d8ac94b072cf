//! Tests that `surus ctl query` verifies that a server has the role listed for its member.
use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::Command;

use serde_json::{Value, json};

use crate::harness::Fixture;

/// Starts a REST server that answers every request with these members, and returns its address.
fn serve_members(members: Value) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("the listener has an address").to_string();
    let body = json!({"surus": {"quorum": true}, "members": members}).to_string();
    let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let length = stream.read(&mut [0; 4096]).unwrap_or_default();
            if length > 0 {
                stream.write_all(answer.as_bytes()).ok();
            }
        }
    });
    address
}

/// A replica that was just promoted is still listed as a replica.
#[tokio::test]
async fn query_for_replica_does_not_run_on_primary() {
    let Some(mut fixture) = Fixture::new() else { return };
    let to = fixture.primary("one").await.connection;
    let row = |name: &str, role: &str| json!({"name": name, "role": role, "host": to.host, "port": to.port});
    let address = serve_members(json!([row("a", "leader"), row("b", "replica")]));
    let password = &to.password.as_ref().expect("one").0;
    let query = |role: &str, password: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        command.args(["ctl", "-d", &address, "query", "-U", &to.user, "-d", &to.database]);
        command.args(["-r", role, "-c", "SELECT 7 AS seven"]).env("PGPASSWORD", password);
        let output = command.env_remove("HOME").output().expect("the command runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    assert_eq!(query("primary", password), "seven\n7\n");
    let printed = query("replica", password);
    assert!(printed.contains("No connection to role replica is available"), "{printed}");
    let printed = query("primary", "wrong");
    assert!(printed.contains("No connection") && printed.contains("28P01"), "{printed}");
}
