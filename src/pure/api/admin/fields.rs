//! Refuses the parts of a request that would have no effect.
//!
//! Patroni ignores them, so a misspelled `scheduled_at` makes it switch over immediately.
use serde_json::{Map, Value};

use crate::api::Answer;
use crate::api::health::Query;
use crate::config::value::scalar::parse_bool;
use crate::input::first_invisible;

/// Checks that the body has only `known` keys. A key whose value is null counts as absent.
///
/// # Errors
/// Returns a 400 response that lists the valid keys.
pub fn check_keys(body: &Map<String, Value>, known: &[&str]) -> Result<(), Answer> {
    let mut given = body.iter().filter(|(_, value)| !value.is_null()).map(|(key, _)| key);
    let Some(key) = given.find(|key| !known.contains(&key.as_str())) else { return Ok(()) };
    Err(refusal(match known {
        [] => format!("unknown key {key:?}; this request takes no body"),
        _ => format!("unknown key {key:?}; valid keys are {}", known.join(", ")),
    }))
}

/// Returns the value of a key that has two names.
///
/// # Errors
/// Returns a 400 response if the two names have different values.
pub(crate) fn either<T: PartialEq>(
    (name, value): (&str, Option<T>),
    (alias, other): (&str, Option<T>),
) -> Result<Option<T>, Answer> {
    match (value, other) {
        (Some(value), Some(other)) if value != other => {
            Err(refusal(format!("{name} and {alias} have different values; send only {name}")))
        }
        (value, other) => Ok(value.or(other)),
    }
}

/// Checks that a change has only the path segments and query parameters that its handler reads.
///
/// # Errors
/// Returns a 400 response that names the excess part.
pub fn check_target(method: &str, path: &str, query: &Query) -> Result<(), Answer> {
    let path = path.trim_matches('/');
    let (route, rest) = path.split_once('/').unwrap_or((path, ""));
    let (takes_name, known): (bool, &[&str]) = match (method, route) {
        // This handler checks its own parameters.
        ("DELETE", "members") => return Ok(()),
        ("PATCH", "members") | ("DELETE", "tokens") => (true, &[]),
        (_, "config") => (false, &["demote"]),
        _ => (false, &[]),
    };
    if !takes_name && !rest.is_empty() {
        return Err(refusal(format!("{method} /{route} takes no further path; remove /{rest}")));
    }
    match query.iter().find(|(name, _)| !known.contains(&name.as_str())) {
        Some((name, _)) => Err(refusal(format!("{method} /{route} has no parameter {name:?}"))),
        None => Ok(()),
    }
}

/// Checks that a change of the configuration sets no key with an invisible character. Such a key
/// looks valid, but has no effect. It can still be removed.
///
/// # Errors
/// Returns a 400 response that names the key and the character.
pub fn check_visible_keys(change: &Value) -> Result<(), Answer> {
    for (key, value) in change.as_object().into_iter().flatten() {
        if let Some(character) = first_invisible(key).filter(|_| !value.is_null()) {
            return Err(refusal(format!("the key {key:?} contains {character}; retype it")));
        }
        check_visible_keys(value)?;
    }
    Ok(())
}

fn refusal(text: String) -> Answer {
    Answer::new(400, text + "; nothing was changed")
}

/// Parses a Patroni-style boolean. Other values are rejected, because some requests delete data.
pub fn flag(value: Option<&Value>, key: &str) -> Result<Option<bool>, Answer> {
    let Some(value) = value.filter(|value| !value.is_null()) else { return Ok(None) };
    let wrong = || Answer::new(400, format!("{key} must be true or false, not {value}"));
    parse_bool(value).map(Some).ok_or_else(wrong)
}
