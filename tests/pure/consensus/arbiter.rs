//! Tests of the arbiter (the Raft leader) other than the election of a lease holder: what it
//! observes and what it must not change.
use surus_pure::cluster::NEVER;
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::state::Status;

use super::*;

impl Net {
    pub(super) fn arbiter(&self) -> usize {
        let leads = |i: &usize| self.cores[*i].group().is_some_and(|group| group.is_leader());
        (0..self.cores.len()).find(leads).expect("there is an arbiter")
    }

    /// Returns the first node that is neither the given holder nor the arbiter.
    pub(super) fn bystander(&self, holder: usize) -> usize {
        let arbiter = self.arbiter();
        (0..self.cores.len())
            .find(|i| *i != holder && *i != arbiter)
            .expect("there are three nodes")
    }

    /// Runs until the lease is renewed and returns the new deadline.
    pub(super) fn run_until_renewal(&mut self, holder: usize) -> Option<u64> {
        let before = self.deadlines[holder];
        while self.deadlines[holder] == before {
            self.run(10);
        }
        self.deadlines[holder]
    }
}

/// Without a lease holder, no renewals demonstrate that a majority is reachable.
#[test]
fn quorum_is_observed_without_lease_holder() {
    let mut net = Net::new(3);
    for i in 0..3 {
        let may_not_create = Facts { bootstrap_ttl_ms: None, serial: 2, ..facts(i) };
        net.queue.push_back((i, Input::Local(Box::new(may_not_create))));
    }
    net.run(8000);
    assert_eq!(net.holder(), None);
    let arbiter = net.arbiter();
    let observed = |net: &Net| net.cores[arbiter].view(net.now).raft.quorum_at;
    assert!(observed(&net) + 2000 > net.now);
    (0..3).filter(|i| *i != arbiter).for_each(|i| net.up[i] = false);
    net.run(5000);
    assert!(observed(&net) + 2000 < net.now, "no other node responds");
}

/// The leader's death must not also require a Raft election. The transfer must succeed even if an
/// attempt coincides with Raft resetting its record of recent responses.
#[test]
fn lease_holder_transfers_arbiter_role() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let arbiter = net.arbiter();
    assert_ne!(arbiter, holder);
    net.hand_over(holder, arbiter);
    net.run(9000);
    assert_eq!(net.holder(), Some(arbiter));
    assert_ne!(net.arbiter(), arbiter);
}

/// WAL positions and lease renewals are sent directly between nodes and are never persisted.
/// Spec: HA-4.
#[test]
fn idle_cluster_writes_nothing_and_requests_no_promise() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    for failsafe in [false, true] {
        let patch = serde_json::json!({ "failsafe_mode": failsafe });
        let command = Command::PatchConfig { patch };
        net.queue.push_back((holder, Input::Propose { ticket: 40, command }));
        net.run(4000);
        let applied = |net: &Net| net.cores[holder].cluster().applied;
        let (before, deadline) = (applied(&net), net.deadlines[holder]);
        net.run(20_000);
        assert_eq!(applied(&net), before, "failsafe mode: {failsafe}");
        assert!(net.deadlines[holder] > deadline, "the lease is renewed");
        assert_eq!(net.cores[holder].cluster().failsafe.is_some(), failsafe);
    }
    let began = |event: &ConsensusEvent| matches!(event, ConsensusEvent::FailsafeBegan);
    assert!(!net.events.iter().any(|(_, event)| began(event)), "the arbiter is reachable");
}

/// Otherwise the operator would get a missing-majority error and not know the request's fate.
#[test]
fn proposal_lost_with_arbiter_can_be_retried() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let arbiter = net.arbiter();
    assert_ne!(arbiter, holder);
    net.up[arbiter] = false;
    let receipt = |net: &mut Net, ticket| {
        let command = Command::PatchConfig { patch: serde_json::json!({ "loop_wait": 2 }) };
        net.queue.push_back((holder, Input::Propose { ticket, command }));
        net.run(3000);
        net.receipts.last().cloned().expect("a receipt")
    };
    let (ticket, lost) = receipt(&mut net, 40);
    assert!(ticket == 40 && lost.starts_with("Err("), "{ticket} {lost}");
    assert_eq!(receipt(&mut net, 41), (41, String::from("Ok(Done)")));
}

