//! Detects that one part of PostgreSQL hangs while the rest keeps running.
use std::time::Duration;

use crate::node::NodeContext;
use crate::os::clock;
use surus_pure::cluster::failover::promotion_progress::hangs_since;
use surus_pure::consensus::io::Input;

/// Interval between checks on an outstanding response.
pub const STEP: Duration = Duration::from_millis(250);

/// The component whose response is awaited.
#[derive(Clone, Copy, Debug)]
pub enum Part {
    /// The disk of the data directory, which must complete a write.
    Disk,
    /// The postmaster, which must respond to a new connection.
    Postmaster,
}

/// Waits for `response` and returns it. A wait longer than the ttl is reported to consensus, which
/// lets another member take over if one can.
pub async fn watch<T>(context: &NodeContext, part: Part, response: impl Future<Output = T>) -> T {
    let started = clock::now();
    let mut response = std::pin::pin!(response);
    loop {
        if let Ok(response) = tokio::time::timeout(STEP, response.as_mut()).await {
            record_hang(context, part, false);
            return response;
        }
        if hangs_since(started, context.dynamic().ttl_ms, clock::now()) {
            record_hang(context, part, true);
        }
    }
}

fn record_hang(context: &NodeContext, part: Part, hangs: bool) {
    let before = {
        let mut seen = context.seen.borrow_mut();
        let known = match part {
            Part::Disk => &mut seen.server.disk_hangs,
            Part::Postmaster => &mut seen.server.postmaster_hangs,
        };
        std::mem::replace(known, hangs)
    };
    if before == hangs {
        return;
    }
    match (part, hangs) {
        (Part::Disk, true) => {
            tracing::error!("writes to the disk of the data directory are hanging")
        }
        (Part::Disk, false) => {
            tracing::info!("the disk of the data directory is responding again");
        }
        (Part::Postmaster, true) => {
            tracing::error!("the postmaster is not responding to new connections")
        }
        (Part::Postmaster, false) => {
            tracing::info!("new connections are no longer blocked by the postmaster");
        }
    }
    context.feed_consensus(Input::Local(Box::new(context.facts(0))));
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::node::testing::FakeNode;

    #[actix::test]
    async fn hang_is_reported_when_response_exceeds_ttl() {
        for (part, known) in [(Part::Disk, (true, false)), (Part::Postmaster, (false, true))] {
            let node = FakeNode::new("");
            let hangs = || {
                let seen = node.context.seen.borrow();
                (seen.server.disk_hangs, seen.server.postmaster_hangs)
            };
            for (ttl_ms, expected) in [(30_000, (false, false)), (100, known)] {
                node.context.dynamic.send_modify(|dynamic| Arc::make_mut(dynamic).ttl_ms = ttl_ms);
                let watching = watch(&node.context, part, std::future::pending::<()>());
                let watched = tokio::time::timeout(3 * STEP, watching).await;
                assert!(watched.is_err() && hangs() == expected, "{part:?} {ttl_ms}");
            }
            watch(&node.context, part, std::future::ready(())).await;
            assert_eq!(hangs(), (false, false), "{part:?} responds again");
            let report_count = node.context.seen.borrow().serial;
            assert_eq!(report_count, 2, "only state changes are reported");
        }
    }
}
