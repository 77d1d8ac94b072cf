//! Models the file in which a member saves WAL positions. A write replaces the file atomically, and
//! is lost if the daemon ends before the disk has flushed it.
use surus_pure::cluster::Millis;
use surus_pure::cluster::failover::bounds::saved::SavedBounds;

/// What the file contains. All times are real times in ms.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    pub saved: SavedBounds,
    /// The time of the last report of a primary that the member has either saved or has had the
    /// chance to save, or 0.
    pub leader_heard_at: Millis,
}

#[derive(Debug, Default)]
pub(crate) struct BoundsFile {
    pub durable: Contents,
    /// The write in progress, and the time at which it is flushed.
    pending: Option<(Contents, Millis)>,
}

impl BoundsFile {
    pub(crate) fn with(durable: Contents) -> BoundsFile {
        BoundsFile { durable, pending: None }
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.pending.is_some()
    }

    pub(crate) fn write(&mut self, contents: Contents, flushed_at: Millis) {
        self.pending = Some((contents, flushed_at));
    }

    /// Completes the write in progress if it is due. Returns true if it has done so.
    pub(crate) fn flush(&mut self, now: Millis, is_stuck: bool) -> bool {
        let Some((contents, _)) = self.pending.take_if(|(_, at)| !is_stuck && *at <= now) else {
            return false;
        };
        self.durable = contents;
        true
    }

    /// Discards a write that has not been flushed by `now`.
    pub(crate) fn crash(&mut self, now: Millis, is_stuck: bool) {
        self.flush(now, is_stuck);
        self.pending = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crash_loses_unflushed_write() {
        let survives = |now, is_stuck| {
            let mut file = BoundsFile::default();
            file.write(Contents { leader_heard_at: 1, ..Contents::default() }, 10);
            file.crash(now, is_stuck);
            file.flush(20, false);
            file.durable.leader_heard_at == 1
        };
        assert!(survives(10, false));
        assert!(!survives(9, false) && !survives(10, true));
    }
}
