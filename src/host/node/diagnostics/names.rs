//! Queries text with names from the shared catalogs, which can have any encoding.
use crate::postgres::client::bytes;
use crate::postgres::client::session::Session;
use surus_pure::problem::Problem;

/// Returns the single value of `query`. Bytes that are not UTF-8 are replaced.
pub(super) async fn value(session: &Session, query: &str) -> Result<Option<String>, Problem> {
    let query = format!("SELECT {}", bytes::of(&format!("({query})::text")));
    Ok(session.value(&query).await?.as_deref().map(bytes::text))
}
