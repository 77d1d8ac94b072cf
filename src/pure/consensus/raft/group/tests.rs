use super::*;
use crate::cluster::state::Member;
use crate::consensus::message::Genesis;

/// Returns a single-voter group that has become leader and has no pending writes.
fn leader() -> Group {
    let genesis = Genesis { cluster_id: "c".into(), voters: vec![(1, Member::default())] };
    let log = MemoryLog::restore(Default::default(), genesis.snapshot(), Vec::new());
    let mut group = Group::new(1, log, 1, 7);
    group.campaign();
    while let Some(write) = group.round(0).writes.last() {
        group.persisted(write.number);
    }
    group
}

/// Each entry is written while the next one is proposed, so a write is always pending.
#[test]
fn large_entries_are_compacted_while_writes_are_pending() {
    let mut group = leader();
    let (mut pending_write, mut applied, mut snapshots) = (0, group.commit(), 0);
    for _ in 0..60 {
        assert!(group.propose(vec![b' '; 1 << 16]));
        let round = group.round(0);
        applied = round.committed.last().map_or(applied, |entry| entry.index);
        let number = round.writes.last().expect("the entry").number;
        group.persisted(std::mem::replace(&mut pending_write, number));
        snapshots += usize::from(group.compact(applied, Vec::new).is_some());
        let kept = group.log().last().0 - group.log().first();
        assert!(group.stuck_since().is_some() && kept < 36, "{kept} entries of 64 KiB");
    }
    assert!((2..5).contains(&snapshots), "{snapshots}");
}

/// Unapplied entries accumulate when the leader's disk is slow or no other voter responds.
#[test]
fn leader_rejects_proposals_above_unapplied_limit() {
    let mut group = leader();
    let offer = |group: &mut Group| {
        (0..9).take_while(|_| group.propose(vec![b' '; UNAPPLIED_BYTES_MAX / 4])).count()
    };
    assert_eq!(offer(&mut group), 4);
    assert!(!group.propose_membership(ConfChangeType::AddLearnerNode, 2, Vec::new()));
    assert!(!group.has_pending_conf(), "the membership change can be retried");
    while let Some(write) = group.round(0).writes.last() {
        group.persisted(write.number);
    }
    assert_eq!(offer(&mut group), 4);
}

/// Nodes that campaigned at the same time must not keep splitting the vote.
#[test]
fn election_timeout_varies_by_node_term_and_role() {
    let timeouts = |seed, role, ticks| -> Vec<usize> {
        (0..20).map(|term| election_ticks(seed, term, role, ticks)).collect()
    };
    let ours = timeouts(u64::MAX, 0, 0);
    assert!(ours.iter().all(|ticks| (ELECTION_TICKS..2 * ELECTION_TICKS).contains(ticks)));
    assert!(ours.iter().any(|ticks| *ticks != ours[0]), "terms differ");
    assert_ne!(timeouts(u64::MAX >> 1, 0, 0), ours, "nodes differ");
    assert_ne!(timeouts(u64::MAX, 1, 0), ours, "roles differ");
    assert_ne!(timeouts(u64::MAX, 0, 32), ours, "a new timeout is generated later");
    assert_eq!(timeouts(u64::MAX, 0, 31), ours, "a timeout stays valid for several ticks");
}
