//! What the node flow remembers about its failures, so that it repeats them at a decreasing rate
//! (P12). One count serves all steps, because a lasting fault may fail another step in each attempt.
use serde::{Deserialize, Serialize};

use crate::backoff::Limits;
use crate::cluster::Millis;
use crate::cluster::facts::DataDirectory;
use crate::operation::Inspection;
use crate::postgres::wal::lsn::Lsn;

pub(super) const DELAYS: Limits = Limits::up_to_a_minute(2_000);
pub(super) const REPEATED_EXIT: &str =
    "PostgreSQL has exited again without replaying more WAL; see its log for the cause";

/// The failures since the server last stayed in service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failures {
    /// The number of failures that have lengthened the next delay.
    count: u32,
    /// The furthest replay position from which a failed attempt began.
    furthest: Lsn,
    exit: Option<Exit>,
    /// The furthest replay position at an exit of the standby.
    furthest_exit: Option<Lsn>,
    /// The number of failed attempts to create the cluster.
    pub(super) creations: u32,
}

/// An exit of the standby that the flow has yet to respond to.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Exit {
    Uninspected,
    /// Replay got no further than at an earlier exit.
    Repeated,
}

impl Failures {
    pub(super) fn is_empty(&self) -> bool {
        *self == Failures::default()
    }

    pub(super) fn delay_ms(&self) -> Millis {
        DELAYS.delay_ms(self.count)
    }

    pub(super) fn is_exit_repeated(&self) -> bool {
        self.exit == Some(Exit::Repeated)
    }

    /// Counts the failure of the attempt that began with the inspection `found`.
    pub(super) fn count(&mut self, found: &Inspection) {
        self.count = self.count.saturating_add(1);
        self.furthest = self.furthest.max(reached(found).unwrap_or_default());
    }

    pub(super) fn record_exit(&mut self) {
        self.exit = Some(Exit::Uninspected);
    }

    /// Evaluates an exit, and begins again with the shortest delay if replay has advanced.
    pub(super) fn record_inspection(&mut self, found: &Inspection) {
        let has_exited = self.exit.take() == Some(Exit::Uninspected);
        let Some(reached) = reached(found) else { return };
        if reached > self.furthest {
            self.count = 0;
        }
        if has_exited {
            let is_repeated = self.furthest_exit.is_some_and(|furthest| reached <= furthest);
            self.exit = is_repeated.then_some(Exit::Repeated);
            self.furthest_exit = self.furthest_exit.max(Some(reached));
        }
    }
}

/// Returns how far a stopped server has replayed. The position of a running standby does not
/// measure the progress of the step that fails.
fn reached(found: &Inspection) -> Option<Lsn> {
    let stored = match found.data {
        DataDirectory::Present { lsn, .. } => lsn,
        _ => Lsn::default(),
    };
    (!found.postmaster_alive).then_some(found.replayed.max(stored))
}

#[cfg(test)]
mod tests;
