//! Checks that the replicated state is linearizable. For any requests from several clients to
//! several nodes under faults, there must be one total order that explains every response and in
//! which each operation takes effect between its request and its response.
//!
//! The register is the dynamic configuration. It is replaced unconditionally, replaced only if its
//! version matches (as `edit-config` does), or read through the Raft log. The search uses the
//! algorithm of Wing and Gong with Lowe's memoization: each combination of completed operations and
//! resulting value is examined only once.
use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::consensus::io::Input;
use surus_pure::problem::Problem;
use surus_sim::driver::consensus::feed;
use surus_sim::engine::rng::Rng;
use surus_sim::engine::world::World;
use surus_sim::fault::Fault;
use surus_sim::plan::Plan;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Act {
    /// The value was `from` and is now `to`.
    Swapped {
        from: u64,
        to: u64,
    },
    /// The value was not `from`.
    NotSwapped {
        from: u64,
    },
    Set {
        to: u64,
    },
    Read {
        value: u64,
    },
}

/// An operation with its request and response times. Without a response, it may have taken effect.
#[derive(Clone, Copy, Debug)]
struct Operation {
    node: usize,
    sent: u64,
    answered: Option<u64>,
    act: Act,
}

impl Operation {
    /// Returns the value after this operation, or `None` if it is inconsistent with `value`.
    fn after(&self, value: u64) -> Option<u64> {
        match self.act {
            Act::Swapped { from, to } => (value == from).then_some(to),
            Act::NotSwapped { from } => (value != from).then_some(value),
            Act::Set { to } => Some(to),
            Act::Read { value: read } => (value == read).then_some(value),
        }
    }
}

/// Returns true if some order explains all responses. Supports at most 128 operations.
fn is_linearizable(operations: &[Operation]) -> bool {
    assert!(operations.len() <= 128, "{} operations", operations.len());
    search(operations, 0, 0, &mut BTreeSet::new())
}

fn search(all: &[Operation], done: u128, value: u64, seen: &mut BTreeSet<(u128, u64)>) -> bool {
    let waiting = || all.iter().enumerate().filter(|(k, _)| done & (1 << k) == 0);
    let Some(bound) = waiting().filter_map(|(_, operation)| operation.answered).min() else {
        return true; // the rest got no response and need not have happened
    };
    if !seen.insert((done, value)) {
        return false;
    }
    waiting().filter(|(_, operation)| operation.sent <= bound).any(|(k, operation)| {
        operation.after(value).is_some_and(|next| search(all, done | (1 << k), next, seen))
    })
}

const OPERATIONS: usize = 70;
const CLIENTS: usize = 4;
/// Time after which a client stops waiting for a response and starts another operation.
const RESPONSE_TIMEOUT_MS: u64 = 4000;

#[derive(Clone, Copy, PartialEq)]
enum Reads {
    ThroughTheLog,
    /// A mutation that must be detected: reads return the local state without consulting peers.
    FromLocalState,
}

struct PendingRequest {
    ticket: u64,
    operation: Operation,
}

struct Run {
    world: World,
    rng: Rng,
    reads: Reads,
    next: u64,
    pending: BTreeMap<usize, PendingRequest>,
    history: Vec<Operation>,
}

/// Runs clients against a cluster with this seed's faults and returns their recorded history.
fn history(seed: u64, reads: Reads) -> Vec<Operation> {
    let mut plan = Plan::generate(seed);
    plan.link_profile.doubled = 0; // a connection never duplicates messages
    // Compare-and-swap uses the configuration version, which operator changes also increment.
    let changes =
        |fault: &Fault| matches!(fault, Fault::Patch(_) | Fault::Pause { .. } | Fault::Resume);
    plan.faults.retain(|(_, fault)| !changes(fault));
    plan.heal_at = plan.heal_at.max(60_000);
    let mut run = Run {
        world: World::new(plan),
        rng: Rng::new(seed + 77),
        reads,
        next: 0,
        pending: BTreeMap::new(),
        history: Vec::new(),
    };
    while run.history.len() + run.pending.len() < OPERATIONS && run.world.now() < 90_000 {
        run.advance_time();
        if run.world.checks.identity.is_some() {
            (0..CLIENTS).for_each(|client| run.send_request(client));
        }
    }
    let rest = std::mem::take(&mut run.pending);
    run.history.extend(rest.into_values().map(|pending| pending.operation));
    run.history
}

impl Run {
    fn advance_time(&mut self) {
        let until = self.world.now() + self.rng.between(5, 250);
        while self.world.now() < until {
            self.world.step().unwrap_or_else(|violation| panic!("{violation}"));
            for (ticket, outcome) in std::mem::take(&mut self.world.client.receipts) {
                self.answered(ticket, outcome);
            }
        }
    }

    /// Returns the value and version that this node has applied.
    fn local_state(&self, node: usize) -> Option<(u64, u64)> {
        let cluster = self.world.hosts[node].daemon.as_ref()?.core.cluster();
        let value = cluster.config.as_ref()?["register"].as_u64().unwrap_or(0);
        Some((value, cluster.config_version))
    }

