//! Probes whether the postmaster responds to a new connection. A hung postmaster does not, although
//! existing sessions continue.
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream, lookup_host};

use super::connect::socket_path;
use crate::postgres::Connection;

/// Retry interval while the listen backlog is full.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for name resolution. A hung DNS server does not indicate a problem with PostgreSQL.
const DNS_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits without a timeout until the server responds to a new connection or is not listening.
pub async fn wait_for_response(to: &Connection) {
    match socket_path(to).await {
        Ok(Some(path)) => probe_socket(&path).await,
        Ok(None) => probe_tcp(lookup_host((to.host.as_str(), to.port))).await,
        Err(_) => {}
    }
}

async fn probe_socket(path: &Path) {
    loop {
        match UnixStream::connect(path).await {
            Ok(stream) => return disconnect(stream).await,
            // A hung server accepts no connections, so its listen backlog fills up.
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                tokio::time::sleep(RETRY_INTERVAL).await
            }
            Err(_) => return,
        }
    }
}

async fn probe_tcp<T: Iterator<Item = SocketAddr>>(lookup: impl Future<Output = io::Result<T>>) {
    let Ok(Ok(found)) = tokio::time::timeout(DNS_TIMEOUT, lookup).await else { return };
    let found: Vec<SocketAddr> = found.collect();
    if let Ok(stream) = TcpStream::connect(found.as_slice()).await {
        disconnect(stream).await;
    }
}

/// Closes the connection without sending anything, so that only `log_connections` logs it.
async fn disconnect(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    stream.shutdown().await.ok();
    stream.read_u8().await.ok();
}

#[cfg(test)]
mod tests {
    use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};

    use super::*;
    use crate::postgres::client::error::Refusal;
    use crate::postgres::client::session::Session;
    use crate::postgres::testing::listening;

    const SHORT: Duration = Duration::from_millis(100);

    #[tokio::test]
    async fn probe_waits_until_postmaster_accepts() {
        let (listener, to) = listening().await;
        let mut probe = std::pin::pin!(wait_for_response(&to));
        assert!(tokio::time::timeout(SHORT, probe.as_mut()).await.is_err());
        drop(listener.accept().await.expect("a client"));
        probe.await;
        drop(listener);
        wait_for_response(&to).await;
    }

    /// Otherwise a healthy leader would step down when its own host name cannot be resolved.
    #[tokio::test]
    async fn hung_dns_is_not_reported_as_hung_postmaster() {
        let lookup = std::future::pending::<io::Result<std::vec::IntoIter<SocketAddr>>>();
        tokio::time::timeout(10 * DNS_TIMEOUT, probe_tcp(lookup))
            .await
            .expect("the probe gives up");
    }

    /// Every client that times out remains in the listen backlog.
    #[tokio::test]
    async fn probe_waits_while_listen_backlog_is_full() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(".s.PGSQL.5432");
        let flags = SocketFlags::empty();
        let server = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None);
        let server = server.expect("a socket");
        rustix::net::bind(&server, &SocketAddrUnix::new(&path).expect("short")).expect("bound");
        rustix::net::listen(&server, 1).expect("listens");
        let mut queue = Vec::new();
        while let Ok(client) = UnixStream::connect(&path).await {
            queue.push(client);
        }
        let host = dir.path().display().to_string();
        let to = Connection { host, port: 5432, ..Connection::default() };
        assert!(
            tokio::time::timeout(SHORT, wait_for_response(&to)).await.is_err(),
            "{}",
            queue.len()
        );
        // Otherwise an overloaded primary would be reported as starting, and fail its health checks.
        let refusal = Session::open(&to, "test").await.err();
        assert!(matches!(refusal, Some(Refusal::Failed(_))), "{refusal:?}");
    }
}
