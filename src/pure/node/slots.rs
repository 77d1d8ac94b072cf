//! The physical replication slots of a node: one for each standby that needs it, none that holds WAL
//! for no use.
//!
//! Every node that may lead has a slot for every other member that streams, and for each permanent
//! one that fits the kind of cluster: a member that was away while the leader changed finds its WAL
//! at the new one. A node that never leads has slots for those alone that stream from it. The slot of a member that is
//! not heard any more is made nowhere anew, and the leader drops it after `member_slots_ttl` (SL-5).
use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::slots::{Orphans, Step, holds, leaders_step, replicas_step};
use crate::cluster::state::{ClusterState, Member};
use crate::cluster::{Millis, RaftId};
use crate::config::Dynamic;
use crate::postgres::slot::slot_name;
use crate::postgres::wal::lsn::Lsn;

/// A node, as far as its slots follow from it.
#[derive(Clone, Copy, Debug)]
pub struct Node<'a> {
    /// Its id in Raft.
    pub own: RaftId,
    /// The replicated state, as far as it is applied here.
    pub cluster: &'a ClusterState,
    /// The latest facts of every member that sent any.
    pub heard: &'a BTreeMap<RaftId, &'a Facts>,
    /// The members that were not heard for a while.
    pub silent: &'a BTreeSet<RaftId>,
    /// It holds the lease.
    pub holds_lease: bool,
    /// The dynamic configuration in force.
    pub dynamic: &'a Dynamic,
    /// The latest answer of its PostgreSQL.
    pub sql: &'a SqlFacts,
    /// Its tags forbid it to lead: no other member will ever follow it as the leader.
    pub never_leads: bool,
}

/// The physical slots of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Slots {
    /// Names of those that it keeps.
    pub kept: Vec<String>,
    /// Names of those among them whose time runs: nobody has heard their members for a while.
    pub unclaimed: Vec<String>,
    /// Names of those that are there and would only hold WAL: they are to be dropped.
    pub idle: Vec<String>,
    /// What is due for those that it keeps.
    pub steps: Vec<(String, Step)>,
}

impl Slots {
    /// The slots that neither a member nor the configuration claims, in the order of
    /// [`Orphans::look`]: those to tell of, and those whose time is over. Of the logical ones only
    /// `made` counts.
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
        let claimed: Vec<&str> = claimed.map(String::as_str).collect();
        known.look(paused, &sql.slots, &claimed, made, dynamic, now)
    }
}

