//! Decides which unarchived segments may be moved out of a former primary's pg_wal.
//!
//! Unlike a copy, a move takes no time and no space. It is permitted for the segments that
//! PostgreSQL retains only for the archive, provided that pg_rewind cannot need them. A hard link is
//! no alternative, because PostgreSQL and pg_rewind overwrite segments in place.
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::HistoryRow;
use crate::postgres::format::controldata::Control;
use crate::postgres::wal::lsn::Lsn;

/// Returns the position up to which the `leader` has the WAL of `timeline`, if that is known.
pub fn shared_until(
    timeline: u32,
    history: &[HistoryRow],
    leader: Option<&SqlFacts>,
) -> Option<Lsn> {
    let recorded = history.iter().filter(|row| row.timeline == timeline).map(|row| row.lsn);
    let reported = leader.and_then(|sql| match sql.in_recovery && sql.timeline == timeline {
        true => Some(sql.position()),
        false => sql.left.filter(|left| left.timeline == timeline).map(|left| left.at),
    });
    recorded.chain(reported).min()
}

/// Returns the oldest position that must stay in pg_wal, or `None` if all segments must stay.
/// `slots` are the restart positions of the slots, and `keep_bytes` is `wal_keep_size`.
pub fn first_needed(
    control: &Control,
    shared_until: Option<Lsn>,
    (slots, keep_bytes): (&[Lsn], u64),
) -> Option<Lsn> {
    // pg_rewind reads the WAL from the last checkpoint that the leader has too.
    let is_shared = control.out_of_recovery() && control.checkpoint < shared_until?;
    let kept = Lsn(control.checkpoint.0.saturating_sub(keep_bytes));
    let slots = slots.iter().copied().filter(|slot| *slot != Lsn(0));
    slots.chain([control.redo, kept]).min().filter(|_| is_shared)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wal_that_anything_but_the_archive_needs_is_not_moved() {
        let (state, checkpoint, redo) = ("in production".into(), Lsn(900), Lsn(800));
        let control = Control { state, checkpoint, redo, ..Control::default() };
        let first = |until: Option<u64>, slots: &[Lsn], keep_bytes| {
            first_needed(&control, until.map(Lsn), (slots, keep_bytes)).map(|lsn| lsn.0)
        };
        assert_eq!(first(Some(950), &[Lsn(0), Lsn(850)], 0), Some(800));
        assert_eq!(first(Some(950), &[Lsn(300)], 0), Some(300));
        assert_eq!(first(Some(950), &[], 500), Some(400));
        assert_eq!(first(Some(900), &[], 0), None, "pg_rewind needs an earlier checkpoint");
        assert_eq!(first(None, &[], 0), None);
    }

    /// A primary on the same timeline may have different WAL, so its position is not used.
    #[test]
    fn wal_is_shared_until_switch_point_or_position_of_standby() {
        let (reason, timestamp, new_leader) = Default::default();
        let row = HistoryRow { timeline: 2, lsn: Lsn(500), reason, timestamp, new_leader };
        let (receive_lsn, flush_lsn) = (Lsn(700), Lsn(700));
        let leader = |in_recovery| SqlFacts {
            in_recovery,
            timeline: 2,
            receive_lsn,
            flush_lsn,
            ..SqlFacts::default()
        };
        assert_eq!(shared_until(2, &[row], Some(&leader(true))), Some(Lsn(500)));
        assert_eq!(shared_until(2, &[], Some(&leader(true))), Some(Lsn(700)));
        assert_eq!(shared_until(2, &[], Some(&leader(false))), None);
    }
}
