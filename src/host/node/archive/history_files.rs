//! Archives the history files of the timelines below the leader's timeline after a promotion.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task, during};
use crate::os::clock;
use crate::postgres::recovery::timelines::name;
use crate::postgres::wal::archive_history::{Archiving, HistoryArchiving};
use surus_pure::backoff::{Backoff, LONGEST_DELAY_MS, Limits};
use surus_pure::doctor::wal::{history_missing, history_not_archived};
use surus_pure::problem::{Problem, ResultExt};

const DELAYS: Limits = Limits { first_ms: 10_000, longest_ms: LONGEST_DELAY_MS };

#[derive(Default)]
pub(crate) struct HistoryArchiver {
    /// The leader's timeline and its server's start time. A restart may change archive_mode.
    of: (u32, String),
    is_finished: bool,
    backoff: Backoff,
}

impl Task for HistoryArchiver {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::AfterHousekeeping
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        learn_progress(context);
        // A late renewal or an unanswered poll does not end the role.
        if context.view().cluster.leader() != Some(&context.config().name) {
            context.seen.borrow_mut().server.failures.history_not_archived = None;
        }
        let attempt = async {
            if !self.is_due(context) {
                return Ok(());
            }
            let outcome = archive_missing(context, self.of.0).await;
            self.record_outcome(context, outcome)
        };
        during(context, Scope::Primary, attempt).await.unwrap_or(Ok(()))
    }
}

/// Adopts the newest timeline up to which a member knows all histories to be archived. Every member
/// passes it on, so that the next leader knows where its own work begins.
fn learn_progress(context: &NodeContext) {
    let view = context.view();
    let reports = view.facts.values();
    let newest = reports.filter_map(|it| it.facts.archived_histories).max();
    let known = &mut context.seen.borrow_mut().remarks.archived_histories;
    *known = newest.max(*known);
}

async fn archive_missing(
    context: &NodeContext,
    timeline: u32,
) -> Result<HistoryArchiving, Problem> {
    // The first timeline has no history.
    if timeline > 1 {
        let server = context.server()?;
        let (archiving, restore) =
            (server.archiving().await?, context.configured_restore_command());
        let reported = context.seen.borrow().remarks.archived_histories;
        let is_marked = server.has_archived_all_histories(timeline).await?;
        let earlier = reported.filter(|reported| *reported < timeline);
        let complete_to = if is_marked { Some(timeline) } else { earlier };
        let outcome = server
            .archive_histories_up_to(timeline, &archiving, restore.as_deref(), complete_to)
            .await?;
        if outcome != HistoryArchiving::Whole || archiving == Archiving::Off {
            return Ok(outcome);
        }
        server.mark_all_histories_archived(timeline).await?;
    }
    context.seen.borrow_mut().remarks.archived_histories = Some(timeline);
    Ok(HistoryArchiving::Whole)
}

impl HistoryArchiver {
    fn is_due(&mut self, context: &NodeContext) -> bool {
        // The timeline of a bootstrap that fails is not one of this cluster.
        if context.view().cluster.system_identifier().is_none() {
            return false;
        }
        let seen = context.seen.borrow();
        let Some(sql) = &seen.server.sql else { return false };
        let of = (sql.timeline, sql.postmaster_start_time.clone());
        if self.of != of {
            *self = HistoryArchiver { of, ..HistoryArchiver::default() };
        }
        !self.is_finished && self.backoff.is_due(clock::now(), context.backoff_conditions())
    }

