//! The monitoring query, which returns all facts about a running server in one row.
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Deserialize;
use tokio_postgres::SimpleQueryRow;

use crate::postgres::Connection;
use crate::postgres::client::blocked::QUERY_CANCELED;
use crate::postgres::client::error::Refusal;
use crate::postgres::client::session::Session;
use surus_pure::cluster::facts::sql::{Slot, SqlFacts, Walsender};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::Problem;

/// A single statement for PostgreSQL 13 to 19. Functions that are not allowed during recovery are
/// guarded by a CASE. When nothing is streaming, the control file may be one timeline behind the
/// WAL that was received and replayed, so the timeline is also taken from the WAL file names.
///
/// The statement is prepared by the first query of a session, because planning takes four times as
/// long as execution and a leader change waits for several results. It does not read the view of
/// all settings, which would be slower still.
const FACTS_QUERY: &str = r#"
PREPARE surus_facts AS
WITH here AS (SELECT pg_catalog.pg_is_in_recovery() AS rec),
receiver AS (
    SELECT status, received_tli, latest_end_lsn FROM pg_catalog.pg_stat_wal_receiver
    WHERE status <> 'connecting' LIMIT 1),
startup AS (
    SELECT pid, wait_event_type, wait_event FROM pg_catalog.pg_stat_activity
    WHERE backend_type = 'startup' LIMIT 1)
