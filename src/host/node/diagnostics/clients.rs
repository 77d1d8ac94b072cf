//! Queries for `doctor` whether the server has connection slots and transaction IDs left.
use crate::node::NodeContext;
use crate::postgres::Server;
use crate::postgres::client::bytes;
use crate::postgres::client::session::Session;
use crate::postgres::client::spare::TOO_MANY_CONNECTIONS;
use surus_pure::doctor::Finding;
use surus_pure::doctor::clients::{no_connections, wraparound};
use surus_pure::doctor::next_start::unchecked;
use surus_pure::problem::{Problem, ResultExt};

/// Describes the sessions if only reserved connection slots are free. `pg_stat_activity` would wait
/// for a lock on `pg_authid`.
const SESSIONS: &str = "SELECT format('%s sessions are open, of which %s are idle',
        count(*), count(*) FILTER (WHERE state LIKE 'idle%'))
    FROM pg_catalog.pg_stat_get_activity(NULL) WHERE backend_type = 'client backend'
    HAVING count(*) >= current_setting('max_connections')::int
        - current_setting('superuser_reserved_connections')::int
        - coalesce(current_setting('reserved_connections', true)::int, 0)";

/// Queries the oldest database of a primary. PostgreSQL ignores a partly dropped one (-2).
const OLDEST: &str = "SELECT json_build_array(datname,
        ARRAY[age(datfrozenxid), mxid_age(datminmxid)], current_setting('server_version_num')::int)
    FROM pg_catalog.pg_database WHERE datconnlimit <> -2 AND NOT pg_is_in_recovery()
    ORDER BY greatest(age(datfrozenxid), mxid_age(datminmxid)) DESC LIMIT 1";

/// Returns the findings of the server, if it is running.
pub(super) async fn findings(context: &NodeContext, running: Option<&Server>) -> Vec<Finding> {
    let Some(server) = running.filter(|_| !context.is_bootstrapping()) else { return Vec::new() };
    let is_leader = context.view().lease.held;
    let session = match server.session("Surus doctor").await {
        Ok(session) => session,
        Err(problem) if problem.sqlstate() == Some(TOO_MANY_CONNECTIONS) => {
            return vec![no_connections(&problem.to_string(), is_leader)];
        }
        Err(problem) => return vec![unchecked("the connections and the transaction IDs", problem)],
    };
    let connections = match session.value(SESSIONS).await {
        Ok(detail) => detail.map(|detail| no_connections(&detail, is_leader)),
        Err(problem) => Some(unchecked("the connections", problem)),
    };
    let ids =
        of_ids(&session).await.unwrap_or_else(|it| Some(unchecked("the transaction IDs", it)));
    connections.into_iter().chain(ids).collect()
}

async fn of_ids(session: &Session) -> Result<Option<Finding>, Problem> {
    let Some(row) = bytes::value(session, OLDEST).await? else { return Ok(None) };
    let (database, ages, version): (String, _, _) =
        serde_json::from_str(&row).context("could not parse the result")?;
    Ok(wraparound(&database, ages, version))
}
