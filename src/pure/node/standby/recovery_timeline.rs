//! Keeps a standby off timelines that are not part of this cluster's history.
//!
//! With `recovery_target_timeline = latest`, PostgreSQL follows the last of the consecutive history
//! files that it finds in the archive or in pg_wal. Another server may have archived that file,
//! such as a promoted test restore. A standby that is past the fork then fails to start, and any
//! other standby replays the other server's changes. A standby is therefore started with a fixed
//! target timeline, and needs a restart when the cluster moves to a newer timeline.
use std::ops::Range;

use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{Facts, RemoteFacts};
use crate::cluster::failover::timelines::Timelines;
use crate::cluster::standby_cluster::remote::remote_lacks_timeline;
use crate::cluster::state::ClusterState;
use crate::config::Dynamic;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// A history file as PostgreSQL would read it: from the archive, or else from pg_wal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    pub timeline: u32,
    /// The timeline switches, oldest first. Empty for a placeholder or an invalid file.
    pub switches: Vec<Switch>,
    pub is_archived: bool,
}

/// The current timeline of the cluster and its recorded history.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Known {
    /// The current timeline.
    pub timeline: u32,
    /// True if a server that accepts writes reports `timeline`. Otherwise a leader may have started
    /// a newer timeline without recording it.
    pub is_confirmed: bool,
    timelines: Timelines,
}

/// The timeline that a standby must follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// The newest timeline of this cluster that the standby can reach.
    pub timeline: u32,
    /// The histories that PostgreSQL could choose but that are not this cluster's, oldest first.
    pub foreign: Vec<History>,
}

impl Known {
    /// Returns the cluster's knowledge, or `None` if the archive may legitimately be ahead of it.
    /// `leader` is the leader's report, `remote` the last poll of a standby cluster's remote
    /// server, and `local_wal` the newest timeline of which this node has WAL.
    pub fn of(
        (cluster, dynamic): (&ClusterState, &Dynamic),
        leader: Option<&Facts>,
        remote: Option<&RemoteFacts>,
        local_wal: u32,
    ) -> Option<Known> {
        if let Some(section) = &dynamic.standby_cluster {
            let (timeline, polled) = (remote?.timeline, (remote, cluster.system_identifier()));
            let is_newest = remote_lacks_timeline(section, polled, timeline.saturating_add(1));
            return is_newest.then(|| Known { timeline, is_confirmed: true, ..Known::default() });
        }
        cluster.system_identifier()?;
        let timelines = cluster.timelines.clone();
        if let Some(sql) = leader.and_then(|it| it.sql.as_ref()).filter(|sql| !sql.in_recovery) {
            return Some(Known { timeline: sql.timeline, is_confirmed: true, timelines });
        }
        // Local WAL may contain acknowledged commits, so it must always be replayed (promise P2).
        let recorded = timelines.newest().unwrap_or(1).max(cluster.status.timeline);
        let timeline = recorded.max(local_wal);
        let has_left_remote = cluster.needs_former_remote_archive(local_wal, false);
        (!has_left_remote).then_some(Known { timeline, is_confirmed: false, timelines })
    }

    /// Returns the target of a standby whose control file has timeline `own`. `found` holds the
    /// history of `own`, if there is one, and the consecutive histories after it.
    pub fn target(&self, own: u32, found: &[History]) -> Target {
        let began = |timeline| self.timelines.began(timeline);
        // The ancestors of an adopted cluster are recorded only by its first promotion.
        let is_ours = |timeline: u32| {
            timeline <= self.timeline
                && (began(timeline).is_some() || began(self.timeline).is_none())
        };
        let reachable = found.iter().map(|history| history.timeline).filter(|n| is_ours(*n));
        let timeline = reachable.fold(own, u32::max);
        let is_foreign = |history: &&History| match began(history.timeline) {
            // A cluster that records its timelines has noticed this one while it was the latest.
            _ if history.timeline < timeline => {
                began(self.timeline).is_none() && passes_fork(history, timeline, found)
            }
            _ if history.timeline > timeline => history.is_archived || !history.switches.is_empty(),
            Some(switch) => history.is_archived && history.switches.last() != Some(&switch),
            None => history.is_archived && self.is_confirmed && timeline > self.timeline,
        };
        Target { timeline, foreign: found.iter().filter(is_foreign).cloned().collect() }
    }
}

/// Returns true if a standby with this `fixed` target cannot reach the current timeline. A replica
/// build then stops waiting for the stream, so that the server can be restarted.
pub fn is_outdated(fixed: u32, known: &Known) -> bool {
    known.is_confirmed && known.timeline > fixed
}

