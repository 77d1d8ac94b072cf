//! Finds out whether a setting lets a primary's commits skip the synchronous standbys.
use std::time::{Duration, Instant};

use crate::postgres::client::session::Session;
use crate::postgres::client::urgent::WITHOUT_WAITING;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::sync::local_commits::skips_standbys;

const INTERVAL: Duration = Duration::from_secs(1);
/// How long a result remains in use while the query fails, as it does on a locked catalog. Each
/// change of the reported fact writes a Raft entry.
const VALIDITY: Duration = Duration::from_secs(10);

/// Lists the values of databases and roles. Such a value can hide the server's value from this
/// session, so the configuration files are then read too.
const QUERY: &str = "WITH specific AS (
    SELECT split_part(entry, '=', 2) FROM pg_db_role_setting, unnest(setconfig) entry
    WHERE starts_with(entry, 'synchronous_commit='))
SELECT * FROM specific UNION ALL
SELECT setting FROM pg_show_all_file_settings()
WHERE EXISTS (SELECT FROM specific) AND applied AND lower(name) = 'synchronous_commit'";

/// The state of the periodic query.
#[derive(Clone, Copy, Default)]
pub(super) struct LocalCommits {
    queried_at: Option<Instant>,
    /// The time of the last query, if it found no such value. A failed query leaves it unchanged.
    absent_at: Option<Instant>,
}

impl LocalCommits {
    /// Sets [`SqlFacts::has_local_commits`].
    pub(super) async fn add_to(&mut self, facts: &mut SqlFacts, session: &Session) {
        // A standby has the setting directly before its promotion, whose first set needs the result.
        if facts.synchronous_standby_names.is_empty() {
            return;
        }
        if self.queried_at.is_none_or(|at| at.elapsed() >= INTERVAL) {
            let rows = session.rows(&format!("{WITHOUT_WAITING}; {QUERY}")).await;
            let found = rows
                .inspect_err(
                    |problem| tracing::debug!(%problem, "could not read pg_db_role_setting"),
                )
                .map(|rows| rows.iter().filter_map(|row| row.get(0)).any(skips_standbys));
            self.record(Instant::now(), found.ok());
        }
        facts.has_local_commits = self.may_exist() || skips_standbys(&facts.synchronous_commit);
    }

    /// Records the result of a query, which is `None` after a failure.
    fn record(&mut self, now: Instant, found: Option<bool>) {
        self.queried_at = Some(now);
        self.absent_at = match found {
            Some(found) => (!found).then_some(now),
            None => self.absent_at.filter(|at| now - *at < VALIDITY),
        };
    }

    /// Returns true unless a recent query has shown that no database or role has such a value.
    fn may_exist(&self) -> bool {
        self.absent_at.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Promise P2.
    #[test]
    fn failed_query_relies_only_on_a_recent_result() {
        let (start, mut state) = (Instant::now(), LocalCommits::default());
        let mut after = |seconds, found| {
            state.record(start + Duration::from_secs(seconds), found);
            state.may_exist()
        };
        assert!(after(0, None), "nothing is known after a start of the daemon");
        assert!(!after(1, Some(false)) && !after(2, None) && !after(10, None));
        assert!(after(11, None) && !after(12, Some(false)));
        assert!(after(13, Some(true)) && after(14, None));
    }
}
