//! Flattens a response into its fields, and finds the fields that a later response has lost.
use std::collections::BTreeMap;
use std::mem::discriminant;

use serde_json::{Value, json};

/// An example value for each path, such as `.members[].name`. Objects and arrays are empty.
pub type Fields = BTreeMap<String, Value>;

/// Paths of a dump whose contents depend on what a flow happens to know.
const VOLATILE: [&str; 6] =
    [".knowledge", ".history[]", ".decisions[]", ".timelines", ".slots", ".machine"];

pub fn of_json(body: &Value) -> Fields {
    let mut fields = Fields::new();
    collect(body, String::new(), &mut fields);
    fields
}

fn collect(value: &Value, path: String, fields: &mut Fields) {
    let is_of_machine = path.rsplit_once('.').is_some_and(|it| it.0.ends_with(".machines[]"));
    let is_volatile = is_of_machine || VOLATILE.iter().any(|end| path.ends_with(end));
    let example = match value {
        Value::Object(entries) => {
            for (key, entry) in entries.iter().filter(|_| !is_volatile) {
                let is_id = key.bytes().all(|byte| byte.is_ascii_digit());
                collect(entry, format!("{path}.{}", if is_id { "*" } else { key }), fields);
            }
            json!({})
        }
        Value::Array(items) => {
            for item in items.iter().filter(|_| !is_volatile) {
                collect(item, format!("{path}[]"), fields);
            }
            json!([])
        }
        scalar => scalar.clone(),
    };
    let known = fields.entry(path).or_default();
    // An enum is a string or an object, and the order of the members must not decide which is kept.
    if known.is_null() || example.is_object() {
        *known = example;
    }
}

/// Returns the metrics, their labels and their types as fields.
pub fn of_metrics(text: &str) -> Fields {
    let mut fields = Fields::new();
    for line in text.lines() {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            fields.insert(format!(".{declared}"), Value::Null);
        } else if let Some((name, labels)) = line.split_once('{').filter(|_| !line.starts_with('#'))
        {
            fields.insert(format!(".{name}"), json!({}));
            for (label, _) in labels.split(',').filter_map(|pair| pair.split_once("=\"")) {
                fields.insert(format!(".{name}.{label}"), Value::Null);
            }
        }
    }
    fields
}

/// Describes each field of `before` that is missing from `now` or has another type. A null has no
/// type and no fields, and an array may be empty.
pub fn losses(before: &Fields, now: &Fields) -> Vec<String> {
    let lost = |(path, old): (&String, &Value)| match now.get(path) {
        Some(new) if old.is_null() || new.is_null() || discriminant(old) == discriminant(new) => {
            None
        }
        Some(new) => Some(format!("{path} was {old} and is {new}")),
        None if path.ends_with("[]") || path.ends_with(".*") => None,
        None => {
            let parent = path.rsplit_once('.').map_or("", |(parent, _)| parent);
            let has_parent = parent.is_empty() || now.get(parent).is_some_and(Value::is_object);
            has_parent.then(|| format!("{path} is missing"))
        }
    };
    before.iter().filter_map(lost).collect()
}

#[test]
fn only_missing_fields_and_changed_types_are_losses() {
    let before = of_json(&json!({"a": 1, "b": [{"c": "x", "d": 1}], "e": [1], "f": {"g": 1}}));
    let now = of_json(&json!({"a": "1", "b": [{"c": "y"}], "e": [], "f": null, "new": 1}));
    assert_eq!(losses(&before, &now), [".a was 1 and is \"1\"", ".b[].d is missing"]);
    let [before, now] = ["gauge\nup{a=\"1\",b=\"2\"} 1", "counter\nup{a=\"1\"} 1"]
        .map(|text| of_metrics(&format!("# TYPE up {text}")));
    assert_eq!(losses(&before, &now), [".up gauge is missing", ".up.b is missing"]);
}
