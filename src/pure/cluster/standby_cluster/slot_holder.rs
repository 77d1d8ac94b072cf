//! Decides whether another server is using a standby cluster's slot on the remote.
//!
//! A busy slot alone does not show that. The local WAL receiver may have connected since the last
//! poll of the local server, and the receiver of a diverged standby reconnects all the time. Only
//! another server keeps one connection while the local server does not stream.
use super::remote::SLOT_BUSY_POLLS;
use crate::cluster::Millis;
use crate::config::POLL_MS_MAX;

/// The time within which a poll of the local server finds a new WAL receiver.
const CONFIRMATION_MS: Millis = 2 * POLL_MS_MAX;

/// The connection that last held the slot, and the time at which it was first seen.
#[derive(Debug, Default)]
pub struct SlotHolder(Option<(String, Millis)>);

impl SlotHolder {
    /// Returns the new value of `RemoteFacts::slot_busy_looks`, which was `looks`. `holder`
    /// identifies the connection that holds the slot, and is `None` if the slot is free.
    pub fn observe(&mut self, now: Millis, looks: u8, holder: Option<String>) -> u8 {
        let Some(holder) = holder else { return 0 };
        let known = self.0.take().filter(|(known, _)| looks > 0 && *known == holder);
        let (_, since) = self.0.insert(known.unwrap_or((holder, now)));
        // The local server does not use a slot that is known to be taken.
        let is_taken = looks >= SLOT_BUSY_POLLS || now >= *since + CONFIRMATION_MS;
        if is_taken { SLOT_BUSY_POLLS } else { 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn looks<const N: usize>(polls: [(Millis, Option<&str>); N]) -> [u8; N] {
        let (mut slot, mut looks) = (SlotHolder::default(), 0);
        polls.map(|(now, holder)| {
            looks = slot.observe(now, looks, holder.map(String::from));
            looks
        })
    }

    #[test]
    fn slot_is_taken_only_by_lasting_connection() {
        let (a, b) = (Some("PID 1"), Some("PID 2"));
        assert_eq!(
            looks([(0, a), (200, a), (2_000, a), (3_000, b), (4_000, None)]),
            [1, 1, 2, 2, 0]
        );
        assert_eq!(looks([(0, a), (3_000, b), (6_000, a)]), [1, 1, 1], "a diverged standby");
        assert_eq!(
            looks([(0, a), (1_000, None), (9_000, a)]),
            [1, 0, 1],
            "the standby has streamed"
        );
    }
}
