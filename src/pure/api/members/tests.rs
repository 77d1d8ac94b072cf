use super::*;
use crate::cluster::facts::Facts;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::{Lease, Purpose};
use crate::config::{Dynamic, load};
use crate::view::{LocalView, PeerView, ReceivedFacts};

/// Returns a view of four voters, the last of which has been silent for `silent_ms`.
fn view(silent_ms: u64, connected: bool) -> View {
    let mut view = View { now: 100_000, own_id: 1, own_name: "n1".into(), ..View::default() };
    for id in 1..=4u64 {
        let key = Some(NodeKey([id as u8; 32]));
        let member = Member { name: format!("n{id}"), key, ..Member::default() };
        view.cluster.members.insert(id, member);
        let heard_at = if id == 4 { 100_000 - silent_ms } else { 100_000 };
        view.facts.insert(id, ReceivedFacts { facts: Facts::default().into(), heard_at });
        let connected = id != 4 || connected;
        let peer = PeerView { id, connected, ..PeerView::default() };
        view.raft.peers.extend((id != 1).then_some(peer));
    }
    (view.raft.voters, view.raft.quorum_at) = (vec![1, 2, 3, 4], 100_000);
    view
}

fn with<T>(view: &View, read: impl FnOnce(&Snapshot) -> T) -> T {
    let (local, dynamic) = (LocalView::default(), Dynamic::default());
    let text = "scope: s\nname: n1\nraft: {data_dir: /r, self_addr: 127.0.0.1:2380}\n\
                    restapi: {listen: 127.0.0.1:8008, connect_address: 127.0.0.1:8008}\n";
    let config =
        load("surus.yml".as_ref(), text, &Default::default()).expect("the configuration is valid");
    let now = view.now;
    read(&Snapshot { view, local: &local, dynamic: &dynamic, config: &config, now })
}

#[test]
fn member_relayed_by_arbiter_is_not_reported_dead() {
    let shown = |relayed_at| {
        let mut view = view(90_000, false);
        view.raft.peers[2].last_heard = Some(relayed_at);
        with(&view, |snapshot| (votes(snapshot)["dead"].clone(), snapshot.heard(4).is_some()))
    };
    assert_eq!(shown(99_000), (json!([]), true));
    assert_eq!(shown(95_000), (json!(["n4"]), false), "a relayed report expires after ttl");
}

/// Spec: CON-1, CON-5.
#[test]
fn summary_names_dead_voters_and_fault_tolerance() {
    let message =
        |view: &View| with(view, votes)["sentence"].as_str().unwrap_or_default().to_owned();
    assert_eq!(message(&view(0, true)), "4 voters, majority 3: you can lose 1 more");
    let wanted = "4 voters, majority 3: you cannot lose another voter; n4 is unreachable but \
         still a voter: bring it back, or add a member and run `surus ctl members replace n4 \
         --with NEW`; such a voter loses its vote after 120 s";
    assert_eq!(message(&view(90_000, false)), wanted);
    assert_eq!(message(&view(90_000, true)), wanted, "a connection can outlive its peer");
    let mut alone = view(90_000, false);
    alone.raft.peers.clear();
    assert!(
        message(&alone).contains("only 1 of them reachable from this node"),
        "{}",
        message(&alone)
    );
    assert!(
        message(&alone).ends_with("; n2, n3, n4 are unreachable"),
        "removal is not suggested without a majority: {}",
        message(&alone)
    );
    alone.raft.voters = vec![1];
    assert!(message(&alone).starts_with("1 voter, majority 1: there is no other"));
    let mut witnesses = view(0, true);
    for id in 2..=4 {
        witnesses.cluster.members.get_mut(&id).expect("the member exists").witness = true;
    }
    assert!(message(&witnesses).ends_with("only n1 holds data"), "{}", message(&witnesses));
}

/// A slow disk can cause the lease to be lost, and only the member itself can measure its write
/// latency.
/// Spec: CON-5.
#[test]
fn slowest_raft_write_is_shown_per_member() {
    let mut view = view(0, true);
    for (id, us) in [(1, 900), (2, 41_001)] {
        view.facts.get_mut(&id).expect("the member has facts").facts.log_write_us_max = us;
    }
    let body = with(&view, body);
    let shown = [0usize, 1, 2].map(|at| body["members"][at]["log_write_ms_max"].as_u64());
    assert_eq!(shown, [Some(1), Some(42), None]);
}

/// Spec: CON-6.
#[test]
fn removal_is_refused_for_live_member_or_without_quorum() {
    let request = |view: &View, name: &str| {
        with(view, |snapshot| may_be_removed(snapshot, name, false))
            .map_err(|answer| (answer.code, answer.text))
    };
    assert_eq!(request(&view(90_000, false), "n4"), Ok(4));
    let (code, message) = request(&view(0, true), "n4").expect_err("the member is responding");
    assert!(
        code == 409 && message.starts_with("n4 is still responding: stop its daemon"),
        "{message}"
    );
    let forced = with(&view(0, true), |snapshot| may_be_removed(snapshot, "n4", true));
    assert_eq!(forced, Ok(4), "a forced removal is allowed");
    assert_eq!(request(&view(0, true), "n9").map_err(|(code, _)| code), Err(404));
    assert_eq!(request(&view(0, true), "n1").map_err(|(code, _)| code), Err(409));
    let mut alone = view(90_000, false);
    alone.raft.quorum_at = 1;
    let (code, message) = request(&alone, "n4").expect_err("no quorum");
    assert!(code == 503 && message.starts_with("no quorum"), "{message}");
}

