//! Redacts passwords from the output of external commands before it is stored or displayed.
use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};

use surus_pure::config::public::hide_quoted_command;
use surus_pure::config::redact::{HIDDEN, named_secrets, redacted_text};
use surus_pure::config::{Config, JoinToken, PgUser, Secret};

/// Minimum length of a secret that is redacted. A shorter one would match everywhere.
const SECRET_CHARS_MIN: usize = 4;
/// Minimum length of a secret that is recognized only by the name of its option or variable.
const RANDOM_CHARS_MIN: usize = 8;
/// Minimum length of a line that is treated as part of a PEM key.
const KEY_CHARS_MIN: usize = 40;

static KNOWN: RwLock<Vec<String>> = RwLock::new(Vec::new());

/// Adds the secrets in a configuration and in the environment to those already registered.
pub fn register(config: &Config) {
    let environment: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    remember(secrets_of(config).into_iter().chain(external_command_secrets(config, &environment)));
}

fn remember(all: impl Iterator<Item = String>) {
    let mut known = KNOWN.write().unwrap_or_else(PoisonError::into_inner);
    known.extend(all.filter(|secret| secret.chars().count() >= SECRET_CHARS_MIN));
    // Replace longer secrets first, because they may contain shorter ones.
    known.sort_by(|one, other| (other.len(), other).cmp(&(one.len(), one)));
    known.dedup();
}

fn secrets_of(config: &Config) -> Vec<String> {
    let rest = [&config.restapi.authentication, &config.ctl.authentication];
    let mut all: Vec<Option<&Secret>> =
        vec![config.raft.password.as_ref(), config.raft.password_previous.as_ref()];
    all.extend(rest.into_iter().flatten().map(|credentials| credentials.password.as_ref()));
    all.extend(config.restapi.users.iter().map(|user| user.login.password.as_ref()));
    all.extend(config.pgbouncer.iter().map(|pooler| pooler.password.as_ref()));
    let server = config.restapi.tls.as_ref().and_then(|tls| tls.keyfile_password.as_ref());
    let raft = config.raft.tls.as_ref().and_then(|tls| tls.keyfile_password.as_ref());
    all.extend([server, raft, config.ctl.tls.keyfile_password.as_ref()]);
    let mut options = Vec::new();
    if let Some(postgres) = &config.postgresql {
        let users =
            [Some(&postgres.superuser), Some(&postgres.replication), postgres.rewind.as_ref()];
        let users: Vec<&PgUser> = users.into_iter().flatten().collect();
        all.extend(users.iter().map(|user| user.password.as_ref()));
        let named = users.iter().flat_map(|user| &user.options);
        options.extend(named.filter(|(key, _)| key.contains("password")).map(|(_, v)| v.clone()));
    }
    options.extend(config.raft.token.iter().map(JoinToken::text));
    all.into_iter().flatten().map(|secret| secret.0.clone()).chain(options).collect()
}

/// Returns the secrets of the operator's external commands: in their options and command lines, and
/// in the environment, where backup tools read them.
fn external_command_secrets(
    config: &Config,
    environment: &BTreeMap<String, String>,
) -> Vec<String> {
    let found = named_secrets(config).into_iter().chain(named_secrets(environment));
    found.filter(|value| looks_random(value)).collect()
}

/// A secret-like name can also hold an ordinary word or path, as in `credential-type: default`.
/// Such a value would then be redacted everywhere.
fn looks_random(value: &str) -> bool {
    let has_digit = value.contains(|c: char| c.is_ascii_digit());
    has_digit && value.chars().count() >= RANDOM_CHARS_MIN && !value.starts_with('/')
}

/// Redacts the secrets in a line of command output. Returns `None` if it quotes an SQL statement.
pub fn redact(line: &str) -> Option<String> {
    if quotes_statement(line) {
        return None;
    }
    let line = hide_literals(&hide_quoted_literal(&hide_row(&hide_quoted_command(line))));
    let mut text = redacted_text(&hide_by_format(&line));
    for secret in KNOWN.read().unwrap_or_else(PoisonError::into_inner).iter() {
        text = text.replace(secret, HIDDEN);
    }
    Some(text)
}

/// Hides the end of an unfinished line if a known secret begins with it. A program's output buffer
/// can end inside a secret.
pub(crate) fn hide_start_of_secret(line: &str) -> String {
    let known = KNOWN.read().unwrap_or_else(PoisonError::into_inner);
    let starts = line.char_indices().map(|(at, _)| at).rev().skip(SECRET_CHARS_MIN - 1);
    let matches = starts.filter(|at| known.iter().any(|secret| secret.starts_with(&line[*at..])));
    matches.min().map_or_else(|| line.to_owned(), |at| format!("{}{HIDDEN}", &line[..at]))
}

