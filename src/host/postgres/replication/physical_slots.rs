//! Replication slots: created before a member needs them, moved with the leader's, dropped when
//! nobody needs them.
use crate::postgres::Server;
use crate::postgres::client::session::{Session, literal};
use surus_pure::cluster::slots::Step;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::Problem;

/// Outcome of a request for slots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotChanges {
    /// Names of slots that were created, or dropped and created again.
    pub created: Vec<String>,
    /// Names of slots that were dropped.
    pub dropped: Vec<String>,
    /// Changes that failed, one sentence each; they are tried again with the next request.
    pub problems: Vec<String>,
}

impl Server {
    /// Takes these steps with physical slots, and drops those named in `drop`. A slot that is in use
    /// stays as it is. One that fails holds up no other.
    ///
    /// # Errors
    /// PostgreSQL does not answer: nothing was changed.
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
            let outcome = change(&session, &drop_statement(name)).await;
            note(name, outcome, &mut changes.dropped, &mut changes.problems);
        }
        for (name, due) in steps {
            let outcome = take_step(&session, name, *due).await;
            let mut moved = Vec::new();
            let made = !matches!(due, Step::Advance(_));
            let done = if made { &mut changes.created } else { &mut moved };
            note(name, outcome, done, &mut changes.problems);
        }
        Ok(changes)
    }
}

async fn take_step(session: &Session, name: &str, due: Step) -> Result<bool, Problem> {
    match due {
        Step::Make => change(session, &create_statement(name)).await,
        Step::Remake => {
            change(session, &drop_statement(name)).await?;
            change(session, &create_statement(name)).await
        }
        Step::Advance(to) => change(session, &advance_statement(name, to)).await,
    }
}

/// True when the statement changed something.
async fn change(session: &Session, statement: &str) -> Result<bool, Problem> {
    Ok(!session.rows(statement).await?.is_empty())
}

fn note(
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
         (SELECT 1 FROM pg_catalog.pg_replication_slots WHERE slot_name = {name})"
    )
}

/// Advances a slot, unless it is in use by now or has gone further.
fn advance_statement(name: &str, to: Lsn) -> String {
    format!(
        "SELECT pg_catalog.pg_replication_slot_advance(slot_name, '{to}') \
         FROM pg_catalog.pg_replication_slots \
         WHERE slot_name = {} AND slot_type = 'physical' AND NOT active AND restart_lsn < '{to}'",
        literal(name)
    )
}

pub(crate) fn drop_statement(name: &str) -> String {
    format!(
        "SELECT pg_catalog.pg_drop_replication_slot(slot_name) \
         FROM pg_catalog.pg_replication_slots WHERE slot_name = {} AND NOT active",
        literal(name)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_told_where_it_was_made_or_failed() {
        let (mut done, mut problems) = (Vec::new(), Vec::new());
        for (name, outcome) in [("a", Ok(true)), ("b", Ok(false)), ("c", Err("in use".into()))] {
            note(name, outcome, &mut done, &mut problems);
        }
        assert_eq!((done, problems), (vec!["a".into()], vec!["slot `c`: in use".into()]));
    }

    #[tokio::test]
    async fn without_a_step_postgresql_is_not_asked() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        assert_eq!(server.change_slots(&[], &[]).await, Ok(SlotChanges::default()));
        assert!(server.change_slots(&[("a".into(), Step::Make)], &[]).await.is_err());
        assert!(server.change_slots(&[], &["a".into()]).await.is_err());
    }
}
