//! Implements quorum commit, in which a commit waits for the fastest `n` synchronous standbys.
//!
//! No single standby is then known to have all commits. Instead, the Raft log records a set in
//! which each commit is on all but `quorum` members, as in Patroni. Among any `quorum + 1` members
//! of the set, the one furthest ahead has all commits and may lead. Every step preserves this
//! property for earlier commits, for commits under the current setting, and for commits under the
//! next setting.
use std::collections::BTreeSet;

use super::{SyncInputs, SyncStep, former_leader, has_all_commits, waiting, waits_for_nobody};
use crate::config::SynchronousMode;
use crate::postgres::guc::sync_standby_names::{self, any_names, first_names};

/// A parsed `synchronous_standby_names`: commits wait for any `number` of `names`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SyncSetting {
    number: usize,
    names: BTreeSet<String>,
}

/// The guarantee recorded in the Raft log: every commit is on all but `quorum` of these standbys.
/// If `names` is empty, only the leader is guaranteed to have the commits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Guarantee {
    names: BTreeSet<String>,
    quorum: usize,
}

impl SyncSetting {
    fn of(setting: &str) -> SyncSetting {
        let (number, names) = sync_standby_names::read(setting).unwrap_or_default();
        SyncSetting { number, names: names.into_iter().collect() }
    }
}

impl Guarantee {
    /// Returns true if the guarantee also holds for commits acknowledged under this setting.
    fn covers(&self, waits: &SyncSetting) -> bool {
        self.names.is_empty()
            || self.names.union(&waits.names).count() <= waits.number + self.quorum
    }

    /// Returns a weaker guarantee that also covers this setting. Newly added standbys are assumed
    /// to have no commits.
    fn weakened(&self, waits: &SyncSetting) -> Guarantee {
        let names: BTreeSet<String> = self.names.union(&waits.names).cloned().collect();
        let added = names.len() - self.names.len();
        let quorum = (self.quorum + added).max(names.len().saturating_sub(waits.number));
        Guarantee { names, quorum }.or_empty()
    }

    /// Returns the setting under which exactly the guaranteed number of standbys acknowledge each
    /// commit.
    fn waits(&self) -> SyncSetting {
        SyncSetting { number: self.names.len() - self.quorum, names: self.names.clone() }
    }

    /// Returns the empty guarantee if no standby is required to have a commit.
    fn or_empty(self) -> Guarantee {
        if self.quorum < self.names.len() { self } else { Guarantee::default() }
    }
}

/// Returns the lease holder's next step in quorum mode, or while the replicated set has a quorum.
pub(super) fn next_step(inputs: &SyncInputs) -> Option<SyncStep> {
    let logged = inputs.logged();
    let quorum = logged.map_or(0, |sync| sync.quorum as usize);
    let names: BTreeSet<String> =
        logged.into_iter().flat_map(|sync| sync.sync_standby.iter().cloned()).collect();
    // A member with a different copy is not guaranteed to have any commit, so it leaves the set.
    // The guarantee for the remaining members is unchanged.
    let same: BTreeSet<String> =
        names.iter().filter(|n| inputs.has_recorded_copy(n)).cloned().collect();
    let known = Guarantee { names: same, quorum }.or_empty();
    let now = SyncSetting::of(&inputs.sql.synchronous_standby_names);
    let mut target = target(inputs);
    // While commits wait for a nonexistent standby, none is acknowledged. With an empty setting,
    // all are acknowledged.
    let current_setting = &inputs.sql.synchronous_standby_names;
    let blocks = !current_setting.is_empty() && waits_for_nobody(current_setting);
    if logged.is_none() || known.names != names {
        return publish(inputs, &known);
    }
    let is_strict = inputs.dynamic.synchronous_mode_strict;
    if target.names.is_empty() && is_strict {
        if let Some(step) = former_leader::next_step(inputs, |names| in_mode(inputs, 1, names)) {
            return Some(step);
        }
        let may_return =
            |name: &&String| !inputs.is_impersonated(name) && inputs.is_in_permitted_site(name);
        let same: BTreeSet<String> = known.names.iter().filter(may_return).cloned().collect();
        if same != known.names {
            return publish(inputs, &Guarantee { names: same, quorum }.or_empty());
        }
        // Commits wait for the last standbys to return.
        target = known.waits();
    }
    let setting = setting(inputs, &target);
    if !blocks && !known.covers(&now) {
        // The setting was changed outside Surus.
        return publish(inputs, &Guarantee::default());
    }
    if inputs.sql.synchronous_standby_names != setting {
        // No commit is acknowledged while commits wait for a nonexistent standby.
        let covered = known.covers(&target) || target.names.is_empty() && is_strict;
        return match covered {
            true => Some(SyncStep::Apply(setting)),
            false => publish(inputs, &known.weakened(&target)),
        };
    }
    publish(inputs, &confirmed(inputs, &target, &setting)?)
}

