//! The reason why a replica does not stream. PostgreSQL writes it to its own log alone, where a
//! refused replication login looks like any other line.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::standby::source;
use surus_pure::cluster::facts::Phase;
use surus_pure::operation::Source;
use surus_pure::postgres::version::{Feature, Version};
use surus_pure::problem::{Problem, problem};

/// Duration of one run of restore_command from which it is told, and left where that is possible.
const RESTORE_MAX: Duration = Duration::from_secs(30);
/// Limit in s that operators are advised to give restore_command: PostgreSQL goes on by itself then, before it would be
/// restarted.
pub const ADVISED_LIMIT_S: u64 = 15;

/// Logs in at the upstream as the walreceiver does, while this replica does not stream, and warns of
/// what is refused, and of a restore_command that hangs. Does not wait for the answer.
pub fn ask_upstream(context: &Rc<NodeContext>) {
    note_streaming(context);
    let Some(source) = silent_upstream(context) else { return };
    if std::mem::replace(&mut context.seen.borrow_mut().upkeep.asks_upstream, true) {
        return;
    }
    let context = context.clone();
    actix::spawn(async move {
        if let Err(problem) = find_reason(&context, &source, RESTORE_MAX).await {
            let member = &source.member;
            context.warn_once(&format!("this replica does not stream from {member}: {problem}"));
        }
        context.seen.borrow_mut().upkeep.asks_upstream = false;
    });
}

/// An archive may be left again once this replica streams. It must do so at two looks in a row: PostgreSQL counts as
/// streaming for a moment also where the upstream lacks the WAL, twice a second.
fn note_streaming(context: &NodeContext) {
    let streams = streams(context);
    let upkeep = &mut context.seen.borrow_mut().upkeep;
    upkeep.leaves_archive &= !(streams && upkeep.streamed);
    upkeep.streamed = streams;
}

/// The member that this replica is to stream from and does not.
fn silent_upstream(context: &NodeContext) -> Option<Source> {
    let source = context.flows.borrow().upstream_in_use().flatten()?;
    let in_recovery = context.seen.borrow().server.sql.as_ref().is_some_and(|sql| sql.in_recovery);
    (in_recovery && !streams(context) && !source.is_remote()).then_some(source)
}

/// True while this replica streams, by the last poll.
pub fn streams(context: &NodeContext) -> bool {
    let seen = context.seen.borrow();
    let state = seen.server.sql.as_ref().and_then(|sql| sql.replication_state.as_deref());
    state == Some("streaming")
}

/// True where a standby may do without its archive for a while. One that never leads may be kept behind on purpose, by
/// a restore_command that waits; one that does not stream follows nothing else; and a standby cluster may have its
/// newest WAL there alone.
pub fn may_leave_archive(context: &NodeContext) -> bool {
    let config = context.config();
    let is_meant = config.tags.nofailover() || config.tags.nostream();
    !is_meant && context.dynamic().standby_cluster.is_none()
}

/// Orders a restart, which goes on without the archive: once until this replica streams again, as only the archive
/// may have what it lacks. Nothing is restarted in a pause, nor where only another restart would give it back.
fn leave_archive(context: &NodeContext) {
    let follows = context.seen.borrow().phase() == Phase::Following;
    if !follows || context.dynamic().pause || !may_leave_archive(context) {
        return;
    }
    let version = context.seen.borrow().server.sql.as_ref().map(|sql| Version(sql.server_version));
    if version.is_none_or(|version| !version.has(Feature::RESTORE_COMMAND_BY_RELOAD)) {
        return;
    }
    if !std::mem::replace(&mut context.seen.borrow_mut().upkeep.leaves_archive, true) {
        tracing::warn!("PostgreSQL is restarted, to go on without its restore_command");
        context.asked.requests.borrow_mut().restart = true;
        context.wake.cycle.notify_one();
    }
}

/// Looks for the reason why nothing comes from `source`. An archive that keeps PostgreSQL waiting for longer than
/// `at_most` is left, where that is possible.
///
/// # Errors
/// The reason.
async fn find_reason(
    context: &Rc<NodeContext>,
    source: &Source,
    at_most: Duration,
) -> Result<(), Problem> {
    login(context, source).await?;
    let restored = restores_in_time(context, at_most).await;
    restored.inspect_err(|_| leave_archive(context))
}

async fn login(context: &Rc<NodeContext>, source: &Source) -> Result<(), Problem> {
    let from = source::replication_remote(context, source).await?;
    context.server()?.probe(&from).await.map(|_| ())
}

