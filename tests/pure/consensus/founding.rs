//! Tests of forming the initial cluster and of joining an existing one.
use std::convert::Infallible;

use surus_pure::consensus::membership::founding::HeardOf;

use super::*;

/// Without this message, the voters would learn of the new cluster only at their next handshake
/// with the founder, and would wait for an election.
#[test]
fn founder_notifies_initial_voters_and_campaigns_immediately() {
    let mut net = Net::new(3);
    let vote = |i: usize| {
        let (id, raft_addr) = (100 + i as u64, format!("127.0.0.1:{}", 9000 + i));
        let member = Member { name: format!("n{i}"), raft_addr, ..Member::default() };
        Input::Peer { from: id, message: PeerMessage::founding_vote(100, id, member) }
    };
    let [one, other] = [1, 2].map(|i| Input::Greeted(net.greeting(i)));
    let mut outputs = Vec::new();
    for input in [one, other, vote(1), vote(2)] {
        let Ok(more) = net.cores[0].handle(10, input).persist(|_| Ok::<(), Infallible>(()));
        outputs.extend(more);
    }
    let notified = outputs.iter().filter_map(|output| match output {
        Output::SendPeer { addr, message: PeerMessage::Genesis(_) } => Some(Net::index(addr)),
        _ => None,
    });
    assert_eq!(notified.collect::<Vec<_>>(), [1, 2]);
    assert!(
        outputs.iter().any(|output| matches!(output, Output::SendRaft { .. })),
        "the founder starts an election"
    );
}

#[test]
fn cluster_forms_after_founder_dies() {
    let mut net = Net::new(3);
    net.kill(0);
    net.run(8000);
    let ids = [1, 2].map(|i| net.cores[i].founding_record().cluster_id.clone());
    assert!(ids[0].is_some() && ids[0] == ids[1], "{ids:?}");
}

/// The message is addressed to the ID of a former node at this address. If it were treated as an
/// invitation, the current node could never join.
#[test]
fn message_for_former_node_id_does_not_admit_node() {
    let mut net = Net::new(3).without(2);
    net.run(8000);
    let heartbeat = |to| {
        let mut message = raft::eraftpb::Message::default();
        message.set_msg_type(raft::eraftpb::MessageType::MsgHeartbeat);
        (message.from, message.to, message.term) = (100, to, 2);
        Input::Raft { from: 100, message: Box::new(message) }
    };
    let greeting = net.greeting(0);
    let mut is_in_after = |input| {
        drop(net.cores[2].handle(8000, input).persist(|_| Ok::<(), Infallible>(())));
        net.cores[2].founding_record().cluster_id.is_some()
    };
    assert!(!is_in_after(Input::Greeted(greeting)) && !is_in_after(heartbeat(999)));
    assert!(is_in_after(heartbeat(102)));
}

/// The two names are equivalent, so these nodes must not form a cluster together.
#[test]
fn nodes_with_same_name_do_not_form_cluster() {
    let mut net = Net::named(&["x-y", "n1", "x.y"]);
    net.run(8000);
    assert!(net.cores.iter().all(|core| core.founding_record().cluster_id.is_none()));
    let waits = net.cores[0].view(net.now).joining.unwrap_or_default();
    assert!(waits.contains("x-y at") && waits.contains("x.y at"), "{waits}");
}

/// Returns a node as it starts after its state directory was moved aside.
fn without_state(i: usize, founding_record: FoundingRecord, now: u64) -> Consensus {
    let addr = |i: usize| format!("127.0.0.1:{}", 9000 + i);
    let member = Member { name: format!("n{i}"), raft_addr: addr(i), ..Member::default() };
    let partners = (0..3).filter(|j| *j != i).map(addr).collect();
    let (id, seed) = (100 + i as u64, 77 + i as u64);
    Consensus::new(Options {
        id,
        member,
        partners,
        voters_max: 5,
        ttl_ms: 2000,
        seed,
        founding_record,
        log: None,
        now,
    })
}

