//! Interprets the messages that `postgres` prints during a trial.
use std::collections::BTreeMap;

use surus_pure::postgres::format::log_line::{Message, OTHER, parse};

/// The `log_line_prefix` of a trial start: process type and SQLSTATE, which are never translated.
pub(super) const PREFIX: &str = "%b|%e|";
/// PostgreSQL logs this for a valid `hostssl` rule when a trial runs without TLS.
const HARMLESS: &str = "hostssl record cannot match";

/// Returns true if the startup process ran, so the postmaster accepted its whole configuration.
pub(super) fn reached_startup(lines: &[String]) -> bool {
    lines.iter().any(|line| line.starts_with("startup|"))
}

/// Returns the lines of the postmaster whose SQLSTATE is not "successful completion".
pub(super) fn errors(lines: &[String]) -> Vec<String> {
    let is_error =
        |line: &&String| line.starts_with("postmaster|") && !line.starts_with("postmaster|00000|");
    lines.iter().filter(is_error).cloned().collect()
}

/// Returns the reason for each parameter that `lines` report as unknown. The messages are in
/// English, and bisection finds a parameter that this function misses.
pub(super) fn unknown_parameters(lines: &[String]) -> BTreeMap<String, String> {
    let unknown = |line: &String| {
        let rest = parse(line)?.text.strip_prefix("unrecognized configuration parameter \"")?;
        let (name, _) = rest.split_once("\" in file \"")?;
        Some((name.to_owned(), reason(std::slice::from_ref(line))?))
    };
    lines.iter().filter_map(unknown).collect()
}

/// Returns the first message in `lines` together with its detail and hint, for the operator.
pub(crate) fn reason(lines: &[String]) -> Option<String> {
    let is_detail = |it: &Message| matches!(it.level, "DETAIL" | "HINT");
    let mut messages = lines.iter().filter_map(|line| parse(line));
    let first = messages
        .find(|it| !is_detail(it) && it.level != OTHER && !it.text.starts_with(HARMLESS))?
        .text;
    // The name of the scratch file and the line number in it mean nothing to the operator.
    let mut reason = match first.split_once(" in file \"") {
        Some((before, after)) => {
            format!("{before}{}", after.find(", ").map_or("", |comma| &after[comma..]))
        }
        None => first.to_owned(),
    };
    for Message { text, .. } in messages.take_while(is_detail) {
        reason.push_str(&format!(" ({})", text.trim_end_matches('.')));
    }
    Some(reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_includes_details_but_not_scratch_file() {
        let of = |text: &str| reason(&text.lines().map(String::from).collect::<Vec<_>>());
        let syntax = "LOG:  syntax error in file \"/c\" line 2, near token \"a\"\nFATAL:  errors";
        assert_eq!(of(syntax).as_deref(), Some("syntax error, near token \"a\""));
        let rule = "LOG:  hostssl record cannot match\nHINT:  Set ssl.\nLOG:  bad\nDETAIL:  Why.";
        assert_eq!(of(rule).as_deref(), Some("bad (Why)"));
        assert_eq!(of("no message"), None);
    }
}
