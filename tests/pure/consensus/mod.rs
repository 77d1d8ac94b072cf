//! Runs three to five consensus cores in one loop to test cluster formation, elections, leases and
//! the loss of the arbiter.
mod addresses;
mod arbiter;
mod description;
mod founding;
mod lease;
mod links;
mod members;
mod no_quorum;
mod stalls;
mod tokens;
mod versions;
mod votes;

use std::collections::VecDeque;

use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::facts::{DataDirectory, Facts};
use surus_pure::cluster::state::command::Command;
use surus_pure::cluster::state::{FailoverRequest, Member};
use surus_pure::config::POLL_MS_MAX;
use surus_pure::consensus::Consensus;
use surus_pure::consensus::event::ConsensusEvent;
use surus_pure::consensus::io::{Input, Options, Output};
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::message::{BookEntry, FoundingStatus, Greeting, PeerMessage};
use surus_pure::consensus::raft::encoding::Proposal;
use surus_pure::postgres::state::PgState;
use surus_pure::postgres::wal::lsn::Lsn;

struct Net {
    cores: Vec<Consensus>,
    queue: VecDeque<(usize, Input)>,
    now: u64,
    up: Vec<bool>,
    deadlines: Vec<Option<u64>>,
    /// Whether every guard acknowledges the deadlines that it is sent.
    guards_are_bound: bool,
    receipts: Vec<(u64, String)>,
    names: Vec<String>,
    events: Vec<(usize, ConsensusEvent)>,
    halted: Vec<(usize, String)>,
    next_tick: Vec<u64>,
    /// Time that each node takes to poll its PostgreSQL, in ms.
    poll_delay_ms: Vec<u64>,
    /// A node that sends an unsolicited report shortly after answering a request for fresh facts.
    extra_reporter: Option<usize>,
    later: Vec<(u64, usize, Input)>,
    /// Whether Raft messages are dropped. Other peer messages are still delivered.
    drops_raft_messages: bool,
    /// One-way partitions: messages from the first node to the second are dropped.
    partitions: Vec<(usize, usize)>,
    /// Each node's last report about itself, with the time at which it is next repeated.
    reports: Vec<Option<(u64, Facts)>>,
}

fn facts(i: usize) -> Facts {
    Facts {
        name: format!("n{i}"),
        has_postgres: true,
        data: DataDirectory::Empty,
        bootstrap_ttl_ms: Some(2000),
        serial: 1,
        ..Facts::default()
    }
}

impl Net {
    fn new(n: usize) -> Net {
        let names: Vec<String> = (0..n).map(|i| format!("n{i}")).collect();
        Net::named(&names.iter().map(String::as_str).collect::<Vec<_>>())
    }

    fn named(names: &[&str]) -> Net {
        let n = names.len();
        let addr = |i: usize| format!("127.0.0.1:{}", 9000 + i);
        let cores = (0..n)
            .map(|i| {
                let partners = (0..n).filter(|j| *j != i).map(addr).collect();
                Consensus::new(Options {
                    id: 100 + i as u64,
                    member: Member {
                        name: names[i].to_owned(),
                        raft_addr: addr(i),
                        ..Member::default()
                    },
                    partners,
                    voters_max: 5,
                    ttl_ms: 2000,
                    seed: i as u64 * 7919,
                    founding_record: FoundingRecord::default(),
                    log: None,
                    now: 0,
                })
            })
            .collect();
        let mut net = Net {
            cores,
            queue: VecDeque::new(),
            now: 0,
            up: vec![true; n],
            deadlines: vec![None; n],
            guards_are_bound: true,
            receipts: vec![],
            names: names.iter().map(|name| name.to_string()).collect(),
            events: vec![],
            halted: vec![],
            next_tick: vec![0; n],
            poll_delay_ms: vec![0; n],
            extra_reporter: None,
            later: vec![],
            drops_raft_messages: false,
            partitions: vec![],
            reports: vec![None; n],
        };
        for i in 0..n {
            net.queue.push_back((i, Input::Local(Box::new(facts(i)))));
            net.send_handshakes(i);
        }
        net
    }

    fn greeting(&self, i: usize) -> Greeting {
        let FoundingRecord { cluster_id, voted_for, heard_of, .. } =
            self.cores[i].founding_record().clone();
        let standing = FoundingStatus { cluster_epoch: 0, cluster_id, voted_for, heard_of };
        let [addr, raft_addr] = [9000 + i; 2].map(|port| format!("127.0.0.1:{port}"));
        let (id, name) = (100 + i as u64, self.names[i].clone());
        Greeting { id, name, addr, raft_addr, standing, ..Greeting::default() }
    }

