//! Terminates standby sessions that block WAL replay.
//!
//! Replay waits for such sessions for up to `max_standby_streaming_delay` (30 s), or indefinitely
//! if that is -1. A promotion waits for replay, and no client can write in the meantime. A
//! standby also waits for replay before it connects to a primary.
use std::convert::Infallible;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::postgres::Server;
use surus_pure::node::held_replay::Sessions;
use surus_pure::problem::Problem;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Number of consecutive polls that must find replay waiting before sessions are terminated.
const WAITING_POLLS_MAX: u32 = 5;

/// Query that checks whether replay is waiting for a client's snapshot, lock or buffer pin.
const REPLAY_WAIT_QUERY: &str = "SELECT wait_event, wait_event_type, pid \
    FROM pg_catalog.pg_stat_activity WHERE backend_type = 'startup' AND wait_event IS NOT NULL \
    AND (wait_event LIKE 'RecoveryConflict%' OR wait_event_type IN ('Lock', 'BufferPin', 'Buffer'))";

/// Returns the query that terminates all clients whose transaction is at least `seconds` old. For
/// snapshot conflicts, PostgreSQL does not show which client blocks replay.
fn terminate_query(seconds: u32) -> String {
    format!(
        "SELECT count(pg_catalog.pg_terminate_backend(pid)) FROM pg_catalog.pg_stat_activity \
         WHERE backend_type = 'client backend' \
         AND xact_start <= pg_catalog.clock_timestamp() - interval '{seconds} s' \
         AND application_name NOT LIKE 'Surus %' AND pid <> pg_catalog.pg_backend_pid()"
    )
}

/// Returns the query that terminates `sessions`, provided that replay is waiting for a client.
fn terminate_blockers_query(sessions: Sessions) -> String {
    let condition = match sessions {
        Sessions::Blocking => {
            "CASE WHEN replay.wait_event_type = 'Lock' \
             THEN client.pid = ANY (pg_catalog.pg_blocking_pids(replay.pid)) \
             WHEN replay.wait_event = 'RecoveryConflictSnapshot' \
             THEN snapshot_age = (SELECT max(snapshot_age) FROM client) \
             ELSE xact_start = (SELECT min(xact_start) FROM client) END"
        }
        Sessions::All => "xact_start IS NOT NULL",
    };
    format!(
        "WITH replay AS ({REPLAY_WAIT_QUERY}), client AS (\
         SELECT pid, xact_start, pg_catalog.age(backend_xmin) AS snapshot_age \
         FROM pg_catalog.pg_stat_activity WHERE backend_type = 'client backend' \
         AND application_name NOT LIKE 'Surus %' \
         AND (backend_xmin IS NOT NULL OR xact_start IS NOT NULL)) \
         SELECT pg_catalog.pg_terminate_backend(client.pid) FROM client, replay WHERE {condition}"
    )
}

/// Terminates `sessions` once, if replay is waiting for a client.
///
/// # Errors
/// Returns an error if the server cannot be queried.
pub async fn terminate_blockers(server: &Server, sessions: Sessions) -> Result<(), Problem> {
    server.session("Surus replay").await?.run(&terminate_blockers_query(sessions)).await
}

impl Server {
    /// Terminates sessions that block replay for over a few seconds, until the future is dropped.
    pub async fn terminate_conflicting_sessions(&self) -> Infallible {
        let mut polls = 0;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let Ok(session) = self.session("Surus promote").await else { continue };
            let Ok(Some(event)) = session.value(REPLAY_WAIT_QUERY).await else {
                polls = 0;
                continue;
            };
            polls += 1;
            if polls < WAITING_POLLS_MAX {
                continue;
            }
            // Transactions that started after the wait began do not block it. The exception is a
            // buffer pin, which new readers can keep taking.
            let seconds = if polls < 2 * WAITING_POLLS_MAX { WAITING_POLLS_MAX - 1 } else { 0 };
            let terminated = session.value(&terminate_query(seconds)).await;
            let terminated = terminated.or_unknown("end the sessions that block replay").flatten();
            if let Some(terminated) = terminated.filter(|terminated| terminated != "0") {
                tracing::warn!(
                    event,
                    "terminated {terminated} sessions on this standby that blocked WAL replay and \
                     delayed the promotion"
                );
            }
        }
    }
}
