//! Leaves WAL positions unused at the start of a new timeline. The reason is described in
//! [`surus_pure::cluster::slots::consumer_gap`].
use std::time::Duration;

use crate::postgres::Server;
use crate::postgres::client::session::Session;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};

/// Clients can commit as soon as recovery ends, and only later commits are behind the gap.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The delay before the next login while a promotion restarts the server.
const RECONNECT_DELAY: Duration = Duration::from_millis(20);

/// Ends the current WAL segment of a primary, and returns the end of its last record.
const FIRST_SWITCH: &str =
    "SELECT CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_switch_wal() END";
/// PostgreSQL does not end an empty segment. Consumers do not receive a restore point.
const NEXT_SWITCH: &str =
    "SELECT pg_catalog.pg_create_restore_point('surus_gap'), pg_catalog.pg_switch_wal()";
const POSITION: &str = "SELECT pg_catalog.pg_current_wal_insert_lsn()";

impl Server {
    /// Opens the session for [`Server::skip_wal`].
    pub(crate) async fn gap_session(&self) -> Result<Session, Problem> {
        Ok(Session::open(&self.connection, "Surus slots").await?)
    }

    /// Waits without a timeout until recovery has ended, and then advances the WAL by at least
    /// `bytes`. `session` is used until it fails.
    pub(crate) async fn skip_wal(
        &self,
        mut session: Result<Session, Problem>,
        bytes: u64,
    ) -> Result<(), Problem> {
        let (session, start) = loop {
            let switched = match &session {
                Ok(open) => open.value(FIRST_SWITCH).await,
                Err(problem) => Err(problem.clone()),
            };
            match switched {
                Ok(None) => tokio::time::sleep(POLL_INTERVAL).await,
                Ok(start) => break (session?, position(start)?),
                Err(_) => {
                    tokio::time::sleep(RECONNECT_DELAY).await;
                    session = self.gap_session().await;
                }
            }
        };
        while position(session.value(POSITION).await?)?.since(start) < bytes {
            session.run(NEXT_SWITCH).await?;
        }
        Ok(())
    }
}

fn position(text: Option<String>) -> Result<Lsn, Problem> {
    let parsed = text.and_then(|text| text.parse().ok());
    parsed.ok_or_else(|| problem!("PostgreSQL did not report its WAL position"))
}
