//! Tests the assessment of one node in individual conditions.
use super::*;
use crate::node::situation::{
    Demotion, KnownCluster, LocalServer, Policy, Requests, StandbyStatus,
};
use crate::operation::Remote;
use crate::postgres::wal::lsn::Lsn;

pub(super) const CLUSTER: &str = "771";

pub(super) fn present(system_identifier: &str, was_primary: bool) -> DataDirectory {
    let system_identifier = system_identifier.to_owned();
    DataDirectory::Present {
        system_identifier,
        timeline: 1,
        lsn: Lsn::default(),
        was_primary,
        clean: true,
    }
}

pub(super) fn upstream(name: &str) -> Source {
    Source { member: name.into(), host: "h".into(), port: 1, slot: None }
}

fn own_of(inspection: &Inspection) -> Own<'_> {
    Own {
        inspection,
        created_here: false,
        upstream: None,
        reinit_kept: false,
        epoch: 0,
        stopped_here: false,
        is_exit_repeated: false,
    }
}

/// If a crashed leader followed the remote immediately, the Raft log would lack its final position
/// and would be tied to data that may be replaced.
#[test]
fn leader_runs_as_primary_until_demotion_is_settled() {
    use Assessment::*;
    let data = DataDirectory::Present {
        system_identifier: CLUSTER.to_owned(),
        timeline: 3,
        lsn: Default::default(),
        was_primary: true,
        clean: false,
    };
    let inspection = Inspection { data, ..Inspection::default() };
    let own = own_of(&inspection);
    let at = |demotion| {
        let standby =
            StandbyStatus { remote: Some(Remote::default()), demotion, ..Default::default() };
        let cluster =
            KnownCluster { system_identifier: Some(CLUSTER.into()), ..Default::default() };
        let lease = LeaseStatus::Mine { epoch: 4, creates: false };
        assess(&own, &Situation { lease, cluster, standby, ..Situation::default() })
    };
    assert_eq!(at(Demotion::Owed), LeaderCrashed);
    assert_eq!(at(Demotion::Unknown), Settled, "the remote may accept writes");
    assert_eq!(at(Demotion::Settled), StandbyLeader);
}

/// A server whose files show a start as primary is treated as one until it reports otherwise.
#[test]
fn unresponsive_primary_may_be_writable() {
    let may = |running_as_primary, in_recovery| {
        let inspection = Inspection { running_as_primary, ..Inspection::default() };
        let own = own_of(&inspection);
        let local = LocalServer { postmaster_alive: true, in_recovery, ..Default::default() };
        own.may_be_writable(&Situation { local, ..Situation::default() })
    };
    assert!(may(true, None) && may(false, Some(false)));
    assert!(!may(false, None) && !may(true, Some(true)));
}

/// After a password change and a restart, Surus cannot log in. It must not try to promote the
/// healthy primary and then shut it down when that fails.
#[test]
fn unresponsive_leader_is_not_promoted_again() {
    let at = |running_as_primary| {
        let data = present(CLUSTER, running_as_primary);
        let inspection = Inspection {
            data,
            running_as_primary,
            postmaster_alive: true,
            ..Inspection::default()
        };
        let lease = LeaseStatus::Mine { epoch: 4, creates: false };
        let cluster =
            KnownCluster { system_identifier: Some(CLUSTER.into()), ..Default::default() };
        let local = LocalServer {
            postmaster_alive: true,
            guarded: true,
            armed: Some(4),
            ..Default::default()
        };
        assess(&own_of(&inspection), &Situation { lease, cluster, local, ..Default::default() })
    };
    assert_eq!(at(true), Assessment::LeaderUnguarded, "the running server is left alone");
    assert_eq!(at(false), Assessment::LeaderToPromote);
}

