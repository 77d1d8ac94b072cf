//! Reports of members that this node cannot reach, obtained from the arbiter.
//!
//! They show the operator that such a member is alive. They never renew the member's direct report,
//! because a primary must not keep relying on a standby that only the arbiter can reach.
use std::collections::BTreeMap;

use super::gossip::Gossip;
use crate::cluster::facts::Facts;
use crate::cluster::{Millis, RaftId};
use crate::consensus::context::Context;
use crate::shared::Shared;
use crate::view::ReceivedFacts;

/// The request interval in ms. It is shorter than the minimum ttl, after which a report is hidden.
const REQUEST_INTERVAL_MS: Millis = 1000;

/// The reports that the arbiter has relayed to this node.
#[derive(Default)]
pub struct Relayed {
    reports: BTreeMap<RaftId, ReceivedFacts>,
    requested_at: Millis,
}

impl Relayed {
    /// Returns the members whose reports should be requested from the arbiter now.
    pub fn due_requests(&mut self, ctx: &Context, gossip: &Gossip) -> Vec<RaftId> {
        let arbiter = ctx.role.arbiter;
        let can_request = !ctx.role.is_arbiter && ctx.cluster.members.contains_key(&arbiter);
        if !can_request || ctx.now < self.requested_at + REQUEST_INTERVAL_MS {
            return Vec::new();
        }
        let others = ctx.cluster.members.keys().filter(|id| ![ctx.own.id, arbiter].contains(id));
        let overdue: Vec<RaftId> =
            others.copied().filter(|id| is_overdue(ctx, gossip, *id)).collect();
        self.reports.retain(|id, _| overdue.contains(id));
        if !overdue.is_empty() {
            self.requested_at = ctx.now;
        }
        overdue
    }

    /// Returns true if there is no report to request or to discard.
    pub(crate) fn is_idle(&self, ctx: &Context, gossip: &Gossip) -> bool {
        self.reports.is_empty()
            && !ctx.cluster.members.keys().any(|id| is_overdue(ctx, gossip, *id))
    }

    /// Stores a relayed report. Returns false if the member's direct report makes it unnecessary.
    pub fn receive(&mut self, ctx: &Context, gossip: &Gossip, facts: Shared<Facts>) -> bool {
        let id = facts.raft_id;
        let is_needed = id != ctx.own.id
            && ctx.cluster.members.contains_key(&id)
            && is_overdue(ctx, gossip, id)
            && gossip.facts_of(id).is_none_or(|direct| direct.serial != facts.serial);
        if is_needed {
            self.reports.insert(id, ReceivedFacts { facts, heard_at: ctx.now });
        }
        is_needed
    }

    /// Returns the arrival time of a member's last relayed report.
    pub fn received_at(&self, id: RaftId) -> Option<Millis> {
        self.reports.get(&id).map(|report| report.heard_at)
    }

    /// Returns the direct reports, with the contents of newer relayed ones. Each keeps the arrival
    /// time of the direct report, so it expires for all decisions as if nothing had been relayed.
    pub fn merged_with(
        &self,
        direct: &BTreeMap<RaftId, ReceivedFacts>,
    ) -> BTreeMap<RaftId, ReceivedFacts> {
        let mut merged = direct.clone();
        for (id, relayed) in &self.reports {
            let report = merged.entry(*id).or_default();
            if relayed.heard_at > report.heard_at {
                report.facts = relayed.facts.clone();
            }
        }
        merged
    }
}

fn is_overdue(ctx: &Context, gossip: &Gossip, id: RaftId) -> bool {
    let limit = ctx.dynamic.loop_wait_ms + ctx.response_timeout_ms() / 2;
    gossip.received().get(&id).is_none_or(|report| ctx.now > report.heard_at + limit)
}
