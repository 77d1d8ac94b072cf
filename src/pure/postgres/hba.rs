//! Generates and parses pg_hba.conf and pg_ident.conf. They are written in full, never patched.
pub mod login;
pub(crate) mod options;
pub(crate) mod rule;

use super::version::{Feature, Version};

/// Directives that include a file or directory of rules. Only the last tolerates a missing file.
pub const INCLUDES: [&str; 3] = ["include", "include_dir", "include_if_exists"];
const HEADER: &str = "# Written by Surus and overwritten at the next change: \
                      set postgresql.pg_hba or postgresql.pg_ident instead.\n";

/// Returns the complete text of pg_hba.conf or pg_ident.conf.
pub fn file_text(lines: &[String]) -> String {
    let mut text = String::from(HEADER);
    for line in lines {
        text.push_str(line.trim_end_matches(['\n', '\r']));
        text.push('\n');
    }
    text
}

pub fn is_ours(text: &str) -> bool {
    text.starts_with(HEADER)
}

/// Returns a pg_hba.conf that admits only the superuser on a Unix socket, without a password. The
/// permissions of the socket must keep other OS users out.
pub fn trusting(superuser: &str) -> String {
    format!("local all {} trust\n", quoted(superuser))
}

/// Returns the pg_hba entries that no PostgreSQL version can parse. With such an entry in the file,
/// a running server keeps its current rules and fails at the next start.
pub fn unreadable(entries: &[String]) -> Vec<&str> {
    unreadable_where(entries, None)
}

/// Like [`unreadable`], but for a server of the given version.
pub fn unreadable_to(entries: &[String], version: Version) -> Vec<&str> {
    unreadable_where(entries, Some(version))
}

fn unreadable_where(entries: &[String], version: Option<Version>) -> Vec<&str> {
    let is_readable = |line: &str| is_readable(line, version);
    let joins = version.is_none_or(|version| version.has(Feature::HBA_CONTINUED_LINES));
    let mut bad = Vec::new();
    let mut pending: Option<(usize, String)> = None;
    for (at, entry) in entries.iter().enumerate() {
        for line in entry.split(['\n', '\r']) {
            let (first, mut text) = pending.take().unwrap_or((at, String::new()));
            let continued = line.strip_suffix('\\').filter(|_| joins);
            text.push_str(continued.unwrap_or(line));
            if continued.is_some() {
                pending = Some((first, text));
            } else if !is_readable(&text) && !bad.contains(&first) {
                bad.push(first);
            }
        }
    }
    // An entry may already be listed, if it has an invalid line before its final, continued line.
    if let Some((first, _)) = pending.filter(|(at, text)| !is_readable(text) && !bad.contains(at)) {
        bad.push(first);
    }
    bad.into_iter().map(|at| entries[at].as_str()).collect()
}

fn is_readable(line: &str, version: Option<Version>) -> bool {
    let fields = fields(line);
    let Some(kind) = fields.first() else { return true };
    if INCLUDES.contains(&kind.as_str()) && fields.len() == 2 {
        return version.is_none_or(|version| version.has(Feature::HBA_INCLUDES));
    }
    let Some((_, options)) = rule::method_and_options(&fields) else { return false };
    // Options may also be separated by commas, and quoted option values may contain commas.
    let before = fields.len() - options.len();
    let options = lists(line).into_iter().skip(before).flatten().map(|word| word.text);
    let fields: Vec<String> = fields[..before].iter().cloned().chain(options).collect();
    rule::is_readable(&fields, version)
}

/// Returns the files that a rule includes or names as databases or users (`@admins`), as spelled.
pub fn named_files(entry: &str) -> Vec<String> {
    let lines = || entry.split(['\n', '\r']);
    let words = lines().flat_map(lists).flatten();
    let named = words.filter(|word| !word.is_quoted && word.text.len() > 1);
    let named = named.filter_map(|word| word.text.strip_prefix('@').map(str::to_owned));
    let included = lines().map(fields).filter_map(|fields| match fields.as_slice() {
        [kind, name] if INCLUDES[..2].contains(&kind.as_str()) => Some(name.clone()),
        _ => None,
    });
    named.chain(included).collect()
}

/// Returns the certificate, the key and the CA file in a line of pg_hosts.conf, as spelled. A line
/// that continues the previous one has no host name, so every field that could be a file is returned.
pub fn host_files(line: &str) -> Vec<String> {
    fields(line).into_iter().take(4).filter(|field| !field.is_empty()).collect()
}

pub(super) struct Token {
    /// The token without its quotes.
    pub text: String,
    /// Whether the token starts with a quote. A quoted `"all"` is a name, not a keyword.
    pub is_quoted: bool,
}

impl Token {
    fn new(text: String, line: &str) -> Token {
        Token { text, is_quoted: after_blanks(line).starts_with('"') }
    }
}

/// Splits a line into fields as PostgreSQL's `next_token` does. Blanks separate fields and commas
/// join list items. Inside double quotes, blanks, commas and `#` are ordinary characters.
pub(crate) fn fields(line: &str) -> Vec<String> {
    let texts = |list: Vec<Token>| list.into_iter().map(|word| word.text).collect::<Vec<_>>();
    lists(line).into_iter().map(|list| texts(list).join(",")).collect()
}

