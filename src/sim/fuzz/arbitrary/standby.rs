//! Builds the events of the `standby` flow.
use super::{Bytes, lsn, name, rarely, small};
use surus_pure::cluster::facts::contradiction::{Ahead, ObservedCopy, Stage};
use surus_pure::flow::standby::{Event, EventKind, Protection, Retarget, Subject};
use surus_pure::node::standby::torn_record::Fork;
use surus_pure::postgres::wal::timeline_history::Switch;

pub fn standby_event(b: &mut Bytes) -> Event {
    let kind = any_variant!(b, EventKind:
        ServerObserved, ServerExited, ServerPromoted, ArchiveSkipped, BypassExpired, ArchiveHung,
        StreamingConfirmed, ProtectionReviewed(b.some(protection)), WalMatched(observed_copy(b)),
        AbandonedWalFound, RestartPermitted, RestartWithdrawn, TimelineBegun(fork(b)),
        WrongTargetFound(Retarget { running: b.some(small), wanted: small(b) }), SlotsStaged,
        RepairOrdered { reason: name(b) }, CrashFound { timeline: small(b) },
        HistoryCompared { skips_restartpoint: b.flag() }, CopyStranded, CopyExamined,
    );
    let copy = if rarely(b) { b.number() } else { 1 };
    let subject = Subject { copy, timeline: b.some(small), recovery_pid: b.some(small) };
    Event { subject, kind }
}

fn protection(b: &mut Bytes) -> Protection {
    any_variant!(b, Protection: Unshared(ahead(b)), Unverified)
}

fn ahead(b: &mut Bytes) -> Ahead {
    Ahead {
        standby: observed_copy(b),
        primary: observed_copy(b),
        epoch: b.number(),
        stage: b.some(|b| any_variant!(b, Stage: Idle, Written, Replaced)),
    }
}

fn observed_copy(b: &mut Bytes) -> ObservedCopy {
    ObservedCopy { member: name(b), copy: b.number(), timeline: small(b), end: lsn(b) }
}

fn fork(b: &mut Bytes) -> Fork {
    Fork { switch: Switch { timeline: small(b), at: lsn(b) }, next: small(b) }
}
