//! Tests the findings of `surus doctor` on synthetic cluster states.
mod backups;
mod host;
mod service;
mod waits;

use serde_json::json;

use super::*;
use crate::cluster::facts::candidacy::Candidacy;
use crate::cluster::facts::sql::{Slot, SqlFacts, SqlFailure, Walsender};
use crate::cluster::facts::{DataDirectory, Facts, Phase};
use crate::cluster::slots::retention::Space;
use crate::cluster::state::{Initialize, Lease, Member, Pause, Purpose};
use crate::config::{Config, Credentials, Dynamic, Secret, load};
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;
use crate::view::{LocalView, PeerView, ReceivedFacts, View};

pub(super) const NOW: u64 = 100_000;

/// A healthy cluster of three voters, seen from the first voter, which is the leader.
pub(super) struct Fixture {
    pub(super) view: View,
    pub(super) local: LocalView,
    pub(super) dynamic: Dynamic,
    pub(super) config: Config,
    pub(super) host: HostFacts,
}

fn facts(id: u64) -> Facts {
    let sql = SqlFacts {
        in_recovery: id != 1,
        timeline: 1,
        flush_lsn: Lsn(if id == 1 { 9 << 30 } else { 0 }),
        receive_lsn: Lsn(if id == 1 { 0 } else { 9 << 30 }),
        replication_state: (id != 1).then(|| "streaming".to_owned()),
        system_identifier: "7".into(),
        ..SqlFacts::default()
    };
    Facts {
        raft_id: id,
        name: format!("n{id}"),
        has_postgres: true,
        state: PgState::Running,
        phase: if id == 1 { Phase::Leading } else { Phase::Following },
        sql: Some(sql),
        version: "1.0".into(),
        ..Facts::default()
    }
}

pub(super) fn fixture() -> Fixture {
    let mut view = View { now: NOW, own_id: 1, own_name: "n1".into(), ..View::default() };
    for id in 1..=3 {
        let member = Member { name: format!("n{id}"), ..Member::default() };
        view.cluster.members.insert(id, member);
        view.facts.insert(id, ReceivedFacts { facts: facts(id).into(), heard_at: NOW });
        let peer = PeerView { id, connected: true, ..PeerView::default() };
        view.raft.peers.extend((id != 1).then_some(peer));
    }
    (view.raft.voters, view.raft.quorum_at) = (vec![1, 2, 3], NOW);
    view.cluster.initialize = Initialize::Done { system_identifier: "7".into() };
    view.cluster.lease = Some(Lease::new(1, 1, 6_000, Purpose::Lead));
    let mut local = LocalView::default();
    local.guard.pid = Some(7);
    let text = "scope: s\nname: n1\n\
                raft: {data_dir: /r, self_addr: 127.0.0.1:2380, password: sixteen-or-more-of-them}\n\
                restapi: {listen: 127.0.0.1:8008, connect_address: 127.0.0.1:8008}\n";
    let config =
        load("surus.yml".as_ref(), text, &Default::default()).expect("the configuration is valid");
    Fixture { view, local, dynamic: Dynamic::default(), config, host: HostFacts::default() }
}

pub(super) fn ids(fixture: &Fixture) -> Vec<String> {
    found(fixture).into_iter().map(|finding| finding.id).collect()
}

pub(super) fn found(fixture: &Fixture) -> Vec<Finding> {
    let Fixture { view, local, dynamic, config, host } = fixture;
    findings(&Snapshot { view, local, dynamic, config, now: NOW }, Some(host), true)
}

impl Fixture {
    pub(super) fn facts(&mut self, id: u64) -> &mut Facts {
        &mut self.view.facts.get_mut(&id).expect("the member has facts").facts
    }

    pub(super) fn sql(&mut self, id: u64) -> &mut SqlFacts {
        self.facts(id).sql.as_mut().expect("the member has SQL facts")
    }
}

/// Spec: CON-18.
#[test]
fn healthy_cluster_has_no_findings() {
    assert_eq!(found(&fixture()), []);
}

