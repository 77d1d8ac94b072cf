//! Opens configured listen addresses in the same way for every listener.
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6, TcpListener, ToSocketAddrs};

use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with, sockopt};

use super::keepalive;
use surus_pure::config::{HostPort, is_loopback};

/// Maximum number of connections waiting to be accepted, as in the Rust standard library.
const BACKLOG: i32 = 128;

/// Listens on `address`. `*` and an empty host mean all IPv4 and IPv6 addresses of this machine, or
/// only IPv4 if the kernel has no IPv6. A host name is bound at each of its addresses. Accepted
/// connections use TCP keepalives.
///
/// # Errors
/// Returns an error if no address can be bound or any address is in use.
pub fn open(address: &HostPort) -> io::Result<Vec<TcpListener>> {
    let listeners = bind(address)?;
    listeners.iter().for_each(keepalive::enable);
    Ok(listeners)
}

fn bind(address: &HostPort) -> io::Result<Vec<TcpListener>> {
    if address.host == "::" {
        return open_dual_stack(address.port).map(|listener| vec![listener]);
    }
    if matches!(address.host.as_str(), "" | "*") {
        return open_dual_stack(address.port)
            .or_else(|error| match error.kind() {
                io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied => Err(error),
                _ => TcpListener::bind(("0.0.0.0", address.port)),
            })
            .map(|listener| vec![listener]);
    }
    let opened = open_all((address.host.as_str(), address.port).to_socket_addrs()?)?;
    if let Some(found) = unexpected_loopback(address, &opened) {
        let host = &address.host;
        tracing::warn!(
            "`{host}` resolves to {found} on this host, which other hosts cannot reach; listen on \
             `*:{}` or correct /etc/hosts",
            address.port
        );
    }
    Ok(opened)
}

/// Opens a dual-stack listener, even if `net.ipv6.bindv6only` makes the host's default IPv6 only.
fn open_dual_stack(port: u16) -> io::Result<TcpListener> {
    let flags = SocketFlags::CLOEXEC;
    let socket = socket_with(AddressFamily::INET6, SocketType::STREAM, flags, None)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    sockopt::set_ipv6_v6only(&socket, false)?;
    rustix::net::bind(&socket, &SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, port, 0, 0))?;
    rustix::net::listen(&socket, BACKLOG)?;
    Ok(TcpListener::from(socket))
}

/// Binds each of the resolved addresses that is local to this host.
fn open_all(found: impl Iterator<Item = SocketAddr>) -> io::Result<Vec<TcpListener>> {
    let (mut opened, mut missing) = (Vec::new(), None);
    for at in found {
        match TcpListener::bind(at) {
            Ok(listener) => opened.push(listener),
            Err(error) if is_absent(&error) => missing = Some(error),
            Err(error) => return Err(error),
        }
    }
    match missing {
        Some(error) if opened.is_empty() => Err(error),
        _ => Ok(opened),
    }
}

/// Returns true if the error means that the address is not local. /etc/hosts lists `::1` even if
/// the kernel was booted without IPv6.
fn is_absent(error: &io::Error) -> bool {
    let has_no_family = error.raw_os_error() == Some(libc::EAFNOSUPPORT);
    has_no_family || error.kind() == io::ErrorKind::AddrNotAvailable
}

/// Like [`open`], for a service with one listener. Prefers an address that other hosts can reach.
pub fn open_one(address: &HostPort) -> io::Result<TcpListener> {
    preferred(open(address)?).ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
}

fn preferred(opened: Vec<TcpListener>) -> Option<TcpListener> {
    opened.into_iter().min_by_key(|listener| loopback(listener).is_some())
}

/// Returns the loopback address of a host name that unexpectedly resolves only to loopback. Debian
/// maps the machine's host name to such an address.
fn unexpected_loopback(address: &HostPort, opened: &[TcpListener]) -> Option<IpAddr> {
    let is_intended = is_loopback(&address.host) || address.host.contains("localhost");
    let found: Option<Vec<IpAddr>> = opened.iter().map(loopback).collect();
    found?.first().copied().filter(|_| !is_intended)
}

