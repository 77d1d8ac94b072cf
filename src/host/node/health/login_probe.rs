//! Opens a new session regularly. The monitoring session can outlive the server's ability to start
//! one.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::health::detector::{Detector, REPEAT, with_conditions};
use crate::node::task::{Schedule, Scope, Task};
use crate::postgres::client::error::Refusal;
use crate::postgres::client::session::Session;
use surus_pure::cluster::failover::health::Symptom;
use surus_pure::cluster::failover::health::errors::LoginError;
use surus_pure::postgres::state::PgState;
use surus_pure::problem::Problem;

/// The interval between logins that succeed, in rounds. A login adds three lines to PostgreSQL's log
/// if `log_connections` is on.
const LONG_INTERVAL: u32 = 15;
/// The interval while a disk is full or the leader is looking for a successor, in rounds.
const SHORT_INTERVAL: u32 = 3;
/// The timeout is long because the backend of an abandoned login keeps waiting for its lock, and
/// occupies a connection slot.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Tests logins while PostgreSQL is running.
#[derive(Default)]
pub(crate) struct LoginProbe {
    detector: Detector,
    /// The number of rounds since the last login.
    waited: u32,
}

impl Task for LoginProbe {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(REPEAT)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        if !is_running(context) {
            self.detector.clear(context);
            return Ok(());
        }
        let is_full = context.seen.borrow().remarks.full_disk.is_some();
        let is_urgent = is_full || with_conditions(context, |it| it.leader_has_outage());
        self.waited += 1;
        let interval = if is_urgent { SHORT_INTERVAL } else { LONG_INTERVAL };
        if !self.detector.has_symptom() && self.waited < interval {
            return Ok(());
        }
        self.waited = 0;
        let to = context.server()?.connection;
        let login = async {
            tokio::select! {
                opened = Session::open_patiently(&to, "Surus login check", LOGIN_TIMEOUT) => {
                    opened.err()
                }
                // A connection attempt in a full listen queue can outlast its server.
                () = until_stopped(context) => None,
            }
        };
        let refusal = self.detector.wait(context, (Symptom::LoginHangs, || true), login).await;
        match refusal.and_then(|it| Some((login_error(&it).symptom(is_full)?, Problem::from(it)))) {
            Some((symptom, error)) => self.detector.record(context, symptom, &error.to_string()),
            None => self.detector.clear(context),
        }
        Ok(())
    }
}

fn is_running(context: &NodeContext) -> bool {
    context.pg_state() == PgState::Running && !context.is_bootstrapping()
}

async fn until_stopped(context: &NodeContext) {
    while is_running(context) {
        tokio::time::sleep(REPEAT).await;
    }
}

fn login_error(refusal: &Refusal) -> LoginError<'_> {
    match refusal {
        Refusal::Denied(problem) => LoginError::Refused(problem.sqlstate()),
        Refusal::Failed(problem) if problem.sqlstate().is_some() => {
            LoginError::Refused(problem.sqlstate())
        }
        Refusal::Failed(_) | Refusal::NotThere(_) => LoginError::NoResponse,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_and_absent_server_are_no_response() {
        let error = |code| Problem::new("no").with_sqlstate(code);
        for (refusal, expected) in [
            (Refusal::Denied(error("28P01")), LoginError::Refused(Some("28P01"))),
            (Refusal::Denied(error("")), LoginError::Refused(None)),
            (Refusal::Failed(error("53200")), LoginError::Refused(Some("53200"))),
            (Refusal::Failed(error("")), LoginError::NoResponse),
            (Refusal::NotThere(error("57P03")), LoginError::NoResponse),
        ] {
            assert_eq!(login_error(&refusal), expected);
        }
    }
}
