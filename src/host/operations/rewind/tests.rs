use serde_json::json;

use super::*;
use crate::node::testing::FakeNode;
use crate::postgres::testing::{control_data, server_with_row};
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::facts::{Facts, RemoteFacts};
use surus_pure::cluster::state::Pause;
use surus_pure::flow::node::State;

/// A leader that was rewound never receives that timeline, and a replica would wait forever.
#[actix::test]
async fn standby_leader_is_awaited_only_if_it_can_get_timeline() {
    let node = FakeNode::new("");
    node.lease(2);
    let (member, site) = (Source::default(), Source::remote("r", 5432, None));
    let compares = |source: &Source, remote_is_on: u32| {
        let remote = Some(Box::new(RemoteFacts::of_primary("7", remote_is_on)));
        let name = String::from("n2");
        node.receive_facts(Facts { raft_id: 2, name, remote, ..Facts::default() });
        node.receive_own_facts();
        wait_for_standby_leader(&node.context, source, (4, 5)).is_ok()
    };
    assert!(compares(&member, 5), "this is not a standby cluster");
    node.configure(&json!({"standby_cluster": {"host": "r"}}));
    assert!(!compares(&member, 5) && compares(&site, 5));
    assert!(compares(&member, 4), "the remote has no timeline 5");
}

/// Puts the node's data on timeline 2, which forked from timeline 1 at 0/5000000.
pub(super) fn on_timeline_2(node: &FakeNode) {
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    let control = std::fs::read_to_string(server.bin_dir.join("pg_controldata"));
    let control = control.expect("the script exists").replace("TimeLineID: 1", "TimeLineID: 2");
    node.install("pg_controldata", &control);
    let history = server.data_dir.join("pg_wal/00000002.history");
    std::fs::write(history, "1\t0/5000000\ta\n").expect("written");
}

/// Otherwise it would be stopped as diverged, and pg_rewind would repeat its recovery (P9).
#[actix::test]
async fn former_primary_in_crash_recovery_is_not_compared() {
    let node = FakeNode::new("");
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    for (state, waits) in [("in crash recovery", true), ("in archive recovery", false)] {
        node.install("pg_controldata", &control_data(state));
        let server = node.context.server().expect("the node has a server");
        let limit = if waits { 2 * WAIT_INTERVAL } else { Duration::from_secs(30) };
        let ended = tokio::time::timeout(limit, await_crash_recovery(&node.context, &server)).await;
        assert_eq!(ended.ok(), (!waits).then_some(Ok(())), "{state}");
    }
}

/// Until its promotion the leader has a standby's history, so a diverged node would follow it.
#[actix::test]
async fn comparison_waits_until_leader_is_writable() {
    let node = FakeNode::new("");
    node.install_programs();
    let calls = node.dir.path().join("asked");
    node.install("psql", &format!("touch {}; exit 2", calls.display()));
    node.lease(2);
    let source = Source { member: "n2".into(), host: "127.0.0.1".into(), port: 1, slot: None };
    let comparing = check_divergence(&node.context, source);
    let early = tokio::time::timeout(Duration::from_millis(500), comparing).await;
    assert!(early.is_err() && !calls.exists(), "{early:?}");
}

/// A source that is not the leader is compared without waiting.
#[actix::test]
async fn leader_is_ready_only_once_writable() {
    let node = FakeNode::new("");
    let source = Source { member: "n2".into(), ..Source::default() };
    let waits = async || {
        let ready = leader_is_ready(&node.context, &source);
        tokio::time::timeout(Duration::from_millis(50), ready).await.is_err()
    };
    assert!(!waits().await, "the source is not the leader");
    node.lease(2);
    assert!(waits().await, "the leader has not reported yet");
    let sql = Some(SqlFacts::default());
    let writes = Facts { raft_id: 2, state: PgState::Running, sql, ..Facts::default() };
    node.receive_facts(Facts { name: "n3".into(), ..writes.clone() });
    assert!(waits().await, "a different member is writable");
    node.receive_facts(Facts { name: "n2".into(), sql: None, ..writes.clone() });
    assert!(waits().await, "the leader is not writable yet");
    node.receive_facts(Facts { name: "n2".into(), ..writes });
    assert!(!waits().await);

    node.update_view(|view| view.facts.clear());
    let ready = leader_is_ready(&node.context, &source);
    let is_lost = async { node.lease(1) };
    let both = async { tokio::join!(ready, is_lost).0 };
    let ends = tokio::time::timeout(Duration::from_secs(30), both).await;
    assert!(ends.is_ok_and(|ready| ready.is_err()), "the source lost the lease in the meantime");
}

