use serde_json::Map;

use super::*;
use crate::peer::handshake::HelloFrame;

fn own() -> Hello {
    Hello::new("/service/batman", 1, "a", "10.0.0.1:2222")
}

#[test]
fn incompatible_peers_are_refused() {
    let check =
        |own: &Hello, peer: &Hello| check(own, peer).and_then(|()| check_cluster(own, peer));
    let changes: [fn(&mut Hello); 6] = [
        |h| h.magic = "http".into(),
        |h| (h.version, h.version_oldest) = (VERSION + 1, None),
        |h| h.scope = "/service/robin".into(),
        |h| h.raft_id = 1,
        |h| h.cluster_id = Some("other".into()),
        |h| h.cluster_epoch = 9,
    ];
    let mut member = own();
    member.cluster_id = Some("c".into());
    for (number, change) in changes.iter().enumerate() {
        let mut peer = Hello { raft_id: 2, name: "b".into(), ..member.clone() };
        assert_eq!(check(&member, &peer), Ok(()));
        change(&mut peer);
        assert!(check(&member, &peer).is_err(), "change {number}");
    }
}

/// Spec: CON-4, CON-20.
#[test]
fn version_mismatch_names_the_node_to_upgrade() {
    let at = |name: &str, version, version_oldest| Hello {
        raft_id: u64::from(name == "b"),
        name: name.into(),
        version,
        version_oldest,
        ..own()
    };
    let outcome = |one: &Hello, other: &Hello| check(one, other).map_err(|why| why.to_string());
    let (old, new) = (at("a", 5, None), at("b", 6, Some(5)));
    assert_eq!((outcome(&old, &new), outcome(&new, &old)), (Ok(()), Ok(())));
    let why = "a uses version 5 of the peer protocol, but b requires at least version 6; upgrade surus \
         on a";
    assert_eq!(outcome(&old, &at("b", 6, None)), Err(why.into()));
    for (version, oldest) in [(1, None), (3, None), (4, Some(3))] {
        let why = outcome(&own(), &at("c", version, oldest)).expect_err("an old protocol");
        assert!(
            why.starts_with(&format!("c uses version {version} of the peer protocol")),
            "{why}"
        );
        assert!(why.contains("to 0.10.0 first, or stop all members"), "{why}");
    }
}

#[test]
fn node_left_behind_by_recovery_gets_instructions() {
    let old = Hello { cluster_id: Some("c".into()), ..own() };
    let at = |id: &str, cluster_epoch| Hello {
        raft_id: 2,
        name: "b".into(),
        cluster_id: Some(id.into()),
        cluster_epoch,
        ..own()
    };
    let new = at("c+1.2", 1);
    assert!(is_left_behind(&old, &new) && !is_left_behind(&new, &old));
    assert!(!is_left_behind(&old, &at("d", 1)), "the peer belongs to another cluster");
    let outcome = check_cluster(&old, &new).expect_err("another epoch");
    assert!(
        outcome.to_string().starts_with("this node was excluded by `surus recover`"),
        "{outcome}"
    );
    assert!(outcome.says("stop a, run `surus rejoin` there"), "{outcome}");
    let outcome = check_cluster(&new, &old).expect_err("another epoch");
    assert!(
        outcome.to_string().starts_with("the peer was excluded") && outcome.says("stop a,"),
        "{outcome}"
    );
    let twin = Hello { raft_id: 3, ..at("c+1.3", 1) };
    assert!(!is_left_behind(&new, &twin));
    let outcome = check_cluster(&new, &twin).expect_err("two recoveries");
    assert!(outcome.says("were recovered independently"), "{outcome}");
}

/// Otherwise any process with the password could make an operator stop a healthy node.
#[test]
fn unproved_left_behind_claim_gives_no_instructions() {
    let reason = Problem::from("stop a, run `surus rejoin` there");
    assert_eq!(left_behind_text(Some(2), &reason), reason.to_string());
    let outcome = left_behind_text(None, &reason);
    assert!(outcome.contains("no key of a member") && !outcome.contains("stop"), "{outcome}");
}

#[test]
fn node_without_cluster_may_connect_to_member() {
    let peer = Hello { raft_id: 2, cluster_id: Some("c".into()), cluster_epoch: 3, ..own() };
    assert_eq!(check_cluster(&own(), &peer), Ok(()));
}

/// Otherwise an upgraded member could not connect to any other member.
/// Spec: CON-25.
#[test]
fn hello_format_is_stable_across_versions() {
    let key = "07".repeat(32);
    let before = format!(
        r#"{{"magic": "surus", "version": 3, "scope": "s", "cluster_id": "c", "cluster_epoch": 1,
            "raft_id": 2, "name": "b", "raft_addr": "b:2380", "state": {{"voted_for": 1}},
            "keys": [{{"key": "{key}", "signature": "AA=="}}], "nonce": [7], "password": true,
            "tls": true, "asks_certificate": true}}"#
    );
    let read: HelloFrame = serde_json::from_str(&before).expect("the old format parses");
    let now = serde_json::to_value(read).expect("serialization succeeds");
    let before: Map<String, Value> =
        serde_json::from_str(&before).expect("the sample is valid JSON");
    for (name, value) in before {
        assert_eq!(now[&name], value, "{name}");
    }
}

#[test]
fn proof_is_bound_to_side_password_and_exchange() {
    let a = Opening { greeting: b"a".to_vec(), nonce: vec![1; 32] };
    let b = Opening { greeting: b"b".to_vec(), nonce: vec![2; 32] };
    let exchange = Exchange { dialled: a.clone(), accepted: b.clone(), binding: Some([5; 32]) };
    let secret = Key::from_bytes([3; 32]);
    let proof = prove(&secret, End::Dialled, &exchange);
    let known: [u8; 8] = [215, 233, 81, 175, 222, 44, 152, 30];
    assert_eq!(proof[..8], known, "the proof must not change between versions");
    assert!(verify(&secret, End::Dialled, &exchange, &proof));
    assert!(!verify(&secret, End::Accepted, &exchange, &proof));
    assert!(!verify(&Key::from_bytes([4; 32]), End::Dialled, &exchange, &proof));
    assert!(!verify(&secret, End::Dialled, &exchange, &proof[..31]));
    let swapped = Exchange { dialled: b, accepted: a, ..exchange.clone() };
    let others = [Some([6; 32]), None].map(|binding| Exchange { binding, ..exchange.clone() });
    for other in others.into_iter().chain([swapped]) {
        assert!(!verify(&secret, End::Dialled, &other, &proof), "{other:?}");
    }
}
