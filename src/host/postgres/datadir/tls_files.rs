//! Preserves this server's certificate and key if they are in the data directory. pg_rewind or a
//! base backup would replace them with another server's, which fails host name verification.
//!
//! The files are saved in the state directory and restored at the next start. Either both or
//! neither are restored, because PostgreSQL does not start with a key that does not match its
//! certificate.
//!
//! `ssl_ca_file` and `ssl_crl_file` are deliberately excluded. They apply to the whole cluster, and
//! the copies on a server that was offline are outdated. An old CRL would admit revoked
//! certificates again.
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};

use crate::os::fs::inside;
use crate::os::procfs::blocking;
use crate::postgres::{DataDir, Server};
use crate::state_files;
use crate::tls::libpq::expires_at;
use surus_pure::problem::{Problem, ResultExt};

/// The settings that name the preserved files.
const SETTINGS: [&str; 2] = ["ssl_cert_file", "ssl_key_file"];

/// The contents of each file, keyed by its path relative to the data directory.
type Texts = BTreeMap<String, String>;

impl Server {
    /// Saves the files before they can be replaced with another server's. A failure is only logged.
    pub(crate) async fn save_tls_files(&self) {
        if let Err(problem) = self.try_save_tls_files().await {
            tracing::warn!(%problem, "could not save this server's certificate; it may be lost");
        }
    }

    async fn try_save_tls_files(&self) -> Result<(), Problem> {
        let is_configured = self.files().exists(&self.conf().conf_file())?;
        let mut named = Vec::new();
        for setting in SETTINGS {
            match self.configured(setting).await {
                Ok(file) => named.push(file),
                // No server ever used a certificate in this directory.
                Err(_) if !is_configured => return Ok(()),
                Err(problem) => return Err(problem),
            }
        }
        let server = self.clone();
        blocking(move || server.data().save_files(&named)).await?
    }
}

impl DataDir<'_> {
    fn save_files(&self, named: &[String]) -> Result<(), Problem> {
        let (files, saved) = (self.files(), self.saved_tls_files_path());
        // Keep an earlier call's files, as the directory may now hold part of another server.
        if files.exists(&saved)? {
            if !self.has_run_since(&saved) {
                return Ok(());
            }
            files.remove_durably(&saved)?;
        }
        let mut texts = Texts::new();
        for inside in named.iter().filter_map(|file| inside(self.data_dir, file)) {
            let path = self.data_dir.join(inside);
            let metadata = files.at(&path, || fs::symlink_metadata(&path));
            let text =
                if metadata.is_ok_and(|it| it.is_file()) { files.read(&path)? } else { None };
            // Save both files or neither, because a single file would not match the other server's.
            let Some(text) = text else { return Ok(()) };
            texts.insert(inside.display().to_string(), text);
        }
        if texts.is_empty() {
            return Ok(());
        }
        files.write_state_file(
            &saved,
            &serde_json::to_string(&texts).expect("a string map serializes to JSON"),
        )
    }

    /// Replaces the other server's files with the saved files, unless the certificate has expired
    /// in the meantime. This call blocks.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or written. The next start tries again.
    pub(crate) fn restore_tls_files(&self) -> Result<(), Problem> {
        let (files, saved) = (self.files(), self.saved_tls_files_path());
        let Some(text) = files.read(&saved)? else { return Ok(()) };
        // The PostgreSQL OS user could have written anything to this file.
        let texts: Texts = serde_json::from_str(&text).unwrap_or_default();
        let is_obsolete =
            self.has_run_since(&saved) || texts.values().any(|text| has_expired(text));
        for (named, own) in texts.iter().filter(|_| !is_obsolete) {
            let Some(inside) = inside(self.data_dir, named) else { continue };
            let path = self.data_dir.join(inside);
            if files.read(&path)?.as_ref() == Some(own) {
                continue;
            }
            if let Some(dir) = path.parent() {
                files.make_dir(dir).context(format_args!("could not create {}", dir.display()))?;
            }
            match own.contains("PRIVATE KEY") {
                true => files.write_private(&path, own)?,
                false => files.write_secret(&path, own)?,
            }
            tracing::info!(path = %path.display(), "restored this server's TLS file");
        }
        files.remove_durably(&saved)
    }

    /// Returns true if a server was started here outside of Surus since the file `saved` was
    /// written. The current files are then in use and may be newer. Every start writes
    /// postmaster.opts, which pg_rewind and pg_basebackup do not copy.
    pub(crate) fn has_run_since(&self, saved: &Path) -> bool {
        let written = |path: &Path| self.files().at(path, || fs::metadata(path)?.modified()).ok();
        let started = written(&self.data_dir.join("postmaster.opts"));
        started.zip(written(saved)).is_some_and(|(started, saved)| started > saved)
    }

    fn saved_tls_files_path(&self) -> PathBuf {
        self.state_dir.join(state_files::TLS_FILES)
    }
}

