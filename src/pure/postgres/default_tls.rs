//! The rules for the TLS that Surus enables by default: what conflicts with it, which settings
//! Surus supplies to a server, and how a member verifies another member's server.
//!
//! The cluster's one-time decision is in `cluster/encryption/decision.rs`.
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::connection_security::{Options, requires_channel_binding, sslmode, value};
use super::conninfo::{conninfo, parse_conninfo};
use super::guc::inherited::Setting;
use super::guc::settings::{Parameters, parameter_text};
use super::hba::{INCLUDES, fields};
use super::slot::slot_name;
use super::state::Role;
use crate::config::value::scalar::parse_bool;
use crate::config::{PgUser, PostgresSettings};

const SSL: &str = "ssl";
/// The parameters that name the server's certificate and key, each with PostgreSQL's default.
pub const KEY_PAIR: [(&str, &str); 2] =
    [("ssl_cert_file", "server.crt"), ("ssl_key_file", "server.key")];
/// The other parameters that name a file without which a server with `ssl` does not start.
const OTHER_FILES: [&str; 2] = ["ssl_ca_file", "ssl_crl_file"];
/// The parameters with which the generated certificate works, whatever their values are.
const COMPATIBLE: [&str; 2] = ["ssl_min_protocol_version", "ssl_prefer_server_ciphers"];
/// The libpq keywords with which the operator decides how a server is verified.
const VERIFICATION: [&str; 4] = ["sslmode", "sslrootcert", "sslcrl", "sslcrldir"];
/// The name of a file that never exists. It keeps libpq from using one of its default files.
const NO_FILE: &str = "none";

/// Returns a member's settings in each of its possible roles.
pub fn in_every_role(settings: &PostgresSettings) -> [PostgresSettings; 3] {
    [Role::Primary, Role::Replica, Role::StandbyLeader].map(|role| settings.clone().in_role(role))
}

/// The settings that Surus supplies to one server of a cluster that encrypts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supply {
    /// `ssl = on` and the generated certificate. The other members verify only such a server.
    Everything,
    /// The operator has no certificate, and has set `ssl` to on in only some places or roles.
    Certificate,
    /// The operator has named a certificate, and relies on the default of `ssl`.
    Switch,
    Nothing,
}

impl Supply {
    pub fn has_certificate(self) -> bool {
        matches!(self, Supply::Everything | Supply::Certificate)
    }

    /// Returns the parameters for a generated certificate and key in `dir`.
    pub fn parameters(self, dir: &Path) -> Parameters {
        let mut parameters = Parameters::new();
        if matches!(self, Supply::Everything | Supply::Switch) {
            parameters.insert(SSL.into(), "on".into());
        }
        for (name, file) in KEY_PAIR.into_iter().filter(|_| self.has_certificate()) {
            parameters.insert(name.into(), dir.join(file).display().to_string());
        }
        parameters
    }
}

/// The TLS parameters that the operator has set for one member, in any place and for any role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OperatorTls {
    values: BTreeMap<String, String>,
    /// Whether any of the values of `ssl` is on.
    enables: bool,
    /// Whether any of them is off.
    disables: bool,
}

impl OperatorTls {
    /// `files` are the lines of the operator's files, lowest precedence first.
    pub fn of(roles: &[PostgresSettings], files: &[Setting]) -> OperatorTls {
        let lines = |is_auto: bool| {
            let lines = files.iter().filter(move |it| it.is_auto == is_auto);
            lines.map(|it| (it.name.clone(), it.value.clone()))
        };
        let given = roles.iter().flat_map(|it| &it.parameters);
        let given =
            given.filter_map(|(name, it)| Some((name.to_lowercase(), parameter_text(name, it)?)));
        let mut found = OperatorTls::default();
        for (name, text) in lines(false).chain(given).chain(lines(true)) {
            if name == SSL {
                let value = parse_bool(&Value::from(text.as_str()));
                found.enables |= value != Some(false);
                found.disables |= value != Some(true);
            }
            if name == SSL || name.starts_with("ssl_") && !text.is_empty() {
                found.values.insert(name, text);
            }
        }
        found
    }

    /// Returns a parameter because of which the cluster must leave TLS as it is. A value that has
    /// no effect without `ssl` could keep a server with `ssl` from starting.
    pub fn conflict(&self) -> Option<&str> {
        self.values.keys().map(String::as_str).find(|name| !COMPATIBLE.contains(name))
    }