#[test]
fn logical_slot_that_would_not_survive_failover_is_reported() {
    let mut made = fixture();
    let slot = |failover, synced| Slot { name: "sub".into(), failover, synced, ..Slot::default() };
    made.sql(1).slots = vec![slot(false, false)];
    assert_eq!(ids(&made), ["slot_not_copied"]);
    made.dynamic = Dynamic::from_value(Some(&json!({"ignore_slots": [{"name": "sub"}]})));
    assert_eq!(found(&made), []);

    made.sql(1).slots = vec![slot(true, false)];
    assert_eq!(ids(&made), ["slot_copy_missing"; 2]);
    made.sql(2).slots = vec![slot(true, true)];
    made.sql(3).slots = vec![slot(true, false)];
    let [blocked] = &found(&made)[..] else { panic!("{:?}", found(&made)) };
    assert_eq!(blocked.member.as_deref(), Some("n3"));
    assert!(blocked.remedy.contains("pg_drop_replication_slot('sub')"), "{}", blocked.remedy);

    let permanent = json!({"sub": {"type": "logical", "database": "db", "plugin": "pgoutput"}});
    made.dynamic = Dynamic::from_value(Some(&json!({"slots": permanent})));
    (1..=3).for_each(|id| made.sql(id).slots = vec![slot(false, false)]);
    made.facts(2).logical_slots_ready = 1;
    assert_eq!(ids(&made), ["slot_copy_missing"], "the copy on n3 is not ready");
    made.facts(3).logical_slots_ready = 1;
    assert_eq!(found(&made), []);
}

#[test]
fn dead_voter_and_missing_successor_are_critical() {
    let mut made = fixture();
    made.view.raft.peers.retain(|peer| peer.id != 3);
    made.view.facts.remove(&3);
    assert_eq!(ids(&made), ["voters", "silent"]);
    made.facts(2).tags = serde_json::from_value(json!({"nofailover": true})).expect("tags");
    assert_eq!(ids(&made), ["no_successor", "voters", "silent"]);
    let sentence = &found(&made)[0].sentence;
    assert_eq!(
        sentence,
        "no member could take over from n1: n2 is tagged nofailover; n3 did not respond in time"
    );
}

#[test]
fn missing_quorum_or_leader_is_reported_first() {
    let mut made = fixture();
    made.view.cluster.lease = None;
    assert_eq!(ids(&made)[0], "no_leader");
    made.view.raft.quorum_at = 1;
    assert_eq!(ids(&made), ["no_quorum"]);
}

/// Spec: CON-18.
#[test]
fn single_zone_and_raft_log_lag_are_reported() {
    let mut made = fixture();
    made.view.raft.last_index = 1_500;
    made.view.raft.peers[0].matched = Some(500);
    let set_zone = |made: &mut Fixture, id: u64, zone: &str| {
        let tags = serde_json::from_value(json!({ "zone": zone })).expect("tags");
        made.view.cluster.members.get_mut(&id).expect("the member exists").tags = tags;
    };
    (1..=2).for_each(|id| set_zone(&mut made, id, "a"));
    assert_eq!(ids(&made), Vec::<String>::new(), "one voter has no zone");
    set_zone(&mut made, 3, "a");
    made.view.raft.peers[0].matched = Some(499);
    assert_eq!(ids(&made), ["log_trails", "one_zone"]);
    set_zone(&mut made, 3, "b");
    made.view.raft.peers[0].connected = false;
    assert!(
        !ids(&made).contains(&String::from("log_trails")),
        "the lagging member is disconnected"
    );
}

/// A standby without space for a WAL segment has the same symptom, and the kernel logs nothing.
#[test]
fn hung_disk_remedy_mentions_free_space() {
    let mut made = fixture();
    made.facts(2).disk_hangs = true;
    let disk = found(&made).into_iter().find(|one| one.id == "disk_hangs");
    let remedy = disk.expect("the finding is reported").remedy;
    assert!(remedy.starts_with("free some space if the disk is full"), "{remedy}");
}

