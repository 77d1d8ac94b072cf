//! Tests the leader's wait for the poolers, the driver of one pooler, and PgBouncer's formats.
use super::driver::{Driver, Marker, Step};
use super::pgbouncer::{Inspection, Row, has_reloaded, included_file, to_kill};
use super::*;
use crate::cluster::facts::Phase;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::command::Command;
use crate::cluster::state::{FailoverRequest, Lease, Member, Purpose};
use crate::config::{HostPort, Pgbouncer, Secret};
use crate::postgres::state::PgState;

const OPTIONAL: Drain = Drain { timeout_ms: 2_000, required: false };
const REQUIRED: Drain = Drain { required: true, ..OPTIONAL };

/// Returns a cluster of the members n1 and n2 on the hosts h1 and h2.
fn cluster(holder: RaftId) -> ClusterState {
    let member = |id| Member {
        name: format!("n{id}"),
        conn_url: format!("postgres://h{id}:5432/postgres"),
        version: "0.4.0".into(),
        key: Some(NodeKey([7; 32])),
        ..Member::default()
    };
    let lease = Some(Lease::new(holder, 1, 5_000, Purpose::Lead));
    ClusterState { members: [1, 2].map(|id| (id, member(id))).into(), lease, ..Default::default() }
}

fn address(id: RaftId) -> HostPort {
    HostPort { host: format!("h{id}"), port: 5432 }
}

fn primary(pooler: PoolerFacts) -> Facts {
    let (sql, pooler) = (Some(SqlFacts::default()), pooler.published());
    Facts { state: PgState::Running, sql, pooler, ..Facts::default() }
}

fn leading() -> Facts {
    primary(PoolerFacts::default())
}

fn holding(hold: u64) -> Facts {
    primary(PoolerFacts { hold: Some(hold), ..PoolerFacts::default() })
}

fn answering(hold: u64, open: Option<u64>) -> Facts {
    let answer = Some(Answer { hold, open });
    primary(PoolerFacts { configured: true, answer, ..PoolerFacts::default() })
}

fn run(driver: &mut Driver) -> Vec<Step> {
    let next = || driver.next_step().inspect(|step| assert!(driver.finish(step.clone(), true)));
    std::iter::from_fn(next).take(20).collect()
}

/// Returns the steps after the driver has seen this report of the lease holder.
fn steps(driver: &mut Driver, now: Millis, holder: RaftId, report: &Facts) -> Vec<Step> {
    driver.observe((now, 30_000), &cluster(holder), |_| Some(report));
    run(driver)
}

fn save(paused: bool, killed: &[&str]) -> Step {
    Step::Save(Marker { paused, killed: killed.iter().map(ToString::to_string).collect() })
}

/// Returns a driver that paused its pooler for n1 at time 0.
fn paused() -> Driver {
    let mut driver = Driver::default();
    assert_eq!(steps(&mut driver, 0, 1, &leading()), [Step::Point(address(1))]);
    assert_eq!(steps(&mut driver, 0, 1, &holding(7)), [save(true, &[]), Step::Pause]);
    driver
}

/// Spec: POO-2.
#[test]
fn only_a_primary_with_poolers_drains() {
    let plan = |own: &Facts| Drain::plan(1, (&cluster(1), &Dynamic::default()), |_| Some(own));
    assert_eq!(plan(&leading()), None);
    assert_eq!(plan(&answering(1, None)), Some(OPTIONAL));
    assert_eq!(plan(&Facts { sql: None, ..answering(1, None) }), None);
    assert!(serde_json::json!(leading()).get("pooler").is_none());
}