/// Returns a node that has more of timeline 1 than member n2, which has switched to timeline 2.
fn diverged(more: &str) -> FakeNode {
    let node = FakeNode::new(more);
    node.install_programs();
    let history = "*TIMELINE*) printf '2.history|1\\t0/3000000\\tx\\n';;";
    let place = "*) echo '7000000000000000007|2|0/3000148|';;";
    node.install("psql", &format!("case \"$*\" in {history} {place} esac"));
    node
}

async fn compared(node: &FakeNode) -> Result<bool, Problem> {
    let source = Source { member: "n2".into(), host: "127.0.0.1".into(), port: 1, slot: None };
    let report = check_divergence(&node.context, source).await?;
    Ok(matches!(report, Report::Diverged { yes: true, .. }))
}

/// Nothing is rewound automatically during a pause, and the operator must know why this standby is
/// not streaming.
/// Spec: PA-9.
#[actix::test]
async fn blocked_upstream_is_reported_during_pause() {
    let node = diverged("");
    let notices = async |pause: Option<Pause>| {
        node.update_view(|view| view.cluster.pause = pause);
        assert_eq!(compared(&node).await, Ok(true));
        node.context.own_facts().remarks
    };
    let waits = notices(Some(Pause::default())).await;
    assert!(waits[0].starts_with("cannot follow n2 until the cluster is resumed: "), "{waits:?}");
    assert!(notices(None).await.is_empty());
}

/// The rewind discards that WAL, and the cluster would know only the previous leader's last report.
#[actix::test]
async fn lost_commits_are_counted_before_rewind() {
    let node = diverged("");
    assert_eq!(compared(&node).await, Ok(true));
    let warned = node.context.seen.borrow().warned.clone();
    assert!(warned.starts_with("could not determine how much WAL the leader lacks"), "{warned}");
}

/// A rewind that fails midway destroys the data.
#[actix::test]
async fn rewind_without_enough_space_is_not_started() {
    let node = diverged("  use_pg_rewind: true\n");
    node.has_full_disk();
    node.context.seen.borrow_mut().node_state = Some(State::Rejoining);
    let refused = compared(&node).await.expect_err("there is no free space");
    assert!(refused.says("MB required"), "{refused}");
}

/// Otherwise, with one disk for data and WAL, a rewind that could free space would never start.
#[actix::test]
async fn old_wal_is_removed_before_space_check() {
    let logins = "{superuser: {username: boss, sslmode: disable}, replication: {username: rep}}";
    let node = diverged(&format!("  authentication: {logins}\n"));
    let server = node.context.server().expect("the node has a server");
    let psql = std::fs::read_to_string(server.bin_dir.join("psql")).expect("the script exists");
    node.install("psql", &psql.replace("0/3000000", "0/4000000"));
    // A server that shut down before the leader left its timeline could follow without a rewind.
    node.install("pg_controldata", &control_data("in production"));
    node.context.seen.borrow_mut().node_state = Some(State::Rejoining);
    let old = server.data_dir.join("pg_wal/000000010000000000000001");
    std::fs::write(&old, "").expect("written");
    let to = server_with_row(|_| vec![u64::MAX.to_string()]).await;
    let source = Source { member: "n2".into(), host: to.host, port: to.port, slot: None };
    let report = check_divergence(&node.context, source).await.expect("the comparison succeeds");
    assert!(matches!(report, Report::Diverged { yes: true, .. }) && !old.exists(), "{report:?}");
}

/// The control file dates from timeline 1, and the WAL receiver streams timeline 2. Neither shows
/// which timeline replay has taken at the fork.
#[actix::test]
async fn streaming_standby_is_judged_by_timeline_that_it_replays() {
    let node = diverged("");
    let psql = std::fs::read_to_string(node.dir.path().join("bin/psql"));
    let psql = psql.expect("the script exists").replace("0/3000000", "0/4000000");
    node.install("pg_controldata", &control_data("in archive recovery"));
    let diverges = async |replayed: u64, answer: &str| {
        let local = format!("*replication=database*) {answer};; *TIMELINE*)");
        node.install("psql", &psql.replace("*TIMELINE*)", &local));
        node.set_sql_facts(SqlFacts {
            in_recovery: true,
            timeline: 2,
            replay_lsn: Lsn(replayed),
            replication_state: Some("streaming".into()),
            ..SqlFacts::default()
        });
        compared(&node).await.ok()
    };
    assert_eq!(diverges(0x400_0000, "exit 2").await, Some(false));
    assert_eq!(diverges(0x500_0000, "echo '7|1|0/5000000|'").await, Some(true));
    assert_eq!(diverges(0x500_0000, "echo '7|2|0/5000000|'").await, Some(false));
    assert_eq!(diverges(0x500_0000, "exit 2").await, None);
}

