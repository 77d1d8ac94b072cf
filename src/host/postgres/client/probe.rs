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
use surus_pure::problem::{Problem, problem};

/// Retry interval while the listen backlog is full.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for name resolution. A hung DNS server does not indicate a problem with PostgreSQL.
const DNS_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits without a timeout until the server responds to a new connection or is not listening.
pub async fn wait_for_response(to: &Connection) {
    probe(to).await;
}

/// Waits until the postmaster has handled an earlier SIGHUP and has passed it to all its children.
/// It does that before it accepts the next connection. An open session proves nothing, because it
/// may read the new files first.
pub(crate) async fn await_reload(to: &Connection, limit: Duration) -> Result<(), Problem> {
    let responded = tokio::time::timeout(limit, probe(to)).await.ok().flatten();
    responded.ok_or_else(|| problem!("{}:{} did not respond after the reload", to.host, to.port))
}

/// Returns `None` if no connection could be made.
async fn probe(to: &Connection) -> Option<()> {
    match socket_path(to).await.ok()? {
        Some(path) => probe_socket(&path).await,
        None => probe_tcp(lookup_host((to.host.as_str(), to.port))).await,
    }
}

async fn probe_socket(path: &Path) -> Option<()> {
    loop {
        match UnixStream::connect(path).await {
            Ok(stream) => return disconnect(stream).await,
            // A hung server accepts no connections, so its listen backlog fills up.
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                tokio::time::sleep(RETRY_INTERVAL).await
            }
            Err(_) => return None,
        }
    }
}

async fn probe_tcp<T: Iterator<Item = SocketAddr>>(
    lookup: impl Future<Output = io::Result<T>>,
) -> Option<()> {
    let found = Vec::from_iter(tokio::time::timeout(DNS_TIMEOUT, lookup).await.ok()?.ok()?);
    disconnect(TcpStream::connect(found.as_slice()).await.ok()?).await
}

/// Closes the connection without sending anything, so that only `log_connections` logs it.
async fn disconnect(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Option<()> {
    stream.shutdown().await.ok();
    stream.read(&mut [0]).await.ok().map(drop)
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
