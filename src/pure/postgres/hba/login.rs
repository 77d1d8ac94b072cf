//! Determines whether pg_hba.conf rules reject a login regardless of its password.
//!
//! The first matching rule decides, and a login that matches no rule is rejected. Some rules cannot
//! be evaluated from their text alone (host names, groups, patterns, other files, TLS). In that
//! case a login is reported as rejected only if it is rejected whether or not the rule matches.
//! Source: the PostgreSQL manual, "The pg_hba.conf File".
use core::net::IpAddr;

use super::rule::{covers, method_and_options};
use super::{Token, fields, lists, quoted, unreadable};

/// A login as the server sees it.
#[derive(Clone, Copy, Debug)]
pub struct Login<'a> {
    pub way: Origin,
    /// The database name, or `None` for physical replication, which has no database.
    pub database: Option<&'a str>,
    pub user: &'a str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Socket,
    /// TCP from this address.
    Address(IpAddr),
    /// TCP from an unknown address.
    Elsewhere,
}

impl Origin {
    /// Returns the origin of a TCP connection from `host`. A host name yields an unknown address.
    pub fn from_host(host: &str) -> Origin {
        match host.parse::<IpAddr>() {
            // The kernel uses 127.0.0.1 as the source address for all of 127.0.0.0/8.
            Ok(IpAddr::V4(ip)) if ip.is_loopback() => Origin::Address(IpAddr::from([127, 0, 0, 1])),
            Ok(ip) => Origin::Address(ip),
            Err(_) => Origin::Elsewhere,
        }
    }
}

impl Login<'_> {
    /// Returns a rule that admits this login with the authentication method `method`.
    pub fn rule(&self, method: &str) -> String {
        let database = if self.database.is_some() { "all" } else { "replication" };
        let user = quoted(self.user);
        match self.way {
            Origin::Socket => format!("local {database} {user} {method}"),
            Origin::Address(ip) => {
                let bits = if ip.is_ipv4() { 32 } else { 128 };
                format!("host {database} {user} {ip}/{bits} {method}")
            }
            Origin::Elsewhere => format!("host {database} {user} samenet {method}"),
        }
    }
}

/// Whether a rule matches, ordered from worst to best. A rule matches as well as its worst field,
/// and a list as well as its best item.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Match {
    No,
    Maybe,
    Yes,
}

/// Returns the reason why the rules reject a login. Returns `None` if they may admit it or if
/// PostgreSQL cannot parse them.
pub fn refusal(rules: &[String], login: &Login) -> Option<String> {
    if !unreadable(rules).is_empty() {
        return None;
    }
    let text = rules.join("\n").replace("\\\n", "");
    for line in text.split(['\n', '\r']) {
        let fields = fields(line);
        let Some(kind) = fields.first() else { continue };
        if kind.starts_with("include") {
            return None;
        }
        let (method, _) = method_and_options(&fields)?;
        match (match_rule(kind, &lists(line), login), method == "reject") {
            (Match::No, _) | (Match::Maybe, true) => {}
            (Match::Yes, true) => {
                return Some(format!("the rule `{}` rejects the connection", line.trim()));
            }
            (Match::Maybe | Match::Yes, false) => return None,
        }
    }
    Some(String::from("no rule matches"))
}

/// A rule that may decide a login.
pub(crate) struct Candidate {
    /// The authentication method. It is empty if the line includes other rules or is invalid.
    pub method: String,
    pub has_options: bool,
}

/// Returns the rules that may match a login, up to the first that certainly does.
pub(crate) fn candidates(rules: &[String], login: &Login) -> Vec<Candidate> {
    let mut found = Vec::new();
    for line in rules.join("\n").replace("\\\n", "").split(['\n', '\r']) {
        let fields = fields(line);
        let Some(kind) = fields.first() else { continue };
        let Some((method, options)) = method_and_options(&fields) else {
            found.push(Candidate { method: String::new(), has_options: false });
            continue;
        };
        let matched = match_rule(kind, &lists(line), login);
        if matched != Match::No {
            found.push(Candidate { method: method.to_owned(), has_options: !options.is_empty() });
        }
        if matched == Match::Yes {
            break;
        }
    }
    found
}

