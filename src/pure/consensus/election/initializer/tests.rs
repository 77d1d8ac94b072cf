use std::collections::BTreeSet;

use super::*;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::{ClusterState, InitializeFailure, Member};
use crate::consensus::context::{Example, Role, Settings};
use crate::consensus::io::Outbox;
use crate::consensus::message::Greeting;

/// The other member may have the data from which the cluster must start.
#[test]
fn new_arbiter_waits_for_data_directory_reports() {
    let members = [1, 2].map(|id| (id, Member::default())).into();
    let cluster = ClusterState { members, ..ClusterState::default() };
    let (own, dynamic, role) = (Settings::example(1), cluster.dynamic(), Role::default());
    let waits = |now| {
        let ctx = Context { now, wall: "", own: &own, cluster: &cluster, dynamic: &dynamic, role };
        let choice = Creation::default().choose(&ctx, &Gossip::new(1), 5_000);
        matches!(choice, Choice::Wait)
    };
    assert!(waits(5_000) && waits(7_999) && !waits(8_000));
    let example = Example::of(cluster.clone());
    let (ctx, mut gossip, mut out) = (example.at(5_000), Gossip::new(1), Outbox::default());
    gossip.on_handshake(&ctx, &mut out, Greeting { id: 2, ..Greeting::default() });
    for id in [1, 2] {
        gossip.receive(&ctx, &mut out, holds(id, DataDirectory::Empty).into());
    }
    let choice = Creation::default().choose(&ctx, &gossip, 5_000);
    assert!(matches!(choice, Choice::Creator(..)), "all members have reported");
}

/// A node that is connected but not a member yet.
const JOINING: RaftId = 9;

fn holds(raft_id: RaftId, data: DataDirectory) -> Facts {
    let (name, bootstrap_ttl_ms) = (format!("n{raft_id}"), Some(2_000));
    Facts { raft_id, name, has_postgres: true, bootstrap_ttl_ms, data, ..Facts::default() }
}

fn present(was_primary: bool, lsn: u64) -> DataDirectory {
    let (system_identifier, lsn) = (String::from("7"), Lsn(lsn));
    DataDirectory::Present { system_identifier, timeline: 1, lsn, was_primary, clean: true }
}

/// Returns the member chosen `waited` ms after a failure, and whether it has data. n1 is arbiter.
fn chosen(all: &[Facts], failures: u32, waited: Millis) -> Option<(RaftId, bool)> {
    let members = all.iter().filter(|facts| facts.raft_id != JOINING).map(|facts| {
        let (name, raft_addr) = (facts.name.clone(), facts.name.clone());
        (facts.raft_id, Member { name, raft_addr, ..Member::default() })
    });
    let (node, attempts) = (String::from("n1"), failures);
    let failure = InitializeFailure { node, attempts, ..InitializeFailure::default() };
    let mut example = Example::of(ClusterState {
        members: members.collect(),
        initialize_failure: Some(failure).filter(|_| failures > 0),
        ..ClusterState::default()
    });
    example.own.member.raft_addr = "n1".into();
    let ctx = example.at(9_000 + waited);
    let (mut gossip, mut out) = (Gossip::new(1), Outbox::default());
    for facts in all {
        let (id, addr) = (facts.raft_id, facts.name.clone());
        gossip.on_handshake(&ctx, &mut out, Greeting { id, addr, ..Greeting::default() });
        gossip.receive(&ctx, &mut out, facts.clone().into());
    }
    match (Creation { failed_at: Some(9_000), ..Creation::default() }).choose(&ctx, &gossip, 0) {
        Choice::Creator(id, _, decision) => Some((id, decision.reason.contains("adopts"))),
        Choice::Nobody(_) | Choice::Wait => None,
    }
}

#[test]
fn cluster_starts_from_restored_backup_unless_member_has_other_data() {
    let beside = |data| {
        chosen(&[Facts { restored: true, ..holds(1, present(false, 9)) }, holds(2, data)], 0, 0)
    };
    assert_eq!(beside(DataDirectory::Empty), Some((1, true)));
    assert_eq!(beside(present(true, 5)), Some((2, true)));
    assert_eq!(beside(present(false, 5)), None);
}

#[test]
fn cluster_starts_from_primary_data_or_from_scratch() {
    use DataDirectory::Empty;
    let choice_with = |data: DataDirectory| chosen(&[holds(1, Empty), holds(2, data)], 0, 0);
    assert_eq!(choice_with(Empty), Some((1, false)), "the arbiter's node is preferred");
    assert_eq!(choice_with(present(true, 5)), Some((2, true)));
    assert_eq!(choice_with(present(false, 5)), None, "the standby's primary exists elsewhere");
    let both = [holds(1, present(true, 5)), holds(2, present(true, 9))];
    assert_eq!(chosen(&both, 0, 0), Some((2, true)), "the member furthest ahead is chosen");
    let is_chosen_alone = |facts: Facts| chosen(&[facts], 0, 0).is_some();
    assert!(
        !is_chosen_alone(Facts { bootstrap_ttl_ms: None, ..holds(1, Empty) }),
        "there is no bootstrap section"
    );
    let restored = Facts { restored: true, ..holds(2, Empty) };
    assert_eq!(
        chosen(&[holds(1, Empty), restored], 0, 0),
        Some((2, false)),
        "the interrupted restore continues"
    );
}

