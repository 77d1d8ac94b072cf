//! Tests how the situation is computed from the facts.
use super::*;
use crate::cluster::facts::sql::{SqlFacts, SqlFailure};
use crate::cluster::facts::{Phase, RemoteFacts};
use crate::cluster::state::{Initialize, Purpose};
use crate::cluster::state::{Lease, Member, Pause, Status, Sync};
use crate::config::Tags;
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;
use serde_json::{Value, json};

/// Returns a cluster of members a, b and c with IDs 1, 2 and 3, in which `leader` holds the lease.
pub(super) fn cluster(config: Value, leader: Option<RaftId>) -> ClusterState {
    let member = |name: &str, port: u16| Member {
        name: name.into(),
        conn_url: format!("postgres://h:{port}/postgres"),
        ..Member::default()
    };
    let lease = |holder| Lease::new(holder, 4, 6000, Purpose::Lead);
    let mut cluster = ClusterState {
        initialize: Initialize::Done { system_identifier: "771".into() },
        members: BTreeMap::from([(1, member("a", 1)), (2, member("b", 2)), (3, member("c", 3))]),
        epoch: 4,
        lease: leader.map(lease),
        config: Some(json!({})),
        ..ClusterState::default()
    };
    cluster.apply(9, crate::cluster::state::command::Command::PatchConfig { patch: config });
    cluster
}

pub(super) fn facts(id: RaftId, name: &str, tags: Value) -> Facts {
    Facts {
        raft_id: id,
        name: name.into(),
        has_postgres: true,
        state: PgState::Running,
        tags: Tags::from(&tags),
        sql: Some(SqlFacts { in_recovery: true, ..SqlFacts::default() }),
        ..Facts::default()
    }
}

/// Returns the situation of node a with these tags, while b and c are running.
pub(super) fn seen_by_a(
    cluster: &ClusterState,
    tags: Value,
    remote: Option<RemoteFacts>,
) -> Situation {
    seen_by(cluster, tags, remote, false)
}

fn seen_by(
    cluster: &ClusterState,
    tags: Value,
    remote: Option<RemoteFacts>,
    remove_on_diverged_timelines: bool,
) -> Situation {
    let own = Facts { remote: remote.map(Box::new), ..facts(1, "a", tags) };
    let (b, c) = (facts(2, "b", json!({})), facts(3, "c", json!({})));
    let heard = BTreeMap::from([(1, &own), (2, &b), (3, &c)]);
    let settings = PostgresSettings {
        remove_data_directory_on_diverged_timelines: Some(remove_on_diverged_timelines),
        ..PostgresSettings::default()
    };
    compute(sources(cluster, (&cluster.dynamic(), &settings), &heard))
}

/// Returns the sources of node a's situation.
pub(super) fn sources<'a>(
    cluster: &'a ClusterState,
    (dynamic, settings): (&'a Dynamic, &'a PostgresSettings),
    heard: &'a BTreeMap<RaftId, &'a Facts>,
) -> Sources<'a> {
    Sources {
        own: 1,
        copy: 0,
        cluster,
        dynamic,
        settings,
        live_epoch: cluster.lease.as_ref().filter(|l| l.holder == 1).map(|l| l.epoch),
        heard,
        silent: Vec::new(),
        disconnected: Vec::new(),
        requests: Requests::default(),
        methods: Vec::new(),
        postmaster_alive: true,
        data_is_gone: false,
        data_is_back: false,
        guard: None,
        is_suspended: false,
        now: 0,
        wall_clock: Timestamp::UNIX_EPOCH,
        another_can_lead: false,
        is_returning: false,
    }
}

/// Spec: SC-1, SC-3, SC-20.
#[test]
fn only_standby_leader_follows_remote() {
    let section = json!({"standby_cluster":
        {"host": "r", "port": 5433, "primary_slot_name": "My-slot"}});
    let own = seen_by_a(&cluster(section.clone(), Some(1)), json!({}), None);
    let upstream = own.upstream.expect("the upstream is the remote");
    assert!(upstream.is_remote() && upstream.host == "r" && upstream.port == 5433);
    assert_eq!(upstream.slot.as_deref(), Some("my_slot"));
    assert_eq!(own.standby.relation, RemoteRelation::Unknown);
    let theirs = seen_by_a(&cluster(section.clone(), Some(2)), json!({}), None);
    assert_eq!(theirs.upstream.map(|u| u.member).as_deref(), Some("b"));
    let archive = json!({"standby_cluster": {"restore_command": "cp %f %p"}});
    let own = seen_by_a(&cluster(archive, Some(1)), json!({}), None);
    assert!(own.standby.remote.is_some(), "the leader follows the archive and is not promoted");
    assert_eq!((own.upstream, own.standby.relation), (None, RemoteRelation::Same));
}

