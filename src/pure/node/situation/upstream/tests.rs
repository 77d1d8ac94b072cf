//! Tests the choice of a replica's upstream and base backup sources.
use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::super::tests::{cluster, facts, seen_by_a, sources};
use crate::cluster::RaftId;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::facts::{BuildProgress, Facts, RemoteFacts};
use crate::cluster::progress::{Step, StepReport};
use crate::cluster::state::ClusterState;
use crate::config::PostgresSettings;
use crate::node::situation::{LeaseStatus, Sources, compute};
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

fn upstream(cluster: &ClusterState, tags: Value) -> Option<String> {
    seen_by_a(cluster, tags, None).upstream.map(|source| source.member)
}

/// A replica must not keep pointing at a member that has died.
#[test]
fn silent_replicatefrom_falls_back_to_leader() {
    let led = cluster(json!({}), Some(2));
    let own = facts(1, "a", json!({"replicatefrom": "c"}));
    let (b, c) = (facts(2, "b", json!({})), facts(3, "c", json!({})));
    let heard = BTreeMap::from([(1, &own), (2, &b), (3, &c)]);
    let (dynamic, settings) = (led.dynamic(), PostgresSettings::default());
    let follows = |silent: Vec<RaftId>| {
        let sources = Sources { silent, ..sources(&led, (&dynamic, &settings), &heard) };
        let situation = compute(sources);
        (situation.upstream.map(|source| source.member), situation.clone_offers.len())
    };
    assert_eq!(follows(Vec::new()), (Some(String::from("c")), 2));
    assert_eq!(follows(vec![3]), (Some(String::from("b")), 1));
}

#[test]
fn silent_replicatefrom_is_kept_during_rewind() {
    let led = cluster(json!({}), Some(2));
    let mut own = facts(1, "a", json!({"replicatefrom": "c"}));
    let step =
        StepReport { step: Step::Rewind, elapsed_s: 9, idle_s: 0, share: None, remaining_s: None };
    own.step = Some(step);
    let (b, c) = (facts(2, "b", json!({})), facts(3, "c", json!({})));
    let heard = BTreeMap::from([(1, &own), (2, &b), (3, &c)]);
    let (dynamic, settings) = (led.dynamic(), PostgresSettings::default());
    let sources = Sources { silent: vec![3], ..sources(&led, (&dynamic, &settings), &heard) };
    assert_eq!(compute(sources).upstream.map(|it| it.member).as_deref(), Some("c"));
}

/// During a pause, the member from which another member streams may be promoted outside Surus.
#[test]
fn manually_promoted_replicatefrom_falls_back_to_leader() {
    let led = cluster(json!({}), Some(2));
    let (dynamic, settings) = (led.dynamic(), PostgresSettings::default());
    let own = facts(1, "a", json!({"replicatefrom": "c"}));
    let b = facts(2, "b", json!({}));
    for (sql, follows) in [(Some(SqlFacts::default()), "b"), (None, "c")] {
        let c = Facts { sql, ..facts(3, "c", json!({})) };
        let heard = BTreeMap::from([(1, &own), (2, &b), (3, &c)]);
        let situation = compute(sources(&led, (&dynamic, &settings), &heard));
        assert_eq!(situation.upstream.map(|source| source.member).as_deref(), Some(follows));
    }
}

/// If each member followed the other, neither would receive WAL from the leader.
#[test]
fn replicatefrom_cycle_falls_back_to_leader() {
    let led = cluster(json!({}), Some(2));
    let (dynamic, settings) = (led.dynamic(), PostgresSettings::default());
    let own = facts(1, "a", json!({"replicatefrom": "c"}));
    for (theirs, follows) in [("a", "b"), ("b", "c"), ("c", "c")] {
        let tags = json!({"replicatefrom": theirs});
        let (b, c) = (facts(2, "b", json!({"replicatefrom": "a"})), facts(3, "c", tags));
        let heard = BTreeMap::from([(1, &own), (2, &b), (3, &c)]);
        let situation = compute(sources(&led, (&dynamic, &settings), &heard));
        assert_eq!(situation.upstream.map(|source| source.member).as_deref(), Some(follows));
    }
}

