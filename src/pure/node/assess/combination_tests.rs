//! Tests the assessment for all combinations of local data, local server and replicated state.
use std::collections::BTreeSet;

use super::tests::{CLUSTER, present, upstream};
use super::*;
use crate::node::situation::{KnownCluster, LocalServer, Policy, Requests, StandbyStatus};
use crate::operation::Remote;

fn inspections() -> Vec<Inspection> {
    let data = [
        DataDirectory::Unknown,
        DataDirectory::Empty,
        DataDirectory::Incomplete,
        present(CLUSTER, false),
        present(CLUSTER, true),
        present("other", false),
        DataDirectory::Broken { problem: String::from("cut off") },
    ];
    let mut all = vec![];
    for data in data {
        for bits in 0..8 {
            all.push(Inspection {
                data: data.clone(),
                postmaster_alive: false,
                running_as_primary: bits & 1 != 0,
                unmanaged: bits & 2 != 0,
                numbered: bits & 4 != 0,
                ..Inspection::default()
            });
        }
    }
    all
}

fn leases() -> [LeaseStatus; 5] {
    [
        LeaseStatus::Nobody,
        LeaseStatus::Theirs { leader: None },
        LeaseStatus::Theirs { leader: Some(String::from("b")) },
        LeaseStatus::Mine { epoch: 4, creates: false },
        LeaseStatus::Mine { epoch: 4, creates: true },
    ]
}

fn servers() -> [LocalServer; 5] {
    let running =
        |in_recovery| LocalServer { postmaster_alive: true, in_recovery, ..LocalServer::default() };
    let stranger = LocalServer { foreign: true, ..running(Some(false)) };
    [LocalServer::default(), running(None), running(Some(false)), running(Some(true)), stranger]
}

fn situations() -> Vec<Situation> {
    let mut all = vec![];
    for lease in leases() {
        for server in servers() {
            for bits in 0..32 {
                let has = |bit: u32| bits & (1 << bit) != 0;
                let guards = [(None, false), (Some(3), false), (Some(4), true)];
                let pauses = [(false, false), (true, false), (true, true)];
                let both = guards.into_iter().flat_map(|guard| pauses.map(|pause| (guard, pause)));
                for ((armed, guarded), (paused, restart)) in both {
                    all.push(Situation {
                        lease: lease.clone(),
                        cluster: KnownCluster {
                            system_identifier: has(0).then(|| CLUSTER.to_owned()),
                            ..KnownCluster::default()
                        },
                        upstream: has(1).then(|| upstream("b")),
                        standby: StandbyStatus {
                            remote: has(2).then(Remote::default),
                            ..StandbyStatus::default()
                        },
                        requests: Requests {
                            stop: has(3),
                            reinitialize: has(4),
                            restart,
                            ..Requests::default()
                        },
                        local: LocalServer { armed, guarded, ..server.clone() },
                        policy: Policy { paused, ..Policy::default() },
                        ..Situation::default()
                    });
                }
            }
        }
    }
    all
}

/// Calls `check` for every combination and its assessment.
fn each(mut check: impl FnMut(&Own, &Situation, Assessment)) {
    let (inspections, situations, b) = (inspections(), situations(), upstream("b"));
    for inspection in &inspections {
        for bits in 0..8 {
            let own = Own {
                inspection,
                created_here: bits & 1 != 0,
                upstream: (bits & 2 != 0).then_some(&b),
                reinit_kept: bits & 4 != 0,
                epoch: if bits & 1 != 0 { 3 } else { 4 },
                stopped_here: bits & 2 != 0,
                is_exit_repeated: bits == 7,
            };
            for situation in &situations {
                check(&own, situation, assess(&own, situation));
            }
        }
    }
}

fn writes(s: &Situation) -> bool {
    s.local.postmaster_alive && s.local.in_recovery == Some(false)
}

/// No assessment is shadowed by an earlier rule.
#[test]
fn every_assessment_is_reachable() {
    let mut reached = BTreeSet::new();
    each(|_, _, assessment| {
        reached.insert(assessment);
    });
    assert_eq!(reached.len(), Assessment::Settled as usize + 1, "{reached:?}");
}

/// A primary without a lease and a guard is stopped, unless it is foreign.
#[test]
fn primary_without_lease_is_never_left_running() {
    each(|own, s, assessment| {
        let leads = matches!(s.lease, LeaseStatus::Mine { .. });
        let foreign = own.is_foreign(s) || own.holds_foreign_data(s);
        if !writes(s) || leads || s.local.guarded || foreign || s.policy.paused {
            return;
        }
        let stopped = [Assessment::WritableWithoutLease, Assessment::RunningAttempt];
        assert!(stopped.contains(&assessment), "{assessment:?}: {own:?} {s:?}");
    });
}