/// `surus ctl` uses this field to predict the result of a forced removal.
#[test]
fn member_row_shows_why_it_is_not_removable() {
    let mut view = view(0, true);
    view.cluster.lease = Some(Lease::new(2, 1, 5_000, Purpose::Lead));
    let body = with(&view, body);
    let why = |at: usize| body["members"][at]["not_removable"].as_str().unwrap_or_default();
    assert!(why(0).ends_with("is the node handling this request and is still running"), "{body}");
    assert!(why(1).starts_with("n2 holds the leader lease"), "{body}");
    assert!(
        body["members"][3]["not_removable"].is_null(),
        "a responsive member can be removed by force: {body}"
    );
}

/// Spec: CON-11.
#[test]
fn vote_needed_for_majority_cannot_be_revoked() {
    let request = |view: &View, name: &str, vote| {
        with(view, |snapshot| to_vote(snapshot, name, vote)).map_err(|answer| answer.code)
    };
    assert_eq!(request(&view(0, true), "n4", false), Ok(4));
    assert_eq!(request(&view(0, true), "n9", false), Err(404));
    let mut two = view(90_000, false);
    two.raft.voters = vec![1, 2, 4];
    assert_eq!(request(&two, "n2", false), Err(409), "n4 is dead");
    assert_eq!((request(&two, "n4", false), request(&two, "n2", true)), (Ok(4), Ok(2)));
    two.raft.voters = vec![1];
    assert_eq!(request(&two, "n1", false), Err(409), "n1 is the last voter");
}

/// The Raft log contains both members until the former one is removed.
#[test]
fn duplicate_name_resolves_to_responsive_member() {
    let mut view = view(0, true);
    view.cluster.members.get_mut(&2).expect("the member exists").name = "n3".into();
    view.facts.remove(&2);
    view.raft.leader = 1;
    let to_arbitrate = with(&view, |snapshot| arbiter::successor(snapshot, "n3"));
    assert_eq!(to_arbitrate, Ok(3));
    assert_eq!(with(&view, |snapshot| to_vote(snapshot, "n3", true)), Ok(3));
}

/// The next arbiter must be able to make decisions immediately, including when the leader is lost.
#[test]
fn arbiter_successor_must_be_ready_voter() {
    let mut view = view(90_000, false);
    (view.raft.leader, view.raft.last_index, view.raft.voters) = (1, 21, vec![1, 2, 4]);
    let moves = |view: &View, matched, name: &str| {
        let mut view = view.clone();
        view.raft.peers.iter_mut().for_each(|peer| peer.matched = Some(matched));
        with(&view, |snapshot| arbiter::successor(snapshot, name)).map_err(|answer| answer.text)
    };
    let refused = |view: &View, matched, name: &str, why: &str| {
        moves(view, matched, name).is_err_and(|text| text.ends_with(why))
    };
    assert_eq!(moves(&view, 1, "n2"), Ok(2));
    assert!(refused(&view, 0, "n2", "it is 21 entries behind in the Raft log"));
    assert!(refused(&view, 21, "n3", "it is not a voter"));
    assert!(refused(&view, 21, "n4", "it is not responding"));
    view.cluster.lease = Some(Lease::new(2, 1, 5_000, Purpose::Lead));
    assert!(refused(
        &view,
        21,
        "n2",
        "it is the leader, and its failure would take out both roles"
    ));
}

/// A node that lost its disk has rejoined under the same name.
#[test]
fn removal_of_duplicate_name_selects_dead_member() {
    let mut view = view(90_000, false);
    view.cluster.members.get_mut(&3).expect("the member exists").name = "n4".into();
    assert_eq!(with(&view, |snapshot| may_be_removed(snapshot, "n4", false)), Ok(4));
}

#[test]
fn removal_outcome_comes_from_replicated_state() {
    use crate::cluster::state::RejectedRemoval;
    let mut view = view(90_000, false);
    assert_eq!(outcome(&view, 4, "n4", 7), None);
    view.cluster.kept =
        Some(RejectedRemoval { id: 4, index: 7, reason: "an earlier order".into() });
    assert_eq!(outcome(&view, 4, "n4", 7), None);
    view.cluster.kept = Some(RejectedRemoval { id: 4, index: 8, reason: "n4 answers".into() });
    assert_eq!(outcome(&view, 4, "n4", 7), Some(Answer::new(409, "n4 answers")));
    view.cluster.members.remove(&4);
    assert_eq!(outcome(&view, 4, "n4", 7).map(|answer| answer.code), Some(200));
}
