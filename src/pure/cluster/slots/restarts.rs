//! Staggers the replica restarts that are needed to activate copied logical slots.
use std::collections::BTreeMap;

use crate::cluster::facts::{Facts, Phase};
use crate::cluster::{Millis, RaftId};

/// Interval between the slot restarts of two replicas, in ms. It is long enough for each replica to
/// learn of the other's restart.
const STAGGER_MS: Millis = 1_500;
/// Minimum interval between two restarts of a replica for the same slot, in ms.
const RESTART_AGAIN_MS: Millis = 60_000;
/// How often that interval doubles while the restarts do not give a lasting copy (P12).
const DOUBLINGS_MAX: u32 = 6;

/// The properties of a slot that only a new copy can change: its plugin, its database, and whether
/// it has two-phase decoding.
type Definition = (String, String, bool);

/// The restarts for one definition of a slot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Attempts {
    definition: Option<Definition>,
    /// The time of the last restart.
    last: Option<Millis>,
    doublings: u32,
}

impl Attempts {
    /// Returns true if the last restart was less than this number of intervals ago.
    fn is_within(&self, intervals: u64, now: Millis) -> bool {
        self.last.is_some_and(|at| now < at + intervals * (RESTART_AGAIN_MS << self.doublings))
    }
}

/// Tracks a replica's past restarts and the slots that are waiting for the next restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restarts {
    /// Since when slots have been waiting for a restart (CLOCK_BOOTTIME, ms), if any are.
    waits_since: Option<Millis>,
    /// The slots that are waiting, or for which this replica was restarted recently.
    attempts: BTreeMap<String, Attempts>,
}

impl Restarts {
    /// Returns true if this replica should now restart for the waiting slots. `others` contains the
    /// facts of the other reachable members. `restarts_disabled` is true while automatic restarts
    /// are not allowed. Must be called in every round, even if no slot is waiting.
    pub fn is_due(
        &mut self,
        waiting_slots: &[&str],
        own: RaftId,
        others: &[&Facts],
        restarts_disabled: bool,
        now: Millis,
    ) -> bool {
        self.waits_since = (!waiting_slots.is_empty()).then(|| self.waits_since.unwrap_or(now));
        self.attempts.retain(|name, it| waiting_slots.contains(&&**name) || it.is_within(2, now));
        let Some(since) = self.waits_since else { return false };
        let mut again = true;
        for name in waiting_slots {
            let (attempts, definition) =
                (self.attempts.entry((*name).to_owned()).or_default(), definition(others, name));
            // A copy of a slot that has changed repeats no earlier attempt.
            if definition.is_some() && definition != attempts.definition {
                *attempts = Attempts { definition, ..Attempts::default() };
            }
            again &= attempts.is_within(1, now);
        }
        let restarts = |facts: &&Facts| matches!(facts.phase, Phase::Restarting | Phase::Promoting);
        let waits_too = |facts: &&&Facts| !facts.nofailover() && lacks(facts, waiting_slots);
        let before_us = others.iter().filter(|facts| facts.raft_id < own).filter(waits_too);
        let early = now < since + STAGGER_MS * before_us.count() as Millis;
        !early && !again && !restarts_disabled && !others.iter().any(restarts)
    }

    /// Records that this replica is restarting for these slots.
    pub fn record_restart(&mut self, waiting_slots: &[&str], now: Millis) {
        for name in waiting_slots {
            let attempts = self.attempts.entry((*name).to_owned()).or_default();
            let is_repeated = attempts.last.is_some() && !attempts.is_within(1, now);
            attempts.doublings = (attempts.doublings + u32::from(is_repeated)).min(DOUBLINGS_MAX);
            attempts.last = Some(now);
        }
    }
}

/// Returns the definition of the primary's slot, if a primary reports it.
fn definition(members: &[&Facts], name: &str) -> Option<Definition> {
    let primaries = members.iter().filter_map(|it| it.sql.as_ref()).filter(|sql| !sql.in_recovery);
    let slot = primaries.flat_map(|sql| &sql.slots).find(|slot| slot.name == name)?;
    Some((slot.plugin.clone(), slot.database.clone(), slot.two_phase))
}