impl Node<'_> {
    /// The slots of this node; `None` while its PostgreSQL is a primary that does not lead.
    pub fn slots(self) -> Option<Slots> {
        let leads = self.holds_lease && (!self.sql.in_recovery || self.follows_remote());
        if !leads && !self.sql.in_recovery {
            return None;
        }
        let serves_few = self.never_leads && !leads;
        let is_source = leads || serves_few;
        let (kept, others) = self.names(serves_few, is_source);
        let unclaimed = if is_source { self.names_of_silent() } else { Vec::new() };
        let steps = match is_source {
            true => self.leaders_steps(&kept),
            false => self.replicas_steps(&kept),
        };
        let is_idle = |name: &String| {
            let found = named(&self.sql.slots, name);
            !kept.contains(name) && found.is_some_and(|slot| slot.physical && !slot.active)
        };
        // In a pause none is dropped.
        let idle = others.into_iter().filter(is_idle).filter(|_| !self.cluster.is_paused());
        let idle = idle.collect();
        Some(Slots { kept, unclaimed, idle, steps })
    }

    fn follows_remote(self) -> bool {
        self.dynamic.standby_cluster.is_some()
    }

    /// The names of all slots that members or the configuration could claim: those that are kept, and
    /// the others.
    fn names(self, serves_few: bool, is_source: bool) -> (Vec<String>, Vec<String>) {
        let own = self.cluster.name_of(self.own).unwrap_or_default();
        let is_kept = |id: &RaftId, member: &Member| {
            let streams_from_us = member.tags.replicatefrom().is_some_and(|from| from == own);
            let is_there =
                !self.silent.contains(id) || self.is_left(&slot_name(&member.name), is_source);
            !member.tags.nostream() && (streams_from_us || !serves_few) && is_there
        };
        let members = self.cluster.members.iter();
        let others = members.filter(|(id, member)| **id != self.own && !member.witness);
        let members = others.map(|(id, member)| (slot_name(&member.name), is_kept(id, member)));
        let permanent = self.dynamic.permanent_slots.iter().filter(|slot| slot.logical.is_none());
        let permanent = permanent.map(|slot| {
            let fits = slot.in_standby_cluster.is_none_or(|remote| remote == self.follows_remote());
            // Nobody streams from itself.
            (slot.name.clone(), fits && !serves_few && slot.name != slot_name(own))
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

    /// A member that has lost its state directory stands there twice for a while: it is not silent.
    fn names_of_silent(self) -> Vec<String> {
        let heard = self.cluster.members.iter().filter(|(id, _)| !self.silent.contains(*id));
        let heard: BTreeSet<String> = heard.map(|(_, member)| slot_name(&member.name)).collect();
        let members = self.silent.iter().filter_map(|id| self.cluster.name_of(*id));
        members.map(slot_name).filter(|name| !heard.contains(name)).collect()
    }

    /// The slot of a silent member is still there: on a replica as long as on the leader.
    /// A silent leader's report is ignored: it lists no slot for the leader itself, which will need
    /// one after the failover.
    fn is_left(self, name: &str, is_source: bool) -> bool {
        let own = &self.sql.slots;
        if self.cluster.lease.as_ref().is_some_and(|lease| self.silent.contains(&lease.holder)) {
            return named(own, name).is_some();
        }
        let slots = if is_source { own } else { self.leaders().map_or(own, |sql| &sql.slots) };
        named(slots, name).is_some()
    }

    /// What the leader's PostgreSQL said last; `None` while no leader is known.
    fn leaders(&self) -> Option<&SqlFacts> {
        let leader = self.cluster.lease.as_ref()?.holder;
        self.heard.get(&leader)?.sql.as_ref()
    }

    fn leaders_steps(self, kept: &[String]) -> Vec<(String, Step)> {
        let has = |name: &str| {
            let mut members = self.cluster.members.iter();
            let (id, _) = members.find(|(_, member)| slot_name(&member.name) == *name)?;
            holds(self.heard.get(id)?.sql.as_ref(), self.sql)
        };
        let step = |name: &String| leaders_step(named(&self.sql.slots, name), has(name));
        kept.iter().filter_map(|name| Some((name.clone(), step(name)?))).collect()
    }

    /// Without a leader that answers every slot stays where it is.
    fn replicas_steps(self, kept: &[String]) -> Vec<(String, Step)> {
        let Some(theirs) = self.leaders() else { return Vec::new() };
        let place = |name: &str| {
            let found = named(&theirs.slots, name).filter(|slot| slot.physical)?;
            Some(found.restart_lsn).filter(|at| *at > Lsn(0))
        };
        let redo = self.sql.redo_lsn;
        // A leftover of our own lead: the leader would keep deleted rows for nobody (SL-6). Not where
        // an absent member needs the WAL that only this slot holds.
        let keeps_rows = |own: &Slot, leaders: Option<Lsn>| {
            let is_old = own.xmin != 0 && !own.active && own.physical;
            is_old && !self.cluster.is_paused() && leaders.is_none_or(|at| at >= redo)
        };
        let step = |name: &String| {
            let (own, leaders) = (named(&self.sql.slots, name), place(name));
            if own.is_some_and(|own| keeps_rows(own, leaders)) {
                return Some(Step::Remake);
            }
            replicas_step(own, leaders, redo, self.sql.replay_lsn)
        };
        kept.iter().filter_map(|name| Some((name.clone(), step(name)?))).collect()
    }
}

fn named<'a>(slots: &'a [Slot], name: &str) -> Option<&'a Slot> {
    slots.iter().find(|slot| slot.name == name)
}

#[cfg(test)]
mod tests;
