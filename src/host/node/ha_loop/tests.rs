use super::inputs::methods;
use super::*;
use crate::guard::deadline::lock;
use crate::guard::watchdog_device::Watchdog;
use crate::node::flow_actor::FlowActor;
use crate::node::testing::{FakeNode, within};
use crate::postgres::testing::{Process, listening};
use actix::AsyncContext;
use jiff::Timestamp;
use serde_json::json;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::state::{FailoverRequest, Pause};
use surus_pure::config;
use surus_pure::flow::node::State;
use surus_pure::node::situation::{LeaseStatus, Situation};
use surus_pure::postgres::state::PgState;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::view::{PeerView, ReceivedFacts};

/// Returns true if housekeeping runs within `ms` milliseconds.
async fn housekeeping_ran(node: &FakeNode, ms: u64) -> bool {
    node.context.wake.cycle.notify_one();
    let seen = &node.context.seen;
    seen.borrow_mut().shown.sentence.clear();
    within(Duration::from_millis(ms), || !seen.borrow().shown.sentence.is_empty()).await
}

/// Otherwise slots and configuration would be maintained either never or in a busy loop.
#[actix::test]
async fn housekeeping_runs_once_per_loop_wait_and_on_demand() {
    let node = FakeNode::new("");
    node.context.dynamic.send_modify(|all| Arc::make_mut(all).loop_wait_ms = 120_000);
    let flow = actix::Context::<FlowActor>::new().address();
    let cycles = actix::spawn(run_cycles(node.context.clone(), flow));
    // Without a trigger, housekeeping would run only after two minutes.
    assert!(housekeeping_ran(&node, 60_000).await, "housekeeping runs immediately");
    assert!(!housekeeping_ran(&node, 100).await, "only an HA loop iteration runs");
    node.context.wake.housekeeping.set(true);
    node.context.dynamic.send_modify(|all| Arc::make_mut(all).loop_wait_ms = 50);
    assert!(housekeeping_ran(&node, 60_000).await, "housekeeping was requested");
    assert!(!node.context.wake.housekeeping.get(), "once");
    assert!(housekeeping_ran(&node, 60_000).await, "housekeeping runs repeatedly");
    node.context.is_over.set(true);
    node.context.wake.cycle.notify_one();
    tokio::time::timeout(Duration::from_secs(30), cycles)
        .await
        .expect("the loop exits")
        .expect("well");
}

/// Otherwise a new leader or a pause would be noticed ten seconds late.
#[actix::test]
async fn view_change_during_housekeeping_is_not_missed() {
    let node = FakeNode::new("");
    node.context.dynamic.send_modify(|all| Arc::make_mut(all).loop_wait_ms = 120_000);
    let (listener, login) = listening().await;
    node.context.server.borrow_mut().as_mut().expect("the node has a server").connection = login;
    node.set_sql_facts(SqlFacts { conf_load_time: "then".into(), ..SqlFacts::default() });
    let flow = actix::Context::<FlowActor>::new().address();
    actix::spawn(run_cycles(node.context.clone(), flow));
    let connection = listener.accept().await.expect("housekeeping queries PostgreSQL's settings");
    node.update_view(|view| {
        view.cluster.config = Some(json!({"ttl": 40}));
        view.cluster.config_version = 7;
    });
    drop((connection, listener));
    let is_known = || node.context.dynamic().ttl_ms == 40_000;
    assert!(
        within(Duration::from_secs(60), is_known).await,
        "the view was ignored until the next housekeeping pass"
    );
}

/// Records the reserved timeline of the most recent situation that it received.
struct Flow(Rc<std::cell::Cell<u32>>);

impl actix::Actor for Flow {
    type Context = actix::Context<Flow>;
}

impl actix::Handler<SituationChanged> for Flow {
    type Result = ();
    fn handle(&mut self, sent: SituationChanged, _: &mut actix::Context<Flow>) {
        self.0.set(sent.0.cluster.reserved_timeline);
    }
}