/// Watches recovery until this replica streams, for a while. PostgreSQL goes back to the upstream only when
/// restore_command has ended, and takes its end by a signal for a reason to end itself.
///
/// # Errors
/// One run of restore_command takes longer than `at_most`.
async fn restores_in_time(context: &NodeContext, at_most: Duration) -> Result<(), Problem> {
    let server = context.server()?;
    let streams = async {
        while silent_upstream(context).is_some() {
            context.until_view_changes(Duration::from_secs(1)).await;
        }
    };
    tokio::select! {
        _ = server.restore_command_hangs(at_most) => Err(problem!(
            "its restore_command has been running for {} s, and PostgreSQL streams only after its end: mend the \
             archive, or limit the command (`timeout {ADVISED_LIMIT_S} …`)",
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
    use crate::node::testing::MadeUp;
    use crate::postgres::testing::Process;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::flow::node::State;

    #[actix::test]
    async fn a_member_that_a_replica_does_not_stream_from_is_asked_why() {
        let node = MadeUp::new("");
        let (host, port) = (String::from("127.0.0.1"), 1);
        let leader = Source { member: "n2".into(), host, port, slot: None };
        let silent = |in_recovery: bool, state: Option<&str>| {
            let replication_state = state.map(str::to_owned);
            node.answer(SqlFacts { in_recovery, replication_state, ..SqlFacts::default() });
            silent_upstream(&node.context)
        };
        assert_eq!(silent(true, None), None, "it follows nobody");
        node.follow(&leader);
        assert_eq!(silent(true, None), Some(leader.clone()));
        assert_eq!(silent(true, Some("in archive recovery")), Some(leader.clone()));
        assert_eq!((silent(true, Some("streaming")), silent(false, None)), (None, None));
        login(&node.context, &leader).await.expect_err("nothing listens there");
        assert_eq!(silent(true, None), Some(leader.clone()));
        ask_upstream(&node.context);
        let asks = || node.context.seen.borrow().upkeep.asks_upstream;
        assert!(asks(), "once at a time");
        while asks() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let warned = node.context.seen.borrow().warned.clone();
        assert!(warned.starts_with("this replica does not stream from n2: "), "{warned}");
        node.follow(&Source::remote("10.1.0.1", 5432, None));
        assert_eq!(silent(true, None), None, "its leader watches a remote");
    }

    /// It stood still until the archive was back; but only the archive may have what it lacks.
    #[actix::test]
    async fn a_replica_leaves_an_archive_that_hangs_once() {
        let node = MadeUp::new("");
        let answer = |server_version: u32, state: Option<&str>| {
            let replication_state = state.map(str::to_owned);
            let sql = SqlFacts { in_recovery: true, server_version, ..SqlFacts::default() };
            node.answer(SqlFacts { replication_state, ..sql });
        };
        answer(160_004, None);
        let leaves = || {
            leave_archive(&node.context);
            std::mem::take(&mut node.context.asked.requests.borrow_mut().restart)
        };
        assert!(!leaves(), "another flow works");
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        node.configure(&serde_json::json!({"pause": true}));
        assert!(!leaves());
        node.configure(&serde_json::json!({}));
        answer(130_022, None);
        assert!(!leaves(), "a reload would not give it back");
        answer(160_004, None);
        assert!(leaves() && !leaves());
        for (state, may_leave) in [
            (None, false),
            (Some("streaming"), false),
            (None, false),
            (Some("streaming"), false),
            (Some("streaming"), true),
        ] {
            answer(160_004, state);
            ask_upstream(&node.context);
            assert_eq!(leaves(), may_leave, "{state:?}");
        }
    }

    /// It was to stay a day behind, and had replayed the mistake within seconds.
    #[actix::test]
    async fn a_replica_that_is_kept_behind_keeps_its_archive() {
        for (tags, may_leave) in [("nofailover", false), ("nostream", false), ("nosync", true)] {
            let node = MadeUp::new(&format!("tags: {{{tags}: true}}\n"));
            assert_eq!(may_leave_archive(&node.context), may_leave, "{tags}");
        }
    }

    /// After a change of the leader a replica stood still without a word: its archive hung.
    #[actix::test]
    async fn a_restore_command_that_hangs_is_told() {
        let node = MadeUp::new("");
        node.install_programs();
        node.install("psql", "printf '7000000000000000007|1|0/3000060|\\n160001\\noff\\n'");
        let source = Source { member: "n2".into(), ..Source::default() };
        node.follow(&source);
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        let server_version = 160_001;
        node.answer(SqlFacts { in_recovery: true, server_version, ..SqlFacts::default() });
        let server = node.context.server().expect("it has one");
        fs::write(server.data_dir.join("standby.signal"), "").expect("written");
        let title = "postgres: startup recovering 000000010000000000000003";
        let startup = Process::start(&server, title, "sleep 60 &");
        let mut told = Ok(());
        // On a busy machine the time may be over between two looks.
        for _ in 0..5 {
            if told.is_ok() {
                told = find_reason(&node.context, &source, Duration::from_secs(1)).await;
            }
        }
        drop(startup);
        assert!(told.is_err_and(|problem| problem.says("its restore_command has been running")));
        assert!(node.context.asked.requests.borrow().restart, "it goes on without its archive");
        let streams = Some(String::from("streaming"));
        node.answer(SqlFacts {
            in_recovery: true,
            replication_state: streams,
            ..SqlFacts::default()
        });
        assert_eq!(restores_in_time(&node.context, RESTORE_MAX).await, Ok(()));
    }
}
