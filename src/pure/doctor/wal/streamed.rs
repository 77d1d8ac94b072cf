//! Reports the streamed archives in which a restore to the latest timeline ends early.
//!
//! pg_receivewal fetches only the history files of the timelines that it streams, so it never gets
//! that of a skipped ID. PostgreSQL's search for the latest timeline ends there.
use jiff::Timestamp;

use crate::cluster::facts::sql::{Slot, SqlFacts, Walsender};
use crate::cluster::state::ClusterState;
use crate::doctor::{Finding, warning};
use crate::postgres::slot::{ARCHIVE_SLOT, slot_name};
use crate::postgres::wal::lsn::Lsn;

/// Returns one finding for each streaming archiver of `primary`, unless a backup follows the last
/// skipped ID. The last one was recorded at the Unix time `backup_at`, or `listed` on a timeline.
pub(super) fn findings(
    cluster: &ClusterState,
    primary: &SqlFacts,
    (backup_at, listed): (Option<i64>, Option<u32>),
) -> Vec<Finding> {
    let lacks_backup = |(id, at): &(u32, i64)| backup_at <= Some(*at) && listed <= Some(*id);
    let skip = last_skip(cluster, primary.timeline).filter(lacks_backup);
    let Some((skipped, _)) = skip else { return Vec::new() };
    let is_own = |slot: &Slot| {
        slot.name == ARCHIVE_SLOT
            || cluster.members.values().any(|it| slot_name(&it.name) == slot.name)
    };
    let slots = primary.slots.iter().filter(|it| !is_own(it) && may_archive(it, primary));
    let report = |slot: &Slot| {
        let text = format!(
            "a streaming archiver on slot {} cannot get the history file of the skipped timeline \
             {skipped}; without Surus, a restore of an older backup from that archive to the \
             latest timeline silently misses the later commits",
            slot.name
        );
        let remedy = format!(
            "take a new backup, and touch last-backup on a member unless Surus lists the backups \
             (see backup.md); to restore an older backup, set recovery_target_timeline to {}",
            primary.timeline
        );
        warning("skipped_timeline", text, remedy)
    };
    slots.map(report).collect()
}

/// Returns the newest ID below `timeline` that is not its ancestor, and the Unix time of the
/// promotion that skipped it. A backup from before a cutover is of no use for later timelines.
fn last_skip(cluster: &ClusterState, timeline: u32) -> Option<(u32, i64)> {
    let mut child = timeline;
    for parent in cluster.timelines.history_of(timeline).into_iter().rev() {
        if child <= cluster.binds_from {
            break;
        }
        if parent.timeline + 1 < child {
            // If the row has expired, the next one gives a later time.
            let is_own = |at: (u32, Lsn)| at == (parent.timeline, parent.at) || at.0 >= child;
            let row = cluster.history.iter().find(|row| is_own((row.timeline, row.lsn)))?;
            return Some((child - 1, row.timestamp.parse::<Timestamp>().ok()?.as_second()));
        }
        child = parent.timeline;
    }
    None
}

/// Returns false for a slot that is unused or known to serve a standby, which fetches every history
/// file. The restart LSN of a physical slot is its client's flush LSN.
fn may_archive(slot: &Slot, primary: &SqlFacts) -> bool {
    let is_receiver = |it: &&Walsender| it.replay_lsn == Lsn(0) && it.state != "backup";
    let is_at_slot = |it: &Walsender| it.flush_lsn == slot.restart_lsn;
    let (receivers, standbys): (Vec<_>, Vec<_>) = primary.replication.iter().partition(is_receiver);
    let is_standby = receivers.is_empty()
        || standbys.into_iter().any(is_at_slot) && !receivers.into_iter().any(is_at_slot);
    let is_used = slot.physical && !slot.temporary && slot.restart_lsn > Lsn(0);
    is_used && slot.xmin == 0 && !(slot.active && is_standby)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::{HistoryRow, Member};
    use crate::postgres::wal::timeline_history::Switch;

    /// Timeline 3 began 1000 s after the epoch, and timeline 4 followed it.
    fn cluster() -> ClusterState {
        let switches = [(1, 100), (3, 200)].map(|(timeline, at)| Switch { timeline, at: Lsn(at) });
        let row = |switch: Switch| HistoryRow {
            timeline: switch.timeline,
            lsn: switch.at,
            reason: String::new(),
            timestamp: "1970-01-01T00:16:40+00:00".into(),
            new_leader: String::new(),
        };
        let members = [(1, Member { name: "n1".into(), ..Member::default() })].into();
        let history = switches.map(row).into_iter().collect();
        let mut cluster = ClusterState { members, history, ..ClusterState::default() };
        cluster.timelines.record(4, &switches);
        cluster
    }

    fn primary() -> SqlFacts {
        let slot = |(name, at): (&str, u64)| {
            let (name, restart_lsn) = (name.into(), Lsn(at));
            Slot { name, restart_lsn, physical: true, active: true, ..Slot::default() }
        };
        let sender = |(flushed, replayed)| Walsender {
            flush_lsn: Lsn(flushed),
            replay_lsn: Lsn(replayed),
            ..Walsender::default()
        };
        let slots = [("barman", 256), ("n1", 256), ("site_b", 300)].map(slot).into();
        let replication = [(256, 0), (300, 300)].map(sender).into();
        SqlFacts { timeline: 4, slots, replication, ..SqlFacts::default() }
    }

    #[test]
    fn only_slot_of_archiver_is_reported_until_later_backup() {
        let found = findings(&cluster(), &primary(), (Some(999), Some(1)));
        assert!(found.len() == 1 && found[0].sentence.contains("slot barman"), "{found:?}");
        assert!(found[0].remedy.ends_with("recovery_target_timeline to 4"), "{found:?}");
        assert_eq!(findings(&cluster(), &primary(), (None, None)), found);
        assert_eq!(findings(&cluster(), &primary(), (Some(1001), Some(1))), []);
        assert_eq!(findings(&cluster(), &primary(), (None, Some(3))), []);
    }

    #[test]
    fn consecutive_timelines_and_cutover_are_not_reported() {
        assert_eq!(last_skip(&cluster(), 4), Some((2, 1000)));
        assert_eq!(last_skip(&ClusterState { binds_from: 3, ..cluster() }, 4), None);
        assert_eq!(last_skip(&cluster(), 1), None);
    }
}
