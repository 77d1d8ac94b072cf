//! Parses the lists of slots and walsenders in the result of the monitoring query.
use serde::Deserialize;

use super::names::Names;
use crate::postgres::client::bytes;
use surus_pure::cluster::facts::sql::{Slot, Walsender};
use surus_pure::postgres::wal::lsn::Lsn;

/// Parses a JSON array. An element is null if its process started or exited during the query.
pub(super) fn parse<R: serde::de::DeserializeOwned>(json: Option<&str>) -> Option<Vec<R>> {
    let rows: Vec<Option<R>> = serde_json::from_str(&bytes::text(json.unwrap_or("[]"))).ok()?;
    Some(rows.into_iter().flatten().collect())
}

/// A row of pg_replication_slots. Some columns do not exist in older versions.
#[derive(Deserialize)]
pub(super) struct SlotRow {
    slot_name: String,
    slot_type: String,
    active: bool,
    restart_lsn: Option<String>,
    wal_status: Option<String>,
    pub(super) datoid: Option<String>,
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
    #[serde(default)]
    two_phase: bool,
}

/// Sorts the slots, excluding those whose synchronization has only started (PostgreSQL 17 and
/// later). PostgreSQL drops such slots at promotion.
pub(super) fn slots(mut rows: Vec<SlotRow>, names: &Names) -> Vec<Slot> {
    rows.retain(|row| !(row.synced && row.temporary));
    rows.sort_by(|a, b| a.slot_name.cmp(&b.slot_name));
    let convert = |row: SlotRow| Slot {
        name: row.slot_name,
        physical: row.slot_type == "physical",
        active: row.active,
        restart_lsn: position(row.restart_lsn),
        lost: row.wal_status.as_deref() == Some("lost"),
        database: names.database(row.datoid),
        plugin: row.plugin.unwrap_or_default(),
        confirmed_flush_lsn: position(row.confirmed_flush_lsn),
        catalog_xmin: transaction(row.catalog_xmin),
        xmin: transaction(row.xmin),
        synced: row.synced,
        failover: row.failover,
        two_phase: row.two_phase,
        temporary: row.temporary,
        is_copy: false,
    };
    rows.into_iter().map(convert).collect()
}

/// A row of pg_stat_replication. A superuser sees every column; other roles get nulls.
#[derive(Deserialize)]
pub(super) struct WalsenderRow {
    pid: Option<i32>,
    pub(super) usesysid: Option<String>,
    application_name: Option<String>,
    client_addr: Option<String>,
    state: Option<String>,
    sync_state: Option<String>,
    sync_priority: Option<i32>,
    flush_lsn: Option<String>,
    replay_lsn: Option<String>,
}

pub(super) fn walsenders(mut rows: Vec<WalsenderRow>, names: &Names) -> Vec<Walsender> {
    rows.sort_by(|a, b| (&a.application_name, a.pid).cmp(&(&b.application_name, b.pid)));
    let convert = |row: WalsenderRow| Walsender {
        usename: names.role(row.usesysid),
        application_name: row.application_name.unwrap_or_default(),
        client_addr: row.client_addr,
        state: row.state.unwrap_or_default(),
        sync_state: row.sync_state.unwrap_or_default(),
        sync_priority: row.sync_priority.unwrap_or_default(),
        flush_lsn: position(row.flush_lsn),
        replay_lsn: position(row.replay_lsn),
    };
    rows.into_iter().map(convert).collect()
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

    /// Older versions lack some columns, and roles other than a superuser get nulls.
    #[test]
    fn slot_and_walsender_rows_are_parsed() {
        let slots = json!([
            {"slot_name": "cdc", "slot_type": "logical", "active": false, "restart_lsn": "0/7",
             "wal_status": "lost", "datoid": "5", "plugin": "pgoutput", "synced": true,
             "confirmed_flush_lsn": "0/9", "catalog_xmin": "5", "failover": true},
            {"slot_name": "n2", "slot_type": "physical", "active": true, "restart_lsn": null,
             "wal_status": "reserved", "xmin": "6", "temporary": true},
            {"slot_name": "begun", "slot_type": "logical", "active": false, "restart_lsn": "0/7",
             "wal_status": "reserved", "temporary": true, "synced": true}]);
        let names = Names::default();
        let slots = super::slots(parse(Some(&slots.to_string())).expect("the rows parse"), &names);
        let logical = Slot {
            name: "cdc".into(),
            restart_lsn: Lsn(7),
            lost: true,
            database: char::REPLACEMENT_CHARACTER.into(),
            plugin: "pgoutput".into(),
            confirmed_flush_lsn: Lsn(9),
            catalog_xmin: 5,
            synced: true,
            failover: true,
            ..Slot::default()
        };
        let physical = Slot {
            name: "n2".into(),
            physical: true,
            active: true,
            xmin: 6,
            temporary: true,
            ..Slot::default()
        };
        assert_eq!(slots, [logical, physical]);

        let rows = json!([{"application_name": "n2", "flush_lsn": "1/0"}, null]).to_string();
        let standbys = walsenders(parse(Some(&rows)).expect("the rows parse"), &names);
        let (application_name, flush_lsn) = (String::from("n2"), Lsn(1 << 32));
        assert_eq!(standbys, [Walsender { application_name, flush_lsn, ..Walsender::default() }]);
        assert!(parse::<WalsenderRow>(None).is_some_and(|rows| rows.is_empty()));
    }
}
