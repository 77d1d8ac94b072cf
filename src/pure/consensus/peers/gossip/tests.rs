//! Tests what a node knows about its peers, and for how long.
use super::*;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::{ClusterState, Initialize, Member};
use crate::consensus::context::{Example, Role};
use crate::consensus::message::BookEntry;

impl Gossip {
    /// Returns the gossip state of node 1, to which these nodes have just sent a Raft message.
    pub fn with_answers(ctx: &Context, of: &[RaftId]) -> Gossip {
        let (mut gossip, mut out) = (Gossip::new(1), Outbox::default());
        for id in of {
            gossip.on_handshake(ctx, &mut out, greeting(*id));
            gossip.record_response(ctx.now, *id);
        }
        gossip
    }
}

fn greeting(id: RaftId) -> Greeting {
    Greeting { id, name: format!("n{id}"), addr: format!("n{id}:1"), ..Greeting::default() }
}

fn facts(raft_id: RaftId, serial: u64) -> Facts {
    let name = format!("n{raft_id}");
    Facts { raft_id, name, serial, has_postgres: true, ..Facts::default() }
}

/// Returns the addresses to which messages were sent.
fn sent(out: &mut Outbox) -> Vec<String> {
    let outputs = out.take().persist(|_| Ok::<(), ()>(())).expect("nothing is written");
    let to = |output| match output {
        Output::SendPeer { addr, .. } => Some(addr),
        _ => None,
    };
    outputs.into_iter().filter_map(to).collect()
}

/// A connection can stay open long after the remote host has failed.
#[test]
fn responsive_node_is_connected_and_sent_recent_message() {
    let example = Example::of(ClusterState::default());
    let mut gossip = Gossip::new(1);
    gossip.record_response(1_000, 2);
    assert!(!gossip.is_responsive(&example.at(1_000), 2), "the node is not connected");
    let mut gossip = Gossip::with_answers(&example.at(1_000), &[2]);
    assert!(
        gossip.is_responsive(&example.at(2_200), 2) && !gossip.is_responsive(&example.at(2_201), 2)
    );
    assert!(gossip.is_responsive(&example.at(9_000), 1), "itself");
    assert!(gossip.has_answered_since(2, 999) && !gossip.has_answered_since(2, 1_000));
    assert!(!gossip.has_answered_since(3, 0));
    assert!(gossip.is_reachable(&example.at(1), 1) && !gossip.is_reachable(&example.at(1), 3));
    gossip.on_disconnect(2_000, 2);
    assert!(!gossip.is_connected(2));
}

#[test]
fn expired_or_disconnected_facts_are_not_recent() {
    let config = Some(serde_json::json!({"ttl": 30, "loop_wait": 5}));
    for (config, bound) in [(None, 5_999), (config, 29_999)] {
        let example = Example::of(ClusterState { config, ..ClusterState::default() });
        let mut gossip = Gossip::with_answers(&example.at(1_000), &[2]);
        gossip.receive(&example.at(1_000), &mut Outbox::default(), facts(2, 1).into());
        let is_recent = |gossip: &Gossip, now| gossip.recent(&example.at(now), 2).is_some();
        assert!(is_recent(&gossip, 1_000 + bound) && !is_recent(&gossip, 1_001 + bound));
        gossip.on_disconnect(1_500, 2);
        assert!(!is_recent(&gossip, 1_500));
    }
}

#[test]
fn last_message_time_survives_disconnect() {
    let example = Example::of(ClusterState::default());
    let mut gossip = Gossip::with_answers(&example.at(1_000), &[2]);
    assert_eq!((gossip.last_message_at(2), gossip.last_message_at(3)), (Some(1_000), None));
    gossip.receive(&example.at(1_500), &mut Outbox::default(), facts(2, 1).into());
    assert_eq!(gossip.last_message_at(2), Some(1_500));
    gossip.record_response(1_700, 2);
    assert_eq!(gossip.disconnected_at(2), None);
    gossip.on_disconnect(2_000, 2);
    gossip.on_disconnect(2_500, 2);
    assert_eq!((gossip.last_message_at(2), gossip.disconnected_at(2)), (Some(1_700), Some(2_000)));
    gossip.on_handshake(&example.at(3_000), &mut Outbox::default(), greeting(2));
    assert_eq!(gossip.disconnected_at(2), None);
    gossip.forget(2);
    assert_eq!(gossip.last_message_at(2), None);
}

/// Local polls may finish out of order, and a daemon restarts its serial numbers when it starts.
#[test]
fn only_older_local_facts_are_discarded() {
    let example = Example::of(ClusterState::default());
    let mut gossip = Gossip::new(1);
    for id in [1, 2] {
        gossip.receive(&example.at(1_000), &mut Outbox::default(), facts(id, 5).into());
    }
    let is_news = |now, id, serial| gossip.is_newer(&example.at(now), &facts(id, serial));
    assert!(!is_news(60_999, 1, 4) && is_news(61_000, 1, 4));
    assert!(is_news(2_000, 1, 5) && is_news(2_000, 1, 0) && is_news(2_000, 2, 4));
}

