//! Tests which parts of a situation must wait, and for how long.
use std::collections::BTreeMap;

use serde_json::json;

use super::*;
use crate::cluster::facts::Phase;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::slots::watch::Observation;
use crate::cluster::state::{ClusterState, Purpose, Sync};
use crate::config::PostgresSettings;
use crate::flow::node::State;
use crate::flow::planned_stop::Outcome;
use crate::node::assess::{Assessment, Own, assess};
use crate::node::requests::preparation::tests::States;
use crate::node::situation::tests::{cluster, facts, sources};
use crate::operation::Inspection;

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
            has_adoption_obstacle: false,
            delayed_sync_step: None,
            polls: PollSequence::default(),
            running: Vec::new(),
        };
        change(&mut inputs);
        let state = Some(State::Leading);
        let member = Member { state, observation, is_hurried: false, is_in_service: true };
        let journal = &mut States::default();
        let stop = StopInputs { preparation: &mut self.preparation, member, journal };
        self.builder.build_with_stop(inputs, stop).expect("the record is written")
    }
}

fn is_due(built: &Built) -> bool {
    built.situation.sync.step.is_some() && !built.situation.sync.is_postponed
}

#[test]
fn adoption_obstacle_prevents_only_a_creation_and_hides_no_lease() {
    let assessed = |purpose, has_obstacle| {
        let mut leader = Leader::new();
        leader.cluster.lease.as_mut().expect("a holds the lease").purpose = purpose;
        let mut s = leader.build(|inputs| inputs.has_adoption_obstacle = has_obstacle).situation;
        assert!(s.epoch().is_some());
        (s.local, s.cluster.system_identifier) = Default::default();
        let own = Own {
            inspection: &Inspection::default(),
            created_here: false,
            upstream: None,
            reinit_kept: false,
            epoch: 0,
            stopped_here: false,
            is_exit_repeated: false,
        };
        assess(&own, &s)
    };
    assert_eq!(assessed(Purpose::Initialise, true), Assessment::Settled);
    assert_eq!(assessed(Purpose::Initialise, false), Assessment::Creator);
    assert_eq!(assessed(Purpose::Lead, true), Assessment::LeaderToPromote);
}

#[test]
fn adopted_standby_names_remain_until_another_member_leads() {
    let mut leader = Leader::waiting_for_b();
    assert!(is_due(&leader.build(|_| {})), "b has no daemon");

    leader.builder.begin_adoption(true);
    let built = leader.build(|_| {});
    assert!(built.situation.sync.step.is_some() && !is_due(&built) && built.is_provisional);

    leader.cluster.lease.as_mut().expect("a holds the lease").holder = 2;
    leader.build(|_| {});
    leader.cluster.lease.as_mut().expect("b holds the lease").holder = 1;
    assert!(is_due(&leader.build(|_| {})));
}

#[test]
fn stop_request_waits_for_one_checkpoint() {
    let mut leader = Leader::new();
    let request_stop = |inputs: &mut Inputs| inputs.sources.requests.stop = true;
    assert!(!leader.build(|_| {}).is_provisional);

    let first = leader.build(request_stop);
    assert!(
        first.situation.requests.stop && !first.situation.stop_is_due() && first.is_provisional
    );
    let second = leader.build(request_stop);
    assert_eq!((second.situation.stop_is_due(), second.checkpoint), (false, None));

    leader.preparation.end(first.checkpoint.expect("a checkpoint is due"), Outcome::Written);
    assert!(leader.build(request_stop).situation.stop_is_due());
}

#[test]
fn each_turn_in_rolling_restart_has_one_preflight_check() {
    let mut builder = SituationBuilder::default();
    assert_eq!(builder.unchecked_turn(Some(7)), Some(7));
    assert_eq!(builder.unchecked_turn(Some(7)), None, "the check is running");
    builder.permit_turn(7);
    assert!(!builder.is_permitted(None) && !builder.is_permitted(Some(8)));
    assert!(builder.is_permitted(Some(7)));
    assert_eq!([7, 8].map(|turn| builder.unchecked_turn(Some(turn))), [None, Some(8)]);
}