/// Returns true if the member is a replica that lacks one of these slots.
fn lacks(facts: &Facts, names: &[&str]) -> bool {
    let replica = facts.sql.as_ref().filter(|sql| sql.in_recovery);
    let has = |name: &str| replica.is_some_and(|sql| sql.slots.iter().any(|s| s.name == name));
    replica.is_some() && names.iter().any(|name| !has(name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::facts::sql::{Slot, SqlFacts};

    fn replica(raft_id: RaftId, tags: &serde_json::Value) -> Facts {
        let sql = Some(SqlFacts { in_recovery: true, ..SqlFacts::default() });
        Facts { raft_id, tags: tags.into(), sql, ..Facts::default() }
    }

    /// Another replica that lacks the slot delays this one by a single interval, and not at all if
    /// it is tagged nofailover.
    #[test]
    fn replica_waits_one_interval_per_earlier_replica() {
        let due = |other: &Facts, after: Millis| {
            let mut restarts = Restarts::default();
            let first = restarts.is_due(&["cdc"], 2, &[other], false, 1_000);
            (first, restarts.is_due(&["cdc"], 2, &[other], false, 1_000 + after))
        };
        let (first, second) = (replica(1, &json!({})), replica(3, &json!({})));
        assert_eq!(due(&first, STAGGER_MS - 1), (false, false));
        assert_eq!(due(&first, STAGGER_MS), (false, true));
        assert_eq!(due(&second, 0), (true, true));
        assert_eq!(due(&replica(1, &json!({"nofailover": true})), 0), (true, true));
    }

    /// Otherwise no replica might be left to serve reads or to acknowledge commits.
    #[test]
    fn replicas_do_not_restart_concurrently() {
        let due = |phase| {
            let other = Facts { phase, ..replica(3, &json!({})) };
            Restarts::default().is_due(&["cdc"], 2, &[&other], false, 1_000)
        };
        assert!(due(Phase::Following) && !due(Phase::Restarting) && !due(Phase::Promoting));
    }

    #[test]
    fn replica_restarts_at_most_once_a_minute_per_slot() {
        let mut restarts = Restarts::default();
        let mut is_due = |waiting_slots: &[&str], paused: bool, now: Millis| {
            let due = restarts.is_due(waiting_slots, 1, &[], paused, now);
            if due {
                restarts.record_restart(waiting_slots, now);
            }
            due
        };
        assert!(!is_due(&[], false, 1_000) && !is_due(&["cdc"], true, 1_000));
        assert!(is_due(&["cdc"], false, 2_000));
        assert!(!is_due(&["cdc"], false, 1_999 + RESTART_AGAIN_MS));
        assert!(is_due(&["cdc", "new"], false, 3_000), "another slot is waiting");
        assert!(is_due(&["cdc"], false, 3_000 + RESTART_AGAIN_MS));
        assert!(!is_due(&["cdc"], false, 2_999 + 3 * RESTART_AGAIN_MS), "the interval has doubled");
        assert!(is_due(&["cdc"], false, 3_000 + 3 * RESTART_AGAIN_MS));
    }

    #[test]
    fn changed_slot_permits_one_more_restart() {
        let mut restarts = Restarts::default();
        let mut restarts_at = |now, two_phase| {
            let slot = Slot { name: "cdc".into(), two_phase, ..Slot::default() };
            let sql = Some(SqlFacts { slots: vec![slot], ..SqlFacts::default() });
            let primary = Facts { sql, ..Facts::default() };
            let is_due = restarts.is_due(&["cdc"], 2, &[&primary], false, now);
            restarts.record_restart(&["cdc"], now);
            is_due
        };
        let rounds = [(0, false), (1_000, false), (2_000, true), (3_000, true)];
        assert_eq!(rounds.map(|(now, it)| restarts_at(now, it)), [true, false, true, false]);
    }
}