    fn record_outcome(
        &mut self,
        context: &NodeContext,
        outcome: Result<HistoryArchiving, Problem>,
    ) -> Result<(), Problem> {
        let reported = &mut context.seen.borrow_mut().server.failures.history_not_archived;
        match outcome {
            Ok(HistoryArchiving::NotYet) => {}
            Ok(HistoryArchiving::Whole) => {
                if reported.take().is_some() {
                    tracing::info!("archived the remaining timeline history files");
                }
                self.is_finished = true;
            }
            Ok(HistoryArchiving::Lost) => {
                let finding = history_missing(&name(self.of.0));
                if reported.is_none() {
                    tracing::error!("{}; {}", finding.sentence, finding.remedy);
                }
                *reported = Some(finding);
                self.backoff.record_failure(clock::now(), DELAYS, 0);
            }
            Ok(HistoryArchiving::Lacks(numbers, problem)) => {
                let finding = history_not_archived(&names(&numbers), &problem);
                if reported.is_none() {
                    tracing::warn!("{}; {}", finding.sentence, finding.remedy);
                }
                *reported = Some(finding);
                // The files are archived in descending order.
                let done = numbers.first().map_or(0, |first| self.of.0.saturating_sub(*first));
                self.backoff.record_failure(clock::now(), DELAYS, done.into());
            }
            Err(problem) => {
                self.backoff.record_failure(clock::now(), DELAYS, 0);
                return Err(problem).context("could not archive the timeline history files");
            }
        }
        Ok(())
    }
}

/// Returns the names of the history files of these timelines.
fn names(timelines: &[u32]) -> String {
    timelines.iter().map(|timeline| name(*timeline)).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::task::run_once;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::SqlFacts;

    /// Otherwise a restore to `latest` stops at the second promotion.
    #[actix::test]
    async fn leader_archives_history_files_after_each_promotion() {
        let (node, mut task) = (FakeNode::new(""), HistoryArchiver::default());
        let mut is_due = async |timeline: u32, in_recovery: bool| {
            node.set_sql_facts(SqlFacts { timeline, in_recovery, ..SqlFacts::default() });
            let before = task.of.clone();
            run_once(&mut task, &node.context).await;
            task.backoff.has_failed() && task.of != before
        };
        assert!(!is_due(2, false).await, "the node is not the leader");
        node.lease(1);
        assert!(!is_due(1, false).await && !is_due(2, true).await);
        assert!(is_due(2, false).await && !is_due(2, false).await && is_due(3, false).await);
    }

    /// A file named with the decimal number would belong to a different timeline.
    #[test]
    fn missing_history_files_use_hexadecimal_names() {
        assert_eq!(names(&[17, 16, 9]), "00000011.history 00000010.history 00000009.history");
    }

    #[actix::test]
    async fn missing_history_is_reported_and_retried_until_archived() {
        let (node, mut task) = (FakeNode::new(""), HistoryArchiver::default());
        let reported = || node.context.seen.borrow().server.failures.history_not_archived.clone();
        task.of.0 = 4;
        assert_eq!(task.record_outcome(&node.context, Ok(HistoryArchiving::NotYet)), Ok(()));
        assert!(!task.backoff.has_failed());
        let lacks = HistoryArchiving::Lacks(vec![3], String::new());
        for (outcome, number) in [(lacks, 3), (HistoryArchiving::Lost, 4)] {
            assert_eq!(task.record_outcome(&node.context, Ok(outcome)), Ok(()));
            assert!(reported().is_some_and(|it| it.sentence.contains(&name(number))));
            assert!(task.backoff.has_failed() && !task.is_finished);
        }
        assert!(task.record_outcome(&node.context, Err("it does not answer".into())).is_err());
        assert_eq!(task.record_outcome(&node.context, Ok(HistoryArchiving::Whole)), Ok(()));
        assert_eq!((task.is_finished, reported()), (true, None));
    }

    /// The next leader would otherwise offer duplicates, which delay the archiving of its WAL.
    #[actix::test]
    async fn replica_passes_on_how_far_histories_are_archived() {
        let (node, mut task) = (FakeNode::new(""), HistoryArchiver::default());
        for reported in [Some(7), None] {
            let mut facts = Facts { raft_id: 2, ..Facts::default() };
            facts.archived_histories = reported;
            node.receive_facts(facts);
            run_once(&mut task, &node.context).await;
            assert_eq!(node.context.own_facts().archived_histories, Some(7));
        }
    }
}