/// A restarted daemon may not know of a pause yet, so a pending request is not treated as one made
/// during a pause. Before the cluster exists there can be no pause.
#[test]
fn stopped_server_waits_until_pause_state_is_known() {
    use Assessment::*;
    let inspection = Inspection { data: present(CLUSTER, false), ..Inspection::default() };
    let found = |cluster: Option<&str>, is_returning| {
        let situation = Situation {
            cluster: KnownCluster {
                system_identifier: cluster.map(str::to_owned),
                ..KnownCluster::default()
            },
            upstream: Some(upstream("b")),
            requests: Requests { restart: true, ..Requests::default() },
            policy: Policy { is_returning, ..Policy::default() },
            ..Situation::default()
        };
        assess(&own_of(&inspection), &situation)
    };
    assert_eq!(
        (found(Some(CLUSTER), true), found(Some(CLUSTER), false)),
        (Settled, StoppedReplica)
    );
    assert_eq!(found(None, true), found(None, false));
}

/// Assesses a node with this data, after `modify` has changed its inspection and situation.
fn found(data: DataDirectory, modify: impl FnOnce(&mut Inspection, &mut Situation)) -> Assessment {
    found_of(data, |_| {}, modify)
}

/// Returns the same assessment for a node with additional local knowledge.
fn found_of(
    data: DataDirectory,
    modify_own: impl FnOnce(&mut Own),
    modify: impl FnOnce(&mut Inspection, &mut Situation),
) -> Assessment {
    let mut inspection = Inspection { data, ..Inspection::default() };
    let mut situation = Situation {
        lease: LeaseStatus::Theirs { leader: Some(String::from("b")) },
        cluster: KnownCluster { system_identifier: Some(CLUSTER.into()), ..Default::default() },
        upstream: Some(upstream("b")),
        ..Situation::default()
    };
    modify(&mut inspection, &mut situation);
    let mut own = own_of(&inspection);
    modify_own(&mut own);
    assess(&own, &situation)
}

fn runs(s: &mut Situation, in_recovery: Option<bool>) {
    (s.local.postmaster_alive, s.local.in_recovery) = (true, in_recovery);
}

fn leads(s: &mut Situation, creates: bool) {
    s.lease = LeaseStatus::Mine { epoch: 4, creates };
}

/// A password may be changed in the configuration file first. A replica that was stopped for that
/// reason could not be started until its role had the new password.
#[test]
fn replica_refusing_login_is_not_stopped() {
    let accepts = |accepts_connections, running_as_primary| {
        found(present(CLUSTER, false), |i, s| {
            runs(s, None);
            s.local.accepts_connections = accepts_connections;
            i.running_as_primary = running_as_primary;
        })
    };
    assert_eq!(accepts(true, false), Assessment::RunningReplica);
    assert_eq!(accepts(false, false), Assessment::WaitingReplica, "the replica lacks WAL");
    assert_eq!(accepts(true, true), Assessment::WritableWithoutLease, "the server is a primary");
}

/// Unlike the exhaustive test's millions of combinations, these cases show directly what is wrong.
#[test]
fn member_without_lease_follows_waits_or_stops() {
    use Assessment::*;
    let standby = || present(CLUSTER, false);
    assert_eq!(found(standby(), |_, s| runs(s, Some(true))), RunningReplica);
    assert_eq!(found(standby(), |_, s| runs(s, Some(false))), WritableWithoutLease);
    let guarded = |_: &mut Inspection, s: &mut Situation| {
        runs(s, Some(false));
        (s.local.armed, s.local.guarded) = (Some(4), true);
    };
    assert_eq!(found(standby(), guarded), Settled, "the guard will stop the server in time");
    assert_eq!(found(standby(), |_, s| runs(s, None)), WaitingReplica);
    let primary = |i: &mut Inspection, s: &mut Situation| {
        runs(s, None);
        i.running_as_primary = true;
    };
    assert_eq!(found(standby(), primary), Settled, "the server is starting up");
    assert_eq!(found(standby(), |_, _| {}), StoppedReplica);
    assert_eq!(found(standby(), |_, s| s.upstream = None), StoppedWithoutUpstream);
    assert_eq!(found(DataDirectory::Empty, |_, _| {}), WithoutCopy);
    assert_eq!(found(DataDirectory::Incomplete, |_, _| {}), WithoutCopy);
    assert_eq!(found(DataDirectory::Unknown, |_, _| {}), Settled);
    let uncreated = |_: &mut Inspection, s: &mut Situation| s.cluster.system_identifier = None;
    assert_eq!(found(DataDirectory::Empty, uncreated), Settled);
    let asked = |_: &mut Inspection, s: &mut Situation| {
        runs(s, Some(true));
        s.requests.reinitialize = true;
    };
    assert_eq!(found(standby(), asked), ReplicaToRebuild);
    let leaderless = |i: &mut Inspection, s: &mut Situation| {
        asked(i, s);
        s.lease = LeaseStatus::Nobody;
    };
    assert_eq!(found(standby(), leaderless), RunningReplica, "there is nothing to copy from");
}

