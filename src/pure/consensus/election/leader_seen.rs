//! Tracks the last leader's highest reported WAL position on every member.
use super::holder_reports::HolderReports;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::health;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::failover::previous::Previous;
use crate::cluster::state::ClusterState;
use crate::cluster::{Millis, RaftId};
use crate::consensus::context::Context;

/// The highest position that a leader has reported, and the newest timeline that any member has
/// been on. Every member tracks these, because the arbiter may fail together with the leader, and
/// the leader may already report as a standby by the time a new arbiter is elected. The entry that
/// ends the lease records the position durably.
#[derive(Default)]
pub struct LeaderSeen {
    last: LastLeader,
    timeline: u32,
    /// The epoch and the holder of a lease under which a crashed primary has not started yet.
    recovering: Option<(u64, RaftId)>,
    /// The last hang that a lease holder reported: its epoch, the time of the report, and what hung.
    hang: Option<(u64, Millis, Cause)>,
    /// The holder's description of that hang. Empty if it gave none.
    hang_text: String,
    /// The epoch of the current lease, and the time of the first report of its holder.
    lease_since: Option<(u64, Millis)>,
    /// The current or last outage of a lease holder whose postmaster kept running.
    outage: Option<Outage>,
    /// The epoch of the last lease that ended, and what happened to its holder.
    ending: Option<(u64, Previous)>,
    reports: HolderReports,
    /// Whether this daemon has been running since the cluster was created.
    saw_creation: bool,
}

/// A series of reports in which the server of a lease holder did not serve.
#[derive(Clone, Copy)]
struct Outage {
    epoch: u64,
    holder: RaftId,
    first_at: Millis,
    last_at: Millis,
    /// True if the outage lasted longer than a stop by the guard does.
    is_long: bool,
}

impl LeaderSeen {
    /// Returns the state after the entry that created the cluster. `saw_creation` is false if this
    /// daemon has restarted or joined since then.
    pub(crate) fn after_creation(saw_creation: bool) -> LeaderSeen {
        LeaderSeen { saw_creation, ..LeaderSeen::default() }
    }

    /// Returns the newest timeline that any member has been on, or 0 if none is known.
    pub fn timeline(&self, cluster: &ClusterState) -> u32 {
        if self.timeline < cluster.binds_from { 0 } else { self.timeline }
    }

    /// Returns the last leader's position, if it still limits data loss.
    pub fn last_leader(&self, cluster: &ClusterState) -> LastLeader {
        self.last.binding(cluster)
    }

    /// Returns true if the last lease ended while this member was restarting its crashed primary.
    ///
    /// A clean shutdown at an operator's request proves that the recovery has succeeded. The server
    /// may have accepted writes between two reports.
    pub fn failed_to_recover(&self, cluster: &ClusterState, id: RaftId) -> bool {
        let is_planned = |it: &Previous| it.clean && !it.cause.is_failure();
        let was_failing =
            self.recovering == Some((cluster.epoch, id)) || self.was_down(cluster, id);
        was_failing && !self.previous(cluster).is_some_and(is_planned)
    }

    /// Returns true if `id` held the last lease and let it expire because its server was down.
    pub(crate) fn was_down(&self, cluster: &ClusterState, id: RaftId) -> bool {
        self.outage.is_some_and(|it| (it.epoch, it.holder) == (cluster.epoch, id) && it.is_long)
    }

    /// Records the epoch of the last lease that ended, and what happened to its holder.
    pub(crate) fn record_ending(&mut self, ending: Option<(u64, Previous)>) {
        self.ending = ending;
    }

    /// Returns the holder of the last lease, if this member has applied the end of that lease.
    pub(super) fn previous(&self, cluster: &ClusterState) -> Option<&Previous> {
        self.ending.as_ref().filter(|(epoch, _)| *epoch == cluster.epoch).map(|(_, it)| it)
    }

    /// Returns true if the last holder announced the shutdown of its daemon.
    pub(super) fn was_leaving(&self, cluster: &ClusterState) -> bool {
        self.reports.is_leaving(cluster.epoch)
    }