/// A server still running then is killed by its guard, and the watchdog resets the machine.
#[test]
fn pause_ends_on_resume_or_for_leader_declared_down() {
    let ends = |leader: RaftId, pause: Option<Pause>| {
        let cluster = ClusterState { pause, ..cluster(json!({}), Some(leader)) };
        seen_by_a(&cluster, json!({}), None).policy.pause_ends
    };
    let resumed = || Some(Pause { resumed: Some(12), ..Pause::default() });
    let replaced = || Some(Pause { leader_is_down: Some(4), ..Pause::default() });
    assert!(!ends(1, None) && !ends(1, Some(Pause::default())));
    assert!(ends(1, resumed()) && ends(2, resumed()));
    assert!(ends(1, replaced()) && !ends(2, replaced()), "the other members stay paused");
}

/// The operator has resumed the cluster, but the leader is lost. A standby stopped by its daemon
/// would stay down, because the next daemon starts nothing until the operator has decided about
/// that leader.
/// Spec: PA-53.
#[test]
fn pause_continues_while_waiting_for_lost_leader() {
    let pause = Some(Pause { resumed: Some(12), ..Pause::default() });
    let cluster = ClusterState { pause, ..cluster(json!({}), Some(2)) };
    let (dynamic, settings) = (cluster.dynamic(), PostgresSettings::default());
    let own = facts(1, "a", json!({}));
    let heard = BTreeMap::from([(1, &own)]);
    let ends = |silent: &[RaftId], disconnected: &[RaftId]| {
        let (silent, disconnected) = (silent.to_vec(), disconnected.to_vec());
        let sources = sources(&cluster, (&dynamic, &settings), &heard);
        compute(Sources { silent, disconnected, ..sources }).policy.pause_ends
    };
    assert!(ends(&[], &[]) && ends(&[3], &[3]), "the leader is reachable");
    assert!(!ends(&[2], &[]) && !ends(&[], &[2]));
}

/// Data is removed only if a configuration key covers the case. In a standby cluster, divergence
/// alone is never sufficient, because the remote may be the side that diverged.
/// Spec: RW-2, PR-15.
#[test]
fn diverged_data_is_not_removed_in_standby_cluster() {
    let rules = |config: Value| {
        let cluster = cluster(config, Some(2));
        seen_by(&cluster, json!({}), None, true).policy.rejoin.remove_on_diverged_timelines
    };
    assert!(rules(json!({})));
    assert!(!rules(json!({"standby_cluster": {"host": "r"}})));
}

/// Checks promise P4.
#[test]
fn data_is_removed_only_if_key_permits() {
    let removes = |settings: &PostgresSettings| {
        let (cluster, own) = (cluster(json!({}), Some(2)), facts(1, "a", json!({})));
        let (dynamic, heard) = (cluster.dynamic(), BTreeMap::from([(1, &own)]));
        let seen = compute(sources(&cluster, (&dynamic, settings), &heard));
        let rules = seen.policy.rejoin;
        (rules.remove_on_rewind_failure, rules.remove_on_diverged_timelines)
    };
    let mut settings = PostgresSettings::default();
    assert_eq!(removes(&settings), (false, false));
    settings.remove_data_directory_on_rewind_failure = Some(true);
    assert_eq!(removes(&settings), (true, false));
}

/// Spec: SC-30, EX-95.
#[test]
fn leader_follows_removed_remote_until_promotable() {
    let section = json!({"standby_cluster": {"host": "r", "port": 5433}});
    let mut cluster = cluster(section, Some(1));
    let patch = json!({"standby_cluster": null});
    cluster.apply(10, crate::cluster::state::command::Command::PatchConfig { patch });
    let remote = |accepts_writes| RemoteFacts {
        address: "r:5433".into(),
        config_version: 10,
        answered_by: Some("r:5433".into()),
        system_identifier: "771".into(),
        timeline: 5,
        accepts_writes: Some(accepts_writes),
        ..RemoteFacts::default()
    };
    let waits = seen_by_a(&cluster, json!({}), Some(remote(true)));
    assert!(waits.standby.remote.is_some() && !waits.standby.may_be_promoted);
    assert!(waits.standby.remote_writes && waits.standby.behind_remote);
    let due = seen_by_a(&cluster, json!({}), Some(remote(false)));
    assert!(!due.standby.remote_writes && !due.standby.behind_remote);
    assert_eq!(due.standby.remote_timeline, 5);
    assert!(
        due.standby.remote.is_some() && due.standby.may_be_promoted,
        "the Raft log must record the promotion first"
    );
    cluster.pause = Some(Pause::default());
    let paused = seen_by_a(&cluster, json!({}), Some(remote(false)));
    assert!(!paused.standby.may_be_promoted);
}