/// A distribution starts an old leader at boot, and this node's configuration has an outdated
/// password. The server must not keep accepting writes alongside the current leader (P1).
#[test]
fn unqueryable_old_primary_is_stopped() {
    let assessment_of = |leads: bool, (unmanaged, accepts_connections), paused: bool| {
        let data = present(CLUSTER, true);
        let inspection =
            Inspection { data, unmanaged, running_as_primary: true, ..Inspection::default() };
        let own = Own {
            inspection: &inspection,
            created_here: false,
            upstream: None,
            reinit_kept: false,
            epoch: 3,
            stopped_here: false,
            is_exit_repeated: false,
        };
        let leader = Some(String::from("b"));
        let system_identifier = Some(CLUSTER.to_owned());
        let situation = Situation {
            lease: if leads { LeaseStatus::Theirs { leader } } else { LeaseStatus::Nobody },
            cluster: KnownCluster { system_identifier, ..KnownCluster::default() },
            local: LocalServer {
                postmaster_alive: true,
                accepts_connections,
                ..LocalServer::default()
            },
            policy: Policy { paused, ..Policy::default() },
            ..Situation::default()
        };
        assess(&own, &situation)
    };
    for old in [(true, true), (true, false), (false, true)] {
        assert_eq!(assessment_of(true, old, false), Assessment::WritableWithoutLease, "{old:?}");
        assert_eq!(
            assessment_of(true, old, true),
            Assessment::Settled,
            "the server may have been started manually"
        );
    }
    assert_eq!(
        assessment_of(true, (false, false), false),
        Assessment::Settled,
        "the server is starting"
    );
    assert_eq!(
        assessment_of(false, (true, true), false),
        Assessment::Unmanaged,
        "no other member is the leader"
    );
}

/// Foreign data and servers are never used as a leader or replica, or overwritten by a build.
#[test]
fn foreign_data_is_never_used() {
    use Assessment::*;
    let safe = [
        UnmanagedAtStop,
        Unmanaged,
        FailedBootstrap,
        RunningAttempt,
        Replaceable,
        LeaderWithForeignData,
        LeaderWithForeignServer,
        ForeignData,
    ];
    each(|own, s, assessment| {
        let foreign = own.holds_foreign_data(s) || own.is_unmanaged(s);
        let is_left_alone = s.policy.paused && assessment == Settled;
        assert!(
            !foreign || is_left_alone || safe.contains(&assessment),
            "{assessment:?}: {own:?} {s:?}"
        );
    });
}

/// Leader assessments apply only to the holder, and replica assessments only to other members.
#[test]
fn only_holder_is_assessed_as_leader() {
    use Assessment::*;
    let leading = [
        LeaderWithForeignData,
        LeaderWithForeignServer,
        Creator,
        LeaderToStepDown,
        StandbyLeader,
        StandbyLeaderWithoutData,
        LeaderWritable,
        LeaderUnguarded,
        LeaderCrashed,
        LeaderToPromote,
        LeaderToStart,
    ];
    let member = [
        WritableWithoutLease,
        ReplicaToRebuild,
        WithoutCopy,
        RunningReplica,
        StoppedReplica,
        WaitingReplica,
        StoppedWithoutUpstream,
    ];
    each(|own, s, assessment| {
        let holds = matches!(s.lease, LeaseStatus::Mine { .. });
        let wrong = if holds { &member[..] } else { &leading[..] };
        assert!(!wrong.contains(&assessment), "{assessment:?}: {own:?} {s:?}");
    });
}

/// Manual changes to a server during a pause are left alone until the operator makes a request.
/// Spec: PA-3, PA-5, PA-6, PA-7, PA-8, PA-34, I-11.
#[test]
fn pause_prevents_action_without_request() {
    use Assessment::*;
    let harmless = [
        Settled,
        Unmanaged,
        ForeignData,
        LeftOverGuard,
        LeaderWritable,
        LeaderUnguarded,
        RunningReplica,
    ];
    each(|own, s, assessment| {
        let is_requested = s.requests.restart || s.requests.reinitialize || s.requests.stop;
        let is_in_progress = own.reinit_kept || own.stopped_here || s.epoch() != Some(own.epoch);
        if !s.policy.paused || is_requested || is_in_progress {
            return;
        }
        let stays_standby_leader = assessment == StandbyLeader && s.local.postmaster_alive;
        assert!(
            stays_standby_leader || harmless.contains(&assessment),
            "{assessment:?}: {own:?} {s:?}"
        );
    });
}

/// Spec: PA-12, PA-13, PA-41.
#[test]
fn requests_are_executed_during_pause() {
    use Assessment::*;
    let mut found = BTreeSet::new();
    each(|_, s, assessment| {
        if s.policy.paused {
            found.insert(assessment);
        }
    });
    let requested = [LeaderToStart, ReplicaToStart, ReplicaToRebuild, Replaceable, LeaderToPromote];
    assert!(requested.iter().all(|order| found.contains(order)), "{found:?}");
}

/// An operator may still be able to salvage some of the data (P4).
#[test]
fn unreadable_data_is_never_treated_as_empty() {
    each(|own, situation, found| {
        let unread =
            matches!(own.inspection.data, DataDirectory::Broken { .. } | DataDirectory::Unknown);
        let none = [Assessment::WithoutCopy, Assessment::StandbyLeaderWithoutData];
        assert!(!unread || !none.contains(&found), "{own:?} {situation:?}");
    });
}
