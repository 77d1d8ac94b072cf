//! Tests that each transition guard of the `node` flow is true for the input that it checks for,
//! and false otherwise.
use super::*;
use crate::chart::{Implementation, Name};
use crate::cluster::facts::DataDirectory;
use crate::cluster::state::FailoverRequest;
use crate::cluster::sync::SyncStep;
use crate::flow::node::tests::{cluster, server, source};
use crate::flow::node::{CHART, Event};
use crate::machine::Input;
use crate::node::situation::{Demotion, HandOver, LocalServer};
use crate::operation::{Remote, Report};

/// Each transition of `deciding` corresponds to one assessment, and each assessment that requires
/// an operation has one transition. The order of the transitions is therefore irrelevant.
#[test]
fn deciding_has_one_transition_per_assessment() {
    let chart = &CHART;
    let deciding = chart.states.iter().position(|state| state.name == "deciding").expect("a state");
    let rows = chart.edges_of(deciding).filter_map(|edge| edge.guard);
    let guards = rows.filter_map(|guard| Guard::from_text(&chart.guards[guard]));
    let mut assessments: Vec<Assessment> = guards
        .map(|guard| assessed_by(guard).expect("the guard corresponds to an assessment"))
        .collect();
    assessments.sort();
    let work = Assessment::Settled as usize;
    let numbers: Vec<usize> = assessments.iter().map(|assessment| *assessment as usize).collect();
    assert_eq!(numbers, (0..work).collect::<Vec<_>>());
}

#[test]
fn only_diverged_result_triggers_rejoin() {
    let triggers_rejoin = |state: &str| {
        let report = Report::Ended { flow: "standby_leader".into(), state: state.into() };
        Node::default().allows(Guard::HasDivergedFromRemote, &Input::Done { visit: 0, report })
    };
    assert!(triggers_rejoin("diverged") && !triggers_rejoin("yielded"));
}

/// Evaluates `guard` for a primary that holds the lease of epoch 4, after applying `modify`.
fn holds(guard: Guard, modify: impl FnOnce(&mut Node, &mut Situation)) -> bool {
    let mut node = Node { epoch: 4, upstream: Some(source("b")), ..Node::default() };
    let mut situation = Situation {
        lease: LeaseStatus::Mine { epoch: 4, creates: false },
        cluster: cluster(Some("771")),
        upstream: Some(source("b")),
        local: LocalServer { armed: Some(4), guarded: true, ..server(Some(false)) },
        ..Situation::default()
    };
    modify(&mut node, &mut situation);
    let event = Event::SituationChanged(Box::new(situation));
    node.allows(guard, &Input::Event(event))
}

#[test]
fn unchanged_leader_triggers_no_transition() {
    let held = [Guard::LeadsHere, Guard::LeadsAndIsWritable];
    for (guard, name) in Guard::ALL {
        assert_eq!(holds(*guard, |_, _| {}), held.contains(guard), "{name}");
    }
}

type Modifier = fn(&mut Node, &mut Situation);

