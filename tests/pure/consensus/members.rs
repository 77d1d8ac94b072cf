//! Tests of cluster membership: removal, name conflicts and the backoff between bootstrap attempts.
use std::collections::BTreeMap;

use surus_pure::cluster::NEVER;

use super::*;

impl Net {
    /// Makes the given node absent from the start.
    pub(super) fn without(mut self, absent: usize) -> Net {
        self.up[absent] = false;
        self.queue.clear();
        for i in (0..self.cores.len()).filter(|i| *i != absent) {
            self.queue.push_back((i, Input::Local(Box::new(facts(i)))));
            self.send_handshakes(i);
        }
        self
    }

    /// Stops the node and notifies the other nodes of the disconnect.
    pub(super) fn kill(&mut self, gone: usize) {
        self.up[gone] = false;
        for i in (0..self.cores.len()).filter(|i| *i != gone) {
            self.queue.push_back((i, Input::Gone { id: 100 + gone as u64 }));
        }
    }

    pub(super) fn voters(&self, of: usize) -> usize {
        self.cores[of].group().map_or(0, |group| group.voters().len())
    }

    fn request_removal(&mut self, by: usize, member: usize) {
        let command = Command::RemoveMember { id: 100 + member as u64, even_if_alive: false };
        self.queue.push_back((by, Input::Propose { ticket: 20, command }));
        self.run(2000);
    }
}

/// Spec: CON-1, CON-6.
/// With four voters on three live machines, the next failure would stop the cluster.
#[test]
fn removing_dead_voter_restores_failure_tolerance() {
    let mut net = Net::new(4);
    let holder = net.create_cluster();
    let others: Vec<usize> = (0..4).filter(|i| *i != holder).collect();
    net.request_removal(holder, others[0]);
    assert_eq!(net.voters(holder), 4, "a reachable member is not removed");
    let kept = net.cores[holder].cluster().kept.clone().expect("the reason is recorded");
    assert!(kept.reason.contains("is still responding: stop its daemon first"), "{}", kept.reason);
    net.kill(others[0]);
    net.run(1000);
    net.request_removal(others[1], others[0]);
    assert_eq!(net.voters(holder), 3);
    assert_eq!(net.cores[holder].cluster().removed, [100 + others[0] as u64]);
    net.kill(others[1]);
    net.run(8000);
    assert_eq!(net.holder(), Some(holder));
    assert!(
        net.deadlines[holder].is_some_and(|at| at > net.now),
        "two of three voters keep the leader writable"
    );
}

/// Spec: CON-1, CON-7.
/// The same scenario without an operator: the dead member loses its vote after two minutes and
/// regains it when it returns.
#[test]
fn dead_voter_is_demoted_if_it_only_raises_majority() {
    let mut net = Net::new(4);
    let holder = net.create_cluster();
    let others: Vec<usize> = (0..4).filter(|i| *i != holder).collect();
    net.kill(others[0]);
    net.run(100_000);
    assert_eq!(net.voters(holder), 4, "the member may still return");
    net.run(30_000);
    assert_eq!(net.voters(holder), 3);
    net.up[others[0]] = true;
    (0..4).for_each(|i| net.send_handshakes(i));
    net.run(5_000);
    assert_eq!(net.voters(holder), 4, "the member has returned");
    net.kill(others[0]);
    net.run(130_000);
    net.kill(others[1]);
    net.run(200_000);
    assert_eq!(
        (net.holder(), net.voters(holder)),
        (Some(holder), 3),
        "a dead voter among three does not raise the majority"
    );
    assert!(
        net.deadlines[holder].is_some_and(|at| at > net.now),
        "two of three voters keep the leader writable"
    );
}

