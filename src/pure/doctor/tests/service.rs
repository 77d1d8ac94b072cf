//! Tests the findings about members that are out of service, and their order.
use super::{Fixture, NOW, fixture, found, ids};
use crate::api::snapshot::Snapshot;
use crate::cluster::facts::failure::{Failure, FailureKind};
use crate::cluster::facts::{BuildProgress, DataDirectory, Phase};
use crate::cluster::progress::{Step, StepReport};
use crate::cluster::state::{Initialize, Purpose};
use crate::doctor::*;
use crate::postgres::state::PgState;
use crate::why::diagnosis::of_error;

fn worst(made: &Fixture) -> Option<Severity> {
    found(made).first().map(|one| one.severity)
}

#[test]
fn member_in_any_state_but_running_is_reported() {
    let states = PgState::ALL.into_iter().filter(|state| *state != PgState::Running);
    for (state, id) in states.flat_map(|state| [(state, 1), (state, 3)]) {
        let mut made = fixture();
        made.facts(id).state = state;
        let reported = |one: &Finding| {
            one.member == Some(format!("n{id}")) && one.severity <= Severity::Warning
        };
        assert!(found(&made).iter().any(reported), "n{id} is {state:?}");
    }
}

/// Promise P9.
#[test]
fn replica_with_progressing_step_needs_no_action() {
    let finding = |state, idle_s| {
        let (mut made, step) = (fixture(), Step::Recovery);
        let report = StepReport { step, elapsed_s: 90, idle_s, share: None, remaining_s: None };
        made.facts(3).step = Some(report);
        (made.facts(3).state, made.sql(3).replication_state) = (state, None);
        let is_about_service = |one: &Finding| ["not_running", "no_wal"].contains(&one.id.as_str());
        found(&made).into_iter().find(is_about_service).expect("the replica is out of service")
    };
    for state in [PgState::Starting, PgState::Running] {
        let (progresses, stands_still) = (finding(state, 1), finding(state, 60));
        assert_eq!((progresses.severity, progresses.remedy.as_str()), (Severity::Info, "wait"));
        assert!(progresses.sentence.ends_with("; recovery running for 1 min 30 s"));
        assert_eq!(stands_still.severity, Severity::Warning);
        assert!(stands_still.sentence.ends_with("no progress for 1 min 0 s"));
    }
}

/// Such a member has given up its vote and is not in the member list.
#[test]
fn cleanly_stopped_member_is_reported() {
    let mut made = fixture();
    made.view.facts.remove(&3);
    made.view.cluster.members.get_mut(&3).expect("the member exists").left = true;
    assert!(ids(&made).contains(&"silent".into()));
}

#[test]
fn replica_build_is_a_warning_until_it_fails() {
    let mut made = fixture();
    for (id, phase) in [(2, Phase::Building), (3, Phase::Idle)] {
        let facts = made.facts(id);
        (facts.state, facts.phase, facts.sql) = (PgState::Stopped, phase, None);
        facts.data = DataDirectory::Empty;
    }
    assert_eq!(worst(&made), Some(Severity::Warning));
    let failed = BuildProgress {
        problem: "no route".into(),
        next_attempt_s: Some(5),
        ..BuildProgress::default()
    };
    (2..=3).for_each(|id| made.facts(id).build = Some(Box::new(failed.clone())));
    assert_eq!(ids(&made), ["no_successor", "copy_fails", "copy_fails"]);
    assert_eq!(worst(&made), Some(Severity::Critical));
    let next_method = BuildProgress { next_attempt_s: None, method: "tape".into(), ..failed };
    (2..=3).for_each(|id| made.facts(id).build = Some(Box::new(next_method.clone())));
    assert_eq!(ids(&made), ["building", "building", "no_successor"]);
    progress(&mut made, 2, Step::BaseBackup);
    let shown = format!("{:?}", found(&made));
    let wanted = "method tape running for 1 min 30 s; an earlier attempt failed: no route";
    assert!(shown.contains(wanted) && !shown.contains("reinit"), "{shown}");
}

fn fail(made: &mut Fixture, id: u64, kind: FailureKind) {
    made.facts(id).failure = Some(Failure { kind, error: "error".into() });
}

fn progress(made: &mut Fixture, id: u64, step: Step) {
    let report = StepReport { step, elapsed_s: 90, idle_s: 0, share: None, remaining_s: None };
    made.facts(id).step = Some(report);
}

