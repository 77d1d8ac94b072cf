//! Tests the transitions of the node flow.
mod failover;
mod pause;

use super::*;
use crate::chart::Name;
use crate::cluster::facts::DataDirectory;
use crate::cluster::state::Sync;
use crate::cluster::state::command::Command;
use crate::machine::{Machine, Record};
use crate::node::situation::{KnownCluster, LeaseStatus, LocalServer, Requests, SyncStatus};
use crate::operation::FlowInput;
use crate::postgres::wal::lsn::Lsn;

pub(super) fn source(member: &str) -> Source {
    Source { member: member.into(), host: "h".into(), port: 1, slot: None }
}

pub(super) fn cluster(system_identifier: Option<&str>) -> KnownCluster {
    let system_identifier = system_identifier.map(str::to_owned);
    KnownCluster { system_identifier, ..KnownCluster::default() }
}

/// Returns a running server.
pub(super) fn server(in_recovery: Option<bool>) -> LocalServer {
    LocalServer { postmaster_alive: true, in_recovery, ..LocalServer::default() }
}

/// Returns a replica that follows member b.
fn following() -> Machine<Node> {
    let known = Node { upstream: Some(source("b")), ..Node::default() };
    let (_, step) = Machine::start(known);
    Machine::resume(Record { to: String::from("following"), ..step.record }).0
}

fn situation_changed(leader: Option<&str>) -> Input<Node> {
    let situation = Situation {
        lease: LeaseStatus::Theirs { leader: leader.map(str::to_string) },
        cluster: cluster(Some("771")),
        upstream: leader.map(source),
        local: server(Some(true)),
        ..Situation::default()
    };
    Input::Event(Event::SituationChanged(Box::new(situation)))
}

/// PostgreSQL eventually exits when its data directory is gone, but commits that it acknowledges
/// until then are not stored on any disk.
/// Spec: I-2.
#[test]
fn node_steps_down_when_data_directory_is_gone() {
    for (state_name, left) in [("leading", State::ReleasingLease), ("following", State::Demoting)] {
        let (_, step) = Machine::start(Node::default());
        let record = Record { to: state_name.to_owned(), ..step.record };
        let (mut node, _) = Machine::resume(record);
        let lease = match state_name {
            "leading" => LeaseStatus::Mine { epoch: 0, creates: false },
            _ => LeaseStatus::Theirs { leader: Some(String::from("b")) },
        };
        let situation_changed = |data_is_gone| {
            Input::Event(Event::SituationChanged(Box::new(Situation {
                lease: lease.clone(),
                cluster: cluster(Some("771")),
                local: LocalServer { data_is_gone, ..server(Some(state_name != "leading")) },
                ..Situation::default()
            })))
        };
        node.handle(situation_changed(false));
        assert_eq!(node.state().to_string(), state_name);
        node.handle(situation_changed(true));
        assert_eq!(node.state(), left);
    }
}

/// Spec: HK-3.
#[test]
fn declined_pre_promote_releases_lease_and_keeps_standby() {
    for (state, next) in [("declined", State::Withdrawing), ("promoted", State::Leading)] {
        let (_, step) = Machine::start(Node::default());
        let (mut node, _) = Machine::resume(Record { to: "promoting".into(), ..step.record });
        let visit = node.visit();
        let report = Report::Ended { flow: "promote".into(), state: state.into() };
        node.handle(Input::Done { visit, report });
        assert_eq!(node.state(), next);
    }
}

/// Checks promise P1.
#[test]
fn every_leader_state_demotes_when_lease_is_lost() {
    for state_name in [
        "initialising",
        "promoting",
        "leading",
        "rejecting_switchover",
        "adjusting_sync",
        "stepping_down",
        "forgetting_remote",
        "recovering",
        "switching_over",
    ] {
        let (_, step) = Machine::start(Node::default());
        let (mut node, _) = Machine::resume(Record { to: state_name.into(), ..step.record });
        let mut input = situation_changed(Some("b"));
        if let ("leading", Input::Event(Event::SituationChanged(it))) = (state_name, &mut input) {
            it.local = server(Some(false));
        }
        node.handle(input);
        assert_eq!(node.state(), State::Demoting, "{state_name}");
    }
}

/// An armed guard would stop the standby when the lease expires.
/// Spec: HK-3.
#[test]
fn guard_is_disarmed_after_declined_promotion() {
    let (_, step) = Machine::start(Node::default());
    let (mut node, first_step) =
        Machine::resume(Record { to: "withdrawing".into(), ..step.record });
    assert!(format!("{first_step:?}").contains("DisarmGuard"), "{first_step:?}");
    let visit = node.visit();
    node.handle(Input::Done { visit, report: Report::Done });
    assert_eq!(node.state(), State::ReturningLease);
}

