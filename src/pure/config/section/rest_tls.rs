//! TLS of the REST interface, and of the commands that ask it: Patroni's keys.
use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::Serialize;

use super::ciphers;
use crate::config::Secret;
use crate::config::parse::reader::Section;

/// The REST interface's side, where the file names a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ServerTls {
    /// Certificate chain in PEM, its own certificate first; read again when it changes.
    pub certfile: PathBuf,
    /// The private key in PEM; it may stand in `certfile`, too.
    pub keyfile: PathBuf,
    /// Opens the key; `None`: it has no password.
    pub keyfile_password: Option<Secret>,
    /// The cipher suites that are spoken, by their numbers in the registry of TLS; `None`: all that Surus has.
    pub ciphers: Option<BTreeSet<u16>>,
    /// Certificates that sign those of clients; a client's own may be among them.
    pub cafile: Option<PathBuf>,
    /// Requests for which a client must show a certificate.
    pub verify_client: VerifyClient,
}

/// The requests that need a client's certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub enum VerifyClient {
    #[default]
    None,
    /// Those that change something.
    Optional,
    /// All.
    Required,
}

/// The side of `surus ctl`, and of a node that asks another one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ClientTls {
    /// Any certificate of a server is accepted.
    pub insecure: bool,
    /// Certificates that sign those of servers; `None`: those that the system trusts.
    pub cacert: Option<PathBuf>,
    /// The own certificate; `None`: none is shown.
    pub certfile: Option<PathBuf>,
    /// Its key; `None`: it stands in `certfile`.
    pub keyfile: Option<PathBuf>,
    /// Opens the key; `None`: it has no password.
    pub keyfile_password: Option<Secret>,
}

/// The fingerprint of a certificate (SHA-256) in the form in which fingerprints are compared: 64 small hexadecimal
/// digits. `openssl x509 -fingerprint -sha256` prints it with colons, behind a name and `=`. `None`: the text is none.
pub fn fingerprint(text: &str) -> Option<String> {
    let digits = text.rsplit('=').next().unwrap_or_default().trim();
    let digits = digits.replace(':', "").to_ascii_lowercase();
    let is_one = digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_one.then_some(digits)
}

/// The keys of `restapi`.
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
            section
                .fault("verify_client", "needs restapi.certfile: without it no client is verified");
        }
        return None;
    };
    if verify_client != VerifyClient::None && cafile.is_none() {
        section.fault(
            "verify_client",
            "needs restapi.cafile: the certificates that sign those of clients",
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

/// `plain`: `reads` keeps changes and passwords off a network that others may listen to.
pub(crate) fn plain_changes(section: &Section, server: Option<&ServerTls>) -> bool {
    let word = section.word("plain", &["all", "reads"]);
    if word.is_some() && server.is_some() {
        section.warn("plain", "has no effect beside restapi.certfile: there is no plain HTTP");
    }
    word.as_deref() != Some("reads")
}

/// The keys of `ctl`; a certificate authority and a certificate that are absent there are those of
/// `restapi`, as in Patroni.
pub(crate) fn client(section: &Section, server: Option<&ServerTls>) -> ClientTls {
    let (certfile, keyfile) = (section.filled_path("certfile"), section.filled_path("keyfile"));
    let shared = server.filter(|tls| tls.cafile.is_some() && certfile.is_none());
    let is_shown = certfile.is_some() || shared.is_some();
    let keys = ["keyfile", "keyfile_password"];
    for key in keys.iter().filter(|key| !is_shown && section.filled_text(key).is_some()) {
        section.warn(key, "has no effect without ctl.certfile");
    }
    let insecure = section.flag("insecure").unwrap_or(false);
    if insecure && section.filled_path("cacert").is_some() {
        let message =
            "has no effect, because ctl.insecure accepts any certificate; remove one of them";
        section.warn("cacert", message);
    }
    // A password belongs to its own key.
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

    /// The key was said to have no effect, and was shown with the certificate of restapi.
    #[test]
    fn a_key_alone_is_for_the_certificate_of_the_interface() {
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
