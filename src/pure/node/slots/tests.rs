use serde_json::json;

use super::*;
use crate::cluster::facts::sql::Walsender;
use crate::cluster::state::{Lease, Pause, Purpose, Standby};
use crate::config::Tags;

fn slot(name: &str, at: u64) -> Slot {
    Slot { name: name.into(), physical: true, restart_lsn: Lsn(at), ..Slot::default() }
}

fn sql(in_recovery: bool, slots: &[Slot]) -> SqlFacts {
    let at = Lsn(90);
    let (receive_lsn, replay_lsn, redo_lsn) = (at, at, Lsn(40));
    let slots = slots.to_vec();
    SqlFacts { in_recovery, receive_lsn, replay_lsn, redo_lsn, slots, ..SqlFacts::default() }
}

/// Returns the slots of a node that has not received a report from n2.
fn without_n2(own: RaftId, slots: &[Slot]) -> Slots {
    let silent = [2].into();
    found(ClusterState::default(), own, false, true, slots, &silent).expect("the node has slots")
}

/// Spec: SL-5.
#[test]
fn slot_of_silent_member_is_left_to_expire() {
    let left = without_n2(1, &[slot("n2", 50)]);
    assert!(left.kept.contains(&"n2".to_owned()) && left.unclaimed == ["n2"]);
    let dropped = without_n2(1, &[]);
    assert!(!dropped.steps.iter().any(|(name, _)| name == "n2"), "{dropped:?}");
    // The leader's facts still list the slot of n2.
    let follows = without_n2(3, &[slot("n2", 50)]);
    assert!(follows.kept.contains(&"n2".to_owned()) && follows.unclaimed.is_empty());
}

/// The member lost its state directory, so the Raft log lists it twice until its old ID is removed.
#[test]
fn member_rejoining_with_new_id_keeps_slot() {
    let former = Member { name: "n2".into(), ..Member::default() };
    let cluster = ClusterState { members: [(9, former)].into(), ..ClusterState::default() };
    let found = found(cluster, 1, false, true, &[slot("n2", 50)], &[9].into());
    assert_eq!(found.expect("the node is the leader").unclaimed, [""; 0]);
}

/// Returns the slots of one of five members led by n1. n4 streams from n3, n5 reads an archive, and
/// every member is at LSN 90.
fn slots(own: RaftId, never_leads: bool, leader_reported: bool, slots: &[Slot]) -> Option<Slots> {
    slots_in(ClusterState::default(), own, never_leads, leader_reported, slots)
}

fn slots_in(
    cluster: ClusterState,
    own: RaftId,
    never_leads: bool,
    leader_reported: bool,
    slots: &[Slot],
) -> Option<Slots> {
    found(cluster, own, never_leads, leader_reported, slots, &BTreeSet::new())
}

fn found(
    mut cluster: ClusterState,
    own: RaftId,
    never_leads: bool,
    leader_reported: bool,
    slots: &[Slot],
    silent: &BTreeSet<RaftId>,
) -> Option<Slots> {
    cluster.lease = Some(Lease::new(1, 1, 30_000, Purpose::Lead));
    let mut facts = BTreeMap::new();
    for id in 1..=5 {
        let tags = match id {
            4 => Tags::from(&json!({"replicatefrom": "n3"})),
            5 => Tags::from(&json!({"nostream": true})),
            _ => Tags::default(),
        };
        let member = Member { name: format!("n{id}"), tags, ..Member::default() };
        cluster.members.insert(id, member);
        let theirs = [slot("n2", 70), slot("n3", 80), slot("n4", 39), slot("tool", 0)];
        let sql = Some(sql(id != 1, &theirs));
        facts.insert(id, Facts { sql, ..Facts::default() });
    }
    let heard = facts.iter().filter(|(id, _)| leader_reported || **id != 1);
    let heard = heard.map(|(id, facts)| (*id, facts)).collect();
    let permanent = json!({"slots": {"n1": 0, "tool": 0, "abroad": {"cluster_type": "standby"},
            "cdc": {"type": "logical", "database": "d", "plugin": "p"}}});
    let dynamic = Dynamic::from_value(Some(&permanent));
    let sql = sql(own > 1, slots);
    let (cluster, heard, holds_lease) = (&cluster, &heard, own == 1);
    let (dynamic, sql) = (&dynamic, &sql);
    Node { own, cluster, heard, silent, dynamic, sql, holds_lease, never_leads }.slots()
}

/// Spec: SL-9, SL-42.
#[test]
fn leader_keeps_slots_for_other_members_only() {
    let own = [slot("n2", 50), slot("n3", 90), slot("n5", 10), slot("abroad", 5), slot("n1", 5)];
    let found = slots(1, false, true, &own).expect("the node is the leader");
    assert_eq!(found.kept, ["n2", "n3", "n4", "tool"]);
    assert_eq!(found.idle, ["abroad", "n1", "n5"]);
    let due = [("n2", Step::Advance(Lsn(90))), ("n4", Step::Make), ("tool", Step::Make)];
    assert_eq!(found.steps, due.map(|(name, step)| (name.to_owned(), step)));
    let streams = Slot { active: true, ..slot("n5", 10) };
    assert_eq!(slots(1, false, true, &[streams]).expect("the node is the leader").idle, [""; 0]);
}