#[test]
fn holder_is_promoted_started_or_left_running() {
    use Assessment::*;
    let lead = |data: DataDirectory, modify: &dyn Fn(&mut Situation)| {
        found(data, |_, s| {
            leads(s, false);
            modify(s);
        })
    };
    let (standby, primary) = (|| present(CLUSTER, false), || present(CLUSTER, true));
    assert_eq!(lead(standby(), &|s| runs(s, Some(true))), LeaderToPromote);
    assert_eq!(lead(standby(), &|_| {}), LeaderToPromote);
    assert_eq!(lead(primary(), &|_| {}), LeaderCrashed);
    let writes = |armed| {
        move |s: &mut Situation| {
            runs(s, Some(false));
            s.local.armed = armed;
        }
    };
    assert_eq!(lead(primary(), &writes(Some(4))), LeaderWritable);
    assert_eq!(lead(primary(), &writes(None)), LeaderUnguarded);
    assert_eq!(
        lead(primary(), &writes(Some(3))),
        LeaderUnguarded,
        "the guard is armed for an earlier lease"
    );
    assert_eq!(found(standby(), |_, s| leads(s, true)), Creator);
    let remote = |s: &mut Situation| s.standby.remote = Some(Remote::default());
    assert_eq!(lead(standby(), &remote), StandbyLeader);
    assert_eq!(lead(DataDirectory::Empty, &remote), StandbyLeaderWithoutData);
    assert_eq!(lead(DataDirectory::Unknown, &remote), Settled);
    let steps_down = |s: &mut Situation| {
        remote(s);
        runs(s, Some(false));
    };
    assert_eq!(lead(primary(), &steps_down), LeaderToStepDown);
    for (demotion, wanted) in [
        (Demotion::Owed, LeaderToPromote),
        (Demotion::Unknown, Settled),
        (Demotion::Settled, StandbyLeader),
    ] {
        let owes = |s: &mut Situation| {
            remote(s);
            s.standby.demotion = demotion;
        };
        assert_eq!(lead(standby(), &owes), wanted);
        let without_data = lead(DataDirectory::Empty, &owes);
        assert_eq!(
            without_data, StandbyLeaderWithoutData,
            "the demotion state is irrelevant without data"
        );
    }
}

#[test]
fn foreign_data_and_servers_are_left_alone() {
    use Assessment::*;
    let foreign = || present("other", true);
    assert_eq!(found(foreign(), |_, _| {}), ForeignData);
    assert_eq!(found(foreign(), |_, s| leads(s, false)), LeaderWithForeignData);
    for (armed, expected) in [(None, LeaderWithForeignServer), (Some(3), ForeignData)] {
        let stranger = |_: &mut Inspection, s: &mut Situation| {
            leads(s, false);
            runs(s, Some(false));
            (s.local.foreign, s.local.armed) = (true, armed);
        };
        assert_eq!(found(foreign(), stranger), expected);
    }
    let broken = || DataDirectory::Broken { problem: String::from("cut off") };
    assert_eq!(found(broken(), |_, _| {}), ForeignData);
    assert_eq!(found(broken(), |_, s| s.requests.reinitialize = true), Replaceable);
    let in_use = |_: &mut Inspection, s: &mut Situation| {
        runs(s, Some(true));
        s.requests.reinitialize = true;
    };
    assert_ne!(found(broken(), in_use), Replaceable, "PostgreSQL can read the data");
    let silent = |i: &mut Inspection, s: &mut Situation| {
        i.unmanaged = true;
        runs(s, None);
    };
    assert_eq!(found(present(CLUSTER, true), silent), Unmanaged);
    let at_stop = |i: &mut Inspection, s: &mut Situation| {
        silent(i, s);
        s.requests.stop = true;
    };
    assert_eq!(found(present(CLUSTER, true), at_stop), UnmanagedAtStop);
    let attempt = |_: &mut Inspection, s: &mut Situation| runs(s, Some(true));
    assert_eq!(found(DataDirectory::Incomplete, attempt), RunningAttempt);
    let left = |_: &mut Inspection, s: &mut Situation| s.local.armed = Some(3);
    assert_eq!(found(present(CLUSTER, false), left), LeftOverGuard);
    let inspection = Inspection { data: foreign(), ..Inspection::default() };
    let own = Own { created_here: true, ..own_of(&inspection) };
    let cluster = KnownCluster { system_identifier: Some(CLUSTER.into()), ..Default::default() };
    assert_eq!(assess(&own, &Situation { cluster, ..Situation::default() }), FailedBootstrap);
}

