//! Clients of a standby for which replay waits: up to `max_standby_streaming_delay` (30 s), and at -1 for as long as
//! they take. A promotion waits with it, and no client can write meanwhile.
use std::convert::Infallible;
use std::time::Duration;

use crate::postgres::Server;

/// Pause between two looks.
const STEP: Duration = Duration::from_secs(1);
/// Number of looks in a row that find replay waiting, before it is helped on.
const LOOKS_MAX: u32 = 5;

/// Replay waits for the snapshots of clients, for their locks, or for a page that they read.
const WAITS: &str = "SELECT wait_event FROM pg_catalog.pg_stat_activity \
    WHERE backend_type = 'startup' AND wait_event IS NOT NULL \
    AND (wait_event LIKE 'RecoveryConflict%' OR wait_event_type IN ('Lock', 'BufferPin', 'Buffer'))";

/// Which of them it waits for is not shown for snapshots: all clients go whose transaction is this many seconds old.
fn end(seconds: u32) -> String {
    format!(
        "SELECT count(pg_catalog.pg_terminate_backend(pid)) FROM pg_catalog.pg_stat_activity \
         WHERE backend_type = 'client backend' \
         AND xact_start <= pg_catalog.clock_timestamp() - interval '{seconds} s' \
         AND application_name NOT LIKE 'Surus %' AND pid <> pg_catalog.pg_backend_pid()"
    )
}

impl Server {
    /// Ends the sessions that hold up replay for more than a few seconds, until it is dropped.
    pub async fn end_conflicts(&self) -> Infallible {
        let mut looks = 0;
        loop {
            tokio::time::sleep(STEP).await;
            let Ok(session) = self.session("Surus promote").await else { continue };
            let Ok(Some(event)) = session.value(WAITS).await else {
                looks = 0;
                continue;
            };
            looks += 1;
            if looks < LOOKS_MAX {
                continue;
            }
            // What began after the wait is not in its way; but a page is read by ever new ones.
            let seconds = if looks < 2 * LOOKS_MAX { LOOKS_MAX - 1 } else { 0 };
            let ended = session.value(&end(seconds)).await.ok().flatten();
            if let Some(ended) = ended.filter(|ended| ended != "0") {
                tracing::warn!(
                    event,
                    "replay waits for clients of this standby, and the promotion for replay: {ended} \
                     sessions are ended"
                );
            }
        }
    }
}
