//! Decides how many checkpoints to run before a planned stop of a primary.
//!
//! Clients wait for the shutdown checkpoint, which writes everything that changed since the
//! previous checkpoint started. A long checkpoint leaves many dirty pages behind; a further
//! checkpoint is shorter and leaves fewer. Source: the pre-copy rounds of live migration, Clark et
//! al., NSDI 2005.

/// Time in ms after the start of the first checkpoint beyond which no further checkpoint is
/// awaited. It is half of the switchover timeout.
pub const REPEAT_MS_MAX: u64 = 60_000;
/// A checkpoint shorter than this leaves too few dirty pages to justify another.
const LONG_MS: u64 = 200;
const COUNT_MAX: usize = 4;

/// Returns true if another checkpoint should run, given the durations of the previous ones in ms.
/// Each checkpoint causes a new round of full-page writes, so the series stops when a checkpoint
/// fails to halve the duration.
pub fn is_worth_another(took: &[u64]) -> bool {
    let (last, has_halved) = match *took {
        [] => return true,
        [last] => (last, true),
        [.., before, last] => (last, last <= before / 2),
    };
    let has_time = took.iter().sum::<u64>() < REPEAT_MS_MAX;
    last >= LONG_MS && has_halved && has_time && took.len() < COUNT_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoints_repeat_while_long_and_shrinking() {
        let worth: [&[u64]; 5] = [&[], &[200], &[59_999], &[1_000, 500], &[8_000, 2_000, 500]];
        let enough: [&[u64]; 5] =
            [&[199], &[60_000], &[1_000, 501], &[1_000, 199], &[8_000, 2_000, 500, 200]];
        assert_eq!(worth.map(is_worth_another), [true; 5]);
        assert_eq!(enough.map(is_worth_another), [false; 5]);
    }
}