/// Spec: SC-23.
#[test]
fn upstream_is_kept_while_leader_is_unknown() {
    let mut node = following();
    node.handle(situation_changed(None));
    assert_eq!((node.state(), &node.knowledge().upstream), (State::Following, &Some(source("b"))));
    node.handle(situation_changed(Some("c")));
    assert_eq!(
        (node.state(), &node.knowledge().upstream),
        (State::Retargeting, &Some(source("c")))
    );
}

/// The standby's WAL position is final only after it has stopped receiving WAL (P2).
#[test]
fn standby_detaches_from_possibly_suspended_leader() {
    let sync = SyncStatus { ended_at: 30, ..SyncStatus::default() };
    let (cluster, local) = (cluster(Some("771")), server(Some(true)));
    let over = Situation { cluster, local, sync, ..Situation::default() };
    let ends = || Input::Event(Event::SituationChanged(Box::new(over.clone())));
    let mut node = following();
    let visit = node.handle(ends()).expect("the standby detaches").record.visit;
    let known = node.knowledge();
    assert_eq!((node.state(), &known.upstream), (State::Detaching, &None));
    assert_eq!(known.detached_at, 0);
    node.handle(Input::Done { visit, report: Report::Done });
    assert_eq!((node.state(), node.knowledge().detached_at), (State::Following, 30));
    assert!(node.handle(ends()).is_none(), "the standby detaches only once");
    let sync = SyncStatus { ended_at: 60, ..SyncStatus::default() };
    let next = Situation { sync, ..over.clone() };
    node.handle(Input::Event(Event::SituationChanged(Box::new(next))));
    assert_eq!(node.state(), State::Detaching, "the next leader may be suspended as well");
}

/// The daemon has restarted and has not yet applied the Raft log as far as before (P2).
#[test]
fn detached_leader_is_not_followed_again() {
    let node = Node { detached_at: 30, ..Node::default() };
    let follows = |version| {
        let lease = LeaseStatus::Theirs { leader: Some("b".into()) };
        let sync = SyncStatus { version, ..SyncStatus::default() };
        let led = Situation { lease, sync, upstream: Some(source("b")), ..Situation::default() };
        let event = node.event_of(Occurrence::Situation(&led)).expect("the flow has this event");
        assert!(matches!(&event, Event::SituationChanged(journaled) if **journaled == led));
        node.allows(Guard::UpstreamChanged, &Input::Event(event))
    };
    assert_eq!((follows(29), follows(31)), (false, true));
}

/// A replica that is not streaming is compared once with each timeline of its leader.
#[test]
fn replica_behind_leader_timeline_is_compared_again() {
    let mut node = following();
    let left_past = |at: Option<u32>, past| {
        let Input::Event(Event::SituationChanged(mut situation)) = situation_changed(Some("b"))
        else {
            panic!()
        };
        situation.timeline_behind_since = at.map(Into::into);
        situation.timeline_diverged_from = past;
        Input::Event(Event::SituationChanged(situation))
    };
    let left = |at| left_past(at, None);
    node.handle(left(None));
    assert_eq!(node.state(), State::Following);
    let visit = node.handle(left(Some(2))).expect("a transition occurs").record.visit;
    assert_eq!(node.state(), State::Comparing);
    let report = Report::Diverged { yes: false, because: String::new() };
    node.handle(Input::Done { visit, report });
    node.handle(left(Some(2)));
    assert_eq!(node.state(), State::Following);
    // The replica was lagging, and has since replayed WAL that the leader never had.
    let visit = node.handle(left_past(Some(2), Some(2))).expect("a transition occurs").record.visit;
    assert_eq!(node.state(), State::Comparing);
    let report = Report::Diverged { yes: false, because: String::new() };
    node.handle(Input::Done { visit, report });
    node.handle(left_past(Some(2), Some(2)));
    assert_eq!(node.state(), State::Following, "the replica is compared only once");
    node.handle(left(Some(3)));
    assert_eq!(node.state(), State::Comparing);
}

