//! Tests how members publish their addresses and keys, and which of these are trusted.
use surus_pure::cluster::membership::node_key::NodeKey;

use super::*;

/// The members of Surus 0.1.0 had no keys.
/// Spec: CON-22.
#[test]
fn upgraded_member_publishes_its_key_without_waiting() {
    let mut net = Net::new(3);
    net.run(8000);
    for i in 0..3 {
        net.cores[i].set_key(NodeKey([i as u8; 32]));
        net.run(3000);
        let members = net.cores[0].cluster().members.values();
        assert_eq!(members.filter(|member| member.key.is_some()).count(), i + 1);
    }
}

/// The joining node knows only one member, which is not the arbiter, and the first address book
/// from that member was lost.
#[test]
fn repeated_join_request_resends_address_book() {
    let mut net = Net::new(3);
    net.run(8000);
    let arbiter =
        net.cores[0].group().expect("the node is in the Raft group").leader() as usize - 100;
    let (contacted, asks) = ((arbiter + 1) % 3, (arbiter + 2) % 3);
    let id = 100 + asks as u64;
    let message = PeerMessage::join(id, net.cores[contacted].cluster().members[&id].clone());
    let step = net.cores[contacted].handle(net.now, Input::Peer { from: id, message });
    let Ok(outputs) = step.persist(|_| Ok::<(), std::convert::Infallible>(()));
    let is_book = |output: &Output| match output {
        Output::SendPeer { addr, message: PeerMessage::Book(book) } => {
            Net::index(addr) == asks && book.contains_key(&(100 + arbiter as u64))
        }
        _ => false,
    };
    assert!(outputs.iter().any(is_book), "{outputs:?}");
    let is_forwarded = |output: &Output| match output {
        Output::SendPeer { addr, message: PeerMessage::Join { .. } } => Net::index(addr) == arbiter,
        _ => false,
    };
    assert!(
        outputs.iter().any(is_forwarded),
        "the request is forwarded to the arbiter: {outputs:?}"
    );
}

/// The member has a new address that no member dials, and it cannot reach the arbiter, so any
/// member forwards its join request. A connected member is not moved by a request that another node
/// sends in its name.
/// Spec: CON-2, CON-10.
#[test]
fn member_with_changed_address_is_dialed_at_new_address() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let moved = (0..3).find(|i| *i != holder).expect("three");
    let id = 100 + moved as u64;
    let member = Member {
        raft_addr: format!("10.0.0.9:{}", 9000 + moved),
        ..net.cores[moved].cluster().members[&id].clone()
    };
    let asks = |net: &mut Net, by: usize| {
        let message = PeerMessage::join(id, member.clone());
        net.queue.push_back((by, Input::Peer { from: id, message }));
        net.run(500);
    };
    let dials = |net: &Net, i: usize| net.cores[i].targets().contains(&member.raft_addr);
    (0..3).filter(|i| *i != moved).for_each(|i| asks(&mut net, i));
    assert!(!dials(&net, holder), "the member is still connected at its old address");
    net.kill(moved);
    net.run(3000);
    let other = (0..3).find(|i| *i != holder && *i != moved).expect("three");
    for by in [holder, other] {
        asks(&mut net, by);
    }
    assert!(dials(&net, holder) && dials(&net, other));
    assert_eq!(net.voters(holder), 3, "the member keeps its vote");
}

/// The other members need the moved member's vote for a majority and cannot learn its new address
/// in any other way. The member's own claim is not trusted in this situation.
/// Spec: CON-10.
#[test]
fn moved_member_without_quorum_is_dialed_only_on_command() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let gone: Vec<usize> = (0..3).filter(|i| *i != holder).collect();
    gone.iter().for_each(|i| net.kill(*i));
    net.run(10_000);
    let (id, addr) = (100 + gone[0] as u64, format!("10.0.0.9:{}", 9000 + gone[0]));
    let known = net.cores[holder].cluster().members[&id].clone();
    let message = PeerMessage::join(id, Member { raft_addr: addr.clone(), ..known });
    for (input, is_dialled) in [
        (Input::Peer { from: id, message }, false),
        (Input::MemberMoved { id, addr: addr.clone() }, true),
    ] {
        net.queue.push_back((holder, input));
        net.run(100);
        assert_eq!(net.cores[holder].targets().contains(&addr), is_dialled);
    }
}

/// A node that lost its state has the same name and address but a new ID. The member with the old
/// ID is removed.
#[test]
fn node_with_lost_state_replaces_its_old_member() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let arbiter = net.arbiter();
    let lost = net.bystander(holder);
    let former = 100 + lost as u64;
    net.kill(lost);
    net.run(3000);
    let member = net.cores[holder].cluster().members[&former].clone();
    let greeting = Greeting { id: 900, ..net.greeting(lost) };
    for i in [holder, arbiter] {
        let message = PeerMessage::join(900, member.clone());
        net.queue.push_back((i, Input::Greeted(greeting.clone())));
        net.queue.push_back((i, Input::Peer { from: 900, message }));
    }
    net.run(3000);
    let members = &net.cores[holder].cluster().members;
    assert!(members.contains_key(&900) && !members.contains_key(&former), "{members:?}");
}

/// A cluster restored from a snapshot may run on hosts that were never members of the old cluster.
#[test]
fn node_without_quorum_trusts_non_member_partner() {
    let mut net = Net::new(4).without(3);
    net.run(4000);
    let holder = net.create_cluster();
    (0..3).filter(|i| *i != holder).for_each(|i| net.kill(i));
    net.run(10_000);
    net.leave_behind(holder, 9003, None);
    assert_eq!(net.halted, [(holder, "left behind".to_owned())]);
}

#[test]
fn address_book_includes_member_keys() {
    let mut net = Net::new(3);
    net.create_cluster();
    let key = NodeKey([9; 32]);
    let book = [(900, BookEntry::Known { addr: "127.0.0.1:9009".into(), key })].into();
    net.queue.push_back((0, Input::Peer { from: 101, message: PeerMessage::Book(book) }));
    net.run(20);
    assert!(net.cores[0].known_keys().is_member_key(key));
}

/// A machine was cloned together with its `raft.data_dir`. If both copies ran, both would renew the
/// same lease and violate promise P1.
#[test]
fn only_clone_at_recorded_address_keeps_running() {
    let mut net = Net::new(3);
    net.run(8000);
    let halts = |net: &mut Net| {
        let step = net.cores[0].handle(net.now, Input::Copied { reason: "copied".into() });
        let Ok(outputs) = step.persist(|_| Ok::<(), std::convert::Infallible>(()));
        outputs.contains(&Output::Halt("copied".into()))
    };
    assert!(!halts(&mut net));
    let known = net.cores[0].cluster().members[&100].clone();
    net.cores[0].set_member(Member { raft_addr: "10.0.0.9:9000".into(), ..known });
    assert!(halts(&mut net), "the configured address differs from the address in the Raft log");
}
