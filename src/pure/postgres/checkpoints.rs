//! Decides how many checkpoints to run before a planned stop.
//!
//! Clients wait for the shutdown checkpoint, which writes everything that changed since the
//! previous checkpoint started. A long checkpoint leaves many dirty pages behind; a further
//! checkpoint is shorter and leaves fewer. Source: the pre-copy rounds of live migration, Clark et
//! al., NSDI 2005.

/// Not used. Releases up to 0.6.0 repeated checkpoints for at most this many ms.
pub const REPEAT_MS_MAX: u64 = 60_000;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoints_repeat_while_long_and_shrinking() {
        let worth: [&[u64]; 5] =
            [&[], &[200], &[3_600_000], &[1_000, 750], &[90_000, 8_000, 2_000, 500, 200]];
        let enough: [&[u64]; 3] = [&[199], &[1_000, 751], &[1_000, 199]];
        assert_eq!(worth.map(is_worth_another), [true; 5]);
        assert_eq!(enough.map(is_worth_another), [false; 3]);
    }
}