/// Returns a node that has just inspected its data, and learns that member b leads.
fn decides(was_primary: bool, local: LocalServer) -> Machine<Node> {
    let (system_identifier, timeline, lsn, clean) = ("771".into(), 1, Lsn(0), false);
    let data = DataDirectory::Present { system_identifier, timeline, lsn, was_primary, clean };
    let inspection = Inspection { data, ..Inspection::default() };
    let (_, step) = Machine::start(Node { inspection, ..Node::default() });
    let (mut node, _) = Machine::resume(Record { to: "deciding".into(), ..step.record });
    let Input::Event(Event::SituationChanged(situation)) = situation_changed(Some("b")) else {
        panic!("the input is a situation")
    };
    node.handle(Input::Event(Event::SituationChanged(Box::new(Situation { local, ..*situation }))));
    node
}

/// A start would change the control file of a former primary, on which its comparison relies.
#[test]
fn only_standby_is_started_while_leader_is_not_ready() {
    for (was_primary, next) in [(false, State::StandingBy), (true, State::Inspecting)] {
        let mut node = decides(was_primary, LocalServer::default());
        node.handle(Input::Elapsed { visit: node.visit(), delay: Delay::LeaderDelay });
        assert_eq!(node.state(), next);
    }
}

/// Checks promise P9.
#[test]
fn recovering_standby_is_stopped_only_if_it_has_diverged() {
    for (yes, next) in [(false, State::Following), (true, State::Rejoining)] {
        let mut node = decides(false, server(None));
        assert_eq!(node.state(), State::Retargeting);
        for report in [Report::Done, Report::Diverged { yes, because: String::new() }] {
            node.handle(Input::Done { visit: node.visit(), report });
        }
        assert_eq!(node.state(), next);
    }
}

/// A start has no time limit, so the operator must be able to end it.
#[test]
fn forced_reinitialization_ends_wait_for_start() {
    for state_name in ["rejoining", "restarting"] {
        let (_, step) = Machine::start(Node { upstream: Some(source("b")), ..Node::default() });
        let (mut node, _) = Machine::resume(Record { to: state_name.into(), ..step.record });
        let mut input = situation_changed(Some("b"));
        if let Input::Event(Event::SituationChanged(situation)) = &mut input {
            situation.requests.reinitialize = true;
        }
        node.handle(input);
        assert_eq!(node.state(), State::Rebuilding, "{state_name}");
    }
}

/// Returns the next state when the daemon is asked to stop while a server that it did not start is
/// unresponsive.
fn stop_with_unresponsive_server(state_name: &str, unmanaged: bool) -> State {
    let inspection = Inspection { unmanaged, postmaster_alive: true, ..Inspection::default() };
    let (_, step) = Machine::start(Node { inspection, ..Node::default() });
    let (mut node, _) = Machine::resume(Record { to: state_name.to_owned(), ..step.record });
    let lease = match state_name {
        "leading" | "adjusting_sync" => LeaseStatus::Mine { epoch: 0, creates: false },
        _ => LeaseStatus::Theirs { leader: None },
    };
    let situation = Situation {
        lease,
        cluster: cluster(Some("771")),
        local: server(None),
        requests: Requests { stop: true, ..Requests::default() },
        ..Situation::default()
    };
    node.handle(Input::Event(Event::SituationChanged(Box::new(situation))));
    node.state()
}

/// The server was adopted long ago, and a slow response does not make it foreign. If it were left
/// running, the guard would kill it and the lease would have to expire.
#[test]
fn unresponsive_adopted_server_is_stopped_with_daemon() {
    for state_name in ["leading", "following", "adjusting_sync"] {
        assert_eq!(
            stop_with_unresponsive_server(state_name, true),
            State::ShuttingDown,
            "{state_name}"
        );
    }
}

/// A server not known to be managed keeps running. The shutdown awaits a running inspection.
#[test]
fn unadopted_server_keeps_running_when_daemon_stops() {
    for state_name in ["waiting_to_retry", "deciding", "blocked", "disarming"] {
        assert_eq!(
            stop_with_unresponsive_server(state_name, true),
            State::GivingUpVote,
            "{state_name}"
        );
    }
    for state_name in ["waiting_to_retry", "blocked", "disarming"] {
        assert_eq!(
            stop_with_unresponsive_server(state_name, false),
            State::ShuttingDown,
            "{state_name}"
        );
    }
    for unmanaged in [true, false] {
        assert_eq!(stop_with_unresponsive_server("inspecting", unmanaged), State::Inspecting);
    }
}

