//! Tests forming a cluster from new nodes whose files refer to each other by different addresses.
use super::*;
use crate::cluster::membership::node_key::NodeKey;
use crate::consensus::message::FoundingStatus;

/// The addresses in a node's file, each with the number of the node that responds there.
type Partners<'a> = &'a [(&'a str, usize)];

fn node(number: usize, own: &str, partners: Partners) -> Founding {
    let (name, raft_addr) = (format!("n{number}"), own.to_owned());
    Founding::new(&Options {
        id: number as RaftId,
        member: Member { name, raft_addr, ..Member::default() },
        partners: partners.iter().map(|(addr, _)| addr.to_string()).collect(),
        voters_max: 5,
        ttl_ms: 2_000,
        seed: number as u64,
        founding_record: FoundingRecord::default(),
        log: None,
        now: 0,
    })
}

/// Connects new nodes that have the addresses `own` in their files, and runs them for ten seconds.
/// Returns each formed cluster's number of voters, and what each node is finally waiting for.
fn found(own: &[&str], files: &[Partners]) -> (Vec<usize>, Vec<String>) {
    let rows = own.iter().zip(files).enumerate();
    let mut nodes: Vec<Founding> =
        rows.map(|(number, (own, partners))| node(number, own, partners)).collect();
    for (number, partners) in files.iter().enumerate() {
        for (addr, there) in partners.iter().filter(|(_, there)| *there != number) {
            let all = partners.iter().filter(|(_, other)| other == there);
            nodes[number].on_handshake(Greeting {
                id: *there as RaftId,
                name: format!("n{there}"),
                addr: addr.to_string(),
                aliases: all.map(|(alias, _)| alias.to_string()).collect(),
                raft_addr: own[*there].to_owned(),
                ..Greeting::default()
            });
        }
    }
    let mut begun = BTreeMap::new();
    let count = nodes.len();
    for turn in 0..100 * count {
        let (now, number) = ((turn / count * 100) as Millis, turn % count);
        let first = nodes[number].advance(now, Traces::None).into_iter();
        let mut outputs: Vec<(usize, FoundingOutput)> =
            first.map(|output| (number, output)).collect();
        while let Some((from, output)) = outputs.pop() {
            if let FoundingOutput::Begin(genesis) = &output {
                begun.insert(genesis.cluster_id.clone(), genesis.voters.len());
            }
            let FoundingOutput::Say { addr, message } = output else { continue };
            let to = files[from]
                .iter()
                .find(|(at, _)| *at == addr)
                .expect("the address is configured")
                .1;
            let back = files[to].iter().find(|(_, there)| *there == from);
            let Some((back, _)) = back else { continue };
            let answers = nodes[to].received(from as RaftId, back, message);
            outputs.extend(answers.into_iter().map(|output| (to, output)));
        }
    }
    let waits = nodes.iter().map(|node| node.waits_for().to_owned());
    (begun.into_values().collect(), waits.collect())
}

/// Each file has a host name for its node and IP addresses for the partners. The nodes must not
/// wait indefinitely.
#[test]
fn partner_address_may_differ_from_its_self_addr() {
    let files: [Partners; 3] = [
        &[("10.0.0.1:1", 1), ("10.0.0.2:1", 2)],
        &[("10.0.0.0:1", 0), ("10.0.0.2:1", 2)],
        &[("10.0.0.0:1", 0), ("10.0.0.1:1", 1)],
    ];
    assert_eq!(found(&["pg0:1", "pg1:1", "pg2:1"], &files).0, vec![3]);
}

/// Each pair would be a majority of the two nodes that its files list. Promise P3.
#[test]
fn address_leading_to_several_nodes_forms_no_cluster() {
    let files: [Partners; 4] = [&[("any:1", 1)], &[("any:1", 0)], &[("any:1", 3)], &[("any:1", 2)]];
    let (begun, waits) = found(&["pg0:1", "pg1:1", "pg2:1", "pg3:1"], &files);
    assert!(begun.is_empty(), "{begun:?}");
    assert!(
        waits[1].starts_with("a corrected raft.partner_addrs: any:1 is listed there"),
        "{waits:?}"
    );
}

/// One node's file was copied to another node without changing `self_addr`.
#[test]
fn duplicate_self_addr_is_reported() {
    let files: [Partners; 3] =
        [&[("b:1", 1), ("c:1", 2)], &[("b:1", 1), ("c:1", 2)], &[("a:1", 0), ("b:1", 1)]];
    let (begun, waits) = found(&["a:1", "a:1", "c:1"], &files);
    assert!(begun.is_empty(), "{begun:?}");
    assert!(
        waits[0].starts_with("a corrected raft.self_addr: n0 and n1 both have a:1"),
        "{waits:?}"
    );
    assert_eq!(waits[0], waits[2]);
}

#[test]
fn node_with_several_addresses_counts_once() {
    let files: [Partners; 2] = [&[("b:1", 1), ("b.lan:1", 1), ("10.0.0.1:1", 1)], &[("a:1", 0)]];
    let (begun, waits) = found(&["a:1", "b:1"], &files);
    assert!(begun.is_empty(), "{begun:?}");
    assert!(waits[0].contains("several addresses lead to the same node"), "{waits:?}");
}

/// Returns the handshake of the node with this number, whose `self_addr` is `addr`.
fn greeting(number: usize, addr: &str) -> Greeting {
    let (id, name, raft_addr) = (number as RaftId, format!("n{number}"), addr.to_owned());
    Greeting { id, name, addr: raft_addr.clone(), raft_addr, ..Greeting::default() }
}

const PARTNERS: Partners<'static> = &[("b:1", 1), ("c:1", 2)];

/// Returns node 0, which has the lowest of three addresses and has just connected to both partners.
fn lowest() -> Founding {
    let mut node = node(0, "a:1", PARTNERS);
    PARTNERS.iter().for_each(|(addr, number)| node.on_handshake(greeting(*number, addr)));
    node
}

/// Returns node 1, whose address is between the other two.
fn middle() -> Founding {
    let mut node = node(1, "b:1", &[("a:1", 0), ("c:1", 2)]);
    node.on_handshake(greeting(0, "a:1"));
    node.on_handshake(greeting(2, "c:1"));
    node
}

fn begins(outputs: &[FoundingOutput]) -> bool {
    outputs.iter().any(|output| matches!(output, FoundingOutput::Begin(_)))
}

#[test]
fn lone_node_forms_no_cluster_and_lists_missing_partners() {
    for partners in [&PARTNERS[..1], PARTNERS] {
        let mut node = node(0, "a:1", partners);
        for (addr, number) in partners {
            node.on_handshake(greeting(*number, addr));
            node.on_disconnect(*number as RaftId);
        }
        assert!(node.advance(20_000, Traces::None).is_empty());
        let missing = partners.iter().map(|(addr, _)| *addr).collect::<Vec<_>>().join(", ");
        assert_eq!(node.waits_for(), format!("partners to respond: {missing}"));
        assert!(!node.is_blocked(), "the partners may still start");
    }
}

/// A slow partner becomes an initial member, but a partner that is down is not awaited.
#[test]
fn founder_waits_three_seconds_for_partners_and_votes() {
    let mut two = node(0, "a:1", PARTNERS);
    two.on_handshake(greeting(1, "b:1"));
    assert!(
        two.advance(2_999, Traces::None).is_empty() && !two.advance(3_000, Traces::None).is_empty()
    );
    // Each vote consists of its sender, its founder, and the node on whose behalf it is cast.
    let founds = |votes: &[[RaftId; 3]], now| {
        let mut node = lowest();
        assert!(!begins(&node.advance(100, Traces::None)));
        for [from, founder, id] in votes {
            let vote = PeerMessage::founding_vote(*founder, *id, Member::default());
            assert!(node.received(*from, "", vote).is_empty());
        }
        begins(&node.advance(now, Traces::None))
    };
    assert!(founds(&[[1, 0, 1], [2, 0, 2]], 101), "all nodes have voted");
    assert!(!founds(&[[1, 0, 1]], 2_999) && founds(&[[1, 0, 1]], 3_000));
    assert!(
        !founds(&[[1, 9, 1], [1, 0, 2]], 3_000),
        "neither message is the sender's vote for this founder"
    );
}

/// The data may belong to an existing cluster, and an unreachable partner may be its member (P3).
#[test]
fn founder_waits_until_data_directories_are_known() {
    let unknown = || Traces::Unknown("n1".into());
    let mut two = node(0, "a:1", PARTNERS);
    two.on_handshake(greeting(1, "b:1"));
    assert!(two.advance(3_000, unknown()).is_empty());
    assert_eq!(two.waits_for(), "n1 to report the contents of its data directory");
    assert!(
        !lowest().advance(3_000, unknown()).is_empty(),
        "all nodes are reachable, and none is in a cluster"
    );
}

#[test]
fn keys_of_initial_members_are_recorded() {
    let (mut node, key) = (lowest(), Some(NodeKey([7; 32])));
    assert!(!begins(&node.advance(100, Traces::None)));
    for id in [1, 2] {
        let member = Member { key, ..Member::default() };
        assert!(node.received(id, "", PeerMessage::founding_vote(0, id, member)).is_empty());
    }
    let founds = |output: FoundingOutput| match output {
        FoundingOutput::Begin(genesis) => Some(genesis),
        _ => None,
    };
    let genesis = node.advance(101, Traces::None).into_iter().find_map(founds);
    assert_eq!(genesis.expect("all nodes have voted").voters[1].1.key, key);
}

/// A vote counted by two founders could form two clusters, and a lost vote could prevent any (P3).
#[test]
fn vote_moves_only_from_founder_that_cannot_succeed() {
    let asks = |founder| PeerMessage::FoundingVoteRequest { founder, at: None };
    let vote_recipient = |outputs: Vec<FoundingOutput>| match outputs.last() {
        Some(FoundingOutput::Say {
            message: PeerMessage::FoundingVote { founder, .. }, ..
        }) => *founder,
        Some(FoundingOutput::Say {
            message: PeerMessage::VotedForAnother { voted_for, .. },
            ..
        }) => *voted_for,
        other => panic!("{other:?}"),
    };
    // Node 0 has the vote, and then node 2 requests it.
    let second = |modify: &dyn Fn(&mut Founding)| {
        let mut node = middle();
        assert_eq!(vote_recipient(node.received(0, "a:1", asks(0))), 0);
        modify(&mut node);
        vote_recipient(node.received(2, "c:1", asks(2)))
    };
    let votes_for = |founder| {
        let standing = FoundingStatus { voted_for: Some(founder), ..FoundingStatus::default() };
        Greeting { standing, ..greeting(0, "a:1") }
    };
    assert_eq!((second(&|_| ()), second(&|node| node.on_handshake(votes_for(0)))), (0, 0));
    assert_eq!(
        second(&|node| node.on_handshake(votes_for(2))),
        2,
        "the founder has voted for another node"
    );
    assert_eq!(second(&|node| node.on_disconnect(0)), 0, "the founder may return");
    let lose_state = |node: &mut Founding| {
        node.on_disconnect(0);
        node.on_handshake(greeting(9, "a:1"));
    };
    assert_eq!(second(&lose_state), 2, "the founder has lost its state directory");
    let mut asked = middle();
    assert!(
        asked.received(2, "c:1", asks(0)).is_empty(),
        "the request is on behalf of another node"
    );
    assert_eq!([2, 0].map(|id| vote_recipient(asked.received(id, "", asks(id)))), [2, 2]);
    // A node's vote for itself moves only to a lower address.
    let own = |founder| {
        let mut node = node(1, "b:1", &[("a:1", 0), ("c:1", 2)]);
        node.on_handshake(greeting(2, "c:1"));
        assert!(!node.advance(3_000, Traces::None).is_empty(), "the node votes for itself");
        node.on_handshake(greeting(0, "a:1"));
        vote_recipient(node.received(founder, "", asks(founder)))
    };
    assert_eq!((own(0), own(2)), (0, 1));
}

#[test]
fn other_nodes_wait_for_lowest_address_and_its_genesis() {
    let mut node = middle();
    assert!(node.advance(5_000, Traces::None).is_empty());
    assert_eq!(node.waits_for(), "a:1 to form the Raft cluster (it has the lowest address)");
    let genesis = |voter: RaftId| {
        let voters = vec![(voter, Member::default())];
        PeerMessage::Genesis(Genesis { cluster_id: "c".into(), voters })
    };
    assert!(
        node.received(0, "a:1", genesis(0)).is_empty(),
        "the genesis does not include this node"
    );
    assert!(begins(&node.received(0, "a:1", genesis(1))));
    assert!(node.received(0, "a:1", genesis(1)).is_empty(), "the genesis is already known");
    let standing = FoundingStatus { cluster_id: Some("c".into()), ..FoundingStatus::default() };
    node.on_handshake(Greeting { standing, ..greeting(0, "a:1") });
    assert_eq!(
        node.advance(5_100, Traces::None).len(),
        1,
        "the node starts the group and has nothing to persist"
    );
}

/// The join request is repeated until it is answered.
#[test]
fn node_joins_existing_cluster_instead_of_forming_one() {
    let mut node = lowest();
    let standing = FoundingStatus { cluster_id: Some("c".into()), ..FoundingStatus::default() };
    node.on_handshake(Greeting { standing, ..greeting(1, "b:1") });
    let is_join = |output: &FoundingOutput| matches!(output, FoundingOutput::JoinAt { .. });
    let asks = [100, 599, 600]
        .map(|now| node.advance(now, Traces::None).iter().filter(|o| is_join(o)).count());
    assert_eq!(asks, [1, 0, 1]);
    // A member of that cluster may be at an address that no file lists.
    let founds = |addr: &str| {
        let heard_of = Some(HeardOf { addr: addr.into(), ..HeardOf::default() });
        let standing = FoundingStatus { heard_of, ..FoundingStatus::default() };
        let mut node = lowest();
        node.on_handshake(Greeting { standing, ..greeting(2, "c:1") });
        !node.advance(100, Traces::None).is_empty()
    };
    assert!(founds("b:1") && !founds("z:1"), "the node at b:1 belongs to no cluster");
}

/// Nodes that a recovery excluded still respond, but cannot admit the new node.
#[test]
fn new_node_joins_recovered_cluster() {
    let asked = |epochs: [u64; 2]| {
        let mut node = lowest();
        for ((addr, number), epoch) in PARTNERS.iter().zip(epochs) {
            let mut member = greeting(*number, addr);
            member.standing.cluster_id = Some(String::from("c"));
            member.standing.cluster_epoch = epoch;
            node.on_handshake(member);
        }
        let at = |output: FoundingOutput| match output {
            FoundingOutput::JoinAt { addr, .. } => Some(addr),
            _ => None,
        };
        node.advance(100, Traces::None).into_iter().find_map(at).unwrap_or_default()
    };
    assert_eq!([asked([0, 1]), asked([1, 0])], ["c:1", "b:1"]);
}

/// A partitioned member knows no arbiter and cannot forward the request. Promise P7.
#[test]
fn partitioned_member_does_not_block_joining() {
    let mut node = lowest();
    for (addr, number) in PARTNERS {
        let cluster_id = Some(String::from("c"));
        let standing = FoundingStatus { cluster_id, ..FoundingStatus::default() };
        node.on_handshake(Greeting { standing, ..greeting(*number, addr) });
    }
    let mut asked = Vec::new();
    for turn in 0..50 {
        for output in node.advance(turn * RETRY_MS, Traces::None) {
            let FoundingOutput::JoinAt { addr, .. } = output else { continue };
            asked.push(addr);
        }
    }
    assert_eq!(asked.len(), 50);
    asked.dedup();
    assert_eq!(asked, ["c:1", "b:1", "c:1"]);
}

#[test]
fn each_partner_is_asked_once_under_its_self_addr() {
    let asked = |node: &mut Founding| {
        let at = |output: &FoundingOutput| match output {
            FoundingOutput::Say {
                message: PeerMessage::FoundingVoteRequest { at, .. }, ..
            } => at.clone(),
            _ => None,
        };
        node.advance(100, Traces::None).iter().filter_map(at).collect::<Vec<_>>()
    };
    let mut returned = lowest();
    returned.on_handshake(greeting(9, "b:1"));
    assert_eq!(asked(&mut returned), ["c:1", "b:1"], "the node's previous ID is forgotten");
    let mut node = node(0, "a:1", &[("b:1", 1), ("10.0.0.1:1", 1)]);
    let aliases = vec![String::from("10.0.0.1:1")];
    node.on_handshake(Greeting { aliases, ..greeting(1, "b:1") });
    assert_eq!(asked(&mut node), ["b:1"]);
}

/// The voter knew that its founder had voted for another node, and may have voted again (P3).
#[test]
fn founder_that_yielded_discards_earlier_votes() {
    let mut node = node(1, "b:1", &[("a:1", 0), ("c:1", 2)]);
    node.on_handshake(greeting(2, "c:1"));
    assert!(!begins(&node.advance(3_000, Traces::None)), "the node requests votes");
    let vote = PeerMessage::founding_vote(1, 2, Member::default());
    assert!(node.received(2, "c:1", vote).is_empty());
    node.on_handshake(greeting(0, "a:1"));
    let asks = PeerMessage::FoundingVoteRequest { founder: 0, at: None };
    assert_eq!(node.received(0, "a:1", asks).len(), 2, "the node votes for the lower address");
    let standing = FoundingStatus { voted_for: Some(2), ..FoundingStatus::default() };
    node.on_handshake(Greeting { standing, ..greeting(0, "a:1") });
    assert!(
        node.advance(4_000, Traces::None).is_empty(),
        "that founder will never form the cluster"
    );
    node.on_disconnect(0);
    assert!(!begins(&node.advance(5_000, Traces::None)), "the node requests votes again");
}

/// Two nodes with empty disks must not replace the cluster of an unreachable third. Promise P3.
#[test]
fn required_partner_prevents_founding_until_it_responds() {
    let asks = |node: &mut Founding, now| !node.advance(now, Traces::None).is_empty();
    let mut founder = node(0, "a:1", PARTNERS);
    founder.requires_all = true;
    founder.on_handshake(greeting(1, "b:1"));
    assert!(!asks(&mut founder, 100 * GRACE_MS));
    assert!(founder.waits_for().ends_with("an earlier cluster: c:1"), "{}", founder.waits_for());
    founder.on_handshake(greeting(2, "c:1"));
    assert!(asks(&mut founder, 101 * GRACE_MS));

    // The founder's file may lack the key.
    let request = || PeerMessage::FoundingVoteRequest { founder: 0, at: None };
    let mut voter = middle();
    voter.requires_all = true;
    voter.on_disconnect(2);
    assert_eq!(voter.received(0, "a:1", request()), []);
    voter.on_handshake(greeting(2, "c:1"));
    assert_ne!(voter.received(0, "a:1", request()), []);
}

/// The server has no failover until the cluster has adopted it.
#[test]
fn majority_suffices_to_adopt_a_running_server() {
    let mut founder = node(0, "a:1", PARTNERS);
    founder.requires_all = true;
    founder.on_handshake(greeting(1, "b:1"));
    assert_eq!(founder.advance(GRACE_MS, Traces::None), []);
    assert_ne!(founder.advance(GRACE_MS, Traces::Adoptable), []);
}

/// A replacement for one lost node must not wait for another lost node.
#[test]
fn required_partner_does_not_prevent_joining() {
    let mut node = node(0, "a:1", PARTNERS);
    node.requires_all = true;
    let standing = FoundingStatus { cluster_id: Some("c".into()), ..FoundingStatus::default() };
    node.on_handshake(Greeting { standing, ..greeting(1, "b:1") });
    let outputs = node.advance(0, Traces::None);
    assert!(matches!(outputs.last(), Some(FoundingOutput::JoinAt { .. })), "{outputs:?}");
}