/// Returns true if a rule in the text of a pg_hba.conf may ask `name` for SCRAM authentication,
/// which always fails for a password that is stored as an MD5 hash.
pub fn requires_scram(rules: &str, name: &str) -> bool {
    let login = Login { way: Origin::Elsewhere, database: None, user: name };
    rules.replace("\\\n", "").lines().any(|line| {
        let is_scram = method_and_options(&fields(line)).is_some_and(|it| it.0 == "scram-sha-256");
        let users = lists(line).into_iter().nth(2).unwrap_or_default();
        is_scram && users.iter().any(|word| user(word, &login) != Match::No)
    })
}

fn match_rule(kind: &str, rule: &[Vec<Token>], login: &Login) -> Match {
    let [_, databases, users, address @ ..] = rule else { return Match::No };
    let database = databases.iter().map(|word| database(word, login)).max();
    let user = users.iter().map(|word| user(word, login)).max();
    let parts = [Some(connection(kind, address, login.way)), database, user];
    parts.into_iter().flatten().min().unwrap_or(Match::No)
}

fn connection(kind: &str, address: &[Vec<Token>], way: Origin) -> Match {
    match (kind, way) {
        ("local", Origin::Socket) => Match::Yes,
        ("local", _) | (_, Origin::Socket) => Match::No,
        ("host", way) => network(address, way),
        // The other connection types match only with, or only without, TLS or GSS encryption.
        (_, way) => network(address, way).min(Match::Maybe),
    }
}

fn network(address: &[Vec<Token>], way: Origin) -> Match {
    let word = |at: usize| address.get(at).and_then(|list| list.first());
    let mask = word(1).map_or("", |mask| mask.text.as_str());
    match (word(0), way) {
        (Some(first), _) if keyword(first) == "all" => Match::Yes,
        (Some(first), Origin::Address(client)) => {
            covers(&first.text, mask, client).map_or(Match::Maybe, certain)
        }
        _ => Match::Maybe,
    }
}

fn database(word: &Token, login: &Login) -> Match {
    match (keyword(word), login.database) {
        _ if is_indirect(word) => Match::Maybe,
        ("replication", database) => certain(database.is_none()),
        // `all` does not match replication connections.
        (_, None) => Match::No,
        ("all", _) => Match::Yes,
        ("sameuser", Some(database)) => certain(database == login.user),
        ("samegroup" | "samerole", _) => Match::Maybe,
        (_, Some(database)) => certain(word.text == database),
    }
}

fn user(word: &Token, login: &Login) -> Match {
    match keyword(word) {
        _ if is_indirect(word) => Match::Maybe,
        "all" => Match::Yes,
        _ => certain(word.text == login.user),
    }
}

/// Returns the token if it is unquoted and can therefore be a keyword, or else an empty string.
fn keyword(word: &Token) -> &str {
    if word.is_quoted { "" } else { &word.text }
}

/// Returns true for a pattern, a file of names or a group, which the rule alone cannot resolve.
fn is_indirect(word: &Token) -> bool {
    word.text.starts_with('/') || keyword(word).starts_with(['@', '+'])
}

