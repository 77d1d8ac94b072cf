//! Tracks the leader's physical slots, to find the clients that a leader change would strand (P11).
//!
//! A new slot cannot begin before the last restartpoint. A member that was copied or rewound while
//! a client lagged therefore lacks WAL for that client. Each replica reports its own gaps, so that
//! they are still known in the election after the leader has stopped.
use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::facts::Facts;
use crate::cluster::facts::slot_gap::{SlotClient, SlotGap};
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::state::ClusterState;
use crate::cluster::{Millis, RaftId};
use crate::config::Dynamic;
use crate::postgres::slot::slot_name;
use crate::postgres::wal::lsn::Lsn;

/// Returns the number of permanent slots in use whose clients could not continue from this member.
pub(crate) fn stranded_clients(facts: &Facts) -> usize {
    facts.slot_gaps.iter().filter(|gap| gap.client.is_protected()).count()
}

/// One member's knowledge of the cluster.
#[derive(Clone, Copy)]
pub struct Observation<'a> {
    pub own: RaftId,
    pub cluster: &'a ClusterState,
    pub dynamic: &'a Dynamic,
    /// The unexpired reports, including this member's.
    pub reports: &'a [&'a Facts],
    /// The size of a WAL segment.
    pub segment_bytes: u64,
    pub now: Millis,
}

impl<'a> Observation<'a> {
    pub(crate) fn report(&self, id: RaftId) -> Option<&'a Facts> {
        self.reports.iter().copied().find(|facts| facts.raft_id == id)
    }
}

#[derive(Clone, Debug)]
struct WatchedSlot {
    restart_lsn: Lsn,
    client: SlotClient,
    /// When this daemon saw the client disconnect, for `member_slots_ttl` after that time.
    disconnected_at: Option<Millis>,
    /// Whether the client was disconnected or more than `maximum_lag_on_failover` behind.
    lags: bool,
}

/// The permanent slots and the streaming members' slots, as a leader last reported them.
#[derive(Clone, Debug, Default)]
pub struct SlotWatch {
    slots: BTreeMap<String, WatchedSlot>,
    /// Whether that leader was this member.
    is_own: bool,
    segment_bytes: u64,
}

impl SlotWatch {
    /// Records the leader's slots. The previous slots are kept while no leader reports any.
    pub fn observe(&mut self, seen: &Observation) {
        let Some(holder) = seen.cluster.lease.as_ref().map(|lease| lease.holder) else { return };
        let Some(sql) = seen.report(holder).and_then(|facts| facts.sql.as_ref()) else { return };
        let watch = |slot: &Slot| Some((slot.name.clone(), self.watch(slot, sql, seen)?));
        let slots = sql.slots.iter().filter(|slot| retains_wal(slot)).filter_map(watch).collect();
        *self = SlotWatch { slots, is_own: holder == seen.own, segment_bytes: seen.segment_bytes };
    }

    fn watch(&self, slot: &Slot, leader: &SqlFacts, seen: &Observation) -> Option<WatchedSlot> {
        let disconnected_at = match self.slots.get(&slot.name).filter(|_| !slot.active) {
            Some(known) if known.client == SlotClient::Connected => Some(seen.now),
            known => known.and_then(|known| known.disconnected_at),
        };
        let disconnected_at =
            disconnected_at.filter(|at| seen.now < at + seen.dynamic.member_slots_ttl_ms);
        // Another daemon may have seen the client before this daemon started.
        let remembers = |it: &&Facts| it.disconnected_slots.contains(&slot.name);
        let is_owner = |it: &&Facts| it.sql.is_some() && slot_name(&it.name) == slot.name;
        let client = match () {
            () if seen.reports.iter().any(is_owner) => slot.active.then_some(SlotClient::Member)?,
            () if !seen.dynamic.permanent_slots.iter().any(|it| it.name == slot.name) => {
                return None;
            }
            () if slot.active => SlotClient::Connected,
            () if disconnected_at.is_some() || seen.reports.iter().any(remembers) => {
                SlotClient::Disconnected
            }
            () => SlotClient::Absent,
        };
        let lags = !slot.active
            || slot.retained_bytes(leader.position()) > seen.dynamic.maximum_lag_on_failover;
        Some(WatchedSlot { restart_lsn: slot.restart_lsn, client, disconnected_at, lags })
    }

    /// Adds this member's gaps and the disconnections that it has seen to its report.
    pub(crate) fn describe(&self, facts: &mut Facts) {
        for (name, slot) in &self.slots {
            if slot.disconnected_at.is_some() {
                facts.disconnected_slots.push(name.clone());
            }
            if let Some(bytes) = self.missing_bytes(name, slot, facts) {
                let gap = SlotGap { slot: name.clone(), bytes, client: slot.client };
                facts.slot_gaps.push(gap);
            }
        }
    }

    fn missing_bytes(&self, name: &str, leaders: &WatchedSlot, own: &Facts) -> Option<u64> {
        let sql = own.sql.as_ref().filter(|sql| sql.in_recovery && !self.is_own)?;
        let copy = sql.slots.iter().find(|slot| slot.name == name && retains_wal(slot));
        let from = copy.map_or(sql.redo_lsn, |slot| slot.restart_lsn).0;
        // PostgreSQL retains whole segments, and pg_receivewal confirms only whole segments.
        let bytes = Lsn(from - from.checked_rem(self.segment_bytes)?).since(leaders.restart_lsn);
        let streams_here = copy.is_some_and(|slot| slot.active);
        (bytes > 0 && !streams_here && !own.nofailover() && name != slot_name(&own.name))
            .then_some(bytes)
    }

    /// Returns a warning for each permanent slot that a stop of this daemon leaves behind.
    ///
    /// The server's WAL ends at `end`. The clients of the slots in `served` have received all WAL
    /// during the shutdown. A replica warns only if it `is_last` of the running servers.
    pub fn stop_warnings(&self, end: Lsn, served: &BTreeSet<String>, is_last: bool) -> Vec<String> {
        let is_behind = |(name, slot): &(&String, &WatchedSlot)| {
            slot.client != SlotClient::Member
                && slot.restart_lsn < end
                && !served.contains(*name)
                && (self.is_own || is_last && slot.lags)
        };
        let warning = |(name, slot): (&String, &WatchedSlot)| {
            format!(
                "the client of the permanent slot \"{name}\" may be up to {} kB of WAL behind, and \
                 can catch up only while this cluster runs; before you promote a standby cluster, \
                 run `surus ctl demote-cluster` on this cluster, or commits may be lost",
                end.since(slot.restart_lsn).div_ceil(1024)
            )
        };
        self.slots.iter().filter(is_behind).map(warning).collect()
    }
}

fn retains_wal(slot: &Slot) -> bool {
    slot.physical && !slot.lost && slot.restart_lsn > Lsn(0)
}

#[cfg(test)]
mod tests;
