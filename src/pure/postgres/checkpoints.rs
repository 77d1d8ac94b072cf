//! How many checkpoints go before a planned stop of a primary.
//!
//! Clients wait for the shutdown checkpoint, which writes all that they have changed since the one before it began. After
//! a long one that is much; another is shorter, and leaves less. Source: the rounds of a live migration, Clark et al.,
//! NSDI 2005.

/// Time in ms from the begin of the first after which no further one is waited for: half of a switchover's limit.
pub const REPEAT_MS_MAX: u64 = 60_000;
/// A shorter checkpoint leaves too little for another one.
const LONG_MS: u64 = 200;
const COUNT_MAX: usize = 4;

/// True where another checkpoint should follow those that `took` so many ms each. Each makes PostgreSQL log whole pages
/// again, so none follows one that has not halved the time.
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
    fn checkpoints_follow_each_other_while_they_are_long_and_get_shorter() {
        let worth: [&[u64]; 5] = [&[], &[200], &[59_999], &[1_000, 500], &[8_000, 2_000, 500]];
        let enough: [&[u64]; 5] =
            [&[199], &[60_000], &[1_000, 501], &[1_000, 199], &[8_000, 2_000, 500, 200]];
        assert_eq!(worth.map(is_worth_another), [true; 5]);
        assert_eq!(enough.map(is_worth_another), [false; 5]);
    }
}
