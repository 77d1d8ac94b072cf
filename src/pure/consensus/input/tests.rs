//! Tests what the consensus adds to a daemon's report, such as the saved WAL positions.
use raft::eraftpb::HardState;

use super::*;
use crate::cluster::facts::promotion_hold::HoldRecord;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::failover::bounds::saved::{HandoverPoint, SavedPosition};
use crate::cluster::state::{ClusterState, Lease, Purpose};
use crate::consensus::io::Options;
use crate::consensus::membership::founding::FoundingRecord;
use crate::consensus::message::Genesis;
use crate::consensus::raft::log::MemoryLog;
use crate::postgres::wal::lsn::Lsn;

const HANDOVER: HandoverPoint = HandoverPoint { binds_from: 3, timeline: 2, lsn: Lsn(40) };

/// Starts the lease holder of the Raft cluster `cluster_id` with a file of the cluster `c`. The log
/// was compacted after a handover.
fn restarted(cluster_id: &str) -> Consensus {
    let member = |id| (id, Member { name: format!("n{id}"), ..Member::default() });
    let genesis = Genesis { cluster_id: cluster_id.into(), voters: vec![member(1), member(2)] };
    let lease = Some(Lease::new(1, 4, 30_000, Purpose::Lead));
    let state = ClusterState { lease, epoch: 4, binds_from: 3, ..genesis.cluster() };
    let mut snapshot = genesis.snapshot();
    snapshot.data = serde_json::to_vec(&state).expect("the state is serializable").into();
    let cluster_id = Some(cluster_id.to_owned());
    let mut core = Consensus::new(Options {
        id: 1,
        member: member(1).1,
        partners: Vec::new(),
        voters_max: 5,
        ttl_ms: 30_000,
        seed: 7,
        founding_record: FoundingRecord { cluster_id, ..FoundingRecord::default() },
        log: Some(MemoryLog::restore(HardState::default(), snapshot, Vec::new())),
        now: 0,
    });
    let (system_identifier, primary, lsn) = ("7".into(), "n1".into(), Lsn(900));
    let position =
        SavedPosition { system_identifier, epoch: 4, primary, copy: 1, timeline: 3, lsn };
    let (position, handover) = (Some(position), Some(HANDOVER));
    core.restore_bounds(SavedBounds {
        cluster_id: "c".into(),
        position,
        handover,
        promotion_hold: None,
    });
    core
}

/// Returns whether the next report has a saved position, and its handover.
fn report(core: &mut Consensus, sql: Option<SqlFacts>) -> (bool, Option<HandoverPoint>) {
    core.local(Facts { name: "n1".into(), sql, ..Facts::default() });
    let sent = &core.received_facts()[&1].facts;
    (sent.derived.saved_position.is_some(), sent.derived.handover)
}

/// Promises P2 and P11.
#[test]
fn saved_position_is_reported_until_primary_writes() {
    let mut core = restarted("c");
    assert_eq!(report(&mut core, None), (true, Some(HANDOVER)));
    report(&mut core, Some(SqlFacts { timeline: 3, ..SqlFacts::default() }));
    assert_eq!(report(&mut core, None), (false, Some(HANDOVER)));
}

/// Promise P7.
#[test]
fn file_from_before_recovery_is_ignored() {
    assert_eq!(report(&mut restarted("c+1.1"), None), (false, None));
}

fn publish(core: &mut Consensus, observed: &Facts) -> Facts {
    core.local(observed.clone());
    Facts::clone(&core.received_facts()[&1].facts)
}

/// A fact that the consensus sets outside `Derived` would be missing from the daemon's decisions.
#[test]
fn completed_observations_equal_the_published_report() {
    let sql = Some(SqlFacts { flush_lsn: Lsn(950), ..SqlFacts::default() });
    for sql in [None, sql] {
        let observed = Facts { raft_id: 1, name: "n1".into(), sql, ..Facts::default() };
        let published = publish(&mut restarted("c"), &observed);
        assert_ne!(published, observed);
        assert_eq!(observed.completed_from(Some(&published)), published);
    }
}

#[test]
fn derived_facts_from_a_driver_are_ignored() {
    let derived = Derived {
        raft_log_hangs: true,
        unreserved_timeline: Some(9),
        promotion_hold: Some(HoldRecord { config_version: 9, is_held: true }),
        ..Derived::default()
    };
    let observed = Facts { name: "n1".into(), ..Facts::default() };
    let expected = publish(&mut restarted("c"), &observed);
    assert_eq!(publish(&mut restarted("c"), &Facts { derived, ..observed }), expected);
}
