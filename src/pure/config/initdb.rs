//! Chooses the options of initdb and the first authentication rules of a new cluster.
//!
//! initdb's own default is `trust`. Surus replaces it for each connection type whose method the
//! file does not set, and puts the resulting rules below those of `bootstrap.pg_hba`.
use super::hba_check::{has_sockets, local_host, local_login, uses_socket};
use super::{CommandOption, PostgresSettings, Postgresql, is_loopback};
use crate::postgres::hba::login::{Login, Origin, candidates};
use crate::postgres::hba::{fields, quoted};
use crate::postgres::version::{Feature, Version};
use crate::problem::Problem;

pub(crate) const CHECKSUMS: &str = "data-checksums";
pub(crate) const NO_CHECKSUMS: &str = "no-data-checksums";
/// The map in pg_ident.conf from PostgreSQL's OS user to the superuser.
const MAP: &str = "surus";
const PASSWORD_METHODS: [&str; 3] = ["scram-sha-256", "md5", "password"];

/// Returns the arguments for the `configured` options, after the defaults that they do not replace.
/// `version` is that of initdb, or `None` if it is unknown.
pub fn arguments(configured: &[CommandOption], version: Option<Version>) -> Vec<String> {
    let defaults = Defaults::of(configured);
    let is_refusal = |option: &CommandOption| abbreviates(option, NO_CHECKSUMS, "no-d");
    let sets_checksums = |it: &CommandOption| is_refusal(it) || abbreviates(it, CHECKSUMS, "da");
    let own = [
        (defaults.local, "--auth-local=peer"),
        (defaults.host, "--auth-host=scram-sha-256"),
        (!configured.iter().any(sets_checksums), "--data-checksums"),
    ];
    let own = own.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned());
    let knows_refusal = version.is_none_or(|it| it.has(Feature::CHECKSUMS_BY_DEFAULT));
    let given = configured.iter().filter(|option| knows_refusal || !is_refusal(option));
    own.chain(given.map(CommandOption::argument)).collect()
}

/// Returns true if initdb reads `option` as `name`, whose shortest abbreviation is `shortest`.
fn abbreviates(option: &CommandOption, name: &str, shortest: &str) -> bool {
    option.name.starts_with(shortest) && name.starts_with(&option.name)
}

/// The connection types for which Surus chooses the authentication method.
#[derive(Clone, Copy, Debug)]
struct Defaults {
    local: bool,
    host: bool,
}

impl Defaults {
    fn of(configured: &[CommandOption]) -> Defaults {
        let is_unset = |name: &str, shortest: &str| {
            !configured.iter().any(|it| it.name == "auth" || abbreviates(it, name, shortest))
        };
        Defaults { local: is_unset("auth-local", "auth-l"), host: is_unset("auth-host", "auth-h") }
    }

    fn wrote(self, line: &str) -> bool {
        match fields(line).first().map(String::as_str) {
            Some("local") => self.local,
            Some("host") => self.host,
            _ => false,
        }
    }
}

/// The rules that a new cluster has in addition to those of initdb.
#[derive(Debug)]
pub struct FirstRules {
    defaults: Defaults,
    /// `bootstrap.pg_hba`, and the rules without which Surus could not log in.
    rules: Vec<String>,
    /// The line for pg_ident.conf, if one of the rules needs it.
    pub map: Option<String>,
}

impl FirstRules {
    /// `options` and `configured` are `bootstrap.initdb` and `bootstrap.pg_hba`. `os_user` is the
    /// name of PostgreSQL's OS user.
    ///
    /// # Errors
    /// Returns an error if the superuser has no way to log in.
    pub fn new(
        (own, settings): (&Postgresql, &PostgresSettings),
        (options, configured): (&[CommandOption], &[String]),
        os_user: &str,
    ) -> Result<FirstRules, Problem> {
        let (defaults, user) = (Defaults::of(options), &own.superuser);
        let (has_password, is_os_user) = (user.password.is_some(), user.username == os_user);
        let has_certificate = user.has_certificate();
        let is_usable = |method: &str| match method {
            "trust" => true,
            "peer" => is_os_user,
            "cert" => has_certificate,
            other => has_password && PASSWORD_METHODS.contains(&other),
        };
        let obstructs = |login: &Login| {
            let mut found = candidates(configured, login).into_iter();
            found.any(|rule| !is_usable(&rule.method) || rule.has_options && !has_certificate)
        };
        let login = local_login(own, uses_socket(own, settings));
        let is_default_tcp =
            defaults.host && login.way != Origin::Socket && is_loopback(&local_host(own));
        let lacks_password = is_default_tcp
            && !has_password
            && !has_certificate
            && (obstructs(&login) || candidates(configured, &login).is_empty());
        if lacks_password && !has_sockets(settings) {
            return Err(
                "the superuser has neither a password nor a Unix socket to log in with; set \
                        postgresql.authentication.superuser.password"
                    .into(),
            );
        }
        let needs_map = !is_os_user && !has_password;
        let method = match (is_os_user, has_password) {
            (true, _) => String::from("peer"),
            (false, true) => String::from("scram-sha-256"),
            (false, false) => format!("peer map={MAP}"),
        };
        let (by_socket, name) = (local_login(own, true), quoted(&user.username));
        let mut rules = configured.to_vec();
        if is_default_tcp && has_password && obstructs(&login) {
            rules.insert(0, format!("host all {name} samehost scram-sha-256"));
        }
        if defaults.local {
            if (login.way == Origin::Socket || lacks_password) && obstructs(&by_socket) {
                rules.insert(0, by_socket.rule(&method));
            } else if !is_os_user {
                // pg_upgrade always uses the socket.
                rules.push(by_socket.rule(&method));
            }
        }
        let map =
            (defaults.local && needs_map).then(|| format!("{MAP} {} {name}", quoted(os_user)));
        Ok(FirstRules { defaults, rules, map })
    }

    /// Splits the pg_hba.conf that initdb wrote. Returns the text that stays at the top of the
    /// file, and the lines to append to it.
    pub fn arrange(&self, of_initdb: &str) -> (String, Vec<String>) {
        if self.rules.is_empty() {
            return (of_initdb.to_owned(), Vec::new());
        }
        let (last, first): (Vec<&str>, Vec<&str>) =
            of_initdb.lines().partition(|line| self.defaults.wrote(line));
        let appended = self.rules.iter().cloned().chain(last.into_iter().map(str::to_owned));
        (first.join("\n") + "\n", appended.collect())
    }
}

#[cfg(test)]
mod tests;
