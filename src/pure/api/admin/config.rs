//! Validates changes to the dynamic configuration and computes the result of a patch.
//!
//! Patroni stores any value and ignores invalid ones later, whereas Surus rejects an invalid value
//! immediately. Unknown keys are stored unchanged.
use std::cell::LazyCell;
use std::collections::BTreeSet;

use serde_json::{Map, Value};

use crate::api::Answer;
use crate::cluster::state::ClusterState;
use crate::cluster::state::config_patch::merge;
use crate::config::dynamic::ignore_slots::covers_nothing;
use crate::config::dynamic::permanent_slots;
use crate::config::dynamic::slots_copy::restarts;
use crate::config::dynamic::unusable::{Unusable, value_at};
use crate::config::keys::{self, Key, Kind};
use crate::config::redact::{HIDDEN, redacted_text};
use crate::config::section::by_role::{holds_parameters, without_role};
use crate::config::value::scalar::{parse_bool, parse_int};
use crate::config::{CrossSite, Dynamic, Fault, SynchronousMode};
use crate::postgres::hba::unreadable;
use crate::postgres::slot::slot_name;

/// Returns the configuration after a patch, using the same merge rule as the Raft state machine.
pub fn patched(current: &Value, patch: &Value) -> Value {
    let mut merged = current.clone();
    merge(&mut merged, patch);
    merged
}

/// Extends `patch` so that it also deletes stored parameters whose names differ only in case.
/// PostgreSQL's parameter names are case-insensitive, so it would read both.
pub fn with_case_variants_deleted(current: &Value, mut patch: Value) -> Value {
    let sections = patch.get_mut("postgresql").and_then(Value::as_object_mut);
    for (key, given) in sections.into_iter().flatten().filter(|(key, _)| holds_parameters(key)) {
        let stored = current["postgresql"][key.as_str()].as_object();
        let (Some(given), Some(stored)) = (given.as_object_mut(), stored) else { continue };
        let names = BTreeSet::from_iter(given.keys().map(|name| name.to_ascii_lowercase()));
        let is_given = |name: &String| names.contains(&name.to_ascii_lowercase());
        let others = stored.keys().filter(|name| is_given(name) && !given.contains_key(*name));
        let others: Vec<(String, Value)> = others.map(|name| (name.clone(), Value::Null)).collect();
        given.extend(others);
    }
    patch
}

/// Extends a patch that cancels a pending promotion, so that it restores the whole section
/// `standby_cluster`. The request has removed that section, but its settings are still in effect.
pub fn with_followed_section(cluster: &ClusterState, mut patch: Value) -> Value {
    let is_removed = cluster.config.as_ref().is_some_and(|it| it["standby_cluster"].is_null());
    let given = patch.get_mut("standby_cluster").filter(|given| given.is_object() && is_removed);
    if let Some((given, standby)) = given.zip(cluster.standby.as_ref()) {
        *given = patched(&standby.section, given);
    }
    patch
}

/// Returns the part of `change` that differs from the stored configuration, so that an existing
/// validation error does not cause the change to be rejected.
pub fn different(current: Option<&Value>, change: &Map<String, Value>) -> Map<String, Value> {
    let changed = change.iter().filter_map(|(key, value)| {
        let left = match (current.and_then(|current| current.get(key)), value) {
            (Some(stored), _) if stored == value => return None,
            (Some(stored), Value::Object(inner)) => different(Some(stored), inner).into(),
            _ => value.clone(),
        };
        Some((key.clone(), left))
    });
    changed.collect()
}

/// Returns warnings about keys that have no effect because they are unknown or node-local. Warnings
/// that already applied before the change are omitted, and so are the values for which
/// [`check_values`] rejects the change.
pub fn warnings(before: Option<&Value>, after: &Value) -> Vec<String> {
    let known = BTreeSet::from_iter(before.map(|it| Dynamic::findings(it).0).unwrap_or_default());
    let (now, unusable) = Dynamic::findings(after);
    let rejected = unusable.iter().filter(|_| before.is_some());
    let rejected = BTreeSet::from_iter(rejected.map(|it| (&*it.fault.key, &*it.fault.message)));
    // The warning about an unusable value ends with its consequence.
    let is_rejected = |it: &Fault| {
        it.message
            .rsplit_once("; ")
            .is_some_and(|(problem, _)| rejected.contains(&(&*it.key, problem)))
    };
    now.iter().filter(|it| !known.contains(it) && !is_rejected(it)).map(Fault::to_string).collect()
}

