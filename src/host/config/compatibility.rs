//! Checks for settings and certificates that PostgreSQL, libpq and Patroni accept, but that exceed
//! a limit of Surus.
use std::path::{Component, Path};

use rustls::pki_types::UnixTime;

use super::settings::with_scratch_server;
use crate::postgres::replication::scram;
use crate::postgres::{Connection, Server};
use crate::tls::chain::{Peer, Roots};
use crate::tls::key_pair::Files;
use crate::tls::libpq::{self, SslMode, certificates};
use crate::tls::limits;
use crate::tls::provider::provider;
use surus_pure::config::{Config, Dynamic, Postgresql, effective};
use surus_pure::postgres::connection_security::{requires_channel_binding, sslmode};
use surus_pure::postgres::guc::settings::{Parameters, parameter_text};

/// The settings that are checked. Some exist only in newer versions of PostgreSQL.
const SETTINGS: [&str; 8] = [
    "ssl",
    "ssl_cert_file",
    "ssl_ecdh_curve",
    "ssl_groups",
    "ssl_max_protocol_version",
    "scram_iterations",
    "update_process_title",
    "unix_socket_directories",
];

/// Returns a warning with a remedy for each limit that the configured files exceed. Blocks.
pub fn check_compatibility(config: &Config) -> Vec<String> {
    let mut warnings = check_rest(config);
    let Some(own) = &config.postgresql else { return warnings };
    let checked = with_scratch_server(own, async |server: &Server| {
        let settings = settings_of(config, own, server).await;
        let mut warnings = check_parameters(&settings);
        warnings.extend(check_sockets(&settings, &own.data_dir));
        warnings.extend(check_sessions(&server.connection, &settings, &own.data_dir));
        Ok(warnings)
    });
    // `check_settings` reports that PostgreSQL's settings could not be checked.
    warnings.extend(checked.unwrap_or_default());
    warnings
}

/// Returns the values of [`SETTINGS`]. The node's own parameters have priority. The others come
/// from an existing data directory, or else from `bootstrap.dcs`.
async fn settings_of(config: &Config, own: &Postgresql, server: &Server) -> Parameters {
    let dynamic = Dynamic::from_value(config.bootstrap.as_ref().map(|section| &section.dcs));
    let initial = effective(own, &dynamic).parameters;
    let is_initialized = own.data_dir.join("PG_VERSION").exists();
    let mut settings = Parameters::new();
    for name in SETTINGS {
        let value = match is_initialized && !own.settings.parameters.contains_key(name) {
            true => server.configured(name).await.ok(),
            false => None,
        };
        let value = value.or_else(|| parameter_text(name, initial.get(name)?));
        settings.extend(value.map(|value| (name.to_owned(), value)));
    }
    settings
}

/// Returns the value of a Boolean setting, or `None` if it is absent.
fn flag(settings: &Parameters, name: &str) -> Option<bool> {
    let value = settings.get(name)?.to_ascii_lowercase();
    Some(value == "on" || value.starts_with(['t', 'y', '1']))
}

fn check_parameters(settings: &Parameters) -> Vec<String> {
    let mut warnings = Vec::new();
    if flag(settings, "update_process_title") == Some(false) {
        warnings.push(String::from(
            "update_process_title: while it is off, Surus cannot detect a replica or WAL receiver \
             that blocks a shutdown, or a missing WAL segment during recovery; set it to on",
        ));
    }
    let iterations = settings.get("scram_iterations").and_then(|it| it.parse::<u32>().ok());
    let most = scram::ITERATIONS_MAX;
    if iterations.is_some_and(|count| count > most.get()) {
        warnings.push(format!(
            "scram_iterations: Surus cannot log in with a password that was stored with more than \
             {most} iterations; set the passwords of postgresql.authentication in a session with \
             `SET scram_iterations = {most}`"
        ));
    }
    warnings
}

fn check_sockets(settings: &Parameters, data_dir: &Path) -> Option<String> {
    let is_inside = |dir: &&str| {
        let path = data_dir.join(dir);
        let below = path.strip_prefix(data_dir);
        below.is_ok_and(|rest| rest.components().all(|part| part != Component::ParentDir))
    };
    let dirs = settings.get("unix_socket_directories")?.split(',');
    let dirs = dirs.map(|dir| dir.trim().trim_matches('"'));
    let dir = dirs.filter(|dir| !dir.is_empty() && !dir.starts_with('@')).find(is_inside)?;
    Some(format!(
        "unix_socket_directories: `{dir}` puts a socket into the data directory, on which \
         pg_rewind fails in PostgreSQL 15 and later; use a directory such as /var/run/postgresql"
    ))
}

