//! Measures how much of the leader's WAL a standby has, and detects a standby that receives none.
use crate::cluster::Millis;
use crate::cluster::facts::sql::SqlFacts;
use crate::postgres::wal::lsn::Lsn;

/// Time after which a standby that is behind and streams nothing is reported. PostgreSQL retries
/// every 5 s by default (`wal_retrieve_retry_interval`).
const STALLED_AFTER_MS: Millis = 10_000;

/// Returns the part of `position`, a position of `standby`, that belongs to the leader's history.
///
/// WAL of an older timeline beyond the switch point is not progress. A standby whose replay waits
/// at the switch point reports the new timeline together with such a position while it reconnects.
pub fn shared_position(leader: &SqlFacts, standby: &SqlFacts, position: Lsn) -> Lsn {
    match leader.left {
        Some(switch) if standby.timeline <= switch.timeline || standby.replay_lsn == switch.at => {
            position.min(switch.at)
        }
        _ => position,
    }
}

/// Tracks how long a standby has been behind its source without streaming anything.
///
/// The state `streaming` alone proves nothing: PostgreSQL shows it during each failed attempt, and
/// for a connection that no longer delivers data.
#[derive(Debug, Default)]
pub struct Reception {
    position: Lsn,
    behind_since: Option<Millis>,
}

impl Reception {
    /// Records one poll, and returns true if reception is stalled. `source_end` is the end of the
    /// source's WAL, or zero if that is unknown.
    pub fn observe(
        &mut self,
        now: Millis,
        is_streaming: bool,
        position: Lsn,
        source_end: Lsn,
    ) -> bool {
        let has_streamed = is_streaming && position > self.position;
        let is_behind = !has_streamed && source_end > position;
        self.position = position;
        self.behind_since = is_behind.then(|| self.behind_since.unwrap_or(now));
        self.behind_since.is_some_and(|since| now >= since + STALLED_AFTER_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reception_is_stalled_only_when_behind_without_streamed_wal() {
        // Each poll is (is_streaming, position); the source is at 900, and polls are 6 s apart.
        for (polls, is_stalled) in [
            ([(false, 100), (false, 100), (false, 100)], true),
            ([(false, 100), (true, 100), (true, 100)], true),
            ([(false, 100), (false, 200), (false, 300)], true),
            ([(false, 100), (true, 200), (true, 200)], false),
            ([(false, 900), (false, 900), (false, 900)], false),
        ] {
            let (mut reception, mut found) = (Reception::default(), Vec::new());
            for (now, (is_streaming, at)) in [0, 6_000, 12_000].into_iter().zip(polls) {
                found.push(reception.observe(now, is_streaming, Lsn(at), Lsn(900)));
            }
            assert_eq!(found, [false, false, is_stalled], "{polls:?}");
        }
    }
}