    /// Returns true if the last leader's position was lost in a restart of all reachable daemons.
    pub(super) fn has_no_position(&self, cluster: &ClusterState) -> bool {
        self.last.epoch == 0 && !self.saw_creation && !self.reports.has_position(cluster.epoch)
    }

    /// Returns true if the leader may have written for more than `ttl` after its last position.
    pub(super) fn is_outdated(&self, ctx: &Context) -> bool {
        self.reports.is_outdated(ctx)
    }

    /// Returns the last primary, unless it gave up its lease or its server failed.
    pub(super) fn interrupted_primary(&self, cluster: &ClusterState) -> Option<RaftId> {
        let previous = self.previous(cluster)?;
        let is_lapse = matches!(previous.cause, Cause::Unreachable | Cause::NotRenewed);
        let (id, _) = cluster.member_named(&previous.name).filter(|_| is_lapse)?;
        let has_hung = self.hang.is_some_and(|(epoch, ..)| epoch == cluster.epoch);
        (!has_hung && !self.failed_to_recover(cluster, id)).then_some(id)
    }

    /// Tracks the outage of the lease holder. Short periods of service do not end it.
    fn observe_outage(&mut self, ctx: &Context, holder: &Facts) {
        let (epoch, now, ttl_ms) = (ctx.cluster.epoch, ctx.now, ctx.ttl_ms());
        let is_over =
            |it: &Outage| it.epoch != epoch || holder.serves() && now > it.last_at + ttl_ms;
        self.outage.take_if(|it| is_over(it));
        if holder.postmaster_alive && !holder.serves() && !holder.hangs() {
            let first_at = self.outage.map_or(now, |it| it.first_at);
            let is_long = now >= first_at + ttl_ms / 2;
            self.outage =
                Some(Outage { epoch, holder: holder.raft_id, first_at, last_at: now, is_long });
        }
    }

    /// Returns the hang for which the holder of the current lease stopped renewing it, if any.
    ///
    /// The holder stops reporting the hang when its guard stops PostgreSQL, shortly before the lease
    /// expires. Every report within the last `ttl` therefore counts. A change of arbiter delays the
    /// expiry, so an older report counts too if the holder is reachable and has not recovered.
    pub(crate) fn hang(&self, ctx: &Context, is_reachable: bool) -> Option<Cause> {
        let (lease, (epoch, at, cause)) = (ctx.cluster.lease.as_ref()?, self.hang?);
        let is_recent = ctx.now.saturating_sub(at) <= lease.ttl_ms;
        (epoch == lease.epoch && (is_recent || is_reachable)).then_some(cause)
    }

    /// Returns the holder's description of its last hang if that is the `cause`, or else "".
    pub(crate) fn describe_hang(&self, cause: Cause) -> &str {
        if self.hang.is_some_and(|(_, _, hang)| hang == cause) { &self.hang_text } else { "" }
    }

    /// Returns true if the lease holder has the fault of its predecessor, and took over so recently
    /// that it must not give way.
    pub(crate) fn holds_off(&self, ctx: &Context, holder: &Facts) -> bool {
        let since = self.lease_since.filter(|(epoch, _)| *epoch == ctx.cluster.epoch);
        let held_ms = since.map_or(0, |(_, at)| ctx.now.saturating_sub(at));
        health::cause_of(holder).is_some_and(|it| held_ms < health::hold_off_ms(ctx.cluster, it))
    }