/// Otherwise a promotion would start 0.1 s late with twenty slots, and seconds late on a slow disk.
#[actix::test]
async fn lease_grant_does_not_wait_for_housekeeping() {
    let node = FakeNode::new("");
    let (listener, login) = listening().await;
    node.context.server.borrow_mut().as_mut().expect("the node has a server").connection = login;
    node.set_sql_facts(SqlFacts { conf_load_time: "then".into(), ..SqlFacts::default() });
    node.context.seen.borrow_mut().shown.sentence.clear();
    let observed = Rc::<std::cell::Cell<u32>>::default();
    actix::spawn(run_cycles(node.context.clone(), actix::Actor::start(Flow(observed.clone()))));
    let _connection = listener.accept().await.expect("housekeeping queries PostgreSQL's settings");
    node.update_view(|view| view.cluster.timeline = 7);
    assert!(within(Duration::from_secs(60), || observed.get() == 7).await);
    let housekeeping_ran = || !node.context.seen.borrow().shown.sentence.is_empty();
    assert!(!housekeeping_ran(), "housekeeping finished first");
    node.update_view(|view| {
        (view.cluster.timeline, view.cluster.config) = (8, Some(json!({"ttl": 40})))
    });
    assert!(within(Duration::from_secs(60), || observed.get() == 8).await);
    assert_eq!(
        node.context.dynamic().ttl_ms,
        40_000,
        "the situation was computed with the previous configuration"
    );
}

#[actix::test]
async fn configuration_is_deferred_until_bootstrap_finishes() {
    let node = FakeNode::new("");
    node.context.seen.borrow_mut().versions.dynamic = Some(3);
    let applied = async |state| {
        node.context.seen.borrow_mut().node_state = Some(state);
        follow_configuration(&node.context).await;
        let applied = node.context.seen.borrow().versions.applied;
        (applied, node.is_woken().await)
    };
    assert_eq!(applied(State::Initialising).await, (None, false));
    assert_eq!(applied(State::Leading).await, (Some(3), true));
    assert_eq!(
        applied(State::Leading).await,
        (Some(3), false),
        "the configuration is already applied"
    );
}

/// The next housekeeping pass retries.
#[actix::test]
async fn failed_configuration_stays_pending() {
    let node = FakeNode::new("");
    node.install("postgres", "exit 1");
    let server = node.context.server().expect("the node has a server");
    let _running = Process::start(&server, "postgres", "");
    node.context.seen.borrow_mut().versions.dynamic = Some(3);
    node.context.seen.borrow_mut().node_state = Some(State::Leading);
    follow_configuration(&node.context).await;
    assert_eq!(node.context.seen.borrow().versions.applied, None);
}

/// Otherwise a change that arrives while a standby selects its upstream would never take effect.
#[actix::test]
async fn configuration_stays_pending_while_upstream_is_unknown() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    std::fs::write(server.data_dir.join("standby.signal"), "").expect("written");
    let _running = Process::start(&server, "postgres", "");
    let versions = || std::cell::RefMut::map(node.context.seen.borrow_mut(), |it| &mut it.versions);
    versions().dynamic = Some(3);
    node.context.seen.borrow_mut().node_state = Some(State::Following);
    follow_configuration(&node.context).await;
    assert_eq!(versions().applied, None);
    versions().applied = Some(3);
    config_files::apply_configuration(&node.context, true).await.expect("the reload is deferred");
    assert_eq!(versions().applied, None, "a requested reload is retried too");
}

#[actix::test]
async fn second_primary_is_reported_once() {
    let (node, mut task) = (FakeNode::new(""), second_primaries::SecondPrimaries::default());
    node.lease(1);
    let sql = SqlFacts { system_identifier: "7".into(), ..SqlFacts::default() };
    let primary = |raft_id| {
        let state = PgState::Running;
        let facts = Facts { raft_id, state, sql: Some(sql.clone()), ..Facts::default() };
        (raft_id, ReceivedFacts { facts: facts.into(), heard_at: clock::now() })
    };
    node.update_view(|view| view.facts = [primary(1), primary(2)].into());
    assert_eq!(
        task.changed(&node.context),
        None,
        "outside a pause a second primary is stopped immediately"
    );
    node.update_view(|view| view.cluster.pause = Some(Pause::default()));
    let observed = task.changed(&node.context).expect("there is a second primary");
    assert!(observed.contains("n2") && !observed.contains("n1"), "{observed}");
    assert_eq!(task.changed(&node.context), None, "already reported");
    node.update_view(|view| view.cluster.pause = None);
    assert_eq!(task.changed(&node.context), None);
    node.update_view(|view| view.cluster.pause = Some(Pause::default()));
    assert!(task.changed(&node.context).is_some(), "reported again in the next pause");
}

