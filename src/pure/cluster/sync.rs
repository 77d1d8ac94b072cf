//! Computes the next step in synchronous mode, so that every member that may be promoted has all
//! acknowledged commits.
//!
//! A member is removed from the synchronous set in the Raft log *before* PostgreSQL stops waiting
//! for it, so that it first loses its eligibility to lead. A new member is added to the set *after*
//! PostgreSQL has started to wait for it.
mod candidates;
pub mod confirmation;
pub mod first_standbys;
mod former_leader;
pub mod inherited;
pub mod local_commits;
mod quorum;
pub mod reconnection;
pub mod removal;
mod sites;
pub mod stalled;
mod unreported;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::RaftId;
use super::facts::sql::SqlFacts;
use super::facts::{DataDirectory, Facts, Phase};
use super::state::{ClusterState, CopyId, Sync};
use crate::config::{Dynamic, SynchronousMode};
use crate::postgres::guc::sync_standby_names::{self, first_names, waited_for};
use candidates::{able, is_departing, reports_streaming};
pub(crate) use unreported::unheard;

/// A standby name that no server uses. With `synchronous_mode_strict`, it makes commits wait for a
/// standby. It is also set briefly before any real name, to check that commits wait at all.
pub const STRICT_PLACEHOLDER: &str = "__patroni_strict_sync_replica_placeholder__";

/// The time in ms that the leader has to remove a standby from the synchronous set before a planned
/// stop: two HA loop iterations with the default settings.
pub const LEAVE_MS: u64 = 4_000;

/// Returns true if the standby that reports `own` must give its `leader` that time now.
pub fn must_leave_before_stop(own: &Facts, leader: Option<&Facts>) -> bool {
    let streams = own.sql.as_ref().is_some_and(|sql| sql.streams_on(sql.timeline));
    let leader_stays = leader.is_some_and(|leader| leader.is_writable() && !leader.leaving);
    (own.leaving || own.phase == Phase::Rebuilding) && streams && leader_stays
}

/// Returns the `synchronous_standby_names` that Surus sets on a standby, if any, so that the
/// setting is effective well before a promotion.
pub fn names_before_promotion(cluster: &ClusterState, dynamic: &Dynamic) -> Option<&'static str> {
    cluster.waits_from_the_start(dynamic).then_some(STRICT_PLACEHOLDER)
}

/// Returns true if the replicated synchronous set contains standbys that this leader named as a
/// primary. The leader must then not be promoted again under the same lease, because its first
/// commits need not wait for them and only the next grant reduces the set to the leader.
pub fn sync_set_has_standbys_of(leader: &str, cluster: &ClusterState) -> bool {
    let is_its =
        |sync: &Sync| sync.leader == leader && !sync.sync_standby.is_empty() && !sync.is_first();
    // A cluster without node keys keeps the set at that grant too, and would stay leaderless.
    cluster.has_keys() && cluster.sync.as_ref().is_some_and(is_its)
}

/// One step toward the target synchronous set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SyncStep {
    /// Write the set to the Raft log. `None` turns synchronous mode off.
    Publish(Option<Sync>),
    /// Set `synchronous_standby_names` on the local PostgreSQL.
    Apply(String),
}

/// Returns true if the setting is empty or names only the placeholder.
pub fn waits_for_nobody(setting: &str) -> bool {
    sync_standby_names::read(setting).is_none_or(|(_, names)| names == [STRICT_PLACEHOLDER])
}

/// Returns true if commits wait for synchronous standbys, but none of these standbys is connected.
pub fn waits_for_absent_standbys(sql: &SqlFacts) -> bool {
    let streams = |name: &String| {
        sql.replication.iter().any(|row| row.application_name.eq_ignore_ascii_case(name))
    };
    sync_standby_names::read(&sql.synchronous_standby_names)
        .is_some_and(|(_, names)| !names.iter().any(streams))
}