    fn send_request(&mut self, client: usize) {
        let now = self.world.now();
        if let Some(pending) = self.pending.get(&client) {
            if now < pending.operation.sent + RESPONSE_TIMEOUT_MS {
                return;
            }
            self.history.extend(self.pending.remove(&client).map(|pending| pending.operation));
        }
        let node = self.rng.below(self.world.hosts.len());
        let Some((from, version)) =
            self.local_state(node).filter(|_| !self.world.hosts[node].frozen)
        else {
            return;
        };
        self.next += 1;
        let to = self.next;
        let (act, expected) = match self.rng.below(5) {
            0 => (Act::Set { to }, None),
            1 | 2 => (Act::Swapped { from, to }, Some(version)),
            _ if self.reads == Reads::FromLocalState => {
                let act = Act::Read { value: from };
                return self.history.push(Operation { node, sent: now, answered: Some(now), act });
            }
            _ => (Act::Read { value: 0 }, Some(u64::MAX)),
        };
        self.propose(client, Operation { node, sent: now, answered: None, act }, to, expected);
    }

    fn propose(&mut self, client: usize, operation: Operation, to: u64, expected: Option<u64>) {
        let mut value = self.world.ctx.plan.config.clone();
        value["register"] = json!(to);
        let ticket = 1_000_000_000 + self.next;
        self.pending.insert(client, PendingRequest { ticket, operation });
        let command = Command::SetConfig { value, expected };
        feed(&mut self.world, operation.node, Input::Propose { ticket, command });
    }

    fn answered(&mut self, ticket: u64, outcome: Result<Outcome, Problem>) {
        let Some(client) = self.pending.iter().find(|(_, a)| a.ticket == ticket).map(|(c, _)| *c)
        else {
            return;
        };
        let Some(PendingRequest { mut operation, .. }) = self.pending.remove(&client) else {
            return;
        };
        operation.answered = Some(self.world.now());
        operation.act = match (operation.act, outcome) {
            (_, Err(_)) => return, // nothing was proposed
            (Act::Read { .. }, Ok(_)) => match self.local_state(operation.node) {
                Some((value, _)) => Act::Read { value },
                None => return,
            },
            (Act::Swapped { from, .. }, Ok(Outcome::Refused(_))) => Act::NotSwapped { from },
            (act, Ok(_)) => act,
        };
        self.history.push(operation);
    }
}

fn seeds() -> impl Iterator<Item = u64> {
    (0..60).filter(|seed| !Plan::generate(*seed).standby)
}

#[test]
fn replicated_state_is_linearizable_under_faults() {
    let (mut operations, mut unanswered, mut runs) = (0, 0, 0);
    for seed in seeds() {
        let history = history(seed, Reads::ThroughTheLog);
        assert!(is_linearizable(&history), "seed {seed}: {history:#?}");
        operations += history.len();
        unanswered += history.iter().filter(|o| o.answered.is_none()).count();
        runs += 1;
    }
    eprintln!("{runs} histories, {operations} operations, {unanswered} of them without a response");
    assert!(operations > 1000 && unanswered > 20, "{operations} {unanswered}");
}

/// Verifies that the checker can fail.
#[test]
fn stale_local_reads_are_detected() {
    let caught =
        seeds().take(40).filter(|seed| !is_linearizable(&history(*seed, Reads::FromLocalState)));
    let caught: Vec<u64> = caught.collect();
    eprintln!("stale reads detected with seeds {caught:?}");
    assert!(caught.len() > 5, "{caught:?}");
}

#[test]
fn checker_accepts_only_linearizable_histories() {
    let operation = |sent, answered, act| Operation { node: 0, sent, answered, act };
    let done = |sent, act| operation(sent, Some(sent + 10), act);
    let swap = |from, to| Act::Swapped { from, to };
    let read = |value| Act::Read { value };
    assert!(is_linearizable(&[done(0, swap(0, 1)), done(20, read(1)), done(40, swap(1, 2))]));
    // Concurrent operations may be ordered either way.
    assert!(is_linearizable(&[done(0, swap(0, 1)), done(5, read(0))]));
    assert!(!is_linearizable(&[done(0, swap(0, 1)), done(20, read(0))]), "a stale read");
    assert!(!is_linearizable(&[done(0, swap(0, 1)), done(20, swap(0, 2))]), "a lost update");
    assert!(!is_linearizable(&[done(0, read(3))]), "a value that was never written");
    let refused = Act::NotSwapped { from: 0 };
    assert!(!is_linearizable(&[done(0, refused)]), "a swap rejected although the value matched");
    let unknown = operation(0, None, Act::Set { to: 7 });
    assert!(is_linearizable(&[unknown, done(20, read(0)), done(40, read(7)), done(60, refused)]));
    assert!(
        !is_linearizable(&[unknown, done(20, read(7)), done(40, read(0))]),
        "a write that was undone"
    );
}
