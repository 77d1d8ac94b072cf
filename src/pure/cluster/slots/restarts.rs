//! The restarts by which copied logical slots take effect on a replica: one replica after the other.
use std::collections::BTreeMap;

use crate::cluster::facts::{Facts, Phase};
use crate::cluster::{Millis, RaftId};

/// Pause between the restarts of two replicas for their slots, in ms: until then each has heard of the
/// other's.
const TURN_MS: Millis = 1_500;
/// Least time between two restarts of one replica for the same slot, in ms.
const RESTART_AGAIN_MS: Millis = 60_000;

/// The restarts of one replica, and the slots that wait for the next.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restarts {
    /// Since when slots wait for a restart (CLOCK_BOOTTIME, ms); `None`: none do.
    waits_since: Option<Millis>,
    /// The slots for which this replica was restarted, and when.
    restarted_for: BTreeMap<String, Millis>,
}

impl Restarts {
    /// True when this replica's turn has come to restart for the slots that wait. `others`: the facts of
    /// the other members that are not silent; `rests`: none is restarted by itself now. Called in every round, also while
    /// none waits.
    pub fn is_due(
        &mut self,
        waits: &[&str],
        own: RaftId,
        others: &[&Facts],
        rests: bool,
        now: Millis,
    ) -> bool {
        self.waits_since = (!waits.is_empty()).then(|| self.waits_since.unwrap_or(now));
        self.restarted_for.retain(|_, at| now < *at + RESTART_AGAIN_MS);
        let Some(since) = self.waits_since else { return false };
        let again = waits.iter().all(|name| self.restarted_for.contains_key(*name));
        let restarts = |facts: &&Facts| matches!(facts.phase, Phase::Restarting | Phase::Promoting);
        let waits_too = |facts: &&&Facts| !facts.nofailover() && lacks(facts, waits);
        let before_us = others.iter().filter(|facts| facts.raft_id < own).filter(waits_too);
        let early = now < since + TURN_MS * before_us.count() as Millis;
        !early && !again && !rests && !others.iter().any(restarts)
    }

    /// This replica restarts now, for these slots.
    pub fn note(&mut self, waits: &[&str], now: Millis) {
        self.restarted_for.extend(waits.iter().map(|name| ((*name).to_owned(), now)));
    }
}

/// True for a replica without one of these slots.
fn lacks(facts: &Facts, names: &[&str]) -> bool {
    let replica = facts.sql.as_ref().filter(|sql| sql.in_recovery);
    let has = |name: &str| replica.is_some_and(|sql| sql.slots.iter().any(|s| s.name == name));
    replica.is_some() && names.iter().any(|name| !has(name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::facts::sql::SqlFacts;

    fn replica(raft_id: RaftId, tags: &serde_json::Value) -> Facts {
        let sql = Some(SqlFacts { in_recovery: true, ..SqlFacts::default() });
        Facts { raft_id, tags: tags.into(), sql, ..Facts::default() }
    }

    /// Another one that lacks the slot counts for its turn only, and not if it never leads.
    #[test]
    fn a_replica_waits_no_longer_than_for_its_turn() {
        let due = |other: &Facts, after: Millis| {
            let mut restarts = Restarts::default();
            let first = restarts.is_due(&["cdc"], 2, &[other], false, 1_000);
            (first, restarts.is_due(&["cdc"], 2, &[other], false, 1_000 + after))
        };
        let (first, second) = (replica(1, &json!({})), replica(3, &json!({})));
        assert_eq!(due(&first, TURN_MS - 1), (false, false));
        assert_eq!(due(&first, TURN_MS), (false, true));
        assert_eq!(due(&second, 0), (true, true));
        assert_eq!(due(&replica(1, &json!({"nofailover": true})), 0), (true, true));
    }

    /// Else none would be left for readers, or to confirm commits.
    #[test]
    fn no_replica_restarts_beside_another() {
        let due = |phase| {
            let other = Facts { phase, ..replica(3, &json!({})) };
            Restarts::default().is_due(&["cdc"], 2, &[&other], false, 1_000)
        };
        assert!(due(Phase::Following) && !due(Phase::Restarting) && !due(Phase::Promoting));
    }

    #[test]
    fn a_replica_restarts_once_a_minute_for_one_slot() {
        let mut restarts = Restarts::default();
        let mut is_due = |waits: &[&str], paused: bool, now: Millis| {
            let due = restarts.is_due(waits, 1, &[], paused, now);
            if due {
                restarts.note(waits, now);
            }
            due
        };
        assert!(!is_due(&[], false, 1_000) && !is_due(&["cdc"], true, 1_000));
        assert!(is_due(&["cdc"], false, 2_000));
        assert!(!is_due(&["cdc"], false, 1_999 + RESTART_AGAIN_MS));
        assert!(is_due(&["cdc", "new"], false, 3_000), "another one waits");
        assert!(is_due(&["cdc"], false, 3_000 + RESTART_AGAIN_MS));
    }
}
