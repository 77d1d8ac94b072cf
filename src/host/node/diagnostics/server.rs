//! Collects facts for `doctor` from the running PostgreSQL and its files.
use std::time::Duration;

use tokio::time::timeout;

use crate::node::NodeContext;
use crate::postgres::Server;
use surus_pure::config::overridden;
use surus_pure::postgres::version::{Feature, Version};

const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Queries the WAL file that last failed to archive. A standby is skipped unless it archives
/// itself, because it keeps the statistics from its time as leader.
const REFUSED_WAL: &str = "SELECT last_failed_wal FROM pg_catalog.pg_stat_archiver
    WHERE last_failed_time > coalesce(last_archived_time, '-infinity')
    AND (pg_catalog.current_setting('archive_mode') = 'always'
        OR pg_catalog.current_setting('archive_mode') = 'on' AND NOT pg_catalog.pg_is_in_recovery())";

/// Queries the databases that were created with a different collation version than this host has.
const OTHER_COLLATIONS: &str = "SELECT pg_catalog.string_agg(datname, ', ' ORDER BY datname)
    FROM pg_catalog.pg_database WHERE datallowconn
    AND datcollversion <> pg_catalog.pg_database_collation_actual_version(oid)";

/// Lists the rules that admit clients without authentication, including rules in included files.
const TRUST_RULES: &str = "SELECT pg_catalog.string_agg(pg_catalog.concat_ws(' ', type,
        pg_catalog.array_to_string(database, ','), pg_catalog.array_to_string(user_name, ','),
        address, '(line ' || line_number || ')'), '; ')
    FROM pg_catalog.pg_hba_file_rules WHERE auth_method = 'trust'";

/// Returns a row if the postmaster has restarted its children after a crash within the last minute.
/// Since version 15, the checkpointer otherwise starts together with the postmaster.
const RECENT_RESTART: &str = "SELECT pid::text FROM pg_catalog.pg_stat_activity
    WHERE backend_type = 'checkpointer' AND backend_start > pg_catalog.now() - interval '1 min'
    AND backend_start > pg_catalog.pg_postmaster_start_time() + interval '10 s'
    AND pg_catalog.current_setting('server_version_num')::int >= 150000";

/// The query results; empty while PostgreSQL is not running.
#[derive(Default)]
pub struct ServerFacts {
    /// Name of the WAL file that last failed to archive; `None` if archiving has succeeded since.
    pub refused_wal: Option<String>,
    /// The databases created with a different collation version; `None` if there are none.
    pub other_collations: Option<String>,
    /// Parameters of the dynamic configuration that are overridden on this node, each with the
    /// location of the effective value.
    pub overridden: Vec<String>,
}

/// Queries the server if it is running.
pub async fn query_server_facts(context: &NodeContext, running: Option<&Server>) -> ServerFacts {
    let Some(server) = running else { return ServerFacts::default() };
    let version = context.seen.borrow().server.sql.as_ref().map_or(0, |sql| sql.server_version);
    let collations = async {
        if !Version(version).has(Feature::DATABASE_COLLATION_VERSION) {
            return None;
        }
        query_value(server, OTHER_COLLATIONS).await
    };
    let (refused_wal, other_collations, overridden) = tokio::join!(
        query_value(server, REFUSED_WAL),
        collations,
        overridden_here(context, server)
    );
    ServerFacts { refused_wal, other_collations, overridden }
}

/// Returns the `trust` rules of a running server; the text is empty if there are none.
pub(crate) async fn trust_rules(running: Option<&Server>) -> Option<Result<String, String>> {
    let server = running?;
    let query = async {
        let session = server.session("Surus doctor").await.map_err(|error| error.to_string())?;
        let rules = session.value(TRUST_RULES).await.map_err(|error| error.to_string())?;
        Ok(rules.unwrap_or_default())
    };
    Some(timeout(QUERY_TIMEOUT, query).await.unwrap_or_else(|_| Err("the query timed out".into())))
}

/// Returns true if a child of the running postmaster is known to have crashed in the last minute.
pub(crate) async fn has_restarted(running: Option<&Server>) -> bool {
    let Some(server) = running else { return false };
    query_value(server, RECENT_RESTART).await.is_some()
}

async fn query_value(server: &Server, query: &str) -> Option<String> {
    let querying = async {
        let session = server.session("Surus doctor").await.ok()?;
        session.value(query).await.ok()?
    };
    timeout(QUERY_TIMEOUT, querying).await.ok()?
}

async fn overridden_here(context: &NodeContext, server: &Server) -> Vec<String> {
    let Ok(own) = context.postgresql() else { return Vec::new() };
    let auto_conf = server.auto_conf().await.unwrap_or_default();
    overridden(&own, &context.dynamic(), &auto_conf)
}