/// The node lost its state directory and rejoined under a new ID. Its former ID holds the lease.
#[test]
fn lease_of_own_former_id_is_treated_as_unheld() {
    let mut cluster = cluster(json!({}), Some(9));
    let before = cluster.members[&1].clone();
    cluster.members.insert(9, before);
    assert_eq!(seen_by_a(&cluster, json!({}), None).lease, LeaseStatus::Nobody);
    cluster.members.insert(9, Member { name: "b".into(), ..Member::default() });
    let theirs = LeaseStatus::Theirs { leader: Some("b".into()) };
    assert_eq!(seen_by_a(&cluster, json!({}), None).lease, theirs);
}

/// The leader does not shut down for a candidate that the arbiter would refuse.
/// Spec: SW-3, SW-10.
#[test]
fn switchover_candidate_must_be_acceptable_to_arbiter() {
    type Modifier<'a> = &'a dyn Fn(&mut Facts);
    let candidate_with = |mode: bool, named: bool, disconnected: &[RaftId], modify: Modifier| {
        let mut cluster = cluster(json!({"synchronous_mode": mode}), Some(1));
        let sync_standby = vec!["c".to_owned()];
        cluster.sync = Some(Sync { leader: "a".into(), sync_standby, ..Sync::default() });
        let candidate = named.then(|| "b".to_owned());
        let leader = Some("a".to_owned());
        cluster.failover = Some(FailoverRequest { leader, candidate, scheduled_at: None });
        let mut own = facts(1, "a", json!({}));
        let (mut b, c) = (facts(2, "b", json!({})), facts(3, "c", json!({"failover_priority": 0})));
        for known in [&mut own, &mut b] {
            known.sql.as_mut().expect("SQL facts").system_identifier = "771".into();
        }
        modify(&mut b);
        let heard = BTreeMap::from([(1, &own), (2, &b), (3, &c)]);
        let (dynamic, settings) = (cluster.dynamic(), PostgresSettings::default());
        let disconnected = disconnected.to_vec();
        let sources = sources(&cluster, (&dynamic, &settings), &heard);
        let situation = compute(Sources { disconnected, ..sources });
        situation.hand_over.expect("the switchover is due").candidate
    };
    let candidate_for = |named: bool, disconnected: &[RaftId], modify: Modifier| {
        candidate_with(false, named, disconnected, modify)
    };
    for named in [true, false] {
        assert_eq!(
            candidate_with(true, named, &[], &|_| {}),
            None,
            "the candidate is not a synchronous standby"
        );
        assert_eq!(candidate_for(named, &[], &|_| {}).as_deref(), Some("b"));
        assert_eq!(
            candidate_for(named, &[2], &|_| {}),
            None,
            "the candidate's daemon has just died"
        );
        assert_eq!(candidate_for(named, &[], &|b| b.watchdog_failed = true), None);
        assert_eq!(candidate_for(named, &[], &|b| b.phase = Phase::Rebuilding), None);
        assert_eq!(candidate_for(named, &[], &|b| b.leaving = true), None);
        assert_eq!(candidate_for(named, &[], &|b| b.sql = None), None);
    }
}

/// Returns the switchover that node a derives from `cluster`, while b could take over.
fn hand_over_in(cluster: &ClusterState) -> Option<HandOver> {
    let (mut own, mut b) = (facts(1, "a", json!({})), facts(2, "b", json!({})));
    for known in [&mut own, &mut b] {
        known.sql.as_mut().expect("SQL facts").system_identifier = "771".into();
    }
    let heard = BTreeMap::from([(1, &own), (2, &b)]);
    let (dynamic, settings) = (cluster.dynamic(), PostgresSettings::default());
    compute(sources(cluster, (&dynamic, &settings), &heard)).hand_over
}

