//! Tracks what every member knows about the last leader: its position, and how its lease ended.
use super::holder_reports::HolderReports;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::failover::bounds::saved::{HandoverPoint, SavedPosition};
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::failover::timelines::Timelines;
use crate::cluster::failover::{health, lease_history, wal_end};
use crate::cluster::state::ClusterState;
use crate::cluster::state::lease_end::{LeaseEnd, Observations};
use crate::consensus::context::Context;
use crate::postgres::wal::lsn::Lsn;

/// The highest position that a leader has reported, and the newest timeline that any member has
/// been on. Every member tracks these, because the arbiter may fail together with the leader, and
/// the leader may already report as a standby by the time a new arbiter is elected. The entry that
/// ends the lease records durably what the election needs.
#[derive(Clone, Debug, Default)]
pub struct LeaderSeen {
    last: LastLeader,
    timeline: u32,
    pub(super) reports: HolderReports,
    /// The last end of a lease among the entries that this daemon has applied.
    applied_end: Option<LeaseEnd>,
    /// Whether this daemon has been running since the cluster was created.
    saw_creation: bool,
    wal_end: Option<WalEnd>,
    /// The position of the token that the promotion of this standby cluster depends on.
    token: Option<(u32, Lsn)>,
    /// The same position once the cluster has been promoted.
    handover: Option<HandoverPoint>,
    /// The lease epoch and the last reported position of the standby leader, until the promoted
    /// cluster's timeline has begun.
    followed_to: Option<(u64, Lsn)>,
    /// The primary's position that this member had saved before a recovery.
    given_up: Option<SavedPosition>,
}

/// The end of the WAL that the holder of one lease has reported after it stopped writing.
#[derive(Clone, Copy, Debug)]
struct WalEnd {
    epoch: u64,
    position: (u32, Lsn),
    /// False if the holder's earlier reports bound the loss. The burst of writes just before a
    /// crash then does not prevent a failover.
    is_needed: bool,
}

impl LeaderSeen {
    /// Returns the state after the entry that created the cluster. `saw_creation` is false if this
    /// daemon has restarted or joined since then.
    pub fn after_creation(saw_creation: bool) -> LeaderSeen {
        LeaderSeen { saw_creation, ..LeaderSeen::default() }
    }

    /// Returns the newest timeline that any member has been on, or 0 if none is known.
    pub fn timeline(&self, cluster: &ClusterState) -> u32 {
        if self.timeline < cluster.binds_from { 0 } else { self.timeline }
    }

    /// Returns the newest timeline if no grant has reserved it, as after a manual promotion. A rewind
    /// removes it from the members but not from the archive, so its ID must not be used again.
    pub(crate) fn unreserved_timeline(&self, cluster: &ClusterState) -> Option<u32> {
        cluster.system_identifier()?;
        let timeline = self.timeline(cluster);
        (timeline > cluster.timeline.max(self.last.on)).then_some(timeline)
    }

    /// Returns the last leader's position, if it still limits data loss.
    pub fn last_leader(&self, cluster: &ClusterState) -> LastLeader {
        self.last.binding(cluster)
    }

    /// Records the last end of a lease among the applied entries.
    pub fn record_end(&mut self, end: Option<LeaseEnd>) {
        self.applied_end = end;
    }

    /// Records the position that this member had saved before a recovery.
    pub(crate) fn record_given_up(&mut self, saved: Option<SavedPosition>) {
        self.given_up = saved;
    }

    /// Returns that position if it is of the last primary, and the recovery has excluded it.
    pub(super) fn given_up(&self, cluster: &ClusterState) -> Option<(u32, Lsn)> {
        let saved = self.given_up.as_ref()?;
        let applies = saved.epoch == cluster.epoch
            && cluster.system_identifier() == Some(&saved.system_identifier)
            && cluster.member_named(&saved.primary).is_none();
        applies.then_some((saved.timeline, saved.lsn))
    }

