//! Synchronous mode: the next step, so that every member that may be promoted holds all that was
//! acknowledged (patroni-surface §5.13, the overlap rule).
//!
//! The log is written *before* PostgreSQL stops waiting for a member (the member leaves the set of
//! those that may lead first), and *after* PostgreSQL has begun to wait for a new one.
mod candidates;
mod former_leader;
mod quorum;
mod unreported;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::RaftId;
use super::facts::sql::SqlFacts;
use super::facts::{DataDirectory, Facts};
use super::state::{ClusterState, CopyId, Sync};
use crate::config::{Dynamic, SynchronousMode};
use crate::postgres::guc::sync_standby_names::{self, first_names, waited_for};
use candidates::{able, says_it_streams};
pub(crate) use unreported::unheard;

/// A name that no standby has: with `synchronous_mode_strict` commits wait until a standby is
/// there. For a moment it is also set before PostgreSQL waits for any standby, to see whether it
/// waits at all.
pub const STRICT_PLACEHOLDER: &str = "__patroni_strict_sync_replica_placeholder__";

/// The synchronous_standby_names that Surus gives a standby, in force long before it is promoted; `None`: none.
pub fn names_before_promotion(cluster: &ClusterState, dynamic: &Dynamic) -> Option<&'static str> {
    cluster.waits_from_the_start(dynamic).then_some(STRICT_PLACEHOLDER)
}

/// True where the log counts on standbys that this leader has named. It must not be promoted once more under the same
/// lease: it waits for none at first, and only the next grant names it alone.
pub fn counts_on_standbys_of(leader: &str, cluster: &ClusterState) -> bool {
    let is_its = |sync: &Sync| sync.leader == leader && !sync.sync_standby.is_empty();
    // A cluster without keys keeps the set at that grant, too, and would have no leader any more.
    cluster.has_keys() && cluster.sync.as_ref().is_some_and(is_its)
}

/// One step towards the wanted synchronous set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SyncStep {
    /// Write the set into the log; `None`: synchronous mode is off.
    Publish(Option<Sync>),
    /// Set `synchronous_standby_names` of the own PostgreSQL.
    Apply(String),
}

/// True when no standby that exists is waited for: the setting is empty, or names the placeholder.
pub fn waits_for_nobody(setting: &str) -> bool {
    sync_standby_names::read(setting).is_none_or(|(_, names)| names == [STRICT_PLACEHOLDER])
}

/// True when commits wait, and no standby that they wait for streams from here.
pub fn waits_in_vain(sql: &SqlFacts) -> bool {
    let streams = |name: &String| {
        sql.replication.iter().any(|row| row.application_name.eq_ignore_ascii_case(name))
    };
    sync_standby_names::read(&sql.synchronous_standby_names)
        .is_some_and(|(_, names)| !names.iter().any(streams))
}

/// True while commits may wait for this standby: the log counts on it, or the leader's setting names it, as far as
/// is known here. `heard` gives a member's facts.
pub fn commits_wait_for<'a>(
    name: &str,
    cluster: &ClusterState,
    heard: impl Fn(&RaftId) -> Option<&'a Facts>,
) -> bool {
    let Some(sync) = &cluster.sync else { return false };
    let leader = cluster.member_named(&sync.leader).and_then(|(id, _)| heard(&id));
    let setting =
        leader.and_then(|facts| facts.sql.as_ref()).map(|sql| &*sql.synchronous_standby_names);
    let named = setting
        .and_then(sync_standby_names::read)
        .is_some_and(|(_, names)| names.iter().any(|n| n == name));
    named || sync.sync_standby.iter().any(|standby| standby == name)
}

/// The values that the holder's next step follows from.
struct Look<'a> {
    /// Name of the holder.
    leader: &'a str,
    cluster: &'a ClusterState,
    dynamic: &'a Dynamic,
    /// The latest answer of the holder's PostgreSQL.
    sql: &'a SqlFacts,
    members: &'a [&'a Facts],
    /// Numbers of the copies by member, without those that have none.
    copies: BTreeMap<String, CopyId>,
}

