//! Detects that the synchronous standbys have stopped confirming a primary's WAL.
//!
//! The walsender of a host that lost power remains until `wal_sender_timeout`. A missing report
//! proves nothing either, because PostgreSQL keeps streaming without its daemon.
use crate::cluster::Millis;
use crate::cluster::facts::sql::SqlFacts;
use crate::postgres::wal::lsn::Lsn;

const STANDSTILL_MS: Millis = 5_000;

#[derive(Debug, Default)]
pub struct Confirmations {
    /// The confirmed position while it is behind the primary's, and the time of its last change.
    behind: Option<(Lsn, Millis)>,
    pub have_stopped: bool,
}

impl Confirmations {
    /// Records a poll of the local server.
    pub fn observe(&mut self, sql: Option<&SqlFacts>, now: Millis) {
        let sql = sql.filter(|sql| !sql.synchronous_standby_names.is_empty());
        let confirmed = sql.and_then(|sql| {
            let rows = sql.replication.iter();
            let rows = rows.filter(|row| row.state == "streaming" && row.sync_state != "async");
            let best = rows.map(|row| row.acknowledged_lsn(&sql.synchronous_commit)).max();
            Some(best.unwrap_or_default()).filter(|best| *best < sql.flush_lsn)
        });
        self.behind = confirmed.map(|at| self.behind.filter(|it| it.0 == at).unwrap_or((at, now)));
        self.have_stopped = self.behind.is_some_and(|(_, since)| now >= since + STANDSTILL_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::Walsender;

    #[test]
    fn idle_or_slow_standby_has_not_stopped() {
        let (mut seen, mut now) = (Confirmations::default(), 0);
        let poll = |(written, confirmed)| {
            let (state, sync_state, flush_lsn) =
                ("streaming".into(), "sync".into(), Lsn(confirmed));
            let sql = SqlFacts {
                synchronous_standby_names: "b".into(),
                flush_lsn: Lsn(written),
                replication: vec![Walsender { state, sync_state, flush_lsn, ..Default::default() }],
                ..SqlFacts::default()
            };
            now += STANDSTILL_MS;
            seen.observe(Some(&sql), now);
            seen.have_stopped
        };
        let polls = [(1, 1), (1, 1), (5, 1), (9, 2), (9, 2), (9, 3)];
        assert_eq!(polls.map(poll), [false, false, false, false, true, false]);
    }
}