/// The request was made while c was the leader, and was committed after a had taken over.
#[test]
fn request_for_previous_leader_is_dropped() {
    let candidate_for = |leader: &str| {
        let mut cluster = cluster(json!({}), Some(1));
        let (leader, candidate) = (Some(leader.to_owned()), Some(String::from("b")));
        cluster.failover = Some(FailoverRequest { leader, candidate, scheduled_at: None });
        hand_over_in(&cluster).expect("the switchover is due").candidate
    };
    assert_eq!((candidate_for("a").as_deref(), candidate_for("c")), (Some("b"), None));
}

/// Spec: PA-56, SD-4.
#[test]
fn switchover_scheduled_in_pause_or_long_ago_is_dropped() {
    let found = |scheduled_at: Option<&str>, paused: bool| {
        let mut cluster = cluster(json!({"pause": paused}), Some(1));
        cluster.pause = paused.then(Pause::default);
        cluster.failover = Some(FailoverRequest {
            leader: Some("a".into()),
            candidate: Some("b".into()),
            scheduled_at: scheduled_at.map(str::to_owned),
        });
        hand_over_in(&cluster)
    };
    let candidate_for = |scheduled_at: Option<&str>, paused| {
        found(scheduled_at, paused).expect("the switchover is due").candidate
    };
    assert_eq!(
        found(Some("1970-01-01T00:00:01Z"), false),
        None,
        "the scheduled time is in the future"
    );
    let due = Some("1970-01-01T00:00:00Z");
    assert_eq!(candidate_for(due, false).as_deref(), Some("b"));
    assert_eq!(candidate_for(due, true), None);
    assert_eq!(candidate_for(Some("1969-12-31T23:59:50Z"), false).as_deref(), Some("b"));
    assert_eq!(candidate_for(Some("1969-12-31T23:59:00Z"), false), None, "the cluster was down");
    assert_eq!(
        candidate_for(None, true).as_deref(),
        Some("b"),
        "an unscheduled request is executed during a pause"
    );
}

#[test]
fn node_creating_cluster_is_not_followed() {
    let seen = |holder| {
        let mut cluster = cluster(json!({}), Some(holder));
        cluster.lease = Some(Lease::new(holder, 4, 6000, Purpose::Initialise));
        seen_by_a(&cluster, json!({}), None).lease
    };
    assert_eq!(seen(1), LeaseStatus::Mine { epoch: 4, creates: true });
    assert_eq!(seen(2), LeaseStatus::Theirs { leader: None });
}

/// During a pause the guard has no deadline, and the next lease may be granted without this node's
/// knowledge.
/// Spec: PA-40.
#[test]
fn guard_without_deadline_is_superseded_by_later_lease() {
    let cluster = cluster(json!({}), Some(2));
    let own = facts(1, "a", json!({}));
    let heard = BTreeMap::from([(1, &own)]);
    let (dynamic, settings) = (cluster.dynamic(), PostgresSettings::default());
    let guarded = |epoch: u64| {
        let sources = sources(&cluster, (&dynamic, &settings), &heard);
        let guard = Some((epoch, crate::cluster::NEVER));
        compute(Sources { guard, ..sources }).local.guarded
    };
    assert!(!guarded(3) && guarded(4) && guarded(5), "the Raft log is at epoch 4");
}

/// Returns the local server of node a with these facts, while b is the leader.
fn server_of(own: &Facts) -> LocalServer {
    let led = cluster(json!({}), Some(2));
    let (dynamic, settings) = (led.dynamic(), PostgresSettings::default());
    let b = facts(2, "b", json!({}));
    let heard = BTreeMap::from([(1, own), (2, &b)]);
    compute(sources(&led, (&dynamic, &settings), &heard)).local
}

#[test]
fn foreign_server_is_distinguished_from_unidentified() {
    let is_foreign = |system_identifier: &str| {
        let sql = SqlFacts {
            system_identifier: system_identifier.into(),
            timeline: 3,
            ..SqlFacts::default()
        };
        let local = server_of(&Facts { sql: Some(sql), ..facts(1, "a", json!({})) });
        assert_eq!((local.in_recovery, local.timeline), (Some(false), 3));
        local.foreign
    };
    assert!(!is_foreign("771") && !is_foreign("") && is_foreign("9"));
    let silent = server_of(&Facts { sql: None, ..facts(1, "a", json!({})) });
    assert_eq!((silent.in_recovery, silent.timeline, silent.foreign), (None, 0, false));
}

