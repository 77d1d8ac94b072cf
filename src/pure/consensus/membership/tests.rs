//! Tests voter demotion, and every membership change that the arbiter can make in a small group.
//!
//! A change depends only on the members, their responsiveness and the operator's requests, not on
//! history. The tests therefore try every state, and a property of each successor state holds by
//! induction.
mod model;

use raft::eraftpb::{ConfState, EntryType, HardState, Message, MessageType, Snapshot};

use super::*;
use crate::cluster::facts::Facts;
use crate::cluster::state::{ClusterState, Lease, Member, Pause};
use crate::consensus::context::Example;
use crate::consensus::raft::group::{ELECTION_TICKS, Group};
use crate::consensus::raft::log::MemoryLog;

#[test]
fn demotion_requires_majority_response_after_request() {
    let example = Example::of(ClusterState::default());
    let allows_demotion = |responsive: &[RaftId], asked_at: Option<Millis>| {
        let ctx = example.at(1_000);
        let mut membership = Membership::new(0);
        membership.leaving.extend(asked_at.map(|at| (3, at)));
        let gossip = Gossip::with_answers(&ctx, responsive);
        membership.can_demote(&ctx, &gossip, 3, &[1, 2, 3, 4, 5])
    };
    assert!(allows_demotion(&[2, 4], Some(999)) && !allows_demotion(&[2], Some(999)));
    assert!(!allows_demotion(&[2, 4], Some(1_000)) && !allows_demotion(&[2, 4], None));
}

/// A group of up to four nodes with node 1 as the arbiter and at most one operator request.
#[derive(Clone, Debug, PartialEq, Hash)]
struct State {
    voters: Vec<RaftId>,
    learners: Vec<RaftId>,
    /// The responsive members, excluding node 1.
    responsive: Vec<RaftId>,
    /// The member that the operator has excluded from voting.
    without_vote: Option<RaftId>,
    /// The member that is being removed.
    removing: Option<RaftId>,
    voters_max: u64,
}

/// Returns all states in which a majority is responsive.
fn states() -> impl Iterator<Item = State> {
    // Each of nodes 2 to 4 is a non-member, or a voter or learner that is responsive or not.
    let kinds = |code: u64| [(2, code % 5), (3, code / 5 % 5), (4, code / 25)];
    let requests = (0..8).flat_map(|request| [(request, 3), (request, 5)]);
    let all =
        (0..125).flat_map(move |code| requests.clone().map(move |request| (kinds(code), request)));
    let state = |(kinds, (request, voters_max)): ([(RaftId, u64); 3], (RaftId, u64))| {
        let of = |wanted: [u64; 2]| {
            let found = kinds.iter().filter(move |(_, kind)| wanted.contains(kind));
            found.map(|(id, _)| *id).collect::<Vec<RaftId>>()
        };
        State {
            voters: [vec![1], of([1, 2])].concat(),
            learners: of([3, 4]),
            responsive: of([1, 3]),
            without_vote: Some(request).filter(|id| (1..=4).contains(id)),
            removing: request.checked_sub(3).filter(|id| *id >= 2),
            voters_max,
        }
    };
    all.map(state).filter(|state| state.has_majority(&state.voters))
}

impl State {
    /// Returns a state in which all of `voters` are responsive and there is no operator request.
    fn of(voters: &[RaftId]) -> State {
        let (voters, responsive) = (voters.to_vec(), voters[1..].to_vec());
        let (learners, without_vote, removing) = (Vec::new(), None, None);
        State { voters, learners, responsive, without_vote, removing, voters_max: 5 }
    }

    fn has_majority(&self, voters: &[RaftId]) -> bool {
        let is_responsive = |id: &&RaftId| **id == 1 || self.responsive.contains(id);
        voters.iter().filter(is_responsive).count() * 2 > voters.len()
    }

