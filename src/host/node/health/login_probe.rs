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
        match refusal.and_then(|it| Some((symptom_of(&it, is_full)?, Problem::from(it)))) {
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

/// Returns `None` if the server has responded with an error that a failover would not remove, such
/// as a wrong password or the connection limit.
fn symptom_of(refusal: &Refusal, is_disk_full: bool) -> Option<Symptom> {
    let problem = Problem::from(refusal.clone());
    match refusal {
        // PostgreSQL reports some failed writes as internal errors.
        _ if refusal.is_fault_of_host() && (is_disk_full || problem.is_of_class(&["531"])) => {
            Some(Symptom::LoginLacksSpace)
        }
        _ if refusal.is_fault_of_host() => Some(Symptom::LoginFails),
        Refusal::Denied(_) => None,
        Refusal::Failed(_) if problem.sqlstate().is_some() => None,
        Refusal::Failed(_) | Refusal::NotThere(_) => Some(Symptom::LoginHangs),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fault_of_the_host_or_a_missing_response_is_a_symptom() {
        let error = |code| Problem::new("no").with_sqlstate(code);
        for (refusal, is_disk_full, symptom) in [
            (Refusal::Denied(error("28P01")), true, None),
            (Refusal::Denied(error("53300")), false, None),
            (Refusal::Failed(error("0A000")), false, None),
            (Refusal::Denied(error("53100")), false, Some(Symptom::LoginLacksSpace)),
            (Refusal::Denied(error("XX000")), true, Some(Symptom::LoginLacksSpace)),
            (Refusal::Denied(error("XX000")), false, Some(Symptom::LoginFails)),
            (Refusal::Failed(error("53200")), false, Some(Symptom::LoginFails)),
            (Refusal::Failed(error("")), true, Some(Symptom::LoginHangs)),
        ] {
            assert_eq!(symptom_of(&refusal, is_disk_full), symptom, "{refusal:?}");
        }
    }
}
