//! Decides how replication slots are maintained. Slots that no member and no configuration claims
//! would retain WAL until the disk is full. The slots on a replica track the leader's slots, so
//! that a member that is down during a leader change can resume where it stopped.
pub mod cascade;
pub mod consumer_gap;
pub mod logical;
pub mod replica;
pub mod restarts;
pub mod retention;
pub mod successor;
pub mod synchronization;
pub mod synchronized;
pub mod undeclared;
pub mod unusable;
pub mod watch;

use std::collections::{BTreeMap, BTreeSet};

use super::Millis;
use super::facts::sql::{Slot, SqlFacts};
use crate::config::Dynamic;
use crate::postgres::wal::lsn::Lsn;

/// The action required on a local slot that is kept for another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Create the slot with WAL reserved from the last restartpoint.
    Make,
    /// Drop and recreate the slot, because its position is invalid.
    Remake,
    /// Advance the slot to this LSN.
    Advance(Lsn),
}

/// Returns the next action for a slot that the leader keeps for another node. `has` is the LSN up
/// to which that node has flushed the leader's WAL, or `None` if unknown. A cascading member never
/// uses its slot on the leader, so the slot would otherwise retain WAL indefinitely (SL-3, SL-42).
pub fn leaders_step(own: Option<&Slot>, has: Option<Lsn>) -> Option<Step> {
    let Some(own) = own else { return Some(Step::Make) };
    if own.active || !own.physical {
        return None;
    }
    if own.lost || own.restart_lsn == Lsn(0) {
        return Some(Step::Remake);
    }
    has.filter(|at| *at > own.restart_lsn).map(Step::Advance)
}

/// Returns the LSN up to which a standby has flushed this primary's WAL, or `None` if it reports no
/// position or is on another timeline.
pub fn flushed_position(theirs: Option<&SqlFacts>, ours: &SqlFacts) -> Option<Lsn> {
    let theirs = theirs.filter(|sql| sql.in_recovery && sql.timeline == ours.timeline)?;
    Some(theirs.position()).filter(|at| *at > Lsn(0))
}

/// Returns the next action for an inactive slot on a replica. `leaders` is the position of the
/// leader's slot of the same name, or `None` if no such slot retains WAL. `redo` is the start of
/// the last local restartpoint, before which WAL may have been removed. A slot cannot be advanced
/// beyond `replayed`, and is never advanced beyond the leader's slot (SL-3, SL-41).
pub fn replicas_step(
    own: Option<&Slot>,
    leaders: Option<Lsn>,
    redo: Lsn,
    replayed: Lsn,
) -> Option<Step> {
    let Some(own) = own else { return Some(Step::Make) };
    if own.active || !own.physical {
        return None;
    }
    let too_far = leaders.is_some_and(|at| own.restart_lsn > at && own.restart_lsn > redo);
    if own.lost || own.restart_lsn == Lsn(0) || too_far {
        return Some(Step::Remake);
    }
    let to = leaders.unwrap_or(redo).min(replayed);
    (to > own.restart_lsn).then_some(Step::Advance(to))
}

/// The unclaimed slots with the time at which each was first seen, and the slots that were reported
/// again after half of `member_slots_ttl`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Orphans(BTreeMap<String, Millis>, BTreeSet<String>);