/// Spec: S-2, S-5, EX-75, EX-76, TG-7.
#[test]
fn tags_select_upstream() {
    let led = cluster(json!({}), Some(2));
    let follows = |tags: Value| upstream(&led, tags);
    assert_eq!(follows(json!({})).as_deref(), Some("b"));
    assert_eq!(follows(json!({"replicatefrom": "c"})).as_deref(), Some("c"));
    for nobody in ["a", "z"] {
        assert_eq!(follows(json!({"replicatefrom": nobody})).as_deref(), Some("b"), "{nobody}");
    }
    assert_eq!(follows(json!({"nostream": true})), None);
    let offers = seen_by_a(&led, json!({"nostream": true}), None).clone_offers;
    assert_eq!(offers[0].source.member, "b", "a nostream replica still has a base backup source");
}

/// A lease whose holder has no member record names no leader, so no upstream is derived from it.
/// Spec: SC-23.
#[test]
fn unknown_holder_yields_no_upstream() {
    let seen = seen_by_a(&cluster(json!({}), Some(9)), json!({}), None);
    assert_eq!(seen.lease, LeaseStatus::Theirs { leader: None });
    assert_eq!(seen.upstream, None);
    let replicates = seen_by_a(&cluster(json!({}), Some(9)), json!({"replicatefrom": "c"}), None);
    assert_eq!(replicates.upstream, None);
}

/// A lagging replica that was compared before it replayed WAL that its leader never had would
/// otherwise wait forever.
#[test]
fn replay_past_switch_point_is_divergence() {
    let led = cluster(json!({}), Some(2));
    let (dynamic, settings) = (led.dynamic(), PostgresSettings::default());
    let found = |replayed: u64, state: Option<&str>| {
        let standby = SqlFacts {
            in_recovery: true,
            timeline: 1,
            replay_lsn: Lsn(replayed),
            receive_lsn: Lsn(900),
            replication_state: state.map(str::to_owned),
            ..SqlFacts::default()
        };
        let left = Some(Switch { timeline: 1, at: Lsn(500) });
        let primary = SqlFacts { timeline: 2, left, flush_lsn: Lsn(700), ..SqlFacts::default() };
        let own = Facts { sql: Some(standby), ..facts(1, "a", json!({})) };
        let b = Facts { sql: Some(primary), ..facts(2, "b", json!({})) };
        let heard = BTreeMap::from([(1, &own), (2, &b)]);
        let situation = compute(sources(&led, (&dynamic, &settings), &heard));
        (situation.timeline_behind_since.map(u32::from), situation.timeline_diverged_from)
    };
    assert_eq!(found(500, None), (Some(2), None), "the replica may still stream");
    assert_eq!(found(501, None), (Some(2), Some(2)));
    assert_eq!(found(501, Some("streaming")), (None, None));
}

/// A leader archived timeline 2 and was lost before it had recorded that timeline.
#[test]
fn replica_on_skipped_timeline_is_compared_again() {
    let led = cluster(json!({}), Some(2));
    let (dynamic, settings) = (led.dynamic(), PostgresSettings::default());
    let left = Some(Switch { timeline: 1, at: Lsn(500) });
    let lead = Some(SqlFacts { timeline: 3, left, ..SqlFacts::default() });
    let b = Facts { sql: lead, ..facts(2, "b", json!({})) };
    let found = |timeline| {
        let sql =
            SqlFacts { in_recovery: true, timeline, replay_lsn: Lsn(500), ..SqlFacts::default() };
        let own = Facts { sql: Some(sql), ..facts(1, "a", json!({})) };
        let heard = BTreeMap::from([(1, &own), (2, &b)]);
        compute(sources(&led, (&dynamic, &settings), &heard)).timeline_diverged_from
    };
    assert_eq!([1, 2, 3].map(found), [None, Some(3), None]);
}

/// The replica had not diverged when compared before the rewind, and would never stream again.
#[test]
fn replica_ahead_of_rewound_leader_is_compared_again() {
    let led = cluster(json!({"standby_cluster": {"host": "r"}}), Some(2));
    let (dynamic, settings) = (led.dynamic(), PostgresSettings::default());
    let on = |timeline| Some(SqlFacts { in_recovery: true, timeline, ..SqlFacts::default() });
    let own = Facts { sql: on(5), ..facts(1, "a", json!({})) };
    let found = |remote_is_on: u32| {
        let remote = Some(Box::new(RemoteFacts::of_primary("771", remote_is_on)));
        let b = Facts { sql: on(4), remote, ..facts(2, "b", json!({})) };
        let heard = BTreeMap::from([(1, &own), (2, &b)]);
        compute(sources(&led, (&dynamic, &settings), &heard)).timeline_behind_since.map(u32::from)
    };
    assert_eq!(
        (found(5), found(4)),
        (None, Some(4)),
        "the leader receives the timeline only if the remote has it"
    );
}