/// Spec: POO-3, POO-7.
#[test]
fn leader_waits_only_while_waiting_can_help() {
    let drained = answering(7, Some(0));
    let progress = |drain: Drain, other: Option<Facts>| {
        let facts = |id| if id == 1 { Some(&drained) } else { other.as_ref() };
        let Progress { is_pending, undrained } = drain.progress(7, &cluster(1), facts);
        (is_pending, undrained.unwrap_or_default())
    };
    for (drain, other, is_pending, text) in [
        (OPTIONAL, Some(drained.clone()), false, ""),
        (REQUIRED, Some(leading()), false, ""),
        (OPTIONAL, None, false, ""),
        (REQUIRED, None, false, "n2 is unreachable"),
        (OPTIONAL, Some(answering(7, None)), false, "the pooler of n2 could not be paused"),
        (OPTIONAL, Some(answering(6, Some(0))), true, "the pooler of n2 did not respond in time"),
        (
            REQUIRED,
            Some(answering(7, Some(3))),
            true,
            "3 transactions were still open in the pooler of n2",
        ),
    ] {
        assert_eq!(progress(drain, other), (is_pending, text.to_owned()));
    }
}

/// Spec: POO-3.
#[test]
fn drain_is_required_only_for_its_own_request() {
    let stored = r#"{"SetDrainedSwitchover":{"request":{"leader":"n1","candidate":null,
        "scheduled_at":null},"site":null}}"#;
    let command: Command = serde_json::from_str(stored).expect("the format is stable");
    let mut state = cluster(1);
    let plain = Command::SetFailover { request: FailoverRequest::default() };
    for next in [plain, Command::ClearFailover { expected: None }] {
        state.apply(1, command.clone());
        assert_eq!(Drain::plan(1, (&state, &Dynamic::default()), |_| None), Some(REQUIRED));
        assert_eq!(state.feature_level(), "0.4.0");
        state.apply(2, next);
        assert!(serde_json::json!(state).get("only_if_drained").is_none());
    }
}

/// Spec: POO-1, POO-4.
#[test]
fn pooler_follows_the_holder_once_it_accepts_writes() {
    let mut driver = paused();
    assert_eq!(driver.answer(), None);
    driver.count_open(0);
    assert_eq!(driver.answer(), Some(Answer { hold: 7, open: Some(0) }));
    let stopping = Facts { phase: Phase::Demoting, ..leading() };
    assert_eq!(steps(&mut driver, 1, 1, &stopping), []);
    assert_eq!(steps(&mut driver, 2, 2, &Facts::default()), []);
    let expected = [Step::Point(address(2)), Step::Resume, save(false, &[])];
    assert_eq!(steps(&mut driver, 3, 2, &leading()), expected);
    assert_eq!(steps(&mut paused(), 1, 1, &leading()), expected[1..], "the old leader returns");
}

/// Spec: POO-4.
#[test]
fn expired_hold_does_not_begin_again() {
    let mut driver = paused();
    assert_eq!(steps(&mut driver, 29_999, 1, &holding(8)), []);
    assert_eq!(steps(&mut driver, 30_000, 1, &holding(8)), [Step::Resume, save(false, &[])]);
    assert_eq!(steps(&mut driver, 30_001, 1, &holding(8)), []);
}

/// Spec: POO-5.
#[test]
fn only_own_pause_is_resumed() {
    let mut foreign = paused();
    foreign.was_already_paused();
    assert_eq!(steps(&mut foreign, 1, 1, &leading()), [save(false, &[])]);
    let mut restarted = Driver::new(Marker { paused: true, killed: vec!["app".into()] }, 0);
    assert_eq!(steps(&mut restarted, 0, 1, &Facts::default()), [Step::Pause]);
    restarted.was_already_paused();
    let resumed = [Step::Resume, Step::ResumeDatabase("app".into()), save(false, &[])];
    assert_eq!(steps(&mut restarted, 1, 2, &leading())[1..], resumed);
}

#[test]
fn restarted_pooler_is_paused_again() {
    let mut driver = paused();
    driver.count_open(0);
    driver.forget();
    assert_eq!((driver.answer(), run(&mut driver)), (None, vec![Step::Pause]));
}

/// Spec: POO-7.
#[test]
fn unwritable_file_does_not_keep_clients_waiting() {
    let mut driver = paused();
    let report = leading();
    driver.observe((1, 30_000), &cluster(2), |_| Some(&report));
    assert!(driver.finish(Step::Point(address(2)), false));
    assert_eq!(run(&mut driver), [Step::Resume, save(false, &[])]);
    assert_eq!(steps(&mut driver, 2, 2, &report), [Step::Point(address(2))]);
}

