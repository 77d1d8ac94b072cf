//! Encodes and decodes the `reason` of a command that ends a lease.
//!
//! The encoding is `[code] text`, optionally followed by the mark of an unused timeline, and then
//! by [`OUTPUT`] and an error message. Programs do not read the text, so it may be reworded. A
//! reason without a known code comes from another version.
use serde::Deserialize;
use serde_json::Value;

use crate::cluster::Millis;
use crate::cluster::failover::cause::{Cause, OUTPUT, duration, has_unused_timeline};
use crate::config::redact::redacted_text;

/// Maximum length of the error message in a reason, in characters.
const ERROR_CHARS_MAX: usize = 600;

/// The parts of a reason.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Reason<'a> {
    pub cause: Cause,
    /// The description for operators, including the error message.
    pub text: &'a str,
    /// The error that the holder reported, if any.
    pub error: Option<&'a str>,
    /// Whether the holder states that it has not asked PostgreSQL to promote.
    pub has_unused_timeline: bool,
}

impl Reason<'_> {
    pub fn decode(reason: &str) -> Reason<'_> {
        let parts = reason.strip_prefix('[').and_then(|rest| rest.split_once("] "));
        let (cause, text) =
            parts.map_or((Cause::Unknown, reason), |(code, text)| (Cause::of_code(code), text));
        let has_unused_timeline = has_unused_timeline(reason);
        Reason { cause, text, error: error_in(text), has_unused_timeline }
    }
}

impl Cause {
    pub(super) fn code(self) -> String {
        let code = serde_json::to_value(self).unwrap_or_default();
        code.as_str().unwrap_or_default().to_owned()
    }

    pub(super) fn of_code(code: &str) -> Cause {
        Deserialize::deserialize(&Value::from(code)).unwrap_or_default()
    }

    /// Returns the reason for a `Release` command. `error` may be empty.
    pub fn release_reason(self, error: &str) -> String {
        self.reason(&self.describe("the primary", 0), error)
    }

    /// Returns the reason for a `LeaseOver` command.
    ///
    /// `error` is the error that the holder reported, and may be empty.
    pub(crate) fn expiry_reason(self, name: &str, ttl_ms: Millis, error: &str) -> String {
        let expired = format!("primary {name} has not renewed its lease for {}", duration(ttl_ms));
        match self {
            Cause::Unreachable | Cause::NotRenewed => self.reason(&expired, ""),
            _ => self.reason(&format!("{expired}: {}", self.describe(name, ttl_ms)), error),
        }
    }

    fn reason(self, text: &str, error: &str) -> String {
        let error: String = redacted_text(error).chars().take(ERROR_CHARS_MAX).collect();
        format!("[{}] {}", self.code(), with_error(text, &error))
    }
}

/// Appends an error message, if there is one, so that it can be removed for anonymous readers.
pub(super) fn with_error(text: &str, error: &str) -> String {
    if error.is_empty() { text.to_owned() } else { format!("{text}{OUTPUT}: {error}") }
}

/// Returns the error message that [`with_error`] appended.
pub(super) fn error_in(text: &str) -> Option<&str> {
    text.split_once(OUTPUT)?.1.strip_prefix(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_carries_cause_and_redacted_error() {
        let reason = Cause::StartFailed.release_reason("FATAL: bad password=geheim");
        let decoded = Reason::decode(&reason);
        assert_eq!(decoded.cause, Cause::StartFailed);
        assert_eq!(decoded.error, Some("FATAL: bad password=<secret>"));
        assert_eq!(Reason::decode(&Cause::DaemonStopped.release_reason("")).error, None);
    }

    #[test]
    fn reason_of_another_version_has_unknown_cause() {
        let read = |reason| (Reason::decode(reason).cause, Reason::decode(reason).text);
        assert_eq!(read("the daemon stops"), (Cause::Unknown, "the daemon stops"));
        assert_eq!(read("[flood] water"), (Cause::Unknown, "water"));
    }
}
