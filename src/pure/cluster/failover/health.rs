//! Decides when the clients of a running server cannot work, and when its primary may give way.
//!
//! A probe of the server yields a [`Symptom`], or none. A symptom alone proves nothing, because an
//! overloaded server and a fault of the probe look the same. It becomes an outage only if it lasts
//! while the server makes no progress ([`Evidence`]). The primary and the standbys apply the same
//! rule, so a fault that all members share leaves no candidate. [`hold_off_ms`] limits the failovers
//! for a fault that moves with the clients.
pub mod errors;
pub mod report;

use std::collections::BTreeMap;

use super::cause::Cause;
use super::lease_history;
use crate::cluster::facts::Facts;
use crate::cluster::facts::outage::Component;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::{ClusterState, Decision};
use crate::cluster::{Millis, RaftId};
use crate::config::Dynamic;
use crate::postgres::wal::lsn::Lsn;

pub use crate::cluster::facts::outage::Symptom;

/// The longest interval between two observations of a symptom. A probe repeats at least once per
/// second while it finds one, so a longer interval means that the daemon was not running.
const INTERVAL_MS_MAX: Millis = 1_500;
/// The time for which a probe that last returned an error may take to return the next one.
const SLOW_ERROR_MS: Millis = 3_000;
/// The time for which the first successor keeps the lease despite its predecessor's fault.
const HOLD_OFF_MS: Millis = 5 * 60_000;
const HOLD_OFF_MS_MAX: Millis = 60 * 60_000;

impl Symptom {
    fn is_error(self) -> bool {
        use Symptom::*;
        matches!(self, DiskFails | TablespaceFails | LoginLacksSpace | LoginFails)
    }

    /// Returns true if no new client can work, even though existing sessions may still commit.
    fn locks_out_new_clients(self) -> bool {
        matches!(self, Symptom::DiskFails | Symptom::PostmasterHangs | Symptom::LoginLacksSpace)
    }

    /// Returns how long the symptom must last, or `None` if it never counts.
    fn limit_ms(self, conditions: &Conditions) -> Option<Millis> {
        let ttl_ms = conditions.dynamic.ttl_ms;
        // A candidate must report a shared fault well before the leader's deadline.
        if conditions.leader_has_outage() {
            return Some(if self.is_error() { 0 } else { ttl_ms / 4 });
        }
        match self {
            // Such a standby is better than no primary. A lock, in particular, ends at promotion.
            Symptom::LoginHangs | Symptom::TablespaceFails | Symptom::TablespaceHangs
                if !conditions.leads() =>
            {
                None
            }
            Symptom::LoginHangs => {
                Some(conditions.dynamic.primary_start_timeout_ms.max(4 * ttl_ms))
            }
            Symptom::DiskFails | Symptom::LoginLacksSpace => Some(ttl_ms / 2),
            _ => Some(ttl_ms),
        }
    }
}

/// The state of a node at the time of an observation.
pub struct Conditions<'a> {
    now: Millis,
    /// The deadline of the guard, or `None` if no guard is armed.
    pub guard_deadline: Option<Millis>,
    own_id: RaftId,
    /// The holder of the lease, if any.
    holder: Option<RaftId>,
    dynamic: &'a Dynamic,
    /// The reports of the other members that are at most `ttl` old.
    others: Vec<&'a Facts>,
}

impl<'a> Conditions<'a> {
    /// `reports` are the latest reports of all members, each with the time of its arrival.
    pub fn new(
        (now, guard_deadline): (Millis, Option<Millis>),
        (own_id, cluster, dynamic): (RaftId, &ClusterState, &'a Dynamic),
        reports: impl Iterator<Item = (Millis, &'a Facts)>,
    ) -> Conditions<'a> {
        let current = reports.filter(|(at, it)| it.raft_id != own_id && now <= at + dynamic.ttl_ms);
        let (holder, others) =
            (cluster.lease.as_ref().map(|it| it.holder), current.map(|(_, it)| it).collect());
        Conditions { now, guard_deadline, own_id, holder, dynamic, others }
    }

    fn leads(&self) -> bool {
        self.holder == Some(self.own_id)
    }

    /// Returns true if another member holds the lease and is looking for a successor.
    pub fn leader_has_outage(&self) -> bool {
        self.others.iter().any(|facts| Some(facts.raft_id) == self.holder && facts.hangs())
    }
}

/// Measures the time in which a server could have responded.
#[derive(Clone, Copy, Debug, Default)]
struct RunningTime {
    /// The time of the last observation, unless the guard's deadline had passed.
    last_at: Option<Millis>,
}

impl RunningTime {
    /// Returns the time since the last call. Returns 0 if the daemon was frozen in between, or if
    /// the guard may have suspended PostgreSQL. Such time is no evidence of a fault.
    fn elapsed_ms(&mut self, now: Millis, guard_deadline: Option<Millis>) -> Millis {
        let may_run = guard_deadline.is_none_or(|deadline| now < deadline);
        let before = std::mem::replace(&mut self.last_at, may_run.then_some(now));
        let elapsed_ms = before.filter(|_| may_run).map_or(0, |at| now.saturating_sub(at));
        if elapsed_ms <= INTERVAL_MS_MAX { elapsed_ms } else { 0 }
    }
}

/// Detects the commits of the leader in the reports of its standbys. This needs no session on the
/// leader, which may be too busy to start one, and it writes nothing.
#[derive(Clone, Debug, Default)]
struct Commits {
    /// The WAL position of each standby, and the time of the last commit that it had replayed.
    last: BTreeMap<RaftId, (Lsn, Option<String>)>,
}

impl Commits {
    /// Returns true if a standby has received a commit since the last call.
    fn have_advanced(&mut self, others: &[&Facts]) -> bool {
        let mut has_advanced = false;
        for facts in others {
            let Some(sql) = facts.sql.as_ref().filter(|sql| sql.in_recovery) else { continue };
            let mark = (sql.position(), sql.replay_timestamp.clone());
            let before = self.last.insert(facts.raft_id, mark);
            has_advanced |= before.is_some_and(|before| has_new_commit(sql, before));
        }
        has_advanced
    }
}

/// Background processes write WAL without commits. While replay is behind, the contents of new WAL
/// are unknown, and it is assumed to contain a commit.
fn has_new_commit(sql: &SqlFacts, (position, committed_at): (Lsn, Option<String>)) -> bool {
    let is_behind = sql.replay_lsn < sql.position();
    sql.position() > position && (is_behind || sql.replay_timestamp != committed_at)
}

/// Accumulates the results of one probe.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The current symptom, and the time at which it was last observed.
    symptom: Option<(Symptom, Millis)>,
    /// The running time for which the symptom has lasted without progress.
    lasted_ms: Millis,
    time: RunningTime,
    commits: Commits,
}

