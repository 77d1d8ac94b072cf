//! Logical slots with which no consumer can go on here. They hold WAL and deleted rows all the same.
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::config::Dynamic;
use crate::postgres::version::{Feature, Version};

/// Names of the idle logical slots of a standby that are to be dropped, without those that `ignore_slots`
/// names.
///
/// In a standby cluster these are all: their consumers would decode what another cluster wrote, and data that were in a
/// primary cluster before bring them along. Elsewhere it is what a former leader still has (SL-6): `slots` has
/// their copies follow the leader, and nothing moves the others.
pub fn unusable(sql: &SqlFacts, dynamic: &Dynamic) -> Vec<String> {
    let follows = dynamic.standby_cluster.is_some();
    let decodes = Version(sql.server_version).has(Feature::DECODING_ON_STANDBYS);
    if !sql.in_recovery || !follows && decodes {
        return Vec::new();
    }
    let is_kept = |slot: &Slot| {
        let permanent = !follows && dynamic.permanent_slots.iter().any(|p| p.name == slot.name);
        permanent || slot.is_ignored(&dynamic.ignored_slots)
    };
    let idle = sql.slots.iter().filter(|slot| !slot.physical && !slot.active);
    idle.filter(|slot| !is_kept(slot)).map(|slot| slot.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Spec: SL-6.
    #[test]
    fn what_a_former_leader_decoded_for_is_dropped() {
        let slot = |name: &str, active, physical| Slot {
            name: name.into(),
            active,
            physical,
            database: String::from("db"),
            ..Slot::default()
        };
        let slots = vec![
            slot("left", false, false),
            slot("used", true, false),
            slot("member", false, true),
            slot("cdc", false, false),
            slot("tool", false, false),
        ];
        let standby =
            SqlFacts { in_recovery: true, server_version: 150_004, slots, ..SqlFacts::default() };
        let config = |standby_cluster| {
            Dynamic::from_value(Some(&json!({
                "slots": {"cdc": {"type": "logical", "database": "db", "plugin": "pgoutput"}},
                "ignore_slots": [{"name": "tool", "type": "logical", "database": "db"}, {"plugin": "x"}],
                "standby_cluster": standby_cluster})))
        };
        let primary = config(json!(null));
        assert_eq!(unusable(&standby, &primary), ["left"]);
        assert_eq!(unusable(&standby, &config(json!({"host": "a"}))), ["left", "cdc"]);
        let leads = SqlFacts { in_recovery: false, ..standby.clone() };
        assert!(unusable(&leads, &primary).is_empty(), "its consumer may come back");
        let decodes = SqlFacts { server_version: 160_001, ..standby };
        assert!(unusable(&decodes, &primary).is_empty(), "a consumer may read there");
    }
}
