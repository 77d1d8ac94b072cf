//! Makes a promotion skip the WAL positions that a logical consumer may have read on the former
//! primary.
use std::pin::pin;
use std::time::Duration;

use crate::node::NodeContext;
use crate::postgres::Server;
use surus_pure::cluster::slots::consumer_gap::{GAP_BYTES, needs_gap};
use surus_pure::problem::Problem;

/// The time for which the gap may delay the start of a promotion, and again its end.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Runs `promotion`, and leaves a gap in the WAL as soon as recovery ends, if one is needed. A
/// failure to do so does not fail the promotion.
pub async fn promote_with_gap<T>(
    context: &NodeContext,
    server: &Server,
    promotion: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    let view = context.view();
    let sql = context.seen.borrow().server.sql.clone();
    let mut promotion = Box::pin(promotion);
    if !sql.is_some_and(|sql| needs_gap(&view.own_name, &view.cluster, &sql)) {
        return promotion.await;
    }
    let timed_out = || Problem::from("PostgreSQL did not respond");
    let session = tokio::time::timeout(TIMEOUT, server.gap_session()).await;
    let mut skipping =
        pin!(server.skip_wal(session.unwrap_or_else(|_| Err(timed_out())), GAP_BYTES));
    let (promoted, skipped) = tokio::select! {
        skipped = &mut skipping => (promotion.await?, skipped),
        promoted = &mut promotion => {
            let promoted = promoted?;
            let skipped = tokio::time::timeout(TIMEOUT, skipping).await;
            (promoted, skipped.unwrap_or_else(|_| Err(timed_out())))
        }
    };
    match skipped {
        Ok(()) => tracing::info!(
            "skipped the WAL positions that a logical consumer may have read on the former primary"
        ),
        Err(problem) => tracing::warn!(
            "could not skip WAL positions after the promotion: {problem}; a logical consumer that \
             was ahead of this member can miss changes"
        ),
    }
    Ok(promoted)
}