/// Rejects values that no node could use. Null is accepted because it deletes a key in a patch.
pub fn check(change: &Map<String, Value>) -> Result<(), Answer> {
    if let Some(key) =
        change.iter().find_map(|(key, value)| contains_redacted(value).then_some(key))
    {
        let text = format!(
            "{key} contains {HIDDEN} in place of a secret; read /config as an admin, using this \
             node's own name or address, and edit that version; nothing was changed"
        );
        return Err(Answer::new(400, text));
    }
    change
        .iter()
        .try_for_each(|(key, value)| refuse(key, value, check_type(keys::dynamic(key), value)))?;
    check_remote_port(change)?;
    let Some(Value::Object(postgresql)) = change.get("postgresql") else {
        return Ok(());
    };
    postgresql.iter().try_for_each(|(key, value)| check_postgresql(key, value))
}

/// Rejects a configuration with a value that the nodes would ignore or replace, unless that value
/// is already stored. `after` is the complete configuration.
pub fn check_values(before: Option<&Value>, after: &Value) -> Result<(), Answer> {
    check_slots(before, after)?;
    let stored =
        LazyCell::new(|| BTreeSet::from_iter(before.into_iter().flat_map(Dynamic::unusable)));
    // Every item of a list has the whole list as its value, which is compared only once.
    let mut compared = BTreeSet::new();
    let is_new = |found: &Unusable| {
        let value = value_at(after, &found.fault.key);
        !stored.contains(found)
            || compared.insert(value.map(std::ptr::from_ref))
                && before.and_then(|it| value_at(it, &found.fault.key)) != value
    };
    match Dynamic::unusable(after).into_iter().find(is_new) {
        None => Ok(()),
        Some(Unusable { fault, .. }) => {
            Err(Answer::new(400, format!("{} {}; nothing was changed", fault.key, fault.message)))
        }
    }
}

/// Rejects slots that no node could create. `after` is the complete configuration, because a patch
/// may contain only part of a slot.
pub fn check_slots(before: Option<&Value>, after: &Value) -> Result<(), Answer> {
    for key in permanent_slots::KEYS {
        for (name, slot) in after[key].as_object().into_iter().flatten() {
            let is_new = before.is_none_or(|before| before[key][name] != *slot);
            if let Some(why) = permanent_slots::obstacle(slot).filter(|_| is_new) {
                let text = format!("{key}.{name} {why}; nothing was changed");
                return Err(Answer::new(400, text));
            }
        }
    }
    Ok(())
}

/// Returns true if the value contains the redaction placeholder that non-admin readers see.
fn contains_redacted(value: &Value) -> bool {
    match value {
        Value::String(text) => text.contains(HIDDEN),
        Value::Array(items) => items.iter().any(contains_redacted),
        Value::Object(map) => map.values().any(contains_redacted),
        _ => false,
    }
}

/// Checks the type of a value, or returns a description of the expected type.
fn check_type(key: Option<&Key>, value: &Value) -> Result<(), String> {
    let word = value.as_str().unwrap_or_default();
    let (is_valid, expected) = match key.map_or(Kind::Any, |key| key.kind) {
        Kind::Any => (true, ""),
        Kind::Flag => (parse_bool(value).is_some(), "true or false"),
        Kind::Seconds { min, .. } => (
            at_least(min, value, Some("s")),
            match min {
                0 => "a duration such as 1800 (seconds) or \"30min\"",
                1 => "a positive integer (seconds) or a value with a unit (\"10s\")",
                _ => &format!("an integer of at least {min} (seconds)"),
            },
        ),
        Kind::Bytes { min } => (
            at_least(min, value, Some("B")),
            match min {
                0 => "a non-negative integer (bytes) or a value with a unit (\"1MB\")",
                _ => "an integer",
            },
        ),
        Kind::Count { min: 0 } => (at_least(0, value, None), "a non-negative integer"),
        Kind::Count { min } => (at_least(min, value, None), "a positive integer"),
        Kind::Object => (value.is_object(), "an object"),
        Kind::ObjectOrFalse => {
            (value.is_object() || parse_bool(value) == Some(false), "an object or false")
        }
        Kind::Strings => (strings(value).is_some(), "a list of strings"),
        Kind::CallbacksMode => {
            (["kill", "queue"].iter().any(|it| it.eq_ignore_ascii_case(word)), "kill or queue")
        }
        Kind::CrossSite => (
            CrossSite::parse(word).is_some(),
            "any, local_only, remote_only, prefer_local, prefer_remote or balanced",
        ),
        Kind::SynchronousMode => {
            (SynchronousMode::parse(value).is_some(), "true, false or \"quorum\"")
        }
        Kind::SlotsCopy => (restarts(word).is_some(), "\"restart\" or \"wait\""),
        Kind::HbaRules => return Ok(rules(value)?),
        Kind::Slots => return Ok(slots(value)?),
        Kind::IgnoreSlots => return Ok(ignored(value)?),
    };
    if is_valid { Ok(()) } else { Err(expected.into()) }
}

