//! Tests of changing voters by command and by the cluster-wide limit, and of moving the arbiter by
//! command.
use super::*;

impl Net {
    fn is_voter(&self, i: usize) -> bool {
        let group = self.cores[self.arbiter()].group().expect("the node is in the Raft group");
        group.voters().contains(&(100 + i as u64))
    }

    fn commit_via_arbiter(&mut self, command: Command) {
        let by = self.arbiter();
        self.queue.push_back((by, Input::Propose { ticket: 50, command }));
        self.run(5000);
        assert_eq!(self.receipts.last(), Some(&(50, "Ok(Done)".into())));
    }
}

/// The arbiter transfers its role before it loses its vote. The holder remains the leader without a
/// vote.
/// Spec: CON-11.
#[test]
fn demoted_member_stays_non_voter_until_promoted() {
    for is_arbiter in [true, false] {
        let mut net = Net::with_current_version(4);
        let holder = net.holder().expect("there is a lease holder");
        let i = if is_arbiter { net.arbiter() } else { holder };
        net.commit_via_arbiter(Command::SetVote { id: 100 + i as u64, vote: false });
        assert!(!net.is_voter(i) && (0..4).filter(|i| net.is_voter(*i)).count() == 3);
        net.run(10_000);
        assert!(!net.is_voter(i), "the member has caught up but is not promoted");
        assert_eq!(net.holder(), Some(holder));
        assert!(
            net.deadlines[holder].is_some_and(|at| at > net.now),
            "the holder remains the leader"
        );
        net.commit_via_arbiter(Command::SetVote { id: 100 + i as u64, vote: true });
        assert!(net.is_voter(i));
    }
}

/// A vote that is needed for the majority is kept regardless of the request.
/// Spec: CON-11.
#[test]
fn vote_needed_for_majority_is_not_removed() {
    let mut net = Net::with_current_version(3);
    let (holder, arbiter) = (net.holder(), net.arbiter());
    let third = (0..3)
        .find(|i| Some(*i) != holder && *i != arbiter)
        .expect("a node is neither holder nor arbiter");
    net.up[third] = false;
    net.run(1000);
    net.commit_via_arbiter(Command::SetVote { id: 100 + arbiter as u64, vote: false });
    assert!(net.is_voter(arbiter));
    net.up[third] = true;
    (0..3).for_each(|i| net.send_handshakes(i));
    net.run(5000);
    assert!(!net.is_voter(arbiter), "the vote is no longer needed");
}

/// Spec: CON-13.
#[test]
fn voter_count_follows_voters_max() {
    let mut net = Net::with_current_version(5);
    let holder = net.holder().expect("there is a lease holder");
    let voters = |net: &Net| (0..5).filter(|i| net.is_voter(*i)).count();
    assert_eq!(voters(&net), 5);
    net.commit_via_arbiter(Command::PatchConfig { patch: serde_json::json!({"voters_max": 3}) });
    assert_eq!((voters(&net), net.is_voter(holder)), (3, true));
    net.commit_via_arbiter(Command::PatchConfig { patch: serde_json::json!({"voters_max": null}) });
    assert_eq!(voters(&net), 5);
}

/// The operator does not control the member's host and cannot stop its daemon. An arbiter transfers
/// its role before it is removed.
/// Spec: CON-6, SEC-16.
#[test]
fn reachable_member_is_removed_with_even_if_alive() {
    for is_arbiter in [true, false] {
        let mut net = Net::with_current_version(4);
        let (holder, arbiter) = (net.holder().expect("there is a lease holder"), net.arbiter());
        let gone = if is_arbiter { arbiter } else { net.bystander(holder) };
        let id = 100 + gone as u64;
        net.commit_via_arbiter(Command::RemoveMember { id, even_if_alive: true });
        net.run(10_000);
        let cluster = net.cores[holder].cluster();
        assert_eq!((cluster.members.len(), cluster.removed.as_slice()), (3, &[id][..]));
        assert_eq!(net.holder(), Some(holder));
        assert!(
            net.deadlines[holder].is_some_and(|at| at > net.now),
            "the holder remains the leader"
        );
        let to = net.arbiter();
        net.queue.push_back((to, proposal(id, 100 + to as u64, "retry_timeout")));
        net.run(500);
        let config = net.cores[to].cluster().config.as_ref().expect("the cluster is initialized");
        assert_eq!(config["retry_timeout"], 1, "proposals from the removed member are ignored");
    }
}

/// Otherwise the request would wait forever and block every later removal.
/// Spec: CON-6.
#[test]
fn arbiter_needed_for_majority_is_kept_with_reason() {
    let mut net = Net::with_current_version(3);
    let (holder, arbiter) = (net.holder().expect("there is a lease holder"), net.arbiter());
    net.kill(net.bystander(holder));
    net.run(1000);
    net.commit_via_arbiter(Command::RemoveMember { id: 100 + arbiter as u64, even_if_alive: true });
    let cluster = net.cores[holder].cluster();
    let kept = cluster.kept.as_ref().expect("the reason is recorded");
    assert!(kept.reason.contains("which is not a majority"), "{}", kept.reason);
    assert!(cluster.removing.is_empty() && cluster.removing_alive.is_empty());
}

/// Spec: CON-12.
#[test]
fn arbiter_moves_on_request_and_stays() {
    let mut net = Net::with_current_version(5);
    let (holder, before) = (net.holder(), net.arbiter());
    let to = (0..5).find(|i| *i != before && Some(*i) != holder).expect("there are five nodes");
    net.queue.push_back((before, Input::MoveArbiter { to: 100 + to as u64 }));
    net.run(1000);
    assert_eq!(net.arbiter(), to);
    net.run(20_000);
    assert_eq!((net.arbiter(), net.holder()), (to, holder));
}

/// The election has used part of the remaining lease time.
#[test]
fn lease_is_renewed_immediately_with_new_arbiter() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let (before, next) = (net.arbiter(), net.bystander(holder));
    let last = net.run_until_renewal(holder);
    net.queue.push_back((before, Input::MoveArbiter { to: 100 + next as u64 }));
    net.run(100);
    assert_eq!(net.arbiter(), next);
    assert!(
        net.deadlines[holder] > last,
        "the renewal does not wait for the regular interval of a third of a second"
    );
}
