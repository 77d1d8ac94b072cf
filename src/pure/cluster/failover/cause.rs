//! Defines why a primary lost its lease, and encodes that in the `reason` of the command that ends
//! the lease.
//!
//! The encoding is `[code] text`, optionally followed by [`UNUSED_TIMELINE`], and then by
//! [`OUTPUT`] and an error message. Programs do not read the text, so it may be reworded. A reason
//! without a known code comes from another version.
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::cluster::Millis;
use crate::config::redact::redacted_text;

/// Precedes an error message that may contain the output of PostgreSQL or of a script.
pub(crate) const OUTPUT: &str = " (error)";

/// States that the holder has not asked PostgreSQL to promote. Earlier versions read it as text.
const UNUSED_TIMELINE: &str = " (timeline unused)";

/// Maximum length of the error message in a reason, in characters.
const ERROR_CHARS_MAX: usize = 600;

/// The cause of a change of primary. The serialized names are stored in the Raft log and shown in
/// REST responses, so they must not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The cluster had no primary before.
    FirstStart,
    /// The lease expired, and the arbiter did not hear from its holder.
    Unreachable,
    /// The lease expired although its holder is reachable.
    NotRenewed,
    DiskHung,
    ServerHung,
    DaemonStopped,
    Switchover,
    ScheduledSwitchover,
    /// The operator requested a failover while the primary held the lease.
    Failover,
    /// The operator declared the primary down during a pause.
    DeclaredDown,
    /// PostgreSQL exited, and it could not be started again.
    StartFailed,
    DiskFull,
    /// The data directory is missing, broken or from another cluster.
    DataUnusable,
    /// The member was granted the lease but did not become the primary.
    PromotionFailed,
    WatchdogUnusable,
    /// The primary is not a member after `surus recover` or `surus snapshot restore`.
    Recovery,
    #[default]
    #[serde(other)]
    Unknown,
}

impl Cause {
    pub(crate) fn code(self) -> String {
        let code = serde_json::to_value(self).unwrap_or_default();
        code.as_str().unwrap_or_default().to_owned()
    }

    pub(crate) fn of_code(code: &str) -> Cause {
        Deserialize::deserialize(&Value::from(code)).unwrap_or_default()
    }

    /// Returns true if the primary handed over at an operator's request.
    pub(crate) fn is_handover(self) -> bool {
        matches!(self, Cause::Switchover | Cause::ScheduledSwitchover | Cause::Failover)
    }

    /// Returns true if an operator did not intend the change.
    pub(crate) fn is_failure(self) -> bool {
        let intended = [Cause::FirstStart, Cause::DaemonStopped, Cause::Recovery, Cause::Unknown];
        !self.is_handover() && !intended.contains(&self)
    }

    /// Describes what happened to the primary `name`, whose lease lasted `ttl_ms`.
    pub(crate) fn describe(self, name: &str, ttl_ms: Millis) -> String {
        let ttl = duration(ttl_ms);
        match self {
            Cause::FirstStart => "first start of the cluster".into(),
            Cause::Unreachable => format!("{name} was unreachable for {ttl}"),
            // The holder returned the lease itself, so it did not expire.
            Cause::NotRenewed if ttl_ms == 0 => format!(
                "{name} stopped writing, because its host or daemon was restarted or the cluster \
                 had no quorum"
            ),
            Cause::NotRenewed => format!("{name} did not renew its lease for {ttl}"),
            Cause::DiskHung => format!("writes to the data directory of {name} hung or failed"),
            Cause::ServerHung => format!("PostgreSQL on {name} could not serve its clients"),
            Cause::DaemonStopped => format!("the daemon on {name} was stopped"),
            Cause::Switchover => "an operator requested a switchover".into(),
            Cause::ScheduledSwitchover => "a scheduled switchover was due".into(),
            Cause::Failover => "an operator requested a failover".into(),
            Cause::DeclaredDown => format!("an operator declared {name} down during a pause"),
            Cause::StartFailed => format!("PostgreSQL on {name} exited and could not be restarted"),
            Cause::DiskFull => format!("the disk of {name} was full, and PostgreSQL could not run"),
            Cause::DataUnusable => {
                format!("the data directory of {name} was missing, broken or from another cluster")
            }
            Cause::PromotionFailed => format!("{name} could not be promoted"),
            Cause::WatchdogUnusable => format!("the required watchdog on {name} was unusable"),
            Cause::Recovery => format!("{name} was excluded by a recovery from quorum loss"),
            Cause::Unknown => format!("{name} lost its lease, and the cause was not recorded"),
        }
    }