    fn send_handshakes(&mut self, i: usize) {
        for j in 0..self.cores.len() {
            if j != i && self.up[i] && self.up[j] {
                let greeting = self.greeting(i);
                let input = match self.cores[j].known_keys().check(greeting.id, &greeting.name, &[])
                {
                    Ok(()) => (j, Input::Greeted(greeting)),
                    Err(why) => {
                        let message =
                            PeerMessage::JoinRefused { reason: why.into(), is_running: false };
                        (i, Input::Peer { from: 100 + j as u64, message })
                    }
                };
                self.queue.push_back(input);
            }
        }
    }

    fn index(addr: &str) -> usize {
        addr.rsplit(':').next().and_then(|port| port.parse::<usize>().ok()).expect("a port") - 9000
    }

    fn run(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.now < end {
            for i in 0..self.cores.len() {
                if self.up[i] && self.now >= self.next_tick[i] {
                    self.next_tick[i] = self.now + self.cores[i].tick_every();
                    self.queue.push_back((i, Input::Tick));
                }
            }
            self.repeat_reports();
            let (due, later) = self.later.drain(..).partition(|(at, _, _)| *at <= self.now);
            self.later = later;
            let due: Vec<(u64, usize, Input)> = due;
            self.queue.extend(due.into_iter().map(|(_, i, input)| (i, input)));
            while let Some((i, input)) = self.queue.pop_front() {
                if self.up[i] && !(self.drops_raft_messages && matches!(input, Input::Raft { .. }))
                {
                    if let Input::Local(facts) = &input {
                        self.reports[i] = Some((self.now + POLL_MS_MAX, (**facts).clone()));
                    }
                    let step = self.cores[i].handle(self.now, input);
                    let Ok(out) = step.persist(|_| Ok::<(), std::convert::Infallible>(()));
                    self.apply_outputs(i, out);
                }
            }
            self.now += 10;
        }
    }

    /// Repeats the reports periodically, as a daemon does, because reports expire. The repetition
    /// is queued first, so that it does not replace a newer report that a test has queued.
    fn repeat_reports(&mut self) {
        for (i, report) in self.reports.iter().enumerate() {
            if let Some((_, facts)) = report.as_ref().filter(|(due, _)| *due <= self.now) {
                let facts = Facts { round: 0, ..facts.clone() };
                self.queue.push_front((i, Input::Local(Box::new(facts))));
            }
        }
    }

    fn apply_outputs(&mut self, i: usize, out: Vec<Output>) {
        let id = 100 + i as u64;
        for output in out {
            match output {
                Output::SendRaft { addr, .. } | Output::SendPeer { addr, .. }
                    if self.partitions.contains(&(i, Net::index(&addr))) => {}
                Output::SendRaft { addr, message } => {
                    self.queue.push_back((Net::index(&addr), Input::Raft { from: id, message }));
                }
                // a node never dials itself
                Output::SendPeer { addr, .. } if Net::index(&addr) == i => {}
                Output::SendPeer { addr, message } => {
                    self.queue.push_back((Net::index(&addr), Input::Peer { from: id, message }));
                }
                Output::Write(write) if write.number > 0 => {
                    self.queue.push_back((i, Input::Persisted { number: write.number }));
                }
                Output::Deadline { epoch, deadline } => {
                    self.deadlines[i] = deadline;
                    if let Some(at) = deadline.filter(|_| self.guards_are_bound) {
                        self.cores[i].guard_is_bound(epoch, at);
                    }
                }
                Output::Receipt { ticket, outcome } => {
                    self.receipts.push((ticket, format!("{outcome:?}")));
                }
                Output::AskFresh { round } => {
                    let answer = Input::Local(Box::new(self.replica(i, round)));
                    match self.poll_delay_ms[i] {
                        0 => self.queue.push_back((i, answer)),
                        ms => self.later.push((self.now + ms, i, answer)),
                    }
                    if self.extra_reporter == Some(i) {
                        let more = Input::Local(Box::new(self.replica(i, 0)));
                        self.later.push((self.now + 30, i, more));
                    }
                }
                Output::Greeting(_) => self.send_handshakes(i),
                Output::Halt(reason) => self.halted.push((i, reason)),
                Output::Event(event) => {
                    eprintln!("{} n{i} {event}", self.now);
                    self.events.push((i, event));
                }
                _ => {}
            }
        }
    }

