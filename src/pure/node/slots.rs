//! Computes a node's physical replication slots: one for each standby that needs it, and none that
//! retains WAL unnecessarily.
//!
//! Every node that may become leader has a slot for every other streaming member, and every
//! permanent slot that matches the kind of cluster. A member that was down during a leader change
//! therefore finds its WAL on the new leader. A node that can never become leader has slots only
//! for the members that stream from it. The slot of an unreachable member is not recreated
//! anywhere, and the leader drops it after `member_slots_ttl` (SL-5).
mod archive;
pub mod release;

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::slots::successor::Successor;
use crate::cluster::slots::{Orphans, Step, flushed_position, leaders_step, replicas_step};
use crate::cluster::standby_cluster::is_handing_over;
use crate::cluster::state::{ClusterState, Member};
use crate::cluster::{Millis, RaftId};
use crate::config::Dynamic;
use crate::postgres::slot::{reserved_slot, slot_name};
use crate::postgres::version::Version;
use crate::postgres::wal::lsn::Lsn;

/// The properties of a node that determine its slots.
#[derive(Clone, Copy, Debug)]
pub struct Node<'a> {
    pub own: RaftId,
    /// The replicated state as applied on this node.
    pub cluster: &'a ClusterState,
    /// The latest facts of every member that has sent any.
    pub heard: &'a BTreeMap<RaftId, &'a Facts>,
    /// The members that have not reported recently.
    pub silent: &'a BTreeSet<RaftId>,
    pub holds_lease: bool,
    pub dynamic: &'a Dynamic,
    /// The latest query results from the node's PostgreSQL.
    pub sql: &'a SqlFacts,
    /// Whether the node's tags prevent it from leading, so that no member will follow it as leader.
    pub never_leads: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Slots {
    pub kept: Vec<String>,
    /// The kept slots that are expiring because their members have not reported recently.
    pub unclaimed: Vec<String>,
    /// The names of existing slots that would only retain WAL and must be dropped.
    pub idle: Vec<String>,
    /// The steps that are due for the kept slots.
    pub steps: Vec<(String, Step)>,
}

impl Slots {
    /// Returns the slots that neither a member nor the configuration claims, as [`Orphans::poll`]
    /// does: first the slots to report, then the slots that have expired. A logical slot is
    /// considered only if `made` returns true for it.
    pub fn orphans(
        &self,
        known: &mut Orphans,
        sql: &SqlFacts,
        dynamic: &Dynamic,
        made: &dyn Fn(&str) -> bool,
        paused: bool,
        now: Millis,
    ) -> (Vec<String>, Vec<String>) {
        let permanent = dynamic.permanent_slots.iter().map(|slot| &slot.name);
        let claimed = self.kept.iter().filter(|name| !self.unclaimed.contains(name));
        let claimed = claimed.chain(&self.idle).chain(permanent);
        let mut claimed: Vec<&str> = claimed.map(String::as_str).collect();
        claimed.extend(reserved_slot(Version(sql.server_version)));
        known.poll(paused, &sql.slots, &claimed, made, dynamic, now)
    }
}

/// Returns true for a standby of a primary cluster until another member is known to have become the
/// primary. Its slots may be the only exact record of what their clients need.
pub fn awaits_successor(node: Node<'_>) -> bool {
    let facts_of = |id: &RaftId| node.heard.get(id).copied();
    node.sql.in_recovery
        && !node.follows_remote()
        && Successor::of(node.own, node.cluster, node.sql, facts_of).is_none()
}

/// Returns true while no slot is dropped for being unused, and `member_slots_ttl` does not run.
pub fn keeps_unused_slots(node: Node<'_>) -> bool {
    node.cluster.is_paused() || awaits_successor(node)
}

