//! A fixture for one node of a three-member cluster, which tests modify as needed.
use std::collections::BTreeMap;

use serde_json::{Value, json};
use surus_pure::api::snapshot::Snapshot;
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::facts::sql::{SqlFacts, Walsender};
use surus_pure::cluster::facts::{DataDirectory, Facts};
use surus_pure::cluster::state::{ClusterState, Initialize, Lease, Member, Purpose, Sync};
use surus_pure::config::{
    Config, Credentials, Ctl, Dynamic, HostPort, Log, PostgresSettings, Raft, RestApi, Secret,
    StandbyCluster, SynchronousMode, Tags, Watchdog,
};
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::view::{LeaseView, LocalView, RaftView, ReceivedFacts, View};

/// The boot clock time used throughout the fixture.
pub const NOW: u64 = 1_000_000;
pub const SYSID: &str = "7710893189902435061";
pub const LEADER_LSN: Lsn = Lsn(67_108_960);
/// The authorization header for the password set by [`Node::with_password`].
pub const LOGIN: &str = "Authorization: Basic YWRtaW46c2VjcmV0\r\n";

/// The data needed to build a snapshot.
#[derive(Clone)]
pub struct Node {
    pub view: View,
    pub local: LocalView,
    pub dynamic: Dynamic,
    pub config: Config,
}

impl Node {
    pub fn snapshot(&self) -> Snapshot<'_> {
        self.snapshot_at(NOW)
    }

    pub fn snapshot_at(&self, now: u64) -> Snapshot<'_> {
        Snapshot {
            view: &self.view,
            local: &self.local,
            dynamic: &self.dynamic,
            config: &self.config,
            now,
        }
    }

    pub fn facts(&mut self) -> &mut Facts {
        let id = self.view.own_id;
        &mut self.view.facts.get_mut(&id).expect("own facts").facts
    }

    pub fn sql(&mut self) -> &mut SqlFacts {
        self.facts().sql.as_mut().expect("own SQL facts")
    }

    pub fn tag(&mut self, name: &str, value: Value) {
        self.facts().tags.insert(name.into(), value);
    }

    /// Requires the user `admin` with the password `secret` for changes.
    pub fn with_password(mut self) -> Node {
        let (username, password) = ("admin".into(), Some(Secret("secret".into())));
        self.config.restapi.authentication = Some(Credentials { username, password });
        self
    }

    /// Puts PostgreSQL in `state` and makes it unresponsive to queries.
    pub fn down(mut self, state: PgState) -> Node {
        self.facts().state = state;
        self.facts().sql = None;
        self
    }

    pub fn synchronous(mut self, mode: SynchronousMode, standbys: &[&str]) -> Node {
        self.dynamic.synchronous_mode = mode;
        let sync_standby = standbys.iter().map(|name| (*name).to_owned()).collect();
        self.view.cluster.sync =
            Some(Sync { leader: "pg0".into(), sync_standby, ..Sync::default() });
        self
    }

    pub fn standby_cluster(mut self) -> Node {
        self.dynamic.standby_cluster =
            Some(StandbyCluster { host: Some("remote".into()), ..StandbyCluster::default() });
        self
    }

    /// Simulates a quorum loss that has lasted longer than `ttl`.
    pub fn stale(mut self) -> Node {
        self.view.raft.quorum = false;
        self.view.raft.quorum_at = NOW - 60_000;
        self
    }

    /// Removes the lease, so that the cluster has no leader.
    pub fn leaderless(mut self) -> Node {
        self.view.cluster.lease = None;
        self.view.lease = LeaseView::default();
        self
    }
}

/// Returns pg0, which holds the lease and runs PostgreSQL as the primary.
pub fn leader() -> Node {
    node(0)
}

/// Returns pg1, a streaming replica.
pub fn replica() -> Node {
    node(1)
}

fn node(number: u64) -> Node {
    let facts: BTreeMap<_, _> = (0..3).map(|n| (n + 1, member_facts(n))).collect();
    let lease = LeaseView {
        held: number == 0,
        epoch: 1,
        deadline: (number == 0).then_some(NOW + 12_300),
        not_before: None,
        failsafe: false,
        promises: None,
    };
    let view = View {
        now: NOW,
        own_id: number + 1,
        own_name: name(number),
        cluster: cluster(),
        raft: RaftView {
            quorum: true,
            quorum_at: NOW - 1000,
            quorum_at_epoch_s: 1_795_332_278,
            commit: 42,
            ..RaftView::default()
        },
        lease,
        facts,
        joining: None,
        another_can_lead: false,
        is_returning: false,
    };
    let local = LocalView { sentence: "no action".into(), ..LocalView::default() };
    Node { view, local, dynamic: dynamic(), config: config(number) }
}

fn name(number: u64) -> String {
    format!("pg{number}")
}