/// Returns the final guarantee once enough standbys have all commits that were acknowledged before
/// this setting took effect.
fn confirmed(inputs: &SyncInputs, target: &SyncSetting, setting: &str) -> Option<Guarantee> {
    let own = waiting(inputs.leader, setting, inputs.members)?;
    let holds =
        |name: &&String| has_all_commits(name, inputs.cluster, inputs.sql, own, inputs.members);
    let holding: BTreeSet<String> = target.names.iter().filter(holds).cloned().collect();
    if holding.is_empty() {
        return None;
    }
    if inputs.dynamic.synchronous_mode == SynchronousMode::On {
        return Some(Guarantee { names: holding, quorum: 0 });
    }
    let quorum = target.names.len() - target.number;
    (holding.len() >= target.number).then(|| Guarantee { names: target.names.clone(), quorum })
}

/// Returns the standbys that commits should wait for. Members that may not lead are included only
/// if there are too few other standbys (QC-30, QC-32).
fn target(inputs: &SyncInputs) -> SyncSetting {
    let wanted = inputs.dynamic.synchronous_node_count.max(1) as usize;
    let able =
        super::able(inputs.leader, (inputs.cluster, inputs.dynamic), inputs.sql, inputs.members);
    let can_count = |name: &String| {
        inputs.has_identified_copy(name) && inputs.has_recorded_copy(name) && inputs.may_stay(name)
    };
    let able: Vec<(bool, String)> = able.into_iter().filter(|(_, name)| can_count(name)).collect();
    let names = inputs.choose(able, inputs.dynamic.synchronous_mode != SynchronousMode::On);
    SyncSetting { number: wanted.min(names.len()), names }
}

fn setting(inputs: &SyncInputs, target: &SyncSetting) -> String {
    let names = match target.names.is_empty() && inputs.dynamic.synchronous_mode_strict {
        true => BTreeSet::from([super::STRICT_PLACEHOLDER.to_owned()]),
        false => target.names.clone(),
    };
    in_mode(inputs, target.number, &names)
}

/// Returns the setting that waits for `number` of `names` in the current mode.
pub(super) fn in_mode(inputs: &SyncInputs, number: usize, names: &BTreeSet<String>) -> String {
    match inputs.dynamic.synchronous_mode {
        SynchronousMode::On => first_names(number as u32, names),
        _ => any_names(number as u32, names),
    }
}

fn publish(inputs: &SyncInputs, guarantee: &Guarantee) -> Option<SyncStep> {
    inputs.publish(&guarantee.names, guarantee.quorum as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(list: &str) -> BTreeSet<String> {
        list.chars().map(String::from).collect()
    }

    fn waits(number: usize, list: &str) -> SyncSetting {
        SyncSetting { number, names: names(list) }
    }

    fn guarantee(list: &str, quorum: usize) -> Guarantee {
        Guarantee { names: names(list), quorum }
    }

    /// Spec: QC-31.
    #[test]
    fn guarantee_covers_setting_only_with_enough_acknowledgers() {
        assert!(
            guarantee("ab", 1).covers(&waits(1, "ab"))
                && !guarantee("ab", 0).covers(&waits(1, "ab"))
        );
        assert!(guarantee("ab", 0).covers(&waits(2, "ab")));
        assert!(
            !guarantee("ab", 1).covers(&waits(1, "abc")),
            "only c may have acknowledged a commit"
        );
        assert!(
            guarantee("ab", 1).covers(&waits(1, "a")),
            "removing a name does not weaken the guarantee"
        );
        assert!(guarantee("", 0).covers(&waits(0, "")) && !guarantee("a", 0).covers(&waits(0, "")));
    }

    /// Spec: QC-33, QC-55, QC-34.
    #[test]
    fn guarantee_is_weakened_minimally_before_setting_changes() {
        assert_eq!(guarantee("ab", 1).weakened(&waits(1, "abc")), guarantee("abc", 2));
        assert_eq!(guarantee("ab", 0).weakened(&waits(1, "ab")), guarantee("ab", 1));
        assert_eq!(guarantee("a", 0).weakened(&waits(1, "ab")), guarantee("ab", 1));
        assert_eq!(
            guarantee("ab", 1).weakened(&waits(2, "bc")),
            guarantee("abc", 2),
            "c may lack all commits"
        );
        assert_eq!(
            guarantee("ab", 1).weakened(&waits(0, "")),
            guarantee("", 0),
            "commits wait for no standby"
        );
        for (before, next) in [("ab", "bcd"), ("abc", "a"), ("abcd", "bcde")] {
            for number in 1..=next.len() {
                let after = guarantee(before, 1).weakened(&waits(number, next));
                assert!(after.covers(&waits(number, next)), "{before} {number} {next}: {after:?}");
            }
        }
    }
}
