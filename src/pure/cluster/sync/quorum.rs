//! Implements quorum commit, in which a commit waits for the fastest `n` of the synchronous
//! standbys.
//!
//! No single standby is then known to have all commits. Instead, the Raft log records a set in
//! which each commit is on all but `quorum` members, as in Patroni. Among any `quorum + 1` members
//! of the set, the one furthest ahead has all commits and may lead. Every step preserves this
//! property for earlier commits, for commits under the current setting, and for commits under the
//! next setting.
use std::collections::BTreeSet;

use super::{Look, SyncStep, former_leader, holds_all, waiting, waits_for_nobody};
use crate::config::SynchronousMode;
use crate::postgres::guc::sync_standby_names::{self, any_names, first_names};

/// A parsed `synchronous_standby_names`: commits wait for any `number` of `names`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Waits {
    number: usize,
    names: BTreeSet<String>,
}

/// The guarantee recorded in the Raft log: every commit is on all but `quorum` of these standbys.
/// If `names` is empty, only the leader is guaranteed to have the commits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Promise {
    names: BTreeSet<String>,
    quorum: usize,
}

impl Waits {
    fn of(setting: &str) -> Waits {
        let (number, names) = sync_standby_names::read(setting).unwrap_or_default();
        Waits { number, names: names.into_iter().collect() }
    }
}

impl Promise {
    /// Returns true if the guarantee also holds for commits acknowledged under this setting.
    fn covers(&self, waits: &Waits) -> bool {
        self.names.is_empty()
            || self.names.union(&waits.names).count() <= waits.number + self.quorum
    }

    /// Returns a weaker guarantee that also covers this setting. Newly added standbys are assumed
    /// to have no commits.
    fn weakened(&self, waits: &Waits) -> Promise {
        let names: BTreeSet<String> = self.names.union(&waits.names).cloned().collect();
        let added = names.len() - self.names.len();
        let quorum = (self.quorum + added).max(names.len().saturating_sub(waits.number));
        Promise { names, quorum }.or_nothing()
    }

    /// Returns the setting under which exactly the guaranteed number of standbys acknowledge each
    /// commit.
    fn waits(&self) -> Waits {
        Waits { number: self.names.len() - self.quorum, names: self.names.clone() }
    }

    /// Returns the empty guarantee if no standby is required to have a commit.
    fn or_nothing(self) -> Promise {
        if self.quorum < self.names.len() { self } else { Promise::default() }
    }
}

/// Returns the lease holder's next step in quorum mode, or while the replicated set still has a
/// quorum.
pub(super) fn next_step(look: &Look) -> Option<SyncStep> {
    let logged = look.logged();
    let quorum = logged.map_or(0, |sync| sync.quorum as usize);
    let names: BTreeSet<String> =
        logged.into_iter().flat_map(|sync| sync.sync_standby.iter().cloned()).collect();
    // A member with a different copy is not guaranteed to have any commit, so it leaves the set.
    // The guarantee for the remaining members is unchanged.
    let same: BTreeSet<String> = names.iter().filter(|n| look.is_counted(n)).cloned().collect();
    let known = Promise { names: same, quorum }.or_nothing();
    let now = Waits::of(&look.sql.synchronous_standby_names);
    let mut target = target(look);
    // While commits wait for a nonexistent standby, none is acknowledged. With an empty setting,
    // all are acknowledged.
    let shown = &look.sql.synchronous_standby_names;
    let blocks = !shown.is_empty() && waits_for_nobody(shown);
    if logged.is_none() || known.names != names {
        return publish(look, &known);
    }
    let is_strict = look.dynamic.synchronous_mode_strict;
    if target.names.is_empty() && is_strict {
        if let Some(step) = former_leader::next_step(look, |names| in_mode(look, 1, names)) {
            return Some(step);
        }
        let is_alone = |name: &&String| !look.has_double(name);
        let same: BTreeSet<String> = known.names.iter().filter(is_alone).cloned().collect();
        if same != known.names {
            return publish(look, &Promise { names: same, quorum }.or_nothing());
        }
        // Commits wait for the last standbys to return.
        target = known.waits();
    }
    let setting = setting(look, &target);
    if !blocks && !known.covers(&now) {
        // The setting was changed outside Surus.
        return publish(look, &Promise::default());
    }
    if look.sql.synchronous_standby_names != setting {
        // No commit is acknowledged while commits wait for a nonexistent standby.
        let covered = known.covers(&target) || target.names.is_empty() && is_strict;
        return match covered {
            true => Some(SyncStep::Apply(setting)),
            false => publish(look, &known.weakened(&target)),
        };
    }
    publish(look, &confirmed(look, &target, &setting)?)
}

