//! Terminates standby sessions that block WAL replay.
//!
//! Replay waits for such sessions for up to `max_standby_streaming_delay` (30 s), or indefinitely
//! if that is -1. A promotion waits for replay, and no client can write in the meantime. A
//! standby also waits for replay before it connects to a primary.
use std::convert::Infallible;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::postgres::Server;
use crate::postgres::client::urgent;
use surus_pure::node::standby::held_replay::Sessions;
use surus_pure::problem::Problem;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Number of consecutive polls that must find replay waiting before sessions are terminated.
const WAITING_POLLS_MAX: u32 = 5;

/// Terminates `sessions` once, if replay is waiting for a client.
///
/// # Errors
/// Returns an error if the server cannot be queried.
pub async fn terminate_blockers(server: &Server, sessions: Sessions) -> Result<(), Problem> {
    server.urgent_session().await?.run(&urgent::terminate_blockers(sessions)).await
}

impl Server {
    /// Terminates sessions that block replay for over a few seconds, until the future is dropped.
    pub async fn terminate_conflicting_sessions(&self) -> Infallible {
        let mut polls = 0;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let Ok(session) = self.urgent_session().await else { continue };
            let Ok(Some(event)) = session.value(urgent::REPLAY_WAIT).await else {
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
            let terminated = session.value(&urgent::terminate_transactions(seconds)).await;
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