/// A starting server does not respond. A server that refuses Surus's login still serves clients.
#[test]
fn server_refusing_login_accepts_connections() {
    let accepts = |sql: Option<SqlFacts>, sql_failure| {
        server_of(&Facts { sql, sql_failure, ..facts(1, "a", json!({})) }).accepts_connections
    };
    assert!(accepts(None, Some(SqlFailure::default())) && accepts(Some(SqlFacts::default()), None));
    assert!(!accepts(None, None));
}

/// This node may have the best remaining data.
#[test]
fn reinitialize_waits_until_leader_accepts_writes() {
    let is_requested = |in_recovery| {
        let led = cluster(json!({}), Some(2));
        let (dynamic, settings) = (led.dynamic(), PostgresSettings::default());
        let sql = Some(SqlFacts { in_recovery, ..SqlFacts::default() });
        let (own, b) = (facts(1, "a", json!({})), Facts { sql, ..facts(2, "b", json!({})) });
        let heard = BTreeMap::from([(1, &own), (2, &b)]);
        let requests = Requests { reinitialize: true, ..Requests::default() };
        let sources = sources(&led, (&dynamic, &settings), &heard);
        compute(Sources { requests, ..sources }).requests.reinitialize
    };
    assert!(is_requested(false) && !is_requested(true));
}

#[test]
fn lease_is_own_only_before_deadline() {
    let cluster = cluster(json!({}), Some(1));
    let own = facts(1, "a", json!({}));
    let heard = BTreeMap::from([(1, &own)]);
    let (dynamic, settings) = (cluster.dynamic(), PostgresSettings::default());
    let lease = |live_epoch, guard: Option<(u64, Millis)>| {
        let sources = sources(&cluster, (&dynamic, &settings), &heard);
        compute(Sources { live_epoch, guard, now: 50, ..sources }).lease
    };
    let ours = LeaseStatus::Mine { epoch: 4, creates: false };
    assert_eq!((lease(Some(4), None), lease(Some(4), Some((4, 99)))), (ours.clone(), ours.clone()));
    assert_eq!(lease(None, None), LeaseStatus::Nobody);
    assert_eq!(lease(Some(3), None), LeaseStatus::Nobody);
    assert_eq!(lease(Some(4), Some((5, 99))), LeaseStatus::Nobody, "a later lease was granted");
    assert_eq!(lease(Some(4), Some((5, 50))), ours, "the guard's deadline has passed");
}

/// The daemon has just restarted, or there is no majority.
#[test]
fn unconfirmed_lease_in_log_is_awaited() {
    let own = facts(1, "a", json!({}));
    let heard = BTreeMap::from([(1, &own)]);
    let is_awaited = |holder, live_epoch| {
        let cluster = cluster(json!({}), holder);
        let (dynamic, settings) = (cluster.dynamic(), PostgresSettings::default());
        let sources = sources(&cluster, (&dynamic, &settings), &heard);
        compute(Sources { live_epoch, ..sources }).cluster.lease_is_awaited
    };
    assert!(is_awaited(Some(1), None) && !is_awaited(Some(1), Some(4)));
    assert!(!is_awaited(Some(2), None) && !is_awaited(None, None));
}

/// The remote may accept writes. No member is promoted for a clean step-down before that is known.
#[test]
fn demotion_is_owed_until_remote_accepts_writes() {
    let demotion_for = |remote: Option<RemoteFacts>| {
        let cluster = cluster(json!({"standby_cluster": {"host": "r"}}), Some(1));
        seen_by_a(&cluster, json!({}), remote).standby.demotion
    };
    let remote = |answered_by: Option<&str>, accepts_writes| {
        let answered_by = answered_by.map(str::to_owned);
        Some(RemoteFacts { answered_by, accepts_writes, ..RemoteFacts::default() })
    };
    assert_eq!(
        (demotion_for(None), demotion_for(remote(None, None))),
        (Demotion::Unknown, Demotion::Unknown)
    );
    assert_eq!(demotion_for(remote(Some("r"), Some(true))), Demotion::Settled);
    assert_eq!(demotion_for(remote(Some("r"), Some(false))), Demotion::Owed);
}

