use serde_json::{Value, json};

use super::*;
use crate::cluster::state::{FailoverRequest, Lease, Purpose};
use crate::flow::node::Delay;
use crate::machine::Record;
use crate::operation::WipePermission;
use crate::postgres::state::PgState;

/// A stopped replica of a primary that accepts writes.
struct Replica {
    schedule: RetrySchedule,
    now: Millis,
    reloads: u64,
    situation: Situation,
    cluster: ClusterState,
    dynamic: Dynamic,
    leader: Facts,
    inspection: Inspection,
}

fn at<F: Flow>(state: &str, knowledge: F) -> Machine<F> {
    Machine::resume(Record { to: state.into(), ..Machine::start(knowledge).1.record }).0
}

impl Replica {
    fn new() -> Replica {
        let lease = Some(Lease::new(1, 4, 3_000, Purpose::Lead));
        let sql = Some(SqlFacts::default());
        let mut replica = Replica {
            schedule: RetrySchedule::default(),
            now: 0,
            reloads: 0,
            situation: Situation::default(),
            cluster: ClusterState { lease, ..ClusterState::default() },
            dynamic: Dynamic::default(),
            leader: Facts { state: PgState::Running, sql, ..Facts::default() },
            inspection: Inspection::default(),
        };
        replica.observe();
        replica
    }

    fn configure(&mut self, config: &Value) {
        self.dynamic = Dynamic::from_value(Some(config));
    }

    fn observe(&mut self) {
        let around = Surroundings {
            now: self.now,
            name: "b",
            reloads: self.reloads,
            cluster: &self.cluster,
            dynamic: &self.dynamic,
            leader: self.cluster.lease.as_ref().and(Some(&self.leader)),
        };
        self.schedule.observe(&self.situation, around);
    }

    fn machine(&self, state: &str) -> Machine<Node> {
        at(state, Node { inspection: self.inspection.clone(), ..Node::default() })
    }

    /// Enters a state of the `node` flow, and returns `directive` as the schedule has changed it.
    fn enter(&mut self, state: &str, directive: Directive) -> Directive {
        let mut directives = [directive];
        self.schedule.apply(&self.machine(state), &mut directives, self.now);
        directives[0].clone()
    }

    /// Fails an attempt, and returns the delay in seconds.
    fn fail(&mut self) -> u64 {
        self.enter("inspecting", Directive::Cancel);
        self.enter("rejoining", Directive::Cancel);
        let (visit, delay) = (self.machine("waiting_to_retry").visit(), Delay::RetryDelay.index());
        seconds(&self.enter("waiting_to_retry", Directive::Wake { visit, delay, after: 2_000 }))
    }

    /// Returns the seconds that remain if the current circumstances end the delay.
    fn shortened(&mut self) -> Option<u64> {
        self.observe();
        let machine = self.machine("waiting_to_retry");
        self.schedule.shortened_delay(&machine, self.now).as_ref().map(seconds)
    }

    /// Serves for `ms` and exits at the position `lsn`. Returns true if the restart is immediate.
    fn restarts_at_once(&mut self, ms: Millis, lsn: u64) -> bool {
        self.enter("following", Directive::Cancel);
        self.replay(lsn);
        self.now += ms;
        self.enter("inspecting", Directive::Cancel);
        self.enter("deciding", Directive::Cancel);
        let start = Directive::Begin {
            visit: 1,
            operation: Operation::AwaitLeader { source: Source::default() },
        };
        self.enter("awaiting_leader", start.clone()) == start
    }

    fn replay(&mut self, lsn: u64) {
        let sql = SqlFacts { in_recovery: true, replay_lsn: Lsn(lsn), ..SqlFacts::default() };
        self.schedule.observe_poll(Some(&sql));
    }
}

fn seconds(directive: &Directive) -> u64 {
    let Directive::Wake { after, .. } = directive else { panic!("{directive:?} is no timer") };
    after / 1000
}

#[test]
fn delay_grows_until_lasting_service_or_new_progress() {
    let mut replica = Replica::new();
    assert_eq!([(); 7].map(|()| replica.fail()), [2, 4, 8, 16, 32, 60, 60]);
    for (ms, expected) in [(59_000, 60), (60_000, 2)] {
        replica.enter("following", Directive::Cancel);
        replica.now += ms;
        assert_eq!(replica.fail(), expected, "after {ms} ms in service");
    }
    for (is_running, lsn, expected) in [(false, 0, 4), (false, 7, 2), (false, 7, 4), (true, 9, 8)] {
        replica.inspection.postmaster_alive = is_running;
        replica.replay(lsn);
        assert_eq!(replica.fail(), expected, "at {lsn}");
    }
}

