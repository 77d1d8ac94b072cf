//! Queries text with names from the shared catalogs, which can have any encoding.
use crate::postgres::client::session::Session;
use surus_pure::problem::Problem;

/// Returns the single value of `query`. Bytes that are not UTF-8 are replaced.
pub(super) async fn value(session: &Session, query: &str) -> Result<Option<String>, Problem> {
    let query = format!(r"SELECT encode(replace(({query})::text, '\', '\\')::bytea, 'hex')");
    Ok(session.value(&query).await?.map(|hex| {
        let byte = |at: usize| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
        let bytes: Vec<u8> = (0..hex.len()).step_by(2).filter_map(byte).collect();
        String::from_utf8_lossy(&bytes).into_owned()
    }))
}
