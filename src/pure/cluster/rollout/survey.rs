//! One node's knowledge of the cluster's servers, and whether one of them can be spared (ROL-5).
use std::collections::BTreeMap;

use super::readiness::{self, Replica};
use crate::cluster::RaftId;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::facts::{BuildProgress, Facts, Phase};
use crate::cluster::slots::cascade::upstream_chain;
use crate::cluster::slots::logical::lost_on;
use crate::cluster::state::{ClusterState, Member};
use crate::config::Dynamic;
use crate::postgres::state::PgState;

/// The inputs of the decisions about a rolling restart.
pub(crate) struct Survey<'a> {
    pub(crate) cluster: &'a ClusterState,
    pub(crate) dynamic: &'a Dynamic,
    /// The lease holder.
    pub(crate) leader: RaftId,
    /// The current facts of the members that are reachable.
    pub(crate) facts: BTreeMap<RaftId, &'a Facts>,
}

impl<'a> Survey<'a> {
    /// Returns the members that run PostgreSQL.
    pub(crate) fn servers(&self) -> impl Iterator<Item = (RaftId, &'a Member)> + use<'a> {
        let members = self.cluster.members.iter();
        members.filter(|(_, member)| !member.witness).map(|(id, member)| (*id, member))
    }

    pub(crate) fn replicas(&self) -> impl Iterator<Item = (RaftId, &'a Member)> + use<'a> {
        let leader = self.leader;
        self.servers().filter(move |(id, _)| *id != leader)
    }

    /// Returns the build of a member whose server has not been started yet.
    pub(super) fn unstarted_build(&self, id: RaftId) -> Option<&'a BuildProgress> {
        let facts = self.facts.get(&id).filter(|it| id != self.leader && !it.postmaster_alive)?;
        facts.build.as_deref()
    }

    /// Returns true if a member's build has failed and is not copying. A restart loses nothing of
    /// that build, which may even need the restart.
    pub(super) fn has_failing_build(&self, id: RaftId) -> bool {
        self.unstarted_build(id).is_some_and(|build| {
            build.next_attempt_s.is_some() || build.attempt > 1 && build.bytes_done == 0
        })
    }

    /// Returns the servers that must be in service before a rolling restart stops `id`.
    pub(super) fn awaited(&self, id: RaftId) -> impl Iterator<Item = RaftId> {
        let all = self.servers().map(|(other, _)| other);
        all.filter(move |other| *other != id && !self.has_failing_build(*other))
    }

    /// Returns an awaited server other than `id` that is down or unreachable.
    pub(crate) fn lost_server(&self, id: RaftId) -> Option<&'a str> {
        let runs = |id: &RaftId| self.facts.get(id).is_some_and(|it| it.state == PgState::Running);
        self.awaited(id).find(|other| !runs(other)).map(|lost| self.name(lost))
    }

    /// Returns the leader's logical slots that a switchover to `id` would lose.
    pub(super) fn slots_lost_on(&self, id: RaftId) -> Vec<String> {
        let primary = self.facts.get(&self.leader).and_then(|facts| facts.sql.as_ref());
        let both = self.facts.get(&id).zip(primary);
        both.map(|(member, primary)| lost_on(member, primary, self.dynamic)).unwrap_or_default()
    }

