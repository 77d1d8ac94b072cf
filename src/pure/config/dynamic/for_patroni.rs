//! Converts the dynamic configuration to the form that Patroni reads from `patroni.dynamic.json`.
use serde_json::Value;

use crate::config::keys::{Kind, dynamic};
use crate::config::value::scalar::parse_int;

/// Returns `config` with durations and sizes as plain integers. Patroni discards the entire file if
/// `ttl`, `loop_wait` or `retry_timeout` has a unit or is null.
pub fn for_patroni(config: &Value) -> Value {
    let Value::Object(mut keys) = config.clone() else { return config.clone() };
    keys.retain(|key, value| {
        let unit = match dynamic(key).map(|key| key.kind) {
            Some(Kind::Seconds { .. }) => "s",
            Some(Kind::Bytes { .. }) => "B",
            _ => return true,
        };
        let number = parse_int(value, Some(unit));
        *value = number.into();
        number.is_some()
    });
    Value::Object(keys)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn units_are_converted_and_other_keys_are_kept() {
        let config = json!({"ttl": "1min", "loop_wait": null, "retry_timeout": 3, "pause": true,
            "maximum_lag_on_failover": "1MB", "postgresql": {"parameters": {"work_mem": "8MB"}}});
        let expected = json!({"ttl": 60, "retry_timeout": 3, "pause": true,
            "maximum_lag_on_failover": 1 << 20, "postgresql": {"parameters": {"work_mem": "8MB"}}});
        assert_eq!(for_patroni(&config), expected);
    }
}
