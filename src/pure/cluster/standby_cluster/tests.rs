use super::*;
use crate::cluster::facts::Facts;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::command::Command;
use crate::cluster::state::{Initialize, Lease, Member, Pause, Purpose, Sync};
use crate::postgres::wal::lsn::Lsn;

fn cluster() -> ClusterState {
    let mut cluster = ClusterState {
        initialize: Initialize::Done { system_identifier: "771".into() },
        lease: Some(Lease::new(1, 4, 6000, Purpose::Lead)),
        epoch: 4,
        config: Some(json!({"ttl": 6})),
        ..ClusterState::default()
    };
    let patch = json!({"standby_cluster": {"host": "a", "port": 5433}});
    assert_eq!(cluster.apply(10, Command::PatchConfig { patch }), Outcome::Done);
    cluster
}

fn edit(cluster: &mut ClusterState) {
    let patch = json!({"standby_cluster": null});
    assert_eq!(cluster.apply(11, Command::PatchConfig { patch }), Outcome::Done);
}

fn own(replayed: u64) -> SqlFacts {
    SqlFacts {
        in_recovery: true,
        system_identifier: "771".into(),
        timeline: 1,
        replay_lsn: Lsn(replayed),
        ..SqlFacts::default()
    }
}

fn polled(cluster: &ClusterState, accepts_writes: Option<bool>) -> RemoteFacts {
    RemoteFacts {
        address: "a:5433".into(),
        config_version: cluster.config_version,
        answered_by: accepts_writes.map(|_| "a:5433".into()),
        system_identifier: "771".into(),
        accepts_writes,
        ..RemoteFacts::default()
    }
}

fn check_promotion(cluster: &ClusterState, remote: Option<&RemoteFacts>) -> Result<(), Problem> {
    let section = cluster.dynamic().standby_cluster.expect("the cluster still follows a remote");
    cluster.may_be_promoted(&section, Some(&own(100)), remote)
}

/// Otherwise the cluster would follow a remote that was abandoned long ago.
#[test]
fn last_section_applies_after_configuration_is_replaced() {
    let mut cluster = cluster();
    for value in [json!({"standby_cluster": {"host": "b"}}), json!({})] {
        let command = Command::SetConfig { value, expected: None };
        assert_eq!(cluster.apply(11, command), Outcome::Done);
    }
    let section = cluster.dynamic().standby_cluster.expect("the cluster still follows a remote");
    assert_eq!(section.host.as_deref(), Some("b"));
}

/// Spec: SC-30, EX-95.
#[test]
fn removing_section_does_not_promote_while_remote_writes() {
    let mut cluster = cluster();
    assert!(!cluster.dynamic().leaves_standby);
    edit(&mut cluster);
    let dynamic = cluster.dynamic();
    assert!(dynamic.leaves_standby, "the cluster follows its previous remote");
    assert_eq!(dynamic.standby_cluster.and_then(|s| s.port), Some(5433));
    let why = check_promotion(&cluster, Some(&polled(&cluster, Some(true))))
        .expect_err("the remote accepts writes");
    assert!(why.says("a:5433 still accepts writes") && why.says("--even-if"), "{why}");
    assert!(check_promotion(&cluster, None).is_err(), "the remote has not been polled");
    let old = RemoteFacts { config_version: 10, ..polled(&cluster, Some(false)) };
    assert!(check_promotion(&cluster, Some(&old)).is_err(), "the poll predates the edit");
    assert_eq!(
        check_promotion(&cluster, Some(&polled(&cluster, Some(false)))),
        Ok(()),
        "read-only"
    );
    assert_eq!(
        check_promotion(&cluster, Some(&polled(&cluster, None))),
        Ok(()),
        "the remote is down"
    );
}

