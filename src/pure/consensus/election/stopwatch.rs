//! The arbiter's stopwatch for changes of the leader.
//!
//! It looks at levels after every input: the lease, the connections, and what the new leader says of
//! itself. A phase that fell between two arbiters was seen by nobody and stays unknown.
use crate::cluster::failover::phases::{LeaderChange, Phases};
use crate::cluster::state::command::Command;
use crate::cluster::state::{Lease, Purpose};
use crate::cluster::sync::waits_in_vain;
use crate::cluster::{Millis, RaftId};
use crate::consensus::context::Context;
use crate::consensus::peers::gossip::Gossip;

/// A new leader whose commits wait for longer is recorded without that phase.
const WAIT_MS: Millis = 60_000;
/// The arbiter stays for this long after a grant, to see the promotion.
const PROMOTION_MS: Millis = 5_000;
/// A record that was not applied is proposed again after this long.
const REPEAT_MS: Millis = 1000;

/// The stopwatch of one arbiter.
#[derive(Default)]
pub struct Timing {
    /// Number of the last lease that was seen in force; 0: none was.
    epoch: u64,
    /// The lease was in force at the last look.
    is_held: bool,
    /// Time of the last lease's grant; `None`: its leader leads, and may be lost.
    granted_at: Option<Millis>,
    /// The time until which this arbiter stays for the promotion's sake.
    stays_until: Millis,
    /// The timeline that its holder was on then; 0: unknown.
    timeline: u32,
    /// The last sign of life of the leader that led last; `None`: this arbiter knows of none.
    sign: Option<Millis>,
    phases: Phases,
    /// A change that is over and not in the log yet, with the time of its last proposal.
    finished: Option<(LeaderChange, Option<Millis>)>,
}

impl Timing {
    /// Looks at the lease and its holder; the entry that is due. `collected_at`: when the positions
    /// for the election under way were there.
    pub fn follow(
        &mut self,
        ctx: &Context,
        gossip: &Gossip,
        collected_at: Option<Millis>,
    ) -> Option<Command> {
        let lease = ctx.cluster.lease.as_ref().filter(|lease| lease.purpose == Purpose::Lead);
        match lease {
            None => self.nobody_leads(ctx, collected_at),
            Some(lease) if lease.epoch != self.epoch => self.granted(ctx, gossip, lease),
            Some(lease) if self.granted_at.is_some() => self.watch_new(ctx, gossip, lease),
            Some(lease) => self.watch_leader(ctx, gossip, lease.holder),
        }
        self.record(ctx)
    }

    /// A new leader is being promoted: another arbiter would not know since when. For a while only, as
    /// the arbiter had better not be the leader's node.
    pub fn is_open(&self, now: Millis) -> bool {
        now < self.stays_until && (self.granted_at.is_some() || self.finished.is_some())
    }

    fn since(&self, at: Millis) -> Option<Millis> {
        self.sign.map(|sign| at.saturating_sub(sign))
    }

    fn nobody_leads(&mut self, ctx: &Context, collected_at: Option<Millis>) {
        if std::mem::take(&mut self.is_held) {
            // After a grant that came to nothing, the phases of the next one.
            let (noticed, lease_over) = (self.phases.noticed, self.since(ctx.now));
            self.phases = Phases { noticed, lease_over, ..Phases::default() };
        }
        self.phases.positions = collected_at.and_then(|at| self.since(at));
    }

    fn granted(&mut self, ctx: &Context, gossip: &Gossip, lease: &Lease) {
        let is_first = self.epoch == 0 && self.sign.is_none();
        (self.epoch, self.is_held) = (lease.epoch, true);
        // Of the lease that an arbiter finds in force nothing is to be timed.
        self.granted_at = (!is_first).then_some(ctx.now);
        self.stays_until = ctx.now + PROMOTION_MS;
        let sql = gossip.facts_of(lease.holder).and_then(|facts| facts.sql.as_ref());
        self.timeline = sql.map_or(0, |sql| sql.timeline);
        self.phases.granted = self.since(ctx.now);
        self.phases.lease_over = self.phases.lease_over.or(self.phases.granted);
    }

    /// By what the new leader has said since the grant.
    fn watch_new(&mut self, ctx: &Context, gossip: &Gossip, lease: &Lease) {
        let Some(granted_at) = self.granted_at else { return };
        let heard = gossip.received().get(&lease.holder);
        let heard = heard.filter(|heard| heard.heard_at >= granted_at);
        let sql = heard.and_then(|heard| heard.facts.sql.as_ref()).filter(|sql| !sql.in_recovery);
        if let Some(sql) = sql {
            self.phases.promoted = self.phases.promoted.or(self.since(ctx.now));
            self.phases.writable = self.since(ctx.now).filter(|_| !waits_in_vain(sql));
        }
        if self.phases.writable.is_none() && ctx.now < granted_at + WAIT_MS {
            return;
        }
        let leader = ctx.name_of(lease.holder).unwrap_or_default().to_owned();
        // A leader that goes on in place has begun no timeline.
        let left = sql.filter(|sql| sql.timeline > self.timeline).and_then(|sql| sql.left);
        let phases = std::mem::take(&mut self.phases);
        let change = LeaderChange { epoch: lease.epoch, leader, left, phases };
        self.finished = self.sign.map(|_| (change, None));
        self.granted_at = None;
    }

