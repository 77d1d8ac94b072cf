//! Settings of PostgreSQL that count in one role only: `parameters_primary`, `pg_hba_replica` and
//! their like.
use serde::Serialize;
use serde_json::{Map, Value};

use crate::config::PostgresSettings;
use crate::config::parse::reader::Section;
use crate::postgres::guc::managed::is_owned;
use crate::postgres::state::Role;

/// Settings that count while PostgreSQL has one certain role.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct RoleSettings {
    /// They lie over `parameters`; empty: none.
    pub parameters: Map<String, Value>,
    /// Lines of pg_hba.conf in place of `pg_hba`; `None`: that counts.
    pub pg_hba: Option<Vec<String>>,
    /// Lines of pg_ident.conf in place of `pg_ident`; `None`: that counts.
    pub pg_ident: Option<Vec<String>>,
}

const KEYS: [&str; 3] = ["parameters", "pg_hba", "pg_ident"];
const SUFFIXES: [&str; 3] = ["_primary", "_replica", "_standby_leader"];

/// `pg_hba` of `pg_hba_replica`: a key for one role is judged as the one for all of them.
pub fn without_role(key: &str) -> &str {
    let bare = SUFFIXES.iter().find_map(|suffix| key.strip_suffix(suffix));
    bare.filter(|bare| KEYS.contains(bare)).unwrap_or(key)
}

/// True for `parameters` and the same for one role.
pub fn holds_parameters(key: &str) -> bool {
    without_role(key) == "parameters"
}

/// The settings whose keys end in `_SUFFIX`. An empty one is none, as Patroni has it for
/// parameters.
pub(crate) fn read(section: &Section, suffix: &str) -> RoleSettings {
    if section.entries().is_empty() {
        return RoleSettings::default();
    }
    let key = |name: &str| format!("{name}_{suffix}");
    let lines = |name: &str| section.lines(&key(name)).filter(|lines| !lines.is_empty());
    let mut parameters = section.map(&key("parameters")).unwrap_or_default();
    let place = section.child(&key("parameters"));
    parameters.retain(|name, _| {
        let counts = !is_owned(name);
        if !counts {
            place.warn(name, "has no effect for one role alone; set it in `parameters`");
        }
        counts
    });
    RoleSettings { parameters, pg_hba: lines("pg_hba"), pg_ident: lines("pg_ident") }
}

impl RoleSettings {
    /// One node's own over those of all nodes, each key as a whole.
    pub(crate) fn over(&self, all: &RoleSettings) -> RoleSettings {
        let own = !self.parameters.is_empty();
        RoleSettings {
            parameters: if own { &self.parameters } else { &all.parameters }.clone(),
            pg_hba: self.pg_hba.clone().or_else(|| all.pg_hba.clone()),
            pg_ident: self.pg_ident.clone().or_else(|| all.pg_ident.clone()),
        }
    }
}

impl PostgresSettings {
    /// The value of a parameter, which may be written in any case, as in postgresql.conf.
    pub fn parameter(&self, wanted: &str) -> Option<&Value> {
        let mut all = self.parameters.iter();
        all.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
    }

    /// Returns the settings that apply only to `role`, and the suffix of their keys.
    pub(crate) fn of_role(&self, role: Role) -> (&RoleSettings, &'static str) {
        match role {
            Role::Primary | Role::Promoted => (&self.for_primary, "_primary"),
            Role::StandbyLeader => (&self.for_standby_leader, "_standby_leader"),
            Role::Replica | Role::Demoted | Role::Uninitialized => (&self.for_replica, "_replica"),
        }
    }

    /// The settings in force while PostgreSQL has this role.
    pub fn in_role(mut self, role: Role) -> PostgresSettings {
        let own = self.of_role(role).0.clone();
        for (name, value) in &own.parameters {
            self.parameters.retain(|other, _| !other.eq_ignore_ascii_case(name));
            self.parameters.insert(name.clone(), value.clone());
        }
        self.pg_hba = own.pg_hba.or(self.pg_hba);
        self.pg_ident = own.pg_ident.or(self.pg_ident);
        self
    }

    /// True when another role may mean other settings.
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
    fn each_role_has_its_own_over_those_of_all() {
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
        assert_eq!(primary.parameter("work_mem"), Some(&json!("9MB")), "in any case");
        assert_eq!(primary.parameter("work"), None);
        assert_eq!(Value::Object(primary.parameters), expected);
        assert_eq!(primary.pg_hba.expect("for all")[0], "local all all trust");
        assert_eq!(primary.pg_ident.expect("its own")[0], "a b c");
        let replica = settings(Role::Replica);
        assert_eq!(replica.parameters["work_mem"], "1MB");
        assert_eq!(replica.pg_hba.expect("its own")[0], "local all all reject");
        let standby_leader = settings(Role::StandbyLeader);
        assert_eq!(standby_leader.pg_hba.expect("for all")[0], "local all all trust");
        assert_eq!(standby_leader.pg_ident, None);
        for (role, like) in [(Role::Promoted, Role::Primary), (Role::Demoted, Role::Replica)] {
            assert_eq!(settings(role), settings(like), "{role:?}");
        }
    }
}