    /// Returns what the operator should do so that the former primary `name` rejoins.
    pub(crate) fn remedy(self, name: &str) -> Option<String> {
        let action = match self {
            Cause::Unreachable | Cause::DeclaredDown => {
                format!("check the host, network and daemon of {name}, and start the daemon")
            }
            Cause::NotRenewed => format!("look for a stall or a lost quorum in the log of {name}"),
            Cause::DiskHung => format!("check the storage and the kernel log of {name}"),
            Cause::ServerHung => format!("check the load and the PostgreSQL processes on {name}"),
            Cause::DaemonStopped => format!("start the daemon on {name}"),
            Cause::StartFailed | Cause::PromotionFailed => format!("fix the error on {name}"),
            Cause::DiskFull => format!("free disk space on {name}, but do not delete WAL files"),
            Cause::DataUnusable => {
                format!("restore the data directory of {name}, or reinitialize it")
            }
            Cause::WatchdogUnusable => format!("make the watchdog device on {name} usable"),
            Cause::Recovery => format!("run `surus rejoin` on {name} and start its daemon"),
            _ => return None,
        };
        Some(format!("{action}; it then rejoins automatically"))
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

    /// Splits the reason of a command into its cause and its text.
    pub fn of_reason(reason: &str) -> (Cause, &str) {
        let parts = reason.strip_prefix('[').and_then(|rest| rest.split_once("] "));
        parts.map_or((Cause::Unknown, reason), |(code, text)| (Cause::of_code(code), text))
    }
}

/// Appends an error message, if there is one, so that it can be removed for anonymous readers.
pub(crate) fn with_error(text: &str, error: &str) -> String {
    if error.is_empty() { text.to_owned() } else { format!("{text}{OUTPUT}: {error}") }
}

/// Returns the error message that [`with_error`] appended.
pub(crate) fn error_in(text: &str) -> Option<&str> {
    text.split_once(OUTPUT)?.1.strip_prefix(": ")
}

/// Adds [`UNUSED_TIMELINE`] to the reason of a release.
pub(crate) fn with_unused_timeline(reason: &str) -> String {
    let (text, error) = split_at_error(reason);
    format!("{text}{UNUSED_TIMELINE}{error}")
}

/// Returns true if [`with_unused_timeline`] returned this reason.
pub(crate) fn has_unused_timeline(reason: &str) -> bool {
    split_at_error(reason).0.ends_with(UNUSED_TIMELINE)
}

fn split_at_error(reason: &str) -> (&str, &str) {
    reason.split_at(reason.find(OUTPUT).unwrap_or(reason.len()))
}

fn duration(ms: Millis) -> String {
    format!("{} s", ms as f64 / 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_carries_cause_and_redacted_error() {
        let reason = Cause::StartFailed.release_reason("FATAL: bad password=geheim");
        let (cause, text) = Cause::of_reason(&reason);
        assert_eq!(cause, Cause::StartFailed);
        assert_eq!(error_in(text), Some("FATAL: bad password=<secret>"));
        assert_eq!(error_in(&Cause::DaemonStopped.release_reason("")), None);
    }

    #[test]
    fn reason_of_another_version_has_unknown_cause() {
        assert_eq!(Cause::of_reason("the daemon stops"), (Cause::Unknown, "the daemon stops"));
        assert_eq!(Cause::of_reason("[flood] water"), (Cause::Unknown, "water"));
    }
}
