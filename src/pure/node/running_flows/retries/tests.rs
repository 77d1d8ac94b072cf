use serde_json::{Value, json};

use super::*;
use crate::chart::Names;
use crate::cluster::state::{FailoverRequest, Lease, Purpose, Sync};
use crate::machine::{FollowsSituation, Record};
use crate::operation::WipePermission;
use crate::postgres::state::PgState;

/// The stopped replica b of a primary that accepts writes.
struct Replica {
    watch: RetryWatch,
    now: Millis,
    reloads: u64,
    situation: Situation,
    cluster: ClusterState,
    dynamic: Dynamic,
    leader: Facts,
}

fn at<F: Flow>(state: &str, knowledge: F) -> Machine<F> {
    Machine::resume(Record { to: state.into(), ..Machine::start(knowledge).1.record }).0
}

impl Replica {
    fn new() -> Replica {
        let lease = Some(Lease::new(1, 4, 3_000, Purpose::Lead));
        let sql = Some(SqlFacts::default());
        let mut replica = Replica {
            watch: RetryWatch::default(),
            now: 0,
            reloads: 0,
            situation: Situation::default(),
            cluster: ClusterState { lease, ..ClusterState::default() },
            dynamic: Dynamic::default(),
            leader: Facts { state: PgState::Running, sql, ..Facts::default() },
        };
        replica.observe();
        replica
    }

    fn configure(&mut self, config: &Value) {
        self.dynamic = Dynamic::from_value(Some(config));
    }

    fn observe(&mut self) {
        let (cluster, dynamic) = (&self.cluster, &self.dynamic);
        let leader = cluster.lease.as_ref().and(Some(&self.leader));
        self.situation.cluster.awaits_member =
            lacks_primary(cluster, dynamic, leader) || commits_await("b", cluster, dynamic, leader);
        let (now, reloads) = (self.now, self.reloads);
        let around = Surroundings { now, name: "b", reloads, cluster, dynamic, leader };
        self.watch.observe(&self.situation, around);
    }

    /// Enters a state whose delays last a minute. Returns the shortest time of such a delay.
    fn enter<F: FollowsSituation>(&mut self, machine: &Machine<F>) -> Option<Millis> {
        let delays = F::Names::CHART.delays_of(machine.state().index());
        let timer = |delay| Directive::Wake { visit: machine.visit(), delay, after: 60_000 };
        let directives = Vec::from_iter([Directive::Cancel].into_iter().chain(delays.map(timer)));
        self.watch.observe_step(machine, &directives, self.now)
    }

    /// Ends a delay, fails the next attempt, and returns the waiting flow.
    fn fail(&mut self) -> Machine<Node> {
        let waiting = at("waiting_to_retry", Node::default());
        self.enter(&waiting);
        assert_eq!(self.enter(&at("rejoining", Node::default())), None);
        assert_eq!(self.enter(&waiting), Some(2_000));
        waiting
    }

    /// Returns true if the flow gets an event after `ms`.
    fn is_told<F: FollowsSituation>(&mut self, machine: &Machine<F>, ms: Millis) -> bool {
        self.now += ms;
        self.observe();
        let what = self.watch.occurrence(machine, self.now);
        what.and_then(|what| machine.knowledge().event_of(what)).is_some()
    }
}

#[test]
fn only_uninterrupted_minute_of_service_is_a_success() {
    let (mut replica, following) = (Replica::new(), at("following", Node::default()));
    for interruption in ["waiting_to_retry", "deciding"] {
        replica.enter(&following);
        assert!(!replica.is_told(&following, 59_000));
        replica.enter(&at(interruption, Node::default()));
    }
    replica.enter(&following);
    assert!(!replica.is_told(&following, 59_000) && replica.is_told(&following, 1_000));
}

#[test]
fn change_ends_only_the_current_delay() {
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
        let waiting = replica.fail();
        assert!(!replica.is_told(&waiting, 9_000));
        let waiting = replica.fail();
        change(&mut replica);
        assert!(!replica.is_told(&waiting, 1_000) && replica.is_told(&waiting, 1_000), "{index}");
        let waiting = replica.fail();
        assert!(!replica.is_told(&waiting, 9_000), "change {index}");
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
        let waiting = replica.fail();
        outage(&mut replica);
        assert!(replica.is_told(&waiting, 3_000), "outage {index}");
        let waiting = replica.fail();
        assert!(!replica.is_told(&waiting, 1_999) && replica.is_told(&waiting, 1), "{index}");
    }
}

#[test]
fn standby_cluster_without_leader_has_no_outage() {
    let mut replica = Replica::new();
    replica.configure(&json!({"standby_cluster": {"host": "a"}}));
    replica.cluster.lease = None;
    replica.observe();
    let waiting = replica.fail();
    assert!(!replica.is_told(&waiting, 9_000));
}

/// A leader that cannot start must not make another member repeat its restore every few seconds.
#[test]
fn build_keeps_its_delay_during_outage_until_reload() {
    let mut replica = Replica::new();
    replica.leader.state = PgState::StartFailed;
    replica.observe();
    let build = ReplicaBuild::new("b", WipePermission::OwnLeftovers, vec![], Default::default());
    replica.enter(&at("checking", build.clone()));
    let build = at("backing_off", build);
    replica.enter(&build);
    for (reloads, expected) in [(0, false), (1, true)] {
        (replica.cluster.lease, replica.reloads) = (None, reloads);
        assert_eq!(replica.is_told(&build, 9_000), expected);
    }
}

/// Promise P10.
#[test]
fn build_keeps_its_shortest_delay_while_commits_wait() {
    let is_told = |is_strict: bool, standbys: &[&str], useless_copies| {
        let mut replica = Replica::new();
        let config = json!({"synchronous_mode": "quorum", "synchronous_mode_strict": is_strict});
        replica.configure(&config);
        let sync_standby = standbys.iter().map(|name| name.to_string()).collect();
        replica.cluster.sync = Some(Sync { sync_standby, ..Sync::default() });
        let synchronous_standby_names = standbys.concat();
        replica.leader.sql = Some(SqlFacts { synchronous_standby_names, ..SqlFacts::default() });
        replica.observe();
        let new = ReplicaBuild::new("b", WipePermission::OwnLeftovers, vec![], Default::default());
        let build = ReplicaBuild { useless_copies, ..new };
        replica.enter(&at("checking", build.clone()));
        let build = at("backing_off", build);
        replica.enter(&build);
        replica.is_told(&build, 2_000)
    };
    assert!(is_told(true, &[], 0));
    assert!(is_told(true, &["c"], 0), "the last standby is lost");
    assert!(!is_told(false, &[], 0), "the primary commits alone");
    assert!(!is_told(true, &[], 1), "each round loads the primary with a complete copy");
}