/// Rejects an invalid remote port. With a typo in the port, the cluster would step down and follow
/// whatever server listens on port 5432 of that host.
fn check_remote_port(change: &Map<String, Value>) -> Result<(), Answer> {
    let port = change.get("standby_cluster").map_or(&Value::Null, |section| &section["port"]);
    let is_port = parse_int(port, None).is_some_and(|port| (1..=65535).contains(&port));
    let fits = is_port || port.as_str() == Some("");
    refuse("standby_cluster.port", port, fits.then_some(()).ok_or("a port from 1 to 65535".into()))
}

fn check_postgresql(key: &str, value: &Value) -> Result<(), Answer> {
    let expected = check_type(keys::dynamic_setting(without_role(key)), value);
    let rule = (without_role(key) == "pg_hba").then(|| first_bad_rule(value));
    refuse(&format!("postgresql.{key}"), rule.as_ref().unwrap_or(value), expected)
}

fn refuse(key: &str, value: &Value, expected: Result<(), String>) -> Result<(), Answer> {
    match expected {
        Err(expected) if !value.is_null() => {
            let text = format!("{key} must be {expected}, not {value}; nothing was changed");
            Err(Answer::new(400, text))
        }
        _ => Ok(()),
    }
}

/// Checks for an integer of at least `min`, parsed like a configuration value, with an optional
/// unit of the same kind as `base`.
fn at_least(min: i64, value: &Value, base: Option<&str>) -> bool {
    parse_int(value, base).is_some_and(|number| number >= min)
}

/// Validates the permanent slots. Patroni skips a slot that PostgreSQL would reject and only logs
/// that. An invalid `keep_unready` would be treated as false, and a promotion would then drop a
/// slot that was meant to be kept.
fn slots(value: &Value) -> Result<(), &'static str> {
    let has_valid_keep_unready = |slot: &Value| match &slot["keep_unready"] {
        Value::Null => true,
        keeps => parse_bool(keeps).is_some(),
    };
    if value.as_object().is_some_and(|slots| !slots.values().all(has_valid_keep_unready)) {
        return Err("an object in which each `keep_unready` is true or false");
    }
    let fits = |(name, slot): (&String, &Value)| slot.is_null() || slot_name(name) == *name;
    let named = value.as_object().is_some_and(|slots| slots.iter().all(fits));
    named.then_some(()).ok_or(
        "an object whose keys are valid replication slot names (at most 63 characters from a-z, \
         0-9 and _)",
    )
}

/// Returns the strings of a list, skipping the nulls that result from comment-only items.
fn strings(value: &Value) -> Option<Vec<String>> {
    let items = value.as_array()?.iter().filter(|item| !item.is_null());
    items.map(|item| item.as_str().map(str::to_owned)).collect()
}

fn rules(value: &Value) -> Result<(), &'static str> {
    let readable = strings(value).is_some_and(|lines| unreadable(&lines).is_empty());
    readable
        .then_some(())
        .ok_or("a list of lines such as \"host all all 10.0.0.0/8 scram-sha-256\"")
}

/// Returns the first rule that PostgreSQL cannot parse, which would be hard to spot in a long list.
/// Any other value is returned unchanged.
fn first_bad_rule(value: &Value) -> Value {
    let lines = strings(value).unwrap_or_default();
    let first = unreadable(&lines).first().map(|line| Value::from(redacted_text(line)));
    first.unwrap_or_else(|| value.clone())
}

/// Validates `ignore_slots`. A rule with a typo would cause its slot to be dropped.
fn ignored(value: &Value) -> Result<(), &'static str> {
    let good = value.as_array().is_some_and(|rules| !rules.iter().any(covers_nothing));
    good.then_some(()).ok_or(
        "a list of rules such as {\"name\": \"barman\"}, optionally with type, database and plugin",
    )
}

#[cfg(test)]
mod tests;
