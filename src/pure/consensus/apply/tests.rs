use raft::eraftpb::{ConfChangeSingle, ConfChangeV2, EntryType};

use super::*;
use crate::cluster::failover::data_loss::{Found, Loss};
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::{Decision, Initialize, Lease, Member, Purpose};
use crate::consensus::raft::encoding::Proposal;
use crate::consensus::raft::encoding::tests::{commands, nested};
use crate::consensus::recovery::snapshot_file::Saved;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// Node 1 holds the lease to create the cluster. Entries up to 9 were committed before its restart.
fn agreed(initialize: Initialize) -> AppliedState {
    let key = Some(NodeKey([7; 32]));
    let member = |name: &str| Member { name: name.into(), key, ..Member::default() };
    let lease = Some(Lease::new(1, 4, 6_000, Purpose::Initialise));
    let members = [(1, member("a")), (2, member("b"))].into();
    let cluster = ClusterState { initialize, lease, members, epoch: 4, ..ClusterState::default() };
    AppliedState { cluster, replayed_to: 9, ..AppliedState::default() }
}

/// Applies this entry on node 1, and returns the consequences and the outputs.
fn commit(
    agreed: &mut AppliedState,
    index: u64,
    (origin, ticket): (RaftId, u64),
    command: Command,
) -> (Consequence, Vec<Output>) {
    let proposal = Proposal { origin, ticket, command };
    let data = serde_json::to_vec(&proposal).expect("the proposal is serializable").into();
    let (entry, mut out) = (Entry { index, data, ..Entry::default() }, Outbox::default());
    let consequence = agreed.commit_command(1, &mut out, &entry).expect("the entry can be decoded");
    (consequence, outputs(&mut out))
}

fn outputs(out: &mut Outbox) -> Vec<Output> {
    out.take().persist(|_| Ok::<(), ()>(())).expect("nothing is written")
}

fn done() -> Initialize {
    Initialize::Done { system_identifier: String::from("7") }
}

#[test]
fn applied_commands_report_their_consequences() {
    let follows = |initialize, origin, command: Command| {
        let (made, _) = commit(&mut agreed(initialize), 10, (origin, 0), command);
        (made.created, made.creation_failed, made.grant_refused)
    };
    let (system_identifier, config) = (String::from("8"), serde_json::Value::Null);
    let created =
        Command::Initialised { epoch: 4, system_identifier, config, defaults: None, copy: 0 };
    assert_eq!(follows(Initialize::Absent, 1, created.clone()), (true, false, false));
    assert_eq!(follows(done(), 1, created), (false, false, false), "the cluster already exists");
    let (node, reason, at) = (String::from("a"), String::new(), String::new());
    let failed = Command::InitialiseFailed { epoch: 4, node, reason, at };
    assert_eq!(follows(Initialize::Absent, 1, failed), (false, true, false));
    let (reason, verdicts, at) = (String::new(), Vec::new(), String::new());
    let grant = Command::Grant {
        epoch: 5,
        holder: 2,
        ttl_ms: 2_000,
        purpose: Purpose::Lead,
        decision: Decision { epoch: 5, winner: None, reason, verdicts, at },
        timeline: 0,
        copy: None,
        config_version: None,
    };
    assert_eq!(follows(done(), 1, grant.clone()), (false, false, true), "the lease is held");
    assert_eq!(
        follows(done(), 2, grant),
        (false, false, false),
        "an earlier arbiter proposed the grant"
    );
    let refused = Command::ClearFailover { expected: None };
    assert_eq!(follows(done(), 1, refused), (false, false, false));
}

/// After a restart, all entries are applied again. The receipt is emitted only on the proposing
/// node, and only if a caller waits for it.
#[test]
fn entry_emits_event_once_and_receipt_on_proposer() {
    let output_kinds = |index, of, command: Command| {
        let (_, outputs) = commit(&mut agreed(done()), index, of, command);
        let kind = |output: &Output| match output {
            Output::Receipt { .. } => "answer",
            Output::Event(ConsensusEvent::Replayed { .. }) => "replayed",
            Output::Event(ConsensusEvent::Applied { .. }) => "applied",
            Output::Event(ConsensusEvent::Refused { .. }) => "refused",
            Output::Event(ConsensusEvent::LossKnown { .. }) => "loss",
            other => panic!("{other:?}"),
        };
        outputs.iter().map(kind).collect::<Vec<_>>().join(" ")
    };
    let vote = || Command::SetVote { id: 2, vote: false };
    assert_eq!(
        [8, 9, 10].map(|index| output_kinds(index, (1, 0), vote())),
        ["", "replayed", "applied"]
    );
    assert_eq!(output_kinds(10, (1, 0), Command::ClearFailover { expected: None }), "refused");
    assert_eq!(
        [(1, 5), (2, 5)].map(|of| output_kinds(10, of, vote())),
        ["applied answer", "applied"]
    );
    let left = Switch { timeline: 1, at: Lsn(700) };
    let found = Some(Found { member: String::from("a"), commits: 3 });
    let loss = Loss { at: String::new(), left, bytes: 9, found };
    let lost = || Command::NoteLoss { loss: loss.clone() };
    assert_eq!(
        [10, 9].map(|index| output_kinds(index, (1, 0), lost())),
        ["applied loss", "replayed"]
    );
    let mut known = agreed(done());
    commit(&mut known, 10, (1, 0), lost());
    assert_eq!(commit(&mut known, 11, (1, 0), vote()).1.len(), 1, "the loss is already known");
}