/// A single change to the base situation makes each guard hold.
#[test]
fn each_guard_holds_after_its_specific_change() {
    let cases: [(Guard, Modifier); 26] = [
        (Guard::StopAsked, |_, s| s.requests.stop = true),
        (Guard::StopsInPause, |_, s| (s.requests.stop, s.policy.paused) = (true, true)),
        (Guard::MustStartFirst, |_, s| (s.requests.stop, s.policy.paused) = (true, true)),
        (Guard::EndedInPause, |_, s| (s.local.postmaster_alive, s.policy.paused) = (false, true)),
        (Guard::EndedInPause, |_, s| {
            (s.local.postmaster_alive, s.policy.is_returning) = (false, true);
        }),
        (Guard::GuardIsMissing, |_, s| (s.local.armed, s.policy.paused) = (None, true)),
        (Guard::PauseHasBegun, |_, s| s.policy.paused = true),
        (Guard::PauseIsOver, |node, _| node.paused = true),
        (Guard::ForeignClusterRuns, |_, s| s.local.foreign = true),
        (Guard::MustStepDown, |_, s| s.standby.remote = Some(Remote::default())),
        (Guard::HasNeverFollowed, |_, s| s.standby.never_followed = true),
        (Guard::SiteIsTakenOver, |_, s| s.standby.is_taken_over = true),
        (Guard::LeaseIsLost, |node, _| node.epoch = 3),
        (Guard::LeaderChanged, |_, s| s.upstream = Some(source("c"))),
        (Guard::UpstreamChanged, |_, s| s.upstream = Some(source("c"))),
        (Guard::PostmasterIsGone, |_, s| s.local.postmaster_alive = false),
        (Guard::IsTimelineBehind, |_, s| s.timeline_behind_since = Some(2.into())),
        (Guard::IsTimelineBehind, |node, s| {
            (node.timeline_behind_since, s.timeline_behind_since) = (5, Some(4.into()));
        }),
        (Guard::DataIsGone, |_, s| s.local.data_is_gone = true),
        (Guard::DataIsBack, |node, s| {
            (node.inspection.data, s.local.data_is_back) = (DataDirectory::Empty, true);
        }),
        (Guard::RestartAsked, |_, s| s.requests.restart = true),
        (Guard::SyncStepIsDue, |_, s| s.sync.step = Some(SyncStep::Publish(None))),
        (Guard::LeadsHere, |_, s| {
            (s.standby.remote, s.standby.demotion) = (Some(Remote::default()), Demotion::Owed);
        }),
        (Guard::StopsWithoutPostgres, |node, s| {
            (node.inspection.unmanaged, s.local.in_recovery) = (true, None);
            s.requests.stop = true;
        }),
        (Guard::ReinitializeForced, |_, s| {
            s.lease = LeaseStatus::Theirs { leader: Some(String::from("b")) };
            s.requests.reinitialize = true;
        }),
        (Guard::PrimaryLostItsLease, |_, s| {
            (s.lease, s.local.guarded) = (LeaseStatus::Nobody, false);
        }),
    ];
    for (guard, modify) in cases {
        assert!(holds(guard, modify), "{guard}");
    }
}

/// Applies the same changes while another condition of the guard is not met.
#[test]
fn guard_is_false_when_any_condition_is_missing() {
    let cases: [(Guard, Modifier); 22] = [
        (Guard::DataIsBack, |_, s| s.local.data_is_back = true),
        (Guard::DataIsBack, |node, _| node.inspection.data = DataDirectory::Empty),
        (Guard::MustStepDown, |_, s| {
            (s.standby.remote, s.local.in_recovery) = (Some(Remote::default()), Some(true));
        }),
        (Guard::LeaderChanged, |node, s| (node.upstream, s.upstream) = (Some(source("c")), None)),
        (Guard::UpstreamChanged, |node, s| (node.upstream, s.upstream) = (Some(source("c")), None)),
        (Guard::IsTimelineBehind, |node, s| {
            (node.timeline_behind_since, s.timeline_behind_since) = (2, Some(2.into()));
        }),
        (Guard::IsTimelineBehind, |node, s| {
            (node.upstream, s.timeline_behind_since) = (None, Some(2.into()));
        }),
        (Guard::DataIsGone, |_, s| {
            (s.local.data_is_gone, s.local.postmaster_alive) = (true, false);
        }),
        (Guard::DataIsGone, |_, s| (s.local.data_is_gone, s.policy.paused) = (true, true)),
        (Guard::SiteIsTakenOver, |_, s| (s.standby.is_taken_over, s.policy.paused) = (true, true)),
        (Guard::ForeignClusterRuns, |_, s| {
            (s.local.foreign, s.local.postmaster_alive) = (true, false);
        }),
        (Guard::HasNeverFollowed, |_, s| {
            (s.lease, s.standby.never_followed) = (LeaseStatus::Nobody, true);
        }),
        (Guard::SyncStepIsDue, |_, s| {
            (s.lease, s.sync.step) = (LeaseStatus::Nobody, Some(SyncStep::Publish(None)));
        }),
        (Guard::PrimaryLostItsLease, |node, s| {
            (node.epoch, s.lease, s.local.guarded) = (0, LeaseStatus::Nobody, false);
        }),
        (Guard::PrimaryLostItsLease, |_, s| s.local.guarded = false),
        (Guard::PrimaryLostItsLease, |_, s| s.lease = LeaseStatus::Nobody),
        (Guard::PrimaryLostItsLease, |_, s| {
            (s.lease, s.local.guarded, s.policy.paused) = (LeaseStatus::Nobody, false, true);
        }),
        (Guard::PrimaryLostItsLease, |_, s| {
            (s.lease, s.local.guarded, s.local.in_recovery) =
                (LeaseStatus::Nobody, false, Some(true));
        }),
        (Guard::LeadsHere, |_, s| s.standby.remote = Some(Remote::default())),
        (Guard::MustStepDown, |_, s| {
            (s.standby.remote, s.local.postmaster_alive) = (Some(Remote::default()), false);
        }),
        (Guard::StopsWithoutPostgres, |_, s| s.requests.stop = true),
        (Guard::ReinitializeForced, |_, s| s.requests.reinitialize = true),
    ];
    for (guard, modify) in cases {
        assert!(!holds(guard, modify), "{guard}");
    }
}

