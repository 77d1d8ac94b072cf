//! Reads libpq's per-user files: passwords, root certificates, and a client certificate with its
//! key (PostgreSQL manual, "The Password File" and "SSL Support"). As in any libpq client, they
//! supply the values that the configuration omits.
use std::env;
use std::path::PathBuf;

use crate::os::account::Account;
use crate::os::fs::Files;
use crate::postgres::Connection;
use crate::tls::libpq::keyword;
use surus_pure::config::{Secret, is_loopback};

/// libpq's file options, each with its environment variable and its default name in
/// `~/.postgresql`.
const TLS_FILES: [(&str, &str, &str); 4] = [
    ("sslrootcert", "PGSSLROOTCERT", "root.crt"),
    ("sslcert", "PGSSLCERT", "postgresql.crt"),
    ("sslkey", "PGSSLKEY", "postgresql.key"),
    ("sslcrl", "PGSSLCRL", "root.crl"),
];

/// libpq's other security options, each with the environment variable that sets its default.
const VARIABLES: [(&str, &str); 11] = [
    ("sslmode", "PGSSLMODE"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("gssencmode", "PGGSSENCMODE"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("requiressl", "PGREQUIRESSL"),
    ("sslcertmode", "PGSSLCERTMODE"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
];

/// Returns `to` with a missing password and missing TLS files taken from the user's home directory.
/// Missing security options are taken from libpq's environment variables. `account` is the OS user
/// that external commands run as, if it differs from the daemon's.
pub fn with_home_files(account: Option<&Account>, to: Connection) -> Connection {
    let stored_password = || {
        let text = Files::of(account).read(&passfile(account)?).ok()??;
        // Other local programs write `localhost` for any loopback address.
        let local = is_loopback(&to.host).then_some("localhost");
        let mut hosts = std::iter::once(to.host.as_str()).chain(local);
        hosts.find_map(|host| {
            let key = [host, &to.port.to_string(), &to.database, &to.user].map(str::to_owned);
            from_passfile(&text, &key)
        })
    };
    let password = to.password.clone().or_else(|| stored_password().map(Secret));
    let mut options = to.options.clone();
    add_from_environment(&mut options, |variable| env::var(variable).ok());
    for (option, variable, file) in TLS_FILES {
        // libpq reads the default CRL file only if no CRL directory is specified.
        let has_default = option != "sslcrl" || keyword(&options, "sslcrldir").is_none();
        if keyword(&options, option).is_none()
            && let Some(path) = tls_file(account, variable, has_default.then_some(file))
        {
            options.push((option.to_owned(), path));
        }
    }
    Connection { password, options, ..to }
}

fn add_from_environment(
    options: &mut Vec<(String, String)>,
    read: impl Fn(&str) -> Option<String>,
) {
    for (option, variable) in VARIABLES {
        if keyword(options, option).is_none()
            && let Some(value) = read(variable).filter(|value| !value.is_empty())
        {
            options.push((option.to_owned(), value));
        }
    }
}

fn home(account: Option<&Account>) -> Option<PathBuf> {
    match account {
        Some(account) => Some(account.home.clone()),
        None => env::var_os("HOME").map(PathBuf::from),
    }
}

fn passfile(account: Option<&Account>) -> Option<PathBuf> {
    let named = env::var_os("PGPASSFILE").map(PathBuf::from);
    named.or_else(|| Some(home(account)?.join(".pgpass")))
}

fn tls_file(account: Option<&Account>, variable: &str, name: Option<&str>) -> Option<String> {
    let default_path = || {
        let path = home(account)?.join(".postgresql").join(name?);
        Files::of(account).exists(&path).ok()?.then(|| path.display().to_string())
    };
    env::var(variable).ok().filter(|path| !path.is_empty()).or_else(default_path)
}

/// Returns the password of the first line that matches host, port, database and user.
fn from_passfile(text: &str, key: &[String; 4]) -> Option<String> {
    let lines = text.lines().filter(|line| !line.starts_with('#')).map(fields);
    let matches = |fields: &Vec<String>| {
        let same = key.iter().zip(fields).all(|(is, wanted)| wanted == "*" || wanted == is);
        fields.len() == 5 && same
    };
    lines.into_iter().find(matches).and_then(|mut fields| fields.pop())
}

/// Splits a password file line into fields. `\:` and `\\` are escape sequences, and the last field
/// may contain colons.
fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut escaped) = (vec![String::new()], false);
    for c in line.chars() {
        let last = fields.len() == 5;
        match c {
            '\\' if !escaped => {
                escaped = true;
                continue;
            }
            ':' if !escaped && !last => fields.push(String::new()),
            c => fields.iter_mut().last().into_iter().for_each(|field| field.push(c)),
        }
        escaped = false;
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_matching_passfile_line_is_used() {
        let text = "# mine\nh:5432\nh:5432:a:joe:o:ne\n*:*:*:joe:t\\:w\\\\o\n*:*:*:*:three\n";
        let of = |host: &str, user: &str| {
            let key = [host, "5432", "a", user].map(str::to_owned);
            from_passfile(text, &key)
        };
        assert_eq!(of("h", "joe").as_deref(), Some("o:ne"));
        assert_eq!(of("other", "joe").as_deref(), Some("t:w\\o"));
        assert_eq!(of("other", "ann").as_deref(), Some("three"));
    }

    #[test]
    fn home_files_supply_only_unconfigured_values() {
        let home = tempfile::tempdir().expect("a directory");
        let root = Account::by_uid(0).expect("every system has uid 0");
        let account = Account { home: home.path().to_owned(), ..root };
        let authority = home.path().join(".postgresql/root.crt");
        std::fs::create_dir(home.path().join(".postgresql")).expect("mkdir");
        std::fs::write(&authority, "").expect("written");
        std::fs::write(home.path().join(".pgpass"), "localhost:5432:db:joe:pw\n").expect("written");
        let (host, user, database) = ("127.0.0.1".into(), "joe".into(), "db".into());
        let to = Connection { host, user, database, port: 5432, ..Connection::default() };
        let found = with_home_files(Some(&account), to.clone());
        assert!(found.password == Some(Secret("pw".into())));
        let root_certificate = ("sslrootcert".to_owned(), authority.display().to_string());
        assert_eq!(found.options, [root_certificate]);
        let (password, file) = (Some(Secret("own".into())), ("sslrootcert".into(), "/own".into()));
        let given = Connection { password, options: vec![file], ..to };
        assert!(with_home_files(Some(&account), given.clone()) == given);
    }

    #[test]
    fn environment_sets_only_absent_options() {
        let mut options = vec![("sslmode".to_owned(), "verify-full".to_owned())];
        let is_set = |name: &str| ["PGSSLMODE", "PGCHANNELBINDING"].contains(&name);
        add_from_environment(&mut options, |name| is_set(name).then(|| "require".to_owned()));
        assert_eq!(keyword(&options, "sslmode"), Some("verify-full"));
        assert_eq!(keyword(&options, "channel_binding"), Some("require"));
    }

    #[test]
    fn default_revocation_list_applies_without_sslcrldir() {
        let home = tempfile::tempdir().expect("a directory");
        let root = Account::by_uid(0).expect("every system has it");
        let account = Account { home: home.path().to_owned(), ..root };
        std::fs::create_dir(home.path().join(".postgresql")).expect("mkdir");
        std::fs::write(home.path().join(".postgresql/root.crl"), "").expect("written");
        let has_list = |options| {
            let to = Connection { options, ..Connection::default() };
            keyword(&with_home_files(Some(&account), to).options, "sslcrl").is_some()
        };
        assert!(has_list(vec![]));
        assert!(!has_list(vec![("sslcrldir".into(), "/lists".into())]));
    }
}