/// The sites were swapping roles, the leader died before it stepped down, and the other site was
/// lost. A member must be promoted again when the operator requests it (P7).
#[test]
fn unreachable_remote_is_ignored_after_section_is_removed() {
    let mut cluster = cluster(json!({"standby_cluster": {"host": "r"}}), Some(1));
    let silent = |config_version| {
        let address = String::from("r:5432");
        Some(RemoteFacts { address, config_version, ..RemoteFacts::default() })
    };
    let seen = |cluster: &ClusterState, at| seen_by_a(cluster, json!({}), silent(at)).standby;
    assert_eq!(seen(&cluster, 9).demotion, Demotion::Unknown, "the section is still in effect");
    let patch = json!({"standby_cluster": null});
    cluster.apply(10, crate::cluster::state::command::Command::PatchConfig { patch });
    assert_eq!(
        seen(&cluster, 9).demotion,
        Demotion::Unknown,
        "the remote has not been polled since the change"
    );
    assert!(seen(&cluster, 10).is_primary_cluster(), "the cluster is promoted");
    cluster.pause = Some(Pause::default());
    assert_eq!(seen(&cluster, 10).demotion, Demotion::Unknown);
}

/// Only a leader that accepts writes waits for standbys.
#[test]
fn only_writable_leader_changes_synchronous_set() {
    let step = |holder, in_recovery, names: &str| {
        let mut cluster = cluster(json!({"synchronous_mode": true}), Some(holder));
        let sync_standby = vec![String::from("b")];
        cluster.sync = Some(Sync { leader: "a".into(), sync_standby, ..Sync::default() });
        let sql = SqlFacts {
            in_recovery,
            synchronous_standby_names: names.into(),
            ..SqlFacts::default()
        };
        let own = Facts { sql: Some(sql), ..facts(1, "a", json!({})) };
        let heard = BTreeMap::from([(1, &own)]);
        let (dynamic, settings) = (cluster.dynamic(), PostgresSettings::default());
        let sync = compute(sources(&cluster, (&dynamic, &settings), &heard)).sync;
        (sync.step.is_some(), sync.barrier.is_some())
    };
    assert_eq!((step(1, false, "b"), step(1, false, "")), ((true, true), (true, false)));
    assert_eq!((step(1, true, ""), step(2, false, "")), ((false, false), (false, false)));
}

/// A standby has the missing WAL, and the remote can get it only from that standby.
#[test]
fn standby_leader_lacking_acknowledged_wal_hands_over() {
    let candidate_for = |own_at, other_at, paused: bool| {
        let mut cluster = cluster(json!({"standby_cluster": {"host": "r"}}), Some(1));
        cluster.pause = paused.then(Pause::default);
        let shutdown = Status { optime: Lsn(100), timeline: 1 };
        cluster.apply(11, crate::cluster::state::command::Command::Demoted { epoch: 4, shutdown });
        let at = |id, name: &str, at| {
            let sql = SqlFacts {
                in_recovery: true,
                system_identifier: "771".into(),
                timeline: 1,
                replay_lsn: Lsn(at),
                replication_state: Some("streaming".into()),
                ..SqlFacts::default()
            };
            Facts { sql: Some(sql), ..facts(id, name, json!({})) }
        };
        let (own, b) = (at(1, "a", own_at), at(2, "b", other_at));
        let heard = BTreeMap::from([(1, &own), (2, &b)]);
        let (dynamic, settings) = (cluster.dynamic(), PostgresSettings::default());
        let situation = compute(sources(&cluster, (&dynamic, &settings), &heard));
        situation.hand_over.and_then(|hand_over| hand_over.candidate)
    };
    assert_eq!(candidate_for(99, 100, false).as_deref(), Some("b"));
    assert_eq!((candidate_for(100, 100, false), candidate_for(99, 99, false)), (None, None));
    assert_eq!(candidate_for(99, 100, true), None, "nothing happens automatically during a pause");
}

/// Without the operator's script, the previous leader might not be fenced (P1).
#[test]
fn pre_promote_setting_is_included_in_situation() {
    let led = cluster(json!({}), Some(1));
    let own = facts(1, "a", json!({}));
    let heard = BTreeMap::from([(1, &own)]);
    let is_known = |script: Option<&str>| {
        let pre_promote = script.map(str::to_owned);
        let settings = PostgresSettings { pre_promote, ..PostgresSettings::default() };
        let dynamic = led.dynamic();
        let situation = compute(sources(&led, (&dynamic, &settings), &heard));
        situation.policy.pre_promote
    };
    assert!(is_known(Some("fence")) && !is_known(None));
}
