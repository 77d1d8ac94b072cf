//! Archives the history files of the timelines below the leader's timeline after a promotion.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::clock;
use crate::postgres::Server;
use crate::postgres::recovery::timelines::name;
use crate::postgres::wal::archive_history::HistoryArchiving;
use surus_pure::cluster::Millis;
use surus_pure::doctor::wal::history_not_archived;
use surus_pure::problem::Problem;

/// Interval after the first failed attempt. It grows by the same amount with each further failure.
const RETRY_INTERVAL_MS: Millis = 10_000;
const RETRY_INTERVAL_MS_MAX: Millis = 60_000;

#[derive(Default)]
pub(crate) struct HistoryArchiver {
    /// The leader's timeline and its server's start time. A restart may change archive_mode.
    of: (u32, String),
    /// The number of attempts that the archive has rejected.
    attempts: u32,
    /// The earliest time of the next attempt; the maximum value if nothing is left to do.
    not_before: Millis,
}

impl Task for HistoryArchiver {
    const SCOPE: Scope = Scope::Primary;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::AfterHousekeeping
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        if self.is_due(context) {
            let outcome = archive_missing(context, &context.server()?, self.of.0).await;
            self.record_outcome(context, outcome);
        }
        Ok(())
    }

    fn withdraw(&mut self, context: &NodeContext) {
        // A late renewal or an unanswered poll does not end the role.
        if context.view().cluster.leader() != Some(&context.config().name) {
            context.seen.borrow_mut().server.failures.history_not_archived = None;
        }
    }
}

async fn archive_missing(
    context: &NodeContext,
    server: &Server,
    timeline: u32,
) -> Result<HistoryArchiving, Problem> {
    let (archiving, restore) = (server.archiving().await?, context.configured_restore_command());
    server.archive_missing_histories(timeline, &archiving, restore.as_deref()).await
}

impl HistoryArchiver {
    fn is_due(&mut self, context: &NodeContext) -> bool {
        let seen = context.seen.borrow();
        let Some(sql) = &seen.server.sql else { return false };
        let of = (sql.timeline, sql.postmaster_start_time.clone());
        if self.of != of {
            *self = HistoryArchiver { of, ..HistoryArchiver::default() };
        }
        self.of.0 >= 2 && clock::now() >= self.not_before
    }

    fn record_outcome(
        &mut self,
        context: &NodeContext,
        outcome: Result<HistoryArchiving, Problem>,
    ) {
        let reported = &mut context.seen.borrow_mut().server.failures.history_not_archived;
        self.not_before = match outcome {
            Ok(HistoryArchiving::Whole) => {
                if reported.take().is_some() {
                    tracing::info!("archived the remaining timeline history files");
                }
                Millis::MAX
            }
            Ok(HistoryArchiving::NotYet) => 0,
            Ok(HistoryArchiving::Lost) => {
                tracing::error!(
                    file = name(self.of.0),
                    "the history file of the leader's timeline is missing from pg_wal, so no \
                     replica can be built; restore it from the archive or from pg_wal of another \
                     member"
                );
                Millis::MAX
            }
            Ok(HistoryArchiving::Lacks(numbers, problem)) => {
                let finding = history_not_archived(&names(&numbers), &problem);
                if reported.is_none() {
                    tracing::warn!("{}; {}", finding.sentence, finding.remedy);
                }
                *reported = Some(finding);
                self.attempts = self.attempts.saturating_add(1);
                let interval = RETRY_INTERVAL_MS * Millis::from(self.attempts);
                clock::now() + interval.min(RETRY_INTERVAL_MS_MAX)
            }
            Err(problem) => {
                tracing::warn!(
                    "could not archive the history files of skipped timelines: {problem}"
                );
                clock::now() + RETRY_INTERVAL_MS
            }
        };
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
    use surus_pure::cluster::facts::sql::SqlFacts;

    /// Otherwise a restore to `latest` stops at the second promotion.
    #[actix::test]
    async fn leader_archives_history_files_after_each_promotion() {
        let (node, mut task) = (FakeNode::new(""), HistoryArchiver::default());
        let mut is_due = async |timeline: u32, in_recovery: bool| {
            node.set_sql_facts(SqlFacts { timeline, in_recovery, ..SqlFacts::default() });
            let before = (task.of.clone(), task.not_before);
            run_once(&mut task, &node.context).await;
            task.not_before > 0 && (task.of.clone(), task.not_before) != before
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
    async fn rejected_history_is_reported_and_retried_until_archived() {
        let (node, mut task) = (FakeNode::new(""), HistoryArchiver::default());
        let mut delay_after = |outcome| {
            task.record_outcome(&node.context, outcome);
            task.not_before.saturating_sub(clock::now())
        };
        let soon = 1..=RETRY_INTERVAL_MS_MAX;
        let lacks = || Ok(HistoryArchiving::Lacks(vec![3], String::new()));
        let reported = || node.context.seen.borrow().server.failures.history_not_archived.clone();
        assert_eq!(delay_after(Ok(HistoryArchiving::NotYet)), 0);
        assert!((0..100).all(|_| soon.contains(&delay_after(lacks()))));
        assert!(reported().is_some_and(|it| it.sentence.contains("00000003.history")));
        assert!(soon.contains(&delay_after(Err("it does not answer".into()))));
        assert!(delay_after(Ok(HistoryArchiving::Whole)) > *soon.end(), "nothing is left to do");
        assert_eq!(reported(), None);
        assert!(delay_after(Ok(HistoryArchiving::Lost)) > *soon.end(), "it is logged only once");
    }
}
