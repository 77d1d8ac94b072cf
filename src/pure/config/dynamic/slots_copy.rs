//! Parses `slots_copy`, which determines when a replica activates its copies of logical slots.
//! Before PostgreSQL 17, a copy takes effect only at server start.
use crate::config::parse::reader::Section;

/// Returns true for `restart`, with which an idle replica restarts to activate the copies. Returns
/// false for `wait`, with which the copies wait until the operator restarts the replica. Returns
/// `None` for any other value. Matching is case-insensitive.
pub fn restarts(word: &str) -> Option<bool> {
    match word.to_ascii_lowercase().as_str() {
        "restart" => Some(true),
        "wait" => Some(false),
        _ => None,
    }
}

/// Reads the key from the dynamic configuration. A missing or empty value means `restart`.
pub(crate) fn read(top: &Section) -> bool {
    let Some(word) = top.filled_text("slots_copy") else { return true };
    restarts(&word).unwrap_or_else(|| {
        top.fault("slots_copy", "must be restart or wait");
        true
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::config::Dynamic;

    /// Spec: SL-46.
    #[test]
    fn slots_copy_defaults_to_restart() {
        let restarts = |word: Value| {
            let read = Dynamic::from_value(Some(&json!({ "slots_copy": word })));
            (read.restarts_for_slots, read.warnings.len())
        };
        let words = [json!(null), json!("restart"), json!("wait"), json!("never")];
        assert_eq!(words.map(restarts), [(true, 0), (true, 0), (false, 0), (true, 1)]);
        let odd = [json!(""), json!("Wait"), json!(false), json!(["wait"])];
        assert_eq!(odd.map(restarts), [(true, 0), (false, 0), (true, 1), (true, 1)]);
    }
}