    fn cluster(&self) -> ClusterState {
        let member = |id: &RaftId| (*id, Member { name: format!("n{id}"), ..Member::default() });
        let members: BTreeMap<RaftId, Member> =
            self.voters.iter().chain(&self.learners).map(member).collect();
        let is_member = |id: &RaftId| members.contains_key(id);
        ClusterState {
            without_vote: self.without_vote.into_iter().filter(is_member).collect(),
            removing: self.removing.iter().filter(|id| is_member(id)).map(named).collect(),
            config: Some(serde_json::json!({ "voters_max": self.voters_max })),
            members,
            ..ClusterState::default()
        }
    }

    /// Returns the responsive nodes after node 1 has been elected.
    fn nodes(&self) -> BTreeMap<RaftId, Raft> {
        let (voters, learners) = (self.voters.clone(), self.learners.clone());
        let mut snapshot = Snapshot::default();
        let meta = snapshot.mut_metadata();
        (meta.index, meta.term) = (1, 1);
        meta.set_conf_state(ConfState { voters, learners, ..ConfState::default() });
        let node = |id: RaftId| {
            let log = MemoryLog::restore(HardState::default(), snapshot.clone(), Vec::new());
            let mut raft = Raft::default();
            raft.enter(Group::new(id, log, 1, 7));
            (id, raft)
        };
        let mut nodes: BTreeMap<RaftId, Raft> =
            [1].into_iter().chain(self.responsive.iter().copied()).map(node).collect();
        nodes.get_mut(&1).and_then(Raft::group_mut).expect("the node is in a group").campaign();
        deliver(&mut nodes);
        nodes
    }

    /// Returns the voters after the next change, if the arbiter considers these nodes responsive.
    fn next_voters(&self, responsive: &[RaftId]) -> Vec<RaftId> {
        self.next_voters_in(self.cluster(), responsive)
    }

    fn next_voters_in(&self, cluster: ClusterState, responsive: &[RaftId]) -> Vec<RaftId> {
        self.nodes_after(cluster, responsive)[&1].voters().to_vec()
    }

    /// Returns the responsive nodes after the next change.
    fn nodes_after(&self, cluster: ClusterState, responsive: &[RaftId]) -> BTreeMap<RaftId, Raft> {
        let (example, mut nodes) = (Example::of(cluster), self.nodes());
        let raft = nodes.get_mut(&1).expect("node 1 exists");
        assert!(raft.role().is_settled, "{self:?}");
        let (mut membership, mut lease) = (Membership::new(0), lease::Arbiter::new(2, 0));
        let mut out = Outbox::default();
        // The first step only records unresponsive voters, and each change awaits the last.
        for now in [100, 200_000, 201_000] {
            let ctx = example.at(now);
            let gossip = Gossip::with_answers(&ctx, responsive);
            let (raft, gossip, lease) = (&mut *raft, &gossip, &mut lease);
            membership.maintain(
                &ctx,
                &mut MembershipTools { raft, gossip, lease, out: &mut out },
                false,
            );
        }
        deliver(&mut nodes);
        nodes
    }
}

fn named(id: &RaftId) -> (RaftId, String) {
    (*id, format!("n{id}"))
}

/// Delivers messages, completes writes and applies changes until the group is idle.
fn deliver(nodes: &mut BTreeMap<RaftId, Raft>) {
    loop {
        let (mut sent, mut is_idle) = (Vec::new(), true);
        for raft in nodes.values_mut() {
            let round = raft.round(0).expect("the node is in a group");
            is_idle &= round.writes.is_empty() && round.committed.is_empty();
            sent.extend(round.messages);
            round.writes.iter().for_each(|write| sent.extend(raft.persisted(write.number)));
            for entry in round.committed {
                if entry.get_entry_type() != EntryType::EntryNormal {
                    raft.group_mut().expect("the node is in a group").apply_membership(&entry);
                }
            }
        }
        if is_idle && sent.is_empty() {
            return;
        }
        for message in sent {
            if let Some(raft) = nodes.get_mut(&message.to) {
                raft.step(0, message.from, message).ok();
            }
        }
    }
}

