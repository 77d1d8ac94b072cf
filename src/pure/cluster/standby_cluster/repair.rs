//! Orders the repair of a standby cluster that has left the history of its remote.
//!
//! The standby leader is rewound to the remote or copied from it, and keeps its lease meanwhile.
//! The other members keep their data until the leader follows the remote again, and are then
//! compared with it. No member is copied from, or rewound to, a member that may have diverged.
use super::hold::awaited_token;
use super::is_handing_over;
use super::remote::{RemoteRelation, is_behind_remote};
use crate::cluster::facts::{Facts, Phase, RemoteFacts};
use crate::cluster::state::command::Command;
use crate::cluster::state::{ClusterState, Status, Sync};
use crate::postgres::wal::timeline_history::Switch;

/// Returns true while the data of this standby leader is being rewound or replaced.
pub fn is_under_repair(leader: &Facts) -> bool {
    matches!(leader.phase, Phase::Rejoining | Phase::Rebuilding | Phase::Building)
}

fn has_diverged(leader: &Facts) -> bool {
    leader.contradictions.past_fork.is_some()
}

/// A member that has the remote's timeline must not be rewound to such a leader, because it may be
/// the only member that can complete a handover (P11).
fn is_stuck_on_older_timeline(leader: &Facts) -> bool {
    let Some((remote, sql)) = leader.remote.as_deref().zip(leader.sql.as_ref()) else {
        return false;
    };
    sql.timeline < remote.timeline && sql.replication_state.as_deref() != Some("streaming")
}

/// Returns true if other members may be copied from `member` or rewound to it. The leader must
/// follow the remote, or have its timeline if the remote has no primary. Any other member must be
/// streaming.
pub fn is_source(member: &Facts, leader: &Facts) -> bool {
    let (remote, sql) = (leader.remote.as_deref(), leader.sql.as_ref());
    // A delayed standby starts to stream only after it has replayed the WAL that it has.
    let is_delayed = sql.is_some_and(|it| it.apply_delay_ms > 0);
    let is_behind = is_behind_remote(remote, sql) || is_stuck_on_older_timeline(leader);
    let follows = is_delayed || sql.is_some() && !is_behind;
    let leads = leader.phase == Phase::LeadingStandby && remote.is_some() && follows;
    let streams = member.sql.as_ref().is_some_and(|sql| sql.streams_on(sql.timeline));
    (leads && !has_diverged(leader) || leader.is_writable())
        && (member.name == leader.name || streams)
}

/// Returns true if a standby leader on `timeline` may be rewound to the polled `remote`, or be
/// replaced with a copy of it.
///
/// A remote in recovery may itself be about to be rewound. That does not apply to the demoted site
/// of a pending handover, because the operator's token has chosen its timeline (P11). Data on that
/// timeline or a later one is kept, because the token may be outdated.
pub fn is_repair_source(cluster: &ClusterState, remote: &RemoteFacts, timeline: u32) -> bool {
    remote.accepts_writes == Some(true) || has_awaited_timeline(cluster, remote, timeline)
}

/// Returns true if the `remote` is on the timeline of the awaited token, and `timeline` is older.
pub(crate) fn has_awaited_timeline(
    cluster: &ClusterState,
    remote: &RemoteFacts,
    timeline: u32,
) -> bool {
    awaited_token(cluster).is_some_and(|token| {
        token.system_identifier == remote.system_identifier
            && token.timeline == remote.timeline
            && (1..token.timeline).contains(&timeline)
    })
}

/// Returns true if the other site of a former standby cluster may have a timeline with the same ID
/// and the same `history`, so that only the WAL distinguishes the two. That requires a parent
/// timeline from before this cluster's promotion.
pub fn may_be_timeline_of_other_site(cluster: &ClusterState, history: &[Switch]) -> bool {
    history.last().is_some_and(|parent| parent.timeline < cluster.binds_from)
}

/// Returns the next command with which the standby leader, which reports `own`, replaces a record
/// from this cluster's time as a primary cluster.
pub fn outdated_record(cluster: &ClusterState, own: &Facts) -> Option<Command> {
    cluster.obsolete_demotion(own).or_else(|| outdated_sync_set(cluster, own))
}

/// Reduces the synchronous set to the standby leader's current data once the other site has taken
/// over. The set applies again from the next promotion until the primary names its standbys, so it
/// must not name replaced copies. A listed standby could also never be removed from the cluster.
fn outdated_sync_set(cluster: &ClusterState, own: &Facts) -> Option<Command> {
    let (old, sql) = cluster.sync.as_ref().zip(own.sql.as_ref())?;
    let lease = cluster.lease.as_ref().filter(|lease| lease.holder == own.raft_id)?;
    let follows = cluster.standby.is_some() && own.phase == Phase::LeadingStandby;
    let is_same_copy = old.copies.get(&own.name).is_none_or(|copy| *copy == own.copy);
    let is_alone = old.leader == own.name && old.sync_standby.is_empty();
    let is_current = is_alone && old.timeline == 0 && is_same_copy;
    if !follows || is_current || is_handing_over(cluster, sql.timeline) {
        return None;
    }
    let copies = (own.copy != 0).then(|| (own.name.clone(), own.copy)).into_iter().collect();
    let sync = Some(Sync { leader: own.name.clone(), copies, ..Sync::default() });
    Some(Command::SetSync { epoch: lease.epoch, sync, expected: Some(cluster.sync_version) })
}