/// Returns true if an ordinary commit would wait, because too few of its standbys are connected.
pub fn lacks_standbys(sql: &SqlFacts) -> bool {
    let connected = sql.replication.iter().filter(|row| row.sync_state != "async").count();
    !local_commits::skips_standbys(&sql.synchronous_commit)
        && sync_standby_names::read(&sql.synchronous_standby_names)
            .is_some_and(|(needed, _)| connected < needed)
}

/// Returns true if commits may be waiting for this standby, because it is in the replicated
/// synchronous set or in the leader's last known setting. The closure returns a member's facts.
pub fn commits_wait_for<'a>(
    name: &str,
    cluster: &ClusterState,
    facts_of: impl Fn(&RaftId) -> Option<&'a Facts>,
) -> bool {
    let Some(sync) = &cluster.sync else { return false };
    let leader = cluster.member_named(&sync.leader).and_then(|(id, _)| facts_of(&id));
    let setting =
        leader.and_then(|facts| facts.sql.as_ref()).map(|sql| &*sql.synchronous_standby_names);
    let named = setting
        .and_then(sync_standby_names::read)
        .is_some_and(|(_, names)| names.iter().any(|n| n == name));
    named || sync.sync_standby.iter().any(|standby| standby == name)
}

/// The inputs from which the lease holder's next step is computed.
struct SyncInputs<'a> {
    /// Name of the lease holder.
    leader: &'a str,
    cluster: &'a ClusterState,
    dynamic: &'a Dynamic,
    /// The latest monitoring result from the holder's PostgreSQL.
    sql: &'a SqlFacts,
    members: &'a [&'a Facts],
    /// Copy ID of each member that has one.
    copies: BTreeMap<String, CopyId>,
}

/// Returns the lease holder's next step, or `None` if the set and the setting are up to date.
/// `copy` is the holder's copy ID, which it knows more reliably than its last reported facts.
pub fn next_step(
    (leader, copy): (&str, CopyId),
    cluster: &ClusterState,
    dynamic: &Dynamic,
    sql: &SqlFacts,
    members: &[&Facts],
) -> Option<SyncStep> {
    if dynamic.synchronous_mode == SynchronousMode::Off {
        return switch_off(cluster, sql);
    }
    // Exclude a member being removed while reachable. The removal waits until it leaves the set.
    let stays = |facts: &&Facts| !cluster.removing_alive.contains(&facts.raft_id);
    let unheard = unheard(leader, cluster, members);
    let members: Vec<&Facts> = members.iter().copied().chain(&unheard).filter(stays).collect();
    let inputs = SyncInputs::new((leader, copy), cluster, dynamic, sql, &members);
    // The leader was still a primary when it was granted the lease again, and stays on its
    // timeline. According to the Raft log it has not started to lead, so the previous set would
    // apply again regardless of the commits that only the leader has.
    if inputs.logged().is_some_and(|sync| sync.timeline > sql.timeline) {
        return inputs.publish(&BTreeSet::new(), 0);
    }
    let counts_quorum = inputs.logged().is_some_and(|sync| sync.quorum > 0);
    let step = match dynamic.synchronous_mode {
        SynchronousMode::On if !counts_quorum => inputs.next_step_for_all(),
        _ => quorum::next_step(&inputs),
    };
    step.or_else(|| local_commits::next_step(&inputs))
}