fn loopback(listener: &TcpListener) -> Option<IpAddr> {
    listener.local_addr().ok().map(|at| at.ip()).filter(IpAddr::is_loopback)
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    fn is_reachable(listener: &TcpListener, host: &str) -> bool {
        let port = listener.local_addr().expect("the listener is bound").port();
        TcpStream::connect((host, port)).is_ok()
    }

    #[test]
    fn wildcard_listens_on_ipv4_and_ipv6() {
        let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
        for host in ["", "*"] {
            let opened = open(&HostPort { host: host.into(), port: 0 }).expect("a free port");
            assert!(is_reachable(&opened[0], "127.0.0.1"), "{host}");
            assert!(!has_ipv6 || is_reachable(&opened[0], "::1"), "{host}");
        }
        let opened = open(&HostPort { host: "0.0.0.0".into(), port: 0 }).expect("a free port");
        assert!(is_reachable(&opened[0], "127.0.0.1") && !is_reachable(&opened[0], "::1"));
    }

    /// The daemon must start with `listen: localhost:8008` without IPv6 (patroni/patroni#3383).
    #[test]
    fn unsupported_address_family_is_treated_as_absent() {
        let absent = [libc::EAFNOSUPPORT, libc::EADDRNOTAVAIL, libc::EADDRINUSE]
            .map(|code| is_absent(&io::Error::from_raw_os_error(code)));
        assert_eq!(absent, [true, true, false]);
    }

    /// Clients that connect to that address would reach another program.
    #[test]
    fn address_in_use_is_not_skipped() {
        let other = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let taken = other.local_addr().expect("the listener is bound");
        let free = SocketAddr::from(([127, 0, 0, 2], taken.port()));
        let error = open_all([free, taken].into_iter()).expect_err("one address is in use");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }

    /// Debian maps the host name to 127.0.1.1, so every node would wait for its peers forever.
    #[test]
    fn name_resolving_to_loopback_is_reported() {
        let reported = |host: &str| {
            let address = HostPort { host: host.into(), port: 0 };
            let opened = open(&address).expect("a free port");
            unexpected_loopback(&address, &opened).map(|found| found.to_string())
        };
        // The resolver parses this number as 127.0.1.1.
        assert_eq!(reported("2130706689").as_deref(), Some("127.0.1.1"));
        for host in ["127.0.1.1", "localhost", "0.0.0.0", "*"] {
            assert_eq!(reported(host), None, "{host}");
        }
    }

    /// /etc/hosts may list the loopback address first.
    #[test]
    fn non_loopback_address_is_preferred() {
        let opened = ["127.0.0.1:0", "0.0.0.0:0"].map(|at| TcpListener::bind(at).expect("a port"));
        let taken = preferred(opened.into()).expect("there are two");
        assert_eq!(loopback(&taken), None);
    }

    #[test]
    fn accepted_connection_inherits_keepalives() {
        let listener = open_one(&HostPort { host: "127.0.0.1".into(), port: 0 }).expect("a port");
        let _client = TcpStream::connect(listener.local_addr().expect("bound")).expect("connected");
        keepalive::assert_enabled(&listener.accept().expect("a client").0);
    }

    /// This test needs root.
    mod slow {
        use super::*;
        use crate::testing::prerequisite::has;

        /// Otherwise IPv4 clients would be refused.
        #[test]
        fn dual_stack_ignores_bindv6only() {
            // SAFETY: a plain system call that moves this test's thread to a new network namespace.
            let is_isolated = unsafe { libc::unshare(libc::CLONE_NEWNET) } == 0;
            let setting = "/proc/sys/net/ipv6/bindv6only";
            let is_set = is_isolated && std::fs::write(setting, "1").is_ok();
            if !has("namespaces", is_set, "could not create a network namespace") {
                return;
            }
            for host in ["*", "::"] {
                let opened = open(&HostPort { host: host.into(), port: 0 }).expect("a free port");
                assert_eq!(sockopt::ipv6_v6only(&opened[0]).ok(), Some(false), "{host}");
            }
        }
    }
}