/// Returns true for lines in which psql or the server quotes a failed statement with its literals.
fn quotes_statement(line: &str) -> bool {
    let words = ["STATEMENT:", "QUERY:", "CONTEXT:"];
    let begins = line.trim_start().starts_with("LINE ");
    begins || words.iter().any(|word| line.contains(word))
}

/// Redacts the values of a row that PostgreSQL rejects, because they may be application keys. They
/// are in parentheses in every server locale.
fn hide_row(line: &str) -> String {
    let Some(detail) = line.find("DETAIL:") else { return line.to_owned() };
    let mut brackets = line[detail..].match_indices('(').map(|(at, _)| detail + at);
    let Some(row) = brackets.find(|at| is_row(line, *at)) else { return line.to_owned() };
    // Column names are kept: `Key (api)=(x1)`.
    let names = line[row..].find(")=(").filter(|_| line[..row].ends_with("Key "));
    let begin = row + names.map_or(1, |length| length + 3);
    let end = line.rfind(')').filter(|end| *end >= begin).unwrap_or(line.len());
    format!("{}{HIDDEN}{}", &line[..begin], &line[end..])
}

/// Returns true if the parenthesis at `at` may start a row. Details that explain a failed start are
/// not rows: a system call such as `shmget(key=…)`, a version suffix such as `15.3 (Debian …)`, or
/// a file mode such as `(0700)`.
fn is_row(line: &str, at: usize) -> bool {
    let (before, inside) = (&line[..at], line[at + 1..].split(')').next().unwrap_or_default());
    let is_call = before.ends_with(|c: char| c.is_ascii_alphanumeric());
    let is_of_version = before.trim_end().ends_with(|c: char| c.is_ascii_digit());
    let is_mode = inside.len() == 4 && inside.starts_with('0') && inside.parse::<u16>().is_ok();
    !(is_call || is_of_version || is_mode)
}

/// Redacts secrets that are recognizable by their format: private key lines and password verifiers.
fn hide_by_format(line: &str) -> String {
    let is_base64 = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '/' | '=');
    if line.len() >= KEY_CHARS_MIN && !line.starts_with('/') && line.chars().all(is_base64) {
        return HIDDEN.to_owned();
    }
    let redact = |word: &str| match verifier(word) {
        Some(end) => format!("{}{HIDDEN}", &word[..end]),
        None => word.to_owned(),
    };
    line.split(' ').map(redact).collect::<Vec<_>>().join(" ")
}

/// Returns the offset at which a PostgreSQL password verifier starts. A verifier is sufficient to
/// log in or to guess the password.
fn verifier(word: &str) -> Option<usize> {
    let is_md5 = |at: &usize| {
        let digits = word[at + 3..].chars().take_while(char::is_ascii_hexdigit).count();
        digits == 32
    };
    word.find("SCRAM-SHA-256$").or_else(|| word.find("md5").filter(is_md5))
}

/// Truncates the line at a literal quoted by an error (`syntax error at or near "'…'"`). After a
/// missing or misspelled keyword, that literal is the password. Quotation marks vary by locale.
fn hide_quoted_literal(line: &str) -> String {
    let is_literal = |text: &str| {
        let name = text.strip_prefix('"').and_then(|name| name.chars().next());
        let begins = ["'", "E'", "e'", "U&'", "u&'", "$$"];
        begins.iter().any(|begin| text.starts_with(begin))
            || name.is_some_and(char::is_alphanumeric)
    };
    // PostgreSQL treats an unquoted password as an identifier. Most passwords contain a digit.
    let is_unquoted = |text: &str| {
        let word = text.split('"').next().unwrap_or_default();
        word.contains(char::is_alphabetic) && word.contains(|c: char| c.is_ascii_digit())
    };
    let is_hidden = |at: &usize| {
        let (before, text) = line.split_at(*at);
        is_literal(text) || before.ends_with("at or near \"") && is_unquoted(text)
    };
    for quote in ["\"", "»", "„", "« ", "«\u{a0}"] {
        let mut inside = line.match_indices(quote).map(|(at, quote)| at + quote.len());
        if let Some(at) = inside.find(is_hidden) {
            return format!("{}{HIDDEN}", &line[..at]);
        }
    }
    line.to_owned()
}

