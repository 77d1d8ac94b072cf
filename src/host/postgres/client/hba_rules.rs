//! Asks a running server which lines of pg_hba.conf it cannot load.
use surus_pure::config::PostgresSettings;
use surus_pure::problem::Problem;

use super::session::Session;
use crate::log::redact::redact;

/// A rule that can never match, such as `hostssl` without `ssl`, has both an error and a type.
/// PostgreSQL only warns about such a rule.
const INVALID_RULES: &str = "SELECT line_number, coalesce(error, 'it is refused') \
    FROM pg_catalog.pg_hba_file_rules WHERE type IS NULL ORDER BY line_number";

/// A line with which PostgreSQL neither reloads pg_hba.conf nor starts.
pub(crate) struct InvalidRule {
    pub(crate) line: String,
    /// PostgreSQL's message, without secrets.
    pub(crate) error: String,
}

/// Returns the invalid lines of the file as it is now.
pub(crate) async fn invalid(session: &Session) -> Result<Vec<InvalidRule>, Problem> {
    let rows = session.rows(INVALID_RULES).await?;
    let rules = rows.iter().map(|row| {
        let cell = |at: usize| row.try_get(at).ok().flatten().unwrap_or_default();
        InvalidRule { line: cell(0).to_owned(), error: redact(cell(1)).unwrap_or_default() }
    });
    Ok(rules.collect())
}

/// Like [`invalid`], but ignores a generated file, which Surus rewrites before each start.
pub(crate) async fn invalid_at_next_start(
    session: &Session,
    settings: &PostgresSettings,
) -> Result<Vec<InvalidRule>, Problem> {
    let is_generated = settings.pg_hba.is_some() && settings.parameter("hba_file").is_none();
    if is_generated { Ok(Vec::new()) } else { invalid(session).await }
}