impl Orphans {
    /// Finds inactive slots that neither a member nor the dynamic configuration claims. Returns the
    /// slots to report and the slots to drop. A slot is reported when it is first seen and again
    /// after half of its time. Logical slots are considered only if the `slots` section created
    /// them, as indicated by the predicate (SL-5, SL-43). During a pause nothing is returned, and
    /// all timers restart afterwards (PA-43).
    pub fn poll(
        &mut self,
        paused: bool,
        slots: &[Slot],
        known: &[&str],
        was_created: &dyn Fn(&str) -> bool,
        dynamic: &Dynamic,
        now: Millis,
    ) -> (Vec<String>, Vec<String>) {
        if paused {
            *self = Orphans::default();
            return Default::default();
        }
        let is_claimed = |slot: &Slot| {
            known.contains(&slot.name.as_str()) || slot.is_ignored(&dynamic.ignored_slots)
        };
        let ours = |slot: &Slot| slot.physical || was_created(&slot.name);
        let orphan = |slot: &&Slot| ours(slot) && !slot.active && !is_claimed(slot);
        let names: Vec<&String> = slots.iter().filter(orphan).map(|slot| &slot.name).collect();
        self.0.retain(|name, _| names.contains(&name));
        self.1.retain(|name| self.0.contains_key(name));
        let new: Vec<String> = names
            .iter()
            .filter(|name| !self.0.contains_key(**name))
            .map(|n| (*n).clone())
            .collect();
        self.0.extend(new.iter().map(|name| (name.clone(), now)));
        let over = |since: &Millis| now >= since + dynamic.member_slots_ttl_ms;
        let half = |since: &Millis| now >= since + dynamic.member_slots_ttl_ms / 2;
        let (mut to_report, mut due) = (new, Vec::new());
        for (name, since) in &self.0 {
            if over(since) {
                due.push(name.clone());
            } else if half(since) && self.1.insert(name.clone()) {
                to_report.push(name.clone());
            }
        }
        (to_report, due)
    }