#[test]
fn demotion_to_learner_is_reported_once_and_detected_locally() {
    let takes = |index, id| {
        let mut single = ConfChangeSingle::default();
        single.set_change_type(ConfChangeType::AddLearnerNode);
        single.node_id = id;
        let mut change = ConfChangeV2::default();
        change.set_changes(vec![single].into());
        let data = protobuf::Message::write_to_bytes(&change).expect("the change can be encoded");
        let mut entry = Entry { index, data: data.into(), ..Entry::default() };
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        let (mut raft, mut gossip, mut out) = (Raft::example(3), Gossip::new(1), Outbox::default());
        let own = agreed(done())
            .commit_membership((1, &entry), &mut raft, &mut gossip, &mut out)
            .expect("the entry can be decoded");
        (own, outputs(&mut out).len())
    };
    assert_eq!((takes(10, 1), takes(10, 2), takes(9, 2)), ((true, 1), (false, 1), (false, 0)));
}

/// A proposal reported as lost is proposed again, so a false report would execute a request twice.
#[test]
fn proposal_is_reported_lost_only_if_in_no_log() {
    let proposed = || {
        let mut known = agreed(done());
        known.await_outcome(5, 3);
        known
    };
    let outputs_in_next_term = |known: &mut AppliedState| {
        let first = Entry { index: 20, term: 4, ..Entry::default() };
        let mut out = Outbox::default();
        known.commit_command(1, &mut out, &first).expect("the entry is empty");
        outputs(&mut out).len()
    };
    assert_eq!(outputs_in_next_term(&mut proposed()), 1);
    let mut answered = proposed();
    commit(&mut answered, 10, (1, 5), Command::SetVote { id: 2, vote: false });
    assert_eq!(outputs_in_next_term(&mut answered), 0, "the proposal already has a receipt");
    let mut behind = proposed();
    let snapshot = serde_json::to_vec(behind.cluster()).expect("the state is serializable");
    behind.install(&mut Outbox::default(), &snapshot).expect("the snapshot can be decoded");
    assert_eq!(outputs_in_next_term(&mut behind), 0, "the snapshot may include the proposal");
}

fn configured() -> AppliedState {
    let mut agreed = agreed(done());
    agreed.cluster.config = Some(serde_json::json!({"ttl": 30}));
    agreed
}

/// Version 0.2.0 committed such entries, and then could not decode them.
#[test]
fn entry_too_deep_to_decode_is_refused_without_halting() {
    for command in [125, 127, 300].into_iter().flat_map(commands) {
        let mut agreed = configured();
        let (_, outputs) = commit(&mut agreed, 10, (2, 0), command);
        assert_eq!(agreed.cluster, configured().cluster);
        assert!(matches!(outputs[..], [Output::Event(ConsensusEvent::Refused { index: 10, .. })]));
    }
}

/// Version 0.2.0 applies 124 levels, so this is the deepest state that it can have stored.
#[test]
fn deepest_entry_of_0_2_0_is_applied_and_can_be_saved_and_removed() {
    let mut agreed = configured();
    let patch = serde_json::json!({"standby_cluster": {"host": "h", "a": nested(122)}});
    commit(&mut agreed, 10, (2, 0), Command::PatchConfig { patch });
    assert!(agreed.cluster.standby.is_some());

    let saved = Saved::new(&agreed.cluster, Default::default(), String::new()).expect("a cluster");
    assert_eq!(Saved::read(&saved.sealed().to_string()), Ok(saved));
    let snapshot = serde_json::to_vec(&agreed.cluster).expect("the state is serializable");
    let mut restored = AppliedState::default();
    restored.install(&mut Outbox::default(), &snapshot).expect("the snapshot can be decoded");
    assert_eq!(restored.cluster, agreed.cluster);

    let patch = serde_json::json!({"standby_cluster": null});
    commit(&mut restored, 11, (2, 0), Command::PatchConfig { patch });
    assert_eq!(restored.cluster.config, configured().cluster.config);
}
