//! Applies a PATCH to the dynamic configuration, and computes the PATCH between two configurations.
use serde_json::{Map, Value};

/// Applies `patch` as Patroni's PATCH does: objects are merged recursively, null deletes a key, and
/// any other value replaces the old one.
pub fn merge(into: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *into = patch.clone();
        return;
    };
    if !into.is_object() {
        *into = Value::Object(Map::new());
    }
    let Value::Object(into) = into else { return };
    // Removing the keys one by one would shift the others each time.
    if patch.values().any(Value::is_null) {
        into.retain(|key, _| patch.get(key) != Some(&Value::Null));
    }
    for (key, value) in patch.iter().filter(|(_, value)| !value.is_null()) {
        match into.get_mut(key) {
            Some(old) if old.is_object() && value.is_object() => merge(old, value),
            // A new object is stored as is, because a null under `slots` defines a physical slot.
            _ => {
                into.insert(key.clone(), value.clone());
            }
        }
    }
}

/// Returns the patch with which [`merge`] turns `before` into `after`.
pub fn difference(before: &Value, after: &Value) -> Value {
    let (Value::Object(old), Value::Object(new)) = (before, after) else { return after.clone() };
    let removed =
        old.keys().filter(|key| !new.contains_key(*key)).map(|key| (key.clone(), Value::Null));
    let changed = new.iter().filter(|(key, value)| old.get(*key) != Some(value));
    let changed = changed.map(|(key, value)| {
        (key.clone(), old.get(key).map_or_else(|| value.clone(), |old| difference(old, value)))
    });
    removed.chain(changed).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn merging_difference_yields_new_value() {
        let before =
            json!({"ttl": 30, "pause": true, "postgresql": {"a": 1, "b": [1], "c": {"d": 1}}});
        let after =
            json!({"ttl": 20, "postgresql": {"a": 1, "b": [2], "c": 5}, "slots": {"s": {}}});
        let patch = difference(&before, &after);
        let expected =
            json!({"pause": null, "ttl": 20, "postgresql": {"b": [2], "c": 5}, "slots": {"s": {}}});
        assert_eq!(patch, expected);
        let mut merged = before.clone();
        merge(&mut merged, &patch);
        assert_eq!(merged, after);
        assert_eq!(difference(&after, &after), json!({}));
    }

    /// A null under `slots` defines a physical slot.
    #[test]
    fn new_section_is_stored_with_its_nulls() {
        let merged = |mut into: Value, patch: Value| {
            merge(&mut into, &patch);
            into
        };
        let slots = json!({"slots": {"tool": null}});
        for before in [json!({}), json!({"slots": 5}), json!(null), json!([1])] {
            assert_eq!(merged(before, slots.clone()), slots);
        }
        let two = json!({"slots": {"tool": {}, "cdc": {}}});
        assert_eq!(
            merged(two, slots),
            json!({"slots": {"cdc": {}}}),
            "in an existing section, null removes the slot"
        );
    }
}
