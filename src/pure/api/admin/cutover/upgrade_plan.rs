//! Names the replication clients and the settings that a major upgrade affects. Each member's check
//! adds what only its host or its databases show.
use crate::cluster::cutover::Upgrade;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::rollout::survey::Survey;
use crate::config::PostgresSettings;
use crate::postgres::slot::{reserved_slot, slot_name};
use crate::postgres::version::{Feature, Version};

/// The first version from which pg_upgrade keeps logical slots. Before, they are an obstacle.
const KEEPS_LOGICAL_SLOTS: u32 = 17;

pub(super) fn warnings(
    survey: &Survey,
    settings: &PostgresSettings,
    upgrade: &Upgrade,
) -> Vec<String> {
    let members: Vec<&str> = survey.servers().map(|(_, it)| it.name.as_str()).collect();
    let primary = survey.running(survey.leader);
    let clients = primary.map(|(_, sql)| of_primary(sql, &members, upgrade)).unwrap_or_default();
    clients.into_iter().chain(fewer_locks(settings, upgrade)).collect()
}

/// Warns about a configured `max_locks_per_transaction`. Source: the release notes of version 19.
fn fewer_locks(settings: &PostgresSettings, upgrade: &Upgrade) -> Option<String> {
    const NAME: &str = "max_locks_per_transaction";
    let needs_more = |major| Version::major_release(major).has(Feature::MORE_LOCKS_BY_DEFAULT);
    let is_affected = !needs_more(upgrade.from) && needs_more(upgrade.to);
    (is_affected && settings.parameter(NAME).is_some()).then(|| {
        format!(
            "PostgreSQL {} needs twice the value of {NAME} for the same number of locks; double it \
             with `surus ctl edit-config`",
            upgrade.to
        )
    })
}

fn of_primary(sql: &SqlFacts, members: &[&str], upgrade: &Upgrade) -> Vec<String> {
    let can_undo = upgrade.reserve.is_some();
    let mut found = Vec::new();
    let reserved = reserved_slot(Version(sql.server_version));
    for slot in sql.slots.iter().filter(|slot| reserved != Some(slot.name.as_str())) {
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

    #[test]
    fn configured_number_of_locks_is_named_when_its_meaning_changes() {
        let mut settings = PostgresSettings::default();
        let warns = |settings: &PostgresSettings, (from, to)| {
            fewer_locks(settings, &Upgrade { from, to, ..Upgrade::default() }).is_some()
        };
        assert!(!warns(&settings, (18, 19)), "the default is doubled automatically");
        settings.parameters.insert("max_locks_per_transaction".into(), 64.into());
        let upgrades = [(15, 19), (17, 18), (19, 20)];
        assert_eq!(upgrades.map(|upgrade| warns(&settings, upgrade)), [true, false, false]);
    }
}