/// The holder's next step; `None` when all agrees. `copy` is the holder's own, which its node knows
/// better than the facts last received of it.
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
    // A member that is to go although it answers counts no more, and the order waits for that.
    let stays = |facts: &&Facts| !cluster.removing_alive.contains(&facts.raft_id);
    let unheard = unheard(leader, cluster, members);
    let members: Vec<&Facts> = members.iter().copied().chain(&unheard).filter(stays).collect();
    let mut copies: BTreeMap<String, CopyId> =
        members.iter().map(|facts| (facts.name.clone(), facts.copy)).collect();
    copies.insert(leader.to_string(), copy);
    copies.retain(|_, copy| *copy != 0);
    let look = Look { leader, cluster, dynamic, sql, members: &members, copies };
    // It wrote when it was granted the lease again, and leads on where it was. By the log it has not begun to lead:
    // the set before would count again, whatever it has acknowledged alone.
    if look.logged().is_some_and(|sync| sync.timeline > sql.timeline) {
        return look.publish(&BTreeSet::new(), 0);
    }
    let counts_quorum = look.logged().is_some_and(|sync| sync.quorum > 0);
    match dynamic.synchronous_mode {
        SynchronousMode::On if !counts_quorum => look.next_step_for_all(),
        _ => quorum::next_step(&look),
    }
}

impl Look<'_> {
    /// The set in the log, as far as it is this leader's.
    fn logged(&self) -> Option<&Sync> {
        self.cluster.sync.as_ref().filter(|sync| sync.leader == self.leader)
    }

    /// The next step while commits wait for every synchronous standby.
    fn next_step_for_all(&self) -> Option<SyncStep> {
        let known: BTreeSet<String> =
            self.logged().into_iter().flat_map(|sync| sync.sync_standby.clone()).collect();
        let mut wanted = wanted(self.leader, self.dynamic, self.sql, self.members);
        wanted.retain(|name| !known.contains(name) || self.is_counted(name));
        wanted.retain(|name| self.may_stay(name));
        if wanted.is_empty() && self.dynamic.synchronous_mode_strict {
            // Commits wait for them to come back, and until then one of them may still lead.
            let may_lead = |name: &&String| self.is_counted(name) && !self.has_double(name);
            wanted = known.iter().filter(may_lead).cloned().collect();
            let former = || former_leader::next_step(self, |names| first_names(1, names));
            if let Some(step) = wanted.is_empty().then(former).flatten() {
                return Some(step);
            }
        }
        let setting = setting(self.dynamic, &wanted);
        // A standby that is not waited for any longer, whatever took it out of the setting, leaves
        // at once.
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
            known.contains(*name) || holds_all(name, self.cluster, self.sql, own, self.members)
        };
        self.publish(&wanted.iter().filter(holds).cloned().collect(), 0)
    }

    /// Writes this set into the log, unless it is there.
    fn publish(&self, names: &BTreeSet<String>, quorum: u32) -> Option<SyncStep> {
        let sync = self.set_of(names, quorum);
        (self.cluster.sync.as_ref() != Some(&sync)).then_some(SyncStep::Publish(Some(sync)))
    }

    /// The leader and these standbys, with the copies that they have now.
    fn set_of(&self, names: &BTreeSet<String>, quorum: u32) -> Sync {
        let named = |name: &String| name == self.leader || names.contains(name);
        let copies = self.copies.iter().filter(|(name, _)| named(name));
        Sync {
            leader: self.leader.to_string(),
            sync_standby: names.iter().cloned().collect(),
            quorum,
            copies: copies.map(|(name, copy)| (name.clone(), *copy)).collect(),
            ..Sync::default()
        }
    }

    /// The log counts on this very copy of it, or on none.
    fn is_counted(&self, name: &str) -> bool {
        let known = self.cluster.sync.as_ref().and_then(|sync| sync.copies.get(name));
        known.is_none_or(|known| Some(known) == self.copies.get(name))
    }

    /// False where the log counts on it, and it says itself that it does not stream: another server may confirm commits
    /// under its name. The log lets it go; from then on it is waited for like one that has just come.
    fn may_stay(&self, name: &str) -> bool {
        let counts = |sync: &Sync| sync.sync_standby.iter().any(|standby| standby == name);
        let is_known = self.logged().is_some_and(counts);
        let mut own = self.members.iter().filter(|facts| facts.name == name);
        !is_known || own.all(|facts| says_it_streams(facts))
    }

    /// Another server confirms commits under its name, which it lacks: it says that it does not stream, and holds less
    /// than the leader was told of. An old stream that is not closed yet was told of no more than it holds.
    fn has_double(&self, name: &str) -> bool {
        let rows = self.sql.replication.iter();
        let its = rows.filter(|row| row.application_name.eq_ignore_ascii_case(name));
        let told = its.map(|row| row.flush_lsn).max().unwrap_or_default();
        let own = self.members.iter().filter(|facts| facts.name == name && !says_it_streams(facts));
        let lacks = |sql: &SqlFacts| !sql.end_is_unknown && sql.position() < told;
        own.filter_map(|facts| facts.sql.as_ref()).any(lacks)
    }

    /// It holds this cluster's data, under a number.
    fn is_a_copy(&self, name: &str) -> bool {
        self.members.iter().any(|facts| facts.name == name && is_a_copy(facts, self.cluster))
    }
}

