//! Defines the timeouts for a promotion. Surus waits for slow WAL replay, unless it stalls.
//!
//! PostgreSQL accepts writes only after it has replayed all the WAL that it has, however long that
//! takes. Stopping it would discard this work, because replay resumes from the last restartpoint.
//! The next candidate, which is also chosen by received WAL, would have just as much to replay.
use crate::cluster::Millis;
use crate::cluster::state::ClusterState;
use crate::cluster::sync::sync_set_has_standbys_of;

/// Time for which a promotion may stand still, in addition to the restore_command timeout.
const REPLAY_STALL_MS: Millis = 110_000;
/// Timeout for one run of restore_command when the archive may hold WAL that no member received.
const NEEDED_ARCHIVE_TIMEOUT_MS: Millis = 300_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PromotionTimeouts {
    /// Timeout for one restore_command run. After it, PostgreSQL is promoted without the archive.
    pub restore_ms: Millis,
    /// Time without progress after which the promotion has failed, in ms.
    pub standstill_ms: Millis,
}

impl PromotionTimeouts {
    /// Returns the timeouts for a promotion. In an ordinary cluster all relevant WAL was streamed,
    /// so a hanging archive is abandoned quickly. In a cluster that followed another site's archive
    /// (`needs_archive`), the newest WAL may exist only there.
    pub fn new(needs_archive: bool, retry_timeout_ms: Millis) -> PromotionTimeouts {
        let restore_ms = if needs_archive { NEEDED_ARCHIVE_TIMEOUT_MS } else { retry_timeout_ms };
        PromotionTimeouts { restore_ms, standstill_ms: restore_ms + REPLAY_STALL_MS }
    }
}

/// Returns true if a standby on timeline `own` has already led under its lease, that is, if the
/// timeline `reserved` with the lease has started. A value of 0 means that no timeline was reserved
/// or that the standby's timeline is unknown.
pub fn has_begun(reserved: u32, own: u32) -> bool {
    reserved != 0 && own >= reserved
}

/// Returns true if a standby on timeline `own` has already led under its current lease. A lease
/// permits only one promotion. The timeline may not show an earlier term as primary, because a
/// `leader` that continued from adopted data has not started the `reserved` timeline. But if the
/// replicated state lists synchronous standbys that this leader named, they would lack the commits
/// acknowledged right after the promotion. The next grant names only the leader and reserves a new
/// timeline ID.
pub fn has_led_before(cluster: &ClusterState, leader: &str, reserved: u32, own: u32) -> bool {
    has_begun(reserved, own) || sync_set_has_standbys_of(leader, cluster)
}

/// Returns true while a `pre_promote` failure at time `at` keeps its node from leading, which lasts
/// for the effective ttl.
pub fn has_declined(at: Millis, ttl_ms: Millis, now: Millis) -> bool {
    now < at.saturating_add(ttl_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::membership::node_key::NodeKey;
    use crate::cluster::state::Sync;

    #[test]
    fn reserved_timeline_is_started_only_once() {
        assert!(has_begun(3, 3) && has_begun(3, 4));
        assert!(!has_begun(3, 2) && !has_begun(3, 0) && !has_begun(0, 2));
    }

    /// Either condition is sufficient.
    #[test]
    fn earlier_leadership_is_detected_by_timeline_or_sync_set() {
        let (leader, sync_standby) = (String::from("a"), vec![String::from("b")]);
        let sync = Some(Sync { leader, sync_standby, ..Sync::default() });
        let named =
            ClusterState { sync, revoked: vec![NodeKey([7; 32])], ..ClusterState::default() };
        let alone = ClusterState::default();
        assert!(has_led_before(&alone, "a", 3, 3) && has_led_before(&named, "a", 3, 2));
        assert!(!has_led_before(&alone, "a", 3, 2) && !has_led_before(&named, "b", 3, 2));
    }

    #[test]
    fn failed_pre_promote_blocks_member_for_one_ttl() {
        assert!(has_declined(1_000, 30_000, 30_999) && !has_declined(1_000, 30_000, 31_000));
    }

    #[test]
    fn restore_timeout_is_longer_when_archive_is_needed() {
        let ordinary = PromotionTimeouts::new(false, 2_000);
        assert_eq!((ordinary.restore_ms, ordinary.standstill_ms), (2_000, 112_000));
        let left = PromotionTimeouts::new(true, 2_000);
        assert!(left.restore_ms >= 60_000 && left.standstill_ms > left.restore_ms);
    }
}
