//! A snapshot of a node's published values, with the time at which they are evaluated.
use serde_json::{Map, Value};

use super::format::strip_output;
use crate::cluster::consistency::is_unfit;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::failover::lease_history;
use crate::cluster::failover::reception::shared_position;
use crate::cluster::slots::cascade::upstream_chain;
use crate::cluster::state::{Member, Purpose};
use crate::cluster::sync::{lacks_standbys, waits_for_absent_standbys};
use crate::cluster::{Millis, RaftId};
use crate::config::{Config, Dynamic, SynchronousMode};
use crate::postgres::state::{PgState, Role};
use crate::postgres::wal::lsn::Lsn;
use crate::view::{LocalView, ReceivedFacts, View};

/// The state of a primary that the guard has suspended. Patroni has no such state.
pub const SUSPENDED: &str = "suspended";

/// The values from which a request is answered. `now` is this node's boot clock at the time of the
/// request rather than of the view, so that a view that is no longer updated becomes stale.
#[derive(Clone, Copy)]
pub struct Snapshot<'a> {
    /// The cluster view published by consensus.
    pub view: &'a View,
    /// The state of the node's flows and guard, published by its actor.
    pub local: &'a LocalView,
    pub dynamic: &'a Dynamic,
    pub config: &'a Config,
    /// The time of the request, on this node's clock.
    pub now: Millis,
}

/// The role of a standby that commits wait for, in either synchronous mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncDuty {
    Sync,
    Quorum,
}

impl SyncDuty {
    /// Returns the name of the flag in response bodies, which is also the role name in `/cluster`.
    pub fn text(self) -> &'static str {
        match self {
            SyncDuty::Sync => "sync_standby",
            SyncDuty::Quorum => "quorum_standby",
        }
    }
}

impl<'a> Snapshot<'a> {
    /// Prepares part of a response body for unauthenticated readers. If the API is protected by a
    /// password, the output of external commands is removed, because reads need no password.
    pub fn redact_output(&self, mut part: Value) -> Value {
        if self.config.restapi.requires_authentication() {
            strip_output::remove(&mut part);
        }
        part
    }

