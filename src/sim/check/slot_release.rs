//! Checks I-SL for the slots that Surus drops. No member's slot may fill a WAL volume, and Surus
//! must not release a slot or its `xmin` unnecessarily.
use crate::engine::world::World;
use crate::model::retention::Feedback;
use crate::postgres::slots::Slots;
use surus_pure::cluster::Millis;
use surus_pure::consensus::Consensus;
use surus_pure::postgres::slot::{ARCHIVE_SLOT, slot_name};
use surus_pure::postgres::wal::lsn::Lsn;

/// The time within which a member's reports show that its server has started, apart from slow polls.
const REPORT_MS: Millis = 2_000;

/// A WAL volume of `size` bytes.
pub(crate) struct Volume {
    pub size: u64,
    /// The end of the WAL.
    pub end: Lsn,
    /// The end of the archived WAL, if the archiver fails.
    pub archived: Option<Lsn>,
}

impl Volume {
    /// Returns the bytes of WAL that a server with these slots cannot remove.
    pub(crate) fn used(&self, slots: &Slots) -> u64 {
        let needed = slots.rows().into_iter().map(|slot| slot.restart_lsn).chain(self.archived);
        self.end.since(needed.fold(slots.redo_lsn, Lsn::min))
    }

    /// Reports what is wrong with a round that has changed the slots from `before` to `after`.
    pub(crate) fn wrong_release(
        &self,
        core: &Consensus,
        before: &Slots,
        after: &Slots,
    ) -> Option<&'static str> {
        let is_declared =
            |name: &str| core.dynamic().permanent_slots.iter().any(|it| it.name == name);
        let is_of_member =
            |name: &str| core.cluster().members.values().any(|it| slot_name(&it.name) == name);
        let mut dropped = before.all.keys().filter(|name| !after.all.contains_key(*name));
        let mut others = after.clone();
        others
            .all
            .retain(|name, _| is_declared(name) || !is_of_member(name) && name != ARCHIVE_SLOT);
        if before.logical != after.logical || dropped.any(|name| is_declared(name)) {
            Some("a slot of the operator was dropped to free disk space")
        } else if before != after && self.used(after) >= self.used(before) {
            Some("a slot was dropped although that frees no disk space")
        } else if self.used(after) >= self.size && self.used(&others) < self.size / 2 {
            Some("the slot of a member fills the WAL volume")
        } else {
            None
        }
    }
}

/// Reports that the leader has cleared the `xmin` of a standby that may still run queries, although
/// that member has reported since the start of its server.
pub(crate) fn cleared_needed_xmin(world: &World, at: usize, feedback: Feedback) -> Option<String> {
    let (host, standby) = (&world.hosts[at], &world.hosts[feedback.standby]);
    let core = &host.daemon.as_ref()?.core;
    let heard_at = core.received_facts().get(&standby.raft_id)?.heard_at;
    let is_known = heard_at > feedback.since + REPORT_MS + 2 * world.ctx.plan.look_ms_max;
    let is_source = core.cluster().lease.as_ref().is_some_and(|lease| lease.holder == host.raft_id)
        && core.cluster().members.get(&standby.raft_id)?.tags.replicatefrom().is_none();
    (is_known && is_source && standby.postgres.is_generation(feedback.generation)).then(|| {
        format!("{} cleared the xmin that protects the queries on {}", host.name, standby.name)
    })
}