/// Returns the timelines of other servers that a recovery has found in the archive, given the
/// timeline that it has `started` at its end. PostgreSQL takes the ID after the latest one there.
///
/// `reserved` is the highest ID that the cluster has assigned. It counts only while no primary
/// confirms the current timeline, because another server may take an ID that remained unused.
pub fn foreign_before(started: u32, known: Option<&Known>, reserved: u32) -> Range<u32> {
    let newest = match known {
        Some(known) if known.is_confirmed => known.timeline,
        Some(known) => known.timeline.max(reserved),
        None => reserved,
    };
    newest.saturating_add(1)..started
}

/// Returns the newest timeline that contains a standby's WAL up to `end` on timeline `own`, unless
/// that is the latest one in `found`. PostgreSQL does not start with a target that lacks this WAL.
pub fn last_reachable((own, end): (u32, Lsn), found: &[History]) -> Option<u32> {
    let contains = |it: &&History| it.switches.iter().any(|it| it.timeline == own && end <= it.at);
    let reachable = found.iter().rfind(contains).map_or(own, |history| history.timeline);
    (reachable < found.last()?.timeline).then_some(reachable)
}

/// Returns true if `history` follows a timeline beyond the point at which the history of `target`
/// leaves it, as after the undo of a major upgrade. A running standby that has chosen `history`
/// stops at that point, because PostgreSQL changes only to a descendant of its choice.
fn passes_fork(history: &History, target: u32, found: &[History]) -> bool {
    let mut forks = found.iter().filter(|it| it.timeline == target).flat_map(|it| &it.switches);
    forks.any(|fork| {
        history.switches.iter().any(|it| it.timeline == fork.timeline && it.at > fork.at)
    })
}

impl Target {
    /// Returns the value for recovery_target_timeline, or `None` if `latest` is safe.
    pub fn fixed(&self) -> Option<u32> {
        self.foreign.iter().any(|it| it.timeline > self.timeline).then_some(self.timeline)
    }

    /// Returns true if the archive has a foreign history under the ID of the target itself. The
    /// standby must then start without the archive, whose file would replace the one in pg_wal.
    pub fn collides(&self) -> bool {
        self.foreign.iter().any(|history| history.timeline == self.timeline)
    }