#[test]
fn reinit_is_advised_only_for_idle_member_whose_wal_the_primary_has() {
    let is_advised = |change: fn(&mut Fixture)| {
        let mut made = fixture();
        made.sql(3).replication_state = None;
        fail(&mut made, 3, FailureKind::WalRemoved);
        change(&mut made);
        assert_eq!(ids(&made), ["wal_removed"]);
        found(&made)[0].remedy.contains("reinit")
    };
    assert!(is_advised(|_| ()));
    assert!(!is_advised(|made| progress(made, 3, Step::Recovery)));
    assert!(!is_advised(|made| made.sql(3).receive_lsn.0 += 1));
    assert!(!is_advised(|made| made.sql(3).end_is_unknown = true));
}

/// Promise P10. The logins of the replicas fail meanwhile.
#[test]
fn long_shutdown_of_leader_is_the_only_finding_and_names_the_way_out() {
    let mut made = fixture();
    made.view.cluster.lease.as_mut().expect("a lease").holder = 2;
    *made.sql(1) = made.sql(3).clone();
    (made.facts(2).state, made.sql(3).replication_state) = (PgState::Stopping, None);
    progress(&mut made, 2, Step::Shutdown);
    made.facts(2).shutdown_waits_for = Some("the archiver".into());
    fail(&mut made, 3, FailureKind::Streaming);
    made.host.prerequisites = vec![next_start::cannot_reconnect("n2", "shutting down")];
    let [one] = &found(&made)[..] else { panic!("{:?}", found(&made)) };
    assert!(one.severity == Severity::Critical && one.sentence.contains("shut down"), "{one:?}");
    assert!(one.sentence.contains("; waiting for the archiver"), "{one:?}");
    assert!(one.remedy.contains("`surus ctl failover --candidate n"), "{one:?}");
}

#[test]
fn blocked_restore_replaces_error_of_earlier_attempt() {
    let mut made = fixture();
    let cluster = &mut made.view.cluster;
    cluster.initialize = Initialize::Absent;
    cluster.lease.as_mut().expect("a lease").purpose = Purpose::Initialise;
    cluster.initialize_failure.get_or_insert_default().reason = "not mounted".into();
    made.facts(1).phase = Phase::Initialising;
    assert!(found(&made)[0].sentence.ends_with("not mounted"));
    made.facts(1).phase_ms = 60_000;
    assert!(found(&made)[0].sentence.ends_with("an earlier attempt failed: not mounted"));
    made.facts(1).recovery.get_or_insert_default().hint = "no library".into();
    assert!(found(&made)[0].sentence.ends_with("no library"));
    assert!(!format!("{:?}", found(&made)).contains("not mounted"));
}

#[test]
fn cluster_without_any_data_names_the_way_to_start_over() {
    let mut made = fixture();
    made.view.cluster.lease = None;
    for id in 1..=3 {
        let facts = made.facts(id);
        (facts.state, facts.sql, facts.data) = (PgState::Stopped, None, DataDirectory::Empty);
    }
    assert!(found(&made)[0].remedy.contains("`surus ctl remove`"));
    assert_eq!(found(&made)[1].severity, Severity::Info);
    made.view.facts.remove(&3);
    assert_eq!(found(&made)[0].remedy, "start n3");
}

#[test]
fn start_failure_replaces_symptoms_and_hides_output() {
    let mut made = fixture();
    made.view.cluster.lease.as_mut().expect("a lease").holder = 2;
    (made.sql(2).in_recovery, made.facts(1).state) = (false, PgState::StartFailed);
    made.host.not_listening_at = vec!["127.0.0.1:5432".into()];
    let error = "could not start PostgreSQL; postgres ended with exit code 1: private";
    made.host.prerequisites = vec![diagnosed(of_error(FailureKind::Start, error))];
    assert_eq!(ids(&made), ["start_failed"]);
    assert_eq!(found(&made)[0].sentence, error);
    let Fixture { view, local, dynamic, config, host } = &made;
    let public = findings(&Snapshot { view, local, dynamic, config, now: NOW }, Some(host), false);
    assert!(public[0].sentence.ends_with("exit code 1"), "{public:?}");
}

/// A daemon exits when raft.data_dir is full, and can then no longer be asked.
#[test]
fn full_disk_of_unresponsive_member_comes_first() {
    let mut made = fixture();
    let full = Disk { holds: vec![disk::RAFT], free: 0, size: 1 << 30, fills: 0 };
    made.facts(3).remarks = Vec::from_iter(disk::full_notice(&made.config, &[full]));
    made.view.raft.peers[1].connected = false;
    assert_eq!(ids(&made), ["disk_space", "voters", "silent"]);
    assert!(found(&made)[0].sentence.starts_with("disk full: the file system of /r has 0 MB"));
}