/// Redacts the literal after the word PASSWORD, up to the end of the line if it is unterminated.
fn hide_literals(line: &str) -> String {
    let lower = line.to_ascii_lowercase();
    let (mut out, mut at) = (String::new(), 0);
    while let Some(found) = lower[at..].find("password") {
        let end = at + found + "password".len();
        let literal = line[end..].trim_start();
        // The literal is shell-quoted or dollar-quoted, so its end cannot be determined here.
        if ["'\\", "\"", "\\", "$"].iter().any(|begin| literal.starts_with(begin)) {
            out.push_str(&line[at..line.len() - literal.len()]);
            return out + HIDDEN;
        }
        let prefix = ["E'", "e'", "U&'", "u&'", "'"].iter().find(|p| literal.starts_with(**p));
        let Some(prefix) = prefix else {
            out.push_str(&line[at..end]);
            at = end;
            continue;
        };
        let start = line.len() - literal.len();
        out.push_str(&line[at..start]);
        out.push_str(HIDDEN);
        at = start + prefix.len() + literal_length(&literal[prefix.len()..]);
    }
    out.push_str(&line[at..]);
    out
}

/// Returns the length in bytes through the closing quote, skipping doubled and escaped quotes.
fn literal_length(text: &str) -> usize {
    let mut chars = text.char_indices().peekable();
    while let Some((index, c)) = chars.next() {
        match c {
            '\\' => {
                chars.next();
            }
            '\'' if chars.peek().is_some_and(|(_, next)| *next == '\'') => {
                chars.next();
            }
            '\'' => return index + 1,
            _ => {}
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every password setting is covered, because an external command may print any of them.
    #[test]
    fn every_configured_password_is_registered() {
        let text = "scope: s\nname: n\nraft: {data_dir: /d, self_addr: 'h:2', password: word-1, \
            password_previous: word-2, tls: {certfile: /c, keyfile_password: word-9}}\n\
            ctl: {authentication: {username: a, password: word-3}, certfile: /c, \
            keyfile_password: word-a}\nrestapi: {listen: 'h:1', certfile: /c, keyfile_password: word-b, \
            authentication: {username: b, password: word-4}, users: [{name: c, password: word-5}]}\n\
            postgresql: {listen: 'h:3', data_dir: /p, authentication: \
            {superuser: {username: d, password: word-6}, replication: {username: e, password: word-7}, \
            rewind: {username: f, password: word-8}}}\n";
        let config = surus_pure::config::load("f".as_ref(), text, &Default::default());
        let mut known = secrets_of(&config.expect("the configuration is valid"));
        known.sort();
        let all: Vec<String> = "123456789ab".chars().map(|end| format!("word-{end}")).collect();
        assert_eq!(known, all);
    }

    #[test]
    fn pooler_password_and_join_token_are_registered() {
        let text = "scope: s\nname: n\nraft: {data_dir: /d, self_addr: 'h:2'}\n\
            restapi: {listen: 'h:1'}\n";
        let config = surus_pure::config::load("f".as_ref(), text, &Default::default());
        let mut config = config.expect("the configuration is valid");
        config.pgbouncer.get_or_insert_default().password = Some(Secret("word-1".into()));
        let token = config.raft.token.insert(JoinToken::new([7; 16], &[], Vec::new())).text();
        assert_eq!(secrets_of(&config), ["word-1", token.as_str()]);
    }

    /// A backup tool may print the key that it gets from the service's environment.
    #[test]
    fn secrets_of_external_commands_are_registered() {
        let text = "scope: s\nname: n\nraft: {data_dir: /d, self_addr: 'h:2'}\nrestapi: {listen: 'h:1'}\n\
            postgresql: {listen: 'h:3', data_dir: /p, create_replica_methods: [tool], \
            tool: {command: get --token word-123, api_key: word-456, credential_type: default}, \
            authentication: {superuser: {username: d}, replication: {username: e}}}\n";
        let config = surus_pure::config::load("f".as_ref(), text, &Default::default());
        let environment = [("A_PASS", "word-789"), ("TOKEN_FILE", "/word-000"), ("X", "word-111")];
        let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut known = external_command_secrets(
            &config.expect("the configuration is valid"),
            &environment.into(),
        );
        known.sort();
        known.dedup();
        assert_eq!(known, ["word-123", "word-456", "word-789"]);
    }

    #[test]
    fn statements_are_dropped_and_literals_redacted() {
        let gone = [
            "LINE 1: CREATE ROLE app LOGIN PASSWORD 'app-secret-1' CONECTION LIMIT 5",
            "2026-12-01 UTC [7] STATEMENT:  ALTER USER \"none\" WITH PASSWORD E'x';",
        ];
        assert!(gone.iter().all(|line| redact(line).is_none()));
        let cases = [
            ("ERROR:  syntax error at or near \"CONECTION\"", None),
            ("FATAL:  no entry for host \"::1\", user \"a\", database \"\"", None),
            (
                "ERROR:  syntax error at or near \"'x1'\"",
                Some("ERROR:  syntax error at or near \"<secret>"),
            ),
            ("ERROR:  error at or near \"\"x1\"\"", Some("ERROR:  error at or near \"<secret>")),
            ("ERROR:  error at or near \"hunter2\"", Some("ERROR:  error at or near \"<secret>")),
            ("FEHLER:  Syntaxfehler bei »E'x1'«", Some("FEHLER:  Syntaxfehler bei »<secret>")),
            ("alter role a password 'it''s' valid", Some("alter role a password <secret> valid")),
            (
                "ALTER USER a PASSWORD  E'a\\'b' x PASSWORD 'q",
                Some("ALTER USER a PASSWORD  <secret> x PASSWORD <secret>"),
            ),
            (
                r"+ psql -c 'CREATE ROLE app PASSWORD '\''app-secret-1'\'' LOGIN'",
                Some("+ psql -c 'CREATE ROLE app PASSWORD <secret>"),
            ),
            ("ALTER ROLE a PASSWORD $$x y$$", Some("ALTER ROLE a PASSWORD <secret>")),
            ("password authentication failed for user \"a1\"", None),
            (
                "DETAIL:  Key (api)=(x1) already exists.",
                Some("DETAIL:  Key (api)=(<secret>) already exists."),
            ),
            (
                "DETAIL:  Failing row contains (1, x1).",
                Some("DETAIL:  Failing row contains (<secret>)."),
            ),
            (
                "DETAIL:  Fehlgeschlagene Zeile enthält (1, x1).",
                Some("DETAIL:  Fehlgeschlagene Zeile enthält (<secret>)."),
            ),
            ("DETAIL:  Failed system call was shmget(5432001, 56, 03600).", None),
            ("+ curl -su joe:x1 http://a/b", Some("+ curl -su joe:<secret> http://a/b")),
            ("it is 'SCRAM-SHA-256$4096:x1'", Some("it is '<secret>")),
            ("md5900150983cd24fb0d6963f7d28e17f72", Some("<secret>")),
            ("MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSj", Some("<secret>")),
            ("/srv/data/16384/base/12345678901234567890", None),
            ("--token=x1 s3://key:x2@bucket", Some("--token=<secret> s3://key:<secret>@bucket")),
            ("host=h password=x1 user=u", Some("host=h password=<secret> user=u")),
            (
                "host all all ::/0 ldap ldapbindpasswd=\"a b\" ldapport=1",
                Some("host all all ::/0 ldap ldapbindpasswd=<secret> ldapport=1"),
            ),
        ];
        for (line, wanted) in cases {
            assert_eq!(redact(line).as_deref(), Some(wanted.unwrap_or(line)));
        }
    }

    /// The file mode or version that PostgreSQL requires must not be redacted as if it were a row.
    #[test]
    fn startup_failure_details_are_not_redacted() {
        for line in [
            "DETAIL:  Permissions should be u=rwx (0700) or u=rwx,g=rx (0750).",
            "DETAIL:  The database cluster was initialized with PG_CONTROL_VERSION 1300 \
             (0x00000514), but the server was compiled with PG_CONTROL_VERSION 1201 (0x000004b1).",
            "DETAIL:  The data directory was initialized by PostgreSQL version 13, which is not \
             compatible with this version 15.3 (Debian 15.3-1).",
        ] {
            assert_eq!(redact(line).as_deref(), Some(line));
        }
    }

    #[test]
    fn password_with_another_as_prefix_is_fully_redacted() {
        let text = "scope: s\nname: n\nraft: {data_dir: /d, self_addr: 'h:2', password: zebra-1, \
            password_previous: zebra-1-and-more}\nrestapi: {listen: 'h:1'}\n";
        let config = surus_pure::config::load("f".as_ref(), text, &Default::default());
        register(&config.expect("the configuration is valid"));
        assert_eq!(redact("it is zebra-1-and-more").as_deref(), Some("it is <secret>"));
    }
}
