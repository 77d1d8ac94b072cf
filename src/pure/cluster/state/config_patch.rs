//! The way in which a PATCH changes the dynamic configuration, and the PATCH that a change is.
use serde_json::{Map, Value};

/// Patroni's PATCH: deep merge of objects, null deletes, everything else replaces.
pub fn merge(into: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *into = patch.clone();
        return;
    };
    if !into.is_object() {
        *into = Value::Object(Map::new());
    }
    let Value::Object(into) = into else { return };
    for (key, value) in patch {
        match into.get_mut(key) {
            _ if value.is_null() => {
                into.shift_remove(key);
            }
            Some(old) if old.is_object() && value.is_object() => merge(old, value),
            // A new object is stored as it is written: below `slots`, null is a physical slot.
            _ => {
                into.insert(key.clone(), value.clone());
            }
        }
    }
}

/// The patch by which [`merge`] makes `after` out of `before`.
pub fn difference(before: &Value, after: &Value) -> Value {
    let (Value::Object(old), Value::Object(new)) = (before, after) else { return after.clone() };
    let gone =
        old.keys().filter(|key| !new.contains_key(*key)).map(|key| (key.clone(), Value::Null));
    let changed = new.iter().filter(|(key, value)| old.get(*key) != Some(value));
    let changed = changed.map(|(key, value)| {
        (key.clone(), old.get(key).map_or_else(|| value.clone(), |old| difference(old, value)))
    });
    gone.chain(changed).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_difference_is_the_patch_that_makes_it() {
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

    /// Below `slots`, null is a physical slot.
    #[test]
    fn a_new_section_is_stored_as_it_is_written() {
        let merged = |mut into: Value, patch: Value| {
            merge(&mut into, &patch);
            into
        };
        let slots = json!({"slots": {"tool": null}});
        for before in [json!({}), json!({"slots": 5}), json!(null), json!([1])] {
            assert_eq!(merged(before, slots.clone()), slots);
        }
        let two = json!({"slots": {"tool": {}, "cdc": {}}});
        assert_eq!(merged(two, slots), json!({"slots": {"cdc": {}}}), "there it takes one out");
    }
}
