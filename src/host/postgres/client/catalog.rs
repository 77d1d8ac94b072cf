//! Reads the catalogs of all databases for a restore, a major upgrade or a switchover.
use std::collections::BTreeMap;

use surus_pure::api::admin::cutover::losses::Inventory;
use surus_pure::api::bodies::unlogged::UnloggedTables;
use surus_pure::problem::{Problem, ResultExt, problem};

use super::bytes;
use super::session::Session;
use crate::postgres::{Connection, Server};

const APPLICATION_NAME: &str = "Surus cutover";

/// An interrupted DROP DATABASE leaves the connection limit -2, and such a database takes no session.
const DATABASES: &str =
    "pg_catalog.pg_database WHERE datallowconn AND datconnlimit <> -2 ORDER BY datname";
const SUBSCRIPTIONS: &str = "SELECT subname FROM pg_catalog.pg_subscription ORDER BY 1";
const TABLE_NAME: &str = "pg_catalog.format('%I.%s.%I', pg_catalog.current_database(), \
    relnamespace::pg_catalog.regnamespace, relname)";
const UNLOGGED_TABLES: &str = "pg_catalog.pg_class WHERE relkind = 'r' AND relpersistence = 'u'";
/// The topmost tables without statistics. ANALYZE also processes the partitions below them.
const UNANALYZED_PARTITIONED_TABLES: &str = "\
    WITH missing AS (SELECT oid, relnamespace, relname FROM pg_catalog.pg_class c \
        WHERE relkind = 'p' AND relpersistence <> 't' \
        AND NOT EXISTS (SELECT FROM pg_catalog.pg_statistic WHERE starelid = c.oid)) \
    SELECT pg_catalog.format('%s.%I', relnamespace::pg_catalog.regnamespace, relname) FROM missing m \
    WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_inherits JOIN missing p ON p.oid = inhparent \
        WHERE inhrelid = m.oid)";

impl Server {
    /// Returns the objects that a restore or an undo affects. There is no timeout.
    pub(crate) async fn inventory(&self) -> Result<Inventory, Problem> {
        let session = self.session_in(&self.connection.database).await?;
        let subscriptions = column(&session, SUBSCRIPTIONS).await?;
        let mut unlogged_tables = Vec::new();
        for database in databases(&session).await? {
            let session = self.session_in(&database?).await?;
            let query = format!("SELECT {TABLE_NAME} FROM {UNLOGGED_TABLES} ORDER BY 1");
            unlogged_tables.extend(column(&session, &query).await?);
        }
        Ok(Inventory { unlogged_tables, subscriptions })
    }

    /// Names the unlogged tables with these file nodes, which are given by the OID of their
    /// database. The query locks no table. There is no timeout.
    pub(crate) async fn name_unlogged(
        &self,
        nodes: &BTreeMap<u32, Vec<u32>>,
    ) -> Result<UnloggedTables, Problem> {
        let mut found = UnloggedTables::default();
        if nodes.is_empty() {
            return Ok(found);
        }
        let shared = self.session_in(&self.connection.database).await?;
        for (oid, nodes) in nodes {
            let name = bytes::of("datname");
            let query = format!("SELECT {name} FROM pg_catalog.pg_database WHERE oid = {oid}");
            let Some(database) = shared.value(&query).await? else { continue };
            let session = self.session_in(&name_of(&database)?).await?;
            let nodes = Vec::from_iter(nodes.iter().map(u32::to_string)).join(",");
            let query = format!(
                "SELECT {} FROM {UNLOGGED_TABLES} AND relfilenode = ANY ('{{{nodes}}}') ORDER BY 1",
                bytes::of(TABLE_NAME)
            );
            column(&session, &query).await?.iter().for_each(|name| found.add(bytes::text(name)));
        }
        Ok(found)
    }

    /// Collects the missing statistics of partitioned tables, which vacuumdb and autovacuum skip.
    /// Continues after a table has failed, and returns the first error. There is no timeout.
    pub(crate) async fn analyze_partitioned_tables(&self) -> Result<(), Problem> {
        let listed = databases(&self.session_in(&self.connection.database).await?).await?;
        let mut result = Ok(());
        for database in listed {
            let database = database?;
            let session = self.session_in(&database).await?;
            for table in column(&session, UNANALYZED_PARTITIONED_TABLES).await? {
                let analyzed = session.run(&format!("ANALYZE {table}")).await;
                result = result
                    .and(analyzed.context(format!("could not analyze {table} in {database}")));
            }
        }
        result
    }

    async fn session_in(&self, database: &str) -> Result<Session, Problem> {
        let connection = Connection { database: database.into(), ..self.connection.clone() };
        Ok(Session::open_without_timeout(&connection, APPLICATION_NAME).await?)
    }
}

/// Returns the name of each database that should accept a session. An element is an error if the
/// name is not UTF-8, because Surus cannot connect to such a database.
pub(crate) async fn databases(session: &Session) -> Result<Vec<Result<String, Problem>>, Problem> {
    let query = format!("SELECT {} FROM {DATABASES}", bytes::of("datname"));
    Ok(column(session, &query).await?.iter().map(|hex| name_of(hex)).collect())
}

fn name_of(hex: &str) -> Result<String, Problem> {
    String::from_utf8(bytes::decode(hex)).map_err(|error| {
        let name = String::from_utf8_lossy(error.as_bytes());
        problem!("could not connect to the database {name}, because its name is not UTF-8")
    })
}

async fn column(session: &Session, query: &str) -> Result<Vec<String>, Problem> {
    let rows = session.rows(query).await?;
    Ok(rows.iter().filter_map(|row| row.get(0)).map(String::from).collect())
}