/// Spec: SC-30.
#[test]
fn operator_can_force_promotion_and_require_token() {
    let mut cluster = cluster();
    let order = PromotionOrder { token: None, even_if_remote_writes: true };
    assert_eq!(cluster.apply(12, Command::PromoteCluster { order }), Outcome::Done);
    assert_eq!(check_promotion(&cluster, None), Ok(()));
    let token = Some("771:1:0/64".parse().expect("a token"));
    let order = PromotionOrder { token, even_if_remote_writes: true };
    assert_eq!(cluster.apply(13, Command::PromoteCluster { order }), Outcome::Done);
    assert!(
        check_promotion(&cluster, None)
            .expect_err("the checkpoint record starts at 0x64")
            .says("has not passed")
    );
}

/// Returns the report of a standby leader that has just polled the remote.
fn leader(cluster: &ClusterState, accepts_writes: Option<bool>) -> Facts {
    let remote = Some(Box::new(polled(cluster, accepts_writes)));
    Facts { sql: Some(own(100)), remote, ..Facts::default() }
}

/// Returns the report that a member with this `tracker` sends after a poll.
fn reported(tracker: &mut hold::Tracker, cluster: &ClusterState, mut report: Facts) -> Facts {
    report.derived.promotion_hold = tracker.report(cluster, &report);
    report
}

fn causes_hold(cluster: &ClusterState, report: &Facts) -> bool {
    let report = reported(&mut hold::Tracker::default(), cluster, report.clone());
    hold::is_held(cluster, Some(&report))
}

/// Checks the promotion for a leader with this `tracker`, after the loss of the other site.
fn check_after_loss(tracker: &mut hold::Tracker, cluster: &ClusterState) -> Result<(), Problem> {
    let section = cluster.dynamic().standby_cluster.expect("the cluster follows a remote");
    let report = reported(tracker, cluster, leader(cluster, None));
    activity::check_promotion(cluster, &section, Some(&report))
}

#[test]
fn promotion_is_held_only_for_a_primary_that_answers_after_a_plain_request() {
    let mut cluster = cluster();
    let earlier = leader(&cluster, Some(true));
    assert!(!causes_hold(&cluster, &earlier), "there is no request");
    edit(&mut cluster);
    assert!(!causes_hold(&cluster, &earlier), "the site may have been lost since");
    let is_held = |cluster: &ClusterState, writes| causes_hold(cluster, &leader(cluster, writes));
    let held = [Some(true), Some(false), None].map(|writes| is_held(&cluster, writes));
    assert_eq!(held, [true, false, false]);

    let mut unlisted = leader(&cluster, Some(false));
    unlisted.unlisted_primary_responds = true;
    assert!(causes_hold(&cluster, &unlisted));

    for (token, even_if_remote_writes) in [("771:1:0/10".parse().ok(), false), (None, true)] {
        let order = PromotionOrder { token, even_if_remote_writes };
        cluster.apply(12, Command::PromoteCluster { order });
        assert!(!is_held(&cluster, Some(true)));
    }
}

#[test]
fn hold_lasts_until_the_request_is_repeated() {
    let (mut cluster, mut tracker) = (cluster(), hold::Tracker::default());
    edit(&mut cluster);
    let held = reported(&mut tracker, &cluster, leader(&cluster, Some(true)));
    cluster.apply(13, Command::PatchConfig { patch: json!({"ttl": 9}) });
    tracker.state_changed(&cluster, false);
    let why = check_after_loss(&mut tracker, &cluster).expect_err("the promotion is held");
    assert!(why.says("promote-cluster` again") && why.says("--host a --port 5433`"), "{why}");

    let mut absent = hold::Tracker::default();
    absent.observe(&cluster, &held);
    assert!(check_after_loss(&mut absent, &cluster).is_err(), "the next leader knows the hold");

    cluster.apply(14, Command::PromoteCluster { order: PromotionOrder::default() });
    tracker.state_changed(&cluster, true);
    tracker.observe(&cluster, &held);
    assert_eq!(check_after_loss(&mut tracker, &cluster), Ok(()), "a late report holds nothing");

    // This member has received a snapshot instead of the entry with the request.
    absent.state_changed(&cluster, false);
    absent.observe(&cluster, &reported(&mut tracker, &cluster, Facts::default()));
    assert_eq!(check_after_loss(&mut absent, &cluster), Ok(()));
}

