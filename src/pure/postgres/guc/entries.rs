//! Lists the configured values that Surus writes into PostgreSQL's configuration files, in the
//! units in which PostgreSQL accepts or refuses them.
use serde_json::{Map, Value};

use super::managed::{is_on_command_line, owned_values};
use super::recovery::{Upstream, standby_parameters};
use super::settings::{Parameters, parameter_text, to_validate};
use crate::config::section::by_role::without_role;
use crate::config::{PostgresSettings, StandbyCluster};
use crate::postgres::hba::{fields, named_files};
use crate::postgres::state::Role;
use crate::postgres::version::Version;

/// The keys of the section `postgresql` whose values reach PostgreSQL's files.
const WRITTEN: [&str; 4] = ["parameters", "recovery_conf", "pg_hba", "pg_ident"];
/// The keys of the section `standby_cluster` whose values reach those files unmodified.
const WRITTEN_OF_STANDBY_CLUSTER: [&str; 3] =
    ["restore_command", "archive_cleanup_command", "recovery_min_apply_delay"];

pub const ROLES: [Role; 3] = [Role::Primary, Role::Replica, Role::StandbyLeader];

/// The kind of configuration that an entry belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Parameter,
    Recovery,
    StandbyCluster,
    Hba,
    Ident,
}

/// One setting of postgresql.conf, or one rule of pg_hba.conf or pg_ident.conf.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    pub kind: Kind,
    /// The configuration key that contains the entry, such as `postgresql.parameters_replica`.
    pub section: String,
    /// The name of the setting; empty for a rule.
    pub name: String,
    /// The value of the setting, or the text of the rule including its continuation lines.
    pub text: String,
}

impl Entry {
    /// Returns the full configuration key. All rules of a list have the same key.
    pub fn key(&self) -> String {
        match self.is_rule() {
            true => self.section.clone(),
            false => format!("{}.{}", self.section, self.name),
        }
    }

    pub fn is_rule(&self) -> bool {
        matches!(self.kind, Kind::Hba | Kind::Ident)
    }

    /// Returns true if this entry is the parameter `name`, in any letter case.
    pub fn is_parameter(&self, name: &str) -> bool {
        self.kind == Kind::Parameter && self.name.eq_ignore_ascii_case(name)
    }

    /// Returns true if the text contains only comments and white space.
    pub fn is_blank(&self) -> bool {
        self.text.lines().all(|line| fields(line).is_empty())
    }

    /// Returns true if this rule refers to other files, which PostgreSQL looks for relative to the
    /// file that contains the rule.
    pub fn refers_to_files(&self) -> bool {
        let is_optional_include =
            |line: &str| fields(line).first().is_some_and(|word| word == "include_if_exists");
        self.is_rule()
            && (!named_files(&self.text).is_empty() || self.text.lines().any(is_optional_include))
    }
}

/// Returns one entry for each of the settings.
pub fn of_settings(kind: Kind, section: &str, settings: &Parameters) -> Vec<Entry> {
    let entry = |(name, text): (&String, &String)| Entry {
        kind,
        section: section.to_owned(),
        name: name.clone(),
        text: text.clone(),
    };
    settings.iter().map(entry).collect()
}

/// Returns one entry per rule. An empty list still produces a file, so it yields one blank entry.
pub fn of_rules(kind: Kind, section: &str, lines: &[String]) -> Vec<Entry> {
    let mut texts: Vec<String> = Vec::new();
    for line in lines.iter().map(|line| line.trim_end_matches(['\n', '\r'])) {
        match texts.last_mut().filter(|text| text.ends_with('\\')) {
            Some(text) => text.extend(["\n", line]),
            None => texts.push(line.to_owned()),
        }
    }
    if texts.is_empty() {
        texts.push(String::new());
    }
    let entry = |text| Entry { kind, section: section.to_owned(), name: String::new(), text };
    texts.into_iter().map(entry).collect()
}