    /// Records the lease holder's position, so that the lag of candidates can be evaluated after it
    /// fails.
    pub fn observe(&mut self, ctx: &Context, facts: &Facts) {
        if ctx.cluster.members.contains_key(&facts.raft_id) {
            self.learn(facts.last_leader);
        }
        if ctx.lease_is(facts.raft_id, ctx.cluster.epoch) {
            self.reports.observe_holder(ctx, facts);
            self.lease_since.take_if(|(epoch, _)| *epoch != ctx.cluster.epoch);
            self.lease_since.get_or_insert((ctx.cluster.epoch, ctx.now));
            if let Some(cause) = health::cause_of(facts) {
                self.hang = Some((ctx.cluster.epoch, ctx.now, cause));
                self.hang_text = health::describe(facts);
            } else if facts.sql.is_some() && self.hang(ctx, false).is_none() {
                // PostgreSQL responds more than one ttl after the hang, so it has recovered.
                // An earlier report may still contain SQL facts from before the hang.
                self.hang = None;
            }
            if facts.phase == Phase::Leading {
                self.observe_outage(ctx, facts);
            }
            if facts.is_writable() {
                self.recovering = None;
            } else if facts.phase == Phase::Recovering {
                self.recovering = Some((ctx.cluster.epoch, facts.raft_id));
            }
        }
        self.observe_standby(ctx, facts);
        let Some(sql) = &facts.sql else { return };
        // A leader that writes may do so because of an entry that this node has not applied yet.
        if ctx.cluster.only_follows(ctx.dynamic) && sql.in_recovery {
            return;
        }
        self.timeline = self.timeline.max(sql.timeline);
        let lease = ctx.cluster.lease.as_ref().filter(|lease| lease.holder == facts.raft_id);
        if let Some(lease) = lease.filter(|_| !sql.in_recovery) {
            // WAL that an earlier leader wrote beyond this leader's switch point is abandoned.
            let before = self.last;
            self.last = facts.as_leader(lease.epoch);
            if (before.epoch, before.on) == (self.last.epoch, self.last.on) {
                self.last.at = self.last.at.max(before.at);
            }
        }
    }

    /// Takes the leader's position from its standbys while the leader's monitoring query fails.
    fn observe_standby(&mut self, ctx: &Context, facts: &Facts) {
        let leads = ctx.cluster.lease.as_ref().is_some_and(|lease| lease.epoch == self.last.epoch);
        let sql = facts.sql.as_ref().filter(|sql| leads && sql.streams_on(self.last.on));
        let Some(sql) = sql.filter(|_| facts.tags.replicatefrom().is_none()) else { return };
        if self.reports.observe_stream(ctx.now) {
            self.last.at = self.last.at.max(sql.position()).max(sql.latest_end_lsn);
        }
    }

