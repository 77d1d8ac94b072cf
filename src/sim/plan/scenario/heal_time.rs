//! Chooses the time at which all faults of a scenario end.
use surus_pure::cluster::Millis;

use crate::fault::Fault;
use crate::plan::Plan;
use crate::runner::run::RECOVERY_MS_MAX;

/// How long a fault can outlast the story by default. A file may use a huge duration for "forever".
const AFTER_STORY_MS_MAX: Millis = 3_600_000;

/// Postpones the default `heal_at` until the faults have ended. If the file sets the key, returns
/// a warning for a fault that it cuts short before an expectation.
pub(super) fn set_heal_at(plan: &mut Plan, is_written: bool) -> Option<String> {
    let checked_until = plan.expects_until;
    let periods = periods(plan);
    if plan.heal_at == Plan::default().heal_at {
        // Random failures and a lossy link then last for the whole of a long story.
        let is_late = checked_until > plan.heal_at + RECOVERY_MS_MAX;
        let late = (is_late && plan.long_steps.is_empty()).then_some(checked_until);
        let starts = periods.iter().map(|(at, _)| at.saturating_add(1));
        plan.heal_at = starts.chain(late).fold(plan.heal_at, Millis::max);
    }
    if !is_written {
        let limit = plan.heal_at.max(checked_until).saturating_add(AFTER_STORY_MS_MAX);
        let ends = periods.iter().map(|(_, end)| limit.min(*end));
        plan.heal_at = ends.fold(plan.heal_at, Millis::max);
    }
    let heal_at = plan.heal_at;
    let (at, _) = periods.iter().find(|(_, end)| checked_until.min(*end) > heal_at)?;
    Some(format!(
        "cluster.heal_at ends all faults at {heal_at} ms, which cuts the fault at {at} ms short \
         before an expectation; remove the key unless that is intended"
    ))
}

/// Returns the beginning and the end of each fault. A lasting fault without a duration remains
/// until the last expectation.
fn periods(plan: &Plan) -> Vec<(Millis, Millis)> {
    let period = |at: Millis, duration: Option<Millis>| match duration {
        Some(ms) => (at, at.saturating_add(ms)),
        None => (at, at.max(plan.expects_until)),
    };
    let faults = plan.faults.iter().map(|(at, fault)| period(*at, duration_of(fault)));
    let revert = plan.revert.map(|it| period(it.at_ms, Some(it.ms)));
    faults.chain(revert).collect()
}

/// Returns `None` for a lasting fault without a duration.
fn duration_of(fault: &Fault) -> Option<Millis> {
    if let Fault::Tag { .. }
    | Fault::Journal { .. }
    | Fault::FailOperations { .. }
    | Fault::HangOperations { .. }
    | Fault::FailStep { ms: None, .. }
    | Fault::HangStep { ms: None, .. } = fault
    {
        return None;
    }
    let value = serde_json::to_value(fault).unwrap_or_default();
    let fields = &value[fault.kind()];
    let duration = ["ms", "back_ms", "in_ms"].into_iter().find_map(|key| fields[key].as_u64());
    Some(duration.unwrap_or(0))
}
