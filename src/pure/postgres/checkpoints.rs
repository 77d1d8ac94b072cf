//! Decides how many checkpoints to run before a planned stop.
//!
//! Clients wait for the shutdown checkpoint, which writes everything that changed since the
//! previous checkpoint started. A long checkpoint leaves many dirty pages behind; a further
//! checkpoint is shorter and leaves fewer. Source: the pre-copy rounds of live migration, Clark et
//! al., NSDI 2005.
use super::version::Version;

/// A checkpoint shorter than this leaves too few dirty pages to justify another.
const LONG_MS: u64 = 200;

/// Returns true if another checkpoint should run, given the durations of the previous ones in ms.
/// Each checkpoint causes a new round of full-page writes, so the series stops when a checkpoint
/// is not shorter by a quarter. This bounds the series at about five times its first checkpoint.
pub fn is_worth_another(took: &[u64]) -> bool {
    let (last, has_shrunk) = match *took {
        [] => return true,
        [last] => (last, true),
        [.., before, last] => (last, last <= before / 4 * 3),
    };
    last >= LONG_MS && has_shrunk
}

/// Returns true if the last checkpoint has shortened the work of the shutdown by a quarter.
///
/// `pages` has the number of pages that the checkpoint wrote, and the number that clients changed
/// meanwhile. If they are unknown, only another checkpoint would show the answer. A stop of the
/// daemon does not try that, because the host may allow it little time.
pub fn has_shortened_work(pages: Option<(u64, u64)>, daemon_stops: bool) -> bool {
    pages.map_or(!daemon_stops, |(written, changed)| changed <= written / 4 * 3)
}

/// Returns the statement that leaves the fewest dirty buffers. Before PostgreSQL 19, only the
/// shutdown checkpoint writes the buffers of unlogged tables.
pub fn statement(version: Version) -> &'static str {
    if version.major() >= 19 { "CHECKPOINT (FLUSH_UNLOGGED)" } else { "CHECKPOINT" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoint_is_not_repeated_if_same_pages_are_dirty_again() {
        for daemon_stops in [false, true] {
            assert!(has_shortened_work(Some((1_000, 750)), daemon_stops));
            assert!(!has_shortened_work(Some((1_000, 751)), daemon_stops));
        }
        assert!(has_shortened_work(None, false) && !has_shortened_work(None, true));
    }

    #[test]
    fn unlogged_tables_are_flushed_from_version_19() {
        let found = [0, 180_004, 190_000].map(|number| statement(Version(number)));
        assert_eq!(found, ["CHECKPOINT", "CHECKPOINT", "CHECKPOINT (FLUSH_UNLOGGED)"]);
    }

    #[test]
    fn checkpoints_repeat_while_long_and_shrinking() {
        let worth: [&[u64]; 5] =
            [&[], &[200], &[3_600_000], &[1_000, 750], &[90_000, 8_000, 2_000, 500, 200]];
        let enough: [&[u64]; 3] = [&[199], &[1_000, 751], &[1_000, 199]];
        assert_eq!(worth.map(is_worth_another), [true; 5]);
        assert_eq!(enough.map(is_worth_another), [false; 3]);
    }
}
