//! Delays the grant to a member whose promotions keep failing (P12).
//!
//! Each request to promote uses up a timeline ID, because PostgreSQL may have begun that timeline.
//! Only such attempts count. A member whose promotion has not failed ranks higher and never waits.
use crate::backoff::{Backoff, Conditions, Limits};
use crate::cluster::facts::Facts;
use crate::cluster::state::Decision;
use crate::consensus::context::Context;

/// The number of retries without a delay. The cause of a failure may be transient (P10).
const IMMEDIATE_RETRIES: u32 = 3;
const DELAYS: Limits = Limits { first_ms: 2_000, longest_ms: 30_000 };

/// The failed promotions that this arbiter has seen since the last successful one.
#[derive(Default)]
pub(super) struct FailedPromotions {
    /// The timeline of the last successful promotion.
    succeeded: u32,
    /// The highest timeline ID that has been counted.
    counted: u32,
    failures: u32,
    backoff: Backoff,
}

impl FailedPromotions {
    /// Returns true if the grant to `winner` must wait, and then rewrites `decision` with the
    /// reason. The candidate of a request is never delayed.
    pub(super) fn delays(
        &mut self,
        ctx: &Context,
        winner: &Facts,
        decision: &mut Decision,
    ) -> bool {
        let (cluster, name) = (ctx.cluster, &winner.name);
        let succeeded = cluster.last_timeline();
        if succeeded != self.succeeded {
            *self = FailedPromotions { succeeded, ..FailedPromotions::default() };
        }
        if winner.failed_timeline <= succeeded || cluster.only_follows(ctx.dynamic) {
            return false;
        }
        if cluster.timeline > self.counted {
            (self.counted, self.failures) = (cluster.timeline, self.failures.saturating_add(1));
            if self.failures > IMMEDIATE_RETRIES {
                self.backoff.record_failure(ctx.now, DELAYS, 0);
            }
        }
        let is_named =
            cluster.active_request().is_some_and(|it| it.candidate.as_ref() == Some(name));
        let conditions =
            Conditions { config_version: cluster.config_version, ..Conditions::default() };
        if is_named || self.backoff.is_due(ctx.now, conditions) {
            return false;
        }
        decision.postpone(
            "the next attempt",
            format!(
                "the promotions keep failing, so the next attempt on {name} follows within {} s; \
                 `surus ctl failover` ends the wait",
                DELAYS.longest_ms / 1000
            ),
        );
        true
    }
}
