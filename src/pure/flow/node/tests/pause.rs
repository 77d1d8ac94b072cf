//! Tests the node flow while the cluster is paused.
use super::*;

/// Returns the next state of a node flow in `state` when it receives a situation in which the
/// cluster is paused.
fn paused(state: &str, known: Node, change: impl FnOnce(&mut Situation)) -> State {
    let (_, step) = Machine::start(known);
    let (mut node, _) = Machine::resume(Record { to: state.to_owned(), ..step.record });
    let mut situation = Situation { cluster: cluster(Some("771")), ..Situation::default() };
    situation.policy.paused = true;
    situation.lease = LeaseStatus::Mine { epoch: 4, creates: false };
    situation.local = LocalServer { armed: Some(4), guarded: true, ..server(Some(false)) };
    change(&mut situation);
    node.handle(Input::Event(Event::SituationChanged(Box::new(situation))));
    node.state()
}

/// Spec: PA-2, PA-10, PA-16, PA-35, PA-36, PA-37, PA-44.
#[test]
fn paused_leader_is_left_unchanged() {
    let leads = || Node { epoch: 4, ..Node::default() };
    let leading = |change: fn(&mut Situation)| paused("leading", leads(), change);
    assert_eq!(leading(|_| {}), State::Leading);
    assert_eq!(
        leading(|s| s.local.data_is_gone = true),
        State::Leading,
        "the problem is only reported"
    );
    assert_eq!(
        leading(|s| s.local.postmaster_alive = false),
        State::Inspecting,
        "PostgreSQL is not restarted"
    );
    assert_eq!(
        leading(|s| s.requests.stop = true),
        State::GivingUpVote,
        "the server keeps running"
    );
    let resumed = |s: &mut Situation| (s.requests.stop, s.policy.pause_ends) = (true, true);
    assert_eq!(leading(resumed), State::ShuttingDown, "the guard would kill the server");
    let step = |s: &mut Situation| s.sync.step = Some(SyncStep::Apply(String::new()));
    assert_eq!(
        leading(step),
        State::AdjustingSync,
        "otherwise commits would wait for a missing standby"
    );
    let manual = |s: &mut Situation| (s.local.armed, s.local.guarded) = (None, false);
    assert_eq!(leading(manual), State::Recovering, "recovery arms the guard");
    let just_restarted = |s: &mut Situation| {
        (s.lease, s.local.armed, s.local.guarded) = (LeaseStatus::Nobody, None, false);
    };
    assert_eq!(
        leading(just_restarted),
        State::Leading,
        "the daemon and the guard have just restarted"
    );
    let partitioned = |s: &mut Situation| (s.lease, s.local.guarded) = (LeaseStatus::Nobody, false);
    assert_eq!(leading(partitioned), State::Demoting, "the guard was never notified of the pause");
    let replaced = |s: &mut Situation| s.lease = LeaseStatus::Theirs { leader: None };
    assert_eq!(leading(replaced), State::Demoting, "the operator chose another leader");
}

#[test]
fn former_leader_stops_only_server_that_may_be_primary() {
    let next = |in_recovery, knows_pause| {
        paused("leading", Node { epoch: 4, ..Node::default() }, |s| {
            (s.lease, s.local) = (LeaseStatus::Theirs { leader: None }, server(in_recovery));
            s.policy.paused = knows_pause;
        })
    };
    assert_eq!([next(Some(true), true), next(Some(true), false)], [State::Inspecting; 2]);
    assert_eq!([next(Some(false), true), next(None, true)], [State::Demoting; 2]);
}

/// Spec: PA-42.
#[test]
fn running_operations_continue_during_pause() {
    for state_name in [State::Promoting, State::Recovering, State::SwitchingOver] {
        assert_eq!(
            paused(state_name.text(), Node { epoch: 4, ..Node::default() }, |_| {}),
            state_name
        );
    }
    let follows = |s: &mut Situation| {
        s.lease = LeaseStatus::Theirs { leader: Some("n2".into()) };
        s.local = server(Some(true));
    };
    for state_name in [State::Building, State::Rebuilding] {
        assert_eq!(paused(state_name.text(), Node::default(), follows), state_name);
    }
}