#[test]
fn small_disk_without_space_for_wal_is_full() {
    let mut made = fixture();
    made.host.disks =
        vec![Disk { holds: vec![disk::WAL], free: 15 << 20, size: 99 << 20, fills: 0 }];
    made.host.prerequisites = vec![failures::crashed("PANIC")];
    assert_eq!(ids(&made), ["disk_space", "crashed"]);
    assert!(found(&made)[1].remedy.starts_with("free disk space"));
}

#[test]
fn default_ttl_without_watchdog_needs_no_fix() {
    let mut made = fixture();
    made.local.watchdog.mode = "automatic".into();
    made.local.watchdog.problem = Some("the timeout is too short".into());
    let [one] = &found(&made)[..] else { panic!("{:?}", found(&made)) };
    assert_eq!(one.severity, Severity::Info);
    assert!(one.sentence.starts_with("watchdog not used: needs ttl >= "), "{one:?}");
}

#[test]
fn past_crash_does_not_hide_present_obstacle() {
    let mut made = fixture();
    made.host.prerequisites = vec![failures::crashed("PANIC")];
    fail(&mut made, 1, FailureKind::Blocked);
    assert_eq!(ids(&made), ["not_running"]);
}

#[test]
fn waiting_commits_are_reported_in_every_mode() {
    use crate::config::SynchronousMode::{Off, On, Quorum};
    for mode in [Off, On, Quorum] {
        let mut made = fixture();
        made.dynamic.synchronous_mode = mode;
        made.facts(1).waiting_commits = Some(3);
        assert_eq!(ids(&made)[0], "commits_wait");
        assert!(!format!("{:?}", found(&made)).contains("only one machine"));
    }
}

#[test]
fn absent_standby_of_the_operator_is_reported_unless_commits_are_local() {
    let mut made = fixture();
    made.sql(1).synchronous_standby_names = "*".into();
    assert_eq!(ids(&made), ["commits_wait"]);
    made.sql(1).replication.push(Default::default());
    made.sql(1).replication[0].sync_state = "quorum".into();
    assert_eq!(worst(&made), None);
    made.sql(1).synchronous_standby_names = "ANY 2 (*)".into();
    assert_eq!(ids(&made), ["commits_wait"]);
    made.sql(1).synchronous_commit = "local".into();
    assert_eq!(worst(&made), None);
}

#[test]
fn member_that_responds_only_over_rest_is_not_to_be_started() {
    let mut made = fixture();
    made.view.raft.peers[1].connected = false;
    made.view.facts.remove(&3);
    made.facts(2).tags = serde_json::from_value(json!({"nofailover": true})).expect("tags");
    let own = vec![critical("no_quorum", "alone", "start n1")];
    let all = merged(&[found(&made), without_raft(("n3", "h:2380"), "n1", None, own)]);
    assert_eq!(
        Vec::from_iter(all.iter().map(|it| &*it.id)),
        ["raft_unreachable", "no_successor", "voters"]
    );
    let shown = format!("{all:?}");
    assert!(shown.contains("h:2380") && !shown.contains("dead") && !shown.contains(" start"));
}

#[test]
fn unfinished_checks_of_a_member_are_one_finding() {
    let mut made = fixture();
    let slow = |subject| next_start::unchecked(subject, "timeout");
    made.host.prerequisites = vec![slow("a"), slow("b"), host_unseen()];
    assert_eq!(ids(&made), ["unchecked"]);
    assert!(found(&made)[0].sentence.ends_with("check a: timeout; could not check b: timeout"));
}

/// In a pause, the primary keeps running without a majority.
#[test]
fn waiting_commits_are_reported_without_a_majority() {
    let mut made = fixture();
    made.view.raft.quorum_at = 1;
    made.facts(1).waiting_commits = Some(3);
    let waits = found(&made).into_iter().find(|it| it.id == "commits_wait").expect("a finding");
    assert!(waits.remedy.contains("majority") && !waits.remedy.contains("edit-config"));
    made.view.own_id = 2;
    assert!(
        !ids(&made).contains(&"commits_wait".to_owned()),
        "the leader's report may be outdated"
    );
}

#[test]
fn paused_primary_without_a_majority_is_listed_as_leader() {
    let mut made = fixture();
    made.view.raft.quorum_at = 1;
    let role = |Fixture { view, local, dynamic, config, .. }: &Fixture| {
        let snapshot = Snapshot { view, local, dynamic, config, now: NOW };
        crate::api::cluster::body(&snapshot)["members"][0]["role"].take()
    };
    assert_ne!(role(&made), "leader");
    made.view.cluster.pause = Some(crate::cluster::state::Pause::default());
    assert_eq!(role(&made), "leader");
    made.sql(1).in_recovery = true;
    assert_ne!(role(&made), "leader");
}
