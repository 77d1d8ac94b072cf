//! Looks up relations by their OID. No query locks them, because a standby that is about to replay
//! their drop holds an exclusive lock.
use std::collections::BTreeMap;
use std::time::Duration;

use super::bytes;
use super::session::Session;
use crate::postgres::{Connection, Server};
use surus_pure::postgres::drops::relation::{Catalog, Relation};
use surus_pure::problem::Problem;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The file nodes of the relation `c`, or of its partitions.
const FILES: &str = "(WITH RECURSIVE tree (oid) AS (SELECT c.oid UNION \
    SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = tree.oid WHERE c.relkind = 'p') \
    SELECT string_agg(relfilenode::text, ',') FROM pg_class JOIN tree USING (oid) \
    WHERE relfilenode <> 0)";

/// Opens a session for catalog queries, whose `search_path` has only `pg_catalog`.
pub(crate) async fn session(server: &Server, database: &str) -> Result<Session, Problem> {
    let to = Connection { database: database.into(), ..server.connection.clone() };
    Ok(Session::open_patiently(&to, "Surus restore", TIMEOUT).await?)
}

/// Returns the names of the databases that accept sessions, by their OID.
pub(crate) async fn databases(session: &Session) -> Result<BTreeMap<u32, String>, Problem> {
    let query = format!(
        "SELECT oid, {} FROM pg_database WHERE datallowconn AND datconnlimit <> -2",
        bytes::of("datname")
    );
    let rows = session.rows(&query).await?;
    // Surus cannot connect to a database whose name is not UTF-8.
    let name = |hex: &str| String::from_utf8(bytes::decode(hex)).ok();
    Ok(rows
        .iter()
        .filter_map(|row| Some((row.get(0)?.parse().ok()?, name(row.get(1)?)?)))
        .collect())
}

/// Returns the SQL expression for a text that [`bytes::text`] reads in a database of any encoding.
pub(crate) fn readable(text: &str) -> String {
    format!(
        "CASE getdatabaseencoding() WHEN 'SQL_ASCII' THEN {} ELSE convert_to({text}, 'UTF8') END",
        bytes::of(text)
    )
}

/// Returns an SQL array of OIDs.
pub(crate) fn array(oids: impl IntoIterator<Item = u32>) -> String {
    format!("'{{{}}}'::oid[]", Vec::from_iter(oids.into_iter().map(|it| it.to_string())).join(","))
}

/// Returns those of the relations that exist in the session's database.
pub(crate) async fn read(
    session: &Session,
    oids: impl IntoIterator<Item = u32>,
) -> Result<Catalog, Problem> {
    let names = ["nspname::text", "relname::text", "format('%I.%I', nspname, relname)"];
    let query = format!(
        "SELECT c.oid, relkind IN ('r', 'p'), {FILES}, {} FROM pg_class c \
         JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = ANY ({})",
        names.map(readable).join(", "),
        array(oids)
    );
    let mut catalog = Catalog::new();
    for row in session.rows(&query).await? {
        let column = |at| row.get(at).unwrap_or_default();
        let [schema, name, qualified] = [3, 4, 5].map(|at| bytes::text(column(at)));
        let files = column(2).split(',').filter_map(|node| node.parse().ok()).collect();
        let relation = Relation { is_table: column(1) == "t", schema, name, qualified, files };
        catalog.insert(column(0).parse().map_err(|_| "PostgreSQL returned no OID")?, relation);
    }
    Ok(catalog)
}
