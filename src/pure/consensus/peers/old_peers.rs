//! Refuses the peers that run a release that is too old (CON-20).
//!
//! Several releases share one version of the peer protocol, so only a peer's report shows its
//! release. From that report on, no Raft message, report or lease renewal passes in either
//! direction. Each side then treats the other like a frozen daemon, and does not count on it for a
//! majority or a failover. The connection stays open, and a report of a newer release ends the
//! refusal.
use std::collections::BTreeMap;

use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::membership::release::check_peer;
use crate::consensus::event::ConsensusEvent;
use crate::consensus::io::Outbox;
use crate::problem::Problem;

/// The refused peers, each with the reason.
#[derive(Default)]
pub(crate) struct OldPeers(BTreeMap<RaftId, Problem>);

impl OldPeers {
    /// Begins or ends the refusal of the peer that sent this report. A refusal is logged once.
    pub(crate) fn observe(&mut self, out: &mut Outbox, report: &Facts) {
        let Err(rejection) = check_peer(&report.name, &report.version) else {
            return self.forget(report.raft_id);
        };
        if self.0.insert(report.raft_id, rejection.clone()).as_ref() != Some(&rejection) {
            out.emit_event(ConsensusEvent::MessageRejected { rejection });
        }
    }

    /// Returns why the peer is refused, or `None` if it is not.
    pub(crate) fn refusal(&self, id: RaftId) -> Option<&Problem> {
        self.0.get(&id)
    }

    pub(crate) fn forget(&mut self, id: RaftId) {
        self.0.remove(&id);
    }
}

#[cfg(test)]
mod tests;