/// True when this standby has flushed everything up to the moment since when commits wait for it,
/// by the leader's view of it and by its own facts.
fn holds_all(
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
        facts.name == name && is_a_copy(facts, cluster) && says_it_holds_all(facts, own)
    })
}

/// The leader's facts, once it waits by this setting. They hold the position since when it waits:
/// commits before that waited for no standby, so one that has not flushed as much may not lead yet.
fn waiting<'a>(leader: &str, setting: &str, members: &[&'a Facts]) -> Option<&'a SqlFacts> {
    let own = members.iter().find(|facts| facts.name == leader)?.sql.as_ref()?;
    (own.synchronous_standby_names == setting).then_some(own)
}

/// True when the standby holds this cluster's data under a number: without one its copy cannot be
/// told from the next.
fn is_a_copy(standby: &Facts, cluster: &ClusterState) -> bool {
    let DataDirectory::Present { system_identifier, .. } = &standby.data else { return false };
    standby.copy != 0 && cluster.system_identifier() == Some(system_identifier)
}

/// True by the standby's own facts, too: the row that the leader shows of it may still be of the
/// copy before, whose connection is not closed yet, or be a clone's.
fn says_it_holds_all(standby: &Facts, leader: &SqlFacts) -> bool {
    let same = leader.waits_for.get(&standby.name) == Some(&standby.copy);
    let sql = standby.sql.as_ref().filter(|sql| sql.timeline == leader.timeline);
    let holds = sql.is_some_and(|sql| sql.position() >= leader.waits_since);
    same && holds && says_it_streams(standby)
}

fn switch_off(cluster: &ClusterState, sql: &SqlFacts) -> Option<SyncStep> {
    if cluster.sync.is_some() {
        return Some(SyncStep::Publish(None));
    }
    // Only what we set ourselves is taken back; the operator's own value comes with the files.
    sql.names_are_ours.then(|| SyncStep::Apply(String::new()))
}

/// The members that should be synchronous now.
fn wanted(leader: &str, dynamic: &Dynamic, sql: &SqlFacts, members: &[&Facts]) -> BTreeSet<String> {
    let count = dynamic.synchronous_node_count.max(1) as usize;
    able(leader, dynamic, sql, members).into_iter().take(count).map(|(_, name)| name).collect()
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
