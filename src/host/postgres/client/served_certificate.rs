//! Reads the certificate that a running server presents. The server keeps it in memory until the
//! next reload, whatever its file contains.
use std::io;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::tls::libpq::{self, SslMode};

/// The message SSLRequest (PostgreSQL manual, "Message Formats").
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

/// Returns the unverified certificate, or `None` if the server offers no TLS. Does not log in.
pub(crate) async fn fetch(host: &str, port: u16) -> io::Result<Option<CertificateDer<'static>>> {
    let mut stream = TcpStream::connect((host, port)).await?;
    stream.write_all(&SSL_REQUEST).await?;
    if stream.read_u8().await? != b'S' {
        return Ok(None);
    }
    let client = libpq::client(&[], SslMode::Prefer, None).map_err(io::Error::other)?;
    let name = ServerName::try_from("localhost").map_err(io::Error::other)?;
    let mut stream = TlsConnector::from(Arc::new(client)).connect(name, stream).await?;
    let served = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();
    // Wait for the server to close the connection, because it would log a reset.
    if stream.shutdown().await.is_ok() {
        stream.read_to_end(&mut Vec::new()).await.ok();
    }
    Ok(served.map(CertificateDer::into_owned))
}
