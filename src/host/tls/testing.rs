//! Generates keys and certificates for tests with the `openssl` program.
use std::process::Command;

use rustls::pki_types::CertificateDer;
use tempfile::TempDir;

use super::libpq::certificates;

pub(crate) const P256: &str = "ec -pkeyopt ec_paramgen_curve:prime256v1";
pub(crate) const P521: &str = "ec -pkeyopt ec_paramgen_curve:secp521r1";

/// A directory in which each certificate `NAME` has its key in `NAME.key`.
pub(crate) struct Pki(TempDir);

impl Pki {
    pub(crate) fn new() -> Pki {
        Pki(tempfile::tempdir().expect("a directory"))
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).expect("written");
    }

    pub(crate) fn openssl(&self, arguments: &str) {
        let mut command = Command::new("openssl");
        let output = command.args(arguments.split_whitespace()).current_dir(&self.0).output();
        let output = output.expect("openssl");
        assert!(output.status.success(), "{arguments}: {output:?}");
    }

    /// Creates a self-signed CA. All have the same subject, so only their keys distinguish them.
    pub(crate) fn root(&self, name: &str, key: &str) {
        let files = format!("-keyout {name}.key -out {name}");
        self.openssl(&format!("req -x509 -newkey {key} -nodes -subj /CN=root {files}"));
    }

    /// Creates a certificate that is valid for 30 days. Without `extensions`, OpenSSL before 3.2
    /// writes version 1. `issuer` may be followed by more options of `openssl x509`.
    pub(crate) fn issue(&self, name: &str, key: &str, cn: &str, issuer: &str, extensions: &str) {
        let files = format!("-keyout {name}.key -out request");
        self.openssl(&format!("req -new -newkey {key} -nodes -subj /CN={cn} {files}"));
        self.write("extensions", extensions);
        let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
        let (issuer, options) = issuer.split_once(' ').unwrap_or((issuer, ""));
        let signer = format!("-CA {issuer} -CAkey {issuer}.key -CAcreateserial {options}");
        self.openssl(&format!("x509 -req -in request {signer} {extensions} -out {name}"));
    }

    pub(crate) fn chain(&self, names: &[&str]) -> Vec<CertificateDer<'static>> {
        let read = |name: &&str| certificates("test", &self.path(name)).expect("a certificate");
        names.iter().flat_map(read).collect()
    }

    /// Returns libpq options whose values are files in this directory.
    pub(crate) fn options(&self, files: &[(&str, &str)]) -> Vec<(String, String)> {
        files.iter().map(|(keyword, file)| ((*keyword).to_owned(), self.path(file))).collect()
    }
}
