//! Logs in like a new client. The monitoring session can outlive the server's ability to start one.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::task::{Schedule, Task};
use crate::os::clock;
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

/// Tests logins while PostgreSQL is running, and publishes a lasting failure.
#[derive(Default)]
pub(crate) struct LoginProbe {
    logins: Logins,
    /// The number of rounds since the last login.
    waited: u32,
}

impl Task for LoginProbe {
    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(SHORT_INTERVAL)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        if context.pg_state() != PgState::Running || context.is_bootstrapping() {
            self.logins = Logins::default();
            publish(context, None);
            return Ok(());
        }
        let is_full = context.seen.borrow().remarks.full_disk.is_some();
        let interval = if is_full { FULL_DISK_INTERVAL } else { LONG_INTERVAL };
        self.waited += 1;
        if self.logins.are_failing() || self.waited >= interval {
            self.waited = 0;
            let (login, problem) = log_in(&context.server()?.connection).await;
            let is_locked_out = self.logins.observe(clock::now(), login, &context.dynamic());
            publish(context, problem.filter(|_| is_locked_out));
        }
        Ok(())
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