/// The removal request would be refused.
#[test]
fn removal_is_not_suggested_without_quorum() {
    let mut made = fixture();
    made.view.facts.remove(&3);
    let remedy = |made: &Fixture| {
        let silent = found(made).into_iter().find(|one| one.id == "silent");
        silent.expect("n3 is reported as unresponsive").remedy
    };
    assert!(remedy(&made).contains("`surus ctl members replace n3 --with NEW`"));
    made.view.raft.quorum_at = 1;
    assert!(remedy(&made).contains("start the member's") && !remedy(&made).contains("replace"));
}

/// A standby cluster of this cluster often has members with the same names.
#[test]
fn foreign_server_with_member_name_is_reported() {
    let mut made = fixture();
    let streams = |address: &str| Walsender {
        application_name: "n2".into(),
        client_addr: Some(address.into()),
        state: "streaming".into(),
        ..Walsender::default()
    };
    made.sql(1).replication = vec![streams("10.0.0.2")];
    assert_eq!(found(&made), []);
    made.sql(1).replication.push(streams("10.1.0.2"));
    assert_eq!(ids(&made), ["namesake"]);
}

/// The leader is the cause, and the replicas' logs would show nothing else.
#[test]
fn replicas_are_not_reported_while_leader_is_stopped() {
    let mut made = fixture();
    made.sql(3).replication_state = None;
    assert_eq!(ids(&made), ["no_wal"]);
    let remedy = found(&made).remove(0).remedy;
    assert!(!remedy.contains("reinit"), "{remedy}");
    made.facts(1).state = PgState::Stopped;
    assert!(!ids(&made).contains(&String::from("no_wal")));
}

#[test]
fn stalled_reception_is_reported_in_any_replication_state() {
    for state in ["in archive recovery", "streaming"] {
        let mut made = fixture();
        made.sql(3).replication_state = Some(state.into());
        assert_eq!(found(&made).is_empty(), state == "streaming");
        made.sql(3).reception_stalled = true;
        assert_eq!(ids(&made), ["no_wal"]);
        made.facts(3).tags = serde_json::from_value(json!({"nostream": true})).expect("tags");
        assert_eq!(found(&made), []);
    }
}

/// The primary is 100 bytes past the switch point, and the standby has much more WAL on timeline 1.
#[test]
fn lag_excludes_wal_beyond_switch_point() {
    use crate::api::{cluster, health};
    use crate::postgres::wal::timeline_history::Switch;
    // The cases are: waiting for a torn record, reconnecting to get it, and diverged.
    for (timeline, state, replayed) in [(1, None, 100), (2, Some("streaming"), 100), (1, None, 900)]
    {
        let mut made = fixture();
        (made.view.own_id, made.sql(1).timeline, made.sql(1).flush_lsn) = (3, 2, Lsn(200));
        made.sql(1).left = Some(Switch { timeline: 1, at: Lsn(100) });
        (made.view.cluster.status.timeline, made.view.cluster.status.optime) = (1, Lsn(900));
        let sql = made.sql(3);
        (sql.timeline, sql.replication_state) = (timeline, state.map(str::to_owned));
        (sql.replay_lsn, sql.latest_end_lsn, sql.reception_stalled) =
            (Lsn(replayed), Lsn(100), true);
        let Fixture { view, local, dynamic, config, .. } = &made;
        let snapshot = Snapshot { view, local, dynamic, config, now: NOW };
        let row = &cluster::body(&snapshot)["members"][2];
        assert_eq!([&row["lag"], &row["receive_lag"], &row["replay_lag"]], [&json!(100); 3]);
        let code = |lag: &str| health::code(&snapshot, "/replica", &[("lag".into(), lag.into())]);
        assert_eq!([code("99"), code("100")], [503, 200]);
    }
}

/// This happens after the password is changed only in PostgreSQL.
#[test]
fn refused_login_remedy_needs_no_restart() {
    let mut made = fixture();
    let text = String::from("password authentication failed");
    made.facts(2).sql_failure = Some(SqlFailure { text, denied: true });
    let refused = found(&made).remove(0);
    assert_eq!(refused.id, "no_answer");
    assert!(refused.remedy.contains("`surus ctl reload`"), "{}", refused.remedy);
}

