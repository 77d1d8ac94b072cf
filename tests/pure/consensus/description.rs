//! Tests members whose configuration gets the name or an address of another member.
use super::*;

impl Net {
    fn record(&self, seen_by: usize, of: usize) -> Member {
        self.cores[seen_by].cluster().members[&(100 + of as u64)].clone()
    }

    fn set_conn_url(&mut self, i: usize, host: usize) {
        let conn_url = format!("postgres://h{host}:5432/postgres");
        let member = Member { conn_url, ..self.record(i, i) };
        self.cores[i].set_member(member);
    }

    /// Returns a cluster in which node `i` has the PostgreSQL host `h{i}`.
    fn with_conn_urls(n: usize) -> Net {
        let mut net = Net::new(n);
        net.create_cluster();
        (0..n).for_each(|i| net.set_conn_url(i, i));
        net.run(3000);
        net
    }
}

/// Spec: I-15.
#[test]
fn member_with_name_of_leader_halts_and_leader_keeps_its_report() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let (wrong, name) = (net.bystander(holder), format!("n{holder}"));
    let member = Member { name: name.clone(), ..net.record(wrong, wrong) };
    net.cores[wrong].set_member(member);
    net.queue.push_back((wrong, Input::Local(Box::new(Facts { name, ..net.replica(wrong, 0) }))));
    for _ in 0..700 {
        net.run(10);
        let named = net.cores[holder].reports(net.now).named(&format!("n{holder}"));
        assert_eq!(named.map(|facts| facts.raft_id), Some(100 + holder as u64));
    }
    let [(node, reason)] = &net.halted[..] else { panic!("{:?}", net.halted) };
    assert_eq!(*node, wrong);
    assert!(reason.contains(&format!("this node is the member n{wrong}")), "{reason}");
}

#[test]
fn member_is_renamed_to_unused_name() {
    let mut net = Net::new(3);
    net.create_cluster();
    let member = Member { name: "new".into(), ..net.record(1, 1) };
    net.cores[1].set_member(member);
    net.run(500);
    assert_eq!(net.record(0, 1).name, "new");
}

#[test]
fn address_of_running_member_is_not_recorded() {
    let mut net = Net::with_conn_urls(3);
    net.set_conn_url(1, 2);
    net.run(9000);
    assert!(net.record(0, 1).conn_url.contains("h1") && net.halted.is_empty());
    let remarks = |net: &Net| net.cores[0].received_facts()[&101].facts.remarks.concat();
    assert!(remarks(&net).contains("which the running member n2 uses"), "{}", remarks(&net));
    net.set_conn_url(1, 1);
    net.run(3000);
    assert_eq!(remarks(&net), "");
}

/// A platform that assigns addresses may give each of two restarted members that of the other.
#[test]
fn members_exchange_their_addresses() {
    let mut net = Net::with_conn_urls(3);
    net.set_conn_url(1, 2);
    net.set_conn_url(2, 1);
    net.run(9000);
    assert!(net.record(0, 1).conn_url.contains("h2") && net.record(0, 2).conn_url.contains("h1"));
}

#[test]
fn node_with_address_of_running_member_is_not_admitted() {
    let mut net = Net::with_conn_urls(3);
    let member = Member { name: "new".into(), raft_addr: "h9:9000".into(), ..net.record(0, 1) };
    let message = PeerMessage::join(900, member);
    net.queue.push_back((net.arbiter(), Input::Peer { from: 900, message }));
    net.run(1000);
    assert_eq!(net.cores[0].cluster().members.len(), 3);
    let refusal = "postgresql.connect_address of new is h1:5432";
    assert!(net.events.iter().any(|(_, event)| event.to_string().contains(refusal)));
}