    fn replica(&self, i: usize, round: u64) -> Facts {
        let sql = SqlFacts {
            in_recovery: true,
            system_identifier: "7".into(),
            timeline: 1,
            ..SqlFacts::default()
        };
        let state = PgState::Running;
        Facts { round, serial: self.now, state, sql: Some(sql), ..facts(i) }
    }

    /// Bootstraps the cluster and returns the index of the lease holder.
    fn create_cluster(&mut self) -> usize {
        self.run(4000);
        let holder = self.holder().expect("a node was granted the lease");
        let created = Command::Initialised {
            epoch: self.cores[holder].cluster().epoch,
            system_identifier: "7".into(),
            config: serde_json::json!({"ttl": 2, "loop_wait": 1, "retry_timeout": 1}),
            defaults: None,
            copy: 0,
        };
        self.queue.push_back((holder, Input::Propose { ticket: 9, command: created }));
        self.run(6000);
        assert_eq!(self.receipts, [(9, "Ok(Done)".to_string())]);
        holder
    }

    /// Requests a switchover to `candidate` and makes the holder release the lease.
    fn hand_over(&mut self, holder: usize, candidate: usize) {
        let request = FailoverRequest {
            leader: Some(format!("n{holder}")),
            candidate: Some(format!("n{candidate}")),
            scheduled_at: None,
        };
        let release = Command::Release {
            epoch: self.cores[holder].cluster().epoch,
            reason: "switchover".into(),
            shutdown: None,
            hand_over_to: request.candidate.clone(),
            carried_out: false,
        };
        for command in [Command::SetFailover { request }, release] {
            self.queue.push_back((holder, Input::Propose { ticket: 10, command }));
        }
    }

    /// Disconnects node `i` from all other nodes.
    fn disconnect(&mut self, i: usize) {
        for j in (0..self.cores.len()).filter(|j| *j != i) {
            for (at, gone) in [(i, j), (j, i)] {
                self.queue.push_back((at, Input::Gone { id: 100 + gone as u64 }));
            }
        }
    }

    fn holder(&self) -> Option<usize> {
        let live = self.up.iter().position(|up| *up).expect("a node is up");
        self.cores[live].cluster().lease.as_ref().map(|l| l.holder as usize - 100)
    }
}

#[test]
fn three_new_nodes_form_one_cluster_with_one_lease_holder() {
    let mut net = Net::new(3);
    net.run(4000);
    let ids: Vec<_> = net.cores.iter().map(|c| c.founding_record().cluster_id.clone()).collect();
    assert!(ids[0].is_some() && ids.iter().all(|id| *id == ids[0]), "{ids:?}");
    let holder = net.holder().expect("a node was granted the lease");
    assert!(net.deadlines[holder].is_some_and(|d| d > net.now), "the holder's deadline advances");
    assert_eq!(net.deadlines.iter().flatten().count(), 1);
}

#[test]
fn late_joiner_receives_full_state_before_voting() {
    let mut net = Net::new(4);
    net.up[3] = false;
    net.run(8000);
    assert!(
        net.cores[0].founding_record().cluster_id.is_some(),
        "three of the four nodes form the cluster"
    );
    net.up[3] = true;
    (0..4).for_each(|i| net.send_handshakes(i));
    net.run(4000);
    let (old, new) = (net.cores[0].cluster(), net.cores[3].cluster());
    assert!(new.applied > 0, "the new node has applied no entries");
    assert_eq!((new.applied, &new.members), (old.applied, &old.members));
    assert_eq!(net.cores[0].group().map(|g| g.voters().len()), Some(4));
}

/// A node that has answered the arbiter's request may send another report before the last response
/// arrives. That report is even newer and must not be treated as a missing response.
#[test]
fn extra_report_after_response_keeps_candidate_eligible() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let candidate = (0..3).find(|i| *i != holder).expect("there are three nodes");
    (net.poll_delay_ms[holder], net.extra_reporter) = (60, Some(candidate));
    net.hand_over(holder, candidate);
    net.run(1000);
    assert_eq!(net.holder(), Some(candidate));
}