    /// Remembers the handover token after a state change. The entry that promotes the cluster
    /// discards the token, but the leader can fail before its standbys have that WAL (P11).
    pub(crate) fn record_handover(&mut self, cluster: &ClusterState) {
        if let Some(standby) = &cluster.standby {
            let order = standby.order.clone().unwrap_or_default();
            // A site that abandons a handover continues from its own token.
            let own = cluster.handover.as_ref().filter(|_| !order.even_if_remote_writes);
            self.token = order.token.as_ref().or(own).map(|it| (it.timeline, it.lsn));
            self.followed_to.take_if(|(epoch, _)| *epoch != cluster.epoch);
        } else if !self.takes_over(cluster) {
            (self.token, self.followed_to) = (None, None);
        } else if let Some((timeline, lsn)) = self.token.take() {
            self.handover = Some(HandoverPoint { binds_from: cluster.binds_from, timeline, lsn });
        }
    }

    /// Returns the point of the last known handover to this site. It may no longer apply.
    pub(crate) fn handover(&self) -> Option<HandoverPoint> {
        self.handover
    }

    /// Returns true from the recorded promotion of a standby cluster until its timeline has begun.
    fn takes_over(&self, cluster: &ClusterState) -> bool {
        let newest = cluster.timelines.newest().unwrap_or(0).max(self.last.on);
        let cuts_over = cluster.cutover().is_some_and(|it| it.is_active());
        cluster.standby.is_none() && newest < cluster.binds_from && !cuts_over
    }

    /// Returns true if the promotion of this member would lose WAL of a planned handover (P11).
    pub(super) fn lacks_handover(&self, cluster: &ClusterState, member: &Facts) -> bool {
        let (Some(point), Some(sql)) = (self.handover, &member.sql) else { return false };
        let timelines = self.last_leader(cluster).timelines(cluster);
        point.applies_to(cluster, &timelines)
            && point.is_beyond(&timelines, sql.timeline, sql.position())
    }

    /// Returns the position of the standby leader while the other site has had the last primary.
    fn inherited_position(&self, cluster: &ClusterState) -> Option<Lsn> {
        self.followed_to.filter(|_| self.takes_over(cluster)).map(|(_, at)| at)
    }

    /// Returns how the last lease ended. This daemon's observations are added, because an earlier
    /// version records none, and the member that ended the lease may have missed reports.
    pub(super) fn lease_end(&self, ctx: &Context) -> Option<LeaseEnd> {
        let applied = self.applied_end.clone().filter(|it| it.epoch == ctx.cluster.epoch);
        let end = applied.or_else(|| lease_history::last(ctx.cluster))?;
        Some(LeaseEnd { observed: end.observed.merged(self.observations(ctx)), ..end })
    }

    /// Returns what this daemon has observed under the current or last lease.
    pub(super) fn observations(&self, ctx: &Context) -> Observations {
        let last = self.last_leader(ctx.cluster);
        let has_written = last.epoch == ctx.cluster.epoch && last.on > 0;
        let position = has_written.then_some((last.on, last.at)).max(self.wal_end(ctx.cluster));
        Observations { position, ..self.reports.observations(ctx) }
    }

    /// Returns the end of the last holder's WAL, if it replaces a missing or outdated position.
    pub(super) fn wal_end(&self, cluster: &ClusterState) -> Option<(u32, Lsn)> {
        self.wal_end.filter(|it| it.epoch == cluster.epoch && it.is_needed).map(|it| it.position)
    }

    /// Returns the position against which the lag of candidates is measured.
    pub(super) fn optime(&self, cluster: &ClusterState, timelines: &Timelines) -> Lsn {
        let last = self.last_leader(cluster);
        let end = self.wal_end(cluster).filter(|(on, _)| *on >= last.current_timeline(cluster));
        let end = end.map(|(_, at)| at).max(self.inherited_position(cluster));
        last.optime(cluster, timelines).max(end.unwrap_or_default())
    }

    /// Returns true if the last leader's position was lost in a restart of all reachable daemons
    /// that knew it. A member that was cut off may still report the position of an earlier leader.
    pub(super) fn has_no_position(&self, cluster: &ClusterState) -> bool {
        let is_missing = match self.last.epoch {
            0 => !self.saw_creation,
            epoch => epoch < cluster.epoch && Some(self.last.on) < cluster.timelines.newest(),
        };
        is_missing && !self.reports.has_position(cluster.epoch)
    }

    /// Returns true if the lease holder has the fault of its predecessor, and took over so recently
    /// that it must not give way.
    pub(crate) fn holds_off(&self, ctx: &Context, holder: &Facts) -> bool {
        let held_ms = self.reports.held_ms(ctx);
        health::cause_of(holder).is_some_and(|it| held_ms < health::hold_off_ms(ctx.cluster, it))
    }