/// A partner is dialed at the address in the local file, which may differ from its `self_addr`. An
/// address that a peer merely claims is not trusted.
/// Spec: SEC-9.
#[test]
fn partner_is_recognized_by_dialed_address_not_by_claim() {
    let mut example = Example::of(ClusterState::default());
    example.own.partners = vec!["10.0.0.2:1".into()];
    let (ctx, mut out) = (example.at(1_000), Outbox::default());
    let mut gossip = Gossip::new(1);
    let aliases = example.own.partners.clone();
    gossip.on_handshake(&ctx, &mut out, Greeting { aliases, ..greeting(2) });
    gossip.on_handshake(&ctx, &mut out, Greeting { raft_addr: "10.0.0.2:1".into(), ..greeting(3) });
    assert!(gossip.is_connected(2) && gossip.is_connected(3));
    assert!(gossip.is_known(&ctx, 2) && !gossip.is_known(&ctx, 3));
}

#[test]
fn node_returning_with_new_id_replaces_old_id() {
    let example = Example::of(ClusterState::default());
    let (ctx, mut out) = (example.at(1_000), Outbox::default());
    let mut gossip = Gossip::with_answers(&ctx, &[2, 4]);
    gossip.on_handshake(&ctx, &mut out, Greeting { id: 3, ..greeting(2) });
    assert_eq!([2, 3, 4].map(|id| gossip.is_connected(id)), [false, true, true]);
    for (id, name) in [(2, "n2"), (4, "n4"), (3, "n2")] {
        gossip.receive(&ctx, &mut out, Facts { name: name.into(), ..facts(id, 1) }.into());
    }
    assert_eq!(gossip.received().keys().copied().collect::<Vec<_>>(), [3, 4]);
    gossip.receive(&ctx, &mut out, Facts { name: "n4".into(), ..facts(5, 1) }.into());
    let known = gossip.received().keys().copied().collect::<Vec<_>>();
    assert_eq!(known, [3, 4, 5], "the other node with this name is still connected");
}

/// Node 1 is this node, 2 is connected, 3 is down, and 9 is not a member.
#[test]
fn report_under_name_of_another_member_is_ignored() {
    let member = |id| (id, Member { name: format!("n{id}"), ..Member::default() });
    let members = [1, 2, 3].map(member).into();
    let example = Example::of(ClusterState { members, ..ClusterState::default() });
    let ctx = example.at(1_000);
    let gossip = Gossip::with_answers(&ctx, &[2]);
    let is_ignored =
        |id, name: &str| gossip.is_misnamed(&ctx, &Facts { name: name.into(), ..facts(id, 1) });
    let names = ["n1", "n2", "n3", "unused"];
    assert_eq!(names.map(|name| is_ignored(2, name)), [true, false, true, false]);
    assert_eq!(names.map(|name| is_ignored(9, name)), [true, true, false, false]);
}

#[test]
fn requested_facts_go_to_arbiter_and_other_facts_to_all() {
    let example = Example::of(ClusterState::default());
    let (ctx, mut out) = (example.at(1_000), Outbox::default());
    let mut gossip = Gossip::with_answers(&ctx, &[2, 3]);
    Gossip::new(1).on_handshake(&ctx, &mut out, greeting(2));
    assert_eq!(sent(&mut out), ["n2:1"], "the address book is sent, but there are no facts yet");
    let mut report = |gossip: &mut Gossip, round| {
        gossip.describe(&ctx, Facts { round, ..facts(1, 1) }, false);
        gossip.send_own(&ctx, &mut out);
        sent(&mut out)
    };
    assert_eq!(report(&mut gossip, 0), ["n2:1", "n3:1"]);
    gossip.on_facts_request(&mut Outbox::default(), Some(3), 9);
    assert_eq!(report(&mut gossip, 8), ["n2:1", "n3:1"], "the facts belong to an earlier round");
    assert_eq!(report(&mut gossip, 9), ["n3:1"]);
    assert_eq!(report(&mut gossip, 9), ["n2:1", "n3:1"], "the request was already answered");
    gossip.on_handshake(&ctx, &mut out, greeting(4));
    assert_eq!(
        sent(&mut out),
        ["n4:1", "n4:1"],
        "a new peer is sent the facts and the address book"
    );
}

#[test]
fn managed_or_uninspected_data_is_reported_as_trace() {
    let mut example = Example::of(ClusterState::default());
    example.own.member.name = "n1".into();
    let (ctx, mut out) = (example.at(1_000), Outbox::default());
    let mut gossip = Gossip::new(1);
    assert_eq!(gossip.traces(&ctx), Traces::Unknown("n1".into()));
    let empty = DataDirectory::Empty;
    gossip.describe(&ctx, Facts { data: empty.clone(), ..facts(1, 1) }, false);
    assert_eq!(gossip.traces(&ctx), Traces::None);
    gossip.on_handshake(&ctx, &mut out, greeting(2));
    let n2 = || String::from("n2");
    assert_eq!(gossip.traces(&ctx), Traces::Unknown(n2()), "the peer has not reported yet");
    for (theirs, found) in [
        (facts(2, 1), Traces::Unknown(n2())),
        (Facts { has_postgres: false, ..facts(2, 2) }, Traces::None),
        (Facts { data: empty.clone(), ..facts(2, 3) }, Traces::None),
        (Facts { data: empty, copy: 7, ..facts(2, 4) }, Traces::Managed(n2())),
    ] {
        gossip.receive(&ctx, &mut out, theirs.into());
        assert_eq!(gossip.traces(&ctx), found);
    }
}