    /// Returns true if the standby in `sql`, which was started with the target `running`, must be
    /// restarted.
    ///
    /// A standby that follows `latest` switches to a foreign timeline at the next interruption of
    /// streaming, unless it has replayed past the fork. If it has already switched, the comparison
    /// with the leader after the restart finds the divergence.
    pub fn needs_restart(&self, running: Option<u32>, sql: &SqlFacts) -> bool {
        let is_ahead = |fork: &Switch| fork.timeline == sql.timeline && sql.replay_lsn <= fork.at;
        let attracts = |history: &History| {
            let is_idle = !sql.streams_on(sql.timeline);
            let may_be_chosen = is_idle || history.timeline >= self.timeline;
            history.timeline == sql.timeline && is_idle
                || may_be_chosen && history.switches.iter().any(is_ahead)
        };
        match running {
            Some(fixed) => self.timeline > fixed,
            None => self.foreign.iter().any(attracts),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::state::Initialize;

    fn left(timeline: u32, at: u64) -> Vec<Switch> {
        vec![Switch { timeline, at: Lsn(at) }]
    }

    fn archived(timeline: u32, switches: Vec<Switch>) -> History {
        History { timeline, switches, is_archived: true }
    }

    fn cluster() -> ClusterState {
        let initialize = Initialize::Done { system_identifier: "7".into() };
        ClusterState { initialize, ..ClusterState::default() }
    }

    /// Returns the knowledge of a cluster whose leader left timeline 1 at 500 for `timeline`.
    fn led_on(timeline: u32) -> Known {
        let mut cluster = cluster();
        if timeline > 1 {
            cluster.timelines.record(timeline, &left(1, 500));
        }
        let sql = Some(SqlFacts { timeline, ..SqlFacts::default() });
        let leader = Facts { sql, ..Facts::default() };
        Known::of((&cluster, &Dynamic::default()), Some(&leader), None, 1).expect("a leader")
    }

    #[test]
    fn target_is_fixed_only_if_latest_is_foreign() {
        let (foreign, ours) = (archived(2, left(1, 100)), archived(3, left(1, 500)));
        let fixed = |leader, found: &[&History]| {
            led_on(leader).target(1, &found.iter().copied().cloned().collect::<Vec<_>>()).fixed()
        };
        assert_eq!(fixed(1, &[]), None);
        assert_eq!(fixed(1, &[&foreign]), Some(1));
        assert_eq!(fixed(3, &[&foreign]), Some(1), "the leader's history is not archived yet");
        assert_eq!(fixed(3, &[&foreign, &ours]), None);
        assert_eq!(fixed(3, &[&foreign, &ours, &archived(4, Vec::new())]), Some(3));
        let placeholder = History { timeline: 2, switches: Vec::new(), is_archived: false };
        assert_eq!(fixed(1, &[&placeholder]), None, "the start removes the file");
    }

    #[test]
    fn foreign_history_with_id_of_leaders_timeline_collides() {
        let collides = |at| led_on(2).target(2, &[archived(2, left(1, at))]).collides();
        assert!(collides(100) && !collides(500));
    }

    /// Spec: RES-9.
    #[test]
    fn recovery_reveals_timelines_after_that_of_leader() {
        assert!(foreign_before(4, Some(&led_on(3)), 3).is_empty());
        assert_eq!(foreign_before(6, Some(&led_on(3)), 3), 4..6);
        assert_eq!(foreign_before(5, Some(&led_on(3)), 4), 4..5, "a canceled restore reserved 4");
        let in_failover = Known { is_confirmed: false, ..led_on(3) };
        assert!(foreign_before(5, Some(&in_failover), 4).is_empty());
        assert_eq!(foreign_before(6, Some(&in_failover), 4), 5..6);
    }

    /// A leader may have failed before it recorded its timeline. Promise P2.
    #[test]
    fn timeline_of_local_wal_is_followed_without_leader() {
        let fixed = |local_wal| {
            let known = Known::of((&cluster(), &Dynamic::default()), None, None, local_wal);
            known.expect("the cluster exists").target(1, &[archived(2, left(1, 100))]).fixed()
        };
        assert_eq!((fixed(1), fixed(2)), (Some(1), None));
    }

    #[test]
    fn standby_cluster_follows_archive_unless_remote_accepts_writes() {
        let dynamic = Dynamic::from_value(Some(&json!({"standby_cluster": {"host": "r"}})));
        let known = |remote: Option<&RemoteFacts>| {
            Known::of((&cluster(), &dynamic), None, remote, 1).map(|known| known.timeline)
        };
        let primary = RemoteFacts::of_primary("7", 4);
        let standby = RemoteFacts { accepts_writes: Some(false), ..primary.clone() };
        assert_eq!([Some(&primary), Some(&standby), None].map(known), [Some(4), None, None]);
    }

    /// The upgraded data has left timeline 1 after the reserve's last record, which ends at 500.
    #[test]
    fn standby_cluster_is_restarted_at_fork_of_undone_upgrade() {
        let restarts = |abandoned_at: u64, timeline: u32, state: Option<&str>| {
            let remote = Known { timeline: 3, is_confirmed: true, ..Known::default() };
            let found = [archived(2, left(1, abandoned_at)), archived(3, left(1, 500))];
            let (target, replication_state) = (remote.target(1, &found), state.map(String::from));
            assert_eq!((target.fixed(), target.collides()), (None, false));
            let sql = SqlFacts { in_recovery: true, replay_lsn: Lsn(500), ..SqlFacts::default() };
            target.needs_restart(None, &SqlFacts { timeline, replication_state, ..sql })
        };
        assert!(restarts(900, 1, None));
        assert!(!restarts(900, 1, Some("streaming")) && !restarts(900, 3, None));
        assert!(!restarts(500, 1, None), "timeline 2 is a skipped ID");
    }

    #[test]
    fn standby_is_restarted_before_fork_and_for_newer_timeline() {
        let on = |timeline, at| SqlFacts { timeline, replay_lsn: Lsn(at), ..SqlFacts::default() };
        let found = [archived(2, left(1, 100)), archived(3, left(1, 500))];
        let target = led_on(1).target(1, &found[..1]);
        assert!(
            target.needs_restart(None, &on(1, 100)) && !target.needs_restart(None, &on(1, 101))
        );
        assert!(!target.needs_restart(Some(1), &on(1, 100)));
        assert!(led_on(1).target(2, &found[..1]).needs_restart(None, &on(2, 200)), "it switched");
        assert!(led_on(3).target(1, &found).needs_restart(Some(1), &on(1, 500)));
    }
}
