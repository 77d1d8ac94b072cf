//! Inspects the certificate files on which the connections of Surus and PostgreSQL depend.
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error};
use serde_json::Value;
use tokio::time::timeout;

use crate::node::NodeContext;
use crate::node::provision::preflight::is_serving;
use crate::os::clock;
use crate::os::fs::Files;
use crate::os::input_file::read_tls_file;
use crate::os::procfs::blocking;
use crate::postgres::client::libpq_defaults::with_home_files;
use crate::postgres::client::served_certificate;
use crate::postgres::{Connection, Server};
use crate::tls::libpq::{self, SslMode, crl, expires_at, keyword};
use crate::tls::{expiry, limits};
use surus_pure::config::value::scalar::parse_bool;
use surus_pure::config::{Config, PgUser, Postgresql, VerifyClient};
use surus_pure::doctor::Finding;
use surus_pure::doctor::next_start::{certificates, unchecked};
use surus_pure::postgres::connection_security::sslmode;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::problem::{Problem, ResultExt, problem};

pub(super) const SERVER_CERTIFICATE: &str = "ssl_cert_file";
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

type Chain = Vec<CertificateDer<'static>>;
type Options = Vec<(String, String)>;

/// Returns the configuration keys of an account's certificate, key, CAs and revocation list.
macro_rules! keys_of {
    ($account:literal) => {
        [
            concat!("postgresql.authentication.", $account, ".sslcert"),
            concat!("postgresql.authentication.", $account, ".sslkey"),
            concat!("postgresql.authentication.", $account, ".sslrootcert"),
            concat!("postgresql.authentication.", $account, ".sslcrl"),
        ]
    };
}

/// The result of an inspection.
#[derive(Default)]
pub(super) struct Inspection {
    pub(super) findings: Vec<Finding>,
    /// True if PostgreSQL presents another certificate than the one in its file.
    pub(super) needs_reload: bool,
    /// Like `needs_reload`, but false if the running server does not use TLS yet.
    pub(super) is_renewed: bool,
    /// PostgreSQL's certificate and key; empty if `ssl` is off.
    pub(super) server_files: Vec<PathBuf>,
}

/// Inspects the files, and publishes their expiry times. Waits for the disks without a timeout.
pub(super) async fn inspect(context: &NodeContext) -> Inspection {
    let (config, server, is_serving) =
        (context.config(), context.server().ok(), is_serving(context));
    let read = blocking(move || Inventory::read(&config, server.as_ref(), is_serving)).await;
    let inventory = match read {
        Ok(inventory) => inventory,
        Err(problem) => {
            let findings = vec![unchecked("the certificates", problem)];
            return Inspection { findings, ..Inspection::default() };
        }
    };
    let (mut ends, now_s) = (inventory.expiry_times(), clock::epoch_s() as i64);
    let (findings, server_files) = (inventory.findings, inventory.server_files);
    let mut found = Inspection { findings, server_files, ..Inspection::default() };
    found
        .findings
        .extend(ends.iter().filter_map(|(key, end)| certificates::expiry(key, end - now_s)));
    if let Some(written) = inventory.server_chain.first().filter(|_| is_serving) {
        match served(context).await {
            Ok(served) => {
                found.needs_reload = served.as_ref() != Some(written);
                found.is_renewed = found.needs_reload && served.is_some();
                let entry = ends.iter_mut().find(|(key, _)| *key == SERVER_CERTIFICATE);
                if let Some(((_, end), served)) = entry.zip(served.as_ref().and_then(expires_at)) {
                    *end = served.min(*end);
                }
            }
            Err(problem) => found.findings.push(unchecked("PostgreSQL's certificate", problem)),
        }
    }
    context.rest.handle.files().certificates = ends;
    found
}

async fn served(context: &NodeContext) -> Result<Option<CertificateDer<'static>>, Problem> {
    let Connection { host, port, .. } = context.server()?.connection;
    let fetched = timeout(HANDSHAKE_TIMEOUT, served_certificate::fetch(&host, port)).await;
    fetched.context("the TLS handshake timed out")?.context(format_args!("{host}:{port}"))
}

