//! Holds clients in the members' PgBouncers while the leader stops PostgreSQL as planned.
//!
//! The leader announces a *hold* in its facts. Each member pauses its own pooler and answers in its
//! facts. A hold protects no data, so it needs no Raft log entry, and a member of an earlier
//! version ignores it.
use serde::{Deserialize, Serialize};

use super::facts::Facts;
use super::state::ClusterState;
use super::{Millis, RaftId};
use crate::config::Dynamic;

pub mod driver;
pub mod pgbouncer;

pub use super::facts::pooler::{Answer, Health, PoolerFacts};

/// How a flow waits for the poolers before it stops the primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    pub timeout_ms: Millis,
    /// Whether the flow gives up if a pooler is not drained in time.
    pub required: bool,
}

/// The progress of a hold.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Whether waiting longer may help.
    pub is_pending: bool,
    /// Why clients may still be connected to PostgreSQL, or `None` if all poolers are drained.
    pub undrained: Option<String>,
}

impl Drain {
    /// Returns how member `own` drains the poolers, or `None` if there is nothing to drain. `facts`
    /// returns a member's unexpired report.
    pub fn plan<'a>(
        own: RaftId,
        (cluster, dynamic): (&ClusterState, &Dynamic),
        facts: impl Fn(RaftId) -> Option<&'a Facts>,
    ) -> Option<Drain> {
        let required = cluster.failover.is_some() && cluster.only_if_drained;
        let is_useful = facts(own).is_some_and(Facts::is_writable) && has_poolers(cluster, &facts);
        (cluster.standby.is_none() && (required || is_useful))
            .then_some(Drain { timeout_ms: dynamic.pooler_drain_timeout_ms, required })
    }

    /// Returns the same wait for a flow that never gives up.
    pub(crate) fn optional(self) -> Drain {
        Drain { required: false, ..self }
    }

    /// Returns the flow's delay, which ends the wait if the operation itself hangs.
    pub(crate) fn delay_ms(drain: Option<Drain>) -> Millis {
        drain.map_or(0, |drain| drain.timeout_ms).saturating_add(1_000)
    }

    /// Evaluates the members' answers to `hold`. A member without a report is not awaited, but a
    /// required drain fails, because that member may have a pooler.
    pub fn progress<'a>(
        self,
        hold: u64,
        cluster: &ClusterState,
        facts: impl Fn(RaftId) -> Option<&'a Facts>,
    ) -> Progress {
        let (mut reasons, mut is_pending, mut has_failed) = (Vec::new(), false, false);
        for (id, member) in cluster.members.iter().filter(|(_, member)| !member.left) {
            let name = &member.name;
            let Some(report) = facts(*id) else {
                has_failed |= self.required;
                reasons.extend(self.required.then(|| format!("{name} is unreachable")));
                continue;
            };
            let Some(pooler) = report.pooler.as_ref().filter(|it| it.configured) else { continue };
            let open = pooler.answer.filter(|answer| answer.hold == hold).map(|it| it.open);
            reasons.push(match open {
                Some(Some(0)) => continue,
                Some(Some(1)) => format!("1 transaction was still open in the pooler of {name}"),
                Some(Some(n)) => {
                    format!("{n} transactions were still open in the pooler of {name}")
                }
                Some(None) => format!("the pooler of {name} could not be paused"),
                None => format!("the pooler of {name} did not respond in time"),
            });
            has_failed |= open == Some(None);
            is_pending |= open != Some(None);
        }
        Progress {
            is_pending: is_pending && !(self.required && has_failed),
            undrained: (!reasons.is_empty()).then(|| reasons.join(", and ")),
        }
    }
}

/// Returns true if any member reports a pooler.
pub(crate) fn has_poolers<'a>(
    cluster: &ClusterState,
    facts: impl Fn(RaftId) -> Option<&'a Facts>,
) -> bool {
    let mut poolers = cluster.members.keys().filter_map(|id| facts(*id)?.pooler.as_ref());
    poolers.any(|pooler| pooler.configured)
}

#[cfg(test)]
mod tests;