/// The sender has treated such a proposal as lost and repeated it. Older versions send no term.
#[test]
fn proposal_for_earlier_term_is_dropped() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let arbiter = net.arbiter();
    assert_ne!(arbiter, holder);
    let (from, to) = (100 + holder as u64, 100 + arbiter as u64);
    let term = net.cores[arbiter].group().expect("the node is in the Raft group").term();
    for (log_term, key) in [(0, "unnamed"), (term, "present"), (term - 1, "earlier")] {
        let mut asked = proposal(from, to, key);
        if let Input::Raft { message, .. } = &mut asked {
            message.log_term = log_term;
        }
        net.queue.push_back((arbiter, asked));
    }
    net.run(500);
    let config = net.cores[arbiter].cluster().config.as_ref().expect("the cluster is initialized");
    let has = ["unnamed", "present", "earlier"].map(|key| config[key] == 30);
    assert_eq!(has, [true, true, false]);
}

/// A new member receives the complete state in one message, and this configuration would not fit.
#[test]
fn oversized_configuration_is_rejected_immediately() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let patch = serde_json::json!({ "x": "x".repeat(2 << 20) });
    let command = Command::PatchConfig { patch };
    net.queue.push_back((holder, Input::Propose { ticket: 40, command }));
    net.run(100);
    let receipt = net.receipts.iter().find(|(ticket, _)| *ticket == 40).expect("a receipt");
    assert!(
        receipt.1.starts_with("Ok(Refused(\"the dynamic configuration would be"),
        "{}",
        receipt.1
    );
}

/// The dead voter still appears reachable. Without the other vote, the live voters lack a majority.
#[test]
fn vote_is_kept_right_after_another_voter_dies() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let arbiter = net.arbiter();
    let other = net.bystander(holder);
    net.up[other] = false;
    net.queue.push_back((holder, Input::GiveUpVote { ticket: 50 }));
    net.run(3000);
    assert_eq!(net.cores[arbiter].group().map(|group| group.voters().len()), Some(3));
}

/// The REST API, the metrics and `ctl` all report the Raft state from this view.
#[test]
fn view_reports_raft_group_and_quorum() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let arbiter = net.arbiter();
    let view = net.cores[holder].view(net.now);
    assert_eq!((view.own_id, view.raft.role.as_str()), (100 + holder as u64, "follower"));
    assert_eq!((view.raft.leader, view.raft.quorum), (100 + arbiter as u64, true));
    assert_eq!((view.raft.voters.len(), view.raft.peers.len()), (3, 2));
    assert!(view.raft.peers.iter().all(|peer| peer.connected && peer.last_heard.is_some()));
    assert!(
        view.raft.peers.iter().all(|peer| peer.matched.is_none()),
        "only the arbiter knows the match indexes"
    );
    let until = view.raft.quorum_at + net.cores[holder].ttl_ms();
    let has_quorum = |now| net.cores[holder].view(now).raft.quorum;
    assert!(has_quorum(until - 1) && !has_quorum(until));
    assert!(view.lease.held && view.lease.deadline == net.deadlines[holder]);
    assert_eq!(view.lease.not_before, None);
    let theirs = net.cores[arbiter].view(net.now);
    assert!(theirs.raft.peers.iter().all(|peer| peer.matched == Some(theirs.raft.last_index)));
    assert!(!theirs.lease.held && theirs.lease.not_before > view.lease.deadline);
    assert_eq!(net.cores[holder].disconnected().count(), 0);
    net.disconnect(holder);
    (0..3).filter(|i| *i != holder).for_each(|i| net.up[i] = false);
    net.run(3000);
    let isolated = net.cores[holder].view(net.now);
    assert!(!isolated.raft.quorum && !isolated.lease.held);
    assert_eq!(net.cores[holder].disconnected().count(), 2);
}

/// A different arbiter would not know how long the cluster has been without a leader.
#[test]
fn promoted_arbiter_stays_until_leader_change_is_recorded() {
    let mut net = Net::with_current_version(3);
    let (holder, arbiter) = (net.holder().expect("there is a lease holder"), net.arbiter());
    net.hand_over(holder, arbiter);
    net.run(2000);
    assert_eq!((net.holder(), net.arbiter()), (Some(arbiter), arbiter));
    let follows = net.replica(arbiter, 0);
    let sql = follows.sql.clone().map(|sql| SqlFacts { in_recovery: false, timeline: 2, ..sql });
    net.queue.push_back((arbiter, Input::Local(Box::new(Facts { sql, ..follows }))));
    net.run(2000);
    let cluster = net.cores[holder].cluster();
    let changes = cluster.leader_changes.iter().map(|change| change.leader.clone());
    assert_eq!(changes.collect::<Vec<_>>(), [format!("n{arbiter}")]);
    assert_eq!(cluster.decisions.last().map(|decision| decision.epoch), Some(cluster.epoch));
}

