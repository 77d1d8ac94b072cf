//! TLS for the REST client, configured by the `ctl` section. Servers are verified as with the
//! corresponding libpq parameters.
use std::fmt;
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use rustls::{CertificateError, ClientConfig, ClientConnection, StreamOwned};
use ureq::Error;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, Transport,
    TransportAdapter,
};

use super::pinning::Pins;
use crate::peer::OwnKeys;
use crate::peer::rest_proof::{self, Binding};
use crate::tls::key_pair::Files;
use crate::tls::libpq::{self, SslMode};
use crate::tls::limits;
use surus_pure::config::ClientTls;
use surus_pure::problem::Problem;

/// Timeout for the TLS handshake. The connect timeout is meant to detect dead hosts and is too
/// short for busy ones.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connector that encrypts connections to `https` addresses. It reads its files for each such
/// connection, and never for plain ones.
pub struct Encrypting {
    /// The `ctl` section.
    pub tls: ClientTls,
    /// This node's REST certificate, if any. It is trusted if no CA is configured.
    pub own: Option<PathBuf>,
    /// Fingerprints of the members' self-signed certificates.
    pub pins: Arc<Pins>,
    /// The node keys that the request proves, if any.
    pub keys: Option<OwnKeys>,
}

impl Encrypting {
    /// Returns a TLS configuration that accepts only the certificate with fingerprint `pin`, or any
    /// trusted certificate if `pin` is `None`.
    fn config(&self, pin: Option<String>) -> Result<ClientConfig, Problem> {
        let mut client = pin.map_or_else(|| self.verifying_config(), libpq::client_pinned)?;
        if let Some(certfile) = &self.tls.certfile {
            let keyfile = self.tls.keyfile.as_ref().unwrap_or(certfile);
            let password = self.tls.keyfile_password.as_ref();
            let identity = Files { section: "ctl", certfile, keyfile, password };
            let identity = identity.read(client.crypto_provider())?;
            client.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(identity));
        }
        Ok(client)
    }

    fn verifying_config(&self) -> Result<ClientConfig, Problem> {
        let config = &self.tls;
        let text = |path: &PathBuf| path.to_string_lossy().into_owned();
        let root = match (&config.cacert, config.insecure) {
            (_, true) => None,
            (Some(path), false) => Some(text(path)),
            (None, false) => Some("system".into()),
        };
        let options: Vec<(String, String)> =
            root.into_iter().map(|root| ("sslrootcert".into(), root)).collect();
        let mode = if config.insecure { SslMode::Prefer } else { SslMode::VerifyFull };
        // An unreadable certificate is not trusted. The handshake error then explains what to do.
        let own = self.own.as_ref().filter(|_| config.cacert.is_none());
        let own = own.and_then(|path| libpq::certificates("restapi.certfile", &text(path)).ok());
        libpq::client_trusting(own.unwrap_or_default(), &options, mode)
    }
}

/// Adds a remedy to a handshake error. `is_given` is true if the operator gave the fingerprint.
fn with_remedy(error: io::Error, is_given: bool) -> io::Error {
    use rustls::Error::{InvalidCertificate, InvalidMessage};
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    let limit = cause.and_then(limits::explain);
    io::Error::other(match cause {
        Some(InvalidCertificate(CertificateError::ApplicationVerificationFailure)) if is_given => {
            String::from(
                "the server's certificate does not match the fingerprint after #; compare the \
                 fingerprint with the certificate on the member's host; if it is correct, a \
                 different host is responding at this address",
            )
        }
        Some(InvalidCertificate(CertificateError::ApplicationVerificationFailure)) => String::from(
            "the server's certificate does not match the one that its daemon published to the \
             cluster; try again if that daemon has just started; otherwise a different host is \
             responding at its address",
        ),
        Some(InvalidCertificate(
            CertificateError::Expired | CertificateError::ExpiredContext { .. },
        )) => String::from(
            "the server's certificate has expired according to this host's clock; replace the \
             file in restapi.certfile on that node, which takes effect immediately, or skip \
             certificate verification until then (-k)",
        ),
        Some(InvalidCertificate(_)) => format!(
            "{}; set ctl.cacert to the CA certificates that sign the nodes' certificates, or \
             skip certificate verification (-k)",
            limit.unwrap_or_else(|| error.to_string())
        ),
        Some(InvalidMessage(_)) => format!(
            "the server does not support TLS ({error}), and a password is never sent to a remote \
             host unencrypted; run the command on that host"
        ),
        _ => return limit.map_or(error, io::Error::other),
    })
}

