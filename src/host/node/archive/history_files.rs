//! Archives the history files of the timelines below the leader's timeline after a promotion.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::state::local::ArchivedHistories;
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

/// Starts archiving the history files below the leader's timeline in the background. Called by
/// housekeeping; returns immediately.
pub fn archive_histories(context: &Rc<NodeContext>) {
    let Ok(server) = context.server() else { return };
    let leads = context.view().lease.held;
    let mut seen = context.seen.borrow_mut();
    if !leads {
        seen.server.failures.history_not_archived = None;
        return;
    }
    let Some(sql) = seen.server.sql.as_ref().filter(|sql| !sql.in_recovery) else { return };
    let of = (sql.timeline, sql.postmaster_start_time.clone());
    if seen.upkeep.histories.of != of {
        seen.upkeep.histories =
            ArchivedHistories { of: of.clone(), ..ArchivedHistories::default() };
    }
    let now = clock::now();
    if of.0 < 2 || seen.upkeep.histories.rests || now < seen.upkeep.histories.not_before {
        return;
    }
    seen.upkeep.histories.rests = true;
    let context = context.clone();
    actix::spawn(async move {
        let outcome = archive_missing(&context, &server, of.0).await;
        record_outcome(&context, &of, outcome);
    });
}

async fn archive_missing(
    context: &NodeContext,
    server: &Server,
    timeline: u32,
) -> Result<HistoryArchiving, Problem> {
    let (archiving, restore) = (server.archiving().await?, context.configured_restore_command());
    server.archive_missing_histories(timeline, &archiving, restore.as_deref()).await
}

fn record_outcome(
    context: &NodeContext,
    of: &(u32, String),
    outcome: Result<HistoryArchiving, Problem>,
) {
    let seen = &mut *context.seen.borrow_mut();
    let (progress, reported) =
        (&mut seen.upkeep.histories, &mut seen.server.failures.history_not_archived);
    if progress.of != *of {
        return;
    }
    match outcome {
        Ok(HistoryArchiving::Whole) => {
            if reported.take().is_some() {
                tracing::info!("archived the remaining timeline history files");
            }
            return;
        }
        Ok(HistoryArchiving::NotYet) => {}
        Ok(HistoryArchiving::Lost) => {
            tracing::error!(
                file = name(of.0),
                "the history file of the leader's timeline is missing from pg_wal, so no replica \
                 can be built; restore it from the archive or from pg_wal of another member"
            );
            return;
        }
        Ok(HistoryArchiving::Lacks(numbers, problem)) => {
            let finding = history_not_archived(&names(&numbers), &problem);
            if reported.is_none() {
                tracing::warn!("{}; {}", finding.sentence, finding.remedy);
            }
            *reported = Some(finding);
            progress.attempts = progress.attempts.saturating_add(1);
            let interval = RETRY_INTERVAL_MS * Millis::from(progress.attempts);
            progress.not_before = clock::now() + interval.min(RETRY_INTERVAL_MS_MAX);
        }
        Err(problem) => {
            tracing::warn!("could not archive the history files of skipped timelines: {problem}");
            progress.not_before = clock::now() + RETRY_INTERVAL_MS;
        }
    }
    progress.rests = false;
}

/// Returns the names of the history files of these timelines.
fn names(timelines: &[u32]) -> String {
    timelines.iter().map(|timeline| name(*timeline)).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::sql::SqlFacts;

    #[actix::test]
    async fn leader_past_first_timeline_archives_history_files() {
        let node = FakeNode::new("");
        let starts_archiving = |timeline: u32, in_recovery: bool, not_before: Millis| {
            let of = (timeline, String::new());
            let known = ArchivedHistories { of, not_before, ..ArchivedHistories::default() };
            node.context.seen.borrow_mut().upkeep.histories = known;
            node.set_sql_facts(SqlFacts { timeline, in_recovery, ..SqlFacts::default() });
            archive_histories(&node.context);
            node.context.seen.borrow().upkeep.histories.rests
        };
        assert!(!starts_archiving(2, false, 0), "the node is not the leader");
        node.lease(1);
        assert!(starts_archiving(2, false, 0) && starts_archiving(3, false, 0));
        assert!(!starts_archiving(1, false, 0) && !starts_archiving(2, true, 0));
        assert!(
            !starts_archiving(2, false, clock::now() + 60_000),
            "the last attempt has just failed"
        );
    }

    /// Otherwise a restore to `latest` stops at the second promotion.
    #[actix::test]
    async fn archiving_starts_again_after_next_promotion() {
        let node = FakeNode::new("");
        node.lease(1);
        let (of, attempts) = ((2, String::new()), 3);
        let known = ArchivedHistories { of, attempts, not_before: 0, rests: true };
        node.context.seen.borrow_mut().upkeep.histories = known;
        node.set_sql_facts(SqlFacts { timeline: 3, ..SqlFacts::default() });
        archive_histories(&node.context);
        let started =
            ArchivedHistories { of: (3, String::new()), rests: true, ..Default::default() };
        assert_eq!(node.context.seen.borrow().upkeep.histories, started);
    }

    /// A file named with the decimal number would belong to a different timeline.
    #[test]
    fn missing_history_files_use_hexadecimal_names() {
        assert_eq!(names(&[17, 16, 9]), "00000011.history 00000010.history 00000009.history");
    }

    #[actix::test]
    async fn rejected_history_is_reported_and_retried_until_archived() {
        let node = FakeNode::new("");
        let of = (2, String::from("its start"));
        let known = ArchivedHistories { of: of.clone(), ..ArchivedHistories::default() };
        node.context.seen.borrow_mut().upkeep.histories = known;
        let after = |outcome: Result<HistoryArchiving, Problem>| {
            node.context.seen.borrow_mut().upkeep.histories.rests = true;
            record_outcome(&node.context, &of, outcome);
            let progress = &mut node.context.seen.borrow_mut().upkeep.histories;
            let soon = clock::now() + 1..=clock::now() + RETRY_INTERVAL_MS_MAX;
            (progress.rests, soon.contains(&std::mem::take(&mut progress.not_before)))
        };
        let lacks = || Ok(HistoryArchiving::Lacks(vec![3], String::new()));
        assert_eq!(
            after(Ok(HistoryArchiving::NotYet)),
            (false, false),
            "the next attempt is not delayed"
        );
        let reported = || node.context.seen.borrow().server.failures.history_not_archived.clone();
        assert!((0..100).all(|_| after(lacks()) == (false, true)));
        assert!(reported().is_some_and(|it| it.sentence.contains("00000003.history")));
        assert_eq!(after(Err("it does not answer".into())), (false, true));
        assert!(after(Ok(HistoryArchiving::Whole)).0, "nothing is left to do");
        assert_eq!(reported(), None);
        assert!(after(Ok(HistoryArchiving::Lost)).0, "the loss is logged only once");
        record_outcome(&node.context, &(3, String::new()), Err("of another server".into()));
        assert!(node.context.seen.borrow().upkeep.histories.rests);
    }
}