    /// Returns the time in ms until this slot is dropped, unless it is claimed.
    pub fn remaining_ms(&self, name: &str, dynamic: &Dynamic, now: Millis) -> Millis {
        let since = self.0.get(name).copied().unwrap_or(now);
        (since + dynamic.member_slots_ttl_ms).saturating_sub(now)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn slot(name: &str, active: bool, physical: bool) -> Slot {
        Slot { name: name.into(), active, physical, ..Slot::default() }
    }

    /// The leader's slot is at 50, the last local restartpoint at 20, and replay at 60.
    /// Spec: SL-3, SL-41.
    #[test]
    fn replica_slot_tracks_leader_slot() {
        let at = |restart_lsn| Slot { restart_lsn: Lsn(restart_lsn), ..slot("n3", false, true) };
        let next = |own: &Slot, leaders: Option<u64>| {
            replicas_step(Some(own), leaders.map(Lsn), Lsn(20), Lsn(60))
        };
        assert_eq!(replicas_step(None, Some(Lsn(50)), Lsn(20), Lsn(60)), Some(Step::Make));
        assert_eq!(next(&at(20), Some(50)), Some(Step::Advance(Lsn(50))));
        assert_eq!(next(&at(50), Some(50)), None);
        assert_eq!(next(&at(20), Some(70)), Some(Step::Advance(Lsn(60))), "not beyond replay");
        assert_eq!(
            next(&at(55), Some(50)),
            Some(Step::Remake),
            "a stale slot from when this node was the leader"
        );
        assert_eq!(next(&at(20), Some(10)), None, "no older WAL is available here");
        assert_eq!(next(&at(0), Some(50)), Some(Step::Remake), "the slot retains no WAL");
        assert_eq!(
            next(&at(10), None),
            Some(Step::Advance(Lsn(20))),
            "the leader has no such slot"
        );
        assert_eq!(next(&Slot { active: true, ..at(20) }, Some(50)), None);
        assert_eq!(next(&Slot { lost: true, ..at(20) }, Some(50)), Some(Step::Remake));
        let logical = Slot { physical: false, ..at(20) };
        assert_eq!(next(&logical, Some(50)), None);
        assert_eq!(leaders_step(Some(&logical), Some(Lsn(50))), None);
    }

    /// Spec: SL-4, SL-42.
    #[test]
    fn leader_slot_releases_wal_that_member_has() {
        let at = |restart_lsn| Slot { restart_lsn: Lsn(restart_lsn), ..slot("n3", false, true) };
        assert_eq!(leaders_step(None, None), Some(Step::Make));
        assert_eq!(leaders_step(Some(&at(20)), Some(Lsn(50))), Some(Step::Advance(Lsn(50))));
        assert_eq!(leaders_step(Some(&at(50)), Some(Lsn(50))), None);
        assert_eq!(leaders_step(Some(&at(60)), Some(Lsn(50))), None, "never backwards");
        assert_eq!(
            leaders_step(Some(&at(20)), None),
            None,
            "the member is down and will need the WAL"
        );
        assert_eq!(leaders_step(Some(&Slot { active: true, ..at(20) }), Some(Lsn(50))), None);
        assert_eq!(leaders_step(Some(&Slot { lost: true, ..at(20) }), None), Some(Step::Remake));
        assert_eq!(leaders_step(Some(&at(0)), None), Some(Step::Remake), "the slot retains no WAL");
    }

    #[test]
    fn flushed_position_requires_standby_on_same_timeline() {
        let ours = SqlFacts { timeline: 3, ..SqlFacts::default() };
        let theirs = |in_recovery, timeline, at| {
            let sql =
                SqlFacts { in_recovery, timeline, receive_lsn: Lsn(at), ..SqlFacts::default() };
            flushed_position(Some(&sql), &ours)
        };
        assert_eq!(theirs(true, 3, 70), Some(Lsn(70)));
        assert_eq!(theirs(true, 2, 70), None);
        assert_eq!(theirs(false, 3, 70), None);
        assert_eq!(theirs(true, 3, 0), None);
        assert_eq!(flushed_position(None, &ours), None);
    }

    /// Spec: A-3, P-10, PA-43, SL-7, SL-43.
    #[test]
    fn unclaimed_slot_is_dropped_after_ttl() {
        let dynamic = Dynamic::from_value(Some(&json!({"member_slots_ttl": 60,
            "ignore_slots": [{"name": "backup", "type": "physical"}, {"name": "x", "database": "d"},
                             {"plugin": "wal2json"}]})));
        assert_eq!(dynamic.warnings, Vec::<String>::new());
        let mut orphans = Orphans::default();
        let idle = ["n2", "backup", "x", "old"].map(|name| slot(name, false, true));
        let logical = [slot("cdc", false, false), slot("gone", false, false)];
        let seen =
            |active: bool| [&idle[..], &logical[..], &[slot("tool", active, true)][..]].concat();
        let mut poll_with_pause = |paused: bool, active: bool, now: Millis| {
            let was_created = |name: &str| name == "gone";
            let (new, due) =
                orphans.poll(paused, &seen(active), &["n2"], &was_created, &dynamic, now);
            (new.join(" "), due.join(" "))
        };
        let mut poll = |active: bool, now: Millis| poll_with_pause(false, active, now);
        assert_eq!(poll(true, 0), ("x old gone".into(), "".into()));
        assert_eq!(poll(true, 29_999), ("".into(), "".into()));
        assert_eq!(
            poll(true, 30_000),
            ("gone old x".into(), "".into()),
            "half of the ttl has elapsed"
        );
        assert_eq!(poll(false, 59_000), ("tool".into(), "".into()));
        assert_eq!(poll(true, 60_000), ("".into(), "gone old x".into()));
        assert_eq!(
            poll(false, 70_000),
            ("tool".into(), "gone old x".into()),
            "the timer restarted"
        );
        assert_eq!(poll_with_pause(true, false, 80_000), ("".into(), "".into()), "paused");
        let after = ("x old gone tool".into(), "".into());
        assert_eq!(
            poll_with_pause(false, false, 90_000),
            after,
            "the timers restart after a pause"
        );
        assert_eq!(orphans.remaining_ms("old", &dynamic, 110_000), 40_000);
    }

    /// A rule without a name or a plugin matches all slots of its type.
    #[test]
    fn ignore_slots_can_match_all_physical_slots() {
        let rule = json!({"ignore_slots": [{"type": "physical"}], "member_slots_ttl": 0});
        let dynamic = Dynamic::from_value(Some(&rule));
        let slots = [slot("old", false, true)];
        assert_eq!(
            Orphans::default().poll(false, &slots, &[], &|_| false, &dynamic, 9).1,
            Vec::<String>::new()
        );
        let dynamic = Dynamic::from_value(Some(&json!({"member_slots_ttl": 0})));
        assert_eq!(Orphans::default().poll(false, &slots, &[], &|_| false, &dynamic, 9).1, ["old"]);
    }
}