/// The next daemon would not start PostgreSQL during the pause, and a leader's daemon would have
/// released the lease.
/// Spec: PA-12.
#[test]
fn daemon_finishes_restart_before_stopping_during_pause() {
    let stops = |pause_ends| {
        paused("restarting", Node { epoch: 4, ..Node::default() }, |s| {
            (s.requests.stop, s.local.postmaster_alive) = (true, false);
            s.policy.pause_ends = pause_ends;
        })
    };
    assert_eq!((stops(false), stops(true)), (State::Restarting, State::ShuttingDown));
}

/// Spec: PA-9, PA-19, PA-55.
#[test]
fn diverged_replica_is_rewound_only_after_pause() {
    let diverged = |paused| {
        let known = Node { paused, ..Node::default() };
        let report = Report::Diverged { yes: true, because: String::new() };
        let allowed =
            |guard| known.allows(guard, &Input::Done { visit: 0, report: report.clone() });
        (allowed(Guard::HasDiverged), allowed(Guard::HasDivergedInPause))
    };
    assert_eq!((diverged(false), diverged(true)), ((true, false), (false, true)));
    let known = || Node { paused: true, ..Node::default() };
    let follows = |s: &mut Situation, paused| {
        s.lease = LeaseStatus::Theirs { leader: Some("n2".into()) };
        s.local = server(Some(true));
        s.policy.paused = paused;
    };
    let waits = paused("divergence_unknown", known(), |s| follows(s, true));
    let resumed = paused("divergence_unknown", known(), |s| follows(s, false));
    assert_eq!((waits, resumed), (State::DivergenceUnknown, State::Comparing));
}

/// The leader did not respond, and this standby was promoted manually in the meantime. It is left
/// alone only while the pause lasts.
/// Spec: PA-46.
#[test]
fn comparing_standby_tracks_start_and_end_of_pause() {
    for state_name in [State::Comparing, State::DivergenceUnknown] {
        let manual = |is_paused| {
            let known = Node { paused: true, ..Node::default() };
            paused(state_name.text(), known, |s| {
                s.lease = LeaseStatus::Theirs { leader: Some("n2".into()) };
                (s.local, s.policy.paused) = (server(Some(false)), is_paused);
            })
        };
        assert_eq!((manual(true), manual(false)), (state_name, State::Demoting));
        let (_, step) = Machine::start(Node::default());
        let (mut node, _) = Machine::resume(Record { to: state_name.text().into(), ..step.record });
        let visit = node.visit();
        let Input::Event(Event::SituationChanged(mut begins)) = situation_changed(None) else {
            panic!("expected a situation event")
        };
        begins.policy.paused = true;
        node.handle(Input::Event(Event::SituationChanged(begins)));
        assert_eq!(
            (node.visit(), node.knowledge().paused),
            (visit, true),
            "the operation continues"
        );
    }
}

/// Spec: PA-20, PA-45.
#[test]
fn pause_keeps_standby_leader_and_primary_in_their_roles() {
    let remote = || Some(Remote::default());
    let known = |remote| Node { epoch: 4, remote, ..Node::default() };
    let follows = |s: &mut Situation| {
        (s.standby.remote, s.local) = (remote(), server(Some(true)));
    };
    assert_eq!(paused("standby_leading", known(remote()), follows), State::StandbyLeading);
    let is_named = |s: &mut Situation| s.standby.remote = remote();
    assert_eq!(
        paused("leading", known(None), is_named),
        State::Leading,
        "the primary steps down only after the pause"
    );
    let resumed = |s: &mut Situation| (s.standby.remote, s.policy.paused) = (remote(), false);
    assert_eq!(paused("leading", known(None), resumed), State::SteppingDown);
}
