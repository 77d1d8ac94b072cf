//! Determines what a change of primary lost. Without evidence, the loss is unknown and never zero.
use serde::{Deserialize, Serialize};

use crate::api::format::units::size;
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::data_loss::{Found, Loss};
use crate::cluster::failover::previous::{Previous, switch_point};
use crate::cluster::state::ClusterState;
use crate::postgres::wal::timeline_history::Switch;

/// What is known about the commits that the new primary lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Certainty {
    /// No acknowledged commit was lost.
    None,
    /// The old primary's WAL was compared, and the numbers are exact.
    Counted,
    /// The numbers, if any, are lower bounds.
    Unknown,
}

/// The data lost in a change of primary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DataLoss {
    pub status: Certainty,
    /// Bytes of WAL that the new primary lacks, or `None` if there is no measurement.
    pub bytes: Option<u64>,
    /// The number of commits in that WAL, or `None` if they were not counted.
    pub commits: Option<u64>,
    /// The timeline on which the new primary branched off, if it did.
    pub timeline: Option<u32>,
    /// The WAL position at which it branched off.
    pub position: Option<String>,
    /// The loss and its evidence as text.
    pub description: String,
}

/// Returns the loss of the grant at `index`, which replaced the primary `old`.
pub(crate) fn of(cluster: &ClusterState, index: usize, old: &Previous) -> DataLoss {
    let decision = &cluster.decisions[index];
    let (name, new) = (&old.name, decision.winner.as_deref().unwrap_or_default());
    let left = switch_point(cluster, index);
    let known = cluster.losses.iter().find(|loss| Some(loss.left) == left);
    let end = old.end.max(old.given_up);
    let lacked = left.zip(end).filter(|(left, (timeline, _))| left.timeline == *timeline);
    let lacked = lacked.map(|(left, (_, end))| end.since(left.at));
    let bytes = known.map(|loss| loss.bytes).max(lacked).filter(|bytes| *bytes > 0);
    let has_diverged = decision.verdicts.iter().any(|it| it.member == new && it.has_diverged());
    // The count begins at the switch point, but the histories may differ before it.
    let found = known.and_then(|loss| loss.found.as_ref()).filter(|_| !has_diverged);
    let counted = found.filter(|found| found.member == *name).map(|found| found.commits);
    let is_synchronous = decision.previous().is_some_and(|it| it.synchronous);
    let is_switchover = old.cause.is_handover() && old.cause != Cause::Failover;
    let none = |evidence: String| (Certainty::None, format!("nothing: {evidence}"));
    let (status, description) = match (counted, left) {
        (Some(0), _) => none(format!("the WAL of {name} has no commit that {new} lacks")),
        _ if old.standby => none("a standby cluster accepts no writes".into()),
        _ if has_diverged => (
            Certainty::Unknown,
            format!("unknown: {new} had diverged, and lacks all that {name} committed since"),
        ),
        _ if is_synchronous && !old.clean => {
            let mut text = format!("no synchronous commit: {new} was a synchronous standby");
            text.extend(counted.map(|count| format!(", but lacks {count} of {name}'s commits")));
            (Certainty::None, text)
        }
        (Some(commits), Some(Switch { timeline, at })) => {
            let (wal, plural) = (size(bytes.unwrap_or(0)), if commits == 1 { "" } else { "s" });
            let text = format!(
                "{commits} commit{plural} of {name}, in {wal} of WAL after {at} on timeline {timeline}"
            );
            (Certainty::Counted, text)
        }
        _ if bytes.is_none() && name == new => none(format!("{new} continues with its own WAL")),
        _ if bytes.is_none() && old.clean && (lacked.is_some() || is_switchover) => {
            // A handover also records the end of the WAL after an immediate shutdown.
            let stopped = if old.cause.is_handover() { "stopped" } else { "shut down cleanly" };
            none(format!("{name} {stopped}, and {new} had all its WAL"))
        }
        _ => (Certainty::Unknown, unknown(old, new, left, (bytes, found))),
    };
    DataLoss {
        status,
        bytes,
        commits: counted.or(found.map(|found| found.commits).filter(|commits| *commits > 0)),
        timeline: left.map(|left| left.timeline),
        position: left.map(|left| left.at.to_string()),
        description,
    }
}

/// Explains why the loss is unknown, and gives the known bound.
fn unknown(
    old: &Previous,
    new: &str,
    left: Option<Switch>,
    (bytes, found): (Option<u64>, Option<&Found>),
) -> String {
    let name = &old.name;
    let Some(Switch { timeline, at }) = left else {
        return format!("unknown: no promotion of {new} is recorded, so there is no bound");
    };
    let after = format!("after {at} on timeline {timeline}");
    let commits = found.filter(|found| found.commits > 0);
    let commits = commits.map(|it| format!(", with {} commits found on {}", it.commits, it.member));
    let bound = match (bytes, old.end) {
        (Some(bytes), _) if old.given_up.is_some() => {
            let (wal, commits) = (size(bytes), commits.unwrap_or_default());
            return format!("at least {wal} of the WAL of {name} {after}{commits}");
        }
        (Some(bytes), _) => {
            format!("{new} lacks at least {} {after}{}", size(bytes), commits.unwrap_or_default())
        }
        (None, Some(_)) => format!(
            "{new} has all WAL that {name} last reported, and lacks only what {name} wrote {after}"
        ),
        (None, None) => format!("{new} lacks whatever {name} wrote {after}"),
    };
    format!("unknown, because the WAL of {name} has not been compared: {bound}")
}

/// Returns false for a comparison that found nothing on a member other than the old primary. Such a
/// result says nothing about the loss, but would read as if nothing was lost.
pub(crate) fn is_informative(cluster: &ClusterState, loss: &Loss) -> bool {
    let Some(found) = loss.found.as_ref().filter(|it| it.commits == 0 && loss.bytes == 0) else {
        return true;
    };
    cluster.decisions.iter().enumerate().any(|(index, decision)| {
        let is_old_primary = decision.previous().is_some_and(|old| old.name == found.member);
        is_old_primary && switch_point(cluster, index) == Some(loss.left)
    })
}
