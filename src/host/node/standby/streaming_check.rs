//! Diagnoses why a replica is not streaming. PostgreSQL writes the reason only to its own log,
//! where a rejected replication login is easy to miss.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::source;
use surus_pure::node::archive_bypass::{self, RUNNING_RESTORE_MS_MAX, Standby};
use surus_pure::operation::Source;
use surus_pure::postgres::version::Version;
use surus_pure::problem::{Problem, problem};

/// Duration after which a run of restore_command is reported as hung and, if possible, bypassed.
const RESTORE_MAX: Duration = Duration::from_millis(RUNNING_RESTORE_MS_MAX);
/// The restore_command timeout in seconds that operators are advised to set. With it, PostgreSQL
/// continues on its own before Surus would restart it.
pub const ADVISED_LIMIT_S: u64 = 15;

/// While this replica is not streaming, logs in to the upstream as the walreceiver does, and warns
/// about a rejected login or a hanging restore_command. Does not wait for the result.
pub fn diagnose_upstream(context: &Rc<NodeContext>) {
    let streams = streams(context);
    context.seen.borrow_mut().archive_bypass.record_streaming(streams);
    let Some(source) = stalled_upstream(context) else {
        context.seen.borrow_mut().server.failures.streaming = None;
        return;
    };
    if std::mem::replace(&mut context.seen.borrow_mut().upkeep.asks_upstream, true) {
        return;
    }
    let context = context.clone();
    actix::spawn(async move {
        let problem = find_reason(&context, &source, RESTORE_MAX).await.err();
        let member = &source.member;
        let message =
            problem.map(|it| format!("this replica is not streaming from {member}: {it}"));
        if let Some(message) = &message {
            context.warn_once(message);
        }
        context.seen.borrow_mut().server.failures.streaming = message;
        context.seen.borrow_mut().upkeep.asks_upstream = false;
    });
}

/// Returns the member that this replica should be streaming from but is not.
fn stalled_upstream(context: &NodeContext) -> Option<Source> {
    let source = context.flows.borrow().upstream_in_use().flatten()?;
    let in_recovery = context.seen.borrow().server.sql.as_ref().is_some_and(|sql| sql.in_recovery);
    (in_recovery && !streams(context) && !source.is_remote()).then_some(source)
}

/// Returns true if this replica was streaming at the last poll.
pub fn streams(context: &NodeContext) -> bool {
    let seen = context.seen.borrow();
    let state = seen.server.sql.as_ref().and_then(|sql| sql.replication_state.as_deref());
    state == Some("streaming")
}

/// Returns true if this standby may temporarily run without its archive.
pub fn may_bypass_archive(context: &NodeContext) -> bool {
    archive_bypass::is_allowed(&context.config().tags, &context.dynamic())
}

/// Requests a restart that continues without the archive, if [`archive_bypass`] calls for one.
fn bypass_archive(context: &NodeContext) {
    let (config, dynamic, mut seen) =
        (context.config(), context.dynamic(), context.seen.borrow_mut());
    let Some(sql) = &seen.server.sql else { return };
    let (phase, version) = (seen.phase(), Version(sql.server_version));
    let standby = Standby { tags: &config.tags, dynamic: &dynamic, phase, version };
    if seen.archive_bypass.request_restart(standby) {
        tracing::warn!("restarting PostgreSQL to continue without restore_command");
        context.asked.requests.borrow_mut().restart = true;
        context.wake.cycle.notify_one();
    }
}

/// Determines why no WAL arrives from `source`. An archive that blocks PostgreSQL for longer than
/// `at_most` is bypassed if possible.
///
/// # Errors
/// Returns the reason as an error.
async fn find_reason(
    context: &Rc<NodeContext>,
    source: &Source,
    at_most: Duration,
) -> Result<(), Problem> {
    login(context, source).await?;
    let restored = restores_in_time(context, at_most).await;
    restored.inspect_err(|_| bypass_archive(context))
}

async fn login(context: &Rc<NodeContext>, source: &Source) -> Result<(), Problem> {
    let from = source::replication_remote(context, source).await?;
    context.server()?.probe(&from).await.map(|_| ())
}

