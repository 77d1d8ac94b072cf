//! Fuzzes REST requests to a leader, a replica and a node without peers.
use std::sync::LazyLock;

use serde_json::{Map, Value, json};

use surus_pure::api::admin::switchover::{self, Action};
use surus_pure::api::admin::{config, reinit, restart};
use surus_pure::api::auth::basic;
use surus_pure::api::format::python_json;
use surus_pure::api::health::{self, probe};
use surus_pure::api::snapshot::Snapshot;
use surus_pure::api::{cluster, failsafe, keys, metrics, standby_cluster, status};
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::state::{ClusterState, Initialize, Lease, Member, Purpose};
use surus_pure::config::{Config, Dynamic, load};
use surus_pure::dump;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::view::{LeaseView, LocalView, RaftView, ReceivedFacts, View};

const NOW: u64 = 1_000_000;
const NOW_EPOCH_S: u64 = 1_795_332_227;

static CONFIG: LazyLock<Config> = LazyLock::new(|| {
    let text = "scope: batman\nname: pg1\n\
        restapi: {listen: 127.0.0.1:8008, connect_address: 127.0.0.1:8008, \
        authentication: {username: u, password: p}}\n\
        raft: {data_dir: /tmp/raft, self_addr: 127.0.0.1:2380}\n\
        postgresql: {listen: 127.0.0.1:5432, connect_address: 127.0.0.1:5432, \
        data_dir: /tmp/data, authentication: {superuser: {username: s, password: p}, \
        replication: {username: r, password: p}}}\n";
    load("surus.yml".as_ref(), text, &Default::default()).expect("the configuration is valid")
});

/// The first byte selects the node. It is followed by a line `METHOD /path?query` and the body.
pub fn request(bytes: &[u8]) {
    let Some((selector, rest)) = bytes.split_first() else { return };
    let text = super::text(rest);
    let (line, body) = text.split_once('\n').unwrap_or((&text, ""));
    let (method, target) = line.split_once(' ').unwrap_or(("GET", line));
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let value = serde_json::from_str::<Value>(body).unwrap_or(Value::Null);
    let config = json!({"synchronous_mode": selector & 8 != 0, "failsafe_mode": true});
    let dynamic = Dynamic::from_value(Some(&config));
    let view = view(*selector);
    let local = LocalView::default();
    let snapshot =
        Snapshot { view: &view, local: &local, dynamic: &dynamic, config: &CONFIG, now: NOW };
    match method {
        "GET" => read(&snapshot, path, query),
        _ => change(&snapshot, path, &value),
    }
    if let Some(credentials) = &CONFIG.restapi.authentication {
        let passes = basic::check(Some(body.as_bytes()), credentials).is_ok();
        assert!(!passes || body == basic::header(credentials), "an invalid header is accepted");
    }
    drop(dump::text::text(&value));
}

fn read(snapshot: &Snapshot, path: &str, query: &str) {
    let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let query: Vec<(String, String)> =
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let code = health::code(snapshot, path, &query);
    assert!([200, 503].contains(&code), "{path} responds with {code}");
    drop((
        probe::liveness(snapshot),
        probe::readiness(snapshot, &query),
        keys::value(snapshot, path),
    ));
    drop((
        python_json::dumps(&status::body(snapshot)),
        python_json::dumps(&cluster::body(snapshot)),
    ));
    drop(metrics::text(snapshot, &[]));
}

fn change(snapshot: &Snapshot, path: &str, value: &Value) {
    let nothing = Map::new();
    let body = value.as_object().unwrap_or(&nothing);
    drop(python_json::dumps(value));
    match path {
        "/switchover" => drop(switchover::check(snapshot, Action::Switchover, body, NOW_EPOCH_S)),
        "/failover" => drop(switchover::check(snapshot, Action::Failover, body, NOW_EPOCH_S)),
        "/restart" => {
            drop(restart::of_schedule(value));
            if let Ok(wanted) = restart::parse(body, NOW_EPOCH_S) {
                let stored = restart::scheduled(&wanted);
                drop((restart::applies(&wanted, snapshot), stored));
            }
        }
        "/reinitialize" => drop(reinit::check(snapshot, body)),
        "/failsafe" => drop(failsafe::check(snapshot, body)),
        "/promote" => drop(standby_cluster::parse_promotion_request(snapshot, body)),
        _ => drop(config::check(body)),
    }
}

fn view(selector: u8) -> View {
    let member = |name: &str| Member {
        name: name.to_owned(),
        api_url: "http://127.0.0.1:8008/patroni".to_owned(),
        conn_url: "postgres://127.0.0.1:5432/postgres".to_owned(),
        ..Member::default()
    };
    let cluster = ClusterState {
        members: (1..4).map(|n| (n, member(&format!("pg{n}")))).collect(),
        initialize: Initialize::Done { system_identifier: "7710893189902435061".to_owned() },
        epoch: 1,
        lease: (selector & 1 == 0)
            .then(|| Lease::new(1 + u64::from(selector >> 1 & 1), 1, 30_000, Purpose::Lead)),
        ..ClusterState::default()
    };
    View {
        now: NOW,
        own_id: 1,
        own_name: "pg1".to_owned(),
        cluster,
        raft: RaftView {
            quorum_at: if selector & 4 == 0 { NOW - 10 } else { 0 },
            ..RaftView::default()
        },
        lease: LeaseView {
            held: selector & 3 == 0,
            epoch: 1,
            deadline: Some(NOW + 9000),
            not_before: None,
            failsafe: false,
            promises: None,
        },
        facts: (1..4).map(|n| (n, received_facts(n, selector))).collect(),
        joining: None,
        another_can_lead: false,
        is_returning: false,
    }
}

fn received_facts(id: u64, selector: u8) -> ReceivedFacts {
    let leads = id == 1 + u64::from(selector >> 1 & 1);
    let sql = SqlFacts {
        in_recovery: !leads,
        server_version: 150_018,
        timeline: 1,
        flush_lsn: Lsn(67_108_960),
        receive_lsn: Lsn(67_108_960),
        replay_lsn: Lsn(67_108_000),
        ..SqlFacts::default()
    };
    let facts = Facts {
        raft_id: id,
        name: format!("pg{id}"),
        has_postgres: true,
        state: PgState::Running,
        role: if leads { Role::Primary } else { Role::Replica },
        sql: (selector & 16 == 0).then_some(sql),
        ..Facts::default()
    };
    ReceivedFacts { facts: facts.into(), heard_at: NOW - 500 }
}
