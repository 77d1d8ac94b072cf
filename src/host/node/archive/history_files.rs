//! Archives the history files of the timelines below the leader's timeline after a promotion.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::state::local::ArchivedHistories;
use crate::os::clock;
use crate::postgres::Server;
use crate::postgres::recovery::timelines::name;
use crate::postgres::wal::archive_history::HistoryArchiving;
use surus_pure::cluster::Millis;
use surus_pure::problem::Problem;

/// Number of failed archiving attempts after which Surus gives up.
const ATTEMPTS_MAX: u32 = 3;
/// Interval between archiving attempts.
const RETRY_INTERVAL_MS: Millis = 10_000;

/// Starts archiving the history files below the leader's timeline in the background. Called by
/// housekeeping; returns immediately.
pub fn archive_histories(context: &Rc<NodeContext>) {
    let Ok(server) = context.server() else { return };
    let leads = context.view().lease.held;
    let mut seen = context.seen.borrow_mut();
    let Some(sql) = seen.server.sql.as_ref().filter(|sql| leads && !sql.in_recovery) else {
        return;
    };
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
        let outcome = archive_missing(&server, of.0).await;
        record_outcome(&context, &of, outcome);
    });
}

async fn archive_missing(server: &Server, timeline: u32) -> Result<HistoryArchiving, Problem> {
    let archiving = server.archiving().await?;
    server.archive_histories_up_to(timeline, &archiving).await
}

fn record_outcome(
    context: &NodeContext,
    of: &(u32, String),
    outcome: Result<HistoryArchiving, Problem>,
) {
    let mut seen = context.seen.borrow_mut();
    let progress = &mut seen.upkeep.histories;
    if progress.of != *of {
        return;
    }
    match outcome {
        Ok(HistoryArchiving::Whole) => return,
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
            progress.attempts += 1;
            if progress.attempts >= ATTEMPTS_MAX {
                tracing::warn!(
                    files = names(&numbers),
                    problem,
                    "could not archive these timeline history files; unless the archive has all \
                     of them, a restore to `latest` stops before these timelines; see \
                     docs/backup.md"
                );
                return;
            }
            progress.not_before = clock::now() + RETRY_INTERVAL_MS;
        }
        Err(problem) => {
            tracing::warn!("could not archive the history files of skipped timelines: {problem}");
            progress.not_before = clock::now() + RETRY_INTERVAL_MS;
        }
    }
    progress.rests = false;
}

/// Returns the names of the files that the operator must copy to the archive.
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
    async fn abandoned_archiving_is_retried_after_next_promotion() {
        let node = FakeNode::new("");
        node.lease(1);
        let (of, attempts) = ((2, String::new()), ATTEMPTS_MAX);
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
    async fn archiving_is_abandoned_after_three_failures() {
        let node = FakeNode::new("");
        let of = (2, String::from("its start"));
        let known = ArchivedHistories { of: of.clone(), ..ArchivedHistories::default() };
        node.context.seen.borrow_mut().upkeep.histories = known;
        let after = |outcome: Result<HistoryArchiving, Problem>| {
            node.context.seen.borrow_mut().upkeep.histories.rests = true;
            record_outcome(&node.context, &of, outcome);
            let progress = &mut node.context.seen.borrow_mut().upkeep.histories;
            let soon = clock::now() + 1..=clock::now() + RETRY_INTERVAL_MS;
            (progress.rests, soon.contains(&std::mem::take(&mut progress.not_before)))
        };
        let lacks = || Ok(HistoryArchiving::Lacks(vec![3], String::new()));
        assert_eq!(
            after(Ok(HistoryArchiving::NotYet)),
            (false, false),
            "the next attempt is not delayed"
        );
        assert_eq!((after(lacks()), after(lacks())), ((false, true), (false, true)));
        assert!(after(lacks()).0);
        assert_eq!(after(Err("it does not answer".into())), (false, true));
        assert!(after(Ok(HistoryArchiving::Whole)).0, "nothing is left to do");
        assert!(after(Ok(HistoryArchiving::Lost)).0, "the loss is logged only once");
        record_outcome(&node.context, &(3, String::new()), Err("of another server".into()));
        assert!(node.context.seen.borrow().upkeep.histories.rests);
    }
}
