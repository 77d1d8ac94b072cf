//! Manages physical replication slots: creates them before a member needs them, advances them with
//! the leader's slots, and drops them when they are no longer needed.
use std::time::Duration;

use crate::postgres::Server;
use crate::postgres::client::session::{Session, literal};
use crate::postgres::client::urgent;
use surus_pure::cluster::slots::Step;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};

/// The temporary slot that retains the WAL of a slot while that slot is replaced.
const STAND_IN: &str = "'surus_stand_in_' || pg_catalog.pg_backend_pid()";
/// A terminated WAL sender releases its slot within milliseconds, but its client may reconnect.
const DROP_ATTEMPTS: u32 = 40;
const DROP_INTERVAL: Duration = Duration::from_millis(25);

/// The SQLSTATE of the error that `max_replication_slots` has been reached.
pub(crate) const NO_FREE_SLOT: &str = "53400";
/// The number of such failures after which a round creates no further slots. The configuration may
/// list thousands.
pub(crate) const REFUSALS_MAX: usize = 10;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotChanges {
    /// Names of slots that were created or recreated.
    pub created: Vec<String>,
    /// Names of slots that were dropped.
    pub dropped: Vec<String>,
    /// One message for each failed change. These changes are retried with the next request.
    pub problems: Vec<String>,
}

impl Server {
    /// Applies `steps` to physical slots and drops the slots in `drop`. An active slot is left
    /// unchanged. A failure for one slot does not affect the other slots.
    ///
    /// # Errors
    /// Returns an error if PostgreSQL does not respond, in which case nothing was changed.
    pub async fn change_slots(
        &self,
        steps: &[(String, Step)],
        drop: &[String],
    ) -> Result<SlotChanges, Problem> {
        let mut changes = SlotChanges::default();
        if steps.is_empty() && drop.is_empty() {
            return Ok(changes);
        }
        let session = self.session("Surus slots").await?;
        for name in drop {
            let outcome = change(&session, &urgent::drop_slot(name)).await;
            record(name, outcome, &mut changes.dropped, &mut changes.problems);
        }
        let (mut refusals, mut skipped) = (0, 0);
        for (name, step) in steps {
            if *step == Step::Make && refusals >= REFUSALS_MAX {
                skipped += 1;
                continue;
            }
            let outcome = apply_step(&session, name, *step).await;
            refusals +=
                usize::from(outcome.as_ref().is_err_and(|it| it.sqlstate() == Some(NO_FREE_SLOT)));
            let mut advanced = Vec::new();
            let is_creation = !matches!(step, Step::Advance(_));
            let done = if is_creation { &mut changes.created } else { &mut advanced };
            record(name, outcome, done, &mut changes.problems);
        }
        changes.problems.extend((skipped > 0).then(|| format!("{skipped} more slots do not fit")));
        Ok(changes)
    }

    /// Drops the slots, even if they are in use, and removes their WAL with a checkpoint.
    pub(crate) async fn release_wal(&self, names: &[String]) -> Result<(), Problem> {
        let session = self.session("Surus slots").await?;
        let mut outcome = Ok(());
        for name in names {
            outcome = outcome.and(disconnect_and_drop(&session, name).await);
        }
        self.checkpoint().await.and(outcome)
    }

    /// Replaces an inactive slot by one without `xmin` and `catalog_xmin`, which SQL cannot reset.
    /// A new slot starts at the latest checkpoint, so nothing is done while the slot retains
    /// earlier WAL.
    pub(crate) async fn clear_xmin(&self, name: &str) -> Result<(), Problem> {
        let (session, slot) = (self.session("Surus slots").await?, literal(name));
        // One request, so that the server completes it even if the daemon dies.
        let statements = format!(
            "SELECT pg_catalog.pg_create_physical_replication_slot({STAND_IN}, true, true); \
             {} AND restart_lsn >= (SELECT restart_lsn FROM pg_get_replication_slots() \
               WHERE slot_name = {STAND_IN}); \
             SELECT pg_catalog.pg_copy_physical_replication_slot({STAND_IN}, {slot}, false) \
               WHERE NOT EXISTS \
               (SELECT 1 FROM pg_get_replication_slots() WHERE slot_name = {slot}); \
             SELECT pg_catalog.pg_drop_replication_slot({STAND_IN})",
            urgent::drop_slot(name)
        );
        session.run(&statements).await
    }
}

async fn disconnect_and_drop(session: &Session, name: &str) -> Result<(), Problem> {
    let terminate = format!(
        "SELECT pg_catalog.pg_terminate_backend(active_pid) \
         FROM pg_get_replication_slots() WHERE slot_name = {}",
        literal(name)
    );
    for _ in 0..DROP_ATTEMPTS {
        // A temporary slot disappears with its session.
        if change(session, &urgent::drop_slot(name)).await? || !change(session, &terminate).await? {
            return Ok(());
        }
        tokio::time::sleep(DROP_INTERVAL).await;
    }
    Err(problem!("slot `{name}` is still in use"))
}

async fn apply_step(session: &Session, name: &str, step: Step) -> Result<bool, Problem> {
    match step {
        Step::Make => change(session, &create_statement(name)).await,
        Step::Remake => {
            change(session, &urgent::drop_slot(name)).await?;
            change(session, &create_statement(name)).await
        }
        Step::Advance(to) => change(session, &advance_statement(name, to)).await,
    }
}

/// Runs the statement and returns true if it changed something.
async fn change(session: &Session, statement: &str) -> Result<bool, Problem> {
    Ok(!session.rows(statement).await?.is_empty())
}

fn record(
    name: &str,
    outcome: Result<bool, Problem>,
    done: &mut Vec<String>,
    problems: &mut Vec<String>,
) {
    match outcome {
        Ok(true) => done.push(name.to_owned()),
        Ok(false) => {}
        Err(error) => problems.push(format!("slot `{name}`: {error}")),
    }
}

fn create_statement(name: &str) -> String {
    let name = literal(name);
    format!(
        "SELECT pg_catalog.pg_create_physical_replication_slot({name}, true) WHERE NOT EXISTS \
         (SELECT 1 FROM pg_get_replication_slots() WHERE slot_name = {name})"
    )
}

/// Returns the statement that advances a slot, unless it is active or already further ahead.
fn advance_statement(name: &str, to: Lsn) -> String {
    format!(
        "SELECT pg_catalog.pg_replication_slot_advance(slot_name, '{to}') \
         FROM pg_get_replication_slots() \
         WHERE slot_name = {} AND slot_type = 'physical' AND NOT active AND restart_lsn < '{to}'",
        literal(name)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_changes_and_failures_are_recorded() {
        let (mut done, mut problems) = (Vec::new(), Vec::new());
        for (name, outcome) in [("a", Ok(true)), ("b", Ok(false)), ("c", Err("in use".into()))] {
            record(name, outcome, &mut done, &mut problems);
        }
        assert_eq!((done, problems), (vec!["a".into()], vec!["slot `c`: in use".into()]));
    }

    #[tokio::test]
    async fn empty_request_does_not_connect() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        assert_eq!(server.change_slots(&[], &[]).await, Ok(SlotChanges::default()));
        assert!(server.change_slots(&[("a".into(), Step::Make)], &[]).await.is_err());
        assert!(server.change_slots(&[], &["a".into()]).await.is_err());
    }
}