#[test]
fn leaving_nodes_and_newest_timeline_come_from_facts() {
    let example = Example::of(ClusterState::default());
    let (ctx, mut out) = (example.at(1_000), Outbox::default());
    let mut gossip = Gossip::new(1);
    assert_eq!(gossip.newest_timeline(&ctx), 0);
    for (id, timeline) in [(2, 4), (3, 3)] {
        let sql = Some(SqlFacts { timeline, ..SqlFacts::default() });
        gossip.receive(&ctx, &mut out, Facts { sql, ..facts(id, 1) }.into());
    }
    assert_eq!(gossip.newest_timeline(&ctx), 4);
    gossip.mark_leaving(2);
    assert!(gossip.is_leaving(2) && !gossip.is_leaving(3));
    assert!(gossip.set_leaving().leaving);
}

/// The server was promoted manually and exited before it was polled. If a leader started the same
/// timeline at the same LSN, the server would follow it despite having different commits.
#[test]
fn stopped_server_timeline_comes_from_data_directory() {
    let initialize = Initialize::Done { system_identifier: String::from("7") };
    let example = Example::of(ClusterState { initialize, ..ClusterState::default() });
    let (ctx, mut out) = (example.at(1_000), Outbox::default());
    let newest = |system_identifier: &str, out: &mut Outbox| {
        let mut gossip = Gossip::new(1);
        let data = DataDirectory::Present {
            system_identifier: system_identifier.into(),
            timeline: 5,
            lsn: Lsn(900),
            was_primary: true,
            clean: false,
        };
        gossip.receive(&ctx, out, Facts { data, ..facts(2, 1) }.into());
        let sql = Some(SqlFacts { timeline: 4, ..SqlFacts::default() });
        gossip.receive(&ctx, out, Facts { sql, ..facts(3, 1) }.into());
        gossip.newest_timeline(&ctx)
    };
    assert_eq!(newest("7", &mut out), 5);
    assert_eq!(newest("8", &mut out), 4, "the data belongs to another cluster");
}

/// Otherwise a process with a member's key could make every node dial the whole network.
/// Spec: SEC-9.
#[test]
fn oversized_address_book_is_ignored() {
    let book = |names: u64| (1..=names).map(|id| (id, BookEntry::At(format!("h{id}:1")))).collect();
    let mut gossip = Gossip::new(1);
    assert!(gossip.store_book(2, book(5)) && !gossip.store_book(2, book(5)));
    assert!(!gossip.store_book(2, book(100_000)));
    assert_eq!(gossip.books[&2].len(), 5, "the previous address book still applies");
}

/// The address book of a removed member no longer applies.
#[test]
fn only_members_can_vouch_for_members() {
    let is_known = |members: &[RaftId]| {
        let members = members.iter().map(|id| (*id, Member::default())).collect();
        let example = Example::of(ClusterState { members, ..ClusterState::default() });
        let mut gossip = Gossip::new(1);
        assert!(gossip.store_book(2, [(4, BookEntry::At("n4:1".into()))].into()));
        gossip.is_known(&example.at(1), 4)
    };
    assert!(is_known(&[1, 2]) && !is_known(&[1]));
}

/// Otherwise its facts would persist, and a leader could choose it as a synchronous standby. No
/// member could then succeed that leader.
/// Spec: SEC-16.
#[test]
fn messages_from_removed_member_are_rejected() {
    let is_accepted = |removed: Vec<RaftId>| {
        let members = [1, 2].map(|id| (id, Member::default())).into();
        let cluster = ClusterState { members, removed, ..ClusterState::default() };
        let (example, mut gossip) = (Example::of(cluster), Gossip::new(1));
        assert!(gossip.store_book(2, [(4, BookEntry::At("n4:1".into()))].into()));
        gossip.may_send(&example.at(1), 4, &PeerMessage::Facts(facts(4, 1).into()))
    };
    assert!(is_accepted(vec![]) && !is_accepted(vec![4]));
}

/// Every member in this node's log may have been replaced while this node was down.
#[test]
fn unknown_partner_is_reported_only_without_arbiter() {
    let mut example = Example::of(ClusterState::default());
    example.own.partners = vec!["n2:1".into()];
    let gossip = Gossip::with_answers(&example.at(1), &[2, 3]);
    let mut report = |is_inside, arbiter, id| {
        example.role = Role { is_inside, arbiter, ..Role::default() };
        gossip.unknown_partner(&example.at(1), id).is_some()
    };
    assert!(
        report(true, 0, 2) && !report(true, 1, 2) && !report(false, 0, 2) && !report(true, 0, 3)
    );
}
