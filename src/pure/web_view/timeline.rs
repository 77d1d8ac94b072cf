//! Places the phases of a change of primary, and the states of each member, on one time axis.
use serde::Serialize;

use super::flows::{Step, millis};
use super::member::MemberData;
use crate::cluster::Millis;
use crate::cluster::failover::cause::Cause;
use crate::flow::any::NODE;
use crate::why::Change;

/// All offsets are in ms since `start_ms`, the time of the old primary's last heartbeat.
#[derive(Debug, Serialize)]
pub(super) struct Timeline {
    start_ms: i64,
    total_ms: Millis,
    phases: Vec<Span>,
    lanes: Vec<Lane>,
}

#[derive(Debug, Serialize)]
struct Span {
    name: String,
    label: String,
    from_ms: Millis,
    to_ms: Millis,
    /// The member that the phase concerns.
    member: String,
}

/// The states of one member's node flow. Their offsets depend on that member's wall clock.
#[derive(Debug, Serialize)]
struct Lane {
    member: String,
    steps: Vec<Entered>,
}

#[derive(Debug, Serialize)]
struct Entered {
    offset_ms: Millis,
    state: String,
}

/// Returns the timeline of a change, or `None` if its phases were not observed.
pub(super) fn of(change: &Change, members: &[MemberData], history: &[Step]) -> Option<Timeline> {
    let old_primary = change.old_primary.as_ref()?;
    // Only the grant has a wall-clock time.
    let granted = change.phases.iter().find(|phase| phase.name == "granted")?;
    let start_ms = millis(&change.at)?.checked_sub_unsigned(granted.ms)?;
    let mut ends: Vec<_> = change.phases.iter().collect();
    ends.sort_by_key(|phase| phase.ms);
    let (mut phases, mut total_ms) = (Vec::new(), 0);
    for phase in ends {
        let concerns_old = matches!(phase.name.as_str(), "noticed" | "lease_over");
        let member = if concerns_old { old_primary } else { &change.new_primary }.clone();
        let (name, label) = (phase.name.clone(), phase.label().to_owned());
        phases.push(Span { name, label, from_ms: total_ms, to_ms: phase.ms, member });
        total_ms = phase.ms;
    }
    let lane = |member: &String| {
        let mut steps: Vec<Entered> = Vec::new();
        for step in history.iter().filter(|step| step.member == *member && step.flow == NODE) {
            let offset_ms = step.at_ms.saturating_sub(start_ms).max(0).unsigned_abs();
            if offset_ms == 0 {
                steps.clear();
            }
            if offset_ms <= total_ms && steps.last().is_none_or(|last| last.state != step.to) {
                steps.push(Entered { offset_ms, state: step.to.clone() });
            }
        }
        // The state that the old primary recorded last does not show what became of it.
        if member == old_primary && change.cause == Cause::Unreachable {
            steps.retain(|step| step.offset_ms > 0);
            steps.insert(0, Entered { offset_ms: 0, state: "down or unreachable".into() });
        }
        Lane { member: member.clone(), steps }
    };
    // Either primary may have been removed from the cluster since.
    let names = members.iter().filter(|member| member.role != "witness").map(|it| &it.name);
    let mut names: Vec<&String> = names.chain([old_primary, &change.new_primary]).collect();
    names.sort();
    names.dedup();
    Some(Timeline { start_ms, total_ms, phases, lanes: names.into_iter().map(lane).collect() })
}
