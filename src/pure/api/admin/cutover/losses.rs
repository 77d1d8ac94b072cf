//! Names what a restore, a drill or a switch loses or stops, each with its remedy.
use crate::cluster::RaftId;
use crate::cluster::facts::sql::{Slot, Walsender};
use crate::cluster::failover::eligibility::is_promotable;
use crate::cluster::rollout::survey::Survey;
use crate::config::SynchronousMode;
use crate::postgres::slot::names_collide;

/// The most objects that one warning names.
const NAMES_MAX: usize = 10;

const RESYNCHRONIZE: &str = "afterwards, create the slot again and let the consumer copy its data \
    again; on a subscriber, empty the tables and recreate the subscription";
const STANDBY: &str = "a standby cluster follows the switch and stops serving the abandoned \
    commits, and any other standby needs a rewind or a new copy";

/// The objects in the databases that do not survive a restore or an undo.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// Each as `database.schema.table`.
    pub unlogged_tables: Vec<String>,
    pub subscriptions: Vec<String>,
}

/// Returns the warnings about the contents of the databases, or about the failure to read them.
pub fn of_databases(found: Result<Inventory, String>, is_undo: bool) -> Vec<String> {
    const UNLOGGED: &str = "save the rows that you need with pg_dump first";
    const SUBSCRIPTION: &str = "may silently skip the changes that it applied in the abandoned \
        commits; after the switch, empty its tables and create it again";
    let Inventory { unlogged_tables, subscriptions } = match found {
        Ok(inventory) => inventory,
        Err(why) => {
            return vec![
                format!("could not list the unlogged tables and subscriptions: {why}"),
                format!("every unlogged table is empty after the switch; {UNLOGGED}"),
                format!("any subscription {SUBSCRIPTION}"),
            ];
        }
    };
    let unlogged = match unlogged_tables.is_empty() {
        // The reserve is stopped, and may have tables that the current data lacks.
        true => is_undo.then(|| "any unlogged table of the reserve is empty after the undo".into()),
        false => Some(format!(
            "these unlogged tables are empty after the switch, and no undo brings their rows back: \
             {}; {UNLOGGED}",
            listed(&unlogged_tables)
        )),
    };
    let subscriptions =
        subscriptions.iter().map(|it| format!("the subscription {it} {SUBSCRIPTION}"));
    unlogged.into_iter().chain(subscriptions).collect()
}

fn listed(names: &[String]) -> String {
    let shown = names[..names.len().min(NAMES_MAX)].join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// Names the slots and the replication clients that a restore or an undo affects.
pub(super) fn of_consumers(survey: &Survey, is_undo: bool) -> Vec<String> {
    let Ok((_, sql)) = survey.running(survey.leader) else {
        return vec![
            "could not list the slots and subscribers, because no primary responds; after the \
             switch, each subscriber and each standby without Surus must copy its data again"
                .into(),
        ];
    };
    let is_member = |name: &str| survey.servers().any(|(_, it)| names_collide(&it.name, name));
    let describe = |Slot { name, physical, active, .. }: &Slot| match is_undo {
        // The client of an active physical slot is named below.
        _ if *physical && (*active || is_member(name)) => None,
        _ if *physical => {
            Some(format!("the switch loses the position of the physical slot {name}; {STANDBY}"))
        }
        false => Some(format!(
            "the switch loses the logical slot {name}, so its subscriber or other consumer stops \
             and keeps the abandoned changes; {RESYNCHRONIZE}"
        )),
        true => Some(format!(
            "the undo drops the logical slot {name}, because its subscriber or other consumer \
             would silently miss new commits; {RESYNCHRONIZE}"
        )),
    };
    let is_logical = |name: &str| sql.slots.iter().any(|it| !it.physical && it.name == name);
    let names = sql.replication.iter().map(|sender| sender.application_name.as_str());
    let clients = names
        .filter(|name| !is_member(name) && !is_logical(name))
        .map(|name| format!("the replication client {name} is not a member; {STANDBY}"));
    sql.slots.iter().filter_map(describe).chain(clients).collect()
}

/// Describes the effect on commits if the replica `id` is the last synchronous standby and stops.
pub(super) fn of_last_synchronous(survey: &Survey, id: RaftId) -> Option<String> {
    let (name, senders) = (survey.name(id), &survey.running(survey.leader).ok()?.1.replication);
    if survey.dynamic.synchronous_mode == SynchronousMode::Off {
        // The operator's synchronous_standby_names applies, which Surus does not change.
        let counts = |it: &&Walsender| ["sync", "quorum", "potential"].contains(&&*it.sync_state);
        let listed: Vec<_> = senders.iter().filter(counts).map(|it| &it.application_name).collect();
        return (listed == [name]).then(|| {
            format!("{name} is the only synchronous standby, so commits wait until it returns")
        });
    }
    let is_listed = survey.cluster.sync.iter().flat_map(|it| &it.sync_standby).any(|it| it == name);
    let has_substitute = survey.replicas().any(|(other, member)| {
        other != id && !member.tags.nosync() && survey.check_server(other, u64::MAX).is_ok()
    });
    (is_listed && !has_substitute).then(|| {
        format!(
            "{name} is the only synchronous standby, so commits are stored on one machine and no \
             failover is possible until it returns"
        )
    })
}

/// Describes the risk while the replica `id` is out of service for a restore or a drill.
pub(super) fn of_absence(survey: &Survey, id: RaftId) -> Option<String> {
    survey.running(survey.leader).ok()?;
    let can_lead = |other: RaftId| {
        survey.running(other).is_ok_and(|(facts, _)| is_promotable(facts, survey.cluster))
    };
    let has_successor = survey.replicas().any(|(other, _)| other != id && can_lead(other));
    let risk = of_last_synchronous(survey, id).or_else(|| {
        let name = survey.name(id);
        (!has_successor).then(|| format!("no failover is possible until {name} returns"))
    })?;
    Some(format!("{risk}; to avoid this, add a replica"))
}