impl<'a> SyncInputs<'a> {
    fn new(
        (leader, copy): (&'a str, CopyId),
        cluster: &'a ClusterState,
        dynamic: &'a Dynamic,
        sql: &'a SqlFacts,
        members: &'a [&'a Facts],
    ) -> SyncInputs<'a> {
        let mut copies: BTreeMap<String, CopyId> =
            members.iter().map(|facts| (facts.name.clone(), facts.copy)).collect();
        copies.insert(leader.to_string(), copy);
        copies.retain(|_, copy| *copy != 0);
        SyncInputs { leader, cluster, dynamic, sql, members, copies }
    }

    /// Returns the replicated synchronous set if it belongs to this leader.
    fn logged(&self) -> Option<&Sync> {
        self.cluster.sync.as_ref().filter(|sync| sync.leader == self.leader)
    }

    /// Returns the next step when commits wait for all synchronous standbys.
    fn next_step_for_all(&self) -> Option<SyncStep> {
        let known: BTreeSet<String> =
            self.logged().into_iter().flat_map(|sync| sync.sync_standby.clone()).collect();
        let mut wanted = self
            .choose(able(self.leader, (self.cluster, self.dynamic), self.sql, self.members), false);
        wanted.retain(|name| !known.contains(name) || self.has_recorded_copy(name));
        wanted.retain(|name| self.may_stay(name));
        // A standby that is about to stop, or is far behind, stays until its replacement may lead.
        if !wanted.is_subset(&known) {
            let departs =
                |facts: &&&Facts| is_departing(facts, self.sql) && known.contains(&facts.name);
            let names = self.members.iter().filter(departs).map(|facts| facts.name.clone());
            wanted.extend(names.filter(|name| self.has_recorded_copy(name)));
        }
        if wanted.is_empty() && self.dynamic.synchronous_mode_strict {
            // Commits wait for the last standbys to return. Until then, each may still lead.
            let may_lead =
                |name: &&String| self.has_recorded_copy(name) && !self.is_impersonated(name);
            wanted = known.iter().filter(may_lead).cloned().collect();
            wanted.retain(|name| self.is_in_permitted_site(name));
            let former = || former_leader::next_step(self, |names| first_names(1, names));
            if let Some(step) = wanted.is_empty().then(former).flatten() {
                return Some(step);
            }
        }
        let setting = setting(self.dynamic, &wanted);
        // A standby that PostgreSQL no longer waits for, for any reason, leaves the set at once.
        let waited = waited_for(&self.sql.synchronous_standby_names);
        let still = |name: &&String| wanted.contains(*name) && waited.contains(*name);
        let kept: BTreeSet<String> = known.iter().filter(still).cloned().collect();
        if kept != known || self.logged().is_none() {
            return self.publish(&kept, 0);
        }
        if self.sql.synchronous_standby_names != setting {
            return Some(SyncStep::Apply(setting));
        }
        let own = waiting(self.leader, &setting, self.members)?;
        let holds = |name: &&String| {
            known.contains(*name)
                || has_all_commits(name, self.cluster, self.sql, own, self.members)
        };
        self.publish(&wanted.iter().filter(holds).cloned().collect(), 0)
    }

    /// Returns the step that writes this set to the Raft log, or `None` if it is already there.
    fn publish(&self, names: &BTreeSet<String>, quorum: u32) -> Option<SyncStep> {
        let sync = self.set_of(names, quorum);
        (self.cluster.sync.as_ref() != Some(&sync)).then_some(SyncStep::Publish(Some(sync)))
    }

    /// Returns the set of the leader and these standbys, with their current copy IDs.
    fn set_of(&self, names: &BTreeSet<String>, quorum: u32) -> Sync {
        let named = |name: &String| name == self.leader || names.contains(name);
        let copies = self.copies.iter().filter(|(name, _)| named(name));
        let set = Sync {
            leader: self.leader.to_string(),
            sync_standby: names.iter().cloned().collect(),
            quorum,
            copies: copies.map(|(name, copy)| (name.clone(), *copy)).collect(),
            ..Sync::default()
        };
        let floor = first_standbys::remaining_floor(self, &set);
        local_commits::recorded_in(self, Sync { floor, ..set })
    }

    /// Returns true if the replicated set records this member's current copy ID, or none.
    fn has_recorded_copy(&self, name: &str) -> bool {
        let known = self.cluster.sync.as_ref().and_then(|sync| sync.copies.get(name));
        known.is_none_or(|known| Some(known) == self.copies.get(name))
    }

    /// Returns false if the member is in the replicated set but reports that it is not streaming.
    /// Another server may then be acknowledging commits under its name. The member is removed from
    /// the set, and is afterwards treated like a new standby.
    fn may_stay(&self, name: &str) -> bool {
        let counts = |sync: &Sync| sync.sync_standby.iter().any(|standby| standby == name);
        let is_known = self.logged().is_some_and(counts);
        let mut own = self.members.iter().filter(|facts| facts.name == name);
        !is_known || own.all(|facts| reports_streaming(facts))
    }

    /// Returns true if another server is acknowledging commits under this member's name: the member
    /// reports that it is not streaming, and has less WAL than the leader sees acknowledged. A
    /// stale connection of the member itself never shows more WAL than the member has.
    fn is_impersonated(&self, name: &str) -> bool {
        let rows = self.sql.replication.iter();
        let its = rows.filter(|row| row.application_name.eq_ignore_ascii_case(name));
        let acknowledged = its.map(|row| row.flush_lsn).max().unwrap_or_default();
        let own =
            self.members.iter().filter(|facts| facts.name == name && !reports_streaming(facts));
        let lacks = |sql: &SqlFacts| !sql.end_is_unknown && sql.position() < acknowledged;
        own.filter_map(|facts| facts.sql.as_ref()).any(lacks)
    }

    /// Returns true if the member has this cluster's data and a copy ID.
    fn has_identified_copy(&self, name: &str) -> bool {
        self.members
            .iter()
            .any(|facts| facts.name == name && has_identified_copy(facts, self.cluster))
    }
}

