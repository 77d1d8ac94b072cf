//! Tests how a primary's facts report the LSN since which commits have waited for standbys.
use super::*;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::ClusterState;
use crate::consensus::context::{Example, Role, Settings};

/// PostgreSQL does not report this value, and eligibility to lead depends on it. Promise P2.
#[test]
fn primary_reports_wait_lsn_and_copy_ids() {
    let (own, cluster) = (Settings::example(1), ClusterState::default());
    let (dynamic, role) = (cluster.dynamic(), Role::default());
    let ctx = Context { now: 1, wall: "", own: &own, cluster: &cluster, dynamic: &dynamic, role };
    let (mut gossip, mut out) = (Gossip::new(1), Outbox::default());
    let mut waits = |copy, names: &str, flushed| {
        let standby = Facts { raft_id: 2, name: "b".into(), copy, ..Facts::default() };
        gossip.receive(&ctx, &mut out, standby.into());
        let sql = SqlFacts {
            synchronous_standby_names: names.into(),
            flush_lsn: Lsn(flushed),
            ..SqlFacts::default()
        };
        let own = gossip.describe(&ctx, Facts { sql: Some(sql), ..Facts::default() }, false);
        let reported = own.sql.clone().expect("SQL facts were provided");
        (reported.waits_since.0, reported.waits_for.into_values().collect::<Vec<CopyId>>())
    };
    assert_eq!(waits(5, "b", 100), (100, vec![5]));
    assert_eq!(waits(5, "b", 200), (100, vec![5]), "the wait continues");
    assert_eq!(waits(6, "b", 300), (300, vec![6]), "the standby was rebuilt");
    assert_eq!(waits(6, "c", 400), (400, vec![]), "another standby is named");
}

/// The server may have acknowledged commits without a standby in between. Promise P2.
#[test]
fn wait_lsn_resets_after_restart_or_promotion() {
    let (example, mut gossip) = (Example::of(ClusterState::default()), Gossip::new(1));
    let mut waits_since = |in_recovery, started: &str, flushed| {
        let sql = SqlFacts {
            in_recovery,
            postmaster_start_time: started.into(),
            synchronous_standby_names: "b".into(),
            flush_lsn: Lsn(flushed),
            ..SqlFacts::default()
        };
        let own = Facts { sql: Some(sql), ..Facts::default() };
        let reported = gossip.describe(&example.at(1), own, false);
        reported.sql.as_ref().map(|sql| sql.waits_since.0)
    };
    assert_eq!(waits_since(false, "07:00", 100), Some(100));
    assert_eq!(waits_since(false, "07:00", 200), Some(100));
    assert_eq!(waits_since(false, "08:00", 300), Some(300), "the server was restarted");
    waits_since(true, "09:00", 0);
    assert_eq!(waits_since(false, "09:00", 400), Some(400), "the server was a standby");
}