/// A majority is responsive before and after each change. At most one voter differs, so any old
/// majority intersects any new majority (P1, P7).
/// Spec: CON-6, CON-7, CON-11, CON-13.
#[test]
fn voter_change_never_loses_majority() {
    let (mut tried, mut changed) = (0, 0);
    for state in states() {
        let after = state.next_voters(&state.responsive);
        let added = after.iter().filter(|id| !state.voters.contains(id)).count();
        let removed = state.voters.iter().filter(|id| !after.contains(id)).count();
        assert!(added + removed <= 1 && state.has_majority(&after), "{state:?}: {after:?}");
        (tried, changed) = (tried + 1, changed + added + removed);
    }
    assert!(changed * 5 > tried, "{changed} changes from {tried} states");
}

/// Control test: the check detects an arbiter that treats a mere connection as a response.
#[test]
fn change_based_on_connections_would_lose_majority() {
    assert!(states().any(|state| !state.has_majority(&state.next_voters(&[2, 3, 4]))));
}

/// Runs a closure with node 1 as the arbiter and returns its result.
fn as_arbiter<T>(
    nodes: &mut BTreeMap<RaftId, Raft>,
    gossip: &Gossip,
    action: impl FnOnce(&mut MembershipTools) -> T,
) -> T {
    let (mut lease, mut out) = (lease::Arbiter::new(2, 0), Outbox::default());
    let raft = nodes.get_mut(&1).expect("node 1 exists");
    action(&mut MembershipTools { raft, gossip, lease: &mut lease, out: &mut out })
}

/// Each step costs entries and messages, and entries committed in earlier terms may rule it out.
#[test]
fn maintenance_step_waits_for_previous_step() {
    let steps = |now, is_settled, is_undated: bool, wall: &str| {
        let (mut example, mut nodes) =
            (Example::of(State::of(&[1, 2, 3]).cluster()), State::of(&[1, 2, 3]).nodes());
        example.role.is_settled = is_settled;
        example.cluster.events = is_undated.then(Default::default).into_iter().collect();
        let ctx = Context { wall, ..example.at(now) };
        let (gossip, mut membership) = (Gossip::with_answers(&ctx, &[2, 3]), Membership::new(0));
        let writes = as_arbiter(&mut nodes, &gossip, |tools| {
            membership.maintain(&ctx, tools, false);
            tools.raft.round(now).map_or(0, |round| round.writes.len())
        });
        (membership.step_at == now, writes > 0)
    };
    assert_eq!(steps(299, true, true, "now"), (false, false));
    assert_eq!(steps(300, false, true, "now"), (false, false));
    assert_eq!(steps(300, true, true, "now"), (true, true));
    assert_eq!(
        steps(300, true, false, "now"),
        (true, false),
        "every event already has a timestamp"
    );
    assert_eq!(steps(300, true, true, ""), (true, false), "the wall-clock time is unknown");
}

/// Otherwise a voter that was unresponsive for only one second would eventually be demoted.
#[test]
fn unresponsive_time_resets_with_each_response() {
    let state = State::of(&[1, 2, 3]);
    let (example, mut nodes) = (Example::of(state.cluster()), state.nodes());
    let mut membership = Membership::new(0);
    let mut since = |now, responsive: &[RaftId]| {
        let ctx = example.at(now);
        let gossip = Gossip::with_answers(&ctx, responsive);
        as_arbiter(&mut nodes, &gossip, |tools| membership.track_unresponsive_voters(&ctx, tools));
        membership.unresponsive.get(&3).copied()
    };
    assert_eq!([since(100, &[2]), since(200, &[2])], [Some(100); 2]);
    assert_eq!([since(300, &[2, 3]), since(400, &[2])], [None, Some(400)]);
}

