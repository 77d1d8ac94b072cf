//! Promise P8: the lease survives a stall, and is renewed as soon as the stall ends.
use surus_pure::suspension::order::order;
use surus_pure::suspension::{GuardOrder, StopReason};

use super::*;

/// The time in ms within which a renewal must follow the end of a stall. The rest of the two
/// seconds that the manual allows is for the connections.
const RECOVERY_MS: u64 = 700;

#[derive(Clone, Copy, Debug)]
enum Stall {
    Freeze,
    Outage,
}

impl Net {
    /// Creates a cluster with this ttl in seconds. Returns it with the lease holder.
    fn with_ttl(nodes: usize, ttl: u64) -> (Net, usize) {
        let mut net = Net::new(nodes);
        let holder = net.create_cluster();
        let command = Command::PatchConfig { patch: serde_json::json!({ "ttl": ttl }) };
        net.queue.push_back((holder, Input::Propose { ticket: 0, command }));
        net.run(2_000);
        (net, holder)
    }

    /// Freezes these nodes, or cuts all their links, for `ms`.
    fn stall(&mut self, kind: Stall, nodes: &[usize], ms: u64) {
        let count = self.cores.len();
        for &i in nodes {
            match kind {
                Stall::Freeze => self.up[i] = false,
                Stall::Outage => {
                    let others = (0..count).filter(|j| *j != i);
                    self.partitions.extend(others.flat_map(|j| [(i, j), (j, i)]));
                }
            }
        }
        self.run(ms);
        (self.up, self.partitions) = (vec![true; count], Vec::new());
    }

    /// Asserts that the guard soon gets a later deadline, and that the first lease is still held.
    #[track_caller]
    fn assert_recovers(&mut self, holder: usize, case: &str) {
        let before = self.deadlines[holder];
        self.run(RECOVERY_MS);
        assert!(self.deadlines[holder] > before.max(Some(self.now)), "no renewal: {case}");
        self.run(5_130);
        let leases = self.cores.iter().map(|core| core.cluster().lease.as_ref());
        let epochs: Vec<_> = leases.map(|lease| lease.map(|it| it.epoch)).collect();
        assert!(epochs.iter().all(|epoch| *epoch == Some(1)), "{epochs:?}: {case}");
    }
}

#[test]
fn lease_survives_stall_of_all_members() {
    for (nodes, ttl) in [(3, 2), (3, 10), (3, 30), (5, 10)] {
        let (mut net, holder) = Net::with_ttl(nodes, ttl);
        let all: Vec<usize> = (0..nodes).collect();
        for ms in [ttl * 450, ttl * 990, 60_000] {
            for kind in [Stall::Freeze, Stall::Outage] {
                net.stall(kind, &all, ms);
                net.assert_recovers(holder, &format!("{nodes} nodes, ttl {ttl}, {kind:?} {ms}"));
            }
        }
    }
}

#[test]
fn lease_survives_stall_of_holder_for_ttl_minus_two_seconds() {
    for ttl in [5, 10, 30] {
        let (mut net, holder) = Net::with_ttl(3, ttl);
        for is_arbiter in [false, false, false, true] {
            for kind in [Stall::Freeze, Stall::Outage] {
                if is_arbiter {
                    let to = 100 + holder as u64;
                    net.queue.push_back((net.arbiter(), Input::MoveArbiter { to }));
                    net.run(100);
                }
                assert_eq!(net.arbiter() == holder, is_arbiter);
                net.stall(kind, &[holder], (ttl - 2) * 1000);
                net.assert_recovers(holder, &format!("ttl {ttl}, {kind:?}, arbiter: {is_arbiter}"));
            }
        }
    }
}

/// The arbiter loses its majority too late to step down before the lease would expire.
#[test]
fn lease_is_not_ended_by_arbiter_without_majority() {
    let (mut net, holder) = Net::with_ttl(3, 10);
    net.stall(Stall::Outage, &[holder], 7_500);
    net.stall(Stall::Outage, &[0, 1, 2], 20_000);
    net.assert_recovers(holder, "the outage spread");
}

/// The guard suspends PostgreSQL at the deadline, so the server no longer responds.
#[test]
fn hang_after_deadline_does_not_stop_renewals() {
    let (mut net, holder) = Net::with_ttl(3, 10);
    for i in 0..3 {
        net.queue.push_back((i, Input::Local(Box::new(net.replica(i, 0)))));
    }
    net.stall(Stall::Outage, &[0, 1, 2], 20_000);
    let hangs = Facts { postmaster_hangs: true, ..net.replica(holder, 0) };
    net.queue.push_back((holder, Input::Local(Box::new(hangs))));
    for i in 0..3 {
        net.send_handshakes(i);
    }
    net.assert_recovers(holder, "the postmaster was suspended");
}

/// A hanging Raft disk likewise keeps the holder from applying the end of its lease.
#[test]
fn report_of_later_lease_ends_suspension() {
    let (mut net, holder) = Net::with_ttl(3, 10);
    let other = (holder + 1) % 3;
    let mut order_after_report = |epoch: u64| {
        let from = 100 + other as u64;
        let sent = serde_json::json!({"last_leader": {"epoch": epoch, "on": epoch, "at": 0}});
        let derived = serde_json::from_value(sent).expect("the facts are valid");
        let report = Facts { raft_id: from, derived, ..net.replica(other, 0) };
        let message = PeerMessage::Facts(report.into());
        net.queue.push_back((holder, Input::Peer { from, message }));
        net.run(10);
        assert_eq!(net.cores[holder].cluster().epoch, 1);
        order(&net.cores[holder], 1)
    };
    let stop = Some(GuardOrder::Stop(StopReason::LeaseEnded));
    assert_ne!(order_after_report(1), stop);
    assert_eq!(order_after_report(2), stop);
}

#[test]
fn only_entries_from_an_absence_count_as_missed() {
    let (mut net, holder) = Net::with_ttl(3, 30);
    let absent = (0..3).find(|i| *i != holder && net.cores[*i].view(net.now).raft.role != "leader");
    let absent = absent.expect("a follower");
    for (ms, expected) in [(4_000, vec![absent]), (0, vec![])] {
        let index = net.cores[holder].cluster().applied + 1;
        let command = Command::PatchConfig { patch: serde_json::json!({ "comment": ms }) };
        net.queue.push_back((holder, Input::Propose { ticket: 0, command }));
        net.stall(Stall::Outage, &[absent], ms);
        net.run(2_000);
        assert!(net.cores.iter().all(|core| core.cluster().applied >= index));
        let missed = (0..3).filter(|i| net.cores[*i].has_missed(index));
        assert_eq!(Vec::from_iter(missed), expected);
    }
}
