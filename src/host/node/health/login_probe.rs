//! Logs in like a new client. The monitoring session can outlive the server's ability to start one.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::os::{clock, pulse};
use crate::postgres::Connection;
use crate::postgres::client::error::Refusal;
use crate::postgres::client::session::Session;
use surus_pure::cluster::facts::sql::SqlFailure;
use surus_pure::cluster::failover::service::{Login, Logins};
use surus_pure::postgres::state::PgState;
use surus_pure::problem::Problem;

/// The interval between logins while they fail or a disk is full.
const SHORT_INTERVAL: Duration = Duration::from_secs(1);
/// The interval otherwise, in short intervals. A login adds three lines to PostgreSQL's log if
/// `log_connections` is on.
const LONG_INTERVAL: u32 = 15;
/// The interval while a disk is full, in short intervals.
const FULL_DISK_INTERVAL: u32 = 3;
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Tests logins while PostgreSQL is running, and publishes a lasting failure. Runs forever.
pub(crate) async fn watch_logins(context: Rc<NodeContext>) {
    let (mut logins, mut waited) = (Logins::default(), 0);
    loop {
        pulse::wait(SHORT_INTERVAL).await;
        let is_running = context.pg_state() == PgState::Running && !context.is_bootstrapping();
        let Some(server) = context.server.borrow().clone().filter(|_| is_running) else {
            logins = Logins::default();
            publish(&context, None);
            continue;
        };
        waited += 1;
        let is_full = context.seen.borrow().remarks.full_disk.is_some();
        if !logins.are_failing()
            && waited < if is_full { FULL_DISK_INTERVAL } else { LONG_INTERVAL }
        {
            continue;
        }
        waited = 0;
        let (login, problem) = log_in(&server.connection).await;
        let is_locked_out = logins.observe(clock::now(), login, &context.dynamic());
        publish(&context, problem.filter(|_| is_locked_out));
    }
}

async fn log_in(to: &Connection) -> (Login, Option<Problem>) {
    let attempt = async {
        let session = Session::open_within(to, "Surus login check", LOGIN_TIMEOUT).await?;
        session.run("SELECT 1").await.map_err(Refusal::Failed)
    };
    match tokio::time::timeout(2 * LOGIN_TIMEOUT, attempt).await {
        Ok(Ok(())) => (Login::Answered, None),
        Ok(Err(refusal)) if refusal.is_fault_of_host() => (Login::Failed, Some(refusal.into())),
        Ok(Err(Refusal::Denied(_))) => (Login::Answered, None),
        Ok(Err(refusal)) => (Login::Unanswered, Some(refusal.into())),
        Err(_) => (Login::Unanswered, Some("the first statement timed out".into())),
    }
}

fn publish(context: &NodeContext, problem: Option<Problem>) {
    let failure = problem.map(|it| SqlFailure { text: it.into(), denied: false });
    let known = &mut context.seen.borrow_mut().server.login_failure;
    match (&*known, &failure) {
        (None, Some(new)) => tracing::error!("new clients get no session: {}", new.text),
        (Some(_), None) => tracing::info!("logins are no longer failing"),
        _ => return,
    }
    *known = failure;
    context.wake.poll.notify_one();
}
