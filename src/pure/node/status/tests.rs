use super::*;
use crate::cluster::state::{Initialize, Lease, Member, Pause, Purpose};

pub(super) fn seen<'a>(
    state: State,
    cluster: &'a ClusterState,
    data: &'a DataDirectory,
) -> Seen<'a> {
    Seen {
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
    let waits =
        |never_leads| Seen { never_leads, ..seen(State::Following, &cluster, &data) }.sentence();
    assert!(waits(true).ends_with("because I am not allowed to promote"));
    assert_eq!(waits(false), "following; there is no leader");
}

/// An operator who starts a single node and waits for it to become leader finds the reason in the
/// log.
#[test]
fn node_outside_cluster_reports_what_it_waits_for() {
    let (cluster, data) = (ClusterState::default(), DataDirectory::Unknown);
    let joining = Some("partners to respond: 10.0.0.2:2380");
    let fresh = Seen { joining, postmaster_alive: false, ..seen(State::Deciding, &cluster, &data) };
    let wanted = "deciding; not in a cluster yet, waiting for partners to respond: 10.0.0.2:2380";
    assert_eq!(fresh.sentence(), wanted);
    let adopted = Seen { postmaster_alive: true, ..fresh };
    assert!(adopted.sentence().starts_with("the running PostgreSQL server is left unchanged"));
}

#[test]
fn lost_quorum_takes_precedence_in_replica_status() {
    let (cluster, data) = (ClusterState::default(), DataDirectory::Unknown);
    let lost = Seen { has_quorum: false, ..seen(State::Following, &cluster, &data) };
    assert!(lost.sentence().starts_with("no quorum: a majority is unreachable. I am (n1)"));
    let lost = Seen { has_quorum: false, ..seen(State::Building, &cluster, &data) };
    assert_eq!(lost.sentence(), "building; no quorum: a majority is unreachable");
}

#[test]
fn failure_is_reported_until_node_serves() {
    let (leaderless, data) = (ClusterState::default(), DataDirectory::Unknown);
    let mut led = ClusterState::default();
    led.members.insert(1, Member { name: "n1".into(), ..Member::default() });
    led.lease = Some(Lease::new(1, 1, 2_000, Purpose::Lead));
    let failure = "failed recover: could not write lock file: No space left on device";
    let waits =
        |cluster| Seen { failure, ..seen(State::WaitingToRetry, cluster, &data) }.sentence();
    assert_eq!(waits(&leaderless), format!("waiting_to_retry; there is no leader; {failure}"));
    assert_eq!(waits(&led), format!("waiting_to_retry; the leader is (n1); {failure}"));
}

/// Spec: PA-1, PA-3.
#[test]
fn pause_prefixes_every_status_message() {
    let pause = Some(Pause::default());
    let (cluster, data) = (ClusterState { pause, ..Default::default() }, DataDirectory::Unknown);
    let rests = Seen { postmaster_alive: false, ..seen(State::Deciding, &cluster, &data) };
    assert_eq!(rests.sentence(), "PAUSE: postgres is not running");
    let leads = seen(State::Leading, &cluster, &data).sentence();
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
    let runs = |data: &DataDirectory| seen(State::Deciding, &cluster, data).sentence();
    assert_eq!(runs(&primary), "PAUSE: continue to run as primary without lock");
    assert_eq!(runs(&standby), "PAUSE: deciding; there is no leader");
    let rests = |data: &DataDirectory| {
        let stopped = seen(State::Deciding, &cluster, data);
        Seen { postmaster_alive: false, ..stopped }.sentence()
    };
    assert_eq!(rests(&empty), "PAUSE: running with empty data directory");
    assert_eq!(rests(&primary), "PAUSE: postgres is not running");
    let alone = Seen { has_quorum: false, ..seen(State::Leading, &cluster, &primary) };
    let wanted = "PAUSE: continue to run as primary after failing to update leader lock in DCS";
    assert_eq!(alone.sentence(), wanted);
}

#[test]
fn blocked_data_message_includes_remedy() {
    let data = DataDirectory::Broken { problem: "no control file".into() };
    let sentence = seen(State::Blocked, &ClusterState::default(), &data).sentence();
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
    let said = |id| why_blocked(&own(true), id);
    assert!(said(Some("8")).contains("the cluster has 8"));
    assert!(
        said(Some("7")).contains("no existing cluster")
            && said(None).contains("no existing cluster")
    );
    assert!(why_blocked(&own(false), None).contains("its primary's node first"));
}