#[test]
fn member_findings_include_member_name() {
    let mut made = fixture();
    made.facts(2).data = DataDirectory::Broken { problem: "no PG_VERSION".into() };
    made.facts(2).pending_restart.insert("max_connections".into(), json!({}));
    made.sql(3).replay_paused = true;
    made.sql(3).replication_state = None;
    let reported: Vec<_> = found(&made).into_iter().map(|one| (one.member, one.id)).collect();
    let of = |member: &str, id: &str| (Some(member.to_owned()), id.to_owned());
    let wanted = [("n2", "broken_data"), ("n2", "pending_restart"), ("n3", "replay_paused")];
    assert_eq!(reported, wanted.map(|(member, id)| of(member, id)));
}

/// A base backup taken while a disk is not mounted would be hidden once the disk is mounted again.
#[test]
fn broken_data_remedy_suggests_fix_before_reinit() {
    let mut made = fixture();
    made.facts(2).data = DataDirectory::Broken { problem: "nothing is mounted there".into() };
    assert!(found(&made)[0].remedy.starts_with("fix the problem, or "));
}

/// Existing sessions continue, and the member list looks normal.
#[test]
fn hung_postmaster_is_critical() {
    use crate::cluster::facts::outage::{Outage, Symptom};
    use crate::cluster::failover::health::report::add_outage;
    let mut made = fixture();
    made.facts(3).postmaster_hangs = true;
    assert_eq!(ids(&made), ["postmaster_hangs"]);
    add_outage(made.facts(3), Outage { symptom: Symptom::LogHangs, error: String::new() });
    assert!(found(&made)[0].sentence.starts_with("the logging collector"));
}

/// No client can write, but the member list looks as it does in any pause.
#[test]
fn stopped_leader_during_pause_is_critical() {
    let mut made = fixture();
    let facts = made.facts(1);
    (facts.state, facts.phase, facts.sql) = (PgState::Stopped, Phase::Idle, None);
    let reported = |made: &Fixture| found(made).into_iter().find(|one| one.id == "leader_stopped");
    assert_eq!(reported(&made), None, "PostgreSQL is started automatically");
    made.view.cluster.pause = Some(Pause::default());
    let one = reported(&made).expect("nothing starts PostgreSQL during a pause");
    assert_eq!((one.severity, one.member.as_deref()), (Severity::Critical, Some("n1")));
    made.facts(1).phase = Phase::Restarting;
    assert_eq!(reported(&made), None, "the operator has requested a restart");
}

#[test]
fn inactive_slot_retaining_wal_is_reported() {
    let mut made = fixture();
    let slot = |name: &str, gigabytes: u64, active| Slot {
        physical: true,
        name: name.into(),
        active,
        restart_lsn: Lsn(gigabytes << 30),
        ..Slot::default()
    };
    made.sql(1).slots = vec![slot("near", 8, false), slot("read", 2, true), slot("idle", 2, false)];
    let reported = found(&made);
    assert_eq!(reported.len(), 1, "{reported:?}");
    assert_eq!(
        reported[0].sentence,
        "the replication slot idle is inactive and retains 7 GB of WAL"
    );
    assert!(
        reported[0].remedy.contains("pg_drop_replication_slot('idle')"),
        "{}",
        reported[0].remedy
    );
    made.sql(2).slots = vec![slot("idle", 2, false)];
    assert_eq!(found(&made).len(), 2, "an inactive slot also fills the disk of a standby");
    made.sql(2).slots.clear();
    made.sql(1).redo_lsn = Lsn(9 << 30);
    let mut severity = |name: &str, free_gb: u64| {
        made.sql(1).slots = vec![slot(name, 2, true)];
        let space = Space { free: free_gb << 30, size: 100 << 30 };
        made.facts(1).wal_space = Some(space);
        found(&made).first().map(|finding| finding.severity)
    };
    assert_eq!(severity("read", 29), None);
    assert_eq!(severity("read", 27), Some(Severity::Warning));
    assert_eq!(severity("read", 6), Some(Severity::Critical));
    assert_eq!(severity("n2", 6), Some(Severity::Warning), "Surus drops this slot");
}