    /// Returns what Surus supplies. `exists` is called with paths as the parameters spell them.
    ///
    /// # Errors
    /// Returns the name of a parameter whose file is missing. Surus must then supply nothing,
    /// because the server would not start with `ssl`.
    pub fn supply(&self, exists: impl Fn(&str) -> bool) -> Result<Supply, &'static str> {
        let named = |name: &str| self.values.get(name).map(String::as_str);
        let names_pair = KEY_PAIR.iter().any(|(name, _)| named(name).is_some());
        let mut pair = KEY_PAIR.into_iter().map(|(name, file)| (name, named(name).unwrap_or(file)));
        if named(SSL).is_some() {
            let needs_pair = self.enables && !names_pair && !pair.all(|(_, file)| exists(file));
            return Ok(match needs_pair {
                false => Supply::Nothing,
                true if self.disables => Supply::Certificate,
                true => Supply::Everything,
            });
        }
        let others = OTHER_FILES.into_iter().filter_map(|name| Some((name, named(name)?)));
        match pair.filter(|_| names_pair).chain(others).find(|(_, file)| !exists(file)) {
            Some((name, _)) => Err(name),
            None if names_pair => Ok(Supply::Switch),
            None => Ok(Supply::Everything),
        }
    }
}

/// Returns true if a postmaster's arguments, as in postmaster.opts, set a parameter of TLS.
pub fn has_tls_argument(arguments: &str) -> bool {
    arguments.split('"').skip(1).any(|argument| {
        let setting = ["--", "-c"].iter().find_map(|it| argument.strip_prefix(it));
        let setting = setting.unwrap_or(argument).to_lowercase();
        argument == "-l" || setting.starts_with(SSL) && setting.contains('=')
    })
}

/// Returns true if a rule of pg_hba.conf matches other connections once the server has TLS.
pub fn has_tls_rule(rules: &str) -> bool {
    let is_tls = |kind: &String| kind == "hostssl" || kind == "hostnossl";
    rules.lines().any(|line| fields(line).first().is_some_and(is_tls))
}

/// Returns the files and directories that the text of a pg_hba.conf includes, as spelled.
pub fn included_rules(rules: &str) -> Vec<String> {
    let included = |line: &str| match fields(line).as_slice() {
        [kind, name] if INCLUDES.contains(&kind.as_str()) => Some(name.clone()),
        _ => None,
    };
    rules.lines().filter_map(included).collect()
}

/// Returns true if sessions with the local server may begin without TLS. They cross no network, and
/// a handshake would delay each step of a failover.
pub fn may_skip_local_tls(options: &Options) -> bool {
    value(options, "sslmode").is_none()
        && sslmode(options) == "prefer"
        && !requires_channel_binding(options)
}

/// The files with the certificates that the members have published.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberCertificates {
    pub dir: PathBuf,
    /// The names of the files in `dir`.
    pub files: BTreeSet<String>,
    /// Whether libpq has a default client certificate, such as `~/.postgresql/postgresql.crt`.
    pub has_client_certificate: bool,
}

impl MemberCertificates {
    /// Returns the name of a member's file. Slot names are unique and contain no separator.
    pub fn file_name(member: &str) -> String {
        format!("{}.crt", slot_name(member))
    }

    pub fn has(&self, member: &str) -> bool {
        self.files.contains(&Self::file_name(member))
    }

    /// Returns `user` with the options that require TLS and accept only the server of `member`.
    /// They are omitted if the member has no file, or the operator has chosen a verification.
    ///
    /// libpq reads the file for each connection, so a new certificate changes no connection string.
    pub fn session_account_at(&self, user: &PgUser, member: &str) -> PgUser {
        let mut user = user.clone();
        if self.has(member) && VERIFICATION.iter().all(|it| value(&user.options, it).is_none()) {
            user.options.retain(|(keyword, _)| !VERIFICATION.contains(&keyword.as_str()));
            user.options.extend([
                ("sslmode".into(), "verify-ca".into()),
                ("sslrootcert".into(), self.path(&Self::file_name(member))),
                // With `~/.postgresql/root.crl`, libpq would demand a list for this certificate.
                ("sslcrl".into(), self.path(NO_FILE)),
            ]);
        }
        user
    }

    /// Like [`Self::session_account_at`], for libpq. It refuses TLS if it may not search the home
    /// directory for a client certificate, as with a `HOME` that was inherited from root.
    pub fn account_at(&self, user: &PgUser, member: &str) -> PgUser {
        let mut account = self.session_account_at(user, member);
        let has_own = self.has_client_certificate || value(&user.options, "sslcert").is_some();
        if account != *user && !has_own {
            account.options.push(("sslcert".into(), self.path(NO_FILE)));
        }
        account
    }

    fn path(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    /// Returns a connection string without the options of [`Self::account_at`].
    pub fn removed_from(&self, text: &str) -> String {
        let mut pairs = parse_conninfo(text).unwrap_or_default();
        let root = value(&pairs, "sslrootcert").map(Path::new);
        if root.and_then(Path::parent) != Some(self.dir.as_path()) {
            return text.to_owned();
        }
        pairs.retain(|(_, given)| Path::new(given).parent() != Some(self.dir.as_path()));
        conninfo(pairs.iter().map(|(keyword, given)| match keyword.as_str() {
            "sslmode" => ("sslmode", "prefer"),
            other => (other, given.as_str()),
        }))
    }
}

#[cfg(test)]
mod tests;