/// The requested candidate has just restarted and reconnects a moment later.
#[test]
fn switchover_waits_for_reconnecting_candidate() {
    for (away_ms, leads) in [(700, true), (4000, false)] {
        let mut net = Net::new(3);
        let holder = net.create_cluster();
        let candidate = net.bystander(holder);
        net.disconnect(candidate);
        net.up[candidate] = false;
        net.hand_over(holder, candidate);
        net.run(away_ms);
        net.up[candidate] = true;
        net.send_handshakes(candidate);
        (0..3).filter(|i| *i != candidate).for_each(|i| net.send_handshakes(i));
        net.run(1500);
        let next =
            net.holder().expect("a node holds the lease whether or not the candidate is back");
        assert_eq!(next == candidate, leads, "away for {away_ms} ms");
    }
}

/// If a node voted for two founders, they could form two clusters.
#[test]
fn founding_vote_is_granted_only_once() {
    let mut net = Net::new(3);
    (net.up[0], net.up[1]) = (false, false); // only their handshakes are in flight
    net.run(10);
    let votes = [100, 101].map(|founder| {
        let message = PeerMessage::FoundingVoteRequest { founder, at: None };
        let step = net.cores[2].handle(net.now, Input::Peer { from: founder, message });
        let Ok(out) = step.persist(|_| Ok::<(), std::convert::Infallible>(()));
        let votes = |output: &&Output| {
            matches!(output, Output::SendPeer { message: PeerMessage::FoundingVote { .. }, .. })
        };
        out.iter().filter(votes).count()
    });
    assert_eq!(votes, [1, 0]);
}

/// The next arbiter may have joined after the leader died, so it must learn the leader's last WAL
/// position from the other members.
#[test]
fn every_member_reports_leader_position() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let [one, other] = [1, 2].map(|step| (holder + step) % 3);
    let sql = SqlFacts { timeline: 1, flush_lsn: Lsn(500), ..SqlFacts::default() };
    let leads = Facts { serial: net.now, sql: Some(sql), ..facts(holder) };
    net.queue.push_back((holder, Input::Local(Box::new(leads))));
    net.run(100);
    let follows = net.replica(one, 0);
    net.queue.push_back((one, Input::Local(Box::new(follows))));
    net.run(100);
    let reported =
        net.cores[other].received_facts()[&(100 + one as u64)].facts.derived.last_leader();
    assert_eq!((reported.on, reported.at), (1, Lsn(500)));
}

/// Returns a proposal from node `from` to node `to` that sets a configuration key to 30.
fn proposal(from: u64, to: u64, key: &str) -> Input {
    let command = Command::PatchConfig { patch: serde_json::json!({ key: 30 }) };
    let proposal = Proposal { origin: from, ticket: 0, command };
    let mut message = raft::eraftpb::Message::default();
    message.set_msg_type(raft::eraftpb::MessageType::MsgPropose);
    (message.from, message.to) = (from, to);
    let data = serde_json::to_vec(&proposal).expect("the proposal is serializable").into();
    message.mut_entries().push(raft::eraftpb::Entry { data, ..Default::default() });
    Input::Raft { from, message: Box::new(message) }
}

/// Proposals from non-members are ignored.
/// Spec: SEC-5.
#[test]
fn proposal_from_unknown_node_is_not_applied() {
    let mut net = Net::new(3);
    net.create_cluster();
    let arbiter = net.arbiter();
    let to = 100 + arbiter as u64;
    net.queue.push_back((arbiter, proposal(999, to, "loop_wait")));
    net.queue.push_back((arbiter, proposal(100 + (arbiter as u64 + 1) % 3, to, "retry_timeout")));
    net.run(500);
    let config = net.cores[arbiter].cluster().config.as_ref().expect("the cluster is initialized");
    assert_eq!((&config["loop_wait"], &config["retry_timeout"]), (&1.into(), &30.into()));
}

/// A returning node learns of other members from the ones it knows. Unknown nodes are ignored.
#[test]
fn address_book_is_accepted_only_from_members() {
    let mut net = Net::new(3);
    net.create_cluster();
    let named = |net: &Net| net.cores[0].targets().iter().any(|addr| addr == "127.0.0.1:9009");
    let book = || PeerMessage::Book([(900, BookEntry::At("127.0.0.1:9009".into()))].into());
    net.queue.push_back((0, Input::Peer { from: 999, message: book() }));
    net.run(20);
    assert!(!named(&net));
    let unknown_node = Facts { raft_id: 999, ..facts(9) };
    let message = PeerMessage::Facts(unknown_node.into());
    net.queue.push_back((0, Input::Peer { from: 999, message }));
    net.run(20);
    assert!(!net.cores[0].received_facts().contains_key(&999));
    net.queue.push_back((0, Input::Peer { from: 101, message: book() }));
    net.run(20);
    assert!(named(&net));
}
