//! Parses Patroni's TLS settings for the REST API and its clients.
use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::Serialize;

use super::ciphers;
use crate::config::Secret;
use crate::config::parse::reader::Section;

/// The server-side TLS settings, present if a certificate is configured.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ServerTls {
    /// PEM certificate chain, starting with the server's own. Reloaded when the file changes.
    pub certfile: PathBuf,
    /// The private key in PEM format. It may also be contained in `certfile`.
    pub keyfile: PathBuf,
    /// Password of the private key, if it is encrypted.
    pub keyfile_password: Option<Secret>,
    /// IANA numbers of the enabled cipher suites. `None` enables all supported suites.
    pub ciphers: Option<BTreeSet<u16>>,
    /// CA certificates for verifying clients. A client's certificate may also be listed directly.
    pub cafile: Option<PathBuf>,
    /// The requests for which a client must present a certificate.
    pub verify_client: VerifyClient,
}

/// The requests that require a client certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub enum VerifyClient {
    #[default]
    None,
    /// Requests that change something.
    Optional,
    /// All requests.
    Required,
}

/// The client-side TLS settings, used by `surus ctl` and by a node that queries another node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ClientTls {
    /// Whether to accept any server certificate.
    pub insecure: bool,
    /// CA certificates for verifying servers. `None` uses the system trust store.
    pub cacert: Option<PathBuf>,
    /// The client certificate, if any.
    pub certfile: Option<PathBuf>,
    /// The private key of the client certificate. If `None`, it is read from `certfile`.
    pub keyfile: Option<PathBuf>,
    /// Password of the private key, if it is encrypted.
    pub keyfile_password: Option<Secret>,
}

/// Normalizes a SHA-256 certificate fingerprint to 64 lowercase hexadecimal digits. Accepts the
/// output of `openssl x509 -fingerprint -sha256`, which has colons and a `name=` prefix. Returns
/// `None` if the text is not a fingerprint.
pub fn fingerprint(text: &str) -> Option<String> {
    let digits = text.rsplit('=').next().unwrap_or_default().trim();
    let digits = digits.replace(':', "").to_ascii_lowercase();
    let is_one = digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_one.then_some(digits)
}

/// Parses the TLS keys of `restapi`.
pub(crate) fn server(section: &Section) -> Option<ServerTls> {
    let word = section.word("verify_client", &["none", "optional", "required"]);
    let verify_client = match word.as_deref() {
        Some("optional") => VerifyClient::Optional,
        Some("required") => VerifyClient::Required,
        _ => VerifyClient::None,
    };
    let (keyfile, cafile) = (section.filled_path("keyfile"), section.filled_path("cafile"));
    let Some(certfile) = section.filled_path("certfile") else {
        let keys = ["keyfile", "keyfile_password", "cafile", "ciphers"];
        for key in keys.iter().filter(|key| section.filled_text(key).is_some()) {
            section.warn(key, "has no effect without restapi.certfile");
        }
        if verify_client != VerifyClient::None {
            section.fault(
                "verify_client",
                "needs restapi.certfile; without it no client can be verified",
            );
        }
        return None;
    };
    if verify_client != VerifyClient::None && cafile.is_none() {
        section.fault(
            "verify_client",
            "needs restapi.cafile, which contains the CA certificates for verifying clients",
        );
    }
    Some(ServerTls {
        keyfile: keyfile.unwrap_or_else(|| certfile.clone()),
        certfile,
        keyfile_password: section.secret("keyfile_password"),
        ciphers: ciphers::read(section),
        cafile,
        verify_client,
    })
}

/// Parses `plain`. The default, `reads`, keeps changes and passwords off unencrypted connections.
pub(crate) fn plain_changes(section: &Section, server: Option<&ServerTls>) -> bool {
    let word = section.word("plain", &["all", "reads"]);
    if word.is_some() && server.is_some() {
        section.warn(
            "plain",
            "has no effect when restapi.certfile is set, because plain HTTP is then disabled",
        );
    }
    word.as_deref() == Some("all")
}

/// Parses the TLS keys of `ctl`. As in Patroni, the CA and certificate default to `restapi`'s.
pub(crate) fn client(section: &Section, server: Option<&ServerTls>) -> ClientTls {
    let (certfile, keyfile) = (section.filled_path("certfile"), section.filled_path("keyfile"));
    let shared = server.filter(|tls| tls.cafile.is_some() && certfile.is_none());
    let has_certificate = certfile.is_some() || shared.is_some();
    let keys = ["keyfile", "keyfile_password"];
    for key in keys.iter().filter(|key| !has_certificate && section.filled_text(key).is_some()) {
        section.warn(key, "has no effect without ctl.certfile");
    }
    let insecure = section.flag("insecure").unwrap_or(false);
    if insecure && section.filled_path("cacert").is_some() {
        let message =
            "has no effect, because ctl.insecure accepts any certificate; remove one of them";
        section.warn("cacert", message);
    }
    // A password is inherited only together with its key.
    let shared_key = shared.filter(|_| keyfile.is_none());
    ClientTls {
        insecure,
        cacert: section.filled_path("cacert").or_else(|| server.and_then(|tls| tls.cafile.clone())),
        keyfile: keyfile.or_else(|| shared_key.map(|tls| tls.keyfile.clone())),
        keyfile_password: section
            .secret("keyfile_password")
            .or_else(|| shared_key.and_then(|tls| tls.keyfile_password.clone())),
        certfile: certfile.or_else(|| shared.map(|tls| tls.certfile.clone())),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::config::parse::diagnostics::Report;
    use crate::config::parse::tree::Node;

    /// A key without a certificate is used with the certificate of `restapi`, so it must not be
    /// reported as having no effect.
    #[test]
    fn ctl_keyfile_without_certfile_uses_restapi_certificate() {
        let read = |server: Option<&ServerTls>| {
            let report = Report::default();
            let value = json!({"keyfile": "/own.key", "keyfile_password": "mine"});
            let node = Node::from_value(&value, &Arc::from("f"));
            let tls = client(&Section::top(&node, &report), server);
            (tls, report.finish().1.len())
        };
        let secret = |text: &str| Some(Secret(text.to_owned()));
        let server = ServerTls {
            certfile: "/rest.crt".into(),
            keyfile: "/rest.key".into(),
            keyfile_password: secret("theirs"),
            cafile: Some("/ca.crt".into()),
            ..ServerTls::default()
        };
        let (tls, warnings) = read(Some(&server));
        assert_eq!(
            (tls.certfile, tls.keyfile),
            (Some("/rest.crt".into()), Some("/own.key".into()))
        );
        assert_eq!((tls.keyfile_password, warnings), (secret("mine"), 0));
        let (alone, warnings) = read(None);
        assert_eq!((alone.certfile, warnings), (None, 2));
    }
}