/// On a busy host, the first inspection can take longer than a new arbiter waits. An empty cluster
/// must not be created next to the primary that should have been adopted. Promise P3.
#[test]
fn no_cluster_is_created_while_member_inspects_its_data() {
    let choice_with = |other: Facts| chosen(&[holds(1, DataDirectory::Empty), other], 0, 0);
    let inspecting = holds(2, DataDirectory::Unknown);
    assert_eq!(choice_with(inspecting.clone()), None);
    assert_eq!(
        choice_with(Facts { has_postgres: false, ..inspecting }),
        Some((1, false)),
        "a witness"
    );
}

#[test]
fn standby_data_can_start_only_standby_cluster() {
    let is_chosen_alone = |facts: Facts| chosen(&[facts], 0, 0).is_some();
    let standby = Facts { begins_as_standby: true, ..holds(1, present(false, 5)) };
    assert!(is_chosen_alone(standby.clone()));
    let runs = |facts: Facts| Facts { postmaster_alive: true, ..facts };
    let answers = |facts: Facts| Facts { sql: Some(SqlFacts::default()), ..runs(facts) };
    assert!(!is_chosen_alone(answers(standby)), "the running standby follows another server");
    let primary = holds(1, present(true, 5));
    assert!(
        is_chosen_alone(answers(primary.clone())) && !is_chosen_alone(runs(primary)),
        "the role of the running server is unknown"
    );
}

/// If the backoff were measured from the first failure, it would soon have no effect.
#[test]
fn backoff_starts_at_last_failure() {
    let mut creation = Creation::default();
    creation.failed(1_000);
    creation.failed(9_000);
    assert_eq!(creation.failed_at, Some(9_000));
}

/// If two of five nodes lack the restore command, they must not alternate and starve the rest (P7).
#[test]
fn every_node_is_tried_after_repeated_failures() {
    let all = [1, 2, 3, 4, 5].map(|id| holds(id, DataDirectory::Empty));
    let next = |failures| chosen(&all, failures, 60_000).map(|(id, _)| id);
    let tried: BTreeSet<_> = (1..20).filter_map(next).collect();
    assert_eq!(tried, BTreeSet::from([2, 3, 4, 5]), "n1 failed last");
    assert_eq!(next(0), Some(1), "the arbiter's node is preferred");
}

#[test]
fn each_failure_doubles_backoff_and_moves_to_another_node() {
    let both = [holds(1, DataDirectory::Empty), holds(2, DataDirectory::Empty)];
    for (failures, wait_ms) in [(1, 2_000), (3, 8_000), (9, 60_000)] {
        assert_eq!(chosen(&both, failures, wait_ms - 1), None, "{failures}");
        assert_eq!(chosen(&both, failures, wait_ms), Some((2, false)), "{failures}");
    }
    let [first, second] = both;
    let restored = Facts { restored: true, ..first };
    let next = chosen(&[restored, second], 1, 2_000);
    assert_eq!(next, Some((2, false)), "the restored backup may never start");
}

/// The other member's data lacks the latest commits.
#[test]
fn older_data_does_not_replace_data_with_unknown_configuration() {
    let blocked = |facts| Facts { adoption_obstacle: Some(Box::new("no file".into())), ..facts };
    let (older, newer) = (holds(1, present(true, 10)), holds(2, present(true, 20)));
    assert_eq!(chosen(&[older.clone(), blocked(newer.clone())], 0, 0), None);
    assert_eq!(chosen(&[blocked(older), newer], 0, 0), Some((2, true)));
}

#[test]
fn running_standby_is_adopted_only_if_it_follows_the_remote() {
    let stopped = Facts { begins_as_standby: true, ..holds(1, present(false, 20)) };
    let running = |follows_remote| Facts {
        begins_as_standby: true,
        follows_remote,
        postmaster_alive: true,
        sql: Some(SqlFacts::default()),
        ..holds(2, present(false, 10))
    };
    assert_eq!(chosen(&[stopped, running(true)], 0, 0), Some((2, true)));
    assert_eq!(chosen(&[holds(1, DataDirectory::Empty), running(false)], 0, 0), None);
}

/// Patroni has switched over since the stopped server was the primary. Promise P2.
#[test]
fn former_primary_is_not_adopted_while_another_node_may_have_newer_data() {
    let beside = |other: Facts| chosen(&[holds(1, present(true, 10)), other], 0, 0);
    assert_eq!(beside(holds(JOINING, present(true, 20))), None);
    assert_eq!(beside(holds(JOINING, DataDirectory::Unknown)), None);
    assert_eq!(beside(holds(2, DataDirectory::Unknown)), None);
    assert_eq!(beside(Facts { postmaster_alive: true, ..holds(2, present(true, 20)) }), None);
    assert_eq!(beside(holds(JOINING, present(true, 5))), Some((1, true)));
    assert_eq!(beside(holds(2, present(false, 20))), Some((1, true)), "its standby");
    let empty = holds(1, DataDirectory::Empty);
    assert_eq!(chosen(&[empty, holds(JOINING, present(true, 5))], 0, 0), None);
}