/// The contents of the files, each with the setting that names it.
#[derive(Default)]
struct Inventory {
    /// Every certificate that this node presents.
    presented: Chain,
    /// PostgreSQL's chain; empty if `ssl` is off.
    server_chain: Chain,
    server_files: Vec<PathBuf>,
    authorities: Vec<(&'static str, Chain)>,
    /// The expiry times of the chains and revocation lists.
    ends: Vec<(&'static str, i64)>,
    findings: Vec<Finding>,
}

impl Inventory {
    /// Reads all files. This call blocks.
    fn read(config: &Config, server: Option<&Server>, is_serving: bool) -> Inventory {
        let mut inventory = Inventory::default();
        if let Some((own, server)) = config.postgresql.as_ref().zip(server) {
            if let Err(problem) = inventory.add_server(own, server) {
                inventory.findings.push(unchecked("PostgreSQL's certificate", problem));
            }
            // A replica build may still create the files.
            inventory.findings.retain(|_| is_serving);
            inventory.add_accounts(own, server);
        }
        inventory.add_daemon(config);
        inventory
    }

    fn expiry_times(&self) -> Vec<(&'static str, i64)> {
        let authorities = self.authorities.iter().filter_map(|(key, authorities)| {
            Some((*key, expiry::of_authorities(authorities, &self.presented)?))
        });
        self.ends.iter().copied().chain(authorities).collect()
    }

    fn add_daemon(&mut self, config: &Config) {
        let (files, ctl) = (Files::of(None), &config.ctl.tls);
        let (rest, raft) = (config.restapi.tls.as_ref(), config.raft.tls.as_ref());
        // The expiry and the errors of these two are reported for the certificates in use.
        for file in rest.map(|tls| &tls.certfile).into_iter().chain(raft.map(|tls| &tls.certfile)) {
            self.presented
                .extend(libpq::certificates("", &file.to_string_lossy()).unwrap_or_default());
        }
        if let Some(file) = &ctl.certfile {
            self.add_chain(files, "ctl.certfile", file);
        }
        let verifying = rest.filter(|tls| tls.verify_client != VerifyClient::None);
        for (key, file) in [
            ("restapi.cafile", verifying.and_then(|tls| tls.cafile.as_ref())),
            ("raft.tls.cafile", raft.and_then(|tls| tls.cafile.as_ref())),
            ("ctl.cacert", ctl.cacert.as_ref().filter(|_| !ctl.insecure)),
        ] {
            file.into_iter().for_each(|file| self.add_authorities(files, key, file));
        }
    }

    /// Adds the files that PostgreSQL's configuration names, if `ssl` is on.
    fn add_server(&mut self, own: &Postgresql, server: &Server) -> Result<(), Problem> {
        let generated = server.conf_text()?.unwrap_or_default();
        let operators = server.operator_settings(own.custom_conf.as_deref())?;
        let is_included = generated.contains(&server.tls_include());
        let supplied = if is_included { server.tls_settings()? } else { String::new() };
        let setting = |name: &str| {
            let last = operators.iter().rfind(|it| it.name == name);
            let surus = setting_in(&generated, name).filter(|_| !last.is_some_and(|it| it.is_auto));
            let value = surus.or_else(|| last.map(|it| it.value.clone()));
            value.or_else(|| setting_in(&supplied, name)).filter(|value| !value.is_empty())
        };
        let is_on = |name| setting(name).and_then(|it| parse_bool(&Value::from(it))) == Some(true);
        if !is_on("ssl") {
            return Ok(());
        }
        let (files, dir) = (server.files(), &server.data_dir);
        let path = |name: &str| setting(name).map(|file| dir.join(file));
        let certificate = path(SERVER_CERTIFICATE).unwrap_or_else(|| dir.join("server.crt"));
        // The certificates of `hosts_file` replace this one.
        if is_on("ssl_sni") && !files.exists(&certificate)? {
            return Ok(());
        }
        // The daemon itself repairs and renews the generated certificate.
        if !certificate.starts_with(server.tls_dir()) {
            let chain = self.add_chain(files, SERVER_CERTIFICATE, &certificate);
            let key = path("ssl_key_file").unwrap_or_else(|| dir.join("server.key"));
            self.check_key(files, "ssl_key_file", &key, &chain);
            (self.server_chain, self.server_files) = (chain, vec![certificate, key]);
        }
        if let Some(file) = path("ssl_ca_file") {
            self.add_authorities(files, "ssl_ca_file", &file);
            let [file, dir] = ["ssl_crl_file", "ssl_crl_dir"]
                .map(|name| path(name).map(|path| path.display().to_string()));
            self.add_lists(files, "ssl_crl_file", file.as_deref(), dir.as_deref());
        }
        Ok(())
    }

    fn add_accounts(&mut self, own: &Postgresql, server: &Server) {
        let options_of = |user: &PgUser| {
            let login = Connection { options: user.options.clone(), ..Connection::default() };
            with_home_files(server.run_as.as_ref(), login).options
        };
        let replication = options_of(&own.replication);
        self.add_account(server.files(), keys_of!("superuser"), &options_of(&own.superuser));
        self.add_account(server.files(), keys_of!("replication"), &replication);
        if let Some(user) = &own.rewind {
            self.add_account(server.files(), keys_of!("rewind"), &options_of(user));
        }
        self.check_followers(&own.connect_address.host, &replication);
    }

    fn add_account(&mut self, files: Files<'_>, keys: [&'static str; 4], options: &Options) {
        let ([certificate, key, roots, list], mode) = (keys, sslmode(options));
        if mode == "disable" {
            return;
        }
        if let Some(file) = keyword(options, "sslcert") {
            let chain = self.add_chain(files, certificate, file.as_ref());
            self.check_key(files, key, keyword(options, "sslkey").unwrap_or(file).as_ref(), &chain);
        }
        // In the other modes, libpq continues without TLS if the verification fails.
        let verifies = mode == "require" || mode.starts_with("verify");
        if let Some(file) = keyword(options, "sslrootcert").filter(|it| verifies && *it != "system")
        {
            self.add_authorities(files, roots, file.as_ref());
            self.add_lists(files, list, keyword(options, "sslcrl"), keyword(options, "sslcrldir"));
        }
    }

    /// Checks that replicas with this node's `options` would accept this server as their primary.
    /// Other rejections may be limits of Surus's TLS library that libpq does not have.
    fn check_followers(&mut self, host: &str, options: &Options) {
        use CertificateError::{NotValidForName, NotValidForNameContext, UnknownIssuer};
        let Ok(mode) = SslMode::parse(sslmode(options)) else { return };
        if let Some(error) = libpq::rejection(&self.server_chain, options, mode, (host, None))
            && let Error::InvalidCertificate(
                NotValidForName | NotValidForNameContext { .. } | UnknownIssuer,
            ) = error
        {
            self.findings.push(certificates::unusable(format!(
                "replicas would reject the certificate in {SERVER_CERTIFICATE} at {host}: {}",
                limits::describe(&error)
            )));
        }
    }

    fn add_chain(&mut self, files: Files<'_>, key: &'static str, path: &Path) -> Chain {
        let chain = self.certificates(files, key, path);
        self.ends.extend(expiry::of_chain(&chain).map(|end| (key, end)));
        self.presented.extend(chain.iter().cloned());
        chain
    }

    fn add_authorities(&mut self, files: Files<'_>, key: &'static str, path: &Path) {
        let authorities = self.certificates(files, key, path);
        self.authorities.push((key, authorities));
    }

    fn add_lists(
        &mut self,
        files: Files<'_>,
        key: &'static str,
        file: Option<&str>,
        dir: Option<&str>,
    ) {
        let read = files.as_postgres_user(|| Ok(crl::lists(file, dir))).context(key);
        let lists = self.usable(read.and_then(|lists| lists));
        self.ends.extend(expiry::of_revocation_lists(&lists).map(|end| (key, end)));
    }

    fn check_key(&mut self, files: Files<'_>, key: &str, path: &Path, chain: &Chain) {
        let (Some(certificate), shown) = (chain.first(), path.display()) else { return };
        let pem = files.at(path, || read_tls_file(path)).context(format_args!("{key}: {shown}"));
        if libpq::is_other_key(certificate, &self.usable(pem)) {
            let problem = problem!("{key}: {shown} is not the key of the certificate");
            self.findings.push(certificates::unusable(problem));
        }
    }

    fn certificates(&mut self, files: Files<'_>, key: &str, path: &Path) -> Chain {
        let read = files.at(path, || Ok(libpq::certificates(key, &path.to_string_lossy())));
        self.usable(read.context(key).and_then(|chain| chain))
    }

    /// Returns the contents of a file. If it could not be read, adds a finding and returns nothing.
    fn usable<T: Default>(&mut self, read: Result<T, Problem>) -> T {
        read.unwrap_or_else(|problem| {
            self.findings.push(certificates::unusable(problem));
            T::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use crate::tls::testing::{P256, Pki};

    #[actix::test]
    async fn files_of_server_and_accounts_are_checked() {
        let (node, pki) = (FakeNode::new(""), Pki::new());
        pki.root("ca", P256);
        pki.issue("good", P256, "good", "ca", "subjectAltName=IP:127.0.0.1");
        pki.issue("misnamed", P256, "misnamed", "ca", "subjectAltName=IP:127.0.0.2");
        let (mut config, server) = ((*node.context.config()).clone(), node.context.server().ok());
        let own = config.postgresql.as_mut().expect("the section");
        let files = [("sslrootcert", "ca"), ("sslcert", "good"), ("sslkey", "good.key")];
        own.replication.options = pki.options(&files);
        own.replication.options.push(("sslmode".into(), "verify-full".into()));
        let conf = own.data_dir.join("postgresql.auto.conf");
        let read = |ssl: &str, certificate: &str, key: &str| {
            let (certificate, key) = (pki.path(certificate), pki.path(key));
            let text =
                format!("ssl = {ssl}\nssl_cert_file = '{certificate}'\nssl_key_file = '{key}'");
            std::fs::write(&conf, text).expect("written");
            let found = Inventory::read(&config, server.as_ref(), true);
            let keys: Vec<_> = found.expiry_times().iter().map(|(key, _)| *key).collect();
            (keys, found.findings.into_iter().map(|it| it.sentence).collect::<String>())
        };
        let [certificate, _, roots, _] = keys_of!("replication");
        let all = vec![SERVER_CERTIFICATE, certificate, roots];
        assert_eq!(read("on", "good", "good.key"), (all, String::new()));
        assert_eq!(read("off", "absent", "absent"), (vec![certificate, roots], String::new()));
        assert!(read("on", "absent", "good.key").1.contains("absent"));
        assert!(read("on", "good", "misnamed.key").1.contains("is not the key"));
        assert!(read("on", "misnamed", "misnamed.key").1.contains("replicas would reject"));
    }
}
