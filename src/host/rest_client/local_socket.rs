//! Connects to the local daemon through its Unix socket instead of its REST address, if the socket
//! exists and this OS user may use it. The socket needs no password or certificate.
use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, connect, socket_with};
use ureq::Error;
use ureq::unversioned::transport::{ConnectionDetails, Connector, Either, Transport};

use super::stream::Connected;

/// A connector that uses the Unix socket instead of these addresses.
#[derive(Clone, Debug)]
pub struct Local {
    /// The daemon's socket, or `None` if no configuration names its directory.
    pub socket: Option<PathBuf>,
    /// The `host:port` addresses of the same daemon.
    pub addresses: Vec<String>,
}

impl<In: Transport> Connector<In> for Local {
    type Out = Either<In, Connected<UnixStream>>;

    /// Returns `None` if the next connector should try the address.
    fn connect(
        &self,
        details: &ConnectionDetails,
        chained: Option<In>,
    ) -> Result<Option<Self::Out>, Error> {
        if let Some(transport) = chained {
            return Ok(Some(Either::A(transport)));
        }
        let address = details.uri.authority().map_or("", |authority| authority.as_str());
        let is_own = self.addresses.iter().any(|own| own == address);
        let socket = self.socket.as_ref().filter(|_| is_own);
        let Some(stream) = socket.and_then(|path| open(path).ok()) else {
            return Ok(None);
        };
        Ok(Some(Either::B(Connected::new(stream, details).private())))
    }
}

/// Connects without blocking. A frozen daemon leaves clients in its backlog, and a blocking
/// `connect` would wait until the backlog has space.
fn open(path: &Path) -> io::Result<UnixStream> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    connect(&socket, &SocketAddrUnix::new(path)?)?;
    let stream = UnixStream::from(socket);
    stream.set_nonblocking(false)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    /// Spec: SEC-24.
    #[test]
    fn connect_to_frozen_daemon_does_not_block() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("ctl.sock");
        let frozen = UnixListener::bind(&path).expect("bind succeeds");
        rustix::net::listen(&frozen, 0).expect("listen succeeds");
        let held: Vec<_> = std::iter::from_fn(|| open(&path).ok()).take(10).collect();
        assert_eq!(held.len(), 1, "further clients fall back to TCP, which has a timeout");
    }
}
