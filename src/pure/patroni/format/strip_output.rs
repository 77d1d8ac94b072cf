//! Removal of the output of programs: reads need no password, and a program may print any secret.
use serde_json::Value;

/// Words that precede the output of a program that failed.
pub const MARKS: [&str; 3] =
    ["ended with exit code ", "was killed by signal ", "did not end within "];
/// Key of the lines that a program printed last.
const LINES: &str = "last_lines";

/// Cuts every text of `value` off where the output of a program begins, and empties lists of lines.
pub fn remove(value: &mut Value) {
    match value {
        Value::String(text) => text.truncate(told(text).len()),
        Value::Array(items) => items.iter_mut().for_each(remove),
        Value::Object(map) => map.iter_mut().for_each(|(key, value)| match value {
            Value::Array(lines) if key == LINES => lines.clear(),
            other => remove(other),
        }),
        _ => {}
    }
}

/// The step and how it ended.
fn told(text: &str) -> &str {
    let said = MARKS.iter().filter_map(|mark| Some(text.find(mark)? + mark.len())).min();
    let end = said.and_then(|at| Some(at + text[at..].find(": ")?));
    &text[..end.unwrap_or(text.len())]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_failure_is_told_without_the_programs_words() {
        let whole = "post_bootstrap: post.sh ended with exit code 3: ERROR:  near \"x\" | more: y";
        assert_eq!(told(whole), "post_bootstrap: post.sh ended with exit code 3");
        let inner = "post.sh ended with exit code 3: psql did not end within 5 s: token x";
        assert_eq!(told(inner), "post.sh ended with exit code 3", "its words are a failure, too");
        assert_eq!(told("initdb: is missing: install it"), "initdb: is missing: install it");
        let mut build = json!({"build": {"last_lines": ["token x"], "problem": whole, "eta_s": 1}});
        remove(&mut build);
        let problem = told(whole);
        let expected = json!({"build": {"last_lines": [], "problem": problem, "eta_s": 1}});
        assert_eq!(build, expected);
    }
}