impl Evidence {
    /// Records a symptom, and returns the symptom because of which clients cannot work, if any. The
    /// caller repeats this at least once per second until it calls [`Evidence::clear`].
    pub fn observe(&mut self, observed: Symptom, conditions: &Conditions) -> Option<Symptom> {
        let now = conditions.now;
        self.lasted_ms += self.time.elapsed_ms(now, conditions.guard_deadline);
        let (symptom, _) = *self.symptom.insert(match self.symptom {
            Some((known, _)) if known.is_error() == observed.is_error() => (observed, now),
            Some((known, at)) if known.is_error() && now <= at + SLOW_ERROR_MS => (known, at),
            _ => {
                self.lasted_ms = 0;
                (observed, now)
            }
        });
        let commits = self.commits.have_advanced(&conditions.others) && conditions.leads();
        if commits && !symptom.locks_out_new_clients() {
            self.lasted_ms = 0;
        }
        symptom.limit_ms(conditions).filter(|limit| self.lasted_ms >= *limit).map(|_| symptom)
    }

    /// Records that the probe has found no symptom.
    pub fn clear(&mut self) {
        *self = Evidence::default();
    }

    /// Returns true if the last result of the probe was a symptom.
    pub fn has_symptom(&self) -> bool {
        self.symptom.is_some()
    }
}

/// Returns the cause that is recorded if the member gives way, or `None` if it has no outage.
pub(crate) fn cause_of(facts: &Facts) -> Option<Cause> {
    let is_of_storage = facts.has_outage(Component::Storage);
    facts.hangs().then_some(if is_of_storage { Cause::DiskHung } else { Cause::ServerHung })
}

/// Describes the outage that [`cause_of`] names. The text is empty if the member gives none.
pub(crate) fn describe(facts: &Facts) -> String {
    let is_of_storage = facts.has_outage(Component::Storage);
    let component = if is_of_storage { Component::Storage } else { Component::Server };
    report::outage(facts, component).map(|it| it.to_string()).unwrap_or_default()
}

/// Returns for how long after its grant the current leader must not give way for `cause`.
///
/// If its predecessor gave way for the same cause, the fault has probably followed the clients, and
/// another failover would only cost another replica. The time doubles with each such predecessor.
pub(crate) fn hold_off_ms(cluster: &ClusterState, cause: Cause) -> Millis {
    let grants = cluster.decisions.iter().rev().filter(|it| it.winner.is_some());
    let moved = grants.filter_map(|it: &Decision| match lease_history::before(it) {
        // A member that succeeds itself has not shown that the fault moves.
        Some(old) if it.winner.as_ref() == Some(&old.holder) => None,
        old => Some(old.map(|old| old.cause).unwrap_or_default()),
    });
    let outages = moved.take_while(|it| matches!(it, Cause::DiskHung | Cause::ServerHung));
    let doubled = |ms: Millis, _| (2 * ms).clamp(HOLD_OFF_MS, HOLD_OFF_MS_MAX);
    outages.filter(|it| *it == cause).fold(0, doubled)
}

/// Returns what the operator should do about a failure of the monitoring query.
pub fn advice(is_denied: bool, sqlstate: Option<&str>) -> &'static str {
    let code = sqlstate.unwrap_or_default();
    let is_any = |classes: &[&str]| classes.iter().any(|class| code.starts_with(class));
    match () {
        () if is_any(&["53300"]) => {
            "close some sessions, or raise max_connections or superuser_reserved_connections"
        }
        () if is_denied && is_any(&["55000", "3D"]) => {
            "create the database or run ALTER DATABASE ... ALLOW_CONNECTIONS true, or name another \
             one in postgresql.database"
        }
        () if is_any(&["28"]) || is_denied && code.is_empty() => {
            "if the role's password was changed, update postgresql.authentication.superuser and \
             run `surus ctl reload`; if only the file was changed, set the same password with \
             psql's `\\password` on the primary; otherwise fix pg_hba"
        }
        () if code.is_empty() || is_any(&["57014", "55P03"]) => {
            "check the load of the host, and look in pg_locks for a lock on a system catalog"
        }
        () => "fix this error; PostgreSQL's log has the details",
    }
}

#[cfg(test)]
mod tests;
