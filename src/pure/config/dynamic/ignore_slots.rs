//! Parses `ignore_slots`, which lists the replication slots that the operator manages.
use serde::Serialize;
use serde_json::{Map, Value};

use super::unusable::Findings;
use crate::config::parse::reader::Section;
use crate::config::parse::tree::Node;

/// The slot properties that a rule may specify.
const PROPERTIES: [&str; 4] = ["name", "type", "database", "plugin"];

/// A rule of `ignore_slots`. It matches the slots that have all the specified properties.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct IgnoredSlot {
    /// Name of the slot. `None` matches any.
    pub name: Option<String>,
    /// `physical` or `logical`. `None` matches both.
    pub kind: Option<String>,
    /// The database of a logical slot. `None` matches any.
    pub database: Option<String>,
    /// The output plugin of a logical slot. `None` matches any.
    pub plugin: Option<String>,
}

impl IgnoredSlot {
    /// Returns true if the rule matches this slot. A physical slot has no database or plugin.
    pub fn covers(&self, name: &str, physical: bool, database: &str, plugin: &str) -> bool {
        let kind = if physical { "physical" } else { "logical" };
        let wanted = [&self.name, &self.kind, &self.database, &self.plugin];
        let has = [name, kind, database, plugin];
        wanted.iter().zip(has).all(|(wanted, has)| wanted.as_deref().is_none_or(|it| it == has))
    }
}

/// Returns true for an `ignore_slots` entry that cannot match any slot, for example because it has
/// an unknown property or type, or combines `physical` with a database or plugin.
pub fn covers_nothing(rule: &Value) -> bool {
    let Some(rule) = rule.as_object().filter(|rule| !rule.is_empty()) else { return true };
    let decodes = rule.contains_key("database") || rule.contains_key("plugin");
    let known = |key: &String| PROPERTIES.contains(&key.as_str());
    let can_match = match rule.get("type").and_then(Value::as_str) {
        Some("physical") => !decodes,
        Some("logical") | None => true,
        Some(_) => false,
    };
    !rule.keys().all(known) || !can_match
}

/// Parses the dynamic configuration's rules. An entry that cannot match is skipped with a warning.
pub(crate) fn read(top: &Section, findings: &Findings) -> Vec<IgnoredSlot> {
    let list = top.get("ignore_slots").map(Node::value).unwrap_or_default();
    if !list.is_null() && !list.is_array() {
        top.fault("ignore_slots", "must be a list of rules such as {name: SLOT}");
    }
    if list.as_array().into_iter().flatten().any(covers_nothing) {
        let remedy = "write {name: SLOT}, with type, database and plugin as needed";
        findings.add(top, "ignore_slots", "has invalid entries that match no slot", remedy);
    }
    let rules = list.as_array().into_iter().flatten().filter(|rule| !covers_nothing(rule));
    let rules = rules.filter_map(Value::as_object);
    if rules.clone().flat_map(Map::values).any(|value| !value.is_string() && !value.is_null()) {
        let problem = "has a rule with a value that is not a string";
        findings.add(top, "ignore_slots", problem, "that value matches every slot");
    }
    let text = |rule: &Map<String, Value>, key: &str| {
        rule.get(key).and_then(Value::as_str).map(str::to_string)
    };
    let read = |rule| IgnoredSlot {
        name: text(rule, "name"),
        kind: text(rule, "type"),
        database: text(rule, "database"),
        plugin: text(rule, "plugin"),
    };
    rules.map(read).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::config::Dynamic;

    /// Spec: SL-49.
    #[test]
    fn rule_that_cannot_match_causes_warning() {
        let warns = |rule: Value| {
            let read = Dynamic::from_value(Some(&json!({"ignore_slots": [rule]})));
            assert_eq!(read.ignored_slots.is_empty(), !read.warnings.is_empty(), "{read:?}");
            !read.warnings.is_empty()
        };
        assert!(warns(json!({})) && warns(json!("barman")) && warns(json!({"nmae": "x"})));
        assert!(warns(json!({"type": "physical", "plugin": "wal2json"})));
        assert!(
            !warns(json!({"name": "x"})) && !warns(json!({"plugin": "wal2json", "database": "d"}))
        );
    }
}
