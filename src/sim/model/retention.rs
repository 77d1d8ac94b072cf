//! What keeps servers from removing WAL and dead rows, apart from the positions of their slots.
use std::collections::BTreeMap;

use surus_pure::cluster::Millis;
use surus_pure::postgres::wal::lsn::Lsn;

/// The `xmin` that a standby has left in its slot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Feedback {
    pub standby: usize,
    /// The start of the standby's server whose queries the `xmin` protects.
    pub generation: u64,
    /// The time of the first feedback of that server, on the clock of the slot's host.
    pub since: Millis,
}

#[derive(Debug, Default)]
pub(crate) struct Retention {
    /// The real time of each node's last checkpoint.
    checkpoints: BTreeMap<usize, Millis>,
    /// The end of the archived WAL while the archiver fails.
    pub archived: Option<Lsn>,
    /// The slots that have an `xmin`, by node and name.
    pub feedback: BTreeMap<(usize, String), Feedback>,
}

impl Retention {
    /// Returns true, and records a checkpoint, if the node's last one is at least `every_ms` old.
    pub(crate) fn take_checkpoint(&mut self, node: usize, every_ms: Millis, now: Millis) -> bool {
        let last = self.checkpoints.entry(node).or_insert(0);
        let is_due = now >= *last + every_ms;
        if is_due {
            *last = now;
        }
        is_due
    }
}
