//! Reads text that need not be UTF-8. A name in a shared catalog is in the encoding of the session
//! that created it, and a setting is in the encoding of its file.
use super::session::Session;
use surus_pure::problem::Problem;

/// Returns the SQL expression for the unconverted bytes of the text `expression`.
pub(crate) fn of(expression: &str) -> String {
    format!(r"pg_catalog.decode(pg_catalog.replace({expression}, '\', '\\'), 'escape')")
}

/// Returns the bytes of a column, which are in hexadecimal notation if its type is `bytea`.
pub(crate) fn decode(column: &str) -> Vec<u8> {
    let Some(hex) = column.strip_prefix(r"\x") else { return column.into() };
    let byte = |at: usize| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
    (0..hex.len()).step_by(2).filter_map(byte).collect()
}

/// Returns the text of such a column, with U+FFFD for each invalid sequence.
pub(crate) fn text(column: &str) -> String {
    String::from_utf8_lossy(&decode(column)).into_owned()
}

/// Returns the single value of `query` as [`text`].
pub(crate) async fn value(session: &Session, query: &str) -> Result<Option<String>, Problem> {
    let query = format!("SELECT {}", of(&format!("({query})::text")));
    Ok(session.value(&query).await?.as_deref().map(text))
}
