use serde_json::json;

use super::SlotClient::{Absent, Connected, Disconnected, Member};
use super::*;
use crate::cluster::state::{Lease, Purpose};

/// Returns the report of a server whose WAL ends at 1000. Member 1 is the leader.
fn server(id: RaftId, name: &str, at: u64, active: bool) -> Facts {
    let (name, restart_lsn) = (name.to_owned(), Lsn(at));
    let slots = vec![Slot { name, physical: true, active, restart_lsn, ..Slot::default() }];
    let (in_recovery, flush_lsn, redo_lsn) = (id != 1, Lsn(1000), Lsn(900));
    let sql = Some(SqlFacts { in_recovery, slots, flush_lsn, redo_lsn, ..SqlFacts::default() });
    Facts { raft_id: id, name: format!("n{id}"), sql, ..Facts::default() }
}

fn observe(watch: &mut SlotWatch, own: RaftId, reports: &[&Facts], now: Millis) {
    let lease = Some(Lease::new(1, 1, 30_000, Purpose::Lead));
    let cluster = &ClusterState { lease, ..ClusterState::default() };
    let config = json!({"slots": {"site": {"type": "physical"}}, "member_slots_ttl": 60,
        "maximum_lag_on_failover": 100});
    let dynamic = &Dynamic::from_value(Some(&config));
    watch.observe(&Observation { own, cluster, dynamic, reports, segment_bytes: 100, now });
}

fn gap(watch: &SlotWatch, mut own: Facts) -> Option<(u64, SlotClient)> {
    watch.describe(&mut own);
    own.slot_gaps.first().map(|gap| (gap.bytes, gap.client))
}

/// Promise P11.
#[test]
fn gap_ends_at_first_retained_segment() {
    for (name, active, copy, found) in [
        ("site", true, 299, None),
        ("site", true, 350, Some((100, Connected))),
        ("site", true, 0, Some((700, Connected))),
        ("site", false, 350, Some((100, Absent))),
        ("n3", true, 350, Some((100, Member))),
        ("n3", false, 350, None),
        ("n2", true, 0, None),
        ("unlisted", true, 0, None),
    ] {
        let (watch, own) = (&mut SlotWatch::default(), server(2, name, copy, false));
        observe(watch, 2, &[&server(1, name, 200, active), &own, &server(3, "", 0, false)], 0);
        assert_eq!(gap(watch, own.clone()), found, "{name} {copy}");
        observe(watch, 2, &[], 0);
        assert_eq!(gap(watch, own), found, "the leader has stopped");
    }
}

#[test]
fn disconnected_client_is_protected_for_member_slots_ttl() {
    let (watch, own) = (&mut SlotWatch::default(), server(2, "site", 300, false));
    for (active, now, client) in [
        (true, 0, Connected),
        (false, 1, Disconnected),
        (false, 60_000, Disconnected),
        (false, 60_001, Absent),
    ] {
        let (leader, mut report) = (server(1, "site", 200, active), own.clone());
        observe(watch, 2, &[&leader], now);
        assert_eq!(gap(watch, own.clone()), Some((100, client)));
        watch.describe(&mut report);
        let started = &mut SlotWatch::default();
        observe(started, 3, &[&leader, &report], 0);
        assert_eq!(gap(started, own.clone()), Some((100, client)), "a daemon that starts later");
    }
}

#[test]
fn leader_and_last_server_warn_of_client_that_is_behind() {
    let warns = |own, at, served: &str, is_last| {
        let watch = &mut SlotWatch::default();
        observe(watch, own, &[&server(1, "site", at, true)], 0);
        !watch.stop_warnings(Lsn(1000), &BTreeSet::from([served.into()]), is_last).is_empty()
    };
    assert!(warns(1, 999, "", false) && !warns(1, 1000, "", true) && !warns(1, 200, "site", true));
    assert!(warns(2, 200, "", true) && !warns(2, 200, "", false) && !warns(2, 999, "", true));
}