fn row(columns: &str) -> Row {
    let pairs = columns.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Spec: POO-6.
#[test]
fn connections_to_previous_leader_are_killed() {
    let databases = |host: &str| {
        let moved = ["busy current_connections=1", "idle", "stopped paused=1", "surus_leader"];
        let moved = moved.map(|more| row(&format!("host={host} port=5432 name={more}")));
        [&moved[..], &[row("name=other host=h9 port=5432 current_connections=1")]].concat()
    };
    let (before, after) = (databases("h1"), databases("h2"));
    assert_eq!(to_kill((&before, &after), &address(2), false), ["busy", "idle"]);
    assert_eq!(to_kill((&before, &after), &address(2), true), ["busy"]);
    assert!(to_kill((&after, &after), &address(2), false).is_empty());
    let mut driver = Driver::default();
    driver.kill(vec!["app".into()]);
    let (kill, resume) = (Step::Kill("app".into()), Step::ResumeDatabase("app".into()));
    assert_eq!(run(&mut driver), [save(false, &["app"]), kill, resume, save(false, &[])]);
}

#[test]
fn reload_is_proven_only_if_every_process_has_the_address() {
    let probe = |host| row(&format!("name=surus_leader host={host} port=5432"));
    assert!(has_reloaded(&[probe("h2"), probe("h2")], &address(2)));
    assert!(
        !has_reloaded(&[probe("h2"), probe("h1")], &address(2)) && !has_reloaded(&[], &address(2))
    );
}

fn settings() -> Pgbouncer {
    let databases = [("*", ""), ("app", "pool_size=40")];
    let databases = databases.map(|(name, more)| (name.to_owned(), Secret(more.into()))).into();
    Pgbouncer { databases, ..Pgbouncer::default() }
}

#[test]
fn included_file_names_the_leader() {
    let text = included_file(&settings(), &address(2)).expect("a valid host");
    let expected = "[databases]\n* = host=h2 port=5432\napp = host=h2 port=5432 pool_size=40\n\
                    surus_leader = host=h2 port=5432\n";
    assert!(text.ends_with(expected), "{text}");
    assert!(included_file(&settings(), &HostPort { host: "h\n[users]".into(), port: 1 }).is_err());
}

/// Spec: POO-8.
#[test]
fn inspection_finds_each_fault() {
    let health = |app: &str, pool: &str, mode: &str, retry: &str| {
        let databases = vec![row(app), row("name=surus_leader host=h1 port=5432")];
        let config = [("pool_mode", mode), ("server_login_retry", retry)];
        let config = config.map(|(key, value)| row(&format!("key={key} value={value}"))).into();
        Inspection { databases, pools: vec![row(pool)], config }
            .health(&settings(), Some(&address(1)))
    };
    let with = |more: &str, pool| {
        health(&format!("name=app host=h1 port=5432 {more}"), pool, "transaction", "1")
    };
    assert_eq!(with("current_connections=1", "maxwait=3"), Health::default());
    assert!(with("", "maxwait=3").paused && with("paused=1", "").paused);
    assert!(with("pool_mode=session", "").session_mode);
    assert_eq!(with("host=h2", "").misdirected.as_deref(), Some("app"));
    let defaults = health("", "", "session", "15");
    assert!(defaults.session_mode && defaults.slow_retry && defaults.misdirected.is_some());
}

#[test]
fn database_with_several_pools_gets_no_connection_limit() {
    let config = [("default_pool_size", "20"), ("max_db_connections", "0")]
        .map(|(key, value)| [("key".into(), key.into()), ("value".into(), value.into())].into());
    let limits = |databases: [&str; 2]| {
        let pools = databases.map(|name| [("database".into(), name.into())].into());
        pgbouncer::growth_limits(&config, &pools)
    };
    assert_eq!(limits(["a", "b"]), [("default_pool_size", 20), ("max_db_connections", 0)]);
    assert_eq!(limits(["a", "a"]), [("default_pool_size", 20)]);
}