#[test]
fn saved_hold_of_a_canceled_request_does_not_hold_the_next_one() {
    let (mut cluster, mut tracker) = (cluster(), hold::Tracker::default());
    edit(&mut cluster);
    tracker.hold(cluster.config_version);
    assert!(check_after_loss(&mut tracker, &cluster).is_err());
    let section = json!({"host": "a", "port": 5433});
    for (index, section) in [(14, section), (15, Value::Null)] {
        cluster.apply(index, Command::PatchConfig { patch: json!({"standby_cluster": section}) });
        tracker.state_changed(&cluster, false);
    }
    assert_eq!(check_after_loss(&mut tracker, &cluster), Ok(()));
}

#[test]
fn saved_hold_is_reported_before_the_log_is_replayed() {
    let (mut cluster, mut tracker) = (cluster(), hold::Tracker::default());
    edit(&mut cluster);
    tracker.hold(cluster.config_version);
    let first = reported(&mut tracker, &ClusterState::default(), Facts::default());
    assert!(hold::is_held(&cluster, Some(&first)));
}

/// Spec: PA-45, SC-35.
#[test]
fn promotion_waits_for_end_of_pause() {
    let mut cluster = cluster();
    let order = PromotionOrder { token: None, even_if_remote_writes: true };
    assert_eq!(cluster.apply(12, Command::PromoteCluster { order }), Outcome::Done);
    cluster.pause = Some(Pause::default());
    assert!(
        check_promotion(&cluster, None)
            .expect_err("the promotion waits")
            .says("the cluster is paused")
    );
    cluster.pause = None;
    assert_eq!(check_promotion(&cluster, None), Ok(()));
}

/// Spec: SC-30, EX-95.
#[test]
fn leaving_standby_mode_is_recorded_before_promotion() {
    let mut cluster = cluster();
    let leave = |config_version| Command::LeaveStandby {
        epoch: 4,
        timeline: Some(6),
        config_version: Some(config_version),
    };
    let before = cluster.config_version;
    let refused = cluster.apply(11, leave(before));
    assert!(matches!(refused, Outcome::Refused(_)), "the section is still present");
    edit(&mut cluster);
    let now = cluster.config_version;
    let (epoch, timeline, config_version) = (3, None, None);
    let other = cluster.apply(12, Command::LeaveStandby { epoch, timeline, config_version });
    assert!(matches!(other, Outcome::Refused(_)), "another member led in that epoch");
    let late = cluster.apply(12, leave(before));
    assert!(now != before && matches!(late, Outcome::Refused(_)), "the check predates the edit");
    assert_eq!(cluster.apply(13, leave(now)), Outcome::Done);
    assert_eq!((cluster.standby.clone(), cluster.config_version), (None, 13));
    assert_eq!(cluster.timeline, 7, "the timeline is reserved, so the next leader uses another");
    assert_eq!(cluster.dynamic().standby_cluster, None);
    assert!(cluster.needs_former_remote_archive(6, false), "the leader is not promoted yet");
    assert!(
        !cluster.needs_former_remote_archive(6, true)
            && !cluster.needs_former_remote_archive(7, false)
    );
    let order = PromotionOrder::default();
    let again = cluster.apply(14, Command::PromoteCluster { order });
    assert!(matches!(again, Outcome::Refused(_)), "the cluster is no longer a standby cluster");
}