#[test]
fn lease_expires_first_for_holder_and_never_during_pause() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let arbiter = net.arbiter();
    let cluster = net.cores[holder].cluster();
    let epoch = cluster.epoch;
    assert_eq!(cluster.decisions.last().map(|decision| decision.epoch), Some(epoch));
    let known = |net: &Net, i: usize| {
        let core = &net.cores[i];
        let ends = [core.live_lease(net.now), core.lease_not_before()];
        ends.map(|end| end.map(|(epoch, _)| epoch))
    };
    assert_eq!(known(&net, holder), [Some(epoch), None]);
    assert_eq!(known(&net, arbiter), [None, Some(epoch)]);
    let left = |net: &Net| net.deadlines[holder].map_or(0, |at| at.saturating_sub(net.now));
    assert!(left(&net) > 800);
    net.cores[holder].reserve(500);
    net.run(1000);
    assert!((1..=800).contains(&left(&net)), "time is reserved for the watchdog");
    let command = Command::PatchConfig { patch: serde_json::json!({ "pause": true }) };
    net.queue.push_back((holder, Input::Propose { ticket: 40, command }));
    net.run(1000);
    assert_eq!(known(&net, arbiter), [None; 2]);
}

/// A stopped node must not count toward the majority. It regains its vote if it keeps running.
#[test]
fn stopping_node_gives_up_vote_until_it_resumes() {
    for is_arbiter in [false, true] {
        let mut net = Net::new(3);
        let holder = net.create_cluster();
        let i = if is_arbiter { net.arbiter() } else { holder };
        let votes = |net: &Net| {
            let group = net.cores[holder].group().expect("the node is in the Raft group");
            group.voters().contains(&(100 + i as u64))
        };
        let leaves = Facts { serial: net.now, leaving: true, ..facts(i) };
        net.queue.push_back((i, Input::Local(Box::new(leaves))));
        net.queue.push_back((i, Input::GiveUpVote { ticket: 50 }));
        net.run(5000);
        assert!(!votes(&net), "arbiter: {is_arbiter}");
        assert_eq!(net.receipts.iter().filter(|(ticket, _)| *ticket == 50).count(), 1);
        let stays = Facts { serial: net.now, ..facts(i) };
        net.queue.push_back((i, Input::Local(Box::new(stays))));
        net.run(5000);
        assert!(votes(&net), "arbiter: {is_arbiter}");
    }
}

/// The last voter keeps its vote. It must not wait for the other nodes until a timeout expires.
#[test]
fn nodes_stopping_together_do_not_wait_for_each_other() {
    let mut net = Net::new(3);
    net.create_cluster();
    net.receipts.clear();
    (0..3).for_each(|i| net.queue.push_back((i, Input::GiveUpVote { ticket: 50 + i as u64 })));
    net.run(5000);
    let mut answered: Vec<u64> = net.receipts.iter().map(|(ticket, _)| *ticket).collect();
    answered.sort_unstable();
    answered.dedup();
    assert_eq!(answered, [50, 51, 52]);
}

#[test]
fn member_cannot_send_messages_on_behalf_of_another() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let arbiter = net.arbiter();
    let other = net.bystander(holder);
    let (from, id) = (100 + holder as u64, 100 + other as u64);
    let forged = Facts { raft_id: id, name: "x".into(), ..facts(other) };
    let refused = PeerMessage::JoinRefused { reason: "x".into(), is_running: true };
    for message in [PeerMessage::Facts(forged.into()), PeerMessage::Leave { id }, refused] {
        net.queue.push_back((arbiter, Input::Peer { from, message }));
    }
    net.run(3000);
    assert!(net.halted.is_empty(), "the node is already in a cluster");
    assert_eq!(net.cores[arbiter].received_facts()[&id].facts.name, format!("n{other}"));
    assert_eq!(net.cores[arbiter].group().map(|group| group.voters().len()), Some(3));
}

