//! Finds a standby cluster's slot on the listed hosts from which the cluster does not stream.
//!
//! Such a slot is harmless if the other site advances it, as Surus and Patroni do for the copies of
//! a permanent slot. Only a slot that stays behind is reported.
use std::collections::BTreeMap;

use crate::cluster::Millis;
use crate::cluster::facts::RemoteFacts;
use crate::postgres::version::{Feature, Version};
use crate::postgres::wal::DEFAULT_SEGMENT_BYTES;
use crate::postgres::wal::lsn::Lsn;
use crate::quoting::drop_slot;

/// The shortest interval between two surveys.
const SURVEY_INTERVAL_MS: Millis = 10_000;
/// The time within which the other site advances a copy: three times the default `loop_wait`.
const STANDSTILL_MS: Millis = 30_000;

/// Returns true if a replication connection to this host can read a slot's position.
pub fn has_read_command(host: &RemoteFacts) -> bool {
    Version(host.server_version).has(Feature::READ_REPLICATION_SLOT)
}

/// The slot on one host.
#[derive(Clone, Debug)]
pub struct SlotOnHost {
    pub host: String,
    pub restart_lsn: Lsn,
    /// The end of the WAL that both that host and this cluster have.
    pub shared_end: Lsn,
}

#[derive(Debug, Default)]
pub struct UnusedSlots {
    surveyed_at: Option<Millis>,
    /// For each host whose slot is behind, its position and the time at which it was first there.
    behind: BTreeMap<String, (Lsn, Millis)>,
}

impl UnusedSlots {
    pub fn is_survey_due(&self, now: Millis) -> bool {
        self.surveyed_at.is_none_or(|at| now >= at + SURVEY_INTERVAL_MS)
    }

    pub fn record(&mut self, now: Millis, found: Vec<SlotOnHost>) {
        let earlier = std::mem::take(&mut self.behind);
        for slot in found {
            if slot.shared_end.since(slot.restart_lsn) >= DEFAULT_SEGMENT_BYTES {
                let unmoved = earlier.get(&slot.host).filter(|(at, _)| *at == slot.restart_lsn);
                self.behind.insert(slot.host, unmoved.copied().unwrap_or((slot.restart_lsn, now)));
            }
        }
        self.surveyed_at = Some(now);
    }

    /// Returns a message for each host on which the slot `name` retains WAL needlessly.
    pub fn problems(&self, name: &str) -> Vec<String> {
        let stands_still = |since: Millis| self.surveyed_at >= Some(since + STANDSTILL_MS);
        let unused = self.behind.iter().filter(|(_, (_, since))| stands_still(*since));
        let describe = |host: &String| {
            format!(
                "the unused slot `{name}` on {host} retains WAL that this cluster already has, and \
                 can hold back VACUUM; if nothing else needs it, run `{}` on that host",
                drop_slot(name)
            )
        };
        unused.map(|(host, _)| describe(host)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Surveys a slot every 15 s. The positions are in segments, and the WAL ends at segment 9.
    fn is_reported<const N: usize>(positions: [u64; N]) -> bool {
        let mut slots = UnusedSlots::default();
        for (now, position) in (0..).step_by(15_000).zip(positions) {
            let [restart_lsn, shared_end] = [position, 9].map(|it| Lsn(it * DEFAULT_SEGMENT_BYTES));
            assert!(slots.is_survey_due(now));
            slots.record(now, vec![SlotOnHost { host: "s:5432".into(), restart_lsn, shared_end }]);
            assert!(!slots.is_survey_due(now + 1));
        }
        !slots.problems("site").is_empty()
    }

    #[test]
    fn only_a_slot_that_stays_behind_is_reported() {
        assert!(is_reported([2, 2, 2]));
        assert!(!is_reported([2, 2]), "the other site may not have advanced its copy yet");
        assert!(!is_reported([2, 2, 3]), "the other site advances the copy");
        assert!(!is_reported([9, 9, 9]), "the other site is idle");
    }
}