/// Spec: SC-1, SC-2.
#[test]
fn restoring_section_cancels_promotion_request() {
    let mut cluster = cluster();
    let order = PromotionOrder { token: None, even_if_remote_writes: true };
    cluster.apply(11, Command::PromoteCluster { order });
    let patch = json!({"standby_cluster": {"host": "a", "port": 5433, "mine": 1}});
    cluster.apply(12, Command::PatchConfig { patch });
    assert!(!cluster.dynamic().leaves_standby);
    edit(&mut cluster);
    assert!(
        check_promotion(&cluster, Some(&polled(&cluster, Some(true)))).is_err(),
        "the request was canceled"
    );
    let follows = |cluster: &ClusterState| {
        let standby = cluster.standby.as_ref().expect("the cluster follows a remote");
        (standby.section["host"].clone(), standby.order.is_some())
    };
    let patch = json!({"standby_cluster": {"host": "b"}});
    cluster.apply(13, Command::PatchConfig { patch: patch.clone() });
    assert_eq!(follows(&cluster), (json!("b"), false), "another remote");
    cluster.apply(14, Command::PromoteCluster { order: PromotionOrder::default() });
    assert_eq!(follows(&cluster), (json!("b"), true));
    cluster.apply(15, Command::PatchConfig { patch });
    assert_eq!(
        follows(&cluster),
        (json!("b"), false),
        "the same section was restored after the request"
    );
    let idle = json!({"standby_cluster": {"primary_slot_name": "x"}});
    let mut primary = ClusterState { config: Some(json!({})), ..ClusterState::default() };
    primary.apply(1, Command::PatchConfig { patch: idle });
    assert_eq!(primary.standby, None, "the section names nothing to follow");
}

/// Adding the section, even by mistake, does not discard commits that were acknowledged here.
#[test]
fn acknowledged_commits_bind_until_leader_is_demoted() {
    let follows = |cluster: &ClusterState| cluster.only_follows(&cluster.dynamic());
    let mut cluster = cluster();
    assert!(!follows(&cluster), "no leader has been demoted");
    let shutdown = Status { optime: Lsn(100), timeline: 1 };
    cluster.apply(11, Command::Demoted { epoch: 4, shutdown });
    assert!(follows(&cluster));
    let mut begun = ClusterState {
        lease: Some(Lease::new(1, 4, 6000, Purpose::Initialise)),
        ..ClusterState::default()
    };
    let created = Command::Initialised {
        epoch: 4,
        system_identifier: "771".into(),
        config: json!({"standby_cluster": {"host": "a"}}),
        defaults: None,
        copy: 0,
    };
    assert_eq!(begun.apply(1, created), Outcome::Done);
    assert!(follows(&begun), "the cluster never was a primary cluster");
}

#[test]
fn wal_from_before_demotion_does_not_constrain_elections() {
    let mut cluster = cluster();
    let binds = |cluster: &ClusterState, on| {
        let last = LastLeader { epoch: 4, on, at: Lsn(900), left: None };
        last.binding(cluster) == last
    };
    assert!(binds(&cluster, 3));
    let shutdown = Status { optime: Lsn(100), timeline: 3 };
    cluster.apply(11, Command::Demoted { epoch: 4, shutdown });
    assert!(!binds(&cluster, 3));
    edit(&mut cluster);
    let leave = Command::LeaveStandby { epoch: 4, timeline: Some(7), config_version: None };
    assert_eq!(cluster.apply(12, leave), Outcome::Done);
    assert!(
        !binds(&cluster, 7) && binds(&cluster, 8),
        "8 is the first timeline that the cluster starts itself"
    );
    let patch = json!({"standby_cluster": {"host": "a", "port": 5433}});
    cluster.apply(13, Command::PatchConfig { patch });
    edit(&mut cluster);
    let forget = Command::LeaveStandby { epoch: 4, timeline: Some(0), config_version: None };
    assert_eq!(cluster.apply(14, forget), Outcome::Done);
    assert!(
        binds(&cluster, 8),
        "the section was added by mistake, and the leader never stopped writing"
    );
}