/// The state of two of three nodes was moved aside while the third was down. Their data directory
/// or an earlier handshake shows that a cluster existed, so they must not form a second one.
#[test]
fn two_nodes_with_lost_state_do_not_form_second_cluster() {
    let heard_of =
        HeardOf { cluster_id: "c".into(), name: "n2".into(), addr: "127.0.0.1:9002".into() };
    for (copy, heard_of) in [(7, None), (0, Some(heard_of)), (0, None)] {
        let fresh = copy == 0 && heard_of.is_none();
        let mut net = Net::new(3);
        net.up[2] = false;
        net.queue.clear();
        for i in 0..2 {
            let heard_of = heard_of.clone().filter(|_| i == 1);
            net.cores[i] =
                without_state(i, FoundingRecord { heard_of, ..FoundingRecord::default() }, 0);
            let facts = Facts { copy: if i == 1 { copy } else { 0 }, ..facts(i) };
            net.queue.push_back((i, Input::Local(Box::new(facts))));
            net.send_handshakes(i);
        }
        net.run(20_000);
        let founded = net.cores[0].founding_record().cluster_id.is_some();
        assert_eq!(founded, fresh, "copy {copy}");
        let waits = net.cores[0].view(net.now).joining.unwrap_or_default();
        assert!(fresh || waits.contains("disaster-recovery.md"), "{waits}");
        let blocked =
            |event: &ConsensusEvent| matches!(event, ConsensusEvent::FoundingBlocked { .. });
        assert!(fresh || net.events.iter().any(|(_, event)| blocked(event)));
        if fresh {
            continue;
        }
        // All three nodes are up and none belongs to a cluster, so no second cluster can result.
        net.up[2] = true;
        net.queue.push_back((2, Input::Local(Box::new(facts(2)))));
        (0..3).for_each(|i| net.send_handshakes(i));
        net.run(6000);
        assert!(net.cores[0].founding_record().cluster_id.is_some(), "copy {copy}");
    }
}

/// Cluster formation does not wait for an unreachable partner (see above). A partner that rejects
/// the connection, however, may belong to the cluster that the other two have forgotten. Rejecting
/// only the voter is enough to block formation.
#[test]
fn partner_rejection_blocks_cluster_formation() {
    for refused in [0, 1] {
        let mut net = Net::new(3).without(2);
        let (addr, reason) = (String::from("127.0.0.1:9002"), "the passwords differ");
        let input = Input::Refused { addr: addr.clone(), reason: reason.into() };
        net.queue.push_back((refused, input));
        net.run(20_000);
        assert!(net.cores.iter().all(|core| core.founding_record().cluster_id.is_none()));
        let waits = net.cores[refused].view(net.now).joining.unwrap_or_default();
        assert!(waits.starts_with(&addr) && waits.contains(reason), "{waits}");
        // The partner now accepts the connections and belongs to no cluster.
        net.up[2] = true;
        net.queue.push_back((2, Input::Local(Box::new(facts(2)))));
        (0..3).for_each(|i| net.send_handshakes(i));
        net.run(6000);
        assert!(net.cores[0].founding_record().cluster_id.is_some());
    }
}

/// Once seen, a member of an existing cluster is remembered, also on disk, and reported to peers.
#[test]
fn existing_cluster_member_is_remembered_after_disconnect() {
    let mut net = Net::new(3).without(2);
    let mut greeting = net.greeting(2);
    greeting.standing.cluster_id = Some("c".into());
    net.queue.push_back((1, Input::Greeted(greeting)));
    net.queue.push_back((1, Input::Gone { id: 102 }));
    net.run(20_000);
    assert_eq!(
        net.cores[1].founding_record().heard_of.as_ref().map(|h| h.name.as_str()),
        Some("n2")
    );
    assert!(net.cores.iter().all(|core| core.founding_record().cluster_id.is_none()));
    let waits = net.cores[0].view(net.now).joining.unwrap_or_default();
    assert!(waits.contains("n2 at 127.0.0.1:9002, a member of the existing cluster c"), "{waits}");
}