/// Checks whether a leave request results in a membership change, a transfer, or a poll of the
/// remaining voters.
#[test]
fn arbiter_grants_leave_request_if_majority_remains() {
    let outcome = |voters: &[RaftId], id: RaftId, has_asked: bool, is_arbiter| {
        let (mut example, mut nodes) =
            (Example::of(State::of(voters).cluster()), State::of(voters).nodes());
        example.role.is_arbiter = is_arbiter;
        let (ctx, mut membership) = (example.at(1_000), Membership::new(0));
        membership.leaving.extend(has_asked.then_some((id, 999)));
        let gossip = Gossip::with_answers(&ctx, &voters[1..]);
        as_arbiter(&mut nodes, &gossip, |tools| {
            membership.leave_requested(&ctx, tools, id);
            let group = tools.raft.group().expect("the node is in a group");
            let polls = !has_asked && membership.leaving.contains_key(&id);
            (group.has_pending_conf(), group.is_transferring(), polls)
        })
    };
    let all = &[1, 2, 3][..];
    assert_eq!(
        outcome(all, 3, false, true),
        (false, false, true),
        "the remaining voters are polled first"
    );
    assert_eq!(outcome(all, 3, true, true), (true, false, false));
    assert_eq!(outcome(&[1, 2], 2, true, true), (true, false, false));
    assert_eq!(
        outcome(all, 1, true, true),
        (false, true, false),
        "the arbiter role is transferred first"
    );
    let nothing = (false, false, false);
    assert_eq!(outcome(all, 3, true, false), nothing, "the node is no longer the arbiter");
    assert_eq!(outcome(all, 4, false, true), nothing, "the member is not a voter");
    assert_eq!(outcome(&[1], 1, false, true), nothing, "the member is the only voter");
}

/// Responses to an old request must not be used for the next request.
#[test]
fn leave_request_is_cleared_when_demoted_or_withdrawn() {
    let (example, mut nodes) =
        (Example::of(State::of(&[1, 2, 3]).cluster()), State::of(&[1, 2, 3]).nodes());
    let ctx = example.at(1_000);
    let mut gossip = Gossip::with_answers(&ctx, &[2, 3]);
    for (raft_id, leaving) in [(2, false), (3, true), (4, true)] {
        let facts = Facts { raft_id, name: format!("n{raft_id}"), leaving, ..Facts::default() };
        gossip.receive(&ctx, &mut Outbox::default(), facts.into());
    }
    let mut membership = Membership::new(0);
    membership.leaving = [2, 3, 4].map(|id| (id, 999)).into();
    as_arbiter(&mut nodes, &gossip, |tools| membership.check_leave_requests(&ctx, tools));
    assert_eq!(membership.leaving.into_keys().collect::<Vec<RaftId>>(), [3]);
}

#[test]
fn arbiter_role_moves_away_from_established_holder() {
    let transfers = |now, purpose, voters: &[RaftId]| {
        let (state, lease) = (State::of(voters), Some(Lease::new(1, 4, 6_000, purpose)));
        let example = Example::of(ClusterState { lease, ..state.cluster() });
        let (ctx, mut nodes) = (example.at(now), state.nodes());
        let (gossip, mut membership) =
            (Gossip::with_answers(&ctx, &state.responsive), Membership::new(0));
        as_arbiter(&mut nodes, &gossip, |tools| {
            membership.transfer_away_from_holder(&ctx, tools);
            tools.raft.is_busy()
        })
    };
    assert!(
        transfers(3_000, Purpose::Lead, &[1, 2, 3]) && !transfers(2_999, Purpose::Lead, &[1, 2, 3])
    );
    assert!(!transfers(3_000, Purpose::Initialise, &[1, 2, 3]), "the holder is not the leader yet");
    assert!(
        !transfers(3_000, Purpose::Lead, &[1, 2]),
        "losing either of two voters loses the quorum"
    );
}

/// A voter with a stalled disk cannot take over, and raft-rs drops all proposals during a transfer.
#[test]
fn arbiter_being_demoted_backs_off_between_transfers() {
    let transfers = |now| {
        let state = State { without_vote: Some(1), ..State::of(&[1, 2, 3]) };
        let (example, mut nodes) = (Example::of(state.cluster()), state.nodes());
        let (ctx, mut membership) = (example.at(now), Membership::new(0));
        let gossip = Gossip::with_answers(&ctx, &state.responsive);
        as_arbiter(&mut nodes, &gossip, |tools| {
            membership.demote_superfluous_voter(&ctx, tools);
            tools.raft.is_busy()
        })
    };
    assert!(transfers(3_000) && !transfers(2_999));
}