/// If the data belonged to a cluster before, or a cluster exists by now, there could be two
/// writers.
/// Spec: A-1.
#[test]
fn running_primary_is_left_alone_until_cluster_exists() {
    let next_state = |numbered, initialized: Option<&str>| {
        let inspection = Inspection {
            unmanaged: true,
            numbered,
            postmaster_alive: true,
            ..Inspection::default()
        };
        let (_, step) = Machine::start(Node { inspection, ..Node::default() });
        let (mut node, _) = Machine::resume(Record { to: "deciding".to_owned(), ..step.record });
        let situation = Situation {
            cluster: cluster(initialized),
            local: server(Some(false)),
            ..Situation::default()
        };
        node.handle(Input::Event(Event::SituationChanged(Box::new(situation))));
        node.state()
    };
    assert_eq!(next_state(false, None), State::Deciding);
    assert_eq!(next_state(true, None), State::Demoting);
    assert_eq!(next_state(false, Some("771")), State::Demoting);
}

/// A replica build chooses the upstream of the new server itself. The node's previous upstream does
/// not describe that server and would leave it without an upstream.
#[test]
fn leaving_build_state_resets_upstream() {
    let building = CHART.states.iter().position(|state| state.name == "building").expect("a state");
    for edge in CHART.edges_of(building).filter(|edge| edge.target.is_some()) {
        let actions: Vec<Action> =
            edge.actions.iter().filter_map(|at| Action::from_text(&CHART.actions[*at])).collect();
        let known = actions.contains(&Action::ForgetUpstream);
        assert!(known || actions.contains(&Action::TakeReinit), "{edge:?}");
    }
}

/// A proposal in flight may list standbys that PostgreSQL is about to stop waiting for.
#[test]
fn sync_set_is_republished_before_shrinking() {
    let known = Sync { leader: "a".into(), sync_standby: vec!["b".into()], ..Sync::default() };
    let mut situation = Situation::default();
    situation.sync.step = Some(SyncStep::Apply(String::new()));
    situation.sync.barrier = Some(known.clone());
    let mut node = Node::default();
    node.take_sync_step(&situation);
    assert_eq!(node.sync_step, Some(SyncStep::Publish(Some(known.clone()))));
    node.apply_input_action(Action::NoteSyncSettled, &Input::Event(Event::PostgresDied));
    node.take_sync_step(&situation);
    assert_eq!(node.sync_step, Some(SyncStep::Apply(String::new())));

    situation.sync.step = Some(SyncStep::Publish(None));
    node.take_sync_step(&situation);
    situation.sync.step = Some(SyncStep::Apply(String::new()));
    node.take_sync_step(&situation);
    assert_eq!(
        node.sync_step,
        Some(SyncStep::Publish(Some(known))),
        "another proposal is in flight"
    );
}

/// A late proposal must not list a standby for which PostgreSQL no longer waits (P2).
#[test]
fn sync_proposal_carries_expected_version() {
    let sync_step = Some(SyncStep::Publish(None));
    let node = Node { epoch: 4, sync_step, sync_version: 9, ..Node::default() };
    let command = Command::SetSync { epoch: 4, sync: None, expected: Some(9) };
    assert_eq!(node.operation(Activity::ApplySyncStep), Operation::Propose { command });
}

#[test]
fn new_leader_clears_upstream_and_pending_reinit() {
    let (upstream, reinit) = (Some(source("b")), Some(ReinitOptions::default()));
    let mut node = Node { epoch: 3, upstream, reinit, ..Node::default() };
    let lease = LeaseStatus::Mine { epoch: 4, creates: false };
    node.take_epoch(&Situation { lease, ..Situation::default() });
    assert_eq!((node.epoch, node.upstream, node.reinit), (4, None, None));
}

/// Data left by a failed creation attempt may be removed, but an adopted cluster never (P4).
#[test]
fn created_here_is_set_only_for_own_creation_attempt() {
    let takes = |created_here, data: DataDirectory, creates| {
        let inspection = Inspection { data, ..Inspection::default() };
        let mut node = Node { created_here, inspection, ..Node::default() };
        let lease = LeaseStatus::Mine { epoch: 4, creates };
        node.take_epoch(&Situation { lease, ..Situation::default() });
        node.created_here
    };
    let data = || DataDirectory::Present {
        system_identifier: String::from("771"),
        timeline: 1,
        lsn: Lsn::default(),
        was_primary: true,
        clean: true,
    };
    assert!(takes(false, DataDirectory::Empty, true));
    assert!(takes(true, data(), true), "the daemon was restarted");
    assert!(!takes(false, data(), true), "the data existed before");
    assert!(!takes(true, DataDirectory::Empty, false), "the cluster already exists");
}

