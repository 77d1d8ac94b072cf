//! Asks the kernel which OS user owns the other end of a TCP connection within this host.
//!
//! The query is the exact lookup of sock_diag(7), whose cost does not depend on the number of
//! sockets. It needs no privileges, and sees only the daemon's network namespace.
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};
use tokio::net::TcpStream;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const TCP_ESTABLISHED: u8 = 1;
/// The size of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
/// Offsets in a response, which is an `nlmsghdr` followed by an `inet_diag_msg` or an error number.
const TYPE_AT: usize = 4;
const ERROR_AT: usize = 16;
const STATE_AT: usize = 17;
const UID_AT: usize = 80;
const INODE_AT: usize = 84;

/// Returns the UID that owns the peer's socket.
///
/// # Errors
/// Returns an error if this host has no such socket, if it is not established, or if no process
/// holds it.
pub(crate) fn of_peer(stream: &TcpStream) -> io::Result<u32> {
    let uid = lookup(stream.peer_addr()?, stream.local_addr()?)?;
    // After a reset, the same addresses may belong to a new connection of another user. This call
    // then fails.
    stream.peer_addr().map(|_| uid)
}

/// Returns the owner of the socket that is bound to `source` and connected to `destination`.
fn lookup(source: SocketAddr, destination: SocketAddr) -> io::Result<u32> {
    let (family, protocol) = (AddressFamily::NETLINK, Some(netlink::SOCK_DIAG));
    let socket = socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, protocol)?;
    // The kernel has responded when this call returns.
    send(&socket, &request(source, destination), SendFlags::empty())?;
    let mut response = [0; 1024];
    let (length, _) = recv(&socket, &mut response[..], RecvFlags::DONTWAIT)?;
    parse(&response[..length])
}

fn request(source: SocketAddr, destination: SocketAddr) -> Vec<u8> {
    // The kernel lists an IPv6 socket with mapped addresses among the IPv4 sockets.
    let address = |at: SocketAddr| match at.ip().to_canonical() {
        IpAddr::V4(ip) => (libc::AF_INET as u8, [&ip.octets()[..], &[0; 12]].concat()),
        IpAddr::V6(ip) => (libc::AF_INET6 as u8, ip.octets().to_vec()),
    };
    let ((family, from), (_, to)) = (address(source), address(destination));
    let interface = match source {
        SocketAddr::V4(_) => 0,
        SocketAddr::V6(at) => at.scope_id(),
    };
    let (sequence_and_port, all_states, no_cookie) = ([0_u8; 8], [0xff_u8; 4], [0xff_u8; 8]);
    let fields: [&[u8]; 12] = [
        &REQUEST_BYTES.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &(libc::NLM_F_REQUEST as u16).to_ne_bytes(),
        &sequence_and_port,
        &[family, libc::IPPROTO_TCP as u8, 0, 0],
        &all_states,
        &source.port().to_be_bytes(),
        &destination.port().to_be_bytes(),
        &from,
        &to,
        &interface.to_ne_bytes(),
        &no_cookie,
    ];
    fields.concat()
}

fn parse(response: &[u8]) -> io::Result<u32> {
    let word = |at: usize| {
        let bytes = response.get(at..).and_then(|rest| rest.first_chunk::<4>());
        bytes.copied().ok_or_else(|| io::Error::other("the kernel's response is incomplete"))
    };
    if word(TYPE_AT)?[..2] != SOCK_DIAG_BY_FAMILY.to_ne_bytes() {
        return Err(io::Error::from_raw_os_error(i32::from_ne_bytes(word(ERROR_AT)?).abs()));
    }
    // Without a matching connection, the kernel reports a listener on that port. It may report
    // UID 0 for a socket that is closed or not yet accepted, which has no inode.
    if word(STATE_AT)?[0] != TCP_ESTABLISHED || word(INODE_AT)? == [0; 4] {
        return Err(io::Error::other("the peer's socket is not established"));
    }
    Ok(u32::from_ne_bytes(word(UID_AT)?))
}

/// Returns true if the address is local. For a local destination, the kernel selects the same
/// address as the source, and this check sends no packet. Binding to the address would prove
/// nothing, because `net.ipv4.ip_nonlocal_bind` allows binding to remote addresses.
pub(crate) fn is_local_address(at: &SocketAddr) -> bool {
    let any: IpAddr = match at {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let sender = || {
        let socket = UdpSocket::bind((any, 0))?;
        socket.connect(at).and_then(|()| socket.local_addr())
    };
    at.ip().to_canonical().is_loopback() || sender().is_ok_and(|sender| sender.ip() == at.ip())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::fchown;

    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::testing::prerequisite::has_root;

    /// Returns the client's and the server's end of a connection, or `None` without that family.
    async fn connect(listen: &str, host: &str) -> Option<(TcpStream, TcpStream)> {
        let listener = TcpListener::bind((listen, 0)).await.ok()?;
        let port = listener.local_addr().expect("the listener is bound").port();
        let client = TcpStream::connect((host, port)).await.ok()?;
        Some((client, listener.accept().await.expect("accept succeeds").0))
    }

    /// Spec: SEC-23.
    #[tokio::test]
    async fn owner_is_found_in_every_address_family() {
        if !has_root() {
            return;
        }
        for (listen, host) in [
            ("127.0.0.1", "127.0.0.1"),
            ("127.0.0.2", "127.0.0.2"),
            ("127.0.0.1", "::ffff:127.0.0.1"),
            ("::", "127.0.0.1"),
            ("::", "::ffff:127.0.0.1"),
            ("::1", "::1"),
        ] {
            let Some((client, server)) = connect(listen, host).await else {
                assert!(listen.contains(':') || host.contains(':'), "only IPv6 may be disabled");
                continue;
            };
            fchown(&client, Some(65_534), None).expect("root may change the owner");
            let owners = [&server, &client].map(|end| of_peer(end).ok());
            assert_eq!(owners, [Some(65_534), Some(0)], "{listen}, {host}");
        }
    }

    /// Spec: SEC-23.
    #[tokio::test]
    async fn closed_socket_has_no_owner() {
        let (mut client, server) = connect("127.0.0.1", "127.0.0.1").await.expect("a connection");
        assert_eq!(of_peer(&server).ok(), Some(rustix::process::geteuid().as_raw()));
        client.shutdown().await.expect("the socket is open");
        assert!(of_peer(&server).is_err());
        drop(client);
        assert!(of_peer(&server).is_err());
    }

    #[tokio::test]
    async fn listener_and_unaccepted_socket_have_no_owner() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let at = listener.local_addr().expect("the listener is bound");
        assert!(lookup(at, (Ipv4Addr::LOCALHOST, 1).into()).is_err());
        let client = TcpStream::connect(at).await.expect("connect succeeds");
        assert!(of_peer(&client).is_err());
    }
}
