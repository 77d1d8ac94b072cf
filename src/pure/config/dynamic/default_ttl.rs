//! Stores the default `ttl` in the dynamic configuration.
//!
//! A stored configuration without `ttl` means 5 s to every version, which was the default up to
//! 0.5.0. Members must agree on the ttl, so that meaning cannot change. The current default is
//! therefore written into the configuration when a cluster is created or the key is removed.
use serde_json::{Value, json};

use crate::config::{Dynamic, SafeDefaults};

/// The default `ttl` in seconds.
pub const DEFAULT_TTL_S: u64 = 10;

const KEY: &str = "ttl";

/// Returns the configuration of a cluster that is created from `config`.
pub fn with_default_ttl(config: &Value) -> Value {
    let mut config = if config.is_object() { config.clone() } else { json!({}) };
    if config[KEY].is_null() {
        config[KEY] = DEFAULT_TTL_S.into();
    }
    config
}

/// Returns the settings of a cluster that is created from `config`.
pub fn first_settings(config: Option<&Value>) -> Dynamic {
    let config = with_default_ttl(config.unwrap_or(&Value::Null));
    Dynamic::with_defaults(Some(&config), Some(SafeDefaults::FIRST))
}

/// Returns the configuration to store if `next` replaces `current`. A cluster that has never set
/// `ttl` keeps its value.
pub fn replacement(current: Option<&Value>, next: Value) -> Value {
    if current.is_some_and(|current| current[KEY].is_null()) {
        return next;
    }
    with_default_ttl(&next)
}

/// Returns the patch to apply to `current` in place of `patch`.
pub fn patch(current: &Value, patch: Value) -> Value {
    if patch.get(KEY).is_some() { replacement(Some(current), patch) } else { patch }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_cluster_stores_default_and_old_cluster_keeps_five_seconds() {
        for config in [Value::Null, json!({}), json!({"ttl": null})] {
            assert_eq!(with_default_ttl(&config), json!({"ttl": 10}));
        }
        assert_eq!(with_default_ttl(&json!({"ttl": "5s"})), json!({"ttl": "5s"}));
        assert_eq!(first_settings(None).ttl_ms, 10_000);
        assert_eq!(Dynamic::from_value(Some(&json!({}))).ttl_ms, 5_000);
    }

    #[test]
    fn removing_ttl_restores_default_only_if_it_was_set() {
        let (set, unset, other) = (json!({"ttl": 30}), json!({"a": 1}), json!({"a": 2}));
        assert_eq!(replacement(Some(&set), other.clone()), json!({"a": 2, "ttl": 10}));
        assert_eq!(replacement(Some(&unset), other.clone()), other);
        assert_eq!(patch(&set, json!({"ttl": null})), json!({"ttl": 10}));
        assert_eq!(patch(&unset, json!({"ttl": null})), json!({"ttl": null}));
        assert_eq!(patch(&set, other.clone()), other);
        assert_eq!(patch(&unset, set.clone()), set);
    }
}
