//! Detects the postmaster's exit immediately, and the loss of a running server's data directory.
use std::rc::Rc;
use std::time::Duration;

use actix::{Message, Recipient};
use tokio::sync::Mutex;

use crate::node::NodeContext;
use crate::node::health::edited_files;
use crate::os::procfs::blocking_serialized;
use surus_pure::postgres::state::PgState;

/// Retry interval after a failed search for the postmaster.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const DATA_POLL_MAX: Duration = Duration::from_secs(2);
/// Lock held by the thread that checks the data directory, even after the timeout.
static DATA_POLL: Mutex<()> = Mutex::const_new(());

#[derive(Message, Clone, Copy)]
#[rtype(result = "()")]
pub struct PostgresDied;

/// Keeps a process handle on the running postmaster, and notifies the `node` flow when it exits.
pub async fn watch_postmaster(context: Rc<NodeContext>, node: Recipient<PostgresDied>) {
    loop {
        let Ok(server) = context.server() else { return };
        let found = server.postmaster_handle().await;
        // The supposed running server may have been a child of a postmaster that had just died.
        let missing = matches!(found, Ok(None)) && context.seen.borrow().server.postmaster_alive;
        match found {
            Ok(None) if missing => died(&context, &node),
            Ok(None) => {
                let timer = tokio::time::sleep(Duration::from_secs(5));
                tokio::select! {
                    () = context.wake.postmaster.notified() => {}
                    () = server.held.changed() => {}
                    () = timer => {}
                }
            }
            Ok(Some(held)) => {
                context.seen.borrow_mut().server.postmaster_alive = true;
                while !pass_pid_to_guard(&context, held.pid)
                    && !held.exited_within(RETRY_INTERVAL).await
                {}
                held.exited().await;
                // The next start overwrites the files.
                actix::spawn(edited_files::findings(&context, true));
                let is_stopping = context.pg_state() == PgState::Stopping;
                died(&context, &node);
                // The stop operation is scanning the processes, and a second scan would slow it.
                if is_stopping {
                    tokio::time::timeout(RETRY_INTERVAL, server.held.until_alive()).await.ok();
                }
            }
            Err(problem) => {
                context.warn_once(&format!(
                    "could not determine whether PostgreSQL is running: {problem}"
                ));
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// Passes the postmaster's PID to the guard. Returns false if this must be retried; without the PID
/// the guard can only rely on its own process scan.
fn pass_pid_to_guard(context: &NodeContext, pid: i32) -> bool {
    let guard = context.guarding.process.borrow().clone();
    match guard.map_or(Ok(()), |guard| guard.watch(pid)) {
        Ok(()) => true,
        Err(problem) => {
            context.warn_once(&format!("could not pass PID {pid} to the guard: {problem}"));
            false
        }
    }
}

fn died(context: &Rc<NodeContext>, node: &Recipient<PostgresDied>) {
    let is_isolated = context.is_isolated();
    let expected = {
        let mut seen = context.seen.borrow_mut();
        // The exit can be noticed after the operation that stopped the server has finished.
        let is_stopped = !seen.server.postmaster_alive && seen.shown.rest == PgState::Stopped;
        let number = seen.server.looks.begin();
        seen.server.looks.is_newest(number); // discard in-flight polls of the dead server
        (seen.server.postmaster_alive, seen.server.sql, seen.server.data_is_gone) =
            (false, None, false);
        seen.server.sql_failure = None;
        let expected = is_isolated
            || is_stopped
            || seen.shown.doing.is_some()
            || seen.shown.role == surus_pure::postgres::state::Role::Demoted;
        seen.server.died_at = (!expected).then(tokio::time::Instant::now);
        expected
    };
    // The guard's report names the cause of its own stop.
    let is_fenced = context.guarding.process.borrow().iter().any(|it| it.is_stopping_server());
    if !expected && !is_fenced {
        super::crash::report_exit(context);
    }
    node.do_send(PostgresDied);
    context.wake.cycle.notify_one();
    context.wake.poll.notify_one();
}

/// Checks that the running server's data directory is still in place. A server keeps running for a
/// while after its directory is removed or replaced, and commits that it acknowledges in that time
/// are lost. A disk that does not respond in time is inconclusive.
pub async fn watch_data(context: &Rc<NodeContext>) {
    check_data_dir(context, DATA_POLL_MAX).await;
}

async fn check_data_dir(context: &Rc<NodeContext>, at_most: Duration) {
    let Ok(server) = context.server() else { return };
    let dir = server.data_dir.clone();
    let found = blocking_serialized(&DATA_POLL, move || server.data_is_in_place());
    let found = tokio::time::timeout(at_most, found).await;
    let gone = match found.map(|result| result.and_then(|result| result)) {
        Err(_) => return,
        Ok(Ok(in_place)) => !in_place && context.seen.borrow().server.postmaster_alive,
        Ok(Err(problem)) => {
            tracing::warn!(%problem, "could not check the data directory; taking no action");
            return;
        }
    };
    if gone && !context.seen.borrow().server.data_is_gone {
        tracing::error!(dir = %dir.display(), "the data directory has been removed or replaced");
        context.wake.cycle.notify_one();
    }
    context.seen.borrow_mut().server.data_is_gone = gone;
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use actix::{Actor, Context, Handler};

    use super::*;
    use crate::guard::Guard;
    use crate::node::testing::FakeNode;
    use crate::os::clock;
    use crate::postgres::testing::Process;
    use surus_pure::cluster::facts::sql::{SqlFacts, SqlFailure};
    use surus_pure::postgres::state::PgState;

    /// Records whether the flow has been notified.
    #[derive(Default)]
    struct Flow(Rc<Cell<bool>>);

    impl Actor for Flow {
        type Context = Context<Flow>;
    }

    impl Handler<PostgresDied> for Flow {
        type Result = ();
        fn handle(&mut self, _: PostgresDied, _: &mut Context<Flow>) {
            self.0.set(true);
        }
    }

    /// Otherwise a dead standby would be shown as following until some other event occurs.
    #[actix::test]
    async fn node_flow_is_notified_of_postmaster_exit() {
        let node = FakeNode::new("");
        let result = Rc::<Cell<bool>>::default();
        died(&node.context, &Flow(result.clone()).start().recipient());
        let is_notified = async {
            while !result.get() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), is_notified)
            .await
            .expect("the flow is notified");
        let others = tokio::time::timeout(Duration::ZERO, node.context.wake.poll.notified());
        assert!(others.await.is_ok(), "the other members are notified too");
    }

    /// An operator may start the server during a pause. It must not be shown as stopped, and the
    /// guard must learn its PID.
    #[actix::test]
    async fn discovered_server_is_marked_running() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        let running = Process::start(&server, "postgres", "");
        let guard = Rc::new(Guard::without_process(3, clock::now() + 60_000));
        *node.context.guarding.process.borrow_mut() = Some(guard.clone());
        let watching = watch_postmaster(node.context.clone(), Flow::default().start().recipient());
        let is_seen = async {
            while !node.context.seen.borrow().server.postmaster_alive || guard.watched_pid() == 0 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let is_seen = tokio::time::timeout(Duration::from_secs(30), is_seen);
        tokio::select! {
            () = watching => panic!("the watcher must not return"),
            seen = is_seen => seen.expect("the server is detected and its PID is passed to the guard"),
        }
        assert_eq!(guard.watched_pid(), running.pid().unsigned_abs());
    }

    /// The tracked process may have been a child that exited together with its postmaster.
    #[actix::test]
    async fn vanished_server_is_treated_as_dead() {
        let node = FakeNode::new("");
        node.context.seen.borrow_mut().server.postmaster_alive = true;
        let watching = watch_postmaster(node.context.clone(), Flow::default().start().recipient());
        let woken = node.context.wake.cycle.notified();
        let noticed = tokio::time::timeout(Duration::from_secs(30), woken);
        tokio::select! { () = watching => {}, _ = noticed => {} }
        let seen = node.context.seen.borrow();
        assert!(!seen.server.postmaster_alive && seen.server.died_at.is_some());
        assert!(seen.server.failures.crash.is_some());
    }

    /// An operation that stops the server handles its exit.
    #[actix::test]
    async fn exit_during_operation_is_expected() {
        let node = FakeNode::new("");
        let _doing = node.context.override_state(PgState::Stopping);
        node.set_sql_facts(SqlFacts::default());
        died(&node.context, &Flow::default().start().recipient());
        let seen = node.context.seen.borrow();
        assert!(seen.server.died_at.is_none() && seen.server.sql.is_none());
    }

    #[actix::test]
    async fn exit_that_is_noticed_after_stop_is_expected() {
        let node = FakeNode::new("");
        node.context.seen.borrow_mut().shown.rest = PgState::Stopped;
        died(&node.context, &Flow::default().start().recipient());
        assert_eq!(node.context.seen.borrow().server.failures.crash, None);
    }

    /// Otherwise the next server would be shown as running while it is still starting.
    #[actix::test]
    async fn login_failure_is_cleared_when_server_exits() {
        let node = FakeNode::new("");
        node.context.seen.borrow_mut().server.sql_failure = Some(SqlFailure::default());
        died(&node.context, &Flow::default().start().recipient());
        node.context.seen.borrow_mut().server.postmaster_alive = true;
        assert_eq!(node.context.pg_state(), PgState::Starting);
    }

    /// Commits acknowledged after the files are gone are lost. A failed check is inconclusive.
    #[actix::test]
    async fn data_loss_under_running_server_is_detected() {
        let node = FakeNode::new("");
        let control = node.dir.path().join("data/global/pg_control");
        let gone = async |runs: bool| {
            node.context.seen.borrow_mut().server.postmaster_alive = runs;
            watch_data(&node.context).await;
            node.context.seen.borrow().server.data_is_gone
        };
        assert!(gone(true).await && node.is_woken().await);
        assert!(!gone(false).await, "no server is running");
        std::fs::create_dir(node.dir.path().join("data/global")).expect("mkdir");
        std::os::unix::fs::symlink(&control, &control).expect("a symlink loop");
        assert!(!gone(true).await, "the check is inconclusive");
        std::fs::remove_file(&control).and_then(|()| std::fs::write(&control, "")).expect("there");
        assert!(!gone(true).await && !node.is_woken().await);
    }

    /// Otherwise, on a hanging disk, each check would occupy a thread until none is left.
    #[actix::test]
    async fn data_check_waits_for_previous_check() {
        let node = FakeNode::new("");
        node.context.seen.borrow_mut().server.postmaster_alive = true;
        let hangs = DATA_POLL.lock().await;
        check_data_dir(&node.context, Duration::from_millis(50)).await;
        assert!(!node.context.seen.borrow().server.data_is_gone, "a timeout is inconclusive");
        drop(hangs);
        watch_data(&node.context).await;
        assert!(node.context.seen.borrow().server.data_is_gone);
    }

    /// Otherwise the next server would be confused with the previous one.
    #[actix::test]
    async fn poll_result_of_dead_server_is_discarded() {
        let node = FakeNode::new("");
        let poll_number = node.context.seen.borrow_mut().server.looks.begin();
        died(&node.context, &Flow::default().start().recipient());
        assert!(!node.context.seen.borrow_mut().server.looks.is_newest(poll_number));
    }
}