    /// Adopts another member's record if it is newer. This node may have restarted or joined since.
    fn learn(&mut self, theirs: LastLeader) {
        let order = |last: &LastLeader| (last.epoch, last.on, last.at);
        if order(&theirs) > order(&self.last) {
            self.last = theirs;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::command::Command;
    use crate::cluster::state::{Lease, Member, Purpose, Status};
    use crate::consensus::context::Example;
    use crate::consensus::election::ending::Ending;
    use crate::postgres::wal::lsn::Lsn;
    use crate::postgres::wal::timeline_history::Switch;

    fn seen(epoch: u64, on: u32, at: u64) -> LeaderSeen {
        let last = LastLeader { epoch, on, at: Lsn(at), left: None };
        LeaderSeen { last, ..LeaderSeen::default() }
    }

    #[test]
    fn later_leader_or_higher_position_is_adopted() {
        let learnt = |mut own: LeaderSeen, theirs: LeaderSeen| {
            own.learn(theirs.last);
            (own.last.epoch, own.last.at.0)
        };
        assert_eq!(
            learnt(LeaderSeen::default(), seen(3, 2, 500)),
            (3, 500),
            "this node has restarted"
        );
        assert_eq!(learnt(seen(3, 2, 400), seen(3, 2, 500)), (3, 500));
        assert_eq!(learnt(seen(3, 2, 500), seen(3, 2, 400)), (3, 500));
        assert_eq!(
            learnt(seen(4, 3, 100), seen(3, 2, 500)),
            (4, 100),
            "the earlier leader's WAL was abandoned"
        );
        assert_eq!(
            learnt(seen(3, 4, 100), seen(3, 2, 500)),
            (3, 100),
            "the leader followed a remote in the meantime"
        );
        let left = Some(Switch { timeline: 1, at: Lsn(300) });
        let mut own = seen(3, 2, 500);
        own.last.left = left;
        own.learn(seen(3, 2, 500).last);
        assert_eq!(own.last.left, left, "an equal record changes nothing");
    }

    #[test]
    fn only_writing_holder_is_recorded_as_leader() {
        let members = [1, 2].map(|id| (id, Member::default())).into();
        let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
        let example = Example::of(ClusterState { lease, members, ..ClusterState::default() });
        let mut own = LeaderSeen::default();
        let mut report = |raft_id, in_recovery, timeline, at| {
            let flush_lsn = Lsn(at);
            let sql = SqlFacts { in_recovery, timeline, flush_lsn, ..SqlFacts::default() };
            own.observe(&example.at(1), &Facts { raft_id, sql: Some(sql), ..Facts::default() });
            (own.last.epoch, own.last.on, own.last.at.0, own.timeline)
        };
        assert_eq!(report(1, false, 7, 900), (0, 0, 0, 7), "the member holds no lease");
        assert_eq!(report(2, true, 2, 900), (0, 0, 0, 7), "the holder is not promoted yet");
        assert_eq!(report(2, false, 3, 500), (4, 3, 500, 7));
        assert_eq!(report(2, false, 3, 400), (4, 3, 500, 7), "an older report");
        assert_eq!(report(2, false, 4, 450), (4, 4, 450, 7), "the holder has abandoned that WAL");
        assert_eq!(report(1, true, 9, 0), (4, 4, 450, 9), "a standby has seen a newer timeline");
    }

    /// If the local disk hangs, the applied state shows a standby cluster for some time after the
    /// promotion. Promise P2.
    #[test]
    fn writing_leader_is_recorded_before_promotion_is_applied() {
        let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
        let config = Some(serde_json::json!({"standby_cluster": {"host": "r"}}));
        let example = Example::of(ClusterState { lease, config, ..ClusterState::default() });
        let observed = |in_recovery| {
            let (timeline, flush_lsn) = (3, Lsn(500));
            let sql = SqlFacts { in_recovery, timeline, flush_lsn, ..SqlFacts::default() };
            let mut own = LeaderSeen::default();
            own.observe(&example.at(1), &Facts { raft_id: 2, sql: Some(sql), ..Facts::default() });
            (own.last.epoch, own.last.at.0, own.timeline)
        };
        assert_eq!((observed(false), observed(true)), ((4, 500, 3), (0, 0, 0)));
    }

    /// Promise P2.
    #[test]
    fn planned_clean_shutdown_proves_recovery() {
        let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
        let members = [(2, Member::default())].into();
        let cluster = ClusterState { lease, members, epoch: 4, ..ClusterState::default() };
        let has_failed = |cause: Cause, is_clean: bool| {
            let shutdown = is_clean.then_some(Status { optime: Lsn(500), timeline: 3 });
            let (epoch, reason) = (4, cause.release_reason(""));
            let release = Command::Release {
                epoch,
                reason,
                shutdown,
                hand_over_to: None,
                carried_out: false,
            };
            let mut own = LeaderSeen { recovering: Some((4, 2)), ..LeaderSeen::default() };
            own.record_ending(Ending::of(&cluster, &release.into()).map(|it| it.previous()));
            own.failed_to_recover(&cluster, 2)
        };
        assert!(!has_failed(Cause::DaemonStopped, true));
        assert!(has_failed(Cause::DaemonStopped, false) && has_failed(Cause::StartFailed, true));
    }

    #[test]
    fn timelines_from_before_demotion_are_ignored() {
        let own = LeaderSeen { timeline: 7, ..LeaderSeen::default() };
        let newest =
            |binds_from| own.timeline(&ClusterState { binds_from, ..ClusterState::default() });
        assert_eq!((newest(7), newest(8)), (7, 0));
    }
}