/// Like [`fields`], but returns each field as a list of tokens.
pub(super) fn lists(line: &str) -> Vec<Vec<Token>> {
    let mut lists = Vec::new();
    let mut rest = line;
    while let Some((text, mut more, mut after)) = token(rest) {
        let mut list = vec![Token::new(text, rest)];
        while more {
            let Some((next, again, then)) = token(after) else { break };
            list.push(Token::new(next, after));
            (more, after) = (again, then);
        }
        lists.push(list);
        rest = after;
    }
    lists
}

fn after_blanks(line: &str) -> &str {
    line.trim_start_matches([' ', '\t', '\r', ','])
}

/// Returns the first token, whether a comma terminated it, and the remaining text. Returns `None`
/// at the end of the line or at a comment.
fn token(line: &str) -> Option<(String, bool, &str)> {
    let start = after_blanks(line);
    let (mut text, mut in_quote, mut was_quote, mut any) = (String::new(), false, false, false);
    for (at, c) in start.char_indices() {
        match c {
            ' ' | '\t' | '\r' if !in_quote => return Some((text, false, &start[at..])),
            ',' if !in_quote => return Some((text, true, &start[at..])),
            '#' if !in_quote => return any.then_some((text, false, "")),
            _ => {}
        }
        any = true;
        if c != '"' || was_quote {
            text.push(c);
        }
        was_quote = in_quote && c == '"' && !was_quote;
        if c == '"' {
            in_quote = !in_quote;
        }
    }
    any.then_some((text, false, ""))
}

pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_text_is_header_followed_by_lines() {
        let text = file_text(&["local all all trust".into(), "host all all all md5\n".into()]);
        let lines: Vec<_> = text.lines().collect();
        assert!(lines[0].starts_with("# Written by Surus"));
        assert_eq!(lines[1..], ["local all all trust", "host all all all md5"]);
        assert!(is_ours(&text) && !is_ours(lines[1]));
    }

    /// Spec: B-20.
    #[test]
    fn trusting_admits_only_the_superuser_on_a_socket() {
        assert_eq!(trusting("bo\"ss"), "local all \"bo\"\"ss\" trust\n");
    }

    #[test]
    fn unreadable_finds_rules_invalid_in_every_version() {
        let good = "# x| |local all all trust|host all all 127.0.0.1/32 md5 # y|include_dir d\
            |hostssl all all \\|  all cert|host replication rep 10.0.0.0 255.0.0.0 scram-sha-256";
        let lines = |text: &str| text.split('|').map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(unreadable(&lines(good)), Vec::<&str>::new());
        let bad =
            lines("1|hosts all all all md5|host all all md5|local all trust|local all all trust");
        assert_eq!(unreadable(&bad), bad[..4].iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!(unreadable(&lines("o\r\\")), ["o\r\\"], "the entry is reported once");
        assert_eq!(
            unreadable(&lines("local all all trust \\")),
            [""; 0],
            "a continuation at the end of the file is valid"
        );
    }

    /// A server older than 16 fails to start with such a line.
    #[test]
    fn include_directives_require_postgresql_16() {
        let lines = ["include more.conf", "local all all trust", "include_if_exists x # y"];
        let lines = lines.map(str::to_owned);
        let unreadable = |major| unreadable_to(&lines, Version::major_release(major));
        assert_eq!(unreadable(15), [lines[0].as_str(), lines[2].as_str()]);
        assert_eq!(unreadable(16), Vec::<&str>::new());
        let two = [String::from("include a.conf b.conf")];
        assert_eq!(
            unreadable_to(&two, Version::major_release(16)),
            two,
            "neither a directive nor a rule"
        );
    }

    /// PostgreSQL 13 parses each of the two lines as a rule and fails to start.
    #[test]
    fn line_continuation_requires_postgresql_14() {
        let lines = ["local all,\\", "postgres all peer"].map(str::to_owned);
        let bad = |major| unreadable_to(&lines, Version::major_release(major)).len();
        assert_eq!([13, 14].map(bad), [2, 0]);
    }

    /// A `reject` rule must not be dropped because its database name contains `#`.
    #[test]
    fn quotes_commas_and_comments_are_tokenized_like_postgresql() {
        let split = |line: &str| fields(line).join("|");
        assert_eq!(
            split("host \"orders#2\" all 127.0.0.1/32 reject"),
            "host|orders#2|all|127.0.0.1/32|reject"
        );
        assert_eq!(split("host a, b ,\"c d\" all x md5 # no"), "host|a,b|c d|all|x|md5");
        assert_eq!(split("local \"a\"\"b\" x#y"), "local|a\"b|x");
        assert_eq!(split("  # nothing"), "");
        let good = [
            "host \"orders#2\" all 127.0.0.1/32 reject",
            "host a, b \"x y\",z samehost ident map=\"m n\"",
            "hostssl all all all md5 clientcert=verify-ca, clientname=CN",
            "host all all all ldap ldapserver=l,ldapbasedn=\"ou=a,dc=b\"",
            "local all,\\",
            "postgres all peer",
            "local all all trust\nhost all all all md5\n",
        ];
        let lines = good.map(str::to_owned);
        assert_eq!(unreadable(&lines), Vec::<&str>::new());
        for bad in [
            "host all all 10.0.0.1 md5",
            "host all all 10.0.0.1 255.0.0.0",
            "local all all secret",
            "host all \"all 127.0.0.1/32 md5",
            "local all \\",
        ] {
            assert_eq!(unreadable(&[bad.to_owned()]), [bad]);
        }
    }
}
