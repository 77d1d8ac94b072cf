//! Compares the pg_hba rules that each site has for its clients as a primary.
use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use super::{Difference, Subject};
use crate::config::Dynamic;
use crate::postgres::hba::fields;
use crate::postgres::hba::rule::{covers, method_and_options};
use crate::postgres::state::Role;

/// Replaces an address that belongs to only one of the sites.
const OWN_NETWORK: &str = "(a site's own network)";

/// A row of `pg_hba_file_rules`. Lists are joined with commas, and an absent value is empty.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rule {
    pub kind: String,
    pub databases: String,
    pub users: String,
    pub address: String,
    pub netmask: String,
    pub method: String,
    /// The options of the method, which may contain a password.
    pub options: String,
}

impl Rule {
    pub(super) fn parse(line: &str) -> Option<Rule> {
        let fields = fields(line);
        let (method, options) = method_and_options(&fields)?;
        let place = &fields[3..fields.len() - options.len() - 1];
        let (address, netmask) = (place.first().cloned(), place.get(1).cloned());
        Some(Rule {
            kind: fields[0].clone(),
            databases: fields[1].clone(),
            users: fields[2].clone(),
            address: address.unwrap_or_default(),
            netmask: netmask.unwrap_or_default(),
            method: method.clone(),
            options: options.join(","),
        })
    }

    /// Returns the rule with its address in CIDR notation and with sorted lists.
    fn normalized(mut self) -> Rule {
        let bits = match std::mem::take(&mut self.netmask).parse() {
            Ok(IpAddr::V4(mask)) => Some(u32::from(mask).count_ones()),
            Ok(IpAddr::V6(mask)) => Some(u128::from(mask).count_ones()),
            Err(_) => None,
        };
        self.address.extend(bits.map(|bits| format!("/{bits}")));
        for list in [&mut self.databases, &mut self.users] {
            let mut names = Vec::from_iter(list.split(','));
            names.sort_unstable();
            *list = names.join(",");
        }
        self
    }

    fn admits(&self, host: &str) -> bool {
        let is_covered = host.parse().ok().and_then(|ip| covers(&self.address, "", ip));
        is_covered.unwrap_or_else(|| self.address.eq_ignore_ascii_case(host))
    }

    /// Returns the address if it is that of one host, which is not the local host.
    fn single_host(&self) -> Option<&str> {
        let host = match self.address.split_once('/') {
            Some((host, bits)) => {
                (bits == if host.contains(':') { "128" } else { "32" }).then_some(host)?
            }
            None => &self.address,
        };
        let others = ["", "all", "samehost", "samenet", "localhost", "127.0.0.1", "::1"];
        (!others.contains(&host) && !host.starts_with('.')).then_some(host)
    }

    fn is_only_for(&self, roles: &[&str]) -> bool {
        self.users.split(',').all(|user| roles.contains(&user))
    }

    /// Returns the rule without its options.
    fn text(&self) -> String {
        let fields = [&self.kind, &self.databases, &self.users, &self.address, &self.method];
        Vec::from_iter(fields.into_iter().map(String::as_str).filter(|it| !it.is_empty())).join(" ")
    }
}

/// Returns the rules of a server's file, unless they depend on its present role.
pub(super) fn as_primary(loaded: &[Rule], dynamic: Option<&Dynamic>) -> Vec<Rule> {
    let settings = dynamic.map(|it| &it.postgresql).filter(|all| {
        let roles = [&all.for_primary, &all.for_replica, &all.for_standby_leader];
        roles.iter().any(|role| role.pg_hba.is_some())
    });
    let rules = match settings.and_then(|all| all.clone().in_role(Role::Primary).pg_hba) {
        Some(entries) => entries.iter().flat_map(|it| it.lines()).filter_map(Rule::parse).collect(),
        None => loaded.to_vec(),
    };
    rules.into_iter().map(Rule::normalized).collect()
}

/// Returns each distinct rule for clients: first as it is compared, and then as it is written.
fn for_clients<'a>(
    rules: &'a [Rule],
    hosts: [&Vec<String>; 2],
    roles: &[&str],
) -> Vec<(Rule, &'a Rule)> {
    // The other site's list of hosts may be incomplete, but each member has a rule for replication.
    let replicating =
        rules.iter().filter(|it| it.databases == "replication" && it.is_only_for(roles));
    let known = hosts.into_iter().flatten().map(String::as_str);
    let members = Vec::from_iter(replicating.filter_map(Rule::single_host).chain(known));
    let mut found: Vec<(Rule, &Rule)> = Vec::new();
    for rule in rules {
        let is_general = rule.users == "all" && ["all", "replication"].contains(&&*rule.databases);
        let is_from_member = rule.single_host().is_some_and(|host| members.contains(&host));
        let [first, second] = hosts.map(|site| site.iter().any(|host| rule.admits(host)));
        let address = if first != second { OWN_NETWORK } else { &rule.address };
        let compared = Rule { address: address.to_owned(), ..rule.clone() };
        let is_for_members = rule.is_only_for(roles) || is_general && is_from_member;
        if !is_for_members && found.iter().all(|(earlier, _)| *earlier != compared) {
            found.push((compared, rule));
        }
    }
    found
}

/// Returns the differences. `roles` are those that the members use.
pub(super) fn compare(
    sites: &[Vec<Rule>; 2],
    hosts: [&Vec<String>; 2],
    roles: &[&str],
) -> Vec<Difference> {
    let [primary, standby] = sites.each_ref().map(|rules| for_clients(rules, hosts, roles));
    let mut texts = Vec::new();
    for (site, own, other) in [("primary", &primary, &standby), ("standby", &standby, &primary)] {
        let theirs = BTreeSet::from_iter(other.iter().map(|(rule, _)| rule));
        let their_texts = BTreeSet::from_iter(theirs.iter().map(|rule| rule.text()));
        for (rule, written) in own.iter().filter(|(rule, _)| !theirs.contains(rule)) {
            let text = written.text();
            texts.push(match their_texts.contains(&rule.text()) {
                true => format!("the rule `{text}` has different options on the sites"),
                false => format!("only the {site} site has the rule `{text}`"),
            });
        }
    }
    texts.sort();
    texts.dedup();
    if texts.is_empty() && has_other_precedence(&primary, &standby) {
        texts.push("the sites have their pg_hba rules in a different order".into());
    }
    let of_text = |text| Difference { subject: Subject::PgHba, text, weakens_durability: false };
    texts.into_iter().map(of_text).collect()
}

/// Returns true if two rules that authenticate differently have changed places. The first matching
/// rule applies. Both lists must have the same rules.
fn has_other_precedence(primary: &[(Rule, &Rule)], standby: &[(Rule, &Rule)]) -> bool {
    let mut places = BTreeMap::new();
    for (place, (rule, _)) in standby.iter().enumerate() {
        places.entry(rule).or_insert(place);
    }
    // For local and for other rules: the last place so far, and the last one of another method.
    let mut last = [[None::<(usize, (&str, &str))>; 2]; 2];
    primary.iter().any(|(rule, _)| {
        let Some(&place) = places.get(rule) else { return false };
        let own = (place, (rule.method.as_str(), rule.options.as_str()));
        let [first, second] = &mut last[usize::from(rule.kind == "local")];
        let other = [*first, *second].into_iter().flatten().find(|it| it.1 != own.1);
        if first.is_none_or(|it| it.0 < place) {
            (*first, *second) = (Some(own), other);
        }
        other.is_some_and(|it| it.0 > place)
    })
}
