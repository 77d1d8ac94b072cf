//! Observes a standby once per second. Each round passes the node's state to the `standby` flow, and
//! starts the checks that this state calls for.
use std::rc::Rc;
use std::time::Duration;

use super::check::Runner;
use super::foreign_history::TimelineCheck;
use super::foreign_wal::SegmentCheck;
use super::held_replay::HeldReplayCheck;
use super::protected_wal::{FindingFile, WalComparison};
use super::recovery::RecoveryWatch;
use super::source_check::SourceCheck;
use super::stalled_replay::{HistoryCheck, RemovedWalCheck};
use super::streaming_check::StreamingCheck;
use super::torn_record::TornRecordCheck;
use super::{protected_wal, repair, restore_command};
use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use surus_pure::node::standby::repair::Symptom;
use surus_pure::problem::Problem;

const INTERVAL: Duration = Duration::from_secs(1);

/// Restores the findings of an earlier daemon. This must precede the `node` flow's first operation.
pub(crate) async fn resume(context: &Rc<NodeContext>) {
    repair::resume(context);
    if let Err(problem) = protected_wal::load(context).await {
        context.warn_once(&problem.to_string());
    }
    restore_command::watch_bypass(context);
}

/// A round waits for no check, so a hanging archive or upstream delays only the check that uses it.
#[derive(Default)]
pub(crate) struct StandbyObserver {
    finding_file: Runner<FindingFile>,
    held_replay: Runner<HeldReplayCheck>,
    history: Runner<HistoryCheck>,
    recovery: Runner<RecoveryWatch>,
    removed_wal: Runner<RemovedWalCheck>,
    segments: Runner<SegmentCheck>,
    source: Runner<SourceCheck>,
    streaming: Runner<StreamingCheck>,
    timelines: Runner<TimelineCheck>,
    torn_record: Runner<TornRecordCheck>,
    wal_comparison: Runner<WalComparison>,
}

impl Task for StandbyObserver {
    const SCOPE: Scope = Scope::Always;
    const RUNS_AT_START: bool = true;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(INTERVAL)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        repair::report(context, Symptom::Round);
        self.finding_file.start_if_due(context);
        self.held_replay.start_if_due(context);
        self.history.start_if_due(context);
        self.recovery.start_if_due(context);
        self.removed_wal.start_if_due(context);
        self.segments.start_if_due(context);
        self.source.start_if_due(context);
        self.streaming.start_if_due(context);
        self.timelines.start_if_due(context);
        self.torn_record.start_if_due(context);
        self.wal_comparison.start_if_due(context);
        Ok(())
    }
}
