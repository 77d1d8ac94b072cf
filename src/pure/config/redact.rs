//! Serializes the configuration as JSON with secrets redacted.
//!
//! Secrets that have a dedicated key print as `<secret>` because of their type. This module finds
//! the secrets that users put into parameters, connection strings, URLs and the options of custom
//! commands.
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};
use serde::{Serialize, Serializer};
use serde_json::Value;

/// The placeholder that replaces a secret.
pub const HIDDEN: &str = "<secret>";

/// Returns any part of the configuration as JSON, with secrets redacted.
pub fn redacted<T: Serialize>(value: &T) -> Value {
    let mut json = serde_json::to_value(value).unwrap_or(Value::Null);
    each_text(&mut json, &mut |text: &mut String, is_secret: bool| {
        *text = if is_secret { HIDDEN.into() } else { redacted_text(text) };
    });
    json
}

/// Returns the values that [`redacted`] hides because of their names. External commands may print
/// these values without the names.
pub fn named_secrets<T: Serialize>(value: &T) -> Vec<String> {
    let mut json = serde_json::to_value(value).unwrap_or(Value::Null);
    let mut found = Vec::new();
    each_text(&mut json, &mut |text: &mut String, is_secret: bool| match is_secret {
        true => found.push(text.clone()),
        false => found.extend(assigned(text)),
    });
    found
}

/// Returns the name-value pairs, with the values of secret-like names redacted.
pub fn pairs(pairs: &[(String, String)]) -> Vec<(&str, &str)> {
    pairs
        .iter()
        .map(|(name, text)| (name.as_str(), if is_secret_name(name) { HIDDEN } else { text }))
        .collect()
}

/// Like [`pairs`], but for use as a serde serializer.
pub(super) fn serialize_pairs<S: Serializer>(
    list: &[(String, String)],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    pairs(list).serialize(serializer)
}

/// Calls `visit` for each string in a value, with a flag that is true if its name denotes a secret.
fn each_text(value: &mut Value, visit: &mut impl FnMut(&mut String, bool)) {
    match value {
        Value::String(text) => visit(text, false),
        Value::Array(items) => {
            if let [Value::String(name), Value::String(text)] = items.as_mut_slice()
                && (is_secret_name(name) || is_key(name, text))
            {
                visit(text, true);
            }
            items.iter_mut().for_each(|item| each_text(item, visit));
        }
        Value::Object(map) => {
            // The keys next to `command` are passed to that command.
            let is_program = map.get("command").is_some_and(Value::is_string);
            map.iter_mut().for_each(|(name, value)| match value {
                Value::String(text) if is_secret_name(name) => visit(text, true),
                Value::String(text) if is_program && is_key(name, text) => visit(text, true),
                Value::Number(number) if is_secret_name(name) && is_value_name(name) => {
                    let mut text = number.to_string();
                    visit(&mut text, true);
                    *value = text.into();
                }
                other => each_text(other, visit),
            });
        }
        _ => {}
    }
}

/// Returns true if a secret-like name denotes the secret itself, and not a count or a time.
fn is_value_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    ["password", "passwd", "passphrase", "pass", "secret", "key"]
        .iter()
        .any(|end| name.ends_with(end))
}

/// Returns the secrets in a command line or connection string.
fn assigned(text: &str) -> Vec<String> {
    if !may_contain_secret(text) {
        return Vec::new();
    }
    let found = ASSIGNMENT.captures_iter(text);
    found.filter_map(|found| Some(secret(&found)?.1.to_owned())).collect()
}

/// Splits a match into the name with its separator, and the secret. `None` if it is not a secret.
fn secret<'t>(found: &Captures<'t>) -> Option<(&'t str, &'t str)> {
    let (group, name) = (1..=4).find_map(|group| Some((group, found.get(group)?.as_str())))?;
    let value = found.get(0)?.as_str()[name.len()..].trim_matches(['\'', '"']);
    let is_file = group > 2 && is_path(value);
    (!is_setting(name) && !is_file).then_some((name, value))
}

/// Substrings that denote a secret anywhere in a name.
const SECRET_SUBSTRINGS: &str = "password|passwd|passphrase|secret|token|credential|authorization|\
    (?:access|account|api|azure|cipher|encryption|private|s3|storage)[_-]?key";
/// Words that denote a secret only between separators, as in `repo1-cipher-pass`.
const SECRET_WORDS: &str = "pass|pwd|pw|sas|sig";
/// Substrings of which every secret name contains at least one. Most text contains none and can
/// skip the regular expressions.
const HINTS: [&str; 9] =
    ["pass", "secret", "token", "credential", "authorization", "key", "pw", "sas", "sig"];

