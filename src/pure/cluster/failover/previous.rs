//! Describes the previous primary of a [`Decision`], and the decision itself.
use super::cause::Cause;
use crate::cluster::Millis;
use crate::cluster::cutover::SwitchKind;
use crate::cluster::state::lease_end::{LeaseEnd, Observations};
use crate::cluster::state::{ClusterState, Decision, MemberVerdict};
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// The previous primary and the circumstances of its replacement.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Previous {
    pub name: String,
    pub cause: Cause,
    /// The error that the previous primary reported, if any.
    pub error: Option<String>,
    pub ttl_ms: Millis,
    /// Its timeline and last known WAL position.
    pub end: Option<(u32, Lsn)>,
    /// Its saved position, if a recovery gave up that WAL. Unlike `end`, it limits no election.
    pub given_up: Option<(u32, Lsn)>,
    /// Whether it shut down cleanly, so that `end` is the end of its WAL.
    pub clean: bool,
    /// Whether an operator's request applied to the decision.
    pub requested: bool,
    /// Whether synchronous replication guarantees that the winner has every acknowledged commit.
    pub synchronous: bool,
    /// Whether the cluster was a standby cluster, which accepts no writes.
    pub standby: bool,
    /// The timeline reserved for the winner, or 0 if there is none.
    pub reserved: u32,
    /// The kind of switch that ended the lease, if one did.
    pub cutover: Option<SwitchKind>,
}

impl Previous {
    pub(crate) fn of_end(end: &LeaseEnd) -> Previous {
        let LeaseEnd { cause, ttl_ms, position, clean, .. } = *end;
        let name = end.holder.clone();
        Previous { name, cause, ttl_ms, end: position, clean, ..Previous::default() }
    }

    /// Returns the end of this primary's lease, whose epoch is `epoch`.
    pub(crate) fn to_end(&self, epoch: u64) -> LeaseEnd {
        let Previous { cause, ttl_ms, end: position, clean, .. } = *self;
        let (holder, observed) = (self.name.clone(), Observations::default());
        LeaseEnd { epoch, holder, cause, ttl_ms, position, clean, observed }
    }

    pub(crate) fn describe(&self) -> String {
        match self.cutover {
            Some(kind) => format!("an operator requested {}", kind.phrase()),
            None => self.cause.describe(&self.name, self.ttl_ms),
        }
    }
}

impl Decision {
    /// Withdraws the grant for now. The chosen member stays eligible, and waits for `awaited`.
    pub(crate) fn postpone(&mut self, awaited: &str, reason: String) {
        (self.winner, self.reason) = (None, reason);
        for verdict in self.verdicts.iter_mut().filter(|it| it.outcome == "chosen") {
            verdict.outcome = String::from("eligible");
            verdict.rule = format!("waits for {awaited}");
        }
    }

    /// Returns the winner's verdict. The choice of the member that creates the cluster has none.
    pub(crate) fn chosen(&self) -> Option<&MemberVerdict> {
        self.verdicts.iter().find(|verdict| verdict.outcome == "chosen")
    }

    /// Returns true if the winner creates the cluster, or adopts existing data as the cluster.
    pub(crate) fn is_creation(&self) -> bool {
        self.winner.is_some() && self.chosen().is_none()
    }

    /// Returns true for the record of `surus recover` or `surus snapshot restore`.
    pub(crate) fn is_recovery(&self) -> bool {
        self.winner.is_none() && self.verdicts.is_empty()
    }

    /// Describes the decision in one line that contains no output of PostgreSQL or of a script.
    pub(crate) fn headline(&self) -> String {
        let Some(winner) = &self.winner else { return self.without_winner() };
        let Some(chosen) = self.chosen() else { return format!("{winner} {}", self.reason) };
        let choice = format!("{winner} {}", chosen.rule);
        match self.previous() {
            Some(old) => format!("{}: {}; {choice}", title(&old, winner), old.describe()),
            None => format!("{winner} was elected: {choice}"),
        }
    }

    fn without_winner(&self) -> String {
        if self.is_recovery() {
            return self.reason.clone();
        }
        let cause = self.previous().map(|old| format!("{}; ", old.describe())).unwrap_or_default();
        let rules = self.candidates().map(|verdict| format!("{} {}", verdict.member, verdict.rule));
        format!("no primary: {cause}{}: {}", self.reason, rules.collect::<Vec<_>>().join("; "))
    }
}

/// Returns the point at which the winner of the grant at `index` started its timeline.
pub(crate) fn switch_point(cluster: &ClusterState, index: usize) -> Option<Switch> {
    let decision = &cluster.decisions[index];
    let reserved = |it: &Decision| it.previous().map(|it| it.reserved).filter(|id| *id > 0);
    let next = cluster.decisions[index + 1..].iter().find_map(reserved).unwrap_or(u32::MAX);
    let recorded = reserved(decision).and_then(|own| cluster.timelines.first_between(own, next));
    let timed = cluster.leader_changes.iter().find(|change| change.epoch == decision.epoch);
    recorded.or_else(|| timed?.left)
}

/// Returns true if an operator ended the lease before `decision`, by a handover or a clean stop.
pub fn follows_planned_end(decision: &Decision) -> bool {
    decision
        .previous()
        .is_some_and(|old| old.cause.is_handover() || old.cause == Cause::DaemonStopped)
}

/// Describes the lack of a primary, if the last election had no winner and follows a planned end.
pub fn planned_outage(cluster: &ClusterState) -> Option<String> {
    let last = cluster.decisions.last().filter(|last| last.winner.is_none())?;
    (cluster.lease.is_none() && follows_planned_end(last)).then(|| last.headline())
}

/// Returns the former primaries in the recent decisions whose WAL still belongs to this cluster.
pub(crate) fn recorded(cluster: &ClusterState) -> impl Iterator<Item = Previous> {
    let decisions = cluster.decisions.iter().rev().take_while(|it| !it.is_recovery());
    decisions.filter_map(Decision::previous).filter(|it| !it.standby)
}

/// Names the change from the primary `old` to `winner`.
pub(crate) fn title(old: &Previous, winner: &str) -> String {
    match old.cause {
        _ if old.cutover.is_some() => format!("cutover to {winner}"),
        _ if old.name == winner => format!("{winner} was elected again"),
        Cause::Switchover | Cause::ScheduledSwitchover => {
            format!("switchover from {} to {winner}", old.name)
        }
        _ => format!("failover from {} to {winner}", old.name),
    }
}
