//! A smart shutdown that an operator has requested. The server admits no client, and existing
//! sessions keep working. The shutdown proceeds when the last one has ended.
use serde::{Deserialize, Serialize};
use surus_pure::cluster::Millis;

/// The operator sends SIGTERM to a node's postmaster. The signal takes effect at the first poll of
/// that node's daemon from `at_ms` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SmartShutdown {
    pub node: usize,
    pub at_ms: Millis,
    /// The time after which the last client disconnects.
    #[serde(default)]
    pub clients_ms: Millis,
}

/// The sessions for which a smart shutdown waits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sessions {
    pub(crate) clients_until: Millis,
    pub(crate) has_daemon: bool,
}

impl Sessions {
    pub(crate) fn have_ended(self, now: Millis) -> bool {
        !self.has_daemon && now >= self.clients_until
    }
}