/// `dead_voter_timeout` is a cluster-wide setting, and 0 disables the demotion. A demotion is
/// recorded as an event.
/// Spec: CON-7.
#[test]
fn dead_voter_is_demoted_after_dead_voter_timeout() {
    for (timeout_s, voters) in [(20, 3), (0, 4)] {
        let mut net = Net::with_current_version(4);
        let holder = net.holder().expect("there is a lease holder");
        let patch = serde_json::json!({ "dead_voter_timeout": timeout_s });
        let command = Command::PatchConfig { patch };
        net.queue.push_back((holder, Input::Propose { ticket: 40, command }));
        net.run(1000);
        net.kill((holder + 1) % 4);
        net.run(15_000);
        assert_eq!(net.voters(holder), 4);
        net.run(150_000);
        assert_eq!(net.voters(holder), voters, "{timeout_s}");
        let expected = format!("n{} has not answered for 20 s", (holder + 1) % 4);
        let mut events = net.cores[holder].cluster().events.iter();
        assert_eq!(events.any(|event| event.what.starts_with(&expected)), timeout_s > 0);
    }
}

/// Two of three members are down. After removing one, the survivor would not be a majority of the
/// remaining voters. The request cannot even be committed, and it is evaluated again when one
/// member returns.
/// Spec: CON-6, SEC-16.
#[test]
fn removal_keeps_majority_and_removed_member_cannot_return() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let others: Vec<usize> = (0..3).filter(|i| *i != holder).collect();
    net.kill(others[0]);
    net.kill(others[1]);
    net.request_removal(holder, others[0]);
    assert_eq!((net.voters(holder), net.cores[holder].cluster().removing.len()), (3, 0));
    net.up[others[1]] = true;
    (0..3).for_each(|i| net.send_handshakes(i));
    net.run(6000);
    net.request_removal(others[1], others[0]);
    assert_eq!(net.voters(others[1]), 2);
    net.up[others[0]] = true;
    (0..3).for_each(|i| net.send_handshakes(i));
    net.run(6000);
    assert_eq!(net.voters(others[1]), 2, "the removed member is not readmitted");
    let waits =
        net.cores[others[0]].view(net.now).joining.expect("the removed member is given the reason");
    assert!(waits.contains("was removed from the cluster: stop its daemon"), "{waits}");
}

impl Net {
    /// Makes the node at `port` notify node `i` that the cluster has continued without it. `member`
    /// is the member whose key the sender has.
    pub(super) fn leave_behind(&mut self, i: usize, port: usize, member: Option<u64>) {
        let (addr, reason) = (format!("127.0.0.1:{port}"), "left behind".into());
        self.queue.push_back((i, Input::LeftBehind { addr, member, reason }));
        self.run(100);
    }
}

/// The operator has recovered another node as the only voter, and these nodes return and would form
/// a separate majority. Because of a pause, their leader's guard has no deadline, so PostgreSQL
/// would keep accepting writes without a daemon. Promise P1.
/// Spec: CON-14.
#[test]
fn node_excluded_by_recovery_halts() {
    let mut net = Net::with_current_version(3);
    let holder = net.holder().expect("there is a lease holder");
    let command = Command::PatchConfig { patch: serde_json::json!({ "pause": true }) };
    net.queue.push_back((holder, Input::Propose { ticket: 40, command }));
    net.run(1000);
    assert_eq!(net.deadlines[holder], Some(NEVER));
    net.leave_behind(holder, 666, Some(100 + (holder as u64 + 1) % 3));
    assert_eq!(net.halted, [(holder, "left behind".to_owned())]);
    assert_eq!(net.deadlines[holder], Some(0), "the guard stops PostgreSQL immediately");
}