/// Otherwise every configuration change would close a leader's open watchdog.
#[actix::test]
async fn watchdog_is_reopened_only_when_pause_ends() {
    let node = FakeNode::new("");
    let device = node.dir.path().join("pipe");
    rustix::fs::mkfifoat(rustix::fs::CWD, &device, 0o600.into()).expect("a pipe");
    let reader = std::fs::OpenOptions::new().read(true).write(true).open(&device);
    let driver = String::from("testing");
    let config = config::Watchdog { driver, device, ..config::Watchdog::default() };
    let mut version = 0;
    let mut closes = |before: bool, after: bool| {
        let watchdog = Watchdog::activate(&config, 30_000).expect("the device has a reader");
        lock(&node.context.guarding.deadline).watchdog = Some(watchdog);
        node.configure(&json!({"pause": before}));
        version += 1;
        node.update_view(|view| {
            view.cluster.config = Some(json!({"pause": after}));
            view.cluster.config_version = version;
        });
        refresh_dynamic(&node.context);
        lock(&node.context.guarding.deadline).watchdog.is_none()
    };
    assert!(closes(true, false) && !closes(false, false) && !closes(true, true));
    drop(reader);
}

#[actix::test]
async fn next_iteration_starts_at_earliest_deadline() {
    let node = FakeNode::new("");
    let now = clock::now();
    let wakes = |housekeeping_in_ms: u64, deadline: Option<u64>| {
        node.update_view(|view| view.lease.deadline = deadline);
        next_wake(&node.context, now + housekeeping_in_ms)
    };
    let long = 50_000..=60_000;
    assert!(long.contains(&wakes(60_000, None)), "housekeeping");
    assert!(long.contains(&wakes(60_000, Some(now.saturating_sub(1)))), "an expired lease");
    assert!((1..=9_000).contains(&wakes(60_000, Some(now + 9_000))), "the lease deadline");
    assert!((1..=9_000).contains(&wakes(9_000, Some(now + 60_000))));
    assert_eq!(wakes(0, None), 1);
    let schedule = json!({"schedule": Timestamp::now().to_string()});
    node.context.asked.scheduled_restart.borrow_mut().set(schedule);
    assert_eq!(wakes(60_000, None), 1, "a scheduled restart");
}

/// Without this value, a standby would never be considered to have all commits.
#[actix::test]
async fn own_facts_include_lsn_since_which_commits_wait() {
    let node = FakeNode::new("");
    node.set_sql_facts(SqlFacts::default());
    let sql = Some(SqlFacts { waits_since: Lsn(7), ..SqlFacts::default() });
    node.receive_facts(Facts { raft_id: 1, sql, ..Facts::default() });
    let own = node.context.own_facts();
    assert_eq!(own.sql.map(|sql| sql.waits_since), Some(Lsn(7)));
}

#[actix::test]
async fn each_configuration_version_takes_effect_once() {
    let node = FakeNode::new("");
    let ttl_ms = |version: u64, ttl_s: u64| {
        node.update_view(|view| {
            view.cluster.config = Some(json!({"ttl": ttl_s}));
            view.cluster.config_version = version;
        });
        refresh_dynamic(&node.context);
        node.context.dynamic().ttl_ms
    };
    assert_eq!((ttl_ms(3, 40), ttl_ms(3, 50), ttl_ms(4, 50)), (40_000, 40_000, 50_000));
    assert!(node.context.wake.housekeeping.get());
}

/// Otherwise any process that can write to the Raft log could run commands on this host.
#[actix::test]
async fn node_refusing_remote_commands_ignores_replicated_commands() {
    for (word, taken) in [("accept", true), ("refuse", false)] {
        let node = FakeNode::new(&format!("security: {{remote_commands: {word}}}\n"));
        let config = json!({"postgresql": {"pre_promote": "script"}});
        node.update_view(|view| view.cluster.config = Some(config));
        refresh_dynamic(&node.context);
        assert_eq!(node.context.settings().pre_promote.is_some(), taken, "{word}");
    }
}

