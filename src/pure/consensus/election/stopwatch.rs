//! Measures the phases of a leader change on the arbiter.
//!
//! The measurement is level-triggered. After every input it inspects the lease, the connections and
//! the new leader's facts. A phase that ended while there was no arbiter is not observed and
//! remains unknown.
use crate::cluster::failover::phases::{LeaderChange, Phases};
use crate::cluster::state::command::Command;
use crate::cluster::state::{Lease, Purpose};
use crate::cluster::sync::waits_for_absent_standbys;
use crate::cluster::{Millis, RaftId};
use crate::consensus::context::Context;
use crate::consensus::peers::gossip::Gossip;

/// Time after which a new leader whose commits are still blocked is recorded without that phase.
const WAIT_MS: Millis = 60_000;
/// Time for which the arbiter keeps its role after a grant, to observe the promotion.
const PROMOTION_MS: Millis = 5_000;
/// The interval in ms after which a record that was not applied is proposed again.
const REPEAT_MS: Millis = 1000;

/// One arbiter's measurement of leader changes.
#[derive(Default)]
pub struct Timing {
    /// The epoch of the last observed lease, or 0 if there was none.
    epoch: u64,
    /// Whether the lease was held at the last check.
    is_held: bool,
    /// The time of the last grant, or `None` once its holder is the established leader, whose loss
    /// starts the next measurement.
    granted_at: Option<Millis>,
    /// The time until which this arbiter keeps its role to observe the promotion.
    stays_until: Millis,
    /// The holder's timeline at the time of the grant, or 0 if unknown.
    timeline: u32,
    /// The time at which the most recent leader was last known to be alive, or `None` if this
    /// arbiter does not know. Any Raft message from the leader counts as a heartbeat.
    last_heartbeat: Option<Millis>,
    phases: Phases,
    /// A completed leader change that is not yet committed, with the time of its last proposal.
    finished: Option<(LeaderChange, Option<Millis>)>,
}

impl Timing {
    /// Observes the lease and its holder, and returns the command to propose, if any.
    /// `collected_at` is when the WAL positions for the current election were collected.
    pub fn follow(
        &mut self,
        ctx: &Context,
        gossip: &Gossip,
        collected_at: Option<Millis>,
    ) -> Option<Command> {
        let lease = ctx.cluster.lease.as_ref().filter(|lease| lease.purpose == Purpose::Lead);
        match lease {
            None => self.observe_no_leader(ctx, collected_at),
            Some(lease) if lease.epoch != self.epoch => self.granted(ctx, gossip, lease),
            Some(lease) if self.granted_at.is_some() => self.observe_new_leader(ctx, gossip, lease),
            Some(lease) => self.observe_leader(ctx, gossip, lease.holder),
        }
        self.record(ctx)
    }

    /// Returns true while a promotion is being measured, because another arbiter would not know
    /// when it started. The period is limited, as the arbiter should not stay on the leader's node.
    pub fn is_measuring(&self, now: Millis) -> bool {
        now < self.stays_until && (self.granted_at.is_some() || self.finished.is_some())
    }

    fn since(&self, at: Millis) -> Option<Millis> {
        self.last_heartbeat.map(|last_heartbeat| at.saturating_sub(last_heartbeat))
    }

    fn observe_no_leader(&mut self, ctx: &Context, collected_at: Option<Millis>) {
        if std::mem::take(&mut self.is_held) {
            // After a failed grant, restart the phases for the next one.
            let (noticed, lease_over) = (self.phases.noticed, self.since(ctx.now));
            self.phases = Phases { noticed, lease_over, ..Phases::default() };
        }
        self.phases.positions = collected_at.and_then(|at| self.since(at));
    }

    fn granted(&mut self, ctx: &Context, gossip: &Gossip, lease: &Lease) {
        let is_first = self.epoch == 0 && self.last_heartbeat.is_none();
        (self.epoch, self.is_held) = (lease.epoch, true);
        // A lease that already existed when this node became the arbiter is not measured.
        self.granted_at = (!is_first).then_some(ctx.now);
        self.stays_until = ctx.now + PROMOTION_MS;
        let sql = gossip.facts_of(lease.holder).and_then(|facts| facts.sql.as_ref());
        self.timeline = sql.map_or(0, |sql| sql.timeline);
        self.phases.granted = self.since(ctx.now);
        self.phases.lease_over = self.phases.lease_over.or(self.phases.granted);
    }

