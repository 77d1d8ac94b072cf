//! Publishes a peer's report without waking the view's readers if it repeats the previous one.
//!
//! Each wakeup runs the HA loop, so an idle node would run it once per second for every member. The
//! view is still replaced, so readers see the new arrival time. The node's own report always wakes
//! them, at least once per second.
use std::mem::swap;

use super::Consensus;
use crate::os::clock;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::config::POLL_MS_MAX;
use surus_pure::consensus::io::{Input, Output};
use surus_pure::consensus::message::PeerMessage;
use surus_pure::shared::Shared;
use surus_pure::view::View;

/// Age from which a report counts as late. It is the shortest ttl, so the report may have expired.
const LATE_MS: Millis = 2 * POLL_MS_MAX;

impl Consensus {
    pub(super) fn handle_report(&mut self, from: RaftId, mut facts: Shared<Facts>) {
        let previous = self.core.received_facts().get(&from);
        let is_repeated = previous.is_some_and(|previous| {
            clock::now() < previous.heard_at + LATE_MS && repeats(&mut facts, &previous.facts)
        });
        let outputs = self.outputs_of(Input::Peer { from, message: PeerMessage::Facts(facts) });
        if !is_repeated || !matches!(outputs[..], [Output::Changed]) {
            return self.execute_outputs(outputs);
        }
        self.view.send_if_modified(|published| {
            let before = timed_state(published);
            self.update_view(published);
            !is_steady(published) || timed_state(published) != before
        });
    }
}

/// Returns true if the facts are equal except for the fields that advance with every report. `new`
/// is modified only during the comparison, which saves a copy.
fn repeats(new: &mut Facts, old: &Facts) -> bool {
    let mut counters = (old.serial, old.phase_ms);
    let mut exchange = |facts: &mut Facts| {
        swap(&mut facts.serial, &mut counters.0);
        swap(&mut facts.phase_ms, &mut counters.1);
    };
    exchange(new);
    let is_equal = *new == *old;
    exchange(new);
    is_equal
}

/// Returns true if the cluster has a leader and this node is in service. Otherwise a flow may be
/// waiting for time to pass, and every wakeup shortens that wait.
fn is_steady(view: &View) -> bool {
    let own = view.facts.get(&view.own_id);
    view.cluster.lease.is_some()
        && own.is_some_and(|own| own.facts.phase.serves() || !own.facts.has_postgres)
}

/// Returns the parts of a view that can change without an input that publishes them.
fn timed_state(view: &View) -> [bool; 5] {
    let lease = &view.lease;
    [lease.held, lease.failsafe, view.raft.quorum, view.another_can_lead, view.is_returning]
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::HardState;

    use super::*;
    use crate::consensus::peer_tests::{core, node};
    use crate::peer::Frame;
    use surus_pure::cluster::facts::Phase;
    use surus_pure::cluster::state::{ClusterState, Lease, Member, Purpose};
    use surus_pure::consensus::membership::founding::FoundingRecord;
    use surus_pure::consensus::message::Genesis;
    use surus_pure::consensus::raft::log::MemoryLog;

    /// Returns node 1 in this phase, in a cluster whose other member holds the lease.
    async fn member(phase: Phase) -> Consensus {
        let member = |id| (id, Member { name: format!("n{id}"), ..Member::default() });
        let genesis = Genesis { cluster_id: "c".into(), voters: vec![member(1), member(2)] };
        let lease = Some(Lease::new(2, 4, 30_000, Purpose::Lead));
        let mut snapshot = genesis.snapshot();
        let state = serde_json::to_vec(&ClusterState { lease, ..genesis.cluster() });
        snapshot.data = state.expect("plain data").into();
        let log = MemoryLog::restore(HardState::default(), snapshot, Vec::new());
        let record = FoundingRecord { cluster_id: Some("c".into()), ..FoundingRecord::default() };
        let mut node = Consensus { core: core(record, Some(log)), ..node().await };
        let own = Facts { name: "n1".into(), has_postgres: true, phase, ..Facts::default() };
        node.handle_input(Input::Local(Box::new(own)));
        node
    }

    /// Delivers a report of node 2, and returns true if the view's readers are woken.
    fn wakes(node: &mut Consensus, serial: u64, sentence: &str) -> bool {
        let (name, sentence, phase_ms) = ("n2".into(), sentence.into(), 1_000 * serial);
        let facts = Facts { raft_id: 2, name, serial, phase_ms, sentence, ..Facts::default() };
        let bytes = serde_json::to_vec(&PeerMessage::Facts(facts.clone().into()));
        let views = node.view.subscribe();
        node.frame((2, None), true, Frame::Peer(bytes.expect("plain data")));
        assert_eq!(*views.borrow().facts[&2].facts, facts, "every report is published");
        views.has_changed().expect("the view sender is alive")
    }

    #[tokio::test]
    async fn only_changed_report_wakes_readers() {
        let mut node = member(Phase::Following).await;
        assert!(wakes(&mut node, 1, "a"));
        // A report that a stalled machine delivers late also wakes them.
        assert!((2..100).filter(|serial| wakes(&mut node, *serial, "a")).count() < 10);
        assert!(wakes(&mut node, 100, "b"));
    }

    #[tokio::test]
    async fn every_report_wakes_readers_during_transition() {
        let mut node = member(Phase::Rejoining).await;
        assert!((1..4).all(|serial| wakes(&mut node, serial, "a")));
    }

    /// The HA loop may have treated the member as gone.
    #[tokio::test]
    async fn late_report_wakes_readers() {
        let mut node = member(Phase::Following).await;
        wakes(&mut node, 1, "a");
        let heard_at = node.core.received_facts()[&2].heard_at;
        while clock::now() < heard_at + LATE_MS {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        assert!(wakes(&mut node, 2, "a"));
    }
}