fn member_facts(number: u64) -> ReceivedFacts {
    let primary = number == 0;
    let facts = Facts {
        raft_id: number + 1,
        name: name(number),
        has_postgres: true,
        state: PgState::Running,
        role: if primary { Role::Primary } else { Role::Replica },
        postmaster_alive: true,
        data: DataDirectory::Unknown,
        sql: Some(if primary { primary_sql() } else { replica_sql() }),
        tags: Tags::from(&json!({"clonefrom": true})),
        node_state: if primary { "leading" } else { "following" }.into(),
        phase: if primary { Phase::Leading } else { Phase::Following },
        ..Facts::default()
    };
    ReceivedFacts { facts: facts.into(), heard_at: NOW - 500 }
}

fn primary_sql() -> SqlFacts {
    SqlFacts {
        flush_lsn: LEADER_LSN,
        replication: vec![Walsender {
            usename: "replicator".into(),
            application_name: "pg2".into(),
            client_addr: Some("127.0.0.1".into()),
            state: "streaming".into(),
            sync_state: "async".into(),
            ..Walsender::default()
        }],
        ..common_sql()
    }
}

fn replica_sql() -> SqlFacts {
    SqlFacts {
        in_recovery: true,
        receive_lsn: LEADER_LSN,
        replay_lsn: LEADER_LSN,
        latest_end_lsn: LEADER_LSN,
        replication_state: Some("streaming".into()),
        ..common_sql()
    }
}

fn common_sql() -> SqlFacts {
    SqlFacts {
        server_version: 150_018,
        system_identifier: SYSID.into(),
        postmaster_start_time: "2026-11-22 07:23:47.047734+00:00".into(),
        timeline: 1,
        ..SqlFacts::default()
    }
}

fn cluster() -> ClusterState {
    let member = |n: u64| Member {
        name: name(n),
        api_url: format!("http://127.0.0.1:{}/patroni", 18008 + n),
        conn_url: format!("postgres://127.0.0.1:{}/postgres", 15432 + n),
        ..Member::default()
    };
    ClusterState {
        members: (0..3).map(|n| (n + 1, member(n))).collect(),
        initialize: Initialize::Done { system_identifier: SYSID.into() },
        epoch: 1,
        lease: Some(Lease::new(1, 1, 30_000, Purpose::Lead)),
        config: Some(json!({"ttl": 30, "postgresql": {"parameters": {"work_mem": "4MB"}}})),
        ..ClusterState::default()
    }
}

fn dynamic() -> Dynamic {
    Dynamic {
        ttl_ms: 30_000,
        loop_wait_ms: 10_000,
        retry_timeout_ms: 10_000,
        maximum_lag_on_failover: 1_048_576,
        check_timeline: false,
        pause: false,
        failsafe_mode: false,
        max_timelines_history: 0,
        primary_start_timeout_ms: 300_000,
        primary_stop_timeout_ms: 0,
        primary_suspend_timeout_ms: 30_000,
        safe_defaults: false,
        has_default_mode: false,
        synchronous_mode: SynchronousMode::Off,
        synchronous_mode_strict: false,
        synchronous_node_count: 1,
        synchronous_cross_site: Default::default(),
        maximum_lag_on_syncnode: -1,
        member_slots_ttl_ms: 1_800_000,
        pooler_drain_timeout_ms: 2_000,
        pooler_hold_max_ms: 30_000,
        voters_max: None,
        dead_voter_timeout_ms: 120_000,
        join_requires_token: false,
        rekey_after_ms: 0,
        postgresql: PostgresSettings::default(),
        permanent_slots: Vec::new(),
        restarts_for_slots: true,
        ignored_slots: Vec::new(),
        standby_cluster: None,
        leaves_standby: false,
        warnings: Vec::new(),
    }
}

fn config(number: u64) -> Config {
    let address = HostPort { host: "127.0.0.1".into(), port: 0 };
    Config {
        path: "node.yml".into(),
        scope: "batman".into(),
        namespace: "/service".into(),
        name: name(number),
        log: Log { level: "INFO".into(), kind: "plain".into(), ..Log::default() },
        restapi: RestApi {
            tls: None,
            plain_changes: true,
            listen: address.clone(),
            connect_address: address,
            authentication: None,
            users: Vec::new(),
            http_extra_headers: serde_json::Map::new(),
            allowlist: Vec::new(),
            allowlist_include_members: false,
            server_tokens: "original".into(),
        },
        ctl: Ctl::default(),
        raft: Raft::default(),
        bootstrap: None,
        postgresql: None,
        restore: Default::default(),
        tags: Tags::default(),
        watchdog: Watchdog::default(),
        pgbouncer: None,
        refuses_commands: false,
        warnings: Vec::new(),
    }
}