    /// Updates the phases from the facts that the new leader has reported since the grant.
    fn observe_new_leader(&mut self, ctx: &Context, gossip: &Gossip, lease: &Lease) {
        let Some(granted_at) = self.granted_at else { return };
        let report = gossip.received().get(&lease.holder);
        let report = report.filter(|report| report.heard_at >= granted_at);
        let sql =
            report.and_then(|report| report.facts.sql.as_ref()).filter(|sql| !sql.in_recovery);
        if let Some(sql) = sql {
            self.phases.promoted = self.phases.promoted.or(self.since(ctx.now));
            self.phases.writable = self.since(ctx.now).filter(|_| !waits_for_absent_standbys(sql));
        }
        // A standby leader does not become writable. A later promotion is no part of this change.
        let wait_ms = if ctx.cluster.only_follows(ctx.dynamic) { PROMOTION_MS } else { WAIT_MS };
        if self.phases.writable.is_none() && ctx.now < granted_at + wait_ms {
            return;
        }
        let leader = ctx.name_of(lease.holder).unwrap_or_default().to_owned();
        // A leader that continues without a promotion has not started a new timeline.
        let left = sql.filter(|sql| sql.timeline > self.timeline).and_then(|sql| sql.left);
        let phases = std::mem::take(&mut self.phases);
        let change = LeaderChange { epoch: lease.epoch, leader, left, phases };
        self.finished = self.last_heartbeat.map(|_| (change, None));
        self.granted_at = None;
    }

    /// Tracks the established leader's last heartbeat, from which the next change is measured.
    fn observe_leader(&mut self, ctx: &Context, gossip: &Gossip, holder: RaftId) {
        self.last_heartbeat =
            if holder == ctx.own.id { Some(ctx.now) } else { gossip.last_message_at(holder) };
        self.phases.noticed = gossip.disconnected_at(holder).and_then(|at| self.since(at));
    }

