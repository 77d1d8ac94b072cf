//! Handles role-specific PostgreSQL settings, such as `parameters_primary` and `pg_hba_replica`.
use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::{Map, Value};

use crate::config::PostgresSettings;
use crate::config::parse::reader::Section;
use crate::postgres::guc::managed::is_owned;
use crate::postgres::state::Role;

/// Settings that apply while PostgreSQL has a particular role.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct RoleSettings {
    /// Parameters that override the common `parameters`.
    pub parameters: Map<String, Value>,
    /// Lines of pg_hba.conf that replace the common `pg_hba`, if set.
    pub pg_hba: Option<Vec<String>>,
    /// Lines of pg_ident.conf that replace the common `pg_ident`, if set.
    pub pg_ident: Option<Vec<String>>,
}

const KEYS: [&str; 3] = ["parameters", "pg_hba", "pg_ident"];
const SUFFIXES: [&str; 3] = ["_primary", "_replica", "_standby_leader"];

/// Strips the role suffix from a key, for example `pg_hba_replica` to `pg_hba`. A role-specific key
/// is validated like the common key.
pub fn without_role(key: &str) -> &str {
    let bare = SUFFIXES.iter().find_map(|suffix| key.strip_suffix(suffix));
    bare.filter(|bare| KEYS.contains(bare)).unwrap_or(key)
}

/// Returns true for `parameters` and its role-specific variants.
pub fn holds_parameters(key: &str) -> bool {
    without_role(key) == "parameters"
}

/// Parses the keys that end in `_SUFFIX`. An empty value is absent, as for Patroni's parameters.
pub(crate) fn read(section: &Section, suffix: &str) -> RoleSettings {
    if section.entries().is_empty() {
        return RoleSettings::default();
    }
    let key = |name: &str| format!("{name}_{suffix}");
    let lines = |name: &str| section.lines(&key(name)).filter(|lines| !lines.is_empty());
    let mut parameters = section.map(&key("parameters")).unwrap_or_default();
    let place = section.child(&key("parameters"));
    parameters.retain(|name, _| {
        let applies = !is_owned(name);
        if !applies {
            place.warn(name, "has no effect for one role only; set it in `parameters`");
        }
        applies
    });
    RoleSettings { parameters, pg_hba: lines("pg_hba"), pg_ident: lines("pg_ident") }
}

/// Appends the `new` parameters. Each replaces every earlier spelling of its name.
pub(crate) fn override_parameters<'a>(
    parameters: &mut Map<String, Value>,
    new: impl Iterator<Item = (&'a String, &'a Value)> + Clone,
) {
    let last = BTreeMap::from_iter(new.clone().map(|(name, _)| (name.to_ascii_lowercase(), name)));
    if !last.is_empty() {
        parameters.retain(|name, _| !last.contains_key(&name.to_ascii_lowercase()));
    }
    let new = new.filter(|(name, _)| last[&name.to_ascii_lowercase()] == *name);
    parameters.extend(new.map(|(name, value)| (name.clone(), value.clone())));
}

impl RoleSettings {
    /// Returns this node's settings merged over the cluster-wide ones. Each key is replaced whole.
    pub(crate) fn merged_over(&self, all: &RoleSettings) -> RoleSettings {
        let own = !self.parameters.is_empty();
        RoleSettings {
            parameters: if own { &self.parameters } else { &all.parameters }.clone(),
            pg_hba: self.pg_hba.clone().or_else(|| all.pg_hba.clone()),
            pg_ident: self.pg_ident.clone().or_else(|| all.pg_ident.clone()),
        }
    }
}

impl PostgresSettings {
    /// Returns the value of a parameter. Names are case-insensitive, as in postgresql.conf.
    pub fn parameter(&self, wanted: &str) -> Option<&Value> {
        let mut all = self.parameters.iter();
        all.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
    }

    /// Returns the names of the parameters in lower case.
    pub fn parameter_names(&self) -> BTreeSet<String> {
        self.parameters.keys().map(|name| name.to_ascii_lowercase()).collect()
    }

    /// Returns the settings that apply only to `role`, and the suffix of their keys.
    pub(crate) fn of_role(&self, role: Role) -> (&RoleSettings, &'static str) {
        match role {
            Role::Primary | Role::Promoted => (&self.for_primary, "_primary"),
            Role::StandbyLeader => (&self.for_standby_leader, "_standby_leader"),
            Role::Replica | Role::Demoted | Role::Uninitialized => (&self.for_replica, "_replica"),
        }
    }

    /// Returns the effective settings for PostgreSQL in this role.
    pub fn in_role(mut self, role: Role) -> PostgresSettings {
        let own = self.of_role(role).0.clone();
        override_parameters(&mut self.parameters, own.parameters.iter());
        self.pg_hba = own.pg_hba.or(self.pg_hba);
        self.pg_ident = own.pg_ident.or(self.pg_ident);
        self
    }

    /// Returns true if any role-specific settings exist.
    pub fn depend_on_role(&self) -> bool {
        let all = [&self.for_primary, &self.for_replica, &self.for_standby_leader];
        all.into_iter().any(|own| *own != RoleSettings::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Dynamic;
    use serde_json::json;

    /// Spec: PR-5.
    #[test]
    fn role_settings_override_common_settings() {
        let all = json!({"postgresql": {
            "parameters": {"work_mem": "1MB", "max_connections": 50},
            "parameters_primary": {"WORK_MEM": "9MB", "Max_Connections": 7},
            "parameters_replica": {}, "parameters_standby_leader": null,
            "pg_hba": ["local all all trust"], "pg_hba_replica": ["local all all reject"],
            "pg_hba_standby_leader": [], "pg_ident_primary": ["a b c"]}});
        let dynamic = Dynamic::from_value(Some(&all));
        let warned = "postgresql.parameters_primary.Max_Connections: has no effect for one role";
        assert!(dynamic.warnings.len() == 1 && dynamic.warnings[0].contains(warned), "{dynamic:?}");
        let settings = |role| dynamic.postgresql.clone().in_role(role);
        let primary = settings(Role::Primary);
        let expected = json!({"WORK_MEM": "9MB", "max_connections": 50});
        assert_eq!(
            primary.parameter("work_mem"),
            Some(&json!("9MB")),
            "names are case-insensitive"
        );
        assert_eq!(primary.parameter("work"), None);
        assert_eq!(Value::Object(primary.parameters), expected);
        assert_eq!(primary.pg_hba.expect("the common rules")[0], "local all all trust");
        assert_eq!(primary.pg_ident.expect("the role's rules")[0], "a b c");
        let replica = settings(Role::Replica);
        assert_eq!(replica.parameters["work_mem"], "1MB");
        assert_eq!(replica.pg_hba.expect("the role's rules")[0], "local all all reject");
        let standby_leader = settings(Role::StandbyLeader);
        assert_eq!(standby_leader.pg_hba.expect("the common rules")[0], "local all all trust");
        assert_eq!(standby_leader.pg_ident, None);
        for (role, like) in [(Role::Promoted, Role::Primary), (Role::Demoted, Role::Replica)] {
            assert_eq!(settings(role), settings(like), "{role:?}");
        }
    }
}