/// Both sites have branched off timeline 2 at the same position.
#[test]
fn replica_on_timeline_that_both_sites_may_have_is_compared() {
    let found = |binds_from, leader_streams: bool| {
        let standby = cluster(json!({"standby_cluster": {"host": "r"}}), Some(2));
        let led = ClusterState { binds_from, ..standby };
        let (dynamic, settings) = (led.dynamic(), PostgresSettings::default());
        let left = Some(Switch { timeline: 1, at: Lsn(500) });
        let sql = SqlFacts { in_recovery: true, timeline: 2, left, ..SqlFacts::default() };
        let own = Facts { sql: Some(sql.clone()), ..facts(1, "a", json!({})) };
        let replication_state = leader_streams.then(|| "streaming".into());
        let sql = Some(SqlFacts { replication_state, ..sql });
        let b = Facts { sql, ..facts(2, "b", json!({})) };
        let heard = BTreeMap::from([(1, &own), (2, &b)]);
        let situation = compute(sources(&led, (&dynamic, &settings), &heard));
        (situation.timeline_behind_since.map(u32::from), situation.timeline_diverged_from)
    };
    assert_eq!(found(3, true), (Some(2), Some(2)));
    assert_eq!(found(3, false), (None, None), "the leader may still have this site's timeline");
    assert_eq!(found(0, true), (None, None), "this cluster was never promoted");
}

/// A node copies neither from itself nor from a member that is not running.
#[test]
fn running_replicas_are_offered_after_leader() {
    let led = cluster(json!({}), Some(2));
    let (own, b) = (facts(1, "a", json!({})), facts(2, "b", json!({})));
    let (dynamic, settings) = (led.dynamic(), PostgresSettings::default());
    let offered = |state: PgState| {
        let c = Facts { state, ..facts(3, "c", json!({})) };
        let heard = BTreeMap::from([(1, &own), (2, &b), (3, &c)]);
        let situation = compute(sources(&led, (&dynamic, &settings), &heard));
        situation.clone_offers.into_iter().map(|o| o.source.member).collect::<Vec<_>>()
    };
    assert_eq!(offered(PgState::Running), ["b", "c"]);
    assert_eq!(offered(PgState::Starting), ["b"]);
}

/// Each stream and each base backup uses part of a server's network bandwidth.
#[test]
fn less_loaded_member_is_preferred_as_source() {
    let cluster = cluster(json!({}), None);
    let (dynamic, settings) = (cluster.dynamic(), PostgresSettings::default());
    let first = |builder: RaftId| {
        let source = String::from("b");
        let build = BuildProgress { source, ..Default::default() };
        let mut all = [(1, "a"), (2, "b"), (3, "c"), (4, "d")].map(|(id, name)| {
            let build = (id == builder).then(|| Box::new(build.clone()));
            Facts { build, ..facts(id, name, json!({})) }
        });
        all[3].state = PgState::Stopped;
        let heard = all.iter().map(|facts| (facts.raft_id, facts)).collect();
        let situation = compute(sources(&cluster, (&dynamic, &settings), &heard));
        situation.clone_offers[0].source.member.clone()
    };
    assert_eq!(
        (first(4).as_str(), first(1).as_str()),
        ("c", "b"),
        "this node's own build does not add to the load"
    );
}

#[test]
fn replica_uses_own_slot_unless_slots_are_disabled() {
    let led = cluster(json!({}), Some(2));
    let (own, b) = (facts(1, "a", json!({})), facts(2, "b", json!({})));
    let heard = BTreeMap::from([(1, &own), (2, &b)]);
    let seen = |use_slots| {
        let settings = PostgresSettings { use_slots, ..PostgresSettings::default() };
        compute(sources(&led, (&led.dynamic(), &settings), &heard))
    };
    let slot = |use_slots| seen(use_slots).upstream.expect("b is the leader").slot;
    assert_eq!((slot(None).as_deref(), slot(Some(false))), (Some("a"), None));
    let seen = seen(None);
    assert_eq!((seen.cluster.config_version, seen.timeline_behind_since.map(u32::from)), (9, None));
}

