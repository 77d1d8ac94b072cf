//! Finds logical slots from which no consumer can resume on this node. Such slots still retain WAL
//! and deleted rows.
use super::successor::Successor;
use super::undeclared::are_copied;
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::config::Dynamic;
use crate::postgres::version::{Feature, Version};

/// Returns the names of the idle logical slots to drop on a standby, excluding `ignore_slots`.
/// Without a successor there are none, because this member may become the primary again.
///
/// After another site has taken over, all such slots are dropped, because their consumers would
/// decode WAL written by another cluster. After another member has, only the leftover slots of a
/// former leader are dropped (SL-6). Slots configured in `slots` track the leader, but nothing
/// advances the rest. While undeclared slots are copied, a leftover slot is treated as a copy.
pub fn unusable(successor: Option<Successor>, sql: &SqlFacts, dynamic: &Dynamic) -> Vec<String> {
    let Some(successor) = successor else { return Vec::new() };
    let follows = successor == Successor::Site;
    let decodes = Version(sql.server_version).has(Feature::DECODING_ON_STANDBYS);
    if !sql.in_recovery || !follows && (decodes || are_copied(dynamic)) {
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
    fn former_leaders_logical_slots_are_dropped() {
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
        assert_eq!(unusable(Some(Successor::Member), &standby, &primary), ["left"]);
        assert_eq!(
            unusable(Some(Successor::Site), &standby, &config(json!({"host": "a"}))),
            ["left", "cdc"]
        );
        assert!(unusable(None, &standby, &primary).is_empty(), "it may lead again");
        let leads = SqlFacts { in_recovery: false, ..standby.clone() };
        assert!(
            unusable(Some(Successor::Member), &leads, &primary).is_empty(),
            "the consumer may reconnect"
        );
        let decodes = SqlFacts { server_version: 160_001, ..standby };
        assert!(
            unusable(Some(Successor::Member), &decodes, &primary).is_empty(),
            "a consumer may decode on this standby"
        );
    }
}
