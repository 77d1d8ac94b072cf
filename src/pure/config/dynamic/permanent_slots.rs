//! Parses the dynamic configuration's permanent slots, which exist without a member claiming them.
use serde_json::Value;

use super::unusable::Findings;
use crate::config::parse::reader::Section;
use crate::config::parse::tree::Node;
use crate::config::section::postgresql_parse;
use crate::config::{Decoding, PermanentSlot};
use crate::postgres::slot::slot_name;

/// The aliases of the key in Patroni's order of precedence. The first non-empty one is used.
pub const KEYS: [&str; 3] = ["permanent_replication_slots", "permanent_slots", "slots"];

const NOT_CREATED: &str = "the slot is not created";

/// Returns the reason why no node could create this slot, worded to follow the slot's name. As in
/// Patroni, a slot without `type` is physical unless it has everything that a logical slot needs.
pub fn obstacle(slot: &Value) -> Option<&'static str> {
    // YAML parses an all-digit name as a number.
    let is_set = |key: &str| {
        slot[key].is_number() || slot[key].as_str().is_some_and(|text| !text.is_empty())
    };
    match slot["type"].as_str() {
        None if slot["type"].is_null() => None,
        Some("physical") => None,
        Some("logical") if is_set("database") && is_set("plugin") => None,
        Some("logical") => Some("is logical and needs `database` and `plugin`"),
        _ => Some("has a `type` that is neither physical nor logical"),
    }
}

/// Parses the slots under the first non-empty alias of the key.
pub(crate) fn read(top: &Section, findings: &Findings) -> Vec<PermanentSlot> {
    let mut filled = KEYS.into_iter().filter(|key| !top.child(key).entries().is_empty());
    let Some(first) = filled.next() else { return Vec::new() };
    for other in filled {
        top.warn(other, format!("is ignored because `{first}` is set; list all slots there"));
    }
    let section = top.child(first);
    section
        .entries()
        .iter()
        .filter_map(|(name, _)| permanent_slot(&section, name, findings))
        .collect()
}

fn permanent_slot(section: &Section, name: &str, findings: &Findings) -> Option<PermanentSlot> {
    let slot = PermanentSlot { name: slot_name(name), ..PermanentSlot::default() };
    if slot.name != name {
        let consequence = format!("the slot is created as `{}`", slot.name);
        findings.add(section, name, "is not a valid slot name", &consequence);
    }
    if !postgresql_parse::is_map(section, name) {
        let is_misread = match section.filled(name).map(Node::value) {
            Some(Value::String(text)) => text != "physical",
            Some(Value::Array(items)) => !items.is_empty(),
            _ => false,
        };
        if is_misread {
            let problem = "must be a map such as {type: physical}";
            findings.add(section, name, problem, "a physical slot is created");
        }
        return Some(slot);
    }
    let own = section.child(name);
    for (key, _) in own.entries() {
        let known = ["type", "database", "plugin", "cluster_type", "keep_unready"];
        if !known.contains(&key.as_str()) {
            own.warn(key, "is unknown and has no effect; remove it");
        }
    }
    let (database, plugin) = (own.text("database"), own.text("plugin"));
    let logical = match (own.text("type").as_deref(), database, plugin) {
        (None | Some("logical"), Some(database), Some(plugin)) => {
            Some(Decoding { database, plugin })
        }
        (Some("logical"), ..) => {
            let problem = "is a logical slot and needs `database` and `plugin`";
            findings.add(section, name, problem, NOT_CREATED);
            return None;
        }
        (None, Some(_), None) | (None, None, Some(_)) => {
            section.warn(name, "is a physical slot; a logical slot needs `database` and `plugin`");
            None
        }
        (None | Some("physical"), ..) => None,
        (Some(_), ..) => {
            findings.add(&own, "type", "must be physical or logical", NOT_CREATED);
            return None;
        }
    };
    if logical.is_some() {
        // Logical decoding needs a primary, which a standby cluster does not have.
        return Some(PermanentSlot {
            logical,
            in_standby_cluster: Some(false),
            keep_unready: own.flag("keep_unready").unwrap_or(false),
            ..slot
        });
    }
    if own.get("keep_unready").is_some() {
        own.warn("keep_unready", "has no effect on a physical slot; remove it");
    }
    Some(PermanentSlot { in_standby_cluster: in_standby_cluster(&own, findings), ..slot })
}

fn in_standby_cluster(slot: &Section, findings: &Findings) -> Option<bool> {
    match slot.text("cluster_type").as_deref() {
        None => None,
        Some("primary") => Some(false),
        Some("standby") => Some(true),
        Some(other) => {
            let problem = format!("must be primary or standby, but is `{other}`");
            findings.add(slot, "cluster_type", &problem, "the value is ignored");
            None
        }
    }
}