/// Watches recovery for `at_most`, or until this replica streams. PostgreSQL returns to the
/// upstream only after restore_command has exited, and shuts down if a signal kills the command.
///
/// # Errors
/// Returns an error if one run of restore_command takes longer than `at_most`.
async fn restores_in_time(context: &NodeContext, at_most: Duration) -> Result<(), Problem> {
    let server = context.server()?;
    let streams = async {
        while stalled_upstream(context).is_some() {
            context.until_view_changes(Duration::from_secs(1)).await;
        }
    };
    tokio::select! {
        _ = server.restore_command_hangs(at_most) => Err(problem!(
            "restore_command has been running for {} s, and PostgreSQL cannot stream until it \
             exits; fix the archive or give the command a timeout (`timeout {ADVISED_LIMIT_S} …`)",
            at_most.as_secs()
        )),
        () = streams => Ok(()),
        () = tokio::time::sleep(3 * at_most) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::testing::Process;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::flow::node::State;

    #[actix::test]
    async fn upstream_is_probed_when_replica_does_not_stream() {
        let node = FakeNode::new("");
        let (host, port) = (String::from("127.0.0.1"), 1);
        let leader = Source { member: "n2".into(), host, port, slot: None };
        let stalled = |in_recovery: bool, state: Option<&str>| {
            let replication_state = state.map(str::to_owned);
            node.set_sql_facts(SqlFacts { in_recovery, replication_state, ..SqlFacts::default() });
            stalled_upstream(&node.context)
        };
        assert_eq!(stalled(true, None), None, "the replica has no upstream");
        node.follow(&leader);
        assert_eq!(stalled(true, None), Some(leader.clone()));
        assert_eq!(stalled(true, Some("in archive recovery")), Some(leader.clone()));
        assert_eq!((stalled(true, Some("streaming")), stalled(false, None)), (None, None));
        login(&node.context, &leader).await.expect_err("nothing listens there");
        assert_eq!(stalled(true, None), Some(leader.clone()));
        diagnose_upstream(&node.context);
        let is_probing = || node.context.seen.borrow().upkeep.asks_upstream;
        assert!(is_probing(), "only one probe runs at a time");
        while is_probing() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let warned = node.context.seen.borrow().warned.clone();
        assert!(warned.starts_with("this replica is not streaming from n2: "), "{warned}");
        node.follow(&Source::remote("10.1.0.1", 5432, None));
        assert_eq!(stalled(true, None), None, "a remote is monitored by the standby leader");
    }

    /// Otherwise the replica would stall until the archive is back. It is bypassed only once,
    /// because only the archive may have the missing WAL.
    #[actix::test]
    async fn replica_bypasses_hanging_archive_once() {
        let node = FakeNode::new("");
        let answer = |server_version: u32, state: Option<&str>| {
            let replication_state = state.map(str::to_owned);
            let sql = SqlFacts { in_recovery: true, server_version, ..SqlFacts::default() };
            node.set_sql_facts(SqlFacts { replication_state, ..sql });
        };
        answer(160_004, None);
        let bypasses = || {
            bypass_archive(&node.context);
            std::mem::take(&mut node.context.asked.requests.borrow_mut().restart)
        };
        assert!(!bypasses(), "another flow is running");
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        node.configure(&serde_json::json!({"pause": true}));
        assert!(!bypasses());
        node.configure(&serde_json::json!({}));
        answer(130_022, None);
        assert!(!bypasses(), "a reload could not re-enable the command");
        answer(160_004, None);
        assert!(bypasses() && !bypasses());
        for (state, may_bypass) in [
            (None, false),
            (Some("streaming"), false),
            (None, false),
            (Some("streaming"), false),
            (Some("streaming"), true),
        ] {
            answer(160_004, state);
            diagnose_upstream(&node.context);
            assert_eq!(bypasses(), may_bypass, "{state:?}");
        }
    }

    /// Otherwise a replica meant to stay a day behind would replay a mistake within seconds.
    #[actix::test]
    async fn delayed_replica_never_bypasses_archive() {
        for (tags, may_bypass) in [("nofailover", false), ("nostream", false), ("nosync", true)] {
            let node = FakeNode::new(&format!("tags: {{{tags}: true}}\n"));
            assert_eq!(may_bypass_archive(&node.context), may_bypass, "{tags}");
        }
    }

    /// Otherwise a replica with a hanging archive would stall silently after a leader change.
    #[actix::test]
    async fn hanging_restore_command_is_reported() {
        let node = FakeNode::new("");
        node.install_programs();
        node.install("psql", "printf '7000000000000000007|1|0/3000060|\\n160001\\noff\\n'");
        let source = Source { member: "n2".into(), ..Source::default() };
        node.follow(&source);
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        let server_version = 160_001;
        node.set_sql_facts(SqlFacts { in_recovery: true, server_version, ..SqlFacts::default() });
        let server = node.context.server().expect("the node has a server");
        fs::write(server.data_dir.join("standby.signal"), "").expect("written");
        let title = "postgres: startup recovering 000000010000000000000003";
        let startup = Process::start(&server, title, "sleep 60 &");
        let mut result = Ok(());
        // On a busy host the time limit may expire between two checks.
        for _ in 0..5 {
            if result.is_ok() {
                result = find_reason(&node.context, &source, Duration::from_secs(1)).await;
            }
        }
        drop(startup);
        assert!(result.is_err_and(|problem| problem.says("restore_command has been running")));
        assert!(
            node.context.asked.requests.borrow().restart,
            "the replica restarts without its archive"
        );
        let streams = Some(String::from("streaming"));
        node.set_sql_facts(SqlFacts {
            in_recovery: true,
            replication_state: streams,
            ..SqlFacts::default()
        });
        assert_eq!(restores_in_time(&node.context, RESTORE_MAX).await, Ok(()));
    }
}
