//! Parses, checks and compares the contents of patroni.dynamic.json. The results never contain a
//! value, because commands and connection strings may be secret.
use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use crate::api::admin::config::{check, check_slots};
use crate::cluster::state::nesting::{NESTING_MAX, depth};
use crate::cluster::state::size_limits::CONFIG_BYTES_MAX;
use crate::config::dynamic::for_patroni::for_patroni;
use crate::config::{Dynamic, yaml_value};

/// Parses the JSON that Patroni writes, or the YAML that `patronictl show-config` prints, and
/// removes `pause`.
///
/// # Errors
/// Returns a phrase that follows the name of the file.
pub(super) fn parse(text: &str) -> Result<Value, &'static str> {
    let too_large = "is larger than 1 MiB or nested too deeply";
    if text.len() > CONFIG_BYTES_MAX {
        return Err(too_large);
    }
    let value = serde_json::from_str(text).or_else(|_| yaml_value(text));
    let mut value: Value = value.map_err(|_| "is neither valid JSON nor valid YAML")?;
    value.as_object_mut().ok_or("contains no configuration")?.shift_remove("pause");
    let json = value.to_string();
    let fits = json.len() <= CONFIG_BYTES_MAX && depth(json.as_bytes()) <= NESTING_MAX;
    fits.then_some(value).ok_or(too_large)
}

/// Returns the keys whose values are malformed. A parameter that is only out of range is accepted,
/// because Patroni has replaced it in the same way.
pub(super) fn refused(config: &Value) -> Vec<String> {
    let mut keys = refused_below(&[], config);
    let mut seen = BTreeSet::from_iter(keys.clone());
    for found in Dynamic::unusable(config).into_iter().filter(|found| found.is_malformed) {
        if seen.insert(found.fault.key.clone()) {
            keys.push(found.fault.key);
        }
    }
    keys
}

fn refused_below(path: &[&str], section: &Value) -> Vec<String> {
    let mut keys = Vec::new();
    for (key, value) in section.as_object().into_iter().flatten() {
        let path = [path, &[key.as_str()]].concat();
        let alone = path.iter().rev().fold(value.clone(), |inner, key| json!({ *key: inner }));
        let is_valid = |keys| check(keys).and_then(|()| check_slots(None, &alone)).is_ok();
        if alone.as_object().is_some_and(is_valid) {
            continue;
        }
        // The entries of these sections are valid or invalid independently of each other.
        let is_list = matches!(path[..], ["postgresql" | "slots"] | ["postgresql", "parameters"]);
        let inner = if is_list { refused_below(&path, value) } else { Vec::new() };
        keys.extend(if inner.is_empty() { vec![path.join(".")] } else { inner });
    }
    keys
}

/// Returns the dotted names of the keys that differ between two configurations.
pub fn differing(one: &Value, other: &Value) -> Vec<String> {
    let mut keys = Vec::new();
    collect("", one, other, &mut keys);
    keys
}

/// Returns the dotted names of the keys in the file `text` that `config` lacks or sets differently.
///
/// # Errors
/// Returns a phrase that follows the name of the file.
pub(crate) fn missing_from(text: &str, config: &Value) -> Result<Vec<String>, &'static str> {
    let saved = parse(text)?;
    let saved_keys = BTreeSet::from_iter(differing(&saved, &Value::Null));
    // Surus writes the file in Patroni's form, which has more keys than the configuration.
    let differing_as_written = BTreeSet::from_iter(differing(&saved, &for_patroni(config)));
    let mut keys = differing(&saved, config);
    keys.retain(|key| saved_keys.contains(key) && differing_as_written.contains(key));
    Ok(keys)
}

fn collect(prefix: &str, one: &Value, other: &Value, keys: &mut Vec<String>) {
    let names = |value: &Value| -> Vec<String> {
        value.as_object().into_iter().flat_map(Map::keys).cloned().collect()
    };
    let only_in_other = names(other).into_iter().filter(|name| one.get(name).is_none());
    for name in names(one).into_iter().chain(only_in_other) {
        let (one, other) = (&one[&name], &other[&name]);
        let is_section = |value: &Value| value.as_object().is_some_and(|it| !it.is_empty());
        if is_section(one) || is_section(other) {
            collect(&format!("{prefix}{name}."), one, other, keys);
        } else if one != other {
            keys.push(format!("{prefix}{name}"));
        }
    }
}