#[test]
fn manual_arbiter_transfer_requires_voter() {
    let transfers = |is_settled, is_busy: bool, to| {
        let (mut example, mut nodes) =
            (Example::of(State::of(&[1, 2, 3]).cluster()), State::of(&[1, 2, 3]).nodes());
        example.role.is_settled = is_settled;
        let raft = nodes.get_mut(&1).expect("node 1 exists");
        if is_busy {
            raft.change(ConfChangeType::AddLearnerNode, 4, Vec::new());
        }
        let mut membership = Membership::new(0);
        membership.hand_over_to(&example.at(1_000), raft, to);
        membership.transfer_at == 1_000
    };
    assert!(transfers(true, false, 3));
    assert!(!transfers(false, false, 3) && !transfers(true, true, 3) && !transfers(true, false, 9));
}

/// The arbiter's write starts at 1 s and never completes. The others have the entry and continue.
#[test]
fn arbiter_with_stalled_disk_transfers_then_steps_down() {
    let (example, mut nodes) =
        (Example::of(State::of(&[1, 2, 3]).cluster()), State::of(&[1, 2, 3]).nodes());
    let gossip = Gossip::with_answers(&example.at(1_000), &[2, 3]);
    let raft = nodes.get_mut(&1).expect("node 1 exists");
    raft.put(&example.at(1_000), Command::PatchConfig { patch: serde_json::Value::Null });
    for message in raft.round(1_000).expect("the node is in a group").messages {
        let to = nodes.get_mut(&message.to).expect("the recipient exists");
        assert_eq!(to.step(1_000, 1, message), Ok(()));
    }
    deliver(&mut nodes);
    let mut membership = Membership::new(0);
    let mut after = |ms: Millis| {
        let ctx = example.at(1_000 + ms);
        as_arbiter(&mut nodes, &gossip, |tools| {
            membership.step_down_when_disk_stuck(&ctx, tools);
            (tools.raft.is_busy(), tools.raft.role().is_arbiter)
        })
    };
    let bound = example.at(0).stuck_ms();
    assert_eq!((after(5_000), after(5_001)), ((false, true), (true, true)));
    assert_eq!((after(2 * bound), after(2 * bound + 1)), ((true, true), (false, false)));
}

/// Returns the successor of arbiter 1 in a group of three, given the nodes that are `connected` to
/// it. If `lags` is true, node 3 lacks one entry.
fn next_arbiter(cluster: ClusterState, connected: &[RaftId], lags: bool) -> Option<RaftId> {
    let (example, mut nodes) = (Example::of(cluster), State::of(&[1, 2, 3]).nodes());
    let ctx = example.at(1_000);
    if lags {
        let away = nodes.remove(&3).expect("node 3 exists");
        let command = Command::PatchConfig { patch: serde_json::Value::Null };
        nodes.get_mut(&1).expect("node 1 exists").put(&ctx, command);
        deliver(&mut nodes);
        nodes.insert(3, away);
    }
    let (gossip, mut membership) = (Gossip::with_answers(&ctx, connected), Membership::new(0));
    as_arbiter(&mut nodes, &gossip, |tools| membership.transfer_to_best_voter(&ctx, tools));
    deliver(&mut nodes);
    nodes.iter().find(|(_, raft)| raft.role().is_arbiter).map(|(id, _)| *id)
}