/// Returns the entries of a server that has `role` and runs with `parameters`.
///
/// The recovery settings are included for every role, so that a change of role or upstream server
/// needs no new check. `hba_file` and `ident_file` are excluded, because a check uses
/// scratch files.
pub fn of_server(
    settings: &PostgresSettings,
    role: Role,
    parameters: &Parameters,
    standby_cluster: Option<&StandbyCluster>,
) -> Vec<Entry> {
    let (own, suffix) = settings.of_role(role);
    let mut entries = of_settings(Kind::Parameter, "postgresql.parameters", parameters);
    entries.retain(|entry| !entry.is_parameter("hba_file") && !entry.is_parameter("ident_file"));
    for entry in entries.iter_mut().filter(|entry| own.parameters.contains_key(&entry.name)) {
        entry.section.push_str(suffix);
    }
    // Of two conflicting entries PostgreSQL rejects the later one. The command-line parameters come
    // first, because other parameters depend on them.
    entries.sort_by_key(|entry| !is_on_command_line(&entry.name));

    let recovery = configured_recovery(&settings.recovery_conf, None);
    entries.extend(of_settings(Kind::Recovery, "postgresql.recovery_conf", &recovery));
    let remote = configured_recovery(&Map::new(), standby_cluster);
    entries.extend(of_settings(Kind::StandbyCluster, "standby_cluster", &remote));

    let lists = [
        (Kind::Hba, "postgresql.pg_hba", &own.pg_hba, &settings.pg_hba),
        (Kind::Ident, "postgresql.pg_ident", &own.pg_ident, &settings.pg_ident),
    ];
    for (kind, section, for_role, for_all) in lists {
        match (for_role, for_all) {
            (Some(lines), _) => {
                entries.extend(of_rules(kind, &format!("{section}{suffix}"), lines))
            }
            (None, Some(lines)) => entries.extend(of_rules(kind, section, lines)),
            (None, None) => {}
        }
    }
    entries
}

/// Returns the entries for `role` with the values as the operator wrote them, before Surus replaces
/// unusable values with defaults.
pub fn as_configured(
    settings: &PostgresSettings,
    role: Role,
    version: Version,
    standby_cluster: Option<&StandbyCluster>,
) -> Vec<Entry> {
    let in_role = settings.clone().in_role(role);
    let mut parameters = to_validate(&in_role.parameters, None);
    for (name, default) in owned_values(|_| None, version, &mut Vec::new()) {
        let given = in_role.parameter(name).and_then(|value| parameter_text(name, value));
        parameters.retain(|other, _| !other.eq_ignore_ascii_case(name));
        parameters.insert(name.to_owned(), given.unwrap_or(default));
    }
    of_server(settings, role, &parameters, standby_cluster)
}

/// Returns the recovery settings of a standby that come from the configuration, without the
/// settings that Surus generates.
fn configured_recovery(
    recovery_conf: &Map<String, Value>,
    standby_cluster: Option<&StandbyCluster>,
) -> Parameters {
    let generated = standby_parameters(&Map::new(), Upstream::default());
    let upstream = Upstream { standby_cluster, leads_standby_cluster: true, ..Upstream::default() };
    let mut all = standby_parameters(recovery_conf, upstream);
    all.retain(|name, _| !generated.contains_key(name));
    all
}

/// The effect of a change of the dynamic configuration on PostgreSQL's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    None,
    OnlyRemoves,
    Writes,
}

/// Returns the effect of a patch.
pub fn effect_of(change: &Value) -> Effect {
    if change.get("postgresql") == Some(&Value::Null) {
        return Effect::OnlyRemoves.max(effect_in(change, "standby_cluster"));
    }
    effect_in(change, "postgresql").max(effect_in(change, "standby_cluster"))
}

fn effect_in(change: &Value, section: &str) -> Effect {
    let keys: &[&str] =
        if section == "postgresql" { &WRITTEN } else { &WRITTEN_OF_STANDBY_CLUSTER };
    let given = change[section].as_object().into_iter().flatten();
    let written = given.filter(|(key, _)| keys.contains(&without_role(key)));
    let effects = written.map(|(_, value)| match value {
        Value::Null => Effect::OnlyRemoves,
        Value::Object(values) if values.values().all(Value::is_null) => Effect::OnlyRemoves,
        _ => Effect::Writes,
    });
    effects.max().unwrap_or(Effect::None)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn effect_of_change_depends_on_written_keys() {
        for (change, effect) in [
            (json!({"ttl": 30, "postgresql": {"use_slots": true}}), Effect::None),
            (json!({"standby_cluster": {"host": "a"}}), Effect::None),
            (json!({"postgresql": null}), Effect::OnlyRemoves),
            (
                json!({"postgresql": {"parameters": {"a": null}, "pg_hba": null}}),
                Effect::OnlyRemoves,
            ),
            (json!({"postgresql": {"pg_ident_replica": []}}), Effect::Writes),
            (json!({"standby_cluster": {"recovery_min_apply_delay": 1}}), Effect::Writes),
        ] {
            assert_eq!(effect_of(&change), effect, "{change}");
        }
    }

    #[test]
    fn continued_rule_is_one_entry() {
        let lines = ["local all \\\n", "all peer", "# comment"].map(String::from);
        let texts: Vec<_> = of_rules(Kind::Hba, "", &lines).into_iter().map(|it| it.text).collect();
        assert_eq!(texts, ["local all \\\nall peer", "# comment"]);
    }
}
