//! Detects a standby that is connected but confirms no WAL. PostgreSQL lists it as `streaming`
//! until `wal_sender_timeout`, and commits wait for it meanwhile.
use std::collections::BTreeMap;

use crate::cluster::Millis;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::state::ClusterState;
use crate::config::POLL_MS_MAX;
use crate::postgres::wal::lsn::Lsn;

/// The state that replaces `streaming` in the row of such a standby.
pub const STALLED: &str = "stalled";

/// The position of each member that is behind another, and the time since which it has been there.
#[derive(Debug, Default)]
pub struct Confirmations(BTreeMap<String, (Lsn, Millis)>);

impl Confirmations {
    /// Records a poll of the primary, and marks the members in `sql` that have confirmed nothing
    /// for `ttl_ms` although another member has confirmed more. They then leave the synchronous set.
    pub fn mark(
        &mut self,
        now: Millis,
        ttl_ms: Millis,
        cluster: &ClusterState,
        sql: &mut SqlFacts,
    ) {
        let counts = |row: &Walsender| {
            row.state == "streaming" && cluster.member_named(&row.application_name).is_some()
        };
        let confirmed = |row: &Walsender| match ["sync", "quorum"].contains(&&*row.sync_state) {
            true => row.acknowledged_lsn(&sql.synchronous_commit),
            false => row.flush_lsn,
        };
        let rows = sql.replication.iter().filter(|row| counts(row) && cluster.sync.is_some());
        let best = rows.map(|row| row.acknowledged_lsn(&sql.synchronous_commit)).max();
        let before = std::mem::take(&mut self.0);
        // The first poll that shows the standby behind can be one interval late.
        let limit_ms = ttl_ms.saturating_sub(POLL_MS_MAX).max(2 * POLL_MS_MAX);
        for row in sql.replication.iter_mut().filter(|row| counts(row)) {
            let position = confirmed(row);
            if best.is_some_and(|best| position < best) {
                let known = before.get(&row.application_name).filter(|(at, _)| *at == position);
                let since = known.map_or(now, |(_, since)| *since);
                self.0.insert(row.application_name.clone(), (position, since));
                if now >= since + limit_ms {
                    row.state = STALLED.into();
                }
            }
        }
    }
}
