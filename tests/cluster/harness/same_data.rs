//! The final check of every cluster: each member that is reported as streaming has the leader's data.
use std::time::{Duration, Instant};

use super::http;
use super::node::Node;
use super::sql::{Sql, SqlError};

/// The commit does not wait for a synchronous standby, because a test may have stopped it.
const COMMIT: &str = "SET synchronous_commit = local; \
    CREATE TABLE IF NOT EXISTS final_check (at timestamptz); INSERT INTO final_check VALUES (now())";
/// Returns, for each table, a query for its name, its number of rows and their checksum.
const QUERIES: &str = "SELECT format('SELECT concat_ws('' '', %L, count(*), \
    sum(hashtext(ROW(r.*)::text))) FROM ONLY %1$s r', oid::regclass) FROM pg_class \
    WHERE relkind = 'r' AND relpersistence = 'p' AND oid >= 16384 ORDER BY oid";
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Commits a row on the primary, and waits until the tables in the database `postgres` are equal on
/// all streaming members. A standby cluster is compared with its leader, without a commit. Paused
/// replay is resumed, and a replica with `recovery_min_apply_delay` is not compared.
///
/// # Errors
/// Returns the difference or the error that remains after `limit`.
pub fn check(nodes: &[Node], limit: Duration) -> Result<(), String> {
    let (started, mut committed_on) = (Instant::now(), None);
    loop {
        let Some((leader, replicas)) = reported(nodes) else { return Ok(()) };
        let result = compare(leader, &replicas, &mut committed_on);
        if result.is_ok() || started.elapsed() > limit {
            return result;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Returns the leader and the streaming members, or `None` if no daemon reports both.
fn reported(nodes: &[Node]) -> Option<(&Node, Vec<&Node>)> {
    nodes.iter().filter(|node| node.child.is_some()).find_map(|asked| {
        let cluster = http::get_json(&asked.rest(), "/cluster")?;
        let (mut leader, mut replicas) = (None, Vec::new());
        for member in cluster["members"].as_array()? {
            let node = nodes.iter().find(|node| member["name"] == node.name);
            // The last report of a killed member remains until it expires.
            let node = node.filter(|node| node.child.is_some());
            match (member["role"].as_str(), member["state"].as_str()) {
                (Some("leader" | "standby_leader"), _) => leader = node,
                (_, Some("streaming")) => replicas.extend(node),
                _ => {}
            }
        }
        Some((leader?, replicas)).filter(|(_, replicas)| !replicas.is_empty())
    })
}

fn compare<'a>(
    leader: &'a Node,
    replicas: &[&Node],
    committed_on: &mut Option<&'a str>,
) -> Result<(), String> {
    let wanted = on(leader, |sql| {
        let is_primary = sql.value("SELECT pg_is_in_recovery()")?.as_deref() == Some("f");
        if is_primary && *committed_on != Some(&leader.name) {
            sql.column(COMMIT)?;
            *committed_on = Some(&leader.name);
        }
        tables(sql)
    })?;
    for replica in replicas {
        let found = on(replica, |sql| {
            sql.column("SELECT pg_wal_replay_resume()")?;
            let is_delayed = sql.value("SHOW recovery_min_apply_delay")?.as_deref() != Some("0");
            (!is_delayed).then(|| tables(sql)).transpose()
        })?;
        if let Some(found) = found.filter(|found| *found != wanted) {
            let (name, leader) = (&replica.name, &leader.name);
            return Err(format!("{name} streams and has {found:?}, but {leader} has {wanted:?}"));
        }
    }
    Ok(())
}

fn on<T>(node: &Node, work: impl FnOnce(&Sql) -> Result<T, SqlError>) -> Result<T, String> {
    let sql = Sql::connect(&node.at.host, node.at.postgresql, QUERY_TIMEOUT);
    sql.and_then(|sql| work(&sql)).map_err(|error| format!("{}: {}", node.name, error.text))
}

fn tables(sql: &Sql) -> Result<Vec<String>, SqlError> {
    let queries: Vec<String> = sql.column(QUERIES)?.into_iter().flatten().collect();
    Ok(sql.column(&queries.join(";"))?.into_iter().flatten().collect())
}
