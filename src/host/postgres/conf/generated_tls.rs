//! Keeps the generated certificate, its settings and the other members' certificates in the state
//! directory. All functions that are not `async` block.
//!
//! postgresql.conf travels with every copy of the data, so it only has an `include_if_exists` for
//! the settings. A server on a host without these files starts without TLS.
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;

use crate::postgres::{Server, TOOL_TIMEOUT};
use crate::state_files;
use crate::tls::libpq::check_validity;
use crate::tls::provider::provider;
use crate::tls::self_signed::{self, Pair};
use surus_pure::postgres::default_tls::{KEY_PAIR, Supply};
use surus_pure::postgres::guc::settings::{conf_settings, quoted};
use surus_pure::problem::{Problem, ResultExt};

const YEAR_S: u64 = 365 * 24 * 3600;
const VALIDITY_S: u64 = 10 * YEAR_S;
/// How long before its expiry a certificate is replaced, in seconds.
const RENEWAL_S: u64 = YEAR_S;
const SETTINGS: &str = "surus-tls.conf";
const MEMBERS: &str = "members";

/// Whether each binary supports TLS, by its path and its modification time.
static SUPPORT: Mutex<BTreeMap<(PathBuf, SystemTime), bool>> = Mutex::new(BTreeMap::new());

/// Returns true if `file` has the settings that Surus supplies, on this host or on another.
pub(crate) fn is_tls_settings(file: &str) -> bool {
    file.rsplit('/').next() == Some(SETTINGS)
}

impl Server {
    pub(crate) fn tls_dir(&self) -> PathBuf {
        self.state_dir.join(state_files::TLS)
    }

    pub(crate) fn member_certificates_dir(&self) -> PathBuf {
        self.tls_dir().join(MEMBERS)
    }

    /// Returns the line of postgresql.conf that includes the settings.
    pub(crate) fn tls_include(&self) -> String {
        let path = self.tls_dir().join(SETTINGS);
        format!("include_if_exists {}\n", quoted(&path.display().to_string()))
    }

    /// Returns the text of the settings, or an empty text if there are none.
    pub(crate) fn tls_settings(&self) -> Result<String, Problem> {
        Ok(self.files().read(&self.tls_dir().join(SETTINGS))?.unwrap_or_default())
    }

    pub(crate) fn has_tls_settings(&self, supply: Supply) -> bool {
        self.tls_settings().is_ok_and(|text| text == self.tls_settings_for(supply))
    }

    fn tls_settings_for(&self, supply: Supply) -> String {
        String::from("# Written by Surus and overwritten at the next change.\n")
            + &conf_settings(&supply.parameters(&self.tls_dir()))
    }

    pub(crate) fn write_tls_settings(&self, supply: Supply) -> Result<(), Problem> {
        match self.has_tls_settings(supply) {
            true => Ok(()),
            false => self.write_tls_file(self.tls_dir(), SETTINGS, &self.tls_settings_for(supply)),
        }
    }

    fn write_tls_file(&self, dir: PathBuf, name: &str, text: &str) -> Result<(), Problem> {
        for dir in [&self.tls_dir(), &dir] {
            let made = self.files().make_dir_with(dir, 0o700);
            made.context(format_args!("could not create {}", dir.display()))?;
        }
        self.files().write_private(&dir.join(name), text)
    }

    /// Returns the generated certificate, or `None` if it must be replaced. That applies if either
    /// file is missing or damaged, PostgreSQL would refuse the key, or the expiry is near.
    pub(crate) fn usable_certificate(&self, now_s: u64) -> Option<String> {
        let [certificate, key] = KEY_PAIR.map(|(_, name)| self.tls_dir().join(name));
        let read = |path: &PathBuf| self.files().read(path).ok().flatten();
        let (text, secret) = (read(&certificate)?, read(&key)?);
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        let [own] = <[_; 1]>::try_from(chain.ok()?).ok()?;
        let at = |s: u64| UnixTime::since_unix_epoch(Duration::from_secs(s));
        let is_fresh = [now_s, now_s + RENEWAL_S].map(|s| check_validity(&own, at(s)).is_ok());
        // The other members use the certificate as its own root.
        let (_, parsed) = x509_parser::parse_x509_certificate(&own).ok()?;
        let is_root = parsed.issuer().as_raw() == parsed.subject().as_raw();
        let secret = PrivateKeyDer::from_pem_slice(secret.as_bytes()).ok()?;
        CertifiedKey::from_der(vec![own.clone()], secret, &provider()).ok()?;
        (is_fresh == [true; 2] && is_root && self.files().is_private(&key)).then_some(text)
    }

    /// Returns a new certificate for the names of this server. Nothing is written.
    pub(crate) fn generate_certificate(&self, now_s: u64) -> Result<Pair, Problem> {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let public = self.connection.public_host.as_deref().unwrap_or_default();
        let mut names = Vec::new();
        for name in [public.trim_end_matches('.'), host.as_str(), "localhost", "127.0.0.1", "::1"] {
            if ServerName::try_from(name).is_ok() && !names.iter().any(|it| it == name) {
                names.push(name.to_owned());
            }
        }
        // The validity begins in 1970, so that a member whose clock is behind can replicate.
        let generated = self_signed::generate(names, 0..now_s + VALIDITY_S);
        generated.context("could not generate a certificate")
    }