/// A keep_data method must keep its data, and a no_leader method must not wait for a leader.
#[actix::test]
async fn build_methods_keep_their_flags() {
    let tools = "  create_replica_methods: [delta, archive]\n  \
            delta: {command: a, keep_data: true}\n  archive: {command: b, no_leader: true}\n";
    let found = methods(&FakeNode::new(tools).context);
    let found: Vec<_> = found.iter().map(|m| (&*m.name, m.keep_data, m.no_leader)).collect();
    assert_eq!(found, [("delta", true, false), ("archive", false, true)]);
}

/// If the remote is an archive, there is no server for `basebackup` to copy.
#[actix::test]
async fn standby_cluster_uses_its_configured_replica_methods() {
    let node = FakeNode::new("  archive: {command: b, no_leader: true}\n");
    let section = json!({"restore_command": "c", "create_replica_methods": ["archive"]});
    node.configure(&json!({"standby_cluster": section}));
    let found = methods(&node.context);
    let found: Vec<_> = found.iter().map(|m| (&*m.name, m.no_leader)).collect();
    assert_eq!(found, [("archive", true)]);
}

/// A demotion writes a `standby_cluster` section without methods.
/// Spec: M-2.
#[actix::test]
async fn standby_cluster_without_replica_methods_uses_those_of_postgresql() {
    let node =
        FakeNode::new("  create_replica_methods: [tool, basebackup]\n  tool: {command: b}\n");
    node.configure(&json!({"standby_cluster": {"host": "a"}}));
    let found: Vec<_> = methods(&node.context).into_iter().map(|method| method.name).collect();
    assert_eq!(found, ["tool", "basebackup"]);
}

/// Each input determines whether this node remains leader, steps down or stops PostgreSQL.
#[actix::test]
async fn situation_includes_local_and_consensus_observations() {
    let node = FakeNode::new("");
    let observed = || {
        let Situation { policy, local, .. } = situation(&node.context);
        let by_consensus = [policy.another_can_lead, policy.is_returning];
        (by_consensus, [local.postmaster_alive, local.data_is_gone])
    };
    assert_eq!(observed(), ([false, false], [false, false]));
    node.update_view(|view| view.another_can_lead = true);
    assert_eq!(observed(), ([true, false], [false, false]));
    node.update_view(|view| view.is_returning = true);
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    assert_eq!(observed(), ([true, true], [true, false]));
    node.context.seen.borrow_mut().server.data_is_gone = true;
    assert_eq!(observed(), ([true, true], [true, true]));
    assert!(!situation(&node.context).local.data_is_back);
    node.context.seen.borrow_mut().server.data_is_back = true;
    assert!(situation(&node.context).local.data_is_back);
    node.set_sql_facts(SqlFacts { timeline: 3, ..SqlFacts::default() });
    assert_eq!(situation(&node.context).local.timeline, 3, "taken from the node's last poll");
}

#[actix::test]
async fn lease_is_valid_until_its_deadline() {
    let node = FakeNode::new("");
    node.lease(1);
    let live = |deadline| {
        node.update_view(|view| view.lease.deadline = deadline);
        matches!(situation(&node.context).lease, LeaseStatus::Mine { .. })
    };
    assert!(live(Some(clock::now() + 60_000)) && !live(Some(clock::now())) && !live(None));
}

/// The member may itself be down, and the leader would stop for nothing.
#[actix::test]
async fn unreachable_member_is_not_handover_candidate() {
    let node = FakeNode::new("");
    node.lease(1);
    let sql = SqlFacts { in_recovery: true, system_identifier: "7".into(), ..SqlFacts::default() };
    let candidate = |connected: bool, heard_at: u64| {
        let (name, state) = (String::from("n2"), PgState::Running);
        let sql = Some(sql.clone());
        let facts = Facts { raft_id: 2, name, has_postgres: true, state, sql, ..Facts::default() };
        node.update_view(|view| {
            view.lease.deadline = Some(clock::now() + 60_000);
            view.cluster.failover = Some(FailoverRequest::default());
            view.facts = [(2, ReceivedFacts { facts: facts.into(), heard_at })].into();
            view.raft.peers = vec![PeerView { id: 2, connected, ..PeerView::default() }];
        });
        situation(&node.context).hand_over.expect("a handover is due").candidate
    };
    assert_eq!(candidate(true, clock::now()).as_deref(), Some("n2"));
    assert_eq!((candidate(false, clock::now()), candidate(true, 0)), (None, None));
}