/// Returns the final guarantee once enough standbys have all commits that were acknowledged before
/// this setting took effect.
fn confirmed(look: &Look, target: &Waits, setting: &str) -> Option<Promise> {
    let own = waiting(look.leader, setting, look.members)?;
    let holds = |name: &&String| holds_all(name, look.cluster, look.sql, own, look.members);
    let holding: BTreeSet<String> = target.names.iter().filter(holds).cloned().collect();
    if holding.is_empty() {
        return None;
    }
    if look.dynamic.synchronous_mode == SynchronousMode::On {
        return Some(Promise { names: holding, quorum: 0 });
    }
    let quorum = target.names.len() - target.number;
    (holding.len() >= target.number).then(|| Promise { names: target.names.clone(), quorum })
}

/// Returns the standbys that commits should wait for. Members that may not lead are included only
/// if there are too few other standbys (QC-30, QC-32).
fn target(look: &Look) -> Waits {
    let wanted = look.dynamic.synchronous_node_count.max(1) as usize;
    let able = super::able(look.leader, look.dynamic, look.sql, look.members);
    let can_count =
        |name: &String| look.is_a_copy(name) && look.is_counted(name) && look.may_stay(name);
    let able: Vec<(bool, String)> = able.into_iter().filter(|(_, name)| can_count(name)).collect();
    if look.dynamic.synchronous_mode == SynchronousMode::On {
        let names: BTreeSet<String> = able.into_iter().take(wanted).map(|(_, name)| name).collect();
        return Waits { number: names.len(), names };
    }
    let leading = able.iter().filter(|(may_lead, _)| *may_lead).count();
    let names: BTreeSet<String> =
        able.into_iter().take(leading.max(wanted)).map(|(_, name)| name).collect();
    Waits { number: wanted.min(names.len()), names }
}

fn setting(look: &Look, target: &Waits) -> String {
    let names = match target.names.is_empty() && look.dynamic.synchronous_mode_strict {
        true => BTreeSet::from([super::STRICT_PLACEHOLDER.to_owned()]),
        false => target.names.clone(),
    };
    in_mode(look, target.number, &names)
}

fn in_mode(look: &Look, number: usize, names: &BTreeSet<String>) -> String {
    match look.dynamic.synchronous_mode {
        SynchronousMode::On => first_names(number as u32, names),
        _ => any_names(number as u32, names),
    }
}

fn publish(look: &Look, promise: &Promise) -> Option<SyncStep> {
    look.publish(&promise.names, promise.quorum as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(list: &str) -> BTreeSet<String> {
        list.chars().map(String::from).collect()
    }

    fn waits(number: usize, list: &str) -> Waits {
        Waits { number, names: names(list) }
    }

    fn promise(list: &str, quorum: usize) -> Promise {
        Promise { names: names(list), quorum }
    }

    /// Spec: QC-31.
    #[test]
    fn guarantee_covers_setting_only_with_enough_acknowledgers() {
        assert!(
            promise("ab", 1).covers(&waits(1, "ab")) && !promise("ab", 0).covers(&waits(1, "ab"))
        );
        assert!(promise("ab", 0).covers(&waits(2, "ab")));
        assert!(
            !promise("ab", 1).covers(&waits(1, "abc")),
            "only c may have acknowledged a commit"
        );
        assert!(
            promise("ab", 1).covers(&waits(1, "a")),
            "removing a name does not weaken the guarantee"
        );
        assert!(promise("", 0).covers(&waits(0, "")) && !promise("a", 0).covers(&waits(0, "")));
    }

    /// Spec: QC-33, QC-55, QC-34.
    #[test]
    fn guarantee_is_weakened_minimally_before_setting_changes() {
        assert_eq!(promise("ab", 1).weakened(&waits(1, "abc")), promise("abc", 2));
        assert_eq!(promise("ab", 0).weakened(&waits(1, "ab")), promise("ab", 1));
        assert_eq!(promise("a", 0).weakened(&waits(1, "ab")), promise("ab", 1));
        assert_eq!(
            promise("ab", 1).weakened(&waits(2, "bc")),
            promise("abc", 2),
            "c may lack all commits"
        );
        assert_eq!(
            promise("ab", 1).weakened(&waits(0, "")),
            promise("", 0),
            "commits wait for no standby"
        );
        for (before, next) in [("ab", "bcd"), ("abc", "a"), ("abcd", "bcde")] {
            for number in 1..=next.len() {
                let after = promise(before, 1).weakened(&waits(number, next));
                assert!(after.covers(&waits(number, next)), "{before} {number} {next}: {after:?}");
            }
        }
    }
}
