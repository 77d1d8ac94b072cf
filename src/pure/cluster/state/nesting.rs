//! Measures and limits the nesting of JSON text, without recursion.
//!
//! serde_json writes any depth but reads at most 127 levels. Log entries, snapshots, peer messages,
//! journal records and dumps each wrap a value in a few more levels, so a value that could be read
//! on its own may be unreadable inside them.

/// Deepest nesting of objects and arrays that is accepted from a user. The YAML reader has the same
/// limit, so `surus ctl edit-config` can edit everything that can be stored.
pub const NESTING_MAX: usize = 64;

/// Returns the deepest nesting of objects and arrays in `json`; 0 for a scalar.
pub fn depth(json: &[u8]) -> usize {
    levels(json).map(|(_, level)| level).max().unwrap_or(0)
}

/// Returns `json` with `null` in place of each object or array that is deeper than `limit`.
pub(crate) fn truncate(json: &[u8], limit: usize) -> Vec<u8> {
    let (mut kept, mut previous) = (Vec::new(), 0);
    for (byte, level) in levels(json) {
        if level <= limit {
            kept.push(byte);
        } else if previous <= limit {
            kept.extend_from_slice(b"null");
        }
        previous = level;
    }
    kept
}

/// Yields each byte with its nesting level. A bracket is on the level that it opens or closes.
fn levels(json: &[u8]) -> impl Iterator<Item = (u8, usize)> {
    let (mut level, mut in_string, mut escaped) = (0_usize, false, false);
    json.iter().map(move |&byte| {
        let before = level;
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_string => escaped = true,
            b'"' => in_string = !in_string,
            b'{' | b'[' if !in_string => level += 1,
            b'}' | b']' if !in_string => level = level.saturating_sub(1),
            _ => {}
        }
        (byte, level.max(before))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn depth_ignores_brackets_in_strings() {
        let texts = ["1", "{}", r#"[[1],{"a":[]}]"#, r#"["[[\"[["]"#, r#"["\\",[]]"#, "]]["];
        assert_eq!(texts.map(|text| depth(text.as_bytes())), [0, 1, 3, 1, 2, 1]);
    }

    #[test]
    fn truncate_replaces_deep_values_with_null() {
        let json = br#"{"a":[[1],{"b":"]"},2],"c":{}}"#;
        assert_eq!(truncate(json, 2), br#"{"a":[null,null,2],"c":{}}"#);
        assert_eq!(truncate(json, 3), json);
    }
}