    /// Replaces the certificate and the key. After a crash between the two, they are not usable.
    pub(crate) fn write_certificate(&self, pair: &Pair) -> Result<(), Problem> {
        let [(_, certificate), (_, key)] = KEY_PAIR;
        self.write_tls_file(self.tls_dir(), key, &pair.key)?;
        self.write_tls_file(self.tls_dir(), certificate, &pair.certificate)
    }

    /// Stores the `published` certificates by their file names. An empty text removes a file.
    /// Returns the texts of all usable files, also of the members that have published nothing.
    pub(crate) fn store_member_certificates(
        &self,
        published: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, Problem> {
        let (files, dir) = (self.files(), self.member_certificates_dir());
        let mut stored = BTreeMap::new();
        for path in files.entries(&dir)? {
            let text = files.read(&path).ok().flatten().unwrap_or_default();
            if CertificateDer::from_pem_slice(text.as_bytes()).is_ok() {
                stored.insert(path.file_name().unwrap_or_default().to_string_lossy().into(), text);
            }
        }
        for (name, text) in published {
            if text.is_empty() && stored.remove(name).is_some() {
                files.remove_durably(&dir.join(name))?;
            } else if !text.is_empty() && stored.get(name) != Some(text) {
                self.write_tls_file(dir.clone(), name, text)?;
                stored.insert(name.clone(), text.clone());
            }
        }
        Ok(stored)
    }

    /// Returns true if the binary was built with TLS.
    pub(crate) async fn supports_tls(&self) -> Result<bool, Problem> {
        let known = || SUPPORT.lock().unwrap_or_else(PoisonError::into_inner);
        let program = self.program("postgres");
        let changed = std::fs::metadata(&program).and_then(|meta| meta.modified()).ok();
        let key = changed.map(|at| (program, at));
        if let Some(supports) = key.as_ref().and_then(|key| known().get(key).copied()) {
            return Ok(supports);
        }
        let query = async |options: &[&str]| {
            let program = self.tool("postgres").args(["-C", "ssl_library", "-D", "/"]);
            let program = program.arg("--config_file=/dev/null");
            program.args(options).timeout(TOOL_TIMEOUT).run_any(&mut |_, _| true).await
        };
        let with_tls = query(&["--ssl=on"]).await?;
        // A failure shows a lack of support only if the same command works without the option.
        if with_tls.code != 0 && (with_tls.code != 1 || query(&[]).await?.code != 0) {
            return Err(with_tls.failure("postgres"));
        }
        let supports = with_tls.code == 0 && !with_tls.stdout.trim().is_empty();
        known().extend(key.map(|key| (key, supports)));
        Ok(supports)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::postgres::testing::with_programs;

    const NOW_S: u64 = 1_800_000_000;

    #[test]
    fn damaged_or_expiring_certificate_is_not_usable() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let [certificate, key] = KEY_PAIR.map(|(_, name)| server.tls_dir().join(name));
        let new = || server.generate_certificate(NOW_S).expect("a certificate");
        let damages: [&dyn Fn() -> std::io::Result<()>; 5] = [
            &|| fs::remove_dir_all(server.tls_dir()),
            &|| fs::remove_file(&key),
            &|| fs::write(&certificate, ""),
            &|| fs::write(&key, new().key),
            &|| fs::set_permissions(&key, fs::Permissions::from_mode(0o644)),
        ];
        for damage in damages {
            let pair = new();
            server.write_certificate(&pair).expect("written");
            for now_s in [1, NOW_S + 8 * YEAR_S] {
                assert_eq!(server.usable_certificate(now_s).as_ref(), Some(&pair.certificate));
            }
            assert_eq!(server.usable_certificate(NOW_S + 9 * YEAR_S + 1), None);
            damage().expect("the files exist");
            assert_eq!(server.usable_certificate(NOW_S), None);
        }
    }

    #[test]
    fn certificate_that_0_11_0_generated_is_usable() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        fs::create_dir_all(&server.state_dir).expect("a directory");
        let mut tar = std::process::Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"])
            .arg(crate::testing::golden("0.11.0/markers/tls.tar.gz"));
        assert!(tar.current_dir(&server.state_dir).status().expect("tar runs").success());
        assert!(server.usable_certificate(NOW_S).is_some());
    }

    #[test]
    fn certificate_of_a_member_is_kept_until_it_publishes_another() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let of = |text: &str| BTreeMap::from([(String::from("a.crt"), text.to_owned())]);
        let store = |published| server.store_member_certificates(&published).expect("stored");
        let text = server.generate_certificate(NOW_S).expect("a certificate").certificate;
        assert_eq!([store(of(&text)), store(BTreeMap::new())], [of(&text), of(&text)]);
        assert!(store(of("")).is_empty() && store(BTreeMap::new()).is_empty());
    }

    #[tokio::test]
    async fn failed_check_is_not_a_lack_of_support() {
        for (script, supports) in [
            ("echo OpenSSL", Some(true)),
            ("case $* in *--ssl=on) exit 1;; esac", Some(false)),
            ("exit 1", None),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let server = with_programs(dir.path(), &[("postgres", script)]);
            assert_eq!(server.supports_tls().await.ok(), supports, "{script}");
        }
    }
}