/// Checks the same for the guards that depend on a pause.
#[test]
fn pause_guard_is_false_when_any_condition_is_missing() {
    let cases: [(Guard, Modifier); 15] = [
        (Guard::MustStartFirst, |_, s| s.requests.stop = true),
        (Guard::MustStartFirst, |_, s| s.policy.paused = true),
        (Guard::MustStartFirst, |_, s| {
            (s.requests.stop, s.policy.paused, s.policy.pause_ends) = (true, true, true);
        }),
        (Guard::StopsInPause, |_, s| s.requests.stop = true),
        (Guard::StopsInPause, |_, s| s.policy.paused = true),
        (Guard::StopsInPause, |_, s| {
            (s.requests.stop, s.policy.paused, s.policy.pause_ends) = (true, true, true);
        }),
        (Guard::EndedInPause, |_, s| s.policy.paused = true),
        (Guard::EndedInPause, |_, s| s.local.postmaster_alive = false),
        (Guard::GuardIsMissing, |_, s| s.local.armed = None),
        (Guard::GuardIsMissing, |_, s| s.policy.paused = true),
        (Guard::GuardIsMissing, |_, s| {
            (s.local.armed, s.policy.paused, s.local.in_recovery) = (None, true, Some(true));
        }),
        (Guard::GuardIsMissing, |node, s| {
            (node.epoch, s.local.armed, s.policy.paused) = (3, None, true);
        }),
        (Guard::GuardIsMissing, |node, s| {
            (s.local.armed, s.policy.paused) = (None, true);
            node.remote = Some(Remote::default());
        }),
        (Guard::PauseHasBegun, |node, s| (node.paused, s.policy.paused) = (true, true)),
        (Guard::PauseIsOver, |node, s| (node.paused, s.policy.paused) = (true, true)),
    ];
    for (guard, modify) in cases {
        assert!(!holds(guard, modify), "{guard}");
    }
}

#[test]
fn switchover_is_due_only_with_candidate() {
    let due = |guard, candidate: Option<&str>| {
        holds(guard, |_, s| {
            let (request, candidate) = (FailoverRequest::default(), candidate.map(str::to_owned));
            s.hand_over = Some(HandOver { request, candidate });
        })
    };
    assert!(due(Guard::HandOverIsDue, Some("b")) && !due(Guard::HandOverIsDue, None));
    assert!(due(Guard::HandOverIsImpossible, None) && !due(Guard::HandOverIsImpossible, Some("b")));
}

/// A daemon that has just restarted has no acknowledged renewal yet, so it relies on its guard.
#[test]
fn lease_is_lost_to_other_holder_or_when_unguarded() {
    let lost = |lease: LeaseStatus, guarded, armed, paused| {
        holds(Guard::LeaseIsLost, |_, s| {
            (s.lease, s.policy.paused) = (lease, paused);
            (s.local.guarded, s.local.armed) = (guarded, armed);
        })
    };
    assert!(lost(LeaseStatus::Theirs { leader: None }, true, Some(4), false));
    assert!(!lost(LeaseStatus::Nobody, true, Some(4), false));
    assert!(lost(LeaseStatus::Nobody, false, Some(4), false));
    assert!(lost(LeaseStatus::Nobody, false, None, false));
    assert!(
        !lost(LeaseStatus::Nobody, false, None, true),
        "a missing guard is inconclusive during a pause"
    );
}