fn certain(is_match: bool) -> Match {
    if is_match { Match::Yes } else { Match::No }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(rules: &str, way: Origin, database: Option<&str>) -> bool {
        let rules: Vec<String> = rules.split('|').map(str::to_owned).collect();
        refusal(&rules, &Login { way, database, user: "boss" }).is_some()
    }

    /// The rules come from Patroni's examples, Debian and Spilo.
    #[test]
    fn common_rule_sets_admit_surus() {
        let local = Origin::from_host("127.0.0.2");
        for rules in [
            "host replication boss 127.0.0.1/32 md5|host all all 0.0.0.0/0 md5",
            "local all all peer|host all all 127.0.0.1/32 scram-sha-256|host all all ::1/128 md5|\
             local replication all peer|host replication all 127.0.0.1/32 scram-sha-256",
            "local all all trust|hostssl all +zalandos 127.0.0.1/32 pam|host all all 127.0.0.1/32 md5|\
             hostssl replication boss all md5|hostnossl all all all reject|hostssl all all all md5",
            "local all all trust|host all,replication all samenet md5|host all all localhost md5",
        ] {
            for way in [local, Origin::Elsewhere] {
                assert!(!refused(rules, way, Some("postgres")), "{way:?}: {rules}");
                assert!(!refused(rules, way, None), "replication, {way:?}: {rules}");
            }
        }
    }

    #[test]
    fn first_matching_rule_decides() {
        let at = Origin::from_host;
        for (rules, way, is_refused) in [
            ("host all all 10.0.0.0/8 md5", at("10.9.9.9"), false),
            ("host all all 10.0.0.0/8 md5", at("11.0.0.1"), true),
            ("host all all 10.0.0.0 255.0.0.0 md5", at("10.9.9.9"), false),
            ("host all all 10.0.0.0 255.0.0.0 md5", at("11.0.0.1"), true),
            ("host all all ::/0 md5", at("10.0.0.1"), true),
            ("host all all ::/0 md5", at("fd00::1"), false),
            ("host all all fd00::/64 md5", at("fd00:0:0:1::1"), true),
            ("host all all 10.0.0.1/32 reject|host all all all md5", at("10.0.0.1"), true),
            ("host all all 10.0.0.1/32 reject|host all all all md5", at("10.0.0.2"), false),
            ("host all all db1 reject|host all all all md5", at("10.0.0.1"), false),
            ("host all all db1 reject", at("10.0.0.1"), true),
            ("hostssl all all all reject|host all all all md5", at("10.0.0.1"), false),
            ("local all all trust", at("127.0.0.1"), true),
            ("host all all all trust", Origin::Socket, true),
            ("local all all peer", Origin::Socket, false),
            ("local all all reject|local all all trust", Origin::Socket, true),
            ("include more.conf|local all all reject", Origin::Socket, false),
            ("hots all all all md5", Origin::Socket, false),
            ("# nothing|", Origin::Socket, true),
            ("local all \\|all reject|local all all trust", Origin::Socket, true),
        ] {
            let rules = &rules.replace("\\|", "\\\n");
            assert_eq!(refused(rules, way, Some("postgres")), is_refused, "{way:?}: {rules}");
        }
    }

    #[test]
    fn quoted_names_are_distinguished_from_keywords() {
        for (names, login, replication) in [
            ("all all", false, true),
            ("replication all", true, false),
            ("app,postgres boss", false, true),
            ("postgres other,boss", false, true),
            ("app boss", true, true),
            ("postgres other", true, true),
            ("\"all\" boss", true, true),
            ("\"replication\" boss", true, true),
            ("postgres \"all\"", true, true),
            ("sameuser all", true, true),
            ("samerole all", false, true),
            ("@names all", false, false),
            ("/^post all", false, false),
            ("all,replication +admins", false, false),
        ] {
            let rule = format!("host {names} all md5");
            assert_eq!(refused(&rule, Origin::Elsewhere, Some("postgres")), login, "{rule}");
            assert_eq!(refused(&rule, Origin::Elsewhere, None), replication, "{rule}");
        }
    }

    /// The rule that is suggested to the operator must admit the login.
    #[test]
    fn suggested_rule_admits_login() {
        let ways = ["10.0.0.1", "fd00::1", "db1"].map(Origin::from_host);
        for way in ways.into_iter().chain([Origin::Socket]) {
            for database in [None, Some("postgres")] {
                let login = Login { way, database, user: "a \"b\"" };
                let closed =
                    [String::from("local all all reject"), "host all all all reject".into()];
                assert!(refusal(&closed, &login).is_some());
                let rules = [login.rule("scram-sha-256"), closed[0].clone(), closed[1].clone()];
                assert_eq!(refusal(&rules, &login), None, "{rules:?}");
            }
        }
    }

    #[test]
    fn scram_is_required_by_rules_that_may_name_the_user() {
        for (rules, expected) in [
            ("local all all trust\nhost all all ::1/128 scram-sha-256", true),
            ("host replication app,boss all \\\n scram-sha-256", true),
            ("local all +admins scram-sha-256", true),
            ("host all app all scram-sha-256\nhost all boss all md5", false),
            ("# host all all all scram-sha-256", false),
        ] {
            assert_eq!(requires_scram(rules, "boss"), expected, "{rules}");
        }
    }
}
