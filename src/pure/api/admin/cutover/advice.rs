//! Computes the recommended commands for each state of a restore or major upgrade.
//!
//! Invariant: every command that the advice names is accepted now, or after the action that
//! precedes it in the text.
use super::copies::{self, SecondCopy, check_successor, running};
use crate::api::snapshot::Snapshot;
use crate::cluster::cutover::{Cutover, Restore, Stage, Step};
use crate::cluster::rollout::readiness::is_strict;
use crate::quoting::ctl;

/// Returns what advances or ends the operation, or `None` if it needs nothing from the operator.
/// In the state `switched`, this applies only while there is a primary.
pub(super) fn of_stage(snapshot: &Snapshot, record: &Cutover) -> Option<String> {
    let actor = record.successor.as_ref().map_or(&record.member, |side| &side.member);
    let (cancel, is_down) = (run(record, "--cancel"), running(snapshot, actor).is_none());
    let needs_leader = record.stage == Stage::Archiving
        || record.stage == Stage::Draining && record.epoch.is_some()
        || record.converts();
    Some(match record.stage {
        Stage::Finished | Stage::Canceled => return None,
        Stage::Switched => either(record, finish(snapshot, record), undo(snapshot, record)),
        _ if snapshot.id_of(actor).is_none() => cancel,
        // The holder of the lease cannot be removed.
        Stage::Returning if is_down && snapshot.view.cluster.leader() == Some(actor) => {
            format!("start {actor}")
        }
        Stage::Returning if is_down => format!(
            "start {actor}; if it is permanently lost, run `{}`",
            ctl("members remove").operand(actor)
        ),
        Stage::Returning => return None,
        _ if is_down => format!("start {actor}, or {cancel}"),
        Stage::Ready if record.restore().is_some_and(Restore::is_lost) => cancel,
        Stage::Ready if check_successor(snapshot, actor).is_err() => cancel,
        Stage::Ready => either(record, switch(snapshot, record, "--switch"), Some(cancel)),
        _ if needs_leader && snapshot.view.cluster.lease.is_none() => {
            format!("wait for a leader, or {cancel}")
        }
        _ => format!("wait, or {cancel}"),
    })
}

/// Returns the ways to a primary that a cutover adds, if no replica can be promoted even on request.
/// Those that lose less come first.
pub(crate) fn without_candidate(snapshot: &Snapshot) -> Vec<String> {
    let cluster = &snapshot.view.cluster;
    let Some(record) = cluster.cutover() else { return Vec::new() };
    let (member, is_up) = (&record.member, running(snapshot, &record.member).is_some());
    match record.stage {
        Stage::Finished | Stage::Canceled => {
            let restore = |name| {
                let restore = ctl("restore").flags("--to-time TIME").option("--on", name);
                format!("restore a backup with `{restore}`")
            };
            copies::outdated_candidate(snapshot).map(restore).into_iter().collect()
        }
        Stage::Switched => match (last_resort(snapshot, record), copies::reserve(snapshot, record))
        {
            (Some(undo), _) => vec![undo],
            (None, reserve) => {
                let down = reserve.filter(|name| running(snapshot, name).is_none());
                let start = down.map(|name| format!("start {name}, which allows an undo"));
                let may_finish = copies::outdated_candidate(snapshot).is_some()
                    && cluster.check_cutover_request(record, &Step::Finish).is_ok();
                let finish = run(record, "--finish --allow-single-copy");
                let finish = may_finish.then(|| format!("{finish} and then restore a backup"));
                start.into_iter().chain(finish).collect()
            }
        },
        Stage::Switching => of_stage(snapshot, record).into_iter().collect(),
        _ if !is_up || record.converts() => Vec::new(),
        Stage::Returning => vec![format!("wait until {member} has returned to its data")],
        Stage::Ready => of_stage(snapshot, record).into_iter().collect(),
        _ if record.epoch.is_none() => vec![format!("wait for the restore on {member}")],
        _ => vec![format!("{}, which returns {member} to service", run(record, "--cancel"))],
    }
}

/// Returns the undo with its cost, for a cluster whose new data is out of service.
pub(super) fn last_resort(snapshot: &Snapshot, record: &Cutover) -> Option<String> {
    let undo = undo(snapshot, record)?;
    Some(match snapshot.view.cluster.has_promoted_since_switch() {
        true => format!("{undo}, which abandons the commits since the switch"),
        false => undo,
    })
}

fn finish(snapshot: &Snapshot, record: &Cutover) -> String {
    match copies::second_copy(snapshot, record) {
        SecondCopy::Exists | SecondCopy::Impossible => run(record, "--finish"),
        SecondCopy::Coming(names) => {
            format!("{}, which waits for {}", run(record, "--finish"), names.join(" or "))
        }
        SecondCopy::Down(names) => {
            let finish = run(record, "--finish --allow-single-copy");
            format!("start {}, or {finish}", names.join(" or "))
        }
        SecondCopy::NoPrimary => "wait for a primary".into(),
    }
}

fn undo(snapshot: &Snapshot, record: &Cutover) -> Option<String> {
    check_successor(snapshot, copies::reserve(snapshot, record)?).ok()?;
    Some(switch(snapshot, record, "--undo"))
}

/// Returns the action with an `option` that leads to a switch.
fn switch(snapshot: &Snapshot, record: &Cutover, option: &str) -> String {
    let consent = if is_strict(snapshot.dynamic) { " --allow-waiting-commits" } else { "" };
    let action = run(record, &format!("{option}{consent}"));
    match snapshot.view.cluster.is_paused() {
        true => format!("run `surus ctl resume` and then {action}"),
        false => action,
    }
}

fn run(record: &Cutover, options: &str) -> String {
    format!("run `{} {options}`", record.job.command())
}

/// Joins two alternatives. Of two plain commands, the second is shortened to its options.
fn either(record: &Cutover, first: String, second: Option<String>) -> String {
    let Some(second) = second else { return first };
    let prefix = format!("run `{} ", record.job.command());
    match second.strip_prefix(&prefix) {
        Some(options) if first.starts_with(&prefix) && first.ends_with('`') => {
            format!("{first} or `{options}")
        }
        _ => format!("{first}, or {second}"),
    }
}
