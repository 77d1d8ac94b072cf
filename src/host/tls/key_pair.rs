//! Loads a certificate and its private key from the `certfile`, `keyfile` and `keyfile_password`
//! settings of a configuration section.
//!
//! Keys encrypted with a scheme older than PBES2 (RFC 8018) are deliberately not supported. The
//! error message contains the command that converts them.
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use pkcs8::{EncryptedPrivateKeyInfoRef, Error, pkcs5};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer, pem::PemObject};
use rustls::sign::CertifiedKey;

use super::libpq::{certificates, certified_key};
use crate::os::input_file::read_tls_file;
use surus_pure::config::Secret;
use surus_pure::problem::{Problem, ResultExt, problem};

const LEGACY_FORMAT: &str = "the key is encrypted in an unsupported legacy format; convert it (openssl pkcs8 -topk8 -v2 \
     aes-256-cbc -in KEY -out NEW)";

/// Locations of a certificate and its private key.
pub struct Files<'a> {
    /// The configuration section, for error messages: `restapi`, `ctl` or `raft.tls`.
    pub section: &'a str,
    /// The certificate, followed by its issuer chain.
    pub certfile: &'a Path,
    /// The private key. This may be the same file as `certfile`.
    pub keyfile: &'a Path,
    /// The password of the key, or `None` if the key is not encrypted.
    pub password: Option<&'a Secret>,
}

impl Files<'_> {
    /// Reads the certificate chain and the private key.
    ///
    /// # Errors
    /// Returns an error that names the unusable file and its configuration key.
    pub fn read(&self, provider: &CryptoProvider) -> Result<CertifiedKey, Problem> {
        let section = self.section;
        // Read the key first. A legacy-format key would break parsing the certificates in its file.
        let key = self.private_key()?;
        let chain = certificates(&format!("{section}.certfile"), &self.certfile.to_string_lossy())?;
        let names = (format!("{section}.certfile"), format!("{section}.keyfile"));
        certified_key(chain, key, provider, names)
    }

    /// Reads the private key.
    ///
    /// # Errors
    /// See [`Files::read`].
    pub(crate) fn private_key(&self) -> Result<PrivateKeyDer<'static>, Problem> {
        let (section, at) = (self.section, self.keyfile.display());
        let name = if self.keyfile == self.certfile { "certfile" } else { "keyfile" };
        let pem = read_tls_file(self.keyfile).context(format_args!("{section}.{name}: {at}"))?;
        let text = String::from_utf8_lossy(&pem);
        let key = match (PrivateKeyDer::from_pem_slice(&pem), encrypted(&text)) {
            (Ok(key), _) => Ok(key),
            (Err(_), Some(key)) => self.decrypted(&key),
            (Err(_), None) if text.contains("Proc-Type: 4,ENCRYPTED") => Err(LEGACY_FORMAT.into()),
            (Err(error), None) => {
                Err(format!("{error}; the file must contain a private key in PEM format"))
            }
        };
        key.map_err(|what| problem!("{section}.{name}: {at}: {what}"))
    }

    /// Decrypts the key, or returns the reason why that failed.
    fn decrypted(&self, key: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
        let Some(password) = self.password else {
            let section = self.section;
            return Err(format!(
                "the key is encrypted; specify its password in {section}.keyfile_password"
            ));
        };
        let key = EncryptedPrivateKeyInfoRef::try_from(key).map_err(|_| LEGACY_FORMAT)?;
        match key.decrypt(password.0.as_bytes()) {
            Ok(key) => Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into()),
            // Decryption with a wrong password may succeed and yield data that is not a key.
            Err(Error::Asn1(_) | Error::EncryptedPrivateKey(pkcs5::Error::DecryptFailed)) => {
                Err(format!("{}.keyfile_password is not the password of this key", self.section))
            }
            Err(_) => Err(LEGACY_FORMAT.into()),
        }
    }
}

/// Returns the first encrypted PKCS #8 key in `pem`.
fn encrypted(pem: &str) -> Option<Vec<u8>> {
    let (_, rest) = pem.split_once("-----BEGIN ENCRYPTED PRIVATE KEY-----")?;
    let (body, _) = rest.split_once("-----END")?;
    let body: String = body.split_whitespace().collect();
    BASE64_STANDARD.decode(body).ok()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn openssl(dir: &Path, arguments: &str) {
        let mut command = Command::new("openssl");
        let output = command.args(arguments.split(' ')).current_dir(dir).output().expect("openssl");
        assert!(output.status.success(), "{arguments}: {output:?}");
    }

    /// Spec: SEC-20.
    #[test]
    fn encrypted_key_requires_correct_password() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir = dir.path();
        let make = "req -new -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -subj /CN=rest";
        openssl(dir, &format!("{make} -passout pass:geheim -out cert -keyout req"));
        let from = "-in req -passin pass:geheim -passout pass:geheim";
        openssl(dir, &format!("pkcs8 -topk8 -v2 aes-256-cbc {from} -out aes"));
        openssl(dir, &format!("pkcs8 -topk8 -v2 des3 -v2prf hmacWithSHA1 {from} -out sha1"));
        openssl(dir, &format!("pkcs8 -topk8 -v1 PBE-SHA1-3DES {from} -out pkcs12"));
        openssl(dir, &format!("pkey -traditional -aes128 {from} -out traditional"));
        let read = |key: &str, password: Option<&str>| {
            let password = password.map(|text| Secret(text.into()));
            let files = Files {
                section: "restapi",
                certfile: &dir.join("cert"),
                keyfile: &dir.join(key),
                password: password.as_ref(),
            };
            files.read(&rustls::crypto::aws_lc_rs::default_provider()).map(drop)
        };
        for key in ["req", "aes", "sha1"] {
            read(key, Some("geheim")).expect(key);
            let wrong = read(key, Some("verraten")).expect_err("a wrong password");
            assert!(wrong.says("restapi.keyfile: ") && wrong.says(key), "{wrong}");
            assert!(
                wrong.says("keyfile_password is not the password") && !wrong.says("verraten"),
                "{wrong}"
            );
            let none = read(key, None).expect_err("no password");
            assert!(none.says("specify its password in restapi.keyfile_password"), "{none}");
        }
        for key in ["pkcs12", "traditional"] {
            let old = read(key, Some("geheim")).expect_err("a legacy format");
            assert!(old.says("openssl pkcs8 -topk8") && !old.says("geheim"), "{old}");
        }
        assert!(read("cert", None).expect_err("no key").says("must contain a private key"));
    }
}