/// Checks the daemon's SQL sessions, which use TLS with this server or with other members.
fn check_sessions(to: &Connection, settings: &Parameters, data_dir: &Path) -> Vec<String> {
    let mode = SslMode::parse(sslmode(&to.options)).unwrap_or(SslMode::Disable);
    if mode == SslMode::Disable || flag(settings, "ssl") != Some(true) {
        return Vec::new();
    }
    let mut warnings = Vec::new();
    let mut check = |name: &str, limit: fn(&str) -> Option<&'static str>| {
        let exceeded = settings.get(name).and_then(|value| limit(value));
        warnings.extend(exceeded.map(|limit| format!("{name}: {limit}")));
    };
    // PostgreSQL 18 renamed the setting, and still accepts the old name.
    let is_renamed = settings.contains_key("ssl_groups");
    check(if is_renamed { "ssl_groups" } else { "ssl_ecdh_curve" }, limits::of_groups);
    check("ssl_max_protocol_version", limits::of_max_protocol);
    if let Err(problem) = libpq::client(&to.options, mode, None) {
        warnings.push(format!("postgresql.authentication.superuser: {problem}"));
    }
    let file = data_dir.join(settings.get("ssl_cert_file").map_or("server.crt", String::as_str));
    // A base backup or a bootstrap method may still create the file.
    let chain = certificates("ssl_cert_file", &file.to_string_lossy()).unwrap_or_default();
    let Some(own) = chain.first() else { return warnings };
    let needs_binding = requires_channel_binding(&to.options);
    let limit = limits::of_server_key(own)
        .or_else(|| limits::of_channel_binding(own).filter(|_| needs_binding));
    let refusal = limit.map(String::from).or_else(|| {
        let hosts = (to.host.as_str(), to.public_host.as_deref());
        libpq::rejection(&chain, &to.options, mode, hosts).map(|error| limits::describe(&error))
    });
    warnings.extend(refusal.map(|reason| {
        format!("ssl_cert_file: Surus cannot connect with TLS using {}: {reason}", file.display())
    }));
    warnings
}

/// Checks the certificates of the REST API and of `surus ctl`.
fn check_rest(config: &Config) -> Vec<String> {
    let (server, client) = (config.restapi.tls.as_ref(), &config.ctl.tls);
    let own = server.map(|tls| Files {
        section: "restapi",
        certfile: &tls.certfile,
        keyfile: &tls.keyfile,
        password: tls.keyfile_password.as_ref(),
    });
    let ctl = client.certfile.as_deref().map(|certfile| Files {
        section: "ctl",
        certfile,
        keyfile: client.keyfile.as_deref().unwrap_or(certfile),
        password: client.keyfile_password.as_ref(),
    });
    let cacert = client.cacert.as_deref().filter(|_| !client.insecure);
    let cafile = server.and_then(|tls| tls.cafile.as_deref());
    let pairs = [(own, Peer::Server, cacert), (ctl, Peer::Client, cafile)].into_iter();
    pairs.filter_map(|(files, peer, roots)| check_pair(&files?, peer, roots)).collect()
}

/// Checks a certificate with its key, and its chain if the other side has a file of `roots`.
fn check_pair(files: &Files<'_>, peer: Peer, roots: Option<&Path>) -> Option<String> {
    let chain = match files.read(&provider()) {
        Ok(pair) => pair.cert,
        Err(problem) => return Some(problem.into()),
    };
    let (path, (own, intermediates)) = (roots?.to_string_lossy(), chain.split_first()?);
    let roots = Roots::new(certificates("", &path).ok()?, &[]).ok()?;
    let error = roots.verify(peer, own, intermediates, UnixTime::now()).err()?;
    let (section, reason) = (files.section, limits::describe(&error));
    Some(format!("{section}.certfile: could not be verified with the CAs in {path}: {reason}"))
}

#[cfg(test)]
mod tests;
