use super::*;
use crate::cluster::state::{Initialize, Lease, Member, Pause, Purpose};

pub(super) fn status_facts<'a>(
    state: State,
    cluster: &'a ClusterState,
    data: &'a DataDirectory,
) -> StatusFacts<'a> {
    StatusFacts {
        state: Some(state),
        own_name: "n1",
        never_leads: false,
        failsafe: false,
        joining: None,
        cluster,
        has_quorum: true,
        had_quorum: true,
        data,
        postmaster_alive: true,
        recovery: None,
        remote_problem: None,
        failure: "",
        start_is_overdue: false,
    }
}

#[test]
fn phase_reflects_operation_on_data() {
    assert_eq!((phase(State::Building), phase(State::Blocked)), (Phase::Building, Phase::Idle));
}

/// Spec: TG-2.
#[test]
fn nofailover_member_reports_tag_while_leaderless() {
    let (cluster, data) = (ClusterState::default(), DataDirectory::Unknown);
    let done = Initialize::Done { system_identifier: String::from("7") };
    let cluster = ClusterState { initialize: done, ..cluster };
    let waits = |never_leads| {
        StatusFacts { never_leads, ..status_facts(State::Following, &cluster, &data) }.message()
    };
    assert!(waits(true).ends_with("because I am not allowed to promote"));
    assert_eq!(waits(false), "following; there is no leader");
}

/// An operator who starts a single node and waits for it to lead finds the reason in the log.
#[test]
fn node_outside_cluster_reports_what_it_waits_for() {
    let (cluster, data) = (ClusterState::default(), DataDirectory::Unknown);
    let joining = Some("partners to respond: 10.0.0.2:2380");
    let fresh = StatusFacts {
        joining,
        postmaster_alive: false,
        ..status_facts(State::Deciding, &cluster, &data)
    };
    let wanted = "deciding; not in a cluster yet, waiting for partners to respond: 10.0.0.2:2380";
    assert_eq!(fresh.message(), wanted);
    let adopted = StatusFacts { postmaster_alive: true, ..fresh };
    assert!(adopted.message().starts_with("the running PostgreSQL server is left unchanged"));
}

#[test]
fn lost_quorum_takes_precedence_in_replica_status() {
    let (cluster, data) = (ClusterState::default(), DataDirectory::Unknown);
    let lost = StatusFacts { has_quorum: false, ..status_facts(State::Following, &cluster, &data) };
    assert!(lost.message().starts_with("no quorum: a majority is unreachable. I am (n1)"));
    let lost = StatusFacts { has_quorum: false, ..status_facts(State::Building, &cluster, &data) };
    assert_eq!(lost.message(), "building; no quorum: a majority is unreachable");
}

#[test]
fn failure_is_reported_until_node_serves() {
    let (leaderless, data) = (ClusterState::default(), DataDirectory::Unknown);
    let mut led = ClusterState::default();
    led.members.insert(1, Member { name: "n1".into(), ..Member::default() });
    led.lease = Some(Lease::new(1, 1, 2_000, Purpose::Lead));
    let failure = "failed recover: could not write lock file: No space left on device";
    let waits = |cluster| {
        StatusFacts { failure, ..status_facts(State::WaitingToRetry, cluster, &data) }.message()
    };
    assert_eq!(waits(&leaderless), format!("waiting_to_retry; there is no leader; {failure}"));
    assert_eq!(waits(&led), format!("waiting_to_retry; the leader is n1; {failure}"));
}

/// Spec: PA-1, PA-3.
#[test]
fn pause_prefixes_every_status_message() {
    let pause = Some(Pause::default());
    let (cluster, data) = (ClusterState { pause, ..Default::default() }, DataDirectory::Unknown);
    let when_stopped =
        StatusFacts { postmaster_alive: false, ..status_facts(State::Deciding, &cluster, &data) };
    assert_eq!(when_stopped.message(), "PAUSE: postgres is not running");
    let leads = status_facts(State::Leading, &cluster, &data).message();
    assert_eq!(leads, "PAUSE: no action. I am (n1), the leader with the lock");
}

/// Spec: PA-2, PA-5, PA-7.
#[test]
fn paused_conditions_use_patroni_messages() {
    let initialize = Initialize::Done { system_identifier: String::from("7") };
    let pause = Some(Pause::default());
    let cluster = ClusterState { initialize, pause, ..Default::default() };
    let data = |was_primary| DataDirectory::Present {
        system_identifier: "7".into(),
        timeline: 1,
        lsn: Default::default(),
        was_primary,
        clean: false,
    };
    let (primary, standby, empty) = (data(true), data(false), DataDirectory::Empty);
    let runs = |data: &DataDirectory| status_facts(State::Deciding, &cluster, data).message();
    assert_eq!(runs(&primary), "PAUSE: continue to run as primary without lock");
    assert_eq!(runs(&standby), "PAUSE: deciding; there is no leader");
    let when_stopped = |data: &DataDirectory| {
        let stopped = status_facts(State::Deciding, &cluster, data);
        StatusFacts { postmaster_alive: false, ..stopped }.message()
    };
    assert_eq!(when_stopped(&empty), "PAUSE: running with empty data directory");
    assert_eq!(when_stopped(&primary), "PAUSE: postgres is not running");
    let alone =
        StatusFacts { has_quorum: false, ..status_facts(State::Leading, &cluster, &primary) };
    let wanted = "PAUSE: continue to run as primary after failing to update leader lock in DCS";
    assert_eq!(alone.message(), wanted);
}

#[test]
fn blocked_data_message_includes_remedy() {
    let data = DataDirectory::Broken { problem: "no control file".into() };
    let sentence = status_facts(State::Blocked, &ClusterState::default(), &data).message();
    assert!(sentence.contains("(no control file); fix it or move it away"), "{sentence}");
    let replaced = why_blocked(&data, Some("7"));
    assert!(replaced.ends_with("(surus ctl reinit)"), "{replaced}");
    let own = |was_primary| DataDirectory::Present {
        system_identifier: "7".into(),
        timeline: 1,
        lsn: Default::default(),
        was_primary,
        clean: true,
    };
    let blocked_message = |id| why_blocked(&own(true), id);
    let foreign = blocked_message(Some("8"));
    assert!(foreign.contains("the cluster has 8; mount the right volume"), "{foreign}");
    assert!(foreign.contains("only if this data must replace") && foreign.contains("ctl remove"));
    assert!(
        blocked_message(Some("7")).contains("no existing cluster")
            && blocked_message(None).contains("no existing cluster")
    );
    assert!(why_blocked(&own(false), None).contains("its primary's node first"));
}
