//! Checks I-SL for logical slots. A consumer receives every change, or has to resynchronize only if
//! another member was the leader in the meantime. No copy of its slot retains WAL forever.
use crate::model::consumer::Consumer;
use crate::model::host::Host;
use crate::postgres::slots::LogicalSlot;
use crate::postgres::wal::{Wal, lsn_of};
use surus_pure::postgres::wal::lsn::Lsn;

/// Reports a change that the consumer would never receive through this slot.
pub fn skipped(consumer: &Consumer, name: &str, slot: &LogicalSlot, wal: &Wal) -> Option<String> {
    let is_missing = |at: &usize| wal.id(*at).is_some_and(|id| !consumer.has(id));
    let at = (0..slot.confirmed).find(is_missing)?;
    let confirmed = slot.confirmed;
    Some(format!("slot {name} starts after record {confirmed}, but its consumer lacks record {at}"))
}

/// Reports a slot that is missing on the leader of this epoch, although no other member has held
/// the lease since the consumer last read from this host.
pub fn dropped_slot(
    consumer: &Consumer,
    name: &str,
    (host, epoch): (&Host, u64),
) -> Option<String> {
    let (from, then) = consumer.served_by?;
    (from == host.at && epoch <= then + 1)
        .then(|| format!("{} is the leader again but has dropped its slot {name}", host.name))
}

/// Reports a slot copy that a maintenance round left behind the leader's slot, although the replica
/// has replayed the WAL up to that position.
pub fn stale_copy(host: &Host, replayed: Lsn) -> Option<String> {
    let core = &host.daemon.as_ref()?.core;
    let leader = core.cluster().lease.as_ref()?.holder;
    let theirs =
        core.received_facts().get(&leader)?.facts.sql.as_ref().filter(|sql| !sql.in_recovery)?;
    let copies = &host.postgres.cluster()?.slots.logical;
    copies.iter().find_map(|(name, copy)| {
        let slot = theirs.slots.iter().find(|slot| slot.name == *name)?;
        let to = slot.confirmed_flush_lsn.min(replayed);
        (lsn_of(copy.confirmed) < to).then(|| {
            format!(
                "{} leaves its copy of slot {name} at {} instead of advancing it to {to}",
                host.name,
                lsn_of(copy.confirmed)
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use surus_pure::config::Decoding;

    #[test]
    fn slot_ahead_of_consumer_is_reported() {
        let mut wal = Wal::default();
        (0..9).for_each(|id| wal.push(1, id));
        let of = Decoding { database: String::new(), plugin: String::new() };
        let at = |confirmed| LogicalSlot::new(of.clone(), confirmed);
        let mut consumer = Consumer::default();
        consumer.begin(&at(3), &wal);
        consumer.read(&mut at(3), &wal, 5);
        let skips = |slot: LogicalSlot| skipped(&consumer, "cdc", &slot, &wal).is_some();
        assert!(!skips(at(2)), "receiving changes twice is allowed");
        assert!(!skips(at(5)) && skips(at(6)));
    }
}
