//! Finds out whether a setting lets a primary's commits skip the synchronous standbys.
use std::time::{Duration, Instant};

use crate::postgres::client::session::Session;
use crate::postgres::client::urgent::WITHOUT_WAITING;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::sync::local_commits::skips_standbys;

const INTERVAL: Duration = Duration::from_secs(1);

/// Lists the values of databases and roles. Such a value can hide the server's value from this
/// session, so the configuration files are then read too.
const QUERY: &str = "WITH specific AS (
    SELECT split_part(entry, '=', 2) FROM pg_db_role_setting, unnest(setconfig) entry
    WHERE starts_with(entry, 'synchronous_commit='))
SELECT * FROM specific UNION ALL
SELECT setting FROM pg_show_all_file_settings()
WHERE EXISTS (SELECT FROM specific) AND applied AND lower(name) = 'synchronous_commit'";

/// The result that was last read. It remains in use while the catalog is locked.
#[derive(Clone, Copy, Default)]
pub(super) struct LocalCommits {
    read_at: Option<Instant>,
    is_in_catalog: bool,
}

impl LocalCommits {
    /// Sets [`SqlFacts::has_local_commits`].
    pub(super) async fn add_to(&mut self, facts: &mut SqlFacts, session: &Session) {
        if facts.in_recovery || facts.synchronous_standby_names.is_empty() {
            return;
        }
        if self.read_at.is_none_or(|at| at.elapsed() >= INTERVAL) {
            self.read_at = Some(Instant::now());
            match session.rows(&format!("{WITHOUT_WAITING}; {QUERY}")).await {
                Ok(rows) => {
                    self.is_in_catalog =
                        rows.iter().filter_map(|row| row.get(0)).any(skips_standbys);
                }
                Err(problem) => tracing::debug!(%problem, "could not read pg_db_role_setting"),
            }
        }
        facts.has_local_commits = self.is_in_catalog || skips_standbys(&facts.synchronous_commit);
    }
}
