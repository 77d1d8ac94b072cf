//! Fuzz targets for input from unauthenticated peers: a new connection's bytes, and join tokens.
use std::io::{self, Write};
use std::net::{Ipv4Addr, Shutdown};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::LazyLock;

use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use super::access::{Access, Key};
use super::frame::Frame;
use super::handshake::{HANDSHAKE_TIMEOUT, perform};
use super::hello::{End, Hello};
use super::identity::{Own, OwnKeys, Proof, Session};
use super::pki::{Certificate, Pki};
use super::report_delta::LastReport;
use super::tls::{Opened, Tls};
use super::wire::Wire;
use crate::storage::raft_log::PrivateKey;
use surus_pure::cluster::state::{ClusterState, Member};
use surus_pure::config::{HostPort, JoinToken};

/// Larger than a handshake and smaller than a socket buffer.
const BYTES_MAX: usize = 16 * 1024;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_current_thread().enable_all().build().expect("the runtime can be created")
});
static TLS: LazyLock<Tls> = LazyLock::new(|| Tls::new().expect("a TLS key can be generated"));

/// Fuzzes everything that the peer sends on a new connection. The first byte selects the side and
/// whether a password is set. With a password the peer must never be admitted, because it cannot
/// respond to this node's nonce.
pub fn handshake(bytes: &[u8]) {
    let Some((which, input)) = bytes.split_first() else { return };
    let [dials, has_password, is_plain] = [1u8, 2, 4].map(|bit| which & bit != 0);
    let access = match has_password {
        true => Access::Key(Key::from_bytes([5; 32]).into()),
        false => Access::Everybody,
    };
    let member = Member { name: "n1".into(), ..Member::default() };
    let state = ClusterState { members: [(1, member)].into(), ..ClusterState::default() };
    let demand = access.admits(Ipv4Addr::LOCALHOST.into(), &state.known_keys());
    let demand = demand.expect("both policies allow the handshake to start");
    let keys = OwnKeys::new(&[PrivateKey([1; 32])]).expect("any bytes form a valid key");
    let hello = Hello::new("/service/batman", 1, "n1", "n1:2380");
    let own = Own { hello, keys, pki: Pki::default(), addresses: Vec::new() };
    let (_own, own) = watch::channel(own);
    let (_known, known) = watch::channel(state.known_keys());
    let end = if dials { End::Dialled } else { End::Accepted };
    let is_admitted = RUNTIME.block_on(async {
        let (stream, _other) = connected(input).expect("the socket pair can be created");
        let open = opened(stream, dials, is_plain);
        perform(open, end, (own, &known), &demand, HANDSHAKE_TIMEOUT).await.is_ok()
    });
    assert!(!(is_admitted && has_password), "a peer was admitted without proving the password");
}

/// Returns a connection on which the peer has sent these bytes and then shut down its sending side.
fn connected(input: &[u8]) -> io::Result<(TcpStream, UnixStream)> {
    let (ours, mut theirs) = UnixStream::pair()?;
    theirs.write_all(&input[..input.len().min(BYTES_MAX)])?;
    theirs.shutdown(Shutdown::Write)?;
    ours.set_nonblocking(true)?;
    // Any stream socket works, and a Unix socket uses no port.
    let ours = std::net::TcpStream::from(OwnedFd::from(ours));
    Ok((TcpStream::from_std(ours)?, theirs))
}

async fn opened(stream: TcpStream, dials: bool, is_plain: bool) -> io::Result<Opened> {
    let opened = match (dials, is_plain) {
        (true, true) => Opened::plain(stream),
        (true, false) => TLS.connect(stream).await?,
        (false, _) => TLS.accept(stream).await?,
    };
    // The fuzzer cannot complete a TLS handshake, but the later steps require a binding.
    Ok(Opened { binding: Some([5; 32]), ..opened })
}

/// Fuzzes a certificate with the proof of possession of its key.
pub fn certificate(bytes: &[u8]) {
    drop(Certificate::proved(bytes, End::Dialled, Some([5; 32])));
}

/// Fuzzes the changes to a previous report.
pub fn report_delta(delta: Vec<u8>) {
    let mut last = LastReport::default();
    let previous = Frame::Peer(br#"{"facts":{"raft_id":2,"name":"n2","serial":1}}"#.to_vec());
    drop(last.decode(Wire::Payload(previous)).and_then(|_| last.decode(Wire::ReportDelta(delta))));
}

/// Fuzzes the text of a token, a token built from arbitrary parts, or the token proof in a `Hello`.
pub fn join_token(bytes: &[u8]) {
    let Some((which, rest)) = bytes.split_first() else { return };
    let text = String::from_utf8_lossy(rest);
    match which % 3 {
        0 => {
            if let Ok(token) = JoinToken::parse(&text) {
                assert_eq!(token.text(), text.trim(), "a parsed token prints as its input");
            }
        }
        1 => check_built_token(rest),
        _ => {
            let proofs = serde_json::from_slice::<Vec<Proof>>(rest).unwrap_or_default();
            drop(session(End::Accepted).proved(&proofs));
        }
    }
}

fn session(end: End) -> Session {
    Session { end, binding: Some([5; 32]) }
}

fn check_built_token(parts: &[u8]) {
    let Some((secret, rest)) = parts.split_first_chunk::<16>() else { return };
    let Some((key, rest)) = rest.split_first_chunk::<32>() else { return };
    let text = String::from_utf8_lossy(rest);
    let addrs = text.split(',').filter_map(|addr| addr.parse::<HostPort>().ok());
    let round_trips = |addr: &HostPort| addr.to_string().parse::<HostPort>().as_ref() == Ok(addr);
    let addrs: Vec<HostPort> = addrs.filter(round_trips).collect();
    if addrs.is_empty() {
        return;
    }
    let token = JoinToken::new(*secret, &[*key], addrs);
    assert_eq!(
        JoinToken::parse(&token.text()).as_ref(),
        Ok(&token),
        "a token survives printing and parsing"
    );
    assert!(token.lists_key(key));
    let keys = OwnKeys::of_token(&token).expect("any secret yields a valid key");
    let proofs = session(End::Dialled).prove(&keys);
    let proved = session(End::Accepted).proved(&proofs);
    assert_eq!(
        proved,
        Ok(keys.current().into_iter().collect()),
        "the holder of a token can prove it"
    );
    assert!(session(End::Dialled).proved(&proofs).is_err(), "a reflected proof is rejected");
}
