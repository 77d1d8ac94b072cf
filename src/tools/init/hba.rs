//! The pg_hba rules that the generated hosts need.
use serde_json::{Map, Value};

use super::hosts::{Host, servers};

const METHOD: &str = "scram-sha-256";
/// The keys of `postgresql` that contain a complete pg_hba.conf.
const KEYS: [&str; 4] = ["pg_hba", "pg_hba_primary", "pg_hba_replica", "pg_hba_standby_leader"];
const LOOPBACK: [&str; 2] = ["127.0.0.1/32", "::1/128"];

/// The names of the superuser, the replication role and the rewind role.
pub type Roles<'a> = [&'a str; 3];

/// Returns the rules of a new cluster. Replication is also allowed from the hosts' own subnets, so
/// that a member can be added there without a new rule. Without `clients`, those subnets may log in.
pub fn open(roles: Roles, members: &[Host], clients: &[String], proxies: &[Host]) -> Vec<String> {
    let subnets = [String::from("samenet")];
    let clients = if clients.is_empty() { &subnets[..] } else { clients };
    let logins = own_addresses(members).chain(clients.iter().cloned());
    let logins = logins.chain(proxies.iter().map(Host::hba_address));
    let mut rules = replication(roles, members);
    for rule in logins.map(|from| format!("host all all {from} {METHOD}")) {
        if !rules.contains(&rule) {
            rules.push(rule);
        }
    }
    rules
}

/// Returns the rules of a cluster that admits only its members' roles.
pub fn closed(roles: Roles, members: &[Host]) -> Vec<String> {
    let users = administrators(roles);
    let logins = own_addresses(members).map(|from| format!("host all {users} {from} {METHOD}"));
    replication(roles, members).into_iter().chain(logins).collect()
}

fn own_addresses(members: &[Host]) -> impl Iterator<Item = String> {
    LOOPBACK.map(String::from).into_iter().chain(servers(members).map(Host::hba_address))
}

fn replication([_, replication, rewind]: Roles, members: &[Host]) -> Vec<String> {
    let sources = own_addresses(members).chain(["samenet".into()]);
    let role = quoted(replication);
    let mut rules = vec![String::from("local all all peer")];
    rules.extend(sources.map(|from| format!("host replication {role} {from} {METHOD}")));
    rules.push(format!("host postgres {} samenet {METHOD}", quoted(rewind)));
    rules
}

fn administrators([superuser, _, rewind]: Roles) -> String {
    match superuser == rewind {
        true => quoted(superuser),
        false => format!("{},{}", quoted(superuser), quoted(rewind)),
    }
}

fn quoted(role: &str) -> String {
    let is_plain = role.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') && role != "all";
    if is_plain { role.to_owned() } else { format!("\"{}\"", role.replace('"', "\"\"")) }
}

/// A change of an existing cluster's rules. The addresses are written as in pg_hba.conf.
pub struct Change<'a> {
    pub roles: Roles<'a>,
    /// The servers that must be able to replicate.
    pub servers: Vec<String>,
    /// The addresses from which any role may log in.
    pub clients: Vec<String>,
    /// The address of a lost host, whose rules are removed.
    pub lost: Option<String>,
}

impl Change<'_> {
    /// Returns the changed rules. The first matching rule applies, so the members' rules come
    /// first, and those for clients do not override a rule that rejects.
    pub fn apply(&self, existing: &[&str]) -> Vec<String> {
        let field = |rule: &str, at: usize| rule.split_whitespace().nth(at).map(str::to_owned);
        let uses = |word: &str| existing.iter().any(|it| it.split_whitespace().any(|w| w == word));
        // `md5` also accepts SCRAM passwords, but `scram-sha-256` does not accept MD5 passwords.
        let method = if uses("md5") { "md5" } else { METHOD };
        let kind = if uses("hostssl") && !uses("host") { "hostssl" } else { "host" };
        let rule = |who: &str, from: &str| format!("{kind} {who} {from} {method}");
        let is_lost = |rule: &str| {
            self.lost.is_some() && field(rule, 3) == self.lost && !rule.ends_with("reject")
        };
        let kept =
            Vec::from_iter(existing.iter().filter(|it| !is_lost(it)).map(|it| it.to_string()));
        let mut first = Vec::new();
        for server in &self.servers {
            first.push(rule(&format!("replication {}", quoted(self.roles[1])), server));
            if !kept.contains(&rule("all all", server)) {
                first.push(rule(&format!("all {}", administrators(self.roles)), server));
            }
        }
        let last = self.clients.iter().map(|from| rule("all all", from));
        let mut rules = Vec::from_iter(first.into_iter().filter(|it| !kept.contains(it)));
        rules.extend(kept);
        for rule in last {
            if !rules.contains(&rule) {
                rules.push(rule);
            }
        }
        rules
    }

    /// Applies the change to each list of rules in a `postgresql` section. Returns the lists that
    /// have changed, by their keys.
    pub fn apply_to(&self, section: &mut Value) -> Map<String, Value> {
        let mut changed = Map::new();
        for key in KEYS {
            let Some(list) = section[key].as_array().filter(|it| !it.is_empty()) else { continue };
            let rules = self.apply(&Vec::from_iter(list.iter().filter_map(Value::as_str)));
            if section[key] != Value::from(rules.clone()) {
                section[key] = rules.clone().into();
                changed.insert(key.to_owned(), rules.into());
            }
        }
        changed
    }

    /// Applies the change to a node's file and to the dynamic configuration. Returns the changed
    /// dynamic lists, and the rules that the operator must add to the existing members.
    pub fn apply_to_cluster(
        &self,
        file: &mut Value,
        dynamic: &mut Value,
    ) -> (Map<String, Value>, Option<String>) {
        let is_in_file = !self.apply_to(&mut file["postgresql"]).is_empty();
        let is_managed = [&*file, &*dynamic].iter().any(|it| it["postgresql"]["pg_hba"].is_array());
        let changed = dynamic.get_mut("postgresql").map(|it| self.apply_to(it)).unwrap_or_default();
        let place = match (is_in_file, is_managed) {
            (true, _) => "postgresql.pg_hba in the file of each existing member, and reload them",
            (_, false) => "pg_hba.conf on each existing member, and reload PostgreSQL",
            _ => return (changed, None),
        };
        let rules: String = self.apply(&[]).iter().map(|rule| format!("\n    {rule}")).collect();
        (changed, Some(format!("Add these rules to {place}:{rules}")))
    }
}
