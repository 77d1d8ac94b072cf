//! Selects the logical slots that are copied to the replicas although `slots` does not list them.
//!
//! Such a slot belongs to its consumer. Surus never creates it, and drops it on a primary only if
//! the consumer could not resume from it after a promotion.
use crate::cluster::facts::sql::Slot;
use crate::config::Dynamic;
use crate::postgres::wal::lsn::Lsn;

/// Returns true if undeclared slots are copied. A standby cluster has no primary to decode on.
/// Without the members' slots, the primary does not retain the catalog rows that a copy needs.
pub fn are_copied(dynamic: &Dynamic) -> bool {
    dynamic.safe_defaults
        && dynamic.standby_cluster.is_none()
        && dynamic.postgresql.use_slots != Some(false)
}

/// Returns true for a logical slot that neither `slots` nor `ignore_slots` lists, while such slots
/// are copied.
pub fn is_undeclared(slot: &Slot, dynamic: &Dynamic) -> bool {
    are_copied(dynamic)
        && !slot.physical
        && !slot.temporary
        && !slot.is_ignored(&dynamic.ignored_slots)
        && dynamic.permanent_slots.iter().all(|declared| declared.name != slot.name)
}

/// Returns true for a primary's undeclared slot that needs copies. A slot has no confirmed position
/// until its creation is complete, and PostgreSQL would delete a copy from that time.
pub(crate) fn needs_copies(slot: &Slot, dynamic: &Dynamic) -> bool {
    is_undeclared(slot, dynamic) && is_lasting(slot) && slot.confirmed_flush_lsn != Lsn(0)
}

/// Returns true for a valid logical slot whose consumer would return after a change of primary.
pub(crate) fn is_lasting(slot: &Slot) -> bool {
    !slot.physical && !slot.temporary && !slot.lost && !synchronizes_table(&slot.name)
}

/// Returns true for `pg_SUBSCRIPTION_sync_TABLE_SYSTEM`, with which a subscriber of version 14 or
/// later copies one table. Earlier versions use a temporary slot.
fn synchronizes_table(name: &str) -> bool {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
    match name.split('_').collect::<Vec<_>>()[..] {
        ["pg", subscription, "sync", table, system] => {
            [subscription, table, system].into_iter().all(is_number)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests;
