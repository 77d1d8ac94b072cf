//! Tests that data written by a later version halts a member.
use super::*;

/// Simulates an arbiter of another version that commits this entry and sends it to follower `to`.
fn append_foreign(net: &mut Net, to: usize, data: &serde_json::Value) {
    let group = net.cores[to].group().expect("the node is in the Raft group");
    let (from, term, (last, last_term)) = (group.leader(), group.term(), group.log().last());
    let mut message = raft::eraftpb::Message::default();
    message.set_msg_type(raft::eraftpb::MessageType::MsgAppend);
    (message.from, message.to, message.term) = (from, 100 + to as u64, term);
    (message.index, message.log_term, message.commit) = (last, last_term, last + 1);
    let data = serde_json::to_vec(data).expect("the entry is serializable").into();
    let entry = raft::eraftpb::Entry { index: last + 1, term, data, ..Default::default() };
    message.mut_entries().push(entry);
    net.queue.push_back((to, Input::Raft { from, message: Box::new(message) }));
    net.run(100);
}

/// Spec: CON-3, CON-23.
/// Covers an unknown command, and a known command with an unknown field.
#[test]
fn entry_from_later_version_halts_member_and_is_not_skipped() {
    let later =
        serde_json::json!({"origin": 1, "ticket": 0, "command": {"SetQuorum": {"size": 3}}});
    let more = serde_json::json!({"origin": 1, "ticket": 0,
        "command": {"ClearFailover": {"expected": null, "because": "of this"}}});
    for entry in [later, more] {
        let mut net = Net::new(3);
        let holder = net.create_cluster();
        let before = net.cores[holder].cluster().applied;
        assert!(net.deadlines[holder].is_some());
        append_foreign(&mut net, holder, &entry);
        assert!(net.halted.len() == 1 && net.halted[0].0 == holder, "{:?}", net.halted);
        let reason = &net.halted[0].1;
        let wanted = format!("entry {} of the Raft log was written by another version", before + 1);
        assert!(reason.starts_with(&wanted) && reason.contains("never skipped"), "{reason}");
        assert_eq!(net.cores[holder].cluster().applied, before, "no later entry is applied");
        assert_eq!(net.deadlines[holder], None, "the member no longer relies on the lease");
    }
}

/// A snapshot with unknown fields must not be installed with those fields dropped.
#[test]
fn snapshot_from_later_version_halts_member() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let mut state =
        serde_json::to_value(net.cores[holder].cluster()).expect("the state is serializable");
    state["quorum_rule"] = 3.into();
    let leader = net.cores[holder].group().expect("the node is in the Raft group").leader();
    let term = net.cores[holder].group().expect("the node is in the Raft group").term();
    let data = serde_json::to_vec(&state).expect("the state is serializable").into();
    let mut snapshot = raft::eraftpb::Snapshot { data, ..Default::default() };
    let meta = snapshot.mut_metadata();
    (meta.index, meta.term) = (5000, term);
    meta.mut_conf_state().set_voters(vec![100, 101, 102]);
    let mut message = raft::eraftpb::Message::default();
    message.set_msg_type(raft::eraftpb::MessageType::MsgSnapshot);
    (message.from, message.to, message.term) = (leader, 100 + holder as u64, term);
    message.set_snapshot(snapshot);
    net.queue.push_back((holder, Input::Raft { from: leader, message: Box::new(message) }));
    net.run(100);
    let reason = &net.halted.first().expect("the member halts").1;
    assert!(reason.contains("snapshot") && reason.contains("quorum_rule"), "{reason}");
}