/// Returns true if this standby has flushed all WAL up to the LSN at which commits began to wait
/// for it, according to both the leader and the standby's facts.
fn has_all_commits(
    name: &str,
    cluster: &ClusterState,
    sql: &SqlFacts,
    own: &SqlFacts,
    members: &[&Facts],
) -> bool {
    let row = sql.replication.iter().any(|w| {
        w.application_name.eq_ignore_ascii_case(name)
            && ["sync", "quorum"].contains(&w.sync_state.as_str())
            && w.flush_lsn >= own.waits_since
    });
    row && members.iter().any(|facts| {
        facts.name == name && has_identified_copy(facts, cluster) && reports_all_commits(facts, own)
    })
}

/// Returns the leader's facts once they show `setting`. They contain the LSN from which commits
/// wait under this setting. Earlier commits waited for no standby, so a standby that has not
/// flushed up to that LSN is not yet eligible to lead.
fn waiting<'a>(leader: &str, setting: &str, members: &[&'a Facts]) -> Option<&'a SqlFacts> {
    let own = members.iter().find(|facts| facts.name == leader)?.sql.as_ref()?;
    (own.synchronous_standby_names == setting).then_some(own)
}

/// Returns true if the standby has this cluster's data and a copy ID. Without an ID, its data
/// cannot be distinguished from a later replacement.
fn has_identified_copy(standby: &Facts, cluster: &ClusterState) -> bool {
    let DataDirectory::Present { system_identifier, .. } = &standby.data else { return false };
    standby.copy != 0 && cluster.system_identifier() == Some(system_identifier)
}

/// Returns true if the standby's facts confirm that it has all acknowledged commits. The leader's
/// `pg_stat_replication` row may belong to a clone, or to the previous copy's open connection.
fn reports_all_commits(standby: &Facts, leader: &SqlFacts) -> bool {
    let same = leader.waits_for.get(&standby.name) == Some(&standby.copy);
    let sql = standby.sql.as_ref().filter(|sql| sql.timeline == leader.timeline);
    let holds = sql.is_some_and(|sql| sql.position() >= leader.waits_since);
    same && holds && reports_streaming(standby)
}

fn switch_off(cluster: &ClusterState, sql: &SqlFacts) -> Option<SyncStep> {
    if cluster.sync.is_some() {
        return Some(SyncStep::Publish(None));
    }
    // Only a value that Surus set is cleared. The operator's comes from the configuration files.
    sql.names_are_ours.then(|| SyncStep::Apply(String::new()))
}

fn setting(dynamic: &Dynamic, wanted: &BTreeSet<String>) -> String {
    match (wanted.is_empty(), dynamic.synchronous_mode_strict) {
        (true, true) => STRICT_PLACEHOLDER.to_string(),
        (true, false) => String::new(),
        (false, _) => first_names(wanted.len() as u32, wanted),
    }
}

#[cfg(test)]
mod copy_tests;
#[cfg(test)]
mod quorum_tests;
#[cfg(test)]
mod tests;