#[test]
fn next_arbiter_is_up_to_date_voter_without_lease() {
    let cluster = || State::of(&[1, 2, 3]).cluster();
    assert_eq!(next_arbiter(cluster(), &[2, 3], false), Some(3));
    assert_eq!(next_arbiter(cluster(), &[2], false), Some(2));
    assert_eq!(next_arbiter(cluster(), &[2, 3], true), Some(2));
    let without_vote = [3].into();
    let excluded = ClusterState { without_vote, ..cluster() };
    assert_eq!(next_arbiter(excluded, &[2, 3], false), Some(2));
    let lease = Some(Lease::new(3, 4, 6_000, Purpose::Lead));
    assert_eq!(next_arbiter(ClusterState { lease, ..cluster() }, &[2, 3], false), Some(2));
}

/// Node 3 lost its state directory and rejoined as node 4.
#[test]
fn member_rejoining_with_new_id_replaces_old_id() {
    let state = State { responsive: vec![2], ..State::of(&[1, 2, 3]) };
    let voters = |responsive: &[RaftId], is_back: bool| {
        let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
        let mut cluster = ClusterState { lease, ..state.cluster() };
        let former = cluster.members[&3].clone();
        cluster.members.extend(is_back.then_some((4, former)));
        state.next_voters_in(cluster, responsive)
    };
    assert_eq!(voters(&[2, 4], true), [1, 2]);
    assert_eq!(voters(&[2], false), [1, 2, 3], "the member may return under its old ID");
    assert_eq!(voters(&[2, 3, 4], true), [1, 2, 3], "both IDs are running");
    assert_eq!(voters(&[4], true), [1, 2, 3], "the remaining voters would have no quorum");
}

/// An arbiter is demoted only by its successor.
#[test]
fn dead_voter_is_demoted_but_arbiter_never_demotes_itself() {
    let five =
        State { learners: vec![6], responsive: vec![2, 3, 6], ..State::of(&[1, 2, 3, 4, 5]) };
    assert_eq!(five.next_voters(&five.responsive), [1, 2, 3, 5]);
    let three = State { without_vote: Some(1), ..State::of(&[1, 2, 3]) };
    assert_eq!(three.next_voters(&three.responsive), [1, 2, 3]);
    let four = State::of(&[1, 2, 3, 4]);
    assert_eq!(four.next_voters(&[2]), [1, 2, 3, 4], "half of the voters are not a majority");
}

/// The operator may have shut the node down temporarily.
#[test]
fn dead_voter_is_not_demoted_during_pause() {
    let five =
        State { learners: vec![6], responsive: vec![2, 3, 6], ..State::of(&[1, 2, 3, 4, 5]) };
    let paused = ClusterState { pause: Some(Pause::default()), ..five.cluster() };
    assert_eq!(five.next_voters_in(paused, &five.responsive), [1, 2, 3, 4, 5]);
}

/// The learner has just given up its vote, and would become an unresponsive voter if promoted.
#[test]
fn stopping_learner_is_not_promoted() {
    let state = State { learners: vec![3], responsive: vec![2, 3], ..State::of(&[1, 2]) };
    let (example, nodes) = (Example::of(state.cluster()), state.nodes());
    let ctx = example.at(1_000);
    let candidate = |leaving| {
        let mut gossip = Gossip::with_answers(&ctx, &[2, 3]);
        let facts = Facts { raft_id: 3, name: String::from("n3"), leaving, ..Facts::default() };
        gossip.receive(&ctx, &mut Outbox::default(), facts.into());
        votes::learner_that_can_vote(&ctx, &nodes[&1], &gossip)
    };
    assert_eq!((candidate(false), candidate(true)), (Some(3), None));
}