impl fmt::Debug for Encrypting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Encrypting")
    }
}

impl<In: Transport> Connector<In> for Encrypting {
    type Out = Either<In, Encrypted>;

    fn connect(
        &self,
        details: &ConnectionDetails,
        chained: Option<In>,
    ) -> Result<Option<Self::Out>, Error> {
        let Some(transport) = chained else { return Ok(None) };
        if !details.needs_tls() || transport.is_tls() {
            return Ok(Some(Either::A(transport)));
        }
        let io_error = |text: String| Error::Io(io::Error::other(text));
        let address = details.uri.authority().map_or("", |authority| authority.as_str());
        let given = self.pins.given(address);
        let is_given = given.is_some();
        let pin = self.pins.of(address).filter(|_| !is_given && !self.tls.insecure);
        // A member that has published its certificate requests no client certificate.
        let config = pin.map_or_else(|| self.config(given), libpq::client_pinned);
        let config = config.map_err(|problem| io_error(problem.to_string()))?;
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(|error| io_error(error.to_string()))?;
        let mut conn = ClientConnection::new(Arc::new(config), name)
            .map_err(|error| io_error(error.to_string()))?;
        let mut sock = TransportAdapter::new(transport.boxed(), details.current_time.clone());
        sock.set_timeout(NextTimeout { after: HANDSHAKE_TIMEOUT.into(), ..details.timeout });
        conn.complete_io(&mut sock).map_err(|error| with_remedy(error, is_given))?;
        let (input, output) =
            (details.config.input_buffer_size(), details.config.output_buffer_size());
        let buffers = LazyBuffers::new(input, output);
        let proof = self.keys.as_ref().map(|keys| Binding::of(&conn).prove(keys));
        Ok(Some(Either::B(Encrypted { buffers, stream: StreamOwned { conn, sock }, proof })))
    }
}

pub struct Encrypted {
    buffers: LazyBuffers,
    stream: StreamOwned<ClientConnection, TransportAdapter>,
    /// The proof of the node keys, until it is sent. It depends on the handshake, before which ureq
    /// fixes the headers, so it is inserted after the request line. A connection has one request.
    proof: Option<String>,
}

impl fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Encrypted")
    }
}

impl Transport for Encrypted {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.get_mut().set_timeout(timeout);
        let output = &self.buffers.output()[..amount];
        let line_end = output.iter().position(|byte| *byte == b'\n');
        match line_end.and_then(|at| Some((output.split_at(at + 1), self.proof.take()?))) {
            Some(((line, rest), proof)) => {
                let header = format!("{}: {proof}\r\n", rest_proof::HEADER);
                self.stream.write_all(&[line, header.as_bytes(), rest].concat())?;
            }
            None => self.stream.write_all(output)?,
        }
        Ok(())
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.get_mut().set_timeout(timeout);
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.get_mut().get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Configuring a certificate authority does not help with an expired certificate, so it must
    /// not be suggested.
    #[test]
    fn expired_certificate_error_suggests_replacement() {
        let message_for = |why: CertificateError| {
            let error = rustls::Error::InvalidCertificate(why);
            with_remedy(io::Error::new(io::ErrorKind::InvalidData, error), false).to_string()
        };
        assert!(
            message_for(CertificateError::Expired).contains("replace the file in restapi.certfile")
        );
        assert!(message_for(CertificateError::UnknownIssuer).contains("ctl.cacert"));
    }
}