/// Returns true if the certificate has expired. The source's then works for more clients.
fn has_expired(text: &str) -> bool {
    let certificate = CertificateDer::from_pem_slice(text.as_bytes()).ok();
    let now = i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX);
    certificate.as_ref().and_then(expires_at).is_some_and(|end| end < now)
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::time::{Duration, SystemTime};

    use super::*;
    use crate::postgres::provision::basebackup::{Call, Remote};
    use crate::postgres::testing::with_programs;

    /// Returns a server with the certificate `server.crt` and the given key file.
    fn server(dir: &Path, key: &str) -> Server {
        let names = "case $2 in ssl_cert_file) echo server.crt;; ssl_key_file) echo KEY;; esac";
        with_programs(dir, &[("postgres", names.replace("KEY", key).as_str())])
    }

    /// Returns the certificate that a start would use.
    fn found(server: &Server) -> String {
        server.data().restore_tls_files().expect("the files are restored");
        fs::read_to_string(server.data_dir.join("server.crt")).expect("the certificate exists")
    }

    /// Source: hapostgres/pg_auto_failover#773.
    #[tokio::test]
    async fn certificate_in_data_directory_survives_copy() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = server(dir.path(), "../key");
        let path = server.data_dir.join("server.crt");
        let put = |text: &str| fs::write(&path, text).expect("written");
        fs::write(dir.path().join("key"), "a key").expect("written");
        put("its own\n");
        server.save_tls_files().await;
        put("that of half a copy");
        server.save_tls_files().await;
        assert_eq!(found(&server), "its own\n");
        put("renewed");
        assert_eq!(found(&server), "renewed", "the certificate is restored only once");

        let command = format!("cp {} {}", dir.path().join("key").display(), path.display());
        let call = Call { name: "delta", command: &command, arguments: vec![], keep_data: true };
        let result = server.run_method_alone(&call, &Remote::default(), &mut |_| {}).await;
        result.expect("the method replaces the certificate");
        assert_eq!(found(&server), "renewed");
    }

    /// PostgreSQL would not start with one server's certificate and another server's key.
    #[tokio::test]
    async fn certificate_is_not_saved_without_its_key() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = server(dir.path(), "server.key");
        let [cert, key] = ["server.crt", "server.key"].map(|name| server.data_dir.join(name));
        fs::write(&cert, "its own").expect("written");
        // A copy omits the symlink or has a regular file in its place.
        std::os::unix::fs::symlink("../key", &key).expect("a link");
        server.save_tls_files().await;
        fs::write(&cert, "the source's").expect("written");
        assert_eq!(found(&server), "the source's");
    }

    /// Otherwise the next start would use another server's certificate without any explanation.
    #[tokio::test]
    async fn unreadable_configuration_is_reported() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = with_programs(dir.path(), &[("postgres", "echo 'syntax error' >&2; exit 1")]);
        assert_eq!(server.try_save_tls_files().await, Ok(()), "a new node has no configuration");
        fs::write(server.data_dir.join("postgresql.conf"), "ssl_cert_file").expect("written");
        let error = server.try_save_tls_files().await.expect_err("the file names are unknown");
        assert!(error.says("syntax error"), "{error}");
    }

    /// Weeks may pass between saving and restoring, in which the operator may repair the server.
    #[tokio::test]
    async fn outdated_certificate_is_not_restored() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = server(dir.path(), "../key");
        let [path, opts] = ["server.crt", "postmaster.opts"].map(|it| server.data_dir.join(it));
        let openssl = |args: &str| {
            let mut command = Command::new("openssl");
            let made = command.args(args.split(' ')).current_dir(dir.path()).output();
            assert!(made.is_ok_and(|made| made.status.success()), "{args}");
        };
        openssl("req -new -x509 -newkey rsa:2048 -nodes -subj /CN=pg -keyout key -out good");
        openssl("x509 -in good -signkey key -days -1 -out ended");
        for (own, has_run) in [("good", false), ("ended", false), ("good", true)] {
            fs::copy(dir.path().join(own), &path).expect("copied");
            server.save_tls_files().await;
            fs::write(&path, "the source's").expect("written");
            if has_run {
                let started = SystemTime::now() + Duration::from_secs(9);
                let opts = fs::File::create(&opts).expect("written");
                opts.set_modified(started).expect("the modification time is set");
            }
            let stays = found(&server) == "the source's";
            assert_eq!(stays, has_run || own == "ended", "{own} {has_run}");
        }
    }

    /// The daemon may run as root, and the PostgreSQL OS user can write to the file of saved paths.
    #[test]
    fn paths_outside_data_directory_are_rejected() {
        let data = Path::new("/data");
        assert_eq!(inside(data, "/data/tls/key"), Some(Path::new("tls/key")));
        for named in ["", "/etc/passwd", "../key", "a/../../key", "/data"] {
            assert_eq!(inside(data, named), None, "{named}");
        }
    }
}