    /// The leader leads: whatever comes next counts from its last sign of life.
    fn watch_leader(&mut self, ctx: &Context, gossip: &Gossip, holder: RaftId) {
        self.sign = if holder == ctx.own.id { Some(ctx.now) } else { gossip.last_sign(holder) };
        self.phases.noticed = gossip.parted_at(holder).and_then(|at| self.since(at));
    }

    /// Proposes the record until it is in the log; not before the log names keys: until then every member can go
    /// back to a version that stops at it (CON-22).
    fn record(&mut self, ctx: &Context) -> Option<Command> {
        let (change, proposed_at) = self.finished.as_mut()?;
        if ctx.cluster.leader_changes.iter().any(|known| known.epoch == change.epoch) {
            self.finished = None;
            return None;
        }
        if !ctx.cluster.has_keys() || proposed_at.is_some_and(|at| ctx.now < at + REPEAT_MS) {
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

    /// An arbiter, its stopwatch, and what it hears of the others.
    struct Desk {
        own: Settings,
        dynamic: Dynamic,
        cluster: ClusterState,
        gossip: Gossip,
        timing: Timing,
    }

    impl Desk {
        fn new() -> Desk {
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
            Desk { own, dynamic, cluster, gossip, timing: Timing::default() }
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

        fn hear(&mut self, now: Millis, raft_id: RaftId, sql: SqlFacts) {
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
    fn each_phase_counts_from_the_last_sign_of_the_leader_before() {
        let mut desk = Desk::new();
        desk.grant(1, 1);
        assert_eq!((desk.at(900, None), desk.at(901, None)), (None, None));
        desk.gossip.note_answer(1000, 1);
        desk.hear(1000, 2, standby(1));
        desk.at(1001, None);
        desk.gossip.gone(1020, 1);
        desk.at(1020, None);
        desk.cluster.lease = None;
        desk.at(3030, None);
        desk.at(3050, Some(3041));
        desk.grant(2, 2);
        desk.at(3060, Some(3041));
        assert_eq!(desk.at(3100, None), None, "it follows");
        assert!(desk.timing.is_open(3100) && !desk.timing.is_open(8060));
        let waits = SqlFacts {
            timeline: 2,
            left: Some(LEFT),
            synchronous_standby_names: "a".into(),
            ..SqlFacts::default()
        };
        desk.hear(3300, 2, waits.clone());
        assert_eq!(desk.at(3300, None), None, "no commit is acknowledged");
        desk.hear(3400, 2, SqlFacts { synchronous_standby_names: String::new(), ..waits });
        let members = desk.cluster.members.clone();
        desk.cluster.members.values_mut().for_each(|member| member.key = None);
        assert_eq!(
            desk.at(3400, None),
            None,
            "members may still go back to a version that stops at it"
        );
        desk.cluster.members = members;
        let change = desk.at(3400, None).expect("it is over");
        let seen = change.phases.named().map(|(_, at)| at.expect("seen"));
        assert_eq!(seen, [20, 2030, 2041, 2060, 2300, 2400]);
        assert_eq!((change.leader.as_str(), change.left), ("b", Some(LEFT)));
        assert_eq!(desk.at(3500, None), None, "it is on its way");
        assert!(desk.at(4400, None).is_some(), "it may be lost");
        desk.cluster.leader_changes.push(change);
        assert_eq!(desk.at(5500, None), None);
        assert!(!desk.timing.is_open(5500), "it is in the log");
    }

    /// The arbiter died with the leader, and the next one begins while nobody leads, or while the new
    /// leader is promoted.
    #[test]
    fn what_no_arbiter_saw_is_not_made_up() {
        let mut desk = Desk::new();
        desk.at(1000, None);
        desk.grant(2, 2);
        desk.at(1100, None);
        desk.hear(1200, 2, SqlFacts { timeline: 2, ..SqlFacts::default() });
        assert_eq!((desk.at(1200, None), desk.at(1201, None)), (None, None));
        assert_eq!(desk.timing.phases.lease_over, None);
    }

    /// Its commits wait for a standby that is not there. It goes on in place: it has begun no timeline.
    #[test]
    fn a_leader_whose_commits_wait_is_recorded_after_a_minute() {
        let mut desk = Desk::new();
        desk.grant(1, 1);
        desk.at(900, None);
        desk.gossip.note_answer(1000, 1);
        desk.hear(1000, 2, standby(1));
        desk.at(1001, None);
        desk.cluster.lease = None;
        desk.at(3000, None);
        desk.grant(2, 2);
        desk.at(3060, None);
        let waits = SqlFacts {
            timeline: 1,
            left: Some(LEFT),
            synchronous_standby_names: "a".into(),
            ..SqlFacts::default()
        };
        desk.hear(3300, 2, waits);
        assert_eq!(desk.at(63_059, None), None);
        let change = desk.at(63_060, None).expect("it is over");
        assert_eq!((change.left, change.phases.writable), (None, None));
        assert!(change.phases.promoted.is_some());
    }
}
