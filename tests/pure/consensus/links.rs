//! A single failed link between two live members. No connection is reported as closed.
use super::*;

impl Net {
    /// Creates a cluster whose last node is a witness. Returns it with the lease holder.
    fn with_witness(nodes: usize, config: serde_json::Value) -> (Net, usize) {
        let mut net = Net::new(nodes);
        let holder = net.create_cluster();
        assert_ne!(holder, nodes - 1);
        let known = net.cores[nodes - 1].cluster().members[&(99 + nodes as u64)].clone();
        net.cores[nodes - 1].set_member(Member { witness: true, ..known });
        let command = Command::PatchConfig { patch: config };
        net.queue.push_back((holder, Input::Propose { ticket: 0, command }));
        net.run(5000);
        (net, holder)
    }

    fn term(&self) -> u64 {
        self.cores[self.arbiter()].group().expect("the arbiter has a group").term()
    }

    /// Runs while all nodes send reports, and checks that the holder's deadline never expires.
    fn run_with_lease(&mut self, holder: usize, ms: u64) {
        for step in 0..ms / 10 {
            for i in (0..self.cores.len()).filter(|_| step % 100 == 0) {
                self.queue.push_back((i, Input::Local(Box::new(self.replica(i, 0)))));
            }
            self.run(10);
            let is_live = self.deadlines[holder].is_some_and(|deadline| deadline > self.now);
            assert!(is_live, "the lease expired; cut links: {:?}", self.partitions);
        }
    }

    /// Partitions each link of the current arbiter in turn, in each direction and in both.
    fn check_each_link_failure(&mut self, holder: usize) {
        for other in 0..self.cores.len() {
            for directions in [0..1, 1..2, 0..2] {
                let (arbiter, term) = (self.arbiter(), self.term());
                if arbiter == other {
                    continue;
                }
                self.partitions = [(arbiter, other), (other, arbiter)][directions].to_vec();
                self.run_with_lease(holder, 12_000);
                assert_eq!(self.term(), term + 1, "one transfer; cut links: {:?}", self.partitions);
                let command = Command::PatchConfig { patch: serde_json::json!({"x": self.now}) };
                self.queue.push_back((other, Input::Propose { ticket: 0, command }));
                let before = self.cores[other].cluster().applied;
                self.run_with_lease(holder, 100);
                assert!(self.cores.iter().all(|core| core.cluster().applied > before));
                self.partitions.clear();
                self.run_with_lease(holder, 5000);
                assert_ne!(
                    self.arbiter(),
                    holder,
                    "the holder transfers the arbiter role once the link is restored"
                );
            }
        }
    }
}

#[test]
fn lease_and_log_survive_any_arbiter_link_failure() {
    for (nodes, ttl) in [(3, 2), (3, 5), (5, 2)] {
        let (mut net, holder) = Net::with_witness(nodes, serde_json::json!({"ttl": ttl}));
        net.check_each_link_failure(holder);
    }
}

#[test]
fn non_voting_holder_survives_any_arbiter_link_failure() {
    let (mut net, holder) = Net::with_witness(4, serde_json::json!({}));
    let known = net.cores[holder].cluster().members[&(100 + holder as u64)].clone();
    let tags = (&serde_json::json!({"novote": true})).into();
    net.cores[holder].set_member(Member { tags, ..known });
    net.run(3000);
    assert_eq!(net.voters(holder), 3);
    net.check_each_link_failure(holder);
}

/// A transfer would restart the lease's timeout and delay the failover.
#[test]
fn unreachable_holder_causes_no_arbiter_transfer() {
    let (mut net, holder) = Net::with_witness(3, serde_json::json!({}));
    let (term, arbiter) = (net.term(), net.arbiter());
    let epoch = net.cores[arbiter].cluster().epoch;
    net.up[holder] = false;
    net.run(2100);
    assert!(net.cores[arbiter].cluster().lease.as_ref().is_none_or(|lease| lease.epoch > epoch));
    net.run(10_000);
    assert_eq!(net.term(), term);
}

#[test]
fn relayed_report_is_shown_but_not_treated_as_direct() {
    let (mut net, holder) = Net::with_witness(3, serde_json::json!({}));
    net.run_with_lease(holder, 1000);
    let (other, partitioned_at, id) = (net.arbiter(), net.now, 100 + holder as u64);
    net.partitions = vec![(holder, other), (other, holder)];
    net.run_with_lease(holder, 20_000);
    let last_heard = |net: &Net| {
        let peers = net.cores[other].view(net.now).raft.peers;
        peers.iter().find(|peer| peer.id == id).and_then(|peer| peer.last_heard)
    };
    let report = net.cores[other].view(net.now).facts[&id].clone();
    assert!(
        report.heard_at <= partitioned_at && report.facts.serial > net.now - 3000,
        "{report:?}"
    );
    assert!(last_heard(&net) > Some(net.now - 2000));
    net.up[holder] = false;
    net.run(5000);
    assert!(last_heard(&net) < Some(net.now - 4000), "reports of a dead member are not relayed");
}