    pub(crate) fn name(&self, id: RaftId) -> &'a str {
        self.cluster.name_of(id).unwrap_or_default()
    }

    /// Returns the facts of a server that is in service in its role, or else the obstacle.
    pub(crate) fn running(&self, id: RaftId) -> Result<(&'a Facts, &'a SqlFacts), String> {
        self.running_despite(id, None)
    }

    /// Like [`Survey::running`], but also accepts a server that writes the checkpoint of a restart.
    pub(super) fn running_until_restart(&self, id: RaftId) -> Option<&'a SqlFacts> {
        self.running_despite(id, Some(Phase::Restarting)).ok().map(|(_, sql)| sql)
    }

    fn running_despite(
        &self,
        id: RaftId,
        phase: Option<Phase>,
    ) -> Result<(&'a Facts, &'a SqlFacts), String> {
        let name = self.name(id);
        let facts = self.facts.get(&id).copied().filter(|facts| !facts.leaving);
        let facts = facts.ok_or_else(|| format!("{name} is down or unreachable"))?;
        if facts.build.is_some() {
            return Err(format!("{name} is being built"));
        }
        if facts.state != PgState::Running {
            return Err(format!("PostgreSQL on {name} is in the state \"{}\"", facts.state.text()));
        }
        if let Some(task) = facts.phase.task().filter(|_| Some(facts.phase) != phase) {
            return Err(format!("{name} has a task in progress ({task})"));
        }
        let sql = facts.sql.as_ref().filter(|_| !facts.hangs());
        let sql = sql.ok_or_else(|| format!("PostgreSQL on {name} does not respond"))?;
        let writes = id == self.leader && self.dynamic.standby_cluster.is_none();
        match sql.in_recovery != writes {
            true => Ok((facts, sql)),
            false => Err(format!("{name} has not taken up its role yet")),
        }
    }

    /// Returns the leader's connection to a replica that streams directly from it.
    fn sender(&self, id: RaftId) -> Option<&'a Walsender> {
        let senders = &self.facts.get(&self.leader)?.sql.as_ref()?.replication;
        let name = self.name(id);
        senders.iter().find(|it| it.application_name == name && it.state == "streaming")
    }

    /// Checks that a server is in service and, if it is a replica, streams within `lag_max` bytes.
    pub(crate) fn check_server(&self, id: RaftId, lag_max: u64) -> Result<(), String> {
        let (facts, sql) = self.running(id)?;
        if id == self.leader {
            return Ok(());
        }
        if self.is_held_by_delay(id) && !facts.tags.nostream() {
            return Err(readiness::held_by_delay(self.name(id)));
        }
        let (_, leader) = self.running(self.leader)?;
        // Both positions come from one query, so that the age of a report does not count as lag.
        let lag = match self.sender(id) {
            Some(sender) => leader.position().since(sender.flush_lsn.max(sql.position())),
            None => sql.latest_end_lsn.since(sql.position()),
        };
        let replica = Replica {
            name: self.name(id),
            nostream: facts.tags.nostream(),
            streams: sql.streams_on(sql.timeline) && !sql.reception_stalled,
            is_on_leaders_timeline: sql.timeline == leader.timeline,
            lag: Some(lag),
        };
        replica.check(lag_max, |bytes| format!("{} kB", bytes.div_ceil(1024)))
    }

    pub(super) fn is_held_by_delay(&self, id: RaftId) -> bool {
        self.facts.get(&id).and_then(|facts| facts.sql.as_ref()).is_some_and(|sql| {
            readiness::is_held_by_delay(sql.apply_delay_ms, sql.streams_on(sql.timeline))
        })
    }

    /// Returns the member and the replicas through which it streams.
    fn chain(&self, id: RaftId) -> Vec<RaftId> {
        let chain = upstream_chain(self.cluster, id).into_iter();
        chain.filter_map(|member| Some(self.cluster.member_named(&member.name)?.0)).collect()
    }

    /// Like [`Survey::check_server`], but a replica need not stream while an apply delay prevents it.
    pub(super) fn check_in_service(&self, id: RaftId, lag_max: u64) -> Result<(), String> {
        match self.chain(id).into_iter().any(|id| self.is_held_by_delay(id)) {
            true => self.running(id).map(drop),
            false => self.check_server(id, lag_max),
        }
    }

    /// Checks that every server other than `id` is in service.
    pub(crate) fn check_others(&self, id: RaftId, lag_max: u64) -> Result<(), String> {
        let mut others = self.servers().filter(|(other, _)| *other != id);
        others.try_for_each(|(other, _)| self.check_in_service(other, lag_max))
    }

    /// Checks that a member is in service and has no transition in progress.
    pub(super) fn check_settled(&self, id: RaftId) -> Result<(), String> {
        match id == self.leader || self.running(id)?.0.phase == Phase::Following {
            true => Ok(()),
            false => Err(format!("{} is not following the leader yet", self.name(id))),
        }
    }

    /// Checks that commits would not be blocked if `id` were no longer a standby.
    pub(crate) fn check_standby_remains(&self, id: RaftId) -> Result<(), String> {
        let is_standby = |(other, member): (RaftId, &Member)| {
            other != id && !member.tags.nosync() && self.sender(other).is_some()
        };
        match !readiness::is_strict(self.dynamic) || self.replicas().any(is_standby) {
            true => Ok(()),
            false => Err(readiness::last_standby(self.name(id))),
        }
    }

    /// Checks that the reachable servers have applied the dynamic configuration. Until then, their
    /// lists of pending settings are incomplete.
    pub(crate) fn check_configuration_applied(&self) -> Result<(), String> {
        let is_behind = |(id, _): &(RaftId, &Member)| {
            self.running(*id).is_ok_and(|(it, _)| it.config_version < self.cluster.config_version)
        };
        match self.servers().find(is_behind) {
            Some((_, member)) => Err(format!("{} has not applied the configuration", member.name)),
            None => Ok(()),
        }
    }
}
