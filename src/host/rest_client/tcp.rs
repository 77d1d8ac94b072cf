//! TCP connections with keepalives for the REST client.
//!
//! The reply to a switchover or a restart may take minutes, so the request's timeout cannot detect
//! a host that has lost power. The TCP connector of ureq does not expose its socket's options.
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ureq::Error;
use ureq::unversioned::transport::{ConnectionDetails, Connector, Either, Transport};

use super::stream::Connected;
use crate::os::keepalive;
use surus_pure::keepalive::CONNECT_TIMEOUT;

/// Connects by TCP unless an earlier connector has already connected.
#[derive(Debug)]
pub struct Tcp;

impl<In: Transport> Connector<In> for Tcp {
    type Out = Either<In, Connected<TcpStream>>;

    fn connect(
        &self,
        details: &ConnectionDetails,
        chained: Option<In>,
    ) -> Result<Option<Self::Out>, Error> {
        if let Some(transport) = chained {
            return Ok(Some(Either::A(transport)));
        }
        let limit = details.timeout.not_zero().map_or(CONNECT_TIMEOUT, |limit| *limit);
        let stream = match open(&details.addrs, limit.min(CONNECT_TIMEOUT)) {
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                return Err(Error::Timeout(details.timeout.reason));
            }
            opened => opened?,
        };
        Ok(Some(Either::B(Connected::new(stream, details))))
    }
}

/// Connects to the first address that accepts. Each address gets an equal share of `limit`.
fn open(addresses: &[SocketAddr], limit: Duration) -> io::Result<TcpStream> {
    let share = limit / u32::try_from(addresses.len().max(1)).unwrap_or(u32::MAX);
    let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses {
        match TcpStream::connect_timeout(address, share.max(Duration::from_millis(1))) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                keepalive::enable(&stream);
                return Ok(stream);
            }
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn open_after_refused_address_connects_with_keepalives() {
        let bound = tokio::net::TcpSocket::new_v4().expect("a socket");
        bound.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let addresses = [bound.local_addr(), listener.local_addr()].map(|at| at.expect("bound"));
        let stream = open(&addresses, CONNECT_TIMEOUT).expect("the second address accepts");
        assert_eq!(stream.peer_addr().ok(), Some(addresses[1]));
        keepalive::assert_enabled(&stream);
    }
}