#[test]
fn missing_guard_and_weak_secrets_are_reported() {
    let mut made = fixture();
    made.view.lease.held = true;
    made.view.lease.deadline = Some(NOW + 1);
    assert_eq!(ids(&made), Vec::<String>::new());
    made.local.guard.pid = None;
    assert_eq!(ids(&made), ["no_guard"]);
    made.local.guard =
        crate::view::GuardView { pid: Some(7), fenced_count: 2, ..Default::default() };
    made.view.raft.fsync_max_us = made.dynamic.ttl_ms * 1000;
    made.config.raft.password = Some(Secret("short".into()));
    assert_eq!(ids(&made), ["fenced", "short_password", "slow_log"]);
}

#[test]
fn raft_write_slower_than_tenth_of_ttl_is_reported() {
    let mut made = fixture();
    let tenth_us = made.dynamic.ttl_ms / 10 * 1000;
    made.view.raft.fsync_max_us = tenth_us;
    assert_eq!(ids(&made), Vec::<String>::new());
    made.view.raft.fsync_max_us = tenth_us + 1000;
    assert_eq!(ids(&made), ["slow_log"]);
}

/// Spec: SEC-22.
#[test]
fn cleartext_rest_password_is_reported() {
    let mut made = fixture();
    let login = Credentials { username: "admin".into(), password: Some(Secret("secret".into())) };
    (made.config.restapi.authentication, made.config.restapi.plain_changes) = (Some(login), true);
    assert_eq!(ids(&made), Vec::<String>::new(), "the password does not leave this host");
    made.config.restapi.connect_address.host = "10.0.0.1".into();
    assert_eq!(ids(&made), ["plain_rest"]);
    made.config.restapi.plain_changes = false;
    assert_eq!(
        ids(&made),
        Vec::<String>::new(),
        "cleartext passwords from other hosts are not accepted"
    );
}

#[test]
fn hba_rules_blocking_standbys_are_reported() {
    let mut made = fixture();
    let text = "scope: s\nname: n1\n\
        raft: {data_dir: /r, self_addr: 127.0.0.1:2380, password: sixteen-or-more-of-them}\n\
        restapi: {listen: 127.0.0.1:8008}\n\
        postgresql: {listen: 127.0.0.1:5432, data_dir: /d, pg_hba: [host all all all md5], \
        authentication: {superuser: {username: a}, replication: {username: b}}}\n";
    made.config =
        load("surus.yml".as_ref(), text, &Default::default()).expect("the configuration is valid");
    let reported = found(&made);
    assert_eq!(reported.len(), 1, "{reported:?}");
    assert_eq!(reported[0].sentence, "postgresql.pg_hba locks standbys out (b): no rule matches");
}

#[test]
fn recovery_is_advised_only_if_no_member_can_become_arbiter() {
    let is_advised = |states: &[(&[u64], u64)]| {
        let mut made = fixture();
        (made.view.cluster.lease, made.view.raft.quorum_at) = (None, 0);
        for (id, (voters, index)) in (1..).zip(states) {
            let candidacy = Candidacy { voters: voters.to_vec(), log_end: (1, *index) };
            made.facts(id).derived.candidacy = Some(candidacy);
        }
        found(&made).iter().any(|it| it.remedy.contains("`surus recover`"))
    };
    assert!(is_advised(&[(&[2, 3], 5), (&[1, 3], 7), (&[1, 2], 9)]));
    assert!(is_advised(&[(&[1, 2, 3], 5), (&[1, 3], 7), (&[1, 2], 9)]), "the voter is behind");
    assert!(!is_advised(&[(&[1, 2, 3], 8), (&[1, 3], 7), (&[1, 2], 9)]));
    assert!(!is_advised(&[(&[2, 3], 5), (&[1, 3], 7)]), "one state is unknown");
}

#[test]
fn unarchived_wal_is_reported_after_its_member_has_stopped() {
    let mut made = fixture();
    made.facts(2).unarchived_wal = Some(("A".into(), 2));
    made.view.facts.get_mut(&2).expect("the member has facts").heard_at = 0;
    made.view.raft.peers[0].connected = false;
    let finding = found(&made).into_iter().find(|it| it.id == "wal_not_archived");
    assert_eq!(finding.and_then(|it| it.member).as_deref(), Some("n2"));
}
