//! Parses `raft.tls`, which configures certificates from a private CA for peer connections, in
//! addition to node keys (SEC-18).
use std::path::PathBuf;

use serde::Serialize;

use crate::config::Secret;
use crate::config::parse::reader::Section;

/// The certificate that this node presents to its peers, and the CAs that must have signed theirs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RaftTls {
    /// Certificate chain in PEM format, starting with the node's certificate.
    pub certfile: PathBuf,
    /// The private key in PEM format. It may also be contained in `certfile`.
    pub keyfile: PathBuf,
    /// Password of the private key, if it is encrypted.
    pub keyfile_password: Option<Secret>,
    /// CA certificates. If `None`, peers need no certificate.
    pub cafile: Option<PathBuf>,
}

/// Parses the section. A section whose values are all empty is treated as absent.
pub(crate) fn read(section: &Section) -> Option<RaftTls> {
    let [certfile, keyfile, cafile] =
        ["certfile", "keyfile", "cafile"].map(|key| section.filled_path(key));
    if certfile.is_none() && (keyfile.is_some() || cafile.is_some()) {
        let message = "is missing; specify the certificate that this node presents to its peers";
        section.fault("certfile", message);
    }
    if certfile.is_none() && section.filled_text("keyfile_password").is_some() {
        section.warn("keyfile_password", "has no effect without raft.tls.certfile");
    }
    let certfile = certfile?;
    Some(RaftTls {
        keyfile: keyfile.unwrap_or_else(|| certfile.clone()),
        certfile,
        keyfile_password: section.secret("keyfile_password"),
        cafile,
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::config::{Config, load};

    fn read(tls: &str) -> Result<Config, String> {
        let text = format!(
            "scope: s\nname: n\nrestapi: {{listen: '127.0.0.1:8008'}}\nraft:\n  data_dir: /r\n  \
             self_addr: 127.0.0.1:2380\n  tls: {{{tls}}}\n"
        );
        load(Path::new("f"), &text, &Default::default()).map_err(|faults| format!("{faults:?}"))
    }

    /// Spec: SEC-18.
    #[test]
    fn cafile_requires_certfile() {
        let tls = |text| read(text).expect("the file is valid").raft.tls;
        let complete = tls("certfile: /c, cafile: /a").expect("TLS is configured");
        assert_eq!((complete.keyfile, complete.cafile), ("/c".into(), Some("/a".into())));
        assert_eq!(tls("certfile: '', keyfile: ''"), None, "a template left the values empty");
        let error = read("cafile: /a").expect_err("no peer would admit the node");
        assert!(error.contains("raft.tls.certfile") && error.contains("Some(7)"), "{error}");
    }

    #[test]
    fn security_key_without_effect_causes_warning() {
        let text = "scope: s\nname: n\nrestapi: {listen: 'h:1'}\nctl: {insecure: true, cacert: /a}\n\
            raft: {data_dir: /r, self_addr: 'h:2', password_previous: p, tls: {keyfile_password: p}}\n";
        let parts = [("f".into(), text.into())];
        let reading = crate::config::read_parts(Path::new("f"), &parts, &Default::default());
        for key in ["ctl.cacert", "raft.password_previous", "raft.tls.keyfile_password"] {
            let expected = format!("{key}: has no effect");
            let warns = reading.warnings.iter().any(|it| it.to_string().contains(&expected));
            assert!(warns, "{key}: {:?}", reading.warnings);
        }
    }

    /// Spec: SEC-18.
    #[test]
    fn certificate_uri_includes_cluster_scope() {
        let mut config = read("").expect("the file is valid");
        assert_eq!(config.uri_prefix(), "surus:s/");
        config.namespace = "/other/".into();
        assert_eq!(config.uri_prefix(), "surus:other/s/");
    }
}