/// The server is adopted only if no other primary can accept writes at the same time.
#[test]
fn preexisting_server_is_adopted_or_left_alone() {
    use Assessment::*;
    let ran = |in_recovery: bool, numbered, modify: &dyn Fn(&mut Situation)| {
        found(present(CLUSTER, !in_recovery), |i, s| {
            (i.unmanaged, i.numbered) = (true, numbered);
            runs(s, Some(in_recovery));
            modify(s);
        })
    };
    let unknown = |s: &mut Situation| s.cluster.system_identifier = None;
    assert_eq!(ran(true, false, &|_| {}), RunningReplica);
    assert_eq!(ran(true, false, &unknown), Unmanaged, "the standby's primary is elsewhere");
    assert_eq!(ran(false, false, &unknown), Settled, "clients keep being served");
    assert_eq!(
        ran(false, true, &unknown),
        WritableWithoutLease,
        "the data belonged to a cluster before"
    );
    let leads_and_stops = |s: &mut Situation| {
        leads(s, false);
        (s.cluster.system_identifier, s.requests.stop) = (None, true);
    };
    assert_eq!(
        ran(false, false, &leads_and_stops),
        LeaderUnguarded,
        "the node is the leader with this server"
    );
    let stops = |_: &mut Inspection, s: &mut Situation| {
        runs(s, Some(true));
        s.requests.stop = true;
    };
    assert_eq!(found(present("other", true), stops), ForeignData, "Surus started the server");
    let created_by_this_node = found_of(
        present("other", false),
        |own| own.created_here = true,
        |i, s| {
            i.unmanaged = true;
            runs(s, Some(true));
        },
    );
    assert_eq!(created_by_this_node, ForeignData, "the server was started manually since");
    let asked = |_: &mut Inspection, s: &mut Situation| s.requests.reinitialize = true;
    assert_eq!(found(DataDirectory::Empty, asked), ReplicaToRebuild, "nothing is replaced");
}

/// A server stopped by an operator stays stopped. One stopped by this node's step is restarted.
#[test]
fn only_steps_started_by_this_node_continue_in_pause() {
    use Assessment::*;
    let at = |stopped_here, data, modify: &dyn Fn(&mut Situation)| {
        let in_pause = |_: &mut Inspection, s: &mut Situation| {
            s.policy.paused = true;
            modify(s);
        };
        found_of(data, |own| (own.epoch, own.stopped_here) = (4, stopped_here), in_pause)
    };
    let (standby, foreign) = (|| present(CLUSTER, false), || present("other", true));
    let lead = |s: &mut Situation| leads(s, false);
    assert_eq!(at(false, standby(), &|_| {}), Settled);
    assert_eq!(at(true, standby(), &|_| {}), StoppedReplica);
    assert_eq!(
        (at(false, standby(), &lead), at(true, standby(), &lead)),
        (Settled, LeaderToPromote)
    );
    let chosen = |_: &mut Inspection, s: &mut Situation| {
        leads(s, false);
        s.policy.paused = true;
    };
    assert_eq!(found(standby(), chosen), LeaderToPromote, "the operator has just chosen this node");
    let follow = |runs: bool, restart| {
        move |s: &mut Situation| {
            leads(s, false);
            s.standby.remote = Some(Remote::default());
            (s.local.postmaster_alive, s.local.in_recovery) = (runs, runs.then_some(true));
            s.requests.restart = restart;
        }
    };
    assert_eq!(at(false, standby(), &follow(false, false)), Settled);
    assert_eq!(at(false, standby(), &follow(true, false)), StandbyLeader);
    assert_eq!(at(false, present(CLUSTER, true), &follow(false, true)), ReplicaToStart);
    let restart = |s: &mut Situation| s.requests.restart = true;
    assert_eq!(at(false, foreign(), &restart), ForeignData);
    let runs_on = |s: &mut Situation| {
        restart(s);
        runs(s, Some(true));
    };
    assert_eq!(
        at(false, standby(), &runs_on),
        RunningReplica,
        "the restart is handled for a running replica"
    );
}

