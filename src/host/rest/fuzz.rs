//! Fuzz target that sends raw bytes to a real REST listener on the loopback interface.
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, LazyLock};
use std::thread;
use std::time::Duration;

use serde_json::json;
use tokio::sync::watch;

use super::current;
use super::server::listener;
use super::server::tls::Tls;
use crate::daemon::panics;
use crate::rest::handle::Handle;
use surus_pure::view::View;

/// Starts a run in the input: `REPEAT, n, byte` expands to 2^n copies of `byte`. Fuzzers produce a
/// few kilobytes, but the limits of the HTTP parser are at 64 and 128 KiB.
const REPEAT: u8 = 0xff;
const BYTES_MAX: usize = 512 * 1024;
/// Longer than every timeout of the listener.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

static LISTENER: LazyLock<SocketAddr> = LazyLock::new(start);

/// Sends the bytes on one connection. The listener must close it without a panic, including a
/// contained one, and must answer the next client.
pub fn rest_listener(bytes: &[u8]) {
    exchange(&expand(bytes));
    let response = exchange(b"GET /config HTTP/1.0\r\n\r\n");
    assert_eq!(panics::contained(), 0, "a connection handler panicked");
    assert!(response.starts_with(b"HTTP/1.0 200"), "the listener no longer answers");
}

/// Serves a node without a password. No actor receives its requests, so no input has an effect.
fn start() -> SocketAddr {
    let file = "scope: s\nname: n\nraft: {data_dir: /nonexistent/raft, self_addr: '127.0.0.1:1'}\n\
                restapi: {listen: '127.0.0.1:2'}\n";
    let mut view = View::default();
    view.cluster.config = Some(json!({"ttl": 30, "postgresql": {"parameters": {"work_mem": 64}}}));
    let handle = Handle { view: watch::channel(Arc::new(view)).1, ..Handle::fake(file) };
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("the listener is bound");
    thread::spawn(move || {
        actix::System::new().block_on(async {
            let tls = Tls::of(&current(&handle)).expect("no certificate is configured");
            listener::serve((vec![listener], None), tls, handle)
                .expect("the listener is usable")
                .await
        })
    });
    address
}

fn expand(mut input: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    while bytes.len() < BYTES_MAX {
        input = match input {
            [REPEAT, exponent, byte, rest @ ..] => {
                bytes.resize(bytes.len() + (1 << (exponent % 18)), *byte);
                rest
            }
            [byte, rest @ ..] => {
                bytes.push(*byte);
                rest
            }
            [] => break,
        };
    }
    bytes
}

/// Returns everything that the listener sends. It may reset the connection at any point.
fn exchange(request: &[u8]) -> Vec<u8> {
    let stream = TcpStream::connect(*LISTENER).expect("the listener accepts connections");
    stream.set_read_timeout(Some(HANG_TIMEOUT)).expect("a valid timeout");
    stream.set_write_timeout(Some(HANG_TIMEOUT)).expect("a valid timeout");
    let mut response = Vec::new();
    let read = thread::scope(|scope| {
        // The listener stops reading pipelined requests while its responses are not read.
        scope.spawn(|| (&stream).write_all(request).and(stream.shutdown(Shutdown::Write)).ok());
        (&stream).read_to_end(&mut response)
    });
    assert!(!read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "the listener hangs");
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::panics::tests::with_hook;

    #[test]
    fn target_fails_on_contained_panic() {
        let (status, log) = with_hook(|| rest_listener(b"GET /panic-in-read HTTP/1.0\r\n\r\n"));
        assert!(!status.success() && log.contains("a connection handler panicked"), "{log}");
    }

    #[test]
    fn run_expands_to_power_of_two() {
        assert_eq!(expand(b"a\xff\x02bc\xff"), b"abbbbc\xff");
    }
}