/// On a node whose disk hangs, nothing can stop PostgreSQL before the lease expires.
#[test]
fn leader_with_hung_disk_yields_to_eligible_replica() {
    for (disk_hangs, others_follow) in [(true, true), (true, false), (false, true)] {
        let mut net = Net::new(3);
        let holder = net.create_cluster();
        let epoch = net.cores[holder].cluster().epoch;
        for i in (0..3).filter(|i| *i != holder && others_follow) {
            let follows = net.replica(i, 0);
            net.queue.push_back((i, Input::Local(Box::new(follows))));
        }
        let own = Facts { disk_hangs, ..net.replica(holder, 0) };
        net.queue.push_back((holder, Input::Local(Box::new(own))));
        net.run(5000);
        let yields = net.cores[holder].cluster().epoch > epoch;
        assert_eq!(yields, disk_hangs && others_follow, "{disk_hangs} {others_follow}");
    }
}

/// The guard ends a hang by stopping PostgreSQL, shortly before the lease expires at the arbiter.
#[test]
fn hung_leader_resumes_only_before_its_deadline() {
    for ends_by_itself in [true, false] {
        let mut net = Net::new(3);
        let holder = net.create_cluster();
        let epoch = net.cores[holder].cluster().epoch;
        for i in 0..3 {
            let observed = Facts { postmaster_hangs: i == holder, ..net.replica(i, 0) };
            net.queue.push_back((i, Input::Local(Box::new(observed))));
        }
        net.run(500);
        if !ends_by_itself {
            net.run(net.deadlines[holder].expect("the guard has a deadline") - net.now);
        }
        net.queue.push_back((holder, Input::Local(Box::new(net.replica(holder, 0)))));
        net.run(5000);
        assert_eq!(net.cores[holder].cluster().epoch == epoch, ends_by_itself);
    }
}

/// The leader yields only after its guard has a deadline again. Promise P1.
/// Spec: PA-40.
#[test]
fn replaced_leader_with_hung_disk_yields_during_pause() {
    for is_replaced in [false, true] {
        let mut net = Net::with_current_version(3);
        let holder = net.holder().expect("there is a lease holder");
        let epoch = net.cores[holder].cluster().epoch;
        let commit = |net: &mut Net, command| {
            net.queue.push_back((holder, Input::Propose { ticket: 10, command }));
            net.run(500);
            assert_eq!(net.receipts.last(), Some(&(10, "Ok(Done)".into())));
            net.receipts.clear();
        };
        commit(&mut net, Command::PatchConfig { patch: serde_json::json!({"pause": true}) });
        for i in 0..3 {
            let observed = Facts { disk_hangs: i == holder, ..net.replica(i, 0) };
            net.queue.push_back((i, Input::Local(Box::new(observed))));
        }
        net.run(500);
        if is_replaced {
            let candidate = format!("n{}", (holder + 1) % 3);
            commit(&mut net, Command::ReplaceLeader { epoch, candidate });
        }
        assert_eq!(net.deadlines[holder] == Some(NEVER), !is_replaced);
        net.run(5000);
        assert_eq!(net.cores[holder].cluster().epoch > epoch, is_replaced);
    }
}

/// The standby leader's PostgreSQL does not start, so its replicas receive no WAL from the other
/// site. A standby leader that is being rewound keeps the lease. Promise P7.
#[test]
fn standby_leader_without_postgres_yields() {
    for (phase, yields) in [(Phase::LeadingStandby, true), (Phase::Rejoining, false)] {
        let mut net = Net::new(3);
        let holder = net.create_cluster();
        let epoch = net.cores[holder].cluster().epoch;
        let patch = serde_json::json!({
            "standby_cluster": {"host": "elsewhere"},
            "primary_start_timeout": 3,
        });
        let demoted = Command::Demoted { epoch, shutdown: Status::default() };
        for command in [Command::PatchConfig { patch }, demoted] {
            net.queue.push_back((holder, Input::Propose { ticket: 10, command }));
        }
        for i in 0..3 {
            let serves = net.replica(i, 0);
            net.queue.push_back((i, Input::Local(Box::new(serves))));
        }
        net.run(1000);
        let down = Facts { phase, serial: net.now, ..facts(holder) };
        net.queue.push_back((holder, Input::Local(Box::new(down))));
        net.run(2500);
        assert_eq!(net.cores[holder].cluster().epoch, epoch, "PostgreSQL may still start");
        net.run(5500);
        assert_eq!(net.cores[holder].cluster().epoch > epoch, yields, "{phase:?}");
    }
}
