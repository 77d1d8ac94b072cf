//! Patience with a standby that is being promoted: slow work is waited for, work that stands still is not.
//!
//! PostgreSQL accepts writes only after it has replayed all WAL that it has, however long that takes. To
//! stop it meanwhile would throw the work away: it begins again at its last restartpoint, and the next
//! candidate, which was chosen by what it has received as well, has as much to replay.
use crate::cluster::Millis;
use crate::cluster::state::ClusterState;
use crate::cluster::sync::counts_on_standbys_of;
use crate::postgres::wal::lsn::Lsn;

/// Time in which replay may stand still, besides that of a restore_command.
const STANDSTILL_MS: Millis = 110_000;
/// Limit for one run of a restore_command that has WAL which no member received.
const LEFT_ARCHIVE_MS: Millis = 300_000;

/// Limits of a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// Limit for one run of restore_command, in ms; then PostgreSQL is promoted without the archive.
    pub restore_ms: Millis,
    /// Time without progress of replay after which the promotion has failed, in ms.
    pub standstill_ms: Millis,
}

impl Patience {
    /// In an ordinary cluster everything that counts was streamed, and an archive that hangs is soon
    /// given up. One that followed another site's archive (`needs_archive`) may have its newest WAL
    /// there alone.
    pub fn new(needs_archive: bool, retry_timeout_ms: Millis) -> Patience {
        let restore_ms = if needs_archive { LEFT_ARCHIVE_MS } else { retry_timeout_ms };
        Patience { restore_ms, standstill_ms: restore_ms + STANDSTILL_MS }
    }
}

/// Replay, as it was last seen to move.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replay {
    position: Option<Lsn>,
    segment: Option<String>,
    moved_at: Millis,
}

impl Replay {
    pub fn begin(now: Millis) -> Replay {
        Replay { moved_at: now, ..Replay::default() }
    }

    /// Takes over what was seen `now`, and returns for how long replay has stood still, in ms. `None`
    /// could not be seen, and is no progress.
    pub fn note(&mut self, now: Millis, position: Option<Lsn>, segment: Option<String>) -> Millis {
        let has_moved = position.is_some() && position != self.position
            || segment.is_some() && segment != self.segment;
        if has_moved {
            self.moved_at = now;
        }
        self.position = position.or(self.position);
        self.segment = segment.or(self.segment.take());
        now.saturating_sub(self.moved_at)
    }
}

/// True where a standby on the timeline `own` has led under its lease already: the one that was `reserved` with the
/// lease has begun. 0: none was reserved, or its own is not known.
pub fn has_begun(reserved: u32, own: u32) -> bool {
    reserved != 0 && own >= reserved
}

/// True for a standby on the timeline `own` that has led under its present lease, by which it is promoted once. Its
/// timeline may not show that: a `leader` that went on from adopted data has not begun the `reserved` one. But while the
/// log counts on standbys that it has named, they lack what would be acknowledged right after the promotion. The next
/// grant names the leader alone, and reserves another number.
pub fn has_led_before(cluster: &ClusterState, leader: &str, reserved: u32, own: u32) -> bool {
    has_begun(reserved, own) || counts_on_standbys_of(leader, cluster)
}

/// True while a `pre_promote` that said no at this time keeps its node from leading: for the ttl in force.
pub fn has_declined(at: Millis, ttl_ms: Millis, now: Millis) -> bool {
    now < at.saturating_add(ttl_ms)
}

/// True where a write to the disk under the data directory, or a new client, has waited since `begun`, and for longer
/// than the ttl in force: such a leader gives way, and no such member is promoted.
pub fn hangs_since(begun: Millis, ttl_ms: Millis, now: Millis) -> bool {
    now > begun.saturating_add(ttl_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::membership::node_key::NodeKey;
    use crate::cluster::state::Sync;

    /// A replica ten minutes behind was stopped after two, and began anew, again and again.
    #[test]
    fn replay_that_gets_on_is_never_overdue() {
        let mut replay = Replay::begin(0);
        for minute in 1..60 {
            let at = Some(Lsn(minute));
            assert_eq!(replay.note(minute * 60_000, at, None), 0, "minute {minute}");
        }
        let segment = |name: &str| Some(String::from(name));
        assert_eq!(replay.note(3_600_000, None, segment("03")), 0, "it accepts no connections");
        assert_eq!(replay.note(3_700_000, None, segment("03")), 100_000);
        assert_eq!(replay.note(3_710_000, None, None), 110_000, "nothing could be seen");
        assert_eq!(replay.note(3_710_000, Some(Lsn(59)), None), 110_000, "where it was before");
        assert_eq!(Replay::begin(5_000).note(5_500, None, None), 500);
    }

    #[test]
    fn a_reserved_timeline_is_begun_once() {
        assert!(has_begun(3, 3) && has_begun(3, 4));
        assert!(!has_begun(3, 2) && !has_begun(3, 0) && !has_begun(0, 2));
    }

    /// Each of the two alone shows it.
    #[test]
    fn a_standby_has_led_by_its_timeline_or_by_its_standbys() {
        let (leader, sync_standby) = (String::from("a"), vec![String::from("b")]);
        let sync = Some(Sync { leader, sync_standby, ..Sync::default() });
        let named =
            ClusterState { sync, revoked: vec![NodeKey([7; 32])], ..ClusterState::default() };
        let alone = ClusterState::default();
        assert!(has_led_before(&alone, "a", 3, 3) && has_led_before(&named, "a", 3, 2));
        assert!(!has_led_before(&alone, "a", 3, 2) && !has_led_before(&named, "b", 3, 2));
    }

    #[test]
    fn another_member_has_its_turn_for_a_ttl() {
        assert!(has_declined(1_000, 30_000, 30_999) && !has_declined(1_000, 30_000, 31_000));
    }

    /// A checkpoint may keep a disk busy for seconds.
    #[test]
    fn what_waits_for_longer_than_the_ttl_hangs() {
        assert!(!hangs_since(1_000, 30_000, 31_000) && hangs_since(1_000, 30_000, 31_001));
    }

    #[test]
    fn an_archive_that_nobody_streamed_has_minutes() {
        let ordinary = Patience::new(false, 2_000);
        assert_eq!((ordinary.restore_ms, ordinary.standstill_ms), (2_000, 112_000));
        let left = Patience::new(true, 2_000);
        assert!(left.restore_ms >= 60_000 && left.standstill_ms > left.restore_ms);
    }
}
