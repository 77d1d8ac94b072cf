//! Checks the logins that Surus requires against the rules that it is about to write to
//! pg_hba.conf, so that rules that would lock it out are reported before they take effect.
use std::fmt;

use super::parse::reader::Section;
use super::redact::redacted_text;
use super::{Dynamic, PgUser, PostgresSettings, Postgresql, effective, is_loopback};
use crate::postgres::hba::login::{Login, Origin, refusal};
use crate::postgres::hba::unreadable;

/// A list of rules that rejects a required login regardless of its password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lockout {
    /// The key of `postgresql` that holds the rules.
    pub key: &'static str,
    /// The login and the reason, worded to follow the key in a message.
    pub what: String,
    /// The rule that would allow the login.
    pub rule: String,
}

impl fmt::Display for Lockout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; add `{}` as the first rule", self.what, self.rule)
    }
}

/// Returns the address at which this host connects to its PostgreSQL. A loopback address is
/// preferred if PostgreSQL listens on one, as pg_hba.conf often admits the superuser only there.
pub fn local_host(config: &Postgresql) -> String {
    let own = |address: &str| match address {
        "*" | "0.0.0.0" => Some(String::from("127.0.0.1")),
        "::" => Some(String::from("::1")),
        address => is_loopback(address).then(|| address.to_owned()),
    };
    let all = || config.listen_addresses.split(',').map(str::trim).filter(|it| !it.is_empty());
    let other = || all().next().unwrap_or("127.0.0.1").to_owned();
    all().find_map(own).unwrap_or_else(other)
}

/// Returns the rule lists that lock Surus out of the local server in any role.
pub fn local_lockouts(own: &Postgresql, settings: &PostgresSettings) -> Vec<Lockout> {
    let login = local_login(own, uses_socket(own, settings));
    let all = rule_lists(settings).into_iter();
    all.filter_map(|rules| find_lockout(rules, "Surus", &own.superuser, &login)).collect()
}

pub(super) fn has_sockets(settings: &PostgresSettings) -> bool {
    settings.parameter("unix_socket_directories").and_then(|dirs| dirs.as_str()) != Some("")
}

pub(super) fn uses_socket(own: &Postgresql, settings: &PostgresSettings) -> bool {
    own.use_unix_socket && has_sockets(settings)
}

/// Returns the login of Surus's sessions with the local server.
pub(super) fn local_login(own: &Postgresql, by_socket: bool) -> Login<'_> {
    let way = if by_socket { Origin::Socket } else { Origin::from_host(&local_host(own)) };
    Login { way, database: Some(database(own)), user: &own.superuser.username }
}

/// Returns the rule lists that lock out the standbys of other nodes, and pg_rewind if it is used,
/// while this node is the leader. `way` is how they connect.
pub fn peer_lockouts(own: &Postgresql, settings: &PostgresSettings, way: Origin) -> Vec<Lockout> {
    let leads = |key: &str| ["pg_hba_primary", "pg_hba"].contains(&key);
    let Some(rules) = rule_lists(settings).into_iter().find(|(key, _)| leads(key)) else {
        return Vec::new();
    };
    let found = |who: &str, user: &PgUser, database: Option<&str>| {
        find_lockout(rules, who, user, &Login { way, database, user: &user.username })
    };
    let rewinds = settings.use_pg_rewind == Some(true);
    let rewind = || found("pg_rewind", own.rewind_user(), Some(database(own)));
    let standbys = found("standbys", &own.replication, None);
    standbys.into_iter().chain(rewinds.then(rewind).flatten()).collect()
}

/// Warns about rules in a node's file that lock Surus out or that PostgreSQL cannot parse. The
/// rules in `bootstrap.dcs` are checked if the node defines none.
pub(super) fn warn(top: &Section, own: &Postgresql) {
    let first = top.get("bootstrap").and_then(|section| section.get("dcs")).map(|dcs| dcs.value());
    let settings = effective(own, &Dynamic::from_value(first.as_ref()));
    let section = top.child("postgresql");
    if settings.parameter("hba_file").is_some() && section.get("pg_hba").is_some() {
        let message = "has no effect because the parameter `hba_file` names another file, which PostgreSQL \
             reads instead; remove one of them";
        section.warn("pg_hba", message);
    }
    let warn = |key: &str, what: String| match section.get(key) {
        Some(_) => section.warn(key, what),
        None => top.child("bootstrap").warn("dcs", format!("has a postgresql.{key} that {what}")),
    };
    for (key, rules) in rule_lists(&settings) {
        if let Some(line) = unreadable(rules).first() {
            let line = redacted_text(line);
            warn(key, format!("has a line that PostgreSQL cannot parse; fix `{line}`"));
        }
    }
    let others = peer_lockouts(own, &settings, Origin::Elsewhere);
    for found in local_lockouts(own, &settings).into_iter().chain(others) {
        warn(found.key, found.to_string());
    }
}

/// Returns the configured rule lists, starting with the primary's. Returns none if `hba_file` names
/// a file that Surus does not write.
fn rule_lists(settings: &PostgresSettings) -> Vec<(&'static str, &[String])> {
    if settings.parameter("hba_file").is_some() {
        return Vec::new();
    }
    let all = [
        ("pg_hba_primary", &settings.for_primary.pg_hba),
        ("pg_hba", &settings.pg_hba),
        ("pg_hba_replica", &settings.for_replica.pg_hba),
        ("pg_hba_standby_leader", &settings.for_standby_leader.pg_hba),
    ];
    all.into_iter().filter_map(|(key, rules)| Some((key, rules.as_deref()?))).collect()
}

fn find_lockout(
    (key, rules): (&'static str, &[String]),
    who: &str,
    user: &PgUser,
    login: &Login,
) -> Option<Lockout> {
    let reason = refusal(rules, login)?;
    let from = match login.way {
        Origin::Socket => String::from(" over the Unix socket"),
        Origin::Address(ip) => format!(" from {ip}"),
        Origin::Elsewhere => String::new(),
    };
    let by_account = login.way == Origin::Socket && user.password.is_none();
    let rule = login.rule(if by_account { "peer" } else { "scram-sha-256" });
    Some(Lockout {
        key,
        what: format!("locks {who} out ({}{from}): {reason}", user.username),
        rule,
    })
}

/// Returns the database that Surus connects to. An empty name selects the default.
fn database(own: &Postgresql) -> &str {
    if own.database.is_empty() { "postgres" } else { &own.database }
}
