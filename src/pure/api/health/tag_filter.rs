//! Compares a query parameter with a tag.
use serde_json::Value;

/// Returns true if `?tag_X=wanted` matches the tag's value. Strings are compared exactly; other
/// values are first converted to lowercase text.
pub fn matches(tag: Option<&Value>, wanted: &str) -> bool {
    match tag {
        None | Some(Value::Null) => false,
        Some(Value::String(text)) => text == wanted,
        Some(other) => other.to_string().to_lowercase() == wanted,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn non_string_tag_matches_as_lowercase_text() {
        assert!(matches(Some(&json!(true)), "true"));
        assert!(!matches(Some(&json!(true)), "True"));
        assert!(matches(Some(&json!(1.4)), "1.4"));
        assert!(matches(Some(&json!("A")), "A"));
        assert!(!matches(Some(&json!("A")), "a"));
        assert!(!matches(None, "true"));
    }
}