/// The standbys that the leader named before the demotion lack its first commits. Promise P2.
#[test]
fn promoted_standby_leader_starts_with_empty_sync_set() {
    let copies = [("a".into(), 3), ("b".into(), 8)].into();
    let sync_standby = vec!["b".into()];
    let old = Sync { leader: "a".into(), sync_standby, copies, ..Sync::default() };
    let left = |sync: &Sync, on: u32| {
        let mut cluster = ClusterState { sync: Some(sync.clone()), ..cluster() };
        let key = Some(NodeKey([7; 32]));
        cluster.members.insert(1, Member { name: "a".into(), key, ..Member::default() });
        edit(&mut cluster);
        let leave = Command::LeaveStandby { epoch: 4, timeline: Some(on), config_version: None };
        assert_eq!(cluster.apply(12, leave), Outcome::Done);
        (cluster.sync.expect("a synchronous set exists"), cluster.sync_version)
    };
    let alone = |timeline| old.clone().granted("a".into(), Some(3), timeline);
    assert_eq!(left(&old, 6), (alone(7), 12), "earlier proposals are invalidated");
    assert_eq!(left(&alone(5), 6), (alone(5), 0), "the leader was granted a new lease since");
    assert_eq!(left(&old, 0), (old.clone(), 0), "the leader never stopped writing");
}

#[test]
fn demoted_cluster_is_promoted_only_with_all_its_wal() {
    let demoted = |timeline, lsn| {
        let mut cluster = cluster();
        let shutdown = Status { optime: Lsn(lsn), timeline };
        cluster.apply(11, Command::Demoted { epoch: 4, shutdown });
        edit(&mut cluster);
        cluster
    };
    let asked =
        |cluster: &ClusterState| check_promotion(cluster, Some(&polled(cluster, Some(false))));
    assert_eq!(asked(&demoted(1, 100)), Ok(()));
    let why = asked(&demoted(1, 101)).expect_err("the leader lacks one byte");
    assert!(why.says("demoted on timeline 1 at 0/65") && why.says("0/64"), "{why}");
    assert!(asked(&demoted(2, 50)).is_err(), "the leader is on the previous timeline");
    let mut relinquished_epoch = demoted(2, 50);
    let order = PromotionOrder { token: None, even_if_remote_writes: true };
    relinquished_epoch.apply(12, Command::PromoteCluster { order });
    assert_eq!(asked(&relinquished_epoch), Ok(()), "the operator forces the promotion");
}

/// Spec: SC-32.
#[test]
fn demotion_records_handover_token() {
    let mut cluster = cluster();
    let shutdown = Status { optime: Lsn(0x300_0148), timeline: 3 };
    assert_eq!(cluster.apply(12, Command::Demoted { epoch: 4, shutdown }), Outcome::Done);
    let token = cluster.handover.map(|token| token.to_string());
    assert_eq!(token.as_deref(), Some("771:3:0/3000148"));
}

/// A failed leader may have started one of the timelines that were reserved in the meantime.
#[test]
fn demotion_abandons_all_previously_reserved_timelines() {
    let demoted = |timeline| {
        let mut cluster = ClusterState { timeline, ..cluster() };
        let shutdown = Status { optime: Lsn(100), timeline: 3 };
        assert_eq!(cluster.apply(11, Command::Demoted { epoch: 4, shutdown }), Outcome::Done);
        cluster.binds_from
    };
    assert_eq!((demoted(0), demoted(6)), (4, 7));
}

/// Promise P11.
#[test]
fn active_standbys_block_promotion_unless_it_is_forced_or_has_current_token() {
    let is_allowed = |token: Option<&str>, even_if_remote_writes, timeline| {
        let (mut cluster, token) = (cluster(), token.and_then(|text| text.parse().ok()));
        let order = PromotionOrder { token, even_if_remote_writes };
        assert_eq!(cluster.apply(12, Command::PromoteCluster { order }), Outcome::Done);
        let remote = Some(Box::new(RemoteFacts { timeline, ..polled(&cluster, Some(false)) }));
        let mut leader = Facts { sql: Some(own(100)), remote, ..Facts::default() };
        leader.remote_activity = Some(activity::Activity::Advancing);
        let section = cluster.dynamic().standby_cluster.expect("the cluster follows a remote");
        activity::check_promotion(&cluster, &section, Some(&leader)).is_ok()
    };
    assert!(!is_allowed(None, false, 1) && is_allowed(None, true, 1));
    assert!(is_allowed(Some("771:1:0/10"), false, 1) && !is_allowed(Some("771:1:0/10"), false, 2));
}
