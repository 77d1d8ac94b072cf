//! Keeps the reports of the recent restore drills in the replicated state.
use serde::{Deserialize, Serialize};

use super::{Cutover, Stage, Target};
use crate::cluster::state::ClusterState;

const REPORTS_MAX: usize = 20;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrillReport {
    /// The ID of the operation.
    pub id: u64,
    pub result: DrillResult,
    pub member: String,
    /// The backup's label, or `None` if the method chose the backup.
    pub backup: Option<String>,
    pub target: Target,
    pub timeline: u32,
    /// The start in seconds since the Unix epoch.
    pub started_at: u64,
    /// `None` if the drill ended because its member became the leader. That entry has no time.
    pub seconds: Option<u64>,
    /// Where recovery stopped, in the words of the timeline history.
    pub reached: Option<String>,
    pub last_commit: Option<String>,
    /// The last output of a successful `restore.check`. Responses and dumps recognize a command's
    /// output by this key.
    pub last_lines: Option<Vec<String>>,
    /// The error of a failed drill. If the check failed, the error includes the check's output.
    pub problem: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DrillResult {
    Passed,
    Failed,
    Canceled,
}

impl Cutover {
    /// Returns the result, if this is a drill that has one.
    pub(crate) fn drill_result(&self) -> Option<DrillResult> {
        let has_ended = matches!(self.stage, Stage::Returning | Stage::Canceled);
        self.restore().filter(|restore| restore.is_drill && has_ended)?;
        Some(match (&self.problem, &self.restored) {
            (Some(_), _) => DrillResult::Failed,
            (None, Some(_)) => DrillResult::Passed,
            (None, None) => DrillResult::Canceled,
        })
    }
}

impl ClusterState {
    /// Returns the reports of the recent drills, oldest first.
    pub fn drill_reports(&self) -> &[DrillReport] {
        self.drills.as_deref().map_or(&[], Vec::as_slice)
    }

    /// Returns true once every member can read the reports, as the recorded defaults show.
    pub fn keeps_drill_reports(&self) -> bool {
        self.safe_defaults.is_some()
    }

    /// Adds a report if `record`, which is about to be stored, ends a drill at the Unix time `at`.
    pub(super) fn report_drill(&mut self, record: &Cutover, at: Option<u64>) {
        let was_running = self.cutover().is_some_and(|it| it.drill_result().is_none());
        let is_due = was_running && self.keeps_drill_reports();
        let (true, Some(result), Some(restore)) = (is_due, record.drill_result(), record.restore())
        else {
            return;
        };
        let restored = record.restored.as_ref();
        let report = DrillReport {
            id: record.id,
            result,
            member: record.member.clone(),
            backup: restore.backup.clone(),
            target: restore.target.clone(),
            timeline: restore.timeline,
            started_at: record.started_at,
            seconds: at.map(|at| at.saturating_sub(record.started_at)),
            reached: restored.map(|it| it.reached.clone()),
            last_commit: restored.and_then(|it| it.last_commit.clone()),
            last_lines: restored.and_then(|it| it.last_lines.clone()),
            problem: record.problem.clone(),
        };
        let known = self.drill_reports();
        let kept = known[known.len().saturating_sub(REPORTS_MAX - 1)..].iter().cloned();
        self.drills = Some(kept.chain([report]).collect::<Vec<_>>().into());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::cutover::tests::{promote, propose, take, three};
    use crate::cluster::cutover::{Change, Job, Restore, Restored, Step};
    use crate::cluster::state::command::Command;
    use crate::config::SafeDefaults;

    fn upgraded() -> ClusterState {
        ClusterState { safe_defaults: Some(SafeDefaults::FIRST), ..three(json!({})) }
    }

    fn start() -> Step {
        let backup = Some("full".into());
        let restore = Restore { is_drill: true, timeline: 1, backup, ..Restore::default() };
        Step::Start { job: Job::Restore(restore), member: "n2".into() }
    }

    fn passed() -> Step {
        Step::Restored(Restored { last_lines: Some(vec!["3 rows".into()]), ..Restored::default() })
    }

    /// Plays a drill that ends with `end` after 9 s.
    fn drill(state: &mut ClusterState, end: Step) {
        take(state, [start(), Step::Archived, Step::Withdrawn]);
        let change = Change { at: 9, ..Change::new(state.applied, end) };
        assert_eq!(propose(state, Command::Cutover(change)), "");
        take(state, [Step::Returned]);
        let id = state.cutover().expect("a record").id;
        let refreshed = Change::new(id, Step::Refreshed { member: "n2".into() });
        assert_eq!(propose(state, Command::Cutover(refreshed)), "");
    }

    #[test]
    fn each_drill_leaves_one_report_and_only_a_passed_one_is_finished() {
        let (mut state, mut shown) = (upgraded(), Vec::new());
        for end in [passed(), Step::Failed { problem: "no".into() }, Step::Cancel] {
            drill(&mut state, end);
            shown.push(state.cutover().expect("a record").state());
        }
        assert_eq!(shown, ["finished", "canceled", "canceled"]);
        take(&mut state, [start()]);
        promote(&mut state, 2, 1);
        state.cutover_after_grant(99);
        let results =
            Vec::from_iter(state.drill_reports().iter().map(|it| (it.result, it.seconds)));
        use DrillResult::*;
        assert_eq!(
            results,
            [(Passed, Some(9)), (Failed, Some(9)), (Canceled, Some(9)), (Failed, None)]
        );
        let first = &state.drill_reports()[0];
        assert_eq!(
            (first.backup.as_deref(), &first.last_lines),
            (Some("full"), &Some(vec!["3 rows".into()]))
        );
        assert_eq!(serde_json::from_value::<ClusterState>(json!(state)).ok(), Some(state));
    }

    #[test]
    fn only_recent_reports_are_kept() {
        let mut state = upgraded();
        (0..=REPORTS_MAX).for_each(|_| drill(&mut state, passed()));
        assert_eq!(state.drill_reports().len(), REPORTS_MAX);
        assert_eq!(state.drill_reports().last().map(|it| it.id), state.cutover().map(|it| it.id));
    }

    #[test]
    fn member_of_earlier_version_gets_neither_report_nor_output() {
        let mut state = three(json!({}));
        assert!(
            state.check_command_supported(&Command::Cutover(Change::new(0, passed()))).is_err()
        );
        drill(&mut state, Step::Restored(Restored::default()));
        let text = json!(state).to_string();
        assert!(!text.contains("drills") && !text.contains("last_lines"), "{text}");
    }
}
