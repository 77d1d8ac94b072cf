//! Tests which parts of a situation are withheld, and for how long.
use std::collections::BTreeMap;

use serde_json::json;

use super::*;
use crate::cluster::facts::Phase;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::state::{ClusterState, Purpose, Sync};
use crate::config::PostgresSettings;
use crate::node::requests::preparation::Outcome;
use crate::node::situation::tests::{cluster, facts, sources};

/// The daemon of node a, which holds the lease and has heard from no other member.
struct Leader {
    builder: SituationBuilder,
    preparation: StopPreparation,
    cluster: ClusterState,
    own: Facts,
}

impl Leader {
    fn new() -> Leader {
        let sql = Some(SqlFacts::default());
        Leader {
            builder: SituationBuilder::default(),
            preparation: StopPreparation::default(),
            cluster: cluster(json!({}), Some(1)),
            own: Facts { sql, phase: Phase::Leading, ..facts(1, "a", json!({})) },
        }
    }

    /// Returns a leader in synchronous mode whose server waits for the streaming standby b.
    fn waiting_for_b() -> Leader {
        let mut leader = Leader::new();
        leader.cluster = cluster(json!({"synchronous_mode": true}), Some(1));
        leader.cluster.sync = Some(Sync { leader: "a".into(), ..Sync::default() });
        let (application_name, state) = (String::from("b"), String::from("streaming"));
        leader.own.sql = Some(SqlFacts {
            synchronous_standby_names: "b".into(),
            replication: vec![Walsender { application_name, state, ..Walsender::default() }],
            ..SqlFacts::default()
        });
        leader
    }

    fn build(&mut self, change: impl FnOnce(&mut Inputs)) -> Built {
        let (dynamic, settings) = (self.cluster.dynamic(), PostgresSettings::default());
        let heard = BTreeMap::from([(1, &self.own)]);
        let observation = Observation {
            own: 1,
            cluster: &self.cluster,
            dynamic: &dynamic,
            reports: &[&self.own],
            segment_bytes: 4096,
            now: 0,
        };
        let mut inputs = Inputs {
            sources: sources(&self.cluster, (&dynamic, &settings), &heard),
            is_suspended: false,
            is_bootstrapping: false,
            has_adoption_obstacle: false,
            delayed_sync_step: None,
            polls: PollSequence::default(),
            stop: Some(StopInputs {
                preparation: &mut self.preparation,
                state: Some(State::Leading),
                observation,
                is_hurried: false,
                is_in_service: true,
            }),
        };
        change(&mut inputs);
        self.builder.build(inputs)
    }
}

#[test]
fn adoption_obstacle_withholds_only_a_lease_for_a_creation_that_has_not_begun() {
    let holds_lease = |purpose, has_obstacle, is_bootstrapping| {
        let mut leader = Leader::new();
        leader.cluster.lease.as_mut().expect("a holds the lease").purpose = purpose;
        let built = leader.build(|inputs| {
            inputs.has_adoption_obstacle = has_obstacle;
            inputs.is_bootstrapping = is_bootstrapping;
        });
        built.situation.epoch().is_some()
    };
    assert!(!holds_lease(Purpose::Initialise, true, false));
    assert!(holds_lease(Purpose::Initialise, false, false));
    assert!(holds_lease(Purpose::Initialise, true, true));
    assert!(holds_lease(Purpose::Lead, true, false));
}

#[test]
fn adopted_standby_names_remain_until_another_member_leads() {
    let mut leader = Leader::waiting_for_b();
    assert!(leader.build(|_| {}).situation.sync.step.is_some(), "b has no daemon");

    leader.builder.begin_adoption(true);
    let built = leader.build(|_| {});
    assert!(built.situation.sync.step.is_none() && built.is_provisional);

    leader.cluster.lease.as_mut().expect("a holds the lease").holder = 2;
    leader.build(|_| {});
    leader.cluster.lease.as_mut().expect("b holds the lease").holder = 1;
    assert!(leader.build(|_| {}).situation.sync.step.is_some());
}

#[test]
fn stop_request_waits_for_one_checkpoint() {
    let mut leader = Leader::new();
    let request_stop = |inputs: &mut Inputs| inputs.sources.requests.stop = true;
    assert!(!leader.build(|_| {}).is_provisional);

    let first = leader.build(request_stop);
    assert!(!first.situation.requests.stop && first.is_provisional);
    let second = leader.build(request_stop);
    assert_eq!((second.situation.requests.stop, second.checkpoint), (false, None));

    leader.preparation.end(first.checkpoint.expect("a checkpoint is due"), Outcome::Written);
    assert!(leader.build(request_stop).situation.requests.stop);
}

#[test]
fn turn_in_rolling_restart_waits_for_its_own_preflight_check() {
    let mut builder = SituationBuilder::default();
    let review = |builder: &mut SituationBuilder, version, is_restart_requested| {
        let mut built = Built::default();
        built.situation.rollout.own_turn = Some(version);
        built.situation.requests.restart = true;
        builder.await_preflight(&mut built, is_restart_requested);
        (built.situation.requests.restart, built.turn_to_check)
    };
    assert_eq!(review(&mut builder, 7, false), (false, Some(7)));
    assert_eq!(review(&mut builder, 7, false), (false, None), "the check is running");
    assert_eq!(review(&mut builder, 7, true), (true, None), "the operator requests a restart");
    builder.permit_turn(7);
    assert_eq!(review(&mut builder, 7, false), (true, None));
    assert_eq!(review(&mut builder, 8, false), (false, Some(8)));
}
