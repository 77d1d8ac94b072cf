//! Removes the output of external commands from response bodies, because reads need no password and
//! a command may print secrets.
//!
//! The output is recognized by the phrase that precedes it. These phrases are frozen: members and
//! `surus ctl` of other versions match them in the messages that this version produces.
use serde_json::Value;

use crate::cluster::failover::cause;

/// Precedes the exit code and the output of a failed command.
pub const EXITED: &str = "ended with exit code ";
/// Precedes the signal number and the output of a killed command.
pub const KILLED: &str = "was killed by signal ";
/// Precedes the time limit and the output of a command that timed out.
pub const TIMED_OUT: &str = "did not end within ";
/// The phrases that precede the output of a failed command.
pub const OUTPUT_MARKERS: [&str; 3] = [EXITED, KILLED, TIMED_OUT];
/// Precedes the output of a command that is still running.
const RUNNING: &str = "; last output";
/// The JSON keys that hold the last output lines of a replica method and of a bootstrap command.
pub(crate) const LINES: [&str; 2] = ["last_lines", "tail"];

/// Truncates every string in `value` where the output of a command begins, and empties the lists of
/// output lines.
pub fn remove(value: &mut Value) {
    match value {
        Value::String(text) => text.truncate(without_output(text).len()),
        Value::Array(items) => items.iter_mut().for_each(remove),
        Value::Object(map) => map.iter_mut().for_each(|(key, value)| match value {
            Value::Array(lines) if LINES.contains(&key.as_str()) => lines.clear(),
            other => remove(other),
        }),
        _ => {}
    }
}

/// Appends the last output of a running command to `text`, in a form that [`remove`] recognizes.
pub fn with_last_output(text: String, lines: &[String]) -> String {
    if lines.is_empty() { text } else { format!("{text}{RUNNING}: {}", lines.join(" | ")) }
}

/// Limits a message to `chars_max` characters. The start of a command's output is dropped first,
/// because a command prints the cause of its failure last.
pub(crate) fn shorten(text: &str, chars_max: usize) -> String {
    const GAP: &str = ": …";
    let (head, chars) = (without_output(text), text.chars().count());
    match chars_max.checked_sub(head.chars().count() + GAP.chars().count()) {
        Some(kept) if chars > chars_max => {
            head.chars().chain(GAP.chars()).chain(text.chars().skip(chars - kept)).collect()
        }
        _ => text.chars().take(chars_max).collect(),
    }
}

/// Returns the part of `text` that names the failed step and how it ended.
pub(crate) fn without_output(text: &str) -> &str {
    let markers = OUTPUT_MARKERS.iter().chain([&cause::OUTPUT, &RUNNING]);
    let marker_end = markers.filter_map(|mark| Some(text.find(mark)? + mark.len())).min();
    let end = marker_end.and_then(|at| Some(at + text[at..].find(": ")?));
    &text[..end.unwrap_or(text.len())]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::operation::Ran;

    #[test]
    fn command_output_is_removed_from_failure() {
        let whole = "post_bootstrap: post.sh ended with exit code 3: ERROR:  near \"x\" | more: y";
        assert_eq!(without_output(whole), "post_bootstrap: post.sh ended with exit code 3");
        let inner = "post.sh ended with exit code 3: psql did not end within 5 s: token x";
        assert_eq!(
            without_output(inner),
            "post.sh ended with exit code 3",
            "the output itself contains a failure message"
        );
        assert_eq!(
            without_output("initdb: is missing: install it"),
            "initdb: is missing: install it"
        );
        let mut build = json!({"build": {"last_lines": ["token x"], "problem": whole, "eta_s": 1}});
        remove(&mut build);
        let problem = without_output(whole);
        let expected = json!({"build": {"last_lines": [], "problem": problem, "eta_s": 1}});
        assert_eq!(build, expected);
    }

    #[test]
    fn shortened_failure_keeps_last_output_and_can_be_stripped() {
        let head = "get ended with exit code 3";
        let whole = format!("{head}: {} | no backup", "ä".repeat(100));
        let short = shorten(&whole, 50);
        assert!(short.chars().count() == 50 && short.ends_with("ä | no backup"), "{short}");
        assert_eq!(without_output(&short), head);
        assert_eq!((shorten(&whole, 200), shorten(&whole, 3)), (whole, "get".into()));
    }

    /// The dump contains the bootstrap flow's record of initdb, custom methods and post_bootstrap.
    #[test]
    fn output_of_successful_bootstrap_command_is_removed() {
        let ran = |tail| json!({"ran": [Ran { program: "post_bootstrap".into(), code: 0, tail }]});
        let mut knowledge = ran(vec!["token x".into()]);
        remove(&mut knowledge);
        assert_eq!(knowledge, ran(Vec::new()));
    }
}