    /// Records the lease holder's position, so that the lag of candidates can be evaluated after it
    /// fails.
    pub fn observe(&mut self, ctx: &Context, facts: &Facts) {
        if ctx.cluster.members.contains_key(&facts.raft_id) {
            self.learn(facts.derived.last_leader);
            let passed_on = facts.derived.unreserved_timeline;
            self.timeline = self.timeline.max(passed_on.unwrap_or(0));
            self.learn_handover(ctx.cluster, facts);
        }
        self.observe_wal_end(ctx, facts);
        if ctx.lease_is(facts.raft_id, ctx.cluster.epoch) {
            self.reports.observe_holder(ctx, facts);
            self.wal_end.take_if(|_| facts.is_writable());
            if let Some(sql) = facts.sql.as_ref().filter(|_| ctx.cluster.standby.is_some()) {
                self.followed_to = Some((ctx.cluster.epoch, sql.position()));
            }
        }
        self.observe_standby(ctx, facts);
        self.observe_primary_by_name(ctx.cluster, facts);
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

    fn observe_wal_end(&mut self, ctx: &Context, facts: &Facts) {
        let end = wal_end::reported(ctx.cluster, facts);
        let Some(position) = end.filter(|_| !ctx.cluster.only_follows(ctx.dynamic)) else { return };
        let epoch = ctx.cluster.epoch;
        // WAL on a later timeline does not count, because an operator may have promoted the server.
        if self.last.led_on(ctx.cluster).is_some_and(|timeline| timeline < position.0) {
            return;
        }
        // A newly elected standby has not written, so its predecessor's position still applies. A
        // primary can also run as a standby under its own lease, after a reboot.
        if ctx.cluster.lease.is_some()
            && facts.sql.is_some()
            && (1..epoch).contains(&self.last.epoch)
        {
            return;
        }
        let is_missing = match self.wal_end.filter(|it| it.epoch == epoch) {
            Some(known) => known.is_needed,
            None => !self.reports.has_recent_position(ctx),
        };
        let is_needed = is_missing || self.lease_end(ctx).is_some_and(|it| it.observed.is_outdated);
        self.wal_end = Some(WalEnd { epoch, position, is_needed });
    }

    /// Takes the leader's position from its standbys while the leader does not report it.
    fn observe_standby(&mut self, ctx: &Context, facts: &Facts) {
        let leads = ctx.cluster.lease.as_ref().is_some_and(|lease| lease.epoch == self.last.epoch);
        let sql = facts.sql.as_ref().filter(|sql| leads && sql.streams_on(self.last.on));
        let Some(sql) = sql.filter(|_| facts.tags.replicatefrom().is_none()) else { return };
        if self.reports.observe_stream(ctx) {
            self.last.at = self.last.at.max(sql.position()).max(sql.latest_end_lsn);
        }
    }

    /// Takes the leader's position from the writing member that has its name. A daemon that has
    /// lost its state directory returns under a new ID, and a pause lets its server keep writing.
    /// In failsafe mode, a primary also keeps writing after its lease has expired.
    fn observe_primary_by_name(&mut self, cluster: &ClusterState, facts: &Facts) {
        let former = || cluster.failsafe.as_ref().and_then(|_| lease_history::last_winner(cluster));
        let is_leader = cluster.epoch == self.last.epoch
            && cluster.leader().or_else(former) == Some(&facts.name);
        let sql = facts.sql.as_ref().filter(|sql| is_leader && sql.writes_on(self.last.on));
        let is_ours = |sql: &&SqlFacts| cluster.system_identifier() == Some(&sql.system_identifier);
        if let Some(sql) = sql.filter(is_ours) {
            self.last.at = self.last.at.max(sql.flush_lsn);
        }
    }

    /// Adopts a reported handover, whose token may be in a part of the log that was compacted.
    fn learn_handover(&mut self, cluster: &ClusterState, facts: &Facts) {
        let Some(point) = facts.derived.handover else { return };
        if self.handover != Some(point) && point.applies_to(cluster, &cluster.timelines) {
            self.handover = Some(point);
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
    use crate::cluster::facts::Phase;
    use crate::cluster::failover::cause::Cause;
    use crate::cluster::state::command::Command;
    use crate::cluster::state::{Lease, Member, Purpose, Status};
    use crate::consensus::context::Example;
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
        let example = Example::of(ClusterState { lease, members, epoch: 4, ..Default::default() });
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
            let (mut own, phase) = (LeaderSeen::default(), Phase::Recovering);
            own.observe(&example.at(1), &Facts { raft_id: 2, phase, ..Facts::default() });
            own.record_end(lease_history::of_command(&example.cluster, &release));
            own.lease_end(&example.at(1)).is_some_and(|end| end.failed_to_recover())
        };
        assert!(!has_failed(Cause::DaemonStopped, true));
        assert!(has_failed(Cause::DaemonStopped, false) && has_failed(Cause::StartFailed, true));
    }

    /// Promises P2 and P11.
    #[test]
    fn promotion_of_site_is_bound_by_token_and_standby_leader() {
        use crate::cluster::standby_cluster::handover::Token;
        use crate::cluster::state::Standby;
        let at = |timeline, lsn| {
            let sql = SqlFacts {
                in_recovery: true,
                timeline,
                receive_lsn: Lsn(lsn),
                ..SqlFacts::default()
            };
            Facts { raft_id: 2, sql: Some(sql), ..Facts::default() }
        };
        let section = serde_json::json!({"host": "r"});
        let mut example = Example::of(ClusterState {
            lease: Some(Lease::new(2, 4, 6_000, Purpose::Lead)),
            epoch: 4,
            standby: Some(Standby { section, order: None, owes_demotion: false }),
            handover: Some(Token { timeline: 3, lsn: Lsn(500), ..Token::default() }),
            ..ClusterState::default()
        });
        let mut own = LeaderSeen::default();
        own.observe(&example.at(1), &at(3, 620));
        let mut bounds = |cluster: &ClusterState| {
            own.record_handover(cluster);
            let lacks =
                [at(2, 900), at(3, 499), at(3, 620)].map(|it| own.lacks_handover(cluster, &it));
            (lacks, own.optime(cluster, &cluster.timelines).0)
        };
        assert_eq!(bounds(&example.cluster), ([false; 3], 0));
        (example.cluster.standby, example.cluster.binds_from) = (None, 4);
        assert_eq!(bounds(&example.cluster), ([true, true, false], 620));
        example.cluster.timelines.record(4, &[Switch { timeline: 3, at: Lsn(499) }]);
        assert_eq!(bounds(&example.cluster), ([false; 3], 499), "the operator has chosen a member");
    }

    /// The token is no longer in the log of the restarted arbiter. Promise P11.
    #[test]
    fn reported_handover_binds_successors_of_first_primary() {
        let members = [(2, Member::default())].into();
        let mut example =
            Example::of(ClusterState { members, binds_from: 4, ..Default::default() });
        example.cluster.timelines.record(4, &[Switch { timeline: 3, at: Lsn(620) }]);
        let (mut own, mut report) =
            (LeaderSeen::default(), Facts { raft_id: 2, ..Facts::default() });
        report.derived.handover = Some(HandoverPoint { binds_from: 4, timeline: 3, lsn: Lsn(500) });
        own.observe(&example.at(1), &report);
        let lacks = |cluster: &ClusterState| {
            [(3, 499), (4, 499), (3, 500), (4, 700)].map(|(timeline, lsn)| {
                let sql = Some(SqlFacts { timeline, flush_lsn: Lsn(lsn), ..SqlFacts::default() });
                own.lacks_handover(cluster, &Facts { sql, ..Facts::default() })
            })
        };
        assert_eq!(lacks(&example.cluster), [true, true, false, false]);
        let restored = ClusterState { binds_from: 5, ..example.cluster.clone() };
        assert_eq!(lacks(&restored), [false; 4]);
        example.cluster.timelines.record(5, &[Switch { timeline: 3, at: Lsn(400) }]);
        assert_eq!(lacks(&example.cluster), [false; 4], "the operator has accepted the loss");
    }

    #[test]
    fn timelines_from_before_demotion_are_ignored() {
        let own = LeaderSeen { timeline: 7, ..LeaderSeen::default() };
        let newest =
            |binds_from| own.timeline(&ClusterState { binds_from, ..ClusterState::default() });
        assert_eq!((newest(7), newest(8)), (7, 0));
    }
}