SELECT here.rec AS in_recovery,
    pg_catalog.current_setting('server_version_num') AS server_version,
    (SELECT system_identifier FROM pg_catalog.pg_control_system()) AS system_identifier,
    pg_catalog.to_char(pg_catalog.pg_postmaster_start_time() AT TIME ZONE 'UTC',
        'YYYY-MM-DD HH24:MI:SS.US') || '+00:00' AS postmaster_start_time,
    pg_catalog.pg_conf_load_time() AS conf_load_time,
    CASE WHEN here.rec THEN GREATEST(
            (SELECT received_tli FROM receiver),
            CASE WHEN NOT EXISTS (SELECT FROM receiver) THEN (
                SELECT max(('x' || pg_catalog.substr(name, 1, 8))::bit(32)::int)
                FROM pg_catalog.pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$') END,
            (SELECT min_recovery_end_timeline FROM pg_catalog.pg_control_recovery()),
            (SELECT timeline_id FROM pg_catalog.pg_control_checkpoint()))
        ELSE ('x' || pg_catalog.substr(pg_catalog.pg_walfile_name(
            pg_catalog.pg_current_wal_insert_lsn()), 1, 8))::bit(32)::int END AS timeline,
    CASE WHEN here.rec THEN NULL ELSE pg_catalog.pg_current_wal_flush_lsn() END AS flush_lsn,
    CASE WHEN here.rec THEN pg_catalog.pg_last_wal_receive_lsn() END AS receive_lsn,
    CASE WHEN here.rec THEN pg_catalog.pg_last_wal_replay_lsn() END AS replay_lsn,
    CASE WHEN here.rec THEN (SELECT pid FROM startup) END AS recovery_pid,
    CASE WHEN here.rec THEN (SELECT wait_event_type IN ('Lock', 'BufferPin', 'Buffer')
        OR wait_event LIKE 'RecoveryConflict%' FROM startup) END AS replay_conflict,
    CASE WHEN here.rec THEN (SELECT (1000 * EXTRACT(epoch FROM
            pg_catalog.current_setting('recovery_min_apply_delay')::interval))::bigint
        FROM startup WHERE wait_event = 'RecoveryApplyDelay') END AS apply_delay_ms,
    CASE WHEN here.rec THEN pg_catalog.to_char(
        pg_catalog.pg_last_xact_replay_timestamp() AT TIME ZONE 'UTC',
        'YYYY-MM-DD HH24:MI:SS.US') || '+00:00' END AS replay_timestamp,
    CASE WHEN here.rec THEN pg_catalog.pg_is_wal_replay_paused() ELSE false END AS replay_paused,
    CASE WHEN NOT here.rec THEN NULL
        WHEN (SELECT status FROM receiver) = 'streaming' THEN 'streaming'
        WHEN pg_catalog.current_setting('restore_command', true) <> ''
        THEN 'in archive recovery' END AS replication_state,
    (SELECT latest_end_lsn FROM receiver) AS latest_end_lsn,
    pg_catalog.current_setting('synchronous_standby_names') AS synchronous_standby_names,
    pg_catalog.current_setting('synchronous_commit') AS synchronous_commit,
    (SELECT redo_lsn FROM pg_catalog.pg_control_checkpoint()) AS redo_lsn,
    (SELECT pg_catalog.json_agg(pg_catalog.to_jsonb(slot) ORDER BY slot_name)
        FROM pg_catalog.pg_replication_slots slot) AS slots,
    (SELECT pg_catalog.json_agg(pg_catalog.json_build_object(
        'usename', usename, 'application_name', application_name,
        'client_addr', pg_catalog.host(client_addr), 'state', state, 'sync_state', sync_state,
        'sync_priority', sync_priority, 'flush_lsn', flush_lsn::text,
        'replay_lsn', replay_lsn::text)
        ORDER BY application_name, pid)
        FROM pg_catalog.pg_stat_replication) AS replication
FROM here;
EXECUTE surus_facts"#;
/// The statement for every later query of the same session.
const PREPARED_FACTS_QUERY: &str = "EXECUTE surus_facts";

/// Queries the server over a persistent connection. A refused login is retried with backoff.
#[derive(Default)]
pub struct Monitor {
    connection: Connection,
    session: Option<Arc<Session>>,
    refused: Option<Refused>,
}

struct Refused {
    reason: Refusal,
    until: Instant,
    backoff: Duration,
}

/// Backoff after a refused login. It doubles with each refusal, from the minimum to the maximum.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

impl Monitor {
    /// Queries the facts once, and reconnects once if the connection was lost. Takes at most about
    /// 5 s, unless `to` has a longer statement timeout. Closes the old connection if `to` changed.
    ///
    /// # Errors
    /// Returns a [`Refusal`]. During the backoff after a refused login, the same refusal is
    /// returned again.
    pub async fn facts(&mut self, to: &Connection) -> Result<SqlFacts, Refusal> {
        if self.connection != *to {
            *self = Monitor { connection: to.clone(), ..Monitor::default() };
        }
        // Take the session out, so that a failure or cancellation leaves no partially read one.
        if let Some(session) = self.session.take() {
            match query_facts(&session, PREPARED_FACTS_QUERY).await {
                Ok(facts) => {
                    self.session = Some(session);
                    return Ok(facts);
                }
                Err(error) if !session.is_closed() => {
                    // A query that the server canceled leaves the session usable. A new login would
                    // wait for the same lock or in the same queue, and be abandoned at every poll.
                    self.session = Some(session).filter(|_| error.is_of_class(&[QUERY_CANCELED]));
                    return Err(Refusal::Failed(error));
                }
                Err(_) => {}
            }
        }
        let session = Arc::new(self.open().await?);
        let facts = query_facts(&session, FACTS_QUERY).await.map_err(Refusal::Failed)?;
        self.session = Some(session);
        Ok(facts)
    }

    /// Returns the session of the last successful query, if it is still open. The caller must not
    /// leave a transaction open or change a setting.
    pub fn session(&self) -> Option<Arc<Session>> {
        self.session.clone().filter(|session| !session.is_closed())
    }

    async fn open(&mut self) -> Result<Session, Refusal> {
        if let Some(refused) = self.refused.as_ref().filter(|it| Instant::now() < it.until) {
            return Err(refused.reason.clone());
        }
        let opened = Session::open(&self.connection, "Surus heartbeat").await;
        let last = self.refused.take();
        if let Err(reason) = &opened
            && reason.is_denied()
        {
            let backoff = last.map_or(BACKOFF_MIN, |last| (last.backoff * 2).min(BACKOFF_MAX));
            let until = Instant::now() + backoff;
            self.refused = Some(Refused { reason: reason.clone(), until, backoff });
        }
        opened
    }
}

async fn query_facts(session: &Session, query: &str) -> Result<SqlFacts, Problem> {
    let rows = session.rows(query).await?;
    let row = rows.first().ok_or("the monitoring query returned no rows")?;
    facts(row).ok_or_else(|| "could not parse the result of the monitoring query".into())
}

fn facts(row: &SimpleQueryRow) -> Option<SqlFacts> {
    let text = |name: &str| row.get(name);
    let lsn = |name: &str| text(name).and_then(|t| t.parse().ok()).unwrap_or(Lsn(0));
    Some(SqlFacts {
        in_recovery: text("in_recovery")? == "t",
        server_version: text("server_version")?.parse().ok()?,
        system_identifier: text("system_identifier")?.to_owned(),
        postmaster_start_time: text("postmaster_start_time")?.to_owned(),
        conf_load_time: text("conf_load_time")?.to_owned(),
        timeline: text("timeline")?.parse().ok()?,
        flush_lsn: lsn("flush_lsn"),
        receive_lsn: lsn("receive_lsn"),
        replay_lsn: lsn("replay_lsn"),
        recovery_pid: text("recovery_pid").and_then(|pid| pid.parse().ok()).unwrap_or(0),
        replay_timestamp: text("replay_timestamp").map(str::to_owned),
        replay_paused: text("replay_paused")? == "t",
        replay_conflict: text("replay_conflict") == Some("t"),
        apply_delay_ms: text("apply_delay_ms").and_then(|ms| ms.parse().ok()).unwrap_or(0),
        replication_state: text("replication_state").map(str::to_owned),
        latest_end_lsn: lsn("latest_end_lsn"),
        replication: list(text("replication"), WalsenderRow::into)?,
        synchronous_standby_names: text("synchronous_standby_names")?.to_owned(),
        synchronous_commit: text("synchronous_commit")?.to_owned(),
        slots: slots(text("slots"))?,
        redo_lsn: lsn("redo_lsn"),
        ..SqlFacts::default()
    })
}

fn list<R: serde::de::DeserializeOwned, T>(
    json: Option<&str>,
    convert: impl Fn(R) -> T,
) -> Option<Vec<T>> {
    let Some(json) = json else { return Some(Vec::new()) };
    let rows: Vec<R> = serde_json::from_str(json).ok()?;
    Some(rows.into_iter().map(convert).collect())
}

/// A row of pg_replication_slots. Some columns do not exist in older versions.
#[derive(Deserialize)]
struct SlotRow {
    slot_name: String,
    slot_type: String,
    active: bool,
    restart_lsn: Option<String>,
    wal_status: Option<String>,
    database: Option<String>,
    plugin: Option<String>,
    confirmed_flush_lsn: Option<String>,
    catalog_xmin: Option<String>,
    xmin: Option<String>,
    #[serde(default)]
    temporary: bool,
    #[serde(default)]
    synced: bool,
    #[serde(default)]
    failover: bool,
}

/// Parses the slots, excluding those whose synchronization has only started (PostgreSQL 17 and
/// later). PostgreSQL drops such slots at promotion.
fn slots(text: Option<&str>) -> Option<Vec<Slot>> {
    let rows: Vec<SlotRow> = list(text, |row| row)?;
    let persistent = rows.into_iter().filter(|row| !(row.synced && row.temporary));
    Some(persistent.map(SlotRow::into).collect())
}

impl From<SlotRow> for Slot {
    fn from(row: SlotRow) -> Slot {
        Slot {
            name: row.slot_name,
            physical: row.slot_type == "physical",
            active: row.active,
            restart_lsn: position(row.restart_lsn),
            lost: row.wal_status.as_deref() == Some("lost"),
            database: row.database.unwrap_or_default(),
            plugin: row.plugin.unwrap_or_default(),
            confirmed_flush_lsn: position(row.confirmed_flush_lsn),
            catalog_xmin: transaction(row.catalog_xmin),
            xmin: transaction(row.xmin),
            synced: row.synced,
            failover: row.failover,
        }
    }
}

/// A row of pg_stat_replication. A superuser sees every column; other roles get nulls.
#[derive(Deserialize)]
struct WalsenderRow {
    usename: Option<String>,
    application_name: Option<String>,
    client_addr: Option<String>,
    state: Option<String>,
    sync_state: Option<String>,
    sync_priority: Option<i32>,
    flush_lsn: Option<String>,
    replay_lsn: Option<String>,
}

impl From<WalsenderRow> for Walsender {
    fn from(row: WalsenderRow) -> Walsender {
        Walsender {
            usename: row.usename.unwrap_or_default(),
            application_name: row.application_name.unwrap_or_default(),
            client_addr: row.client_addr,
            state: row.state.unwrap_or_default(),
            sync_state: row.sync_state.unwrap_or_default(),
            sync_priority: row.sync_priority.unwrap_or_default(),
            flush_lsn: position(row.flush_lsn),
            replay_lsn: position(row.replay_lsn),
        }
    }
}

fn transaction(text: Option<String>) -> u32 {
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn position(text: Option<String>) -> Lsn {
    text.and_then(|text| text.parse().ok()).unwrap_or(Lsn(0))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::postgres::testing::refusing_server;

    /// Older versions lack some columns, and roles other than a superuser get nulls.
    #[test]
    fn slot_and_walsender_rows_are_parsed() {
        let slots = json!([
            {"slot_name": "cdc", "slot_type": "logical", "active": false, "restart_lsn": "0/7",
             "wal_status": "lost", "database": "db", "plugin": "pgoutput", "synced": true,
             "confirmed_flush_lsn": "0/9", "catalog_xmin": "5", "failover": true},
            {"slot_name": "n2", "slot_type": "physical", "active": true, "restart_lsn": null,
             "wal_status": "reserved", "xmin": "6", "temporary": true},
            {"slot_name": "begun", "slot_type": "logical", "active": false, "restart_lsn": "0/7",
             "wal_status": "reserved", "temporary": true, "synced": true}]);
        let slots = super::slots(Some(&slots.to_string())).expect("the rows parse");
        let logical = Slot {
            name: "cdc".into(),
            restart_lsn: Lsn(7),
            lost: true,
            database: "db".into(),
            plugin: "pgoutput".into(),
            confirmed_flush_lsn: Lsn(9),
            catalog_xmin: 5,
            synced: true,
            failover: true,
            ..Slot::default()
        };
        let physical =
            Slot { name: "n2".into(), physical: true, active: true, xmin: 6, ..Slot::default() };
        assert_eq!(slots, [logical, physical]);

        let rows = json!([{"application_name": "n2", "flush_lsn": "1/0"}]).to_string();
        let standbys: Vec<Walsender> =
            list(Some(&rows), WalsenderRow::into).expect("the rows parse");
        let (application_name, flush_lsn) = (String::from("n2"), Lsn(1 << 32));
        assert_eq!(standbys, [Walsender { application_name, flush_lsn, ..Walsender::default() }]);
        let none: Option<Vec<Walsender>> = list(None, WalsenderRow::into);
        assert_eq!(none, Some(Vec::new()));
    }

    /// A longer backoff would leave the node without facts for minutes after the cause is fixed.
    #[tokio::test]
    async fn login_backoff_is_bounded() {
        let mut monitor =
            Monitor { connection: refusing_server("28P01").await, ..Monitor::default() };
        let mut backoffs = Vec::new();
        for _ in 0..6 {
            assert!(monitor.open().await.is_err_and(|reason| reason.is_denied()));
            let refused = monitor.refused.as_mut().expect("the refusal is recorded");
            refused.until = Instant::now();
            backoffs.push(refused.backoff.as_millis());
        }
        assert_eq!(backoffs, [100, 200, 400, 800, 1000, 1000]);
    }
}
