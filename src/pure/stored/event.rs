//! Recognizes the cluster events that rules and explanations depend on.
//!
//! An event is stored as a sentence or as a REST request. Members of other versions match the same
//! parts of that text, so the constants of this file must not change.
use crate::cluster::state::events::Event;

/// The beginning of both events about a standby cluster's source.
const SOURCE: &str = "the source of this standby cluster";
/// The end of the event with which an outage of that source begins.
const SILENT: &str = "does not respond";
const RESTORED: &str = "a backup was restored";
/// The beginning of the description of a switch, which follows the name of its operation.
pub(crate) const SWITCHED: &str = "switched to ";

/// What an event records. [`GuardEvent`](super::guard_event::GuardEvent) reads those of a guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventKind {
    /// The source of this standby cluster has stopped responding, or responds again.
    Source {
        responds: bool,
    },
    /// The cluster was created from a backup.
    Restore,
    /// A restore or major upgrade has switched the cluster to other data.
    Switch,
    /// An operator has requested a switchover or failover.
    LeaderRequest,
    /// An operator has requested the promotion of this standby cluster.
    PromotionRequest,
    Other,
}

impl Event {
    pub(crate) fn kind(&self) -> EventKind {
        let begins = |prefix: &str| self.what.starts_with(prefix);
        let detail = self.what.split_once(": ").map_or("", |(_, detail)| detail);
        match () {
            () if begins(SOURCE) => EventKind::Source { responds: !self.what.ends_with(SILENT) },
            () if begins(RESTORED) => EventKind::Restore,
            () if begins("POST /switchover") || begins("POST /failover") => {
                EventKind::LeaderRequest
            }
            () if begins("POST /promote-cluster") => EventKind::PromotionRequest,
            () if detail.starts_with(SWITCHED) => EventKind::Switch,
            () => EventKind::Other,
        }
    }
}

/// Returns the text of an [`EventKind::Source`].
pub(crate) fn source_text(address: &str, responds: bool) -> String {
    format!("{SOURCE}, {address:.200}, {}", if responds { "responds again" } else { SILENT })
}

/// Returns the text of an [`EventKind::Restore`]. `target` describes the recovery target.
pub(crate) fn restore_text(method: &str, target: &str) -> String {
    format!("{RESTORED} by method {method:.100}, for recovery to {target:.200}")
}

/// Returns the text of the event with which a former primary records its return. The event is
/// found by comparing the whole text.
pub(crate) fn return_text(member: &str, epoch: u64) -> String {
    format!("{member} is back in service in epoch {epoch}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_sentences_are_recognized() {
        let (silent, back) = (source_text("far:5432", false), source_text("far:5432", true));
        let restore = restore_text("pitr", "the end");
        assert_eq!(silent, "the source of this standby cluster, far:5432, does not respond");
        assert_eq!(restore, "a backup was restored by method pitr, for recovery to the end");
        for (what, kind) in [
            (&*silent, EventKind::Source { responds: false }),
            (&*back, EventKind::Source { responds: true }),
            (&*restore, EventKind::Restore),
            ("restore 1: switched to the restored data on n2", EventKind::Switch),
            ("POST /failover {}", EventKind::LeaderRequest),
            ("POST /promote-cluster", EventKind::PromotionRequest),
            ("n2 is a member", EventKind::Other),
        ] {
            assert_eq!(Event { what: what.into(), ..Event::default() }.kind(), kind, "{what}");
        }
    }
}
