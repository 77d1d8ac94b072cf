//! Carries over the state of subscriptions, which pg_upgrade keeps only from version 17 on.
//!
//! From an earlier version it creates each subscription disabled, without its tables and without
//! the position of its replication origin. It preserves the OIDs of tables, but not those of
//! subscriptions.
use surus_pure::problem::{Problem, ResultExt};

use super::NewCluster;
use super::isolated::{column, session};
use crate::postgres::Connection;

/// The first version from which pg_upgrade keeps the state.
const KEPT_FROM: u32 = 17;

const DATABASES_QUERY: &str =
    "SELECT datname FROM pg_database WHERE oid IN (SELECT subdbid FROM pg_subscription)";

/// Each row is an obstacle in the current database. A running copy has its own slot and origin.
pub(super) const COPYING_QUERY: &str = "SELECT format('the subscription %I is still copying the \
        table %s; wait until it has finished', subname, srrelid::regclass) \
    FROM pg_subscription_rel JOIN pg_subscription s ON s.oid = srsubid \
    WHERE srsubstate IN ('d', 'f')";

/// Each row is a statement that restores a part of the current database's state. None of them is
/// DDL, which would fire event triggers.
const STATE_QUERY: &str = "WITH s AS (\
        SELECT s.oid, subname, subenabled, format('FROM pg_subscription s JOIN pg_database d \
            ON d.oid = subdbid WHERE datname = current_database() AND subname = %L', subname) \
            AS new \
        FROM pg_subscription s JOIN pg_database d ON d.oid = subdbid \
        WHERE datname = current_database()) \
    SELECT format('INSERT INTO pg_subscription_rel (srsubid, srrelid, srsubstate, srsublsn) \
        SELECT s.oid, %L, %L, %L %s', srrelid, srsubstate, srsublsn, s.new) \
    FROM s JOIN pg_subscription_rel ON srsubid = s.oid \
    UNION ALL SELECT format('SELECT pg_replication_origin_advance(''pg_'' || s.oid, %L) %s', \
        remote_lsn, s.new) \
    FROM s JOIN pg_replication_origin_status ON external_id = 'pg_' || s.oid \
    WHERE remote_lsn <> '0/0' \
    UNION ALL SELECT format('UPDATE pg_subscription SET subenabled = true \
        WHERE oid = (SELECT s.oid %s)', s.new) \
    FROM s WHERE subenabled";

/// The name of each database with subscriptions, and the statements that restore their state.
pub(super) struct Subscriptions(Vec<(String, String)>);

impl NewCluster {
    /// Reads the state from the stopped old cluster, where it can no longer change.
    pub(super) async fn read_final_subscriptions(&self) -> Result<Subscriptions, Problem> {
        if self.old.major().await? >= KEPT_FROM {
            return Ok(Subscriptions(Vec::new()));
        }
        let options = self.old_options().await?;
        self.start(&self.old, &options).await.context("the old version does not start")?;
        let state = self.read_subscriptions(&self.new.connection).await?;
        self.stop(&self.old).await.map(|()| state)
    }

    /// Reads the state from a running server of the old cluster.
    pub(super) async fn read_subscriptions(
        &self,
        to: &Connection,
    ) -> Result<Subscriptions, Problem> {
        let mut scripts = Vec::new();
        if self.old.major().await? >= KEPT_FROM {
            return Ok(Subscriptions(scripts));
        }
        let first = &self.old.connection.database;
        let databases = column(&session(to, first).await?, DATABASES_QUERY).await?;
        for database in databases {
            let session = session(to, &database).await?;
            if let Some(obstacle) = column(&session, COPYING_QUERY).await?.pop() {
                return Err(obstacle.into());
            }
            scripts.push((database, column(&session, STATE_QUERY).await?.join(";")));
        }
        Ok(Subscriptions(scripts))
    }

    /// Writes the state to the upgraded cluster. Only its catalogs change, which are not linked to
    /// the old cluster's files.
    pub(super) async fn write_subscriptions(&self, state: Subscriptions) -> Result<(), Problem> {
        if state.0.is_empty() {
            return Ok(());
        }
        // The hook of an extension could write to a table.
        let options = ["--shared_preload_libraries=".to_owned()];
        self.start(&self.new, &options).await.context("the new version does not start")?;
        for (database, script) in &state.0 {
            let written = session(&self.new.connection, database).await?.run(script).await;
            written.context(format!("could not restore the subscriptions of {database}"))?;
        }
        self.stop(&self.new).await
    }
}
