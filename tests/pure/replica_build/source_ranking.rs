//! Tests the ranking of base backup sources.
use std::collections::BTreeMap;

use serde_json::json;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::{SqlFacts, Walsender};
use surus_pure::cluster::state::{ClusterState, Initialize, Lease, Member, Purpose};
use surus_pure::config::{Dynamic, Tags};
use surus_pure::node::situation::{Requests, Sources, compute};
use surus_pure::operation::OfferKind;
use surus_pure::postgres::state::PgState;
use surus_pure::postgres::wal::lsn::Lsn;

/// Name, timeline, lag in bytes, number of WAL senders, and tags.
type Row<'a> = (&'a str, u32, u64, usize, serde_json::Value);

fn ranked(own: &str, rows: &[Row]) -> Vec<(String, OfferKind)> {
    let end = 1 << 30;
    let facts: Vec<Facts> = rows
        .iter()
        .enumerate()
        .map(|(k, (name, timeline, behind, streams, tags))| Facts {
            raft_id: k as u64 + 1,
            name: (*name).into(),
            state: PgState::Running,
            sql: Some(SqlFacts {
                in_recovery: *name != "lead",
                timeline: *timeline,
                flush_lsn: Lsn(end),
                replay_lsn: Lsn(end - behind),
                replication: vec![Walsender::default(); *streams],
                replication_state: (*name != "stuck").then(|| "streaming".into()),
                ..SqlFacts::default()
            }),
            tags: Tags::from(tags),
            ..Facts::default()
        })
        .collect();
    let id = |name: &str| facts.iter().find(|f| f.name == name).map_or(0, |f| f.raft_id);
    let member = |f: &Facts| Member {
        name: f.name.clone(),
        conn_url: format!("postgres://10.0.0.{}:5432/postgres", f.raft_id),
        ..Member::default()
    };
    let cluster = ClusterState {
        members: facts.iter().map(|f| (f.raft_id, member(f))).collect(),
        initialize: Initialize::Done { system_identifier: "7".into() },
        lease: Some(Lease::new(id("lead"), 1, 1, Purpose::Lead)),
        epoch: 1,
        ..ClusterState::default()
    };
    let reports: BTreeMap<u64, &Facts> = facts.iter().map(|f| (f.raft_id, f)).collect();
    let situation = compute(Sources {
        own: id(own),
        copy: 0,
        cluster: &cluster,
        dynamic: &Dynamic::from_value(None),
        settings: &Default::default(),
        live_epoch: None,
        heard: &reports,
        silent: vec![],
        disconnected: vec![],
        requests: Requests::default(),
        methods: vec![],
        postmaster_alive: false,
        data_is_gone: false,
        data_is_back: false,
        guard: None,
        is_suspended: false,
        now: 0,
        wall_clock: Default::default(),
        another_can_lead: false,
        is_returning: false,
    });
    situation.clone_offers.into_iter().map(|o| (o.source.member, o.kind)).collect()
}

/// Spec: S-1, S-2, EX-64, TG-7.
#[test]
fn sources_are_ranked_by_timeline_lag_and_load() {
    let tagged = || json!({"clonefrom": true});
    let rows = [
        ("lead", 3, 0, 5, tagged()),
        ("behind", 3, 200 << 20, 0, tagged()),
        ("busy", 3, 0, 2, tagged()),
        ("idle", 3, 1000, 0, tagged()),
        ("old", 2, 0, 0, tagged()),
        ("plain", 3, 0, 0, json!({})),
        ("stuck", 3, 0, 0, tagged()),
        ("me", 3, 0, 0, json!({"clonefrom": true, "replicatefrom": "busy"})),
    ];
    let names: Vec<String> = ranked("me", &rows).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["idle", "busy", "behind", "lead", "plain", "stuck", "old"]);
    let kinds = ranked("me", &rows);
    assert_eq!(kinds[3].1, OfferKind::Leader, "clonefrom has no effect on the leader");
    assert_eq!(
        kinds[5].1,
        OfferKind::Member,
        "the member receives no WAL, so a copy of it would receive none"
    );
    assert_eq!(
        kinds[6].1,
        OfferKind::Member,
        "a member on an old timeline is not a preferred source"
    );
}