/// A standby leader is the WAL source of its members, even though it is in recovery.
#[test]
fn only_lease_holder_manages_slots_as_leader() {
    let step_count = |holds_lease, in_recovery, dynamic: serde_json::Value| {
        let (cluster, heard) = (ClusterState::default(), BTreeMap::new());
        let (dynamic, sql) = (&Dynamic::from_value(Some(&dynamic)), &sql(in_recovery, &[]));
        let (cluster, heard, silent) = (&cluster, &heard, &BTreeSet::new());
        let (own, never_leads) = (1, false);
        let node = Node { own, cluster, heard, silent, holds_lease, dynamic, sql, never_leads };
        node.slots().map(|slots| slots.steps.len())
    };
    let primary = || json!({"slots": {"tool": 0}});
    assert_eq!(step_count(true, false, primary()), Some(1));
    assert_eq!(step_count(false, false, primary()), None, "the server is about to be stopped");
    assert_eq!(step_count(true, true, primary()), Some(0), "the server is not promoted yet");
    let standby = json!({"slots": {"tool": 0}, "standby_cluster": {"host": "r"}});
    assert_eq!(step_count(true, true, standby), Some(1));
}

#[test]
fn silent_member_claims_no_slot() {
    let names = |names: &[&str]| names.iter().map(|name| name.to_string()).collect();
    let (kept, unclaimed, idle) = (names(&["n2", "n3"]), names(&["n2"]), names(&["n5"]));
    let slots = Slots { kept, unclaimed, idle, steps: Vec::new() };
    let all = ["n2", "n3", "n5", "tool", "left"].map(|name| slot(name, 1));
    let dynamic = Dynamic::from_value(Some(&json!({"slots": {"tool": 0}})));
    let mut known = Orphans::default();
    let found = slots.orphans(&mut known, &sql(false, &all), &dynamic, &|_| false, false, 0);
    assert_eq!(found, (names(&["n2", "left"]), Vec::new()));
}

/// Spec: PA-11.
#[test]
fn no_slot_is_dropped_during_pause() {
    let paused = ClusterState { pause: Some(Pause::default()), ..ClusterState::default() };
    let found = slots_in(paused.clone(), 1, false, true, &[slot("n5", 10)])
        .expect("the node is the leader");
    assert_eq!((found.idle.len(), found.steps.len()), (0, 4));
    let old = Slot { xmin: 700, ..slot("n3", 80) };
    let found = slots_in(paused, 2, false, true, &[old]).expect("a replica");
    assert!(found.steps.iter().all(|(_, step)| *step == Step::Make), "{found:?}");
}

/// Spec: SL-2, SL-41.
#[test]
fn replica_mirrors_leader_slots() {
    let own = [slot("n1", 40), slot("n3", 50), slot("n4", 40), slot("tool", 50)];
    let found = slots(2, false, true, &own).expect("a replica");
    assert_eq!(found.kept, ["n1", "n3", "n4", "tool"]);
    assert_eq!(found.steps, [("n3".to_owned(), Step::Advance(Lsn(80)))]);
    assert_eq!(
        slots(2, false, false, &own).expect("a replica").steps,
        [],
        "no leader has reported"
    );
}

/// On the leader, the slot of n3 is at 80 and the slot of n4 is at 39. This node's restartpoint is
/// at 40.
/// Spec: SL-6.
#[test]
fn slot_from_former_leadership_is_recreated_without_xmin() {
    let old = |name: &str, at: u64| Slot { xmin: 700, ..slot(name, at) };
    let remade = |own: &[Slot]| {
        let steps = slots(2, false, true, own).expect("a replica").steps;
        let remade = steps.into_iter().filter(|(_, step)| *step == Step::Remake);
        remade.map(|(name, _)| name).collect::<Vec<_>>()
    };
    assert_eq!(remade(&[old("n1", 40), old("n3", 80)]), ["n1", "n3"]);
    let streams = Slot { active: true, ..old("n3", 80) };
    assert_eq!(remade(&[slot("n1", 40), streams]), [""; 0]);
    assert_eq!(remade(&[old("n4", 30)]), [""; 0], "n4 is down, and only this slot retains its WAL");
}

/// WAL retained for any other member would never be released.
/// Spec: SL-2.
#[test]
fn nofailover_member_keeps_slots_only_for_own_standbys() {
    let own = [slot("n1", 40), slot("n4", 50), slot("tool", 40)];
    let found = slots(3, true, true, &own).expect("a replica");
    assert_eq!((found.kept, found.idle), (vec!["n4".into()], vec!["n1".into(), "tool".into()]));
    assert_eq!(found.steps, [("n4".to_owned(), Step::Advance(Lsn(90)))]);
}