/// A partner is down, and a node that has only the password responds at its address.
/// Spec: SEC-9.
#[test]
fn password_alone_cannot_halt_node_with_majority() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let [one, other] = [1, 2].map(|step| (holder + step) % 3);
    net.kill(other);
    for i in [holder, one] {
        net.leave_behind(i, 9000 + other, None);
        net.leave_behind(i, 9000 + other, Some(100 + other as u64));
    }
    assert!(
        net.halted.is_empty() && net.deadlines[holder].is_some(),
        "the Raft log has no keys yet"
    );
    let expected = |event: &ConsensusEvent| event.to_string().contains("has superseded this one");
    assert!(net.events.iter().any(|(i, event)| *i == holder && expected(event)));
    // A restored cluster has none of the old keys, and the two old nodes are not connected yet.
    net.kill(one);
    net.run(10_000);
    net.leave_behind(holder, 666, None);
    assert!(net.halted.is_empty(), "the address does not belong to a member");
    net.leave_behind(holder, 9000 + other, None);
    assert_eq!(net.halted, [(holder, "left behind".to_owned())]);
}

/// Spec: I-15, CON-6.
/// A second node with the same name, or with a name that PostgreSQL treats as the same, is rejected
/// with a reason. It stays out until the first member is removed, even while that member is down.
#[test]
fn duplicate_name_is_rejected_until_first_member_is_removed() {
    for name in ["n2", "N2", "n.2"] {
        let first = if name == "n.2" { "n-2" } else { "n2" };
        let mut net = Net::named(&["n0", "n1", first, name]).without(3);
        net.run(8000);
        assert_eq!(net.voters(0), 3);
        if name == first {
            net.kill(2);
            net.run(8000);
        }
        net.up[3] = true;
        (0..4).for_each(|i| net.send_handshakes(i));
        net.run(3000);
        assert_eq!(net.cores[0].cluster().members.len(), 3, "{name} was admitted");
        let waits = net.cores[3].view(net.now).joining.unwrap_or_default();
        assert!(waits.contains("is not admitted; give it another name"), "{waits}");
        let refused = |event: &ConsensusEvent| matches!(event, ConsensusEvent::NameRefused { .. });
        let members = net.events.iter().filter(|(i, event)| *i < 3 && refused(event));
        assert!(members.count() > 0, "no member reported the rejection of {name}");
        net.kill(2);
        net.run(8000);
        assert_eq!(net.cores[0].cluster().members.len(), 3, "{name} was admitted later");
        net.request_removal(0, 2);
        net.run(3000);
        assert!(
            net.cores[0].cluster().members.values().any(|m| m.name == name),
            "{name} can join after the removal"
        );
    }
}

/// Spec: I-15.
/// Otherwise the node would wait forever, and only the members' logs would show the reason.
#[test]
fn duplicate_of_running_node_exits_with_patroni_message() {
    let mut net = Net::named(&["n0", "n1", "n2", "n2"]).without(3);
    net.run(8000);
    net.up[3] = true;
    (0..4).for_each(|i| net.send_handshakes(i));
    net.run(3000);
    let (node, reason) = net.halted.first().expect("the node halts");
    assert_eq!(*node, 3);
    assert!(
        reason.starts_with("Can't start; there is already a node named 'n2' running"),
        "{reason}"
    );
    assert!(reason.contains("a node named n2 is already running at 127.0.0.1:9002"), "{reason}");
}

/// Three nodes fail to bootstrap in turn. The backoff between attempts is cluster-wide and grows.
#[test]
fn bootstrap_backoff_is_shared_between_nodes() {
    let mut net = Net::new(3);
    let mut failed = BTreeMap::new();
    while net.now < 100_000 {
        net.run(100);
        let Some(holder) = net.holder() else { continue };
        let epoch = net.cores[holder].cluster().epoch;
        if failed.contains_key(&epoch) {
            continue;
        }
        failed.insert(epoch, net.now);
        let (node, reason, at) = (format!("n{holder}"), "initdb failed".into(), String::new());
        let command = Command::InitialiseFailed { epoch, node, reason, at };
        net.queue.push_back((holder, Input::Propose { ticket: 30, command }));
        // The nodes repeat their reports, as they do in production.
        (0..3).for_each(|i| net.queue.push_back((i, Input::Local(Box::new(facts(i))))));
    }
    assert!((4..=7).contains(&failed.len()), "{} attempts in 100 s", failed.len());
}