#[test]
fn change_ends_delay_without_reset() {
    let changes: [fn(&mut Replica); 8] = [
        |it| it.reloads += 1,
        |it| it.leader.sql = Some(SqlFacts { timeline: 2, ..SqlFacts::default() }),
        |it| it.situation.cluster.config_version += 1,
        |it| it.situation.requests.restart = true,
        |it| it.cluster.failover = Some(FailoverRequest::default()),
        |it| it.cluster.lease = Some(Lease::new(1, 5, 3_000, Purpose::Lead)),
        |it| it.situation.upstream = Some(Source::default()),
        |it| it.situation.local.postmaster_alive = true,
    ];
    for (index, change) in changes.iter().enumerate() {
        let mut replica = Replica::new();
        assert_eq!([(); 3].map(|()| replica.fail()), [2, 4, 8]);
        replica.now += 1_000;
        assert_eq!(replica.shortened(), None);
        change(&mut replica);
        assert_eq!(replica.shortened(), Some(1), "change {index}");
        assert_eq!(replica.fail(), 16, "change {index}");
    }
}

/// Promises P1 and P10.
#[test]
fn urgent_attempt_keeps_first_delay() {
    let outages: [fn(&mut Replica); 6] = [
        |it| it.cluster.lease = None,
        |it| it.leader.state = PgState::Starting,
        |it| it.configure(&json!({"synchronous_mode": true, "synchronous_mode_strict": true})),
        |it| it.situation.local.armed = Some(3),
        |it| {
            it.situation.local.postmaster_alive = true;
            it.situation.local.in_recovery = Some(false);
        },
        |it| {
            it.configure(&json!({"standby_cluster": {"host": "a"}}));
            (it.dynamic.leaves_standby, it.cluster.lease) = (true, None);
        },
    ];
    for (index, outage) in outages.iter().enumerate() {
        let mut replica = Replica::new();
        assert_eq!([(); 3].map(|()| replica.fail()), [2, 4, 8]);
        replica.now += 3_000;
        outage(&mut replica);
        assert_eq!(replica.shortened(), Some(0), "outage {index}");
        assert_eq!([(); 3].map(|()| replica.fail()), [2; 3], "outage {index}");
    }
}

#[test]
fn standby_cluster_without_leader_has_no_outage() {
    let mut replica = Replica::new();
    replica.configure(&json!({"standby_cluster": {"host": "a"}}));
    replica.cluster.lease = None;
    replica.observe();
    assert_eq!([(); 3].map(|()| replica.fail()), [2, 4, 8]);
}

#[test]
fn only_repeated_exit_without_progress_is_delayed() {
    let mut replica = Replica::new();
    let exits = [(0, 5), (0, 5), (0, 4), (0, 6), (59_000, 6), (60_000, 6), (0, 6)];
    let immediate = exits.map(|(ms, lsn)| replica.restarts_at_once(ms, lsn));
    assert_eq!(immediate, [true, false, false, true, false, true, false]);
    replica.cluster.lease = None;
    replica.observe();
    assert!((0..3).all(|_| replica.restarts_at_once(0, 6)), "this member may end the outage");
}

/// A leader that cannot start must not make another member repeat its restore every few seconds.
#[test]
fn build_keeps_its_delay_during_outage_until_reload() {
    let mut replica = Replica::new();
    replica.leader.state = PgState::StartFailed;
    replica.observe();
    let build = ReplicaBuild::new("b", WipePermission::OwnLeftovers, vec![], Default::default());
    replica.schedule.apply(&at("checking", build.clone()), &mut [Directive::Cancel], 0);
    let (build, delay) = (at("backing_off", build), replica_build::Delay::RetryDelay.index());
    let mut directives = [Directive::Wake { visit: build.visit(), delay, after: 50_000 }];
    replica.schedule.apply(&build, &mut directives, 0);
    assert_eq!(seconds(&directives[0]), 50);
    for (reloads, expected) in [(0, None), (1, Some(0))] {
        (replica.cluster.lease, replica.reloads) = (None, reloads);
        replica.observe();
        let timer = replica.schedule.shortened_delay(&build, 9_000);
        assert_eq!(timer.as_ref().map(seconds), expected);
    }
}