impl ClusterState {
    /// Returns the command that discards the position of this cluster's demotion, once its standby
    /// leader, which reports `own`, has found that the remote accepts writes or has another
    /// history. An operator who replaces the leader with a backup also discards the position.
    ///
    /// Commits that the remote lacks are then lost. The position would otherwise prevent the next
    /// promotion, and would move the lease to the members that still have those commits.
    pub fn obsolete_demotion(&self, own: &Facts) -> Option<Command> {
        let has_position = self.handover.as_ref().is_some_and(|token| token.timeline > 0);
        let is_recorded = self.standby.as_ref()?.owes_demotion || has_position;
        let lease = self.lease.as_ref().filter(|lease| lease.holder == own.raft_id)?;
        let remote = own.remote.as_deref().filter(|it| it.config_version == self.config_version)?;
        let is_same = remote.relation(self.system_identifier()) == RemoteRelation::Same;
        let follows = own.phase == Phase::LeadingStandby || is_under_repair(own);
        let has_demotion_point =
            own.sql.as_ref().is_some_and(|sql| self.check_demotion_point_replayed(sql).is_ok());
        let restores_backup = own.phase == Phase::Building
            && self
                .dynamic_of(&["standby_cluster"])
                .standby_cluster
                .is_some_and(|section| section.host.is_none());
        let is_superseded = is_same && remote.accepts_writes == Some(true)
            || has_position && (has_diverged(own) && has_demotion_point || restores_backup);
        (is_recorded && follows && is_superseded)
            .then(|| Command::Demoted { epoch: lease.epoch, shutdown: Status::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::{PromotionOrder, Standby};

    fn standby(name: &str, phase: Phase, streams: bool) -> Facts {
        let replication_state = streams.then(|| String::from("streaming"));
        let sql =
            SqlFacts { in_recovery: true, timeline: 2, replication_state, ..Default::default() };
        let remote = Some(Box::new(RemoteFacts::of_primary("771", 2)));
        Facts { name: name.into(), phase, sql: Some(sql), remote, ..Facts::default() }
    }

    #[test]
    fn only_timeline_that_leaves_shared_history_may_belong_to_other_site() {
        let may_be = |binds_from, parents: &[u32]| {
            let switch = |timeline: &u32| Switch { timeline: *timeline, at: Default::default() };
            let history: Vec<Switch> = parents.iter().map(switch).collect();
            let cluster = ClusterState { binds_from, ..ClusterState::default() };
            may_be_timeline_of_other_site(&cluster, &history)
        };
        assert!(may_be(2, &[1]) && may_be(4, &[1, 2]));
        assert!(!may_be(2, &[]) && !may_be(2, &[1, 2]));
        assert!(!may_be(0, &[1]), "the cluster never was a standby cluster");
    }

    #[test]
    fn demoted_site_repairs_only_data_older_than_the_awaited_token() {
        let awaiting = |token: Option<&str>| {
            let token = token.map(|text| text.parse().expect("a token"));
            let order = Some(PromotionOrder { token, even_if_remote_writes: false });
            let standby = Standby { section: Default::default(), order, owes_demotion: false };
            ClusterState { standby: Some(standby), ..ClusterState::default() }
        };
        let primary = RemoteFacts::of_primary("771", 3);
        let demoted = RemoteFacts { accepts_writes: Some(false), ..primary.clone() };
        let repairs = |token, timeline| is_repair_source(&awaiting(token), &demoted, timeline);
        let token = Some("771:3:0/10");
        assert_eq!([0, 2, 3, 4].map(|it| repairs(token, it)), [false, true, false, false]);
        for token in [None, Some("771:4:0/10"), Some("772:3:0/10")] {
            assert!(!repairs(token, 2), "{token:?}");
        }
        assert!(is_repair_source(&awaiting(None), &primary, 4));
    }

    #[test]
    fn no_member_is_source_until_leader_follows_remote() {
        let (replica, lost) =
            (standby("b", Phase::Following, true), standby("c", Phase::Idle, false));
        let sources = |leader: &Facts| [leader, &replica, &lost].map(|it| is_source(it, leader));
        let leader = standby("a", Phase::LeadingStandby, true);
        assert_eq!(sources(&leader), [true, true, false]);
        assert_eq!(sources(&Facts { remote: None, ..leader }), [false; 3], "not polled yet");
        assert_eq!(sources(&standby("a", Phase::Building, true)), [false; 3]);
        let stuck = standby("a", Phase::LeadingStandby, false);
        assert_eq!(sources(&stuck), [false; 3], "equal timeline IDs prove nothing");
        let demoted = |timeline| {
            let poll = RemoteFacts::of_primary("771", timeline);
            let remote = Some(Box::new(RemoteFacts { accepts_writes: Some(false), ..poll }));
            sources(&Facts { remote, ..stuck.clone() })
        };
        assert_eq!([demoted(2), demoted(3)], [[true, true, false], [false; 3]]);
        let remote = Some(Box::default());
        let mut diverged = Facts { remote: remote.clone(), ..stuck.clone() };
        diverged.contradictions.past_fork = Some(Switch { timeline: 1, at: Default::default() });
        assert_eq!(sources(&diverged), [false; 3], "the archive has another history");
        assert_eq!(sources(&Facts { remote, ..stuck }), [true, true, false], "the remote is down");
    }
}
