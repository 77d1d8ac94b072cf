//! Names the replication clients that a major upgrade affects. Each member's check adds what only
//! its host or its databases show.
use crate::cluster::cutover::Upgrade;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::rollout::survey::Survey;
use crate::postgres::slot::slot_name;

/// The first version from which pg_upgrade keeps logical slots. Before, they are an obstacle.
const KEEPS_LOGICAL_SLOTS: u32 = 17;

pub(super) fn warnings(survey: &Survey, upgrade: &Upgrade) -> Vec<String> {
    let members: Vec<&str> = survey.servers().map(|(_, it)| it.name.as_str()).collect();
    let primary = survey.running(survey.leader);
    primary.map(|(_, sql)| of_primary(sql, &members, upgrade)).unwrap_or_default()
}

fn of_primary(sql: &SqlFacts, members: &[&str], upgrade: &Upgrade) -> Vec<String> {
    let can_undo = upgrade.reserve.is_some();
    let mut found = Vec::new();
    for slot in &sql.slots {
        let name = &slot.name;
        if slot.physical && !members.iter().any(|member| slot_name(member) == *name) {
            found.push(format!(
                "pg_upgrade does not keep the physical slot {name}; create it again unless `slots` \
                 has it, and give its consumer a new base backup"
            ));
        } else if !slot.physical && upgrade.from >= KEEPS_LOGICAL_SLOTS && can_undo {
            found.push(format!(
                "the logical slot {name} is kept; after an --undo, its subscriber must copy its \
                 tables again"
            ));
        }
    }
    let is_known = |name: &&str| {
        members.contains(name) || sql.slots.iter().any(|it| !it.physical && it.name == *name)
    };
    let names = sql.replication.iter().map(|sender| sender.application_name.as_str());
    found.extend(names.filter(|name| !is_known(name)).map(|name| {
        format!(
            "the replication client {name} is not a member; if it is a standby, it stops and needs \
             the new version and a new base backup"
        )
    }));
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::{Slot, Walsender};

    #[test]
    fn foreign_slots_and_standbys_are_named_but_members_are_not() {
        let slot = |(name, physical): (&str, bool)| Slot {
            name: name.into(),
            physical,
            ..Slot::default()
        };
        let sender =
            |name: &str| Walsender { application_name: name.into(), ..Walsender::default() };
        let sql = SqlFacts {
            slots: [("pg_2", true), ("barman", true), ("cdc", false)].map(slot).into(),
            replication: ["pg-2", "cdc", "site_b"].map(sender).into(),
            ..SqlFacts::default()
        };
        let upgrade = Upgrade { from: 17, reserve: Some("pg-2".into()), ..Upgrade::default() };
        let found = of_primary(&sql, &["pg-1", "pg-2"], &upgrade);
        let wanted = ["physical slot barman", "logical slot cdc", "client site_b"];
        assert_eq!(found.len(), wanted.len(), "{found:?}");
        assert!(found.iter().zip(wanted).all(|(text, part)| text.contains(part)), "{found:?}");
    }
}