/// If slots are disabled, the remote has no slot of that name, and PostgreSQL would not stream.
#[test]
fn standby_leader_uses_slot_unless_slots_are_disabled() {
    let section = json!({"host": "r", "primary_slot_name": "site"});
    let led = cluster(json!({"standby_cluster": section}), Some(1));
    let own = facts(1, "a", json!({}));
    let heard = BTreeMap::from([(1, &own)]);
    let slot = |use_slots| {
        let settings = PostgresSettings { use_slots, ..PostgresSettings::default() };
        let seen = compute(sources(&led, (&led.dynamic(), &settings), &heard));
        seen.standby.remote.and_then(|remote| remote.source).expect("the remote is followed").slot
    };
    assert_eq!((slot(None).as_deref(), slot(Some(false))), (Some("site"), None));
}

/// Returns the upstream of standby a, and its slot, in a paused cluster whose lease b holds.
fn upstream_in_pause(servers: [Option<SqlFacts>; 3], restart: bool) -> Option<(String, bool)> {
    let paused = cluster(json!({"pause": true}), Some(2));
    let (dynamic, settings) = (paused.dynamic(), PostgresSettings::default());
    let members = [(1, "a"), (2, "b"), (3, "c")].into_iter().zip(servers);
    let reports: Vec<Facts> =
        members.map(|((id, name), sql)| Facts { sql, ..facts(id, name, json!({})) }).collect();
    let heard = reports.iter().map(|facts| (facts.raft_id, facts)).collect();
    let mut sources = sources(&paused, (&dynamic, &settings), &heard);
    sources.requests.restart = restart;
    compute(sources).upstream.map(|source| (source.member, source.slot.is_some()))
}

/// The synchronous commits of the real primary would otherwise wait indefinitely.
#[test]
fn paused_standby_follows_lease_holder_only_if_no_primary_needs_it() {
    let standby = |state: Option<&str>| {
        let replication_state = state.map(str::to_owned);
        Some(SqlFacts { in_recovery: true, replication_state, ..SqlFacts::default() })
    };
    let (streaming, idle) = (|| standby(Some("streaming")), || standby(None));
    let primary = || {
        let replication = vec![Walsender { application_name: "a".into(), ..Walsender::default() }];
        Some(SqlFacts { system_identifier: "771".into(), replication, ..SqlFacts::default() })
    };
    let holder = Some((String::from("b"), true));
    assert_eq!(upstream_in_pause([streaming(), streaming(), primary()], false), None);
    assert_eq!(upstream_in_pause([idle(), None, primary()], false), None);
    assert_eq!(upstream_in_pause([streaming(), None, None], false), None, "c may be a primary");
    assert_eq!(upstream_in_pause([idle(), idle(), idle()], false), holder);
    assert_eq!(upstream_in_pause([streaming(), primary(), primary()], false), holder);
    assert_eq!(upstream_in_pause([streaming(), None, None], true), holder);
    let restarted = upstream_in_pause([streaming(), streaming(), primary()], true);
    assert_eq!(restarted, Some((String::from("c"), false)), "c has no slot for a");
}

/// a needs a copy, b leads, and c is tagged `clonefrom`.
/// Spec: SIT-4.
#[test]
fn source_in_own_site_is_preferred() {
    let first = |sites: [&str; 3]| {
        let mut led = cluster(json!({}), Some(2));
        let tagged = json!({"clonefrom": true});
        let mut all = [facts(1, "a", json!({})), facts(2, "b", json!({})), facts(3, "c", tagged)];
        for ((facts, member), site) in all.iter_mut().zip(led.members.values_mut()).zip(sites) {
            facts.tags.set_site(Some(site));
            facts.sql.iter_mut().for_each(|sql| sql.replication_state = Some("streaming".into()));
            member.tags.set_site(Some(site));
        }
        let heard = all.iter().map(|facts| (facts.raft_id, facts)).collect();
        let (dynamic, settings) = (led.dynamic(), PostgresSettings::default());
        let situation = compute(sources(&led, (&dynamic, &settings), &heard));
        situation.clone_offers[0].source.member.clone()
    };
    assert_eq!([first(["x", "x", "x"]), first(["x", "y", "x"])], ["c", "c"]);
    assert_eq!([first(["x", "x", "y"]), first(["x", "y", "z"])], ["b", "c"]);
}