#[test]
fn learner_is_promotable_once_nearly_caught_up() {
    let state = |responsive: &[RaftId]| State {
        learners: vec![3],
        responsive: responsive.to_vec(),
        ..State::of(&[1, 2])
    };
    let example = Example::of(state(&[2]).cluster());
    let ctx = example.at(1_000);
    let gossip = Gossip::with_answers(&ctx, &[2, 3]);
    let candidate =
        |nodes: &BTreeMap<RaftId, Raft>| votes::learner_that_can_vote(&ctx, &nodes[&1], &gossip);
    assert_eq!(candidate(&state(&[2]).nodes()), None, "the learner has never responded");
    let mut nodes = state(&[2, 3]).nodes();
    assert_eq!(candidate(&nodes), Some(3));
    nodes.remove(&3);
    let raft = nodes.get_mut(&1).expect("node 1 exists");
    for _ in 0..30 {
        raft.put(&ctx, Command::PatchConfig { patch: serde_json::Value::Null });
    }
    deliver(&mut nodes);
    assert_eq!(candidate(&nodes), None, "the learner is behind");
    let mut nodes = State::of(&[1, 2]).nodes();
    let raft = nodes.get_mut(&1).expect("node 1 exists");
    raft.change(ConfChangeType::AddLearnerNode, 3, Vec::new());
    deliver(&mut nodes);
    assert_eq!(
        candidate(&nodes),
        None,
        "the learner was just added and is only assumed to be active"
    );
}

#[test]
fn leader_has_quorum_while_majority_responded_recently() {
    for voters in [&[1, 2][..], &[1, 2, 3]] {
        let mut nodes = State::of(voters).nodes();
        assert!(
            !nodes[&2].group().is_some_and(Group::has_active_majority),
            "node 2 is not the Raft leader"
        );
        let raft = nodes.get_mut(&1).expect("node 1 exists");
        assert!(raft.leader_has_changed() && !raft.leader_has_changed());
        let group = raft.group_mut().expect("the node is in a group");
        assert!(group.has_active_majority());
        (0..ELECTION_TICKS).for_each(|_| group.tick(false));
        assert!(group.is_leader() && !group.has_active_majority());
    }
}

/// raft-rs waits forever for the response to a snapshot. Node 3 sends only injected responses.
#[test]
fn lost_snapshot_is_resent() {
    let mut nodes = State { learners: vec![3], ..State::of(&[1, 2]) }.nodes();
    let triggers_snapshot = |nodes: &mut BTreeMap<RaftId, Raft>, kind| {
        let raft = nodes.get_mut(&1).expect("node 1 exists");
        let mut responsive = Message::default();
        responsive.set_msg_type(kind);
        (responsive.from, responsive.to) = (3, 1);
        responsive.term = raft.group().expect("the node is in a group").term();
        // The log of node 3 is empty.
        (responsive.index, responsive.reject) = (1, kind == MessageType::MsgAppendResponse);
        assert_eq!(raft.step(0, 3, responsive), Ok(()));
        let sent = raft.round(0).expect("the node is in a group").messages;
        sent.iter().any(|message| message.get_msg_type() == MessageType::MsgSnapshot)
    };
    let pass = |nodes: &mut BTreeMap<RaftId, Raft>, ticks: u64| {
        for _ in 0..ticks {
            nodes
                .get_mut(&1)
                .and_then(Raft::group_mut)
                .expect("the node is in a group")
                .tick(false);
            deliver(nodes);
        }
    };
    assert!(triggers_snapshot(&mut nodes, MessageType::MsgAppendResponse));
    pass(&mut nodes, 60);
    assert!(
        !triggers_snapshot(&mut nodes, MessageType::MsgHeartbeatResponse),
        "the snapshot may still be installing"
    );
    pass(&mut nodes, 1);
    assert!(triggers_snapshot(&mut nodes, MessageType::MsgHeartbeatResponse));
}

#[test]
fn arbiter_role_is_not_transferred_to_stopping_voter() {
    let (example, mut nodes) =
        (Example::of(State::of(&[1, 2, 3]).cluster()), State::of(&[1, 2, 3]).nodes());
    let (ctx, mut membership) = (example.at(1_000), Membership::new(0));
    let mut gossip = Gossip::with_answers(&ctx, &[2, 3]);
    let facts = Facts { raft_id: 3, name: "n3".into(), leaving: true, ..Facts::default() };
    gossip.receive(&ctx, &mut Outbox::default(), facts.into());
    as_arbiter(&mut nodes, &gossip, |tools| membership.transfer_to_best_voter(&ctx, tools));
    deliver(&mut nodes);
    assert!(nodes[&2].role().is_arbiter);
}