#[test]
fn actions_update_knowledge_for_later_operations() {
    let remote = Some(Remote { source: Some(source("r")), methods: Vec::new() });
    let reinit = Some(ReinitOptions::default());
    let mut node = Node { remote, reinit, stopped_here: true, ..Node::default() };
    let nothing = Input::Event(Event::PostgresDied);
    node.apply(Action::TakeRemote, &nothing);
    assert_eq!(node.upstream, Some(source("r")));
    node.apply(Action::ForgetUpstream, &nothing);
    node.apply(Action::ForgetReinit, &nothing);
    assert_eq!((&node.upstream, &node.reinit), (&None, &None));
    node.apply(Action::PermitWipe, &nothing);
    let what = String::from("reinitialize");
    assert_eq!(node.permission, Some(WipePermission::Operator { what }));
    let inspection = Inspection { postmaster_alive: true, ..Inspection::default() };
    let report = Report::Inspected(inspection.clone());
    node.apply(Action::NoteInspection, &Input::Done { visit: 1, report });
    assert_eq!((&node.inspection, &node.permission), (&inspection, &None));
    assert!(!node.stopped_here, "the server is running");
}

/// A guard that is armed on this node was armed for this node's lease.
#[test]
fn lease_and_guard_determine_led_and_stopped_flags() {
    let after = |action, epoch, modify: fn(&mut LocalServer)| {
        let mut node = Node { epoch: 4, ..Node::default() };
        let lease = LeaseStatus::Mine { epoch, creates: false };
        let mut situation = Situation { lease, ..Situation::default() };
        modify(&mut situation.local);
        node.apply(action, &Input::Event(Event::SituationChanged(Box::new(situation))));
        (node.led_when_stopped, node.stopped_here)
    };
    let led = |epoch, modify: fn(&mut LocalServer)| after(Action::TakeStanding, epoch, modify).0;
    assert!(led(4, |_| {}) && led(3, |local| local.guarded = true) && !led(3, |_| {}));
    let stopped = |modify: fn(&mut LocalServer)| after(Action::NoteOwnStop, 4, modify).1;
    assert!(stopped(|local| *local = server(Some(false))) && !stopped(|_| {}));
    assert!(!stopped(|local| local.postmaster_alive = true), "the server's role is unknown");
    assert!(stopped(|local| local.armed = Some(4)), "the guard has stopped the server");
}

/// The Raft log does not record which member was the leader on the timeline with which the cluster
/// was created or adopted.
#[test]
fn node_records_timeline_on_which_it_led() {
    let led_on = |lease, in_recovery| {
        let mut node = Node { led_on: 2, ..Node::default() };
        let local = LocalServer { timeline: 7, ..server(Some(in_recovery)) };
        let situation = Situation { lease, local, ..Situation::default() };
        let event = Event::SituationChanged(Box::new(situation));
        node.apply(Action::TakeEpoch, &Input::Event(event));
        node.led_on
    };
    let leads = || LeaseStatus::Mine { epoch: 4, creates: false };
    assert_eq!(led_on(leads(), false), 7);
    assert_eq!(led_on(leads(), true), 2, "the node is not promoted yet");
    assert_eq!(led_on(LeaseStatus::Nobody, false), 2, "the server was started manually");
}

/// Otherwise a server that exits during a later pause would be restarted.
#[test]
fn stopped_here_is_cleared_when_leading_again() {
    for state_name in ["recovering", "promoting"] {
        let (_, step) = Machine::start(Node { stopped_here: true, ..Node::default() });
        let (mut node, _) = Machine::resume(Record { to: state_name.into(), ..step.record });
        let visit = node.visit();
        node.handle(Input::Done { visit, report: Report::Done });
        let found = (node.state(), node.knowledge().stopped_here);
        assert_eq!(found, (State::Leading, false), "{state_name}");
    }
}

/// The operator's script fences the previous leader. Without it there could be two primaries (P1).
#[test]
fn promotion_input_comes_from_situation() {
    let lease = LeaseStatus::Mine { epoch: 4, creates: false };
    let mut due = Situation { lease, ..Situation::default() };
    (due.policy.pre_promote, due.cluster.reserved_timeline) = (true, 9);
    let mut node = Node::default();
    node.apply(Action::TakeEpoch, &Input::Event(Event::SituationChanged(Box::new(due))));
    let (pre_promote, start_needed, set_aside) = (true, false, 9);
    let promotion = FlowInput::Promote { epoch: 4, pre_promote, start_needed, set_aside };
    assert_eq!(node.operation(Activity::RunPromoteFlow), Operation::Run(promotion));
}