/// PostgreSQL would refuse the drop at every loop. Before version 19, the name has no meaning.
#[test]
fn slot_that_postgresql_maintains_never_expires() {
    let expired = |server_version| {
        let sql = SqlFacts { server_version, ..sql(false, &[slot("pg_conflict_detection", 0)]) };
        let dynamic = Dynamic { member_slots_ttl_ms: 0, ..Dynamic::default() };
        Slots::default().orphans(&mut Orphans::default(), &sql, &dynamic, &|_| false, false, 1).1
    };
    assert_eq!([190_000, 180_000].map(|version| expired(version).len()), [0, 1]);
}

/// Promise P11.
#[test]
fn demoted_cluster_keeps_slot_of_other_site_until_it_has_taken_over() {
    let config =
        json!({"standby_cluster": {"host": "b"}, "slots": {"b": {"cluster_type": "primary"}}});
    let dynamic = &Dynamic::from_value(Some(&config));
    let is_dropped = |owes_demotion, token: &str, timeline| {
        let standby = Some(Standby { section: json!({}), order: None, owes_demotion });
        let cluster = &ClusterState { standby, handover: token.parse().ok(), ..Default::default() };
        let sql = &SqlFacts { timeline, ..sql(true, &[slot("b", 5)]) };
        let (heard, silent) = (&BTreeMap::new(), &BTreeSet::new());
        let (holds_lease, never_leads) = (true, false);
        let node = Node { own: 1, cluster, heard, silent, dynamic, sql, holds_lease, never_leads };
        node.slots().expect("the node is the leader").idle == ["b"]
    };
    assert!(!is_dropped(true, "", 2) && !is_dropped(false, "7:2:0/50", 2));
    assert!(is_dropped(false, "7:2:0/50", 3), "the WAL of the other site has arrived");
    assert!(is_dropped(false, "7:0:0/0", 2), "the leader has found the other primary");
    assert!(is_dropped(false, "", 2), "the cluster has never been a primary cluster");
}

/// The lease holder n2 has not been promoted yet, and its copies are ahead or missing.
#[test]
fn former_primary_keeps_physical_slots_until_it_has_a_successor() {
    let changes = |is_promoted: bool, never_leads: bool| {
        let lease = Some(Lease::new(2, 1, 30_000, Purpose::Lead));
        let cluster = &ClusterState { lease, ..ClusterState::default() };
        let theirs = Some(sql(!is_promoted, &[slot("barman", 70), slot("site", 50)]));
        let n2 = Facts { sql: theirs, ..Facts::default() };
        let (heard, silent) = (&[(2, &n2)].into(), &BTreeSet::new());
        let dynamic = &Dynamic::from_value(Some(&json!({"slots": {"barman": 0, "site": 0}})));
        let sql = &sql(true, &[slot("barman", 20), Slot { xmin: 700, ..slot("site", 50) }]);
        let (own, holds_lease) = (1, false);
        let node = Node { own, cluster, heard, silent, holds_lease, dynamic, sql, never_leads };
        let slots = node.slots().expect("the server is a standby");
        (slots.steps.len(), slots.idle.len(), keeps_unused_slots(node))
    };
    assert_eq!([changes(false, false), changes(false, true)], [(0, 0, true); 2]);
    assert_eq!([changes(true, false), changes(true, true)], [(2, 0, false), (0, 2, false)]);
}

/// Otherwise the leader would retain all WAL for a client that is up to date.
#[test]
fn permanent_slot_advances_with_its_client_on_a_replica() {
    let steps = |active: bool, flushed: u64, timeline: u32| {
        let copy = Slot { active, ..slot("site", 70) };
        let replication = vec![Walsender { flush_lsn: Lsn(flushed), ..Walsender::default() }];
        let theirs = Some(SqlFacts { replication, timeline, ..sql(true, &[copy]) });
        let n2 = Facts { sql: theirs, ..Facts::default() };
        let (heard, silent) = (&[(2, &n2)].into(), &BTreeSet::new());
        let dynamic = &Dynamic::from_value(Some(&json!({"slots": {"site": 0}})));
        let (cluster, sql) = (&ClusterState::default(), &sql(false, &[slot("site", 20)]));
        let (own, holds_lease, never_leads) = (1, true, false);
        let node = Node { own, cluster, heard, silent, holds_lease, dynamic, sql, never_leads };
        node.slots().expect("the node is the leader").steps
    };
    assert_eq!(steps(true, 70, 0), [("site".to_owned(), Step::Advance(Lsn(70)))]);
    assert_eq!(steps(false, 70, 0), [], "an idle copy may have been created later");
    assert_eq!(steps(true, 0, 0), [], "the client has confirmed nothing");
    assert_eq!(steps(true, 70, 1), [], "the replica is on another timeline");
}