impl Node<'_> {
    /// Returns this node's slots, or `None` while its PostgreSQL is a primary without the lease.
    pub fn slots(self) -> Option<Slots> {
        let leads = self.holds_lease && (!self.sql.in_recovery || self.follows_remote());
        if !leads && !self.sql.in_recovery {
            return None;
        }
        let serves_only_cascading = self.never_leads && !leads;
        let is_source = leads || serves_only_cascading;
        let (kept, others) = self.names(serves_only_cascading, is_source);
        let unclaimed = if is_source { self.names_of_silent() } else { Vec::new() };
        let mut steps = match is_source {
            true => self.steps_for_leader(&kept),
            false => self.steps_for_replica(&kept),
        };
        if awaits_successor(self) {
            steps.retain(|(_, step)| *step == Step::Make);
        }
        let is_idle = |name: &String| {
            let found = find_slot(&self.sql.slots, name);
            found.is_some_and(|slot| slot.physical && !slot.active) && !kept.contains(name)
        };
        let idle = match keeps_unused_slots(self) {
            true => Vec::new(),
            false => others.into_iter().filter(is_idle).collect(),
        };
        Some(Slots { kept, unclaimed, idle, steps })
    }

    fn follows_remote(self) -> bool {
        self.dynamic.standby_cluster.is_some()
    }

    /// Returns the slot names that members or the configuration could claim, as kept and not kept.
    fn names(self, serves_only_cascading: bool, is_source: bool) -> (Vec<String>, Vec<String>) {
        let own = self.cluster.name_of(self.own).unwrap_or_default();
        let is_kept = |id: &RaftId, member: &Member| {
            let streams_from_us = member.tags.replicatefrom().is_some_and(|from| from == own);
            let is_present = !self.silent.contains(id)
                || self.slot_still_exists(&slot_name(&member.name), is_source);
            !member.tags.nostream() && (streams_from_us || !serves_only_cascading) && is_present
        };
        let members = self.cluster.members.iter();
        let others = members.filter(|(id, member)| **id != self.own && !member.witness);
        let members = others.map(|(id, member)| (slot_name(&member.name), is_kept(id, member)));
        let permanent = self.dynamic.permanent_slots.iter().filter(|slot| slot.logical.is_none());
        let permanent = permanent.map(|slot| {
            let fits = match slot.in_standby_cluster {
                None => true,
                Some(true) => self.follows_remote(),
                // The other site may still lack the end of this cluster's WAL.
                Some(false) => {
                    !self.follows_remote() || is_handing_over(self.cluster, self.sql.timeline)
                }
            };
            // A node does not stream from itself.
            (slot.name.clone(), fits && !serves_only_cascading && slot.name != slot_name(own))
        });
        let (kept, others): (Vec<_>, Vec<_>) =
            members.chain(permanent).partition(|(_, kept)| *kept);
        let names = |slots: Vec<(String, bool)>| {
            let mut names: Vec<String> = slots.into_iter().map(|(name, _)| name).collect();
            names.sort();
            names.dedup();
            names
        };
        (names(kept), names(others))
    }

    /// Returns the slot names of the silent members. A member that has lost its state directory is
    /// listed twice for a while, and is not considered silent.
    fn names_of_silent(self) -> Vec<String> {
        let heard = self.cluster.members.iter().filter(|(id, _)| !self.silent.contains(*id));
        let heard: BTreeSet<String> = heard.map(|(_, member)| slot_name(&member.name)).collect();
        let members = self.silent.iter().filter_map(|id| self.cluster.name_of(*id));
        members.map(slot_name).filter(|name| !heard.contains(name)).collect()
    }

    /// Returns true if the slot of a silent member still exists. A replica keeps the slot for as
    /// long as the leader does. A silent leader's report is ignored, because it lists no slot for
    /// the leader itself, which will need one after the failover.
    fn slot_still_exists(self, name: &str, is_source: bool) -> bool {
        let own = &self.sql.slots;
        if self.cluster.lease.as_ref().is_some_and(|lease| self.silent.contains(&lease.holder)) {
            return find_slot(own, name).is_some();
        }
        let slots = if is_source { own } else { self.leaders().map_or(own, |sql| &sql.slots) };
        find_slot(slots, name).is_some()
    }

    /// Returns the latest SQL facts of the leader, or `None` if no leader is known.
    fn leaders(&self) -> Option<&SqlFacts> {
        let leader = self.cluster.lease.as_ref()?.holder;
        self.heard.get(&leader)?.sql.as_ref()
    }

    fn steps_for_leader(self, kept: &[String]) -> Vec<(String, Step)> {
        let has = |name: &str| {
            let mut members = self.cluster.members.iter();
            match members.find(|(_, member)| slot_name(&member.name) == *name) {
                Some((id, _)) => flushed_position(self.heard.get(id)?.sql.as_ref(), self.sql),
                None => self.confirmed_on_replica(name),
            }
        };
        let step = |name: &String| leaders_step(find_slot(&self.sql.slots, name), has(name));
        kept.iter().filter_map(|name| Some((name.clone(), step(name)?))).collect()
    }

    /// Returns the position of a permanent slot's client that streams from a replica. An active
    /// copy alone does not show it, because the client may have asked for older WAL and failed.
    fn confirmed_on_replica(self, name: &str) -> Option<Lsn> {
        let confirmed = |facts: &&Facts| {
            let sql = facts.sql.as_ref()?;
            flushed_position(Some(sql), self.sql)?;
            let copy = find_slot(&sql.slots, name).filter(|slot| slot.physical && slot.active)?;
            let is_confirmed = sql.replication.iter().any(|sender| {
                let is_member = self.cluster.member_named(&sender.application_name).is_some();
                !is_member && sender.flush_lsn >= copy.restart_lsn
            });
            is_confirmed.then_some(copy.restart_lsn)
        };
        self.heard.values().filter_map(confirmed).min()
    }

    /// Returns the steps for a replica's slots. Without a responsive leader, no slot moves.
    fn steps_for_replica(self, kept: &[String]) -> Vec<(String, Step)> {
        let Some(theirs) = self.leaders() else { return Vec::new() };
        let leader_position = |name: &str| {
            let found = find_slot(&theirs.slots, name).filter(|slot| slot.physical)?;
            Some(found.restart_lsn).filter(|at| *at > Lsn(0))
        };
        let redo = self.sql.redo_lsn;
        // A slot from this node's time as leader would make the leader retain dead rows needlessly
        // (SL-6), so the slot is dropped and recreated. The slot is left unchanged if an absent
        // member needs WAL that only this slot retains.
        let retains_dead_rows = |own: &Slot, leaders: Option<Lsn>| {
            let is_old = own.xmin != 0 && !own.active && own.physical;
            is_old && !self.cluster.is_paused() && leaders.is_none_or(|at| at >= redo)
        };
        let step = |name: &String| {
            let (own, leaders) = (find_slot(&self.sql.slots, name), leader_position(name));
            if own.is_some_and(|own| retains_dead_rows(own, leaders)) {
                return Some(Step::Remake);
            }
            replicas_step(own, leaders, redo, self.sql.replay_lsn)
        };
        kept.iter().filter_map(|name| Some((name.clone(), step(name)?))).collect()
    }
}

fn find_slot<'a>(slots: &'a [Slot], name: &str) -> Option<&'a Slot> {
    slots.iter().find(|slot| slot.name == name)
}

#[cfg(test)]
mod tests;