    /// Returns this node's facts, or `None` before its actor has sent any.
    pub fn facts(&self) -> Option<&'a Facts> {
        self.view.facts.get(&self.view.own_id).map(|heard| &*heard.facts)
    }

    /// Returns this node's SQL facts, if PostgreSQL is in a state in which they can be valid.
    pub fn sql(&self) -> Option<&'a SqlFacts> {
        self.facts().and_then(valid_sql_facts)
    }

    pub fn state(&self) -> PgState {
        self.facts().map(|facts| facts.state).unwrap_or_default()
    }

    /// Returns Patroni's `state`, which is `unknown` if PostgreSQL is running but does not respond,
    /// and `suspended` if the guard keeps it from running.
    pub fn state_text(&self) -> &'static str {
        match (self.state(), self.sql()) {
            _ if self.is_suspended() => SUSPENDED,
            (PgState::Running, None) => "unknown",
            (state, _) => state.text(),
        }
    }

    /// Returns true if this node's primary is past the guard's deadline and has not been stopped.
    /// Its facts then date from before the suspension.
    pub(crate) fn is_suspended(&self) -> bool {
        // The guard's deadline is published less often than that of the lease.
        let deadline = self.local.guard.deadline.map(|at| self.view.lease.deadline.max(Some(at)));
        // A primary that hangs is stopped at the deadline, which can take long.
        let is_kept = |it: &Facts| it.phase == Phase::Leading && it.postmaster_alive && !it.hangs();
        deadline.flatten().is_some_and(|at| at <= self.now) && self.facts().is_some_and(is_kept)
    }

    /// Returns Patroni's `role` as reported by PostgreSQL, or else the last known role.
    pub fn role(&self) -> Role {
        let known = self.facts().map(|facts| facts.role).unwrap_or_default();
        match self.sql() {
            None => known,
            Some(sql) if !sql.in_recovery => Role::Primary,
            Some(_) if self.in_standby_cluster() => known,
            Some(_) => Role::Replica,
        }
    }

    /// Returns true if this node holds the leader lease, and it has not expired or cannot expire.
    pub fn lease(&self) -> bool {
        let lease = &self.view.lease;
        let leads = self.view.cluster.lease.as_ref().is_some_and(|granted| {
            granted.holder == self.view.own_id && granted.purpose == Purpose::Lead
        });
        let is_live = lease.held && lease.deadline.is_some_and(|deadline| deadline > self.now);
        // During a pause the lease is not granted to another member, so losing the majority does
        // not take a server out of service. Spec: PA-17.
        let is_frozen = self.view.cluster.pause_is_active() && !self.fresh();
        // The exception is a leader that was declared down, because another member takes over.
        let runs_out = self.view.cluster.replaces_leader() && !self.fresh();
        leads && (is_live || is_frozen) && !runs_out
    }

    /// Returns true if the local PostgreSQL accepts writes and is allowed to. Every write endpoint
    /// requires this.
    pub fn is_writable(&self) -> bool {
        self.lease() && self.facts().is_some_and(Facts::is_writable)
    }

    pub fn in_standby_cluster(&self) -> bool {
        self.dynamic.standby_cluster.is_some()
    }

    /// Returns true if a quorum was seen within the last ttl, so that the view is still valid.
    pub fn fresh(&self) -> bool {
        let seen = self.view.raft.quorum_at;
        seen > 0 && seen.saturating_add(self.dynamic.ttl_ms) > self.now
    }

    /// Returns true if this replica must get no clients: a rolling restart or a restore is about to
    /// stop it, or its data is not the cluster's. Without a quorum the first two cannot proceed, so
    /// the replica stays in service.
    pub(crate) fn is_draining(&self) -> bool {
        let (cluster, name) = (&self.view.cluster, &self.view.own_name);
        let restarts = cluster.rollout.as_ref().is_some_and(|it| it.drains(self.view.own_id));
        (restarts || cluster.drains_for_restore(name)) && self.leader().is_some()
            || cluster.withheld(name).is_some()
            || self.facts().is_some_and(|facts| is_unfit(facts, cluster))
    }

    /// Returns true if queries on this member could miss rows because of its sort order.
    pub(crate) fn has_unusable_indexes(&self) -> bool {
        self.facts().is_some_and(|facts| self.view.cluster.has_unusable_indexes(facts))
    }

    /// Returns why a cutover keeps this member from leading, as a phrase that follows its name.
    pub(crate) fn cutover_obstacle(&self, name: &str) -> Option<&'static str> {
        match self.id_of(name).and_then(|id| self.heard(id)) {
            Some(heard) => self.view.cluster.cutover_obstacle(name, &heard.facts),
            None => self.view.cluster.withheld(name),
        }
    }

    /// Returns the leader if a majority has confirmed it within the last ttl. A leader known only
    /// from older information may have been replaced.
    pub fn leader(&self) -> Option<&'a str> {
        self.view.cluster.leader().filter(|_| self.fresh())
    }

    /// Returns the report of that leader, if it is responsive.
    pub(crate) fn leader_facts(&self) -> Option<&'a Facts> {
        let id = self.id_of(self.leader()?).filter(|id| self.is_responsive(*id))?;
        self.heard(id).map(|heard| &*heard.facts)
    }

    /// Returns the report of the server that accepts the cluster's writes. In a pause, this node's
    /// server continues to accept them without a majority, although no leader is then known.
    pub(crate) fn primary_facts(&self) -> Option<&'a Facts> {
        let facts = if self.fresh() { self.leader_facts() } else { self.facts() };
        facts.filter(|facts| facts.is_writable())
    }

    /// Returns true if there is no leader, or no leader is known for certain.
    pub fn unlocked(&self) -> bool {
        self.leader().is_none()
    }

    /// Returns the leader's most advanced WAL position known to this node.
    pub fn leader_lsn(&self) -> Lsn {
        let cluster = &self.view.cluster;
        let leader_member = cluster.leader().and_then(|name| cluster.member_named(name));
        let heard = leader_member.and_then(|(id, _)| self.view.facts.get(&id));
        match heard.and_then(|heard| valid_sql_facts(&heard.facts)) {
            // The previous leader's recorded position may be beyond the switch point.
            Some(sql) if sql.left.is_some_and(|left| cluster.status.timeline <= left.timeline) => {
                sql.position()
            }
            Some(sql) => cluster.status.optime.max(sql.position()),
            None => {
                let known = self.view.facts.values().map(|heard| heard.facts.derived.last_leader);
                let last = known.max_by_key(|last| (last.epoch, last.on, last.at));
                let last = last.unwrap_or_default().binding(cluster);
                last.optime(cluster, &last.timelines(cluster))
            }
        }
    }

    /// Returns the lag in bytes of `position`, a position of `standby`. Returns `None` unless the
    /// leader reports its position, or its lease has ended with a position that bounds the loss.
    /// Also returns `None` if the standby's data differs from the leader's.
    pub(crate) fn lag(&self, standby: &Facts, position: Lsn) -> Option<u64> {
        let cluster = &self.view.cluster;
        let standby = standby.sql.as_ref().filter(|_| !is_unfit(standby, cluster))?;
        let is_known = match &cluster.lease {
            Some(lease) => {
                self.heard(lease.holder).is_some_and(|it| valid_sql_facts(&it.facts).is_some())
            }
            None => {
                self.fresh()
                    && lease_history::last(cluster).is_some_and(|end| {
                        let decided = || lease_history::last_decided(cluster)?.end;
                        end.clean
                            || !end.observed.is_outdated
                                && end.last_position().or_else(decided).is_some()
                    })
            }
        };
        is_known.then(|| self.leader_lsn().since(self.shared_position(standby, position)))
    }

    /// Returns the part of `position`, a position of `standby`, that counts towards its lag.
    pub(crate) fn shared_position(&self, standby: &SqlFacts, position: Lsn) -> Lsn {
        let lease = self.view.cluster.lease.as_ref();
        let leader =
            lease.and_then(|lease| valid_sql_facts(&self.view.facts.get(&lease.holder)?.facts));
        leader.map_or(position, |leader| shared_position(leader, standby, position))
    }

    /// Returns the leader's WAL position with which this replica's position is compared. While the
    /// replica is streaming, both come from the same query, so WAL that the leader has written
    /// since is not counted as lag. For a cascading replica, PostgreSQL reports the upstream
    /// replica's position, so that replica's lag is added.
    pub fn leader_lsn_received(&self) -> Lsn {
        let received = self.sql().map(|sql| sql.latest_end_lsn).unwrap_or_default();
        let state = self.sql().and_then(|sql| sql.replication_state.as_deref());
        let is_stalled = self.sql().is_some_and(|sql| sql.reception_stalled);
        let streams = state == Some("streaming") && received > Lsn(0) && !is_stalled;
        let received =
            Lsn(received.0.saturating_add(if streams { self.upstream_lag() } else { 0 }));
        if streams || !self.fresh() { received } else { self.leader_lsn().max(received) }
    }

    /// Returns the total lag in bytes of the replicas between the leader and this node.
    fn upstream_lag(&self) -> u64 {
        let chain = upstream_chain(&self.view.cluster, self.view.own_id);
        let above = chain.iter().skip(1).filter_map(|member| self.heard(self.id_of(&member.name)?));
        let lag = |sql: &SqlFacts| {
            let streams = sql.streams_on(sql.timeline) && !sql.reception_stalled;
            let end = if streams { sql.latest_end_lsn } else { self.leader_lsn() };
            end.since(self.shared_position(sql, sql.position()))
        };
        // A manually promoted member is not followed by any replica.
        let replicas =
            above.filter_map(|heard| valid_sql_facts(&heard.facts)).filter(|sql| sql.in_recovery);
        replicas.map(lag).sum()
    }

    /// Returns the synchronous role of the named member, if commits wait for it.
    pub fn sync_duty(&self, member: &str) -> Option<SyncDuty> {
        if self.in_standby_cluster() {
            return None;
        }
        let duty = match self.dynamic.synchronous_mode {
            SynchronousMode::Off => return None,
            SynchronousMode::On => SyncDuty::Sync,
            SynchronousMode::Quorum => SyncDuty::Quorum,
        };
        let sync = self.view.cluster.sync.as_ref()?;
        let listed = sync.sync_standby.iter().any(|name| name.eq_ignore_ascii_case(member));
        listed.then_some(duty)
    }

    /// Returns a message that describes what happens to commits while they wait for a standby, or
    /// while synchronous mode has none.
    pub fn without_synchronous(&self) -> Option<&'static str> {
        if self.commits_are_blocked() {
            return Some("commits are blocked: there is no synchronous standby");
        }
        if self.commits_wait() {
            return Some("commits are blocked: the synchronous standbys do not confirm them");
        }
        self.mode_lacks_standby()
            .then_some("commits are stored on only one machine: there is no synchronous standby")
    }

    /// Returns the number of waiting commits on the primary, if it is known.
    pub(crate) fn waiting_commits(&self) -> Option<u32> {
        self.primary_facts()?.waiting_commits
    }

    /// Returns true if commits are waiting, or if the operator's own `synchronous_standby_names`
    /// would make the next one wait.
    pub(crate) fn commits_wait(&self) -> bool {
        let sql = self.primary_facts().and_then(valid_sql_facts);
        self.waiting_commits() > Some(0)
            || self.dynamic.synchronous_mode == SynchronousMode::Off
                && sql.is_some_and(lacks_standbys)
    }

    fn mode_lacks_standby(&self) -> bool {
        let servers = self.view.cluster.members.values().filter(|it| !it.witness).count();
        let is_alone = servers == 1 && !self.dynamic.synchronous_mode_strict;
        let off = self.dynamic.synchronous_mode == SynchronousMode::Off
            || self.in_standby_cluster()
            || is_alone;
        let sync = self.view.cluster.sync.as_ref();
        let named = sync.is_some_and(|sync| !sync.sync_standby.is_empty());
        // Strict mode keeps the last standby in the set after it is lost.
        let primary = self.primary_facts();
        let is_lost = primary.filter(|_| self.dynamic.synchronous_mode_strict).is_some_and(|it| {
            it.lacks_confirmation || it.sql.as_ref().is_some_and(waits_for_absent_standbys)
        });
        !off && (!named || is_lost) && (self.leader().is_some() || primary.is_some())
    }

    /// Returns true if commits wait, because strict synchronous mode has no standby.
    pub(crate) fn commits_are_blocked(&self) -> bool {
        self.dynamic.synchronous_mode_strict && self.mode_lacks_standby()
    }

    /// Returns this node's synchronous role for its status body.
    pub fn own_sync_duty(&self) -> Option<SyncDuty> {
        let replica = self.sql().is_some_and(|sql| sql.in_recovery);
        if replica && self.fresh() { self.sync_duty(&self.config.name) } else { None }
    }

    /// Returns this node's tags as Patroni shows them.
    pub fn tags(&self) -> Map<String, Value> {
        self.facts().map_or(&self.config.tags, |facts| &facts.tags).shown()
    }

    /// Returns the members that run PostgreSQL, by name, with their latest facts. As in Patroni, a
    /// member that left cleanly disappears when its facts expire, unless commits wait for it.
    pub fn members(&self) -> Vec<(RaftId, &'a Member, Option<&'a ReceivedFacts>)> {
        let mut rows: Vec<_> = self.view.cluster.members.iter().collect();
        rows.sort_by(|a, b| a.1.name.cmp(&b.1.name));
        rows.into_iter()
            .map(|(id, member)| (*id, member, self.heard(*id)))
            .filter(|(_, member, heard)| {
                let is_shown = !member.left || heard.is_some();
                !member.witness && (is_shown || self.sync_duty(&member.name).is_some())
            })
            .collect()
    }

    /// Returns the ID of the named member. If the Raft log also has a former member with that name,
    /// the responsive one is preferred.
    pub fn id_of(&self, name: &str) -> Option<RaftId> {
        let members = self.view.cluster.members.iter();
        let named = members.filter(|(_, member)| member.name == name).map(|(id, _)| *id);
        named.max_by_key(|id| self.is_responsive(*id))
    }

    /// Returns true if this node has no working link to the member, but the arbiter has relayed a
    /// report from it within the last ttl.
    pub(crate) fn is_relayed(&self, id: RaftId) -> bool {
        let direct = self.view.facts.get(&id).map(|heard| heard.heard_at);
        let peer = self.view.raft.peers.iter().find(|peer| peer.id == id);
        let relayed = peer.and_then(|peer| peer.last_heard).filter(|at| Some(*at) > direct);
        relayed.is_some_and(|at| at.saturating_add(self.dynamic.ttl_ms) > self.now)
    }

    /// Returns true for this node, for a connected member with a current report, and for a member
    /// whose report the arbiter relays.
    pub fn is_responsive(&self, id: RaftId) -> bool {
        if id == self.view.own_id || self.is_relayed(id) {
            return true;
        }
        let connected = self.view.raft.peers.iter().any(|peer| peer.id == id && peer.connected);
        connected && self.heard(id).is_some()
    }

    /// Returns true if `id` is this node or a connected member. A hung daemon keeps its connections
    /// for a while.
    pub fn is_connected(&self, id: RaftId) -> bool {
        id == self.view.own_id || !self.view.raft.disconnected().any(|gone| gone == id)
    }

    /// Returns a member's latest facts unless they are older than ttl. Local facts never expire.
    pub fn heard(&self, id: RaftId) -> Option<&'a ReceivedFacts> {
        let heard = self.view.facts.get(&id)?;
        let is_current = heard.is_current(self.now, self.dynamic.ttl_ms);
        (is_current || id == self.view.own_id || self.is_relayed(id)).then_some(heard)
    }
}

/// Returns a node's SQL facts, if PostgreSQL is in a state in which they can be valid.
pub fn valid_sql_facts(facts: &Facts) -> Option<&SqlFacts> {
    match facts.state {
        PgState::Running | PgState::Restarting | PgState::Starting => facts.sql.as_ref(),
        _ => None,
    }
}