static NAME: LazyLock<Regex> = LazyLock::new(|| compiled(&format!("^{}$", name_pattern())));
/// Matches `name=value`, `name: value` and `"name": "value"` (group 1), and `--name value` (group
/// 2). A name ending in `key` denotes a secret only in command arguments: `--key=value` (group 3)
/// and `--key value` (group 4).
static ASSIGNMENT: LazyLock<Regex> = LazyLock::new(|| {
    let name = name_pattern();
    let sign = r#"(?:\\?["'])?\s*[=:]\s*(?:(?:bearer|basic)\s+)?"#;
    let quoted = r#"<secret>|'(?:[^'\\]|\\.)*'?|"(?:[^"\\]|\\.)*"?"#;
    let plain = r"(?:\\.|[^\s&\\])";
    let (word, key) = (format!(r"[^\s&\\-]{plain}*"), r"--(?:[\w.-]*[_.-])?key");
    let named =
        format!(r"((?:--|\b){name}{sign})(?:{quoted}|{plain}+)|(--{name}\s+)(?:{quoted}|{word})");
    let keys = format!(r"({key}\s*=\s*)(?:{quoted}|{plain}+)|({key}\s+)(?:{quoted}|{word})");
    compiled(&format!("{named}|{keys}"))
});
/// Matches the credentials option of curl and similar tools: `-u name:password` and
/// `-uname:password` (groups 1 and 2), and their quoted forms (groups 3 to 6).
static LOGIN: LazyLock<Regex> = LazyLock::new(|| {
    let option = r"(?:^|\s)(?:-\w*u(?:\s+|=)|-u|--(?:proxy-)?user(?:\s+|=))";
    let name = r#"[^\s:"']+:"#;
    let quoted = format!(r#"({option}"{name})([^"]+)|({option}'{name})([^']+)"#);
    compiled(&format!(r#"({option}{name})([^\s"']+)|{quoted}"#))
});

fn name_pattern() -> String {
    format!(
        r"(?:[\w.-]*(?:{SECRET_SUBSTRINGS})[\w.-]*|(?:[\w.-]*[_.-])?(?:{SECRET_WORDS})(?:[_.-][\w.-]*)?)"
    )
}

fn compiled(pattern: &str) -> Regex {
    Regex::new(&format!("(?is){pattern}")).expect("the pattern is a constant that the tests cover")
}

fn may_contain_secret(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    HINTS.iter().any(|hint| lower.contains(hint))
}

pub(crate) fn is_secret_name(name: &str) -> bool {
    may_contain_secret(name) && !is_setting(name) && NAME.is_match(name)
}

/// Returns true if this argument passes a cryptographic key. A key file's path is not a secret.
fn is_key(name: &str, value: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let ends = || ["_key", "-key", ".key"].iter().any(|end| name.ends_with(end));
    (name == "key" || ends()) && !is_path(value)
}

fn is_path(value: &str) -> bool {
    value.starts_with(['/', '~'])
}

/// Returns true for settings that are named like a secret but are not secret.
fn is_setting(name: &str) -> bool {
    name.to_ascii_lowercase().contains("password_encryption")
}

/// Returns the text with the values of secret-like names and the passwords in URLs redacted.
pub fn redacted_text(text: &str) -> String {
    let text = hide_logins(hide_urls(text));
    if !may_contain_secret(&text) {
        return text;
    }
    let hidden = |found: &Captures| match secret(found) {
        Some((name, _)) => format!("{name}{HIDDEN}"),
        None => found[0].to_owned(),
    };
    ASSIGNMENT.replace_all(&text, hidden).into_owned()
}

fn hide_logins(text: String) -> String {
    // Thousands of pg_hba rules can contain "user", and the regular expression is slow.
    if !text.contains(':') || !["u ", "-u", "user"].iter().any(|hint| text.contains(hint)) {
        return text;
    }
    let hidden = |found: &Captures| {
        let name = [1, 3, 5].iter().find_map(|group| found.get(*group));
        let name = name.map_or("", |name| name.as_str());
        match found[0][name.len()..].starts_with("//") {
            true => found[0].to_owned(), // a URL
            false => format!("{name}{HIDDEN}"),
        }
    };
    LOGIN.replace_all(&text, hidden).into_owned()
}

/// Redacts the password in `scheme://user:password@host`.
fn hide_urls(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some(start) = rest.find("://") {
        let (before, after) = rest.split_at(start + 3);
        out.push_str(before);
        let end = after.find(|c: char| c.is_whitespace() || c == '/').unwrap_or(after.len());
        let authority = &after[..end];
        match authority
            .rsplit_once('@')
            .and_then(|(user, host)| Some((user.split_once(':')?.0, host)))
        {
            Some((user, host)) => out.push_str(&format!("{user}:{HIDDEN}@{host}")),
            None => out.push_str(authority),
        }
        rest = &after[end..];
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_passwords_in_text_are_redacted() {
        let cases = [
            ("host=a password=geheim user=b", "host=a password=<secret> user=b"),
            ("password = 'ge\\'heim x' user=b", "password = <secret> user=b"),
            ("x PGPASSWORD=abc cmd", "x PGPASSWORD=<secret> cmd"),
            ("password=ge\\ heim user=b", "password=<secret> user=b"),
            ("postgres://u:p@h:5432/db?x=1", "postgres://u:<secret>@h:5432/db?x=1"),
            ("postgres://u:p@geheim@h/db", "postgres://u:<secret>@h/db"),
            ("http://h:80/x", "http://h:80/x"),
            ("host all all all password", "host all all all password"),
        ];
        for (text, expected) in cases {
            assert_eq!(redacted_text(text), expected);
        }
    }

    #[test]
    fn every_secret_name_and_syntax_is_redacted() {
        let names = "AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN token api_key apiKey api-key passphrase \
            credential db.credentials secretsauce repo1-cipher-pass repo1-s3-key account_key sas \
            azure-sas-x sig PGPASSWORD s3_access_key_id private-key pw APP_PW";
        for name in names.split_whitespace() {
            for text in [
                "N=geheim",
                "--N=geheim",
                "--N geheim",
                "--N 'ge heim'",
                "N: geheim",
                "N = \"ge heim\"",
                "{\"N\": \"geheim\"}",
                "{\\\"N\\\": \\\"geheim\\\"}",
                "x?a=1&N=geheim&b=2",
                "connstring: host=a N=geheim",
                "N: Bearer geheim",
            ] {
                let text = text.replace('N', name);
                let shown = redacted_text(&text);
                assert!(!shown.contains("heim") && shown.contains(HIDDEN), "{text} -> {shown}");
                assert_eq!(redacted_text(&shown), shown);
            }
            assert!(is_secret_name(name), "{name}");
        }
    }

    /// A dump must not show the key that a replica method passes to its command.
    #[test]
    fn keys_and_logins_passed_to_commands_are_redacted() {
        for (command, shown) in [
            ("get --key=geheim -v", "get --key=<secret> -v"),
            ("get --encrypt-key 'ge heim' x", "get --encrypt-key <secret> x"),
            ("curl -su joe:geheim http://h/x", "curl -su joe:<secret> http://h/x"),
            ("curl --user=joe:geheim", "curl --user=joe:<secret>"),
            ("curl -ujoe:geheim http://h/x", "curl -ujoe:<secret> http://h/x"),
            ("curl -u 'joe:ge heim' x", "curl -u 'joe:<secret>' x"),
            ("curl --user \"joe:ge heim\" x", "curl --user \"joe:<secret>\" x"),
        ] {
            assert_eq!(redacted_text(command), shown);
            assert_eq!(redacted_text(shown), shown);
        }
        let method = json!({"command": "get", "key": "geheim", "extra": [["a-key", "geheim"]]});
        let shown = json!({"command": "get", "key": HIDDEN, "extra": [["a-key", HIDDEN]]});
        assert_eq!(redacted(&method), shown);
        let member = json!({"key": "a public one", "files": [["key", "/etc/key"]]});
        assert_eq!(redacted(&member), member);
    }

    #[test]
    fn words_resembling_secrets_are_not_redacted() {
        for text in [
            "password_encryption = md5",
            "Kansas=5",
            "--no-password --host=a",
            "pgpass: /x/pgpass",
            "compass: north",
            "duplicate key value: (a)=(1)",
            "password authentication failed",
            "passfile=/x/pgpass",
            "design: x",
            "keys=3",
            "key=3",
            "--key=/etc/tls.key --key ~/key --key-type rsa --keys 3",
            "-u https://h:1 --user joe",
        ] {
            assert_eq!(redacted_text(text), text);
        }
        assert!(
            ["password_encryption", "pgpass", "key", "signal"]
                .iter()
                .all(|name| !is_secret_name(name))
        );
    }

    #[test]
    fn values_of_secret_keys_are_redacted() {
        let value = json!({"sslpassword": "x", "password_encryption": "md5",
            "options": [["aws-secret", "y"], ["sslmode", "prefer"]]});
        let expected = json!({"sslpassword": "<secret>", "password_encryption": "md5",
            "options": [["aws-secret", "<secret>"], ["sslmode", "prefer"]]});
        assert_eq!(redacted(&value), expected);
    }

    #[test]
    fn secrets_are_found_by_their_names() {
        let value = json!({"command": "restore --token='a b' -v", "passphrase": "x", "list": ["y"],
            "extra": [["api_key", "z"], ["mode", "fast"]], "password_encryption": "md5"});
        assert_eq!(named_secrets(&value), ["a b", "x", "z"]);
    }

    proptest::proptest! {
        #[test]
        fn any_text_can_be_redacted(text in "\\PC*") {
            redacted_text(&text);
        }
    }
}