/// Otherwise a site that kept writing would wait forever to stream from the other site. A remote
/// that is a standby is not compared.
#[actix::test]
async fn divergence_is_detected_only_against_writable_remote() {
    let diverges = async |read_only: &str| {
        let node = diverged("");
        let history = "*TIMELINE*) printf '2.history|1\\t0/3000000\\tx\\n';;";
        let identify_output = format!("7000000000000000007|2|0/3000148|\\n160001\\n{read_only}\\n");
        node.install(
            "psql",
            &format!("case \"$*\" in {history} *) printf '{identify_output}';; esac"),
        );
        node.configure(&json!({"standby_cluster": {"host": "10.1.0.1", "port": 5432}}));
        let source = Source::remote("10.1.0.1", 5432, None);
        match check_divergence(&node.context, source).await {
            Ok(Report::Diverged { yes, .. }) => yes,
            other => panic!("{other:?}"),
        }
    };
    assert!(diverges("off").await && !diverges("on").await);
}

/// A remote with a slow disk still flushes the rest of a segment whose switch has been replayed.
#[actix::test]
async fn replayed_segment_switch_is_not_ahead_of_remote() {
    let diverges = async |flushed: &str| {
        let node = diverged("");
        node.install(
            "psql",
            &format!("printf '7000000000000000007|1|{flushed}|\\n160001\\noff\\n'"),
        );
        node.install("pg_controldata", &control_data("in archive recovery"));
        node.configure(&json!({"standby_cluster": {"host": "10.1.0.1", "port": 5432}}));
        let replay_lsn = Lsn(0x800_0000);
        node.set_sql_facts(SqlFacts {
            in_recovery: true,
            timeline: 1,
            replay_lsn,
            ..SqlFacts::default()
        });
        match check_divergence(&node.context, Source::remote("10.1.0.1", 5432, None)).await {
            Ok(Report::Diverged { yes, .. }) => yes,
            other => panic!("{other:?}"),
        }
    };
    assert!(diverges("0/7BCE028").await, "the remote has not switched");
    assert!(!diverges("0/7BCE000").await);
}

/// Otherwise the members would be rewound to a timeline that the standby leader is about to leave.
#[actix::test]
async fn lagging_standby_leader_is_not_compared() {
    let node = diverged("");
    node.configure(&json!({"standby_cluster": {"host": "10.1.0.1"}}));
    node.set_sql_facts(SqlFacts { timeline: 3, ..SqlFacts::default() });
    let refused = compared(&node).await.expect_err("n2 will still receive that timeline");
    assert!(refused.says("n2 is still on timeline 2, but this node is on timeline 3"), "{refused}");
}

/// A timeline's files contain no WAL from before its start.
#[actix::test]
async fn loss_is_counted_from_start_of_local_timeline() {
    let node = FakeNode::new("");
    on_timeline_2(&node);
    let server = node.context.server().expect("the node has a server");
    let calls = node.dir.path().join("asked");
    node.install("pg_waldump", &format!("echo $* > {}; exit 1", calls.display()));
    let from = async |left: &[(u32, u64)], is_another| {
        let left = left.iter().map(|(timeline, at)| Switch { timeline: *timeline, at: Lsn(*at) });
        let leader = Lineage { timeline: 3, history: left.collect(), ..Lineage::default() };
        let counted = try_report_loss(&node.context, &server, (&leader, is_another), None).await;
        assert!(counted.is_err(), "there is no WAL");
        let calls = std::fs::read_to_string(&calls).expect("pg_waldump was run");
        let (_, start) =
            calls.split_once("--timeline=2 --start=").expect("the arguments include the start LSN");
        start.split_whitespace().next().unwrap_or_default().to_owned()
    };
    assert_eq!(from(&[(1, 0x300_0000)], false).await, "0/5000000");
    let history = [(1, 0x500_0000), (2, 0x600_0000)];
    assert_eq!(from(&history, false).await, "0/6000000", "the leader has the earlier WAL");
    assert_eq!(from(&history, true).await, "0/5000000", "the leader was a second primary");
}