    /// Proposes the record until it is committed.
    fn record(&mut self, ctx: &Context) -> Option<Command> {
        let (change, proposed_at) = self.finished.as_mut()?;
        if ctx.cluster.leader_changes.iter().any(|known| known.epoch == change.epoch) {
            self.finished = None;
            return None;
        }
        if proposed_at.is_some_and(|at| ctx.now < at + REPEAT_MS) {
            return None;
        }
        *proposed_at = Some(ctx.now);
        Some(Command::NotePhases { change: change.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::Facts;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::membership::node_key::NodeKey;
    use crate::cluster::state::{ClusterState, Member};
    use crate::config::Dynamic;
    use crate::consensus::context::{Role, Settings};
    use crate::consensus::io::Outbox;
    use crate::postgres::wal::lsn::Lsn;
    use crate::postgres::wal::timeline_history::Switch;

    /// An arbiter with its timing state and the facts it has received from other members.
    struct Fixture {
        own: Settings,
        dynamic: Dynamic,
        cluster: ClusterState,
        gossip: Gossip,
        timing: Timing,
    }

    impl Fixture {
        fn new() -> Fixture {
            let key = Some(NodeKey([1; 32]));
            let member = |name: &str| Member { name: name.into(), key, ..Member::default() };
            let members = [(1, member("a")), (2, member("b")), (3, member("c"))].into();
            let own = Settings {
                id: 3,
                member: Member::default(),
                partners: Vec::new(),
                voters_max: 3,
                seed: 1,
                life: 1,
                first_ttl_ms: 0,
            };
            let cluster = ClusterState { members, ..ClusterState::default() };
            let (dynamic, gossip) = (Dynamic::default(), Gossip::new(3));
            Fixture { own, dynamic, cluster, gossip, timing: Timing::default() }
        }

        fn at(&mut self, now: Millis, collected_at: Option<Millis>) -> Option<LeaderChange> {
            let role = Role { is_inside: true, is_arbiter: true, is_settled: true, arbiter: 3 };
            let (own, cluster, dynamic) = (&self.own, &self.cluster, &self.dynamic);
            let ctx = Context { now, wall: "", own, cluster, dynamic, role };
            match self.timing.follow(&ctx, &self.gossip, collected_at) {
                Some(Command::NotePhases { change }) => Some(change),
                _ => None,
            }
        }

        fn grant(&mut self, epoch: u64, holder: RaftId) {
            self.cluster.lease = Some(Lease::new(holder, epoch, 2000, Purpose::Lead));
        }

        fn receive_facts(&mut self, now: Millis, raft_id: RaftId, sql: SqlFacts) {
            let role = Role { is_inside: true, is_arbiter: true, is_settled: true, arbiter: 3 };
            let (own, cluster, dynamic) = (&self.own, &self.cluster, &self.dynamic);
            let ctx = Context { now, wall: "", own, cluster, dynamic, role };
            let facts = Facts { raft_id, sql: Some(sql), ..Facts::default() };
            self.gossip.receive(&ctx, &mut Outbox::default(), facts.into());
        }
    }

    fn standby(timeline: u32) -> SqlFacts {
        SqlFacts { in_recovery: true, timeline, ..SqlFacts::default() }
    }

    const LEFT: Switch = Switch { timeline: 1, at: Lsn(700) };

    #[test]
    fn phases_are_measured_from_old_leader_last_heartbeat() {
        let mut fixture = Fixture::new();
        fixture.grant(1, 1);
        assert_eq!((fixture.at(900, None), fixture.at(901, None)), (None, None));
        fixture.gossip.record_response(1000, 1);
        fixture.receive_facts(1000, 2, standby(1));
        fixture.at(1001, None);
        fixture.gossip.on_disconnect(1020, 1);
        fixture.at(1020, None);
        fixture.cluster.lease = None;
        fixture.at(3030, None);
        fixture.at(3050, Some(3041));
        fixture.grant(2, 2);
        fixture.at(3060, Some(3041));
        assert_eq!(fixture.at(3100, None), None, "the new holder is still a standby");
        assert!(fixture.timing.is_measuring(3100) && !fixture.timing.is_measuring(8060));
        let blocked = SqlFacts {
            timeline: 2,
            left: Some(LEFT),
            synchronous_standby_names: "a".into(),
            ..SqlFacts::default()
        };
        fixture.receive_facts(3300, 2, blocked.clone());
        assert_eq!(fixture.at(3300, None), None, "no commit is acknowledged");
        fixture.receive_facts(
            3400,
            2,
            SqlFacts { synchronous_standby_names: String::new(), ..blocked },
        );
        let change = fixture.at(3400, None).expect("the leader change is complete");
        let seen = change.phases.named().map(|(_, at)| at.expect("seen"));
        assert_eq!(seen, [20, 2030, 2041, 2060, 2300, 2400]);
        assert_eq!((change.leader.as_str(), change.left), ("b", Some(LEFT)));
        assert_eq!(fixture.at(3500, None), None, "the proposal is in flight");
        assert!(fixture.at(4400, None).is_some(), "the proposal may have been lost");
        fixture.cluster.leader_changes.push(change);
        assert_eq!(fixture.at(5500, None), None);
        assert!(!fixture.timing.is_measuring(5500), "the record is committed");
    }

    /// The arbiter died with the leader. The next one starts before or during the promotion.
    #[test]
    fn unobserved_phases_are_not_recorded() {
        let mut fixture = Fixture::new();
        fixture.at(1000, None);
        fixture.grant(2, 2);
        fixture.at(1100, None);
        fixture.receive_facts(1200, 2, SqlFacts { timeline: 2, ..SqlFacts::default() });
        assert_eq!((fixture.at(1200, None), fixture.at(1201, None)), (None, None));
        assert_eq!(fixture.timing.phases.lease_over, None);
    }

    /// The leader's commits wait for a missing standby. It continues without a promotion, so it has
    /// not started a new timeline.
    #[test]
    fn leader_with_blocked_commits_is_recorded_after_one_minute() {
        let mut fixture = Fixture::new();
        fixture.grant(1, 1);
        fixture.at(900, None);
        fixture.gossip.record_response(1000, 1);
        fixture.receive_facts(1000, 2, standby(1));
        fixture.at(1001, None);
        fixture.cluster.lease = None;
        fixture.at(3000, None);
        fixture.grant(2, 2);
        fixture.at(3060, None);
        let blocked = SqlFacts {
            timeline: 1,
            left: Some(LEFT),
            synchronous_standby_names: "a".into(),
            ..SqlFacts::default()
        };
        fixture.receive_facts(3300, 2, blocked);
        assert_eq!(fixture.at(63_059, None), None);
        let change = fixture.at(63_060, None).expect("the leader change is complete");
        assert_eq!((change.left, change.phases.writable), (None, None));
        assert!(change.phases.promoted.is_some());
    }

    #[test]
    fn standby_leader_is_recorded_without_accepting_writes() {
        let mut fixture = Fixture::new();
        let config = serde_json::json!({"standby_cluster": {"host": "elsewhere"}});
        fixture.dynamic = Dynamic::from_value(Some(&config));
        fixture.grant(1, 1);
        fixture.at(900, None);
        fixture.gossip.record_response(1000, 1);
        fixture.at(1001, None);
        fixture.grant(2, 2);
        fixture.at(3000, None);
        fixture.receive_facts(3300, 2, standby(1));
        assert_eq!(fixture.at(7999, None), None);
        assert!(fixture.at(8000, None).is_some_and(|change| change.phases.writable.is_none()));
    }
}
