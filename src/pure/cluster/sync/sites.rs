//! Chooses among the possible synchronous standbys according to `synchronous_cross_site`.
//!
//! This module decides only which set is wanted. The steps that lead to that set are the same for
//! every value, so no value affects P2.
use std::collections::BTreeSet;

use super::SyncInputs;
use crate::config::CrossSite;

/// A member that could be synchronous now.
struct Standby<'a> {
    name: String,
    site: Option<&'a str>,
    is_promotable: bool,
}

impl SyncInputs<'_> {
    fn site_of(&self, name: &str) -> Option<&str> {
        match self.members.iter().find(|facts| facts.name == name) {
            Some(facts) => facts.site(),
            None => self.cluster.member_named(name)?.1.site(),
        }
    }

    /// Returns true if commits may wait for this member, as far as its site is concerned.
    pub(super) fn is_in_permitted_site(&self, name: &str) -> bool {
        self.dynamic.synchronous_cross_site.permits(self.site_of(self.leader), self.site_of(name))
    }

    /// Returns the standbys that commits should wait for. `able` is in order of preference, and
    /// says whether each member is promotable. With `is_quorum`, more than `synchronous_node_count`
    /// may be returned.
    pub(super) fn choose(&self, able: Vec<(bool, String)>, is_quorum: bool) -> BTreeSet<String> {
        let local = self.site_of(self.leader);
        let rule = local.map_or(CrossSite::Any, |_| self.dynamic.synchronous_cross_site);
        let count = self.dynamic.synchronous_node_count.max(1) as usize;
        let able = able.into_iter().filter(|(_, name)| self.is_in_permitted_site(name));
        let standby = |(is_promotable, name): (bool, String)| {
            let site = self.site_of(&name);
            Standby { name, site, is_promotable }
        };
        let ordered = ordered(rule, local, able.map(standby).collect());
        let mut chosen = BTreeSet::new();
        if is_quorum {
            chosen.extend(quorum_members(rule, local, &ordered, count));
        }
        for standby in ordered {
            if chosen.len() < count {
                chosen.insert(standby.name);
            }
        }
        chosen
    }
}

/// Sorts the standbys by site. The sort is stable, so `sync_priority` applies within a site and a
/// current synchronous standby is not replaced by an equal one.
fn ordered<'a>(rule: CrossSite, local: Option<&str>, able: Vec<Standby<'a>>) -> Vec<Standby<'a>> {
    let key = |(at, standby): (usize, &Standby)| {
        let (is_unknown, is_local) = (standby.site.is_none(), standby.site == local);
        let turn = able[..at].iter().filter(|earlier| earlier.site == standby.site).count();
        match rule {
            CrossSite::Any | CrossSite::LocalOnly | CrossSite::RemoteOnly => (false, 0, false),
            CrossSite::PreferLocal => (is_unknown, 0, !is_local),
            CrossSite::PreferRemote => (is_unknown, 0, is_local),
            CrossSite::Balanced => (is_unknown, turn, is_local),
        }
    };
    let keys: Vec<_> = able.iter().enumerate().map(key).collect();
    let mut keyed: Vec<_> = keys.into_iter().zip(able).collect();
    keyed.sort_by_key(|(key, _)| *key);
    keyed.into_iter().map(|(_, standby)| standby).collect()
}

/// Returns the standbys that `ANY count (…)` names even if it has enough without them. Members
/// that may not lead are never among them (QC-30, QC-32).
fn quorum_members(
    rule: CrossSite,
    local: Option<&str>,
    able: &[Standby],
    count: usize,
) -> Vec<String> {
    let promotable = || able.iter().filter(|standby| standby.is_promotable);
    let locals = promotable().filter(|standby| standby.site == local);
    let remotes = promotable().filter(|standby| standby.site.is_some() && standby.site != local);
    let members: Vec<&Standby> = match rule {
        CrossSite::Any => promotable().collect(),
        CrossSite::LocalOnly | CrossSite::PreferLocal => locals.collect(),
        CrossSite::RemoteOnly | CrossSite::PreferRemote => remotes.collect(),
        // Any `count` of these include a remote standby.
        CrossSite::Balanced => remotes.chain(locals.take(count - 1)).collect(),
    };
    members.into_iter().map(|standby| standby.name.clone()).collect()
}

#[cfg(test)]
mod tests;