/// The server was started manually without `standby.signal`. A restart makes it a standby that can
/// be elected, so the request must not be ignored (P7).
#[test]
fn second_primary_is_restarted_on_request_in_pause() {
    use Assessment::*;
    let at = |in_recovery, leads_here: bool, (paused, restart)| {
        found_of(
            present(CLUSTER, in_recovery == Some(false)),
            |own| own.epoch = 4,
            |_, s| {
                runs(s, in_recovery);
                if leads_here {
                    leads(s, false);
                }
                (s.policy.paused, s.requests.restart) = (paused, restart);
            },
        )
    };
    let (requested, not_requested) = ((true, true), (true, false));
    for (in_recovery, leads_here) in [(Some(false), false), (None, false), (Some(true), true)] {
        assert_eq!(at(in_recovery, leads_here, not_requested), Settled, "{in_recovery:?}");
        assert_eq!(at(in_recovery, leads_here, requested), ReplicaToStart, "{in_recovery:?}");
    }
    assert_eq!(
        at(Some(false), false, (false, true)),
        WritableWithoutLease,
        "the server is stopped"
    );
    assert_eq!(
        at(Some(false), true, requested),
        LeaderUnguarded,
        "the leader is running as a primary"
    );
}

/// The host rebooted during a pause and there is no majority yet, or the server is being started
/// manually as a primary. A restart request must not make the leader a standby, which would not be
/// promoted until the pause ends (P7).
#[test]
fn restart_request_in_pause_never_demotes_leader() {
    use Assessment::*;
    let requested = |s: &mut Situation| (s.policy.paused, s.requests.restart) = (true, true);
    let without_lease = |is_up: bool, lease_is_awaited| {
        found(present(CLUSTER, true), |_, s| {
            requested(s);
            runs(s, is_up.then_some(false));
            s.local.postmaster_alive = is_up;
            (s.lease, s.upstream) = (LeaseStatus::Nobody, None);
            s.cluster.lease_is_awaited = lease_is_awaited;
        })
    };
    for is_up in [true, false] {
        assert_eq!(without_lease(is_up, true), Settled, "{is_up}");
        assert_eq!(without_lease(is_up, false), ReplicaToStart, "{is_up}");
    }
    let silent = |was_seen| {
        let starts = |i: &mut Inspection, s: &mut Situation| {
            requested(s);
            runs(s, None);
            leads(s, false);
            i.postmaster_alive = was_seen;
        };
        found_of(present(CLUSTER, false), |own| own.epoch = 4, starts)
    };
    assert_eq!((silent(false), silent(true)), (Settled, ReplicaToStart));
}

/// The server kept accepting writes without its daemon. The daemon is now back, and another member
/// is the leader.
/// Spec: PA-40.
#[test]
fn leader_wrongly_declared_down_is_stopped() {
    let at = |armed| {
        let runs_on = |_: &mut Inspection, s: &mut Situation| {
            runs(s, Some(false));
            (s.policy.paused, s.local.armed) = (true, armed);
        };
        found(present(CLUSTER, true), runs_on)
    };
    assert_eq!(at(Some(3)), Assessment::WritableWithoutLease);
    assert_eq!(at(None), Assessment::Settled, "the server was promoted or started manually");
}
