//! Drives each node's consensus machine: passes it one input at a time and executes its outputs.
use std::convert::Infallible;

use super::wal_bounds;
use crate::check::liveness::lease_stability;
use crate::check::operator_overrides;
use crate::check::safety::durability::{self, LeaderReport};
use crate::check::safety::{failsafe_promise, pause, single_bootstrap, single_writer, write_ahead};
use crate::engine::context::Context;
use crate::engine::event::{DaemonEvent, HostEvent};
use crate::engine::world::World;
use crate::model::host::Host;
use crate::model::network::{Network, addr_of, node_of};
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::consensus::Consensus;
use surus_pure::consensus::io::{Input, Output};
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::message::PeerMessage;
use surus_pure::machine::any::Answer;
use surus_pure::operation::Report;
use surus_pure::problem::Problem;

/// Passes one input to a node's consensus machine and executes the outputs. Returns true if nothing
/// changed that the per-event checks read.
pub fn feed(world: &mut World, at: usize, input: Input) -> bool {
    let report = world.hosts[at].daemon.as_ref().and_then(|it| leader_report(&it.core, &input));
    if let (Some(daemon), Some(facts)) = (&mut world.hosts[at].daemon, facts_in(&input))
        && facts.is_writable()
    {
        daemon.leader_heard_at = world.ctx.now;
    }
    let is_report = facts_in(&input).is_some();
    let is_idle = step(world, at, report, input);
    if is_report {
        wal_bounds::save(&mut world.hosts[at], &world.ctx);
    }
    is_idle
}

fn step(world: &mut World, at: usize, report: Option<LeaderReport>, input: Input) -> bool {
    let local = world.hosts[at].local(&world.ctx);
    let Some(daemon) = &mut world.hosts[at].daemon else { return true };
    let lease_state = operator_overrides::lease_state(&daemon.core);
    let before = checked_state(&daemon.core);
    let step = daemon.core.handle(local, input);
    let is_same = checked_state(&daemon.core) == before;
    let Ok(outputs) = step.persist(|record| write_founding_record(world, at, record));
    operator_overrides::record(world, lease_state, &outputs);
    if let (Some(daemon), Some(report)) = (&mut world.hosts[at].daemon, report) {
        daemon.record_leader_position(report.leader.epoch, report.leader.at);
        let finding = durability::forgotten(&daemon.core, &report);
        world.checks.record("P2", finding);
    }
    let is_idle = is_same && outputs.iter().all(|output| is_harmless(&world.hosts, output));
    for output in outputs {
        if world.hosts[at].daemon.is_none() {
            return false;
        }
        execute(world, at, output);
    }
    world.hosts[at].instruct_guard(&mut world.ctx);
    is_idle
}

/// Returns the consensus state that the per-event checks read: the applied index, the term as
/// arbiter, and the time until which the arbiter honors the lease.
fn checked_state(core: &Consensus) -> (u64, Option<u64>, Option<(u64, Millis)>) {
    let group = core.group().filter(|group| group.is_leader());
    (core.cluster().applied, group.map(|group| group.term()), core.lease_not_before())
}

/// Returns true if the output changes nothing that the per-event checks read.
fn is_harmless(hosts: &[Host], output: &Output) -> bool {
    match output {
        Output::SendRaft { .. } | Output::SendPeer { .. } | Output::Write(_) => true,
        // Peers' facts matter while there is a manually promoted primary to report.
        Output::Changed => !hosts.iter().any(|host| host.postgres.is_manually_promoted()),
        _ => false,
    }
}

/// Proposes a command on this node on behalf of the operator.
pub fn propose(world: &mut World, at: usize, command: Command) {
    world.checks.calm.disturbed_at = world.ctx.now;
    let ticket = world.ctx.next_serial();
    step(world, at, None, Input::Propose { ticket, command });
}

/// Connects daemons that can reach each other, and disconnects unreachable ones after a delay.
/// Returns true if no connection changed.
pub fn check_connections(hosts: &[Host], network: &mut Network, ctx: &mut Context) -> bool {
    let mut unchanged = true;
    for a in 0..hosts.len() {
        for b in a + 1..hosts.len() {
            let both = hosts[a].daemon.is_some() && hosts[b].daemon.is_some();
            match (network.is_connected(a, b), both && network.reaches(a, b)) {
                (false, true) if ctx.rng.in_thousand(600) => {
                    unchanged &= !connect(&hosts[a], &hosts[b], network, ctx);
                }
                (true, false) if ctx.rng.in_thousand(120) => {
                    network.disconnect(a, b, ctx);
                    unchanged = false;
                }
                _ => {}
            }
        }
    }
    unchanged
}

/// Connects two daemons; `one` has the lower node number. Returns false if either is frozen, does
/// not dial the other's address or rejects it. This function is not inlined because it is rarely
/// called and would make the caller's loop several times slower.
#[inline(never)]
fn connect(one: &Host, other: &Host, network: &mut Network, ctx: &mut Context) -> bool {
    let refuses =
        one.frozen || other.frozen || !one.accepts_identity(other) || !other.accepts_identity(one);
    let greetings = one.hello().zip(other.hello()).filter(|_| !refuses);
    let found = greetings.filter(|_| dials(one, other) && dials(other, one));
    let Some((ours, theirs)) = found else { return false };
    network.connect((one.at, ours), (other.at, theirs), ctx);
    true
}

/// Returns true if the daemon on `host` dials the current address of `other`.
fn dials(host: &Host, other: &Host) -> bool {
    let addr = &other.member.raft_addr;
    let core = host.daemon.as_ref().map(|daemon| &daemon.core);
    *addr == addr_of(other.at) || core.is_some_and(|core| core.targets().contains(addr))
}

fn facts_in(input: &Input) -> Option<&Facts> {
    match input {
        Input::Peer { message: PeerMessage::Facts(facts), .. } => Some(facts),
        Input::Local(facts) => Some(facts),
        _ => None,
    }
}

/// Returns the lease holder's position if this input reports it.
fn leader_report(core: &Consensus, input: &Input) -> Option<LeaderReport> {
    let facts = facts_in(input)?;
    let (id, serial, applied) = (facts.raft_id, facts.serial, core.cluster().applied);
    let lease = core.cluster().lease.as_ref().filter(|lease| lease.holder == id)?;
    let writes = facts.sql.as_ref().is_some_and(|sql| !sql.in_recovery);
    writes.then(|| LeaderReport { id, serial, leader: facts.as_leader(lease.epoch), applied })
}

/// Writes a cluster formation record. The simulated write is immediate and never fails.
fn write_founding_record(
    world: &mut World,
    at: usize,
    record: FoundingRecord,
) -> Result<(), Infallible> {
    single_bootstrap::founding_record(world, at, &record);
    let (host, local) = (&world.hosts[at], world.hosts[at].local(&world.ctx));
    failsafe_promise::record_persisted(&mut world.checks, host, &record, local);
    world.hosts[at].disk.founding_record = record;
    Ok(())
}

fn execute(world: &mut World, at: usize, output: Output) {
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let from = host.raft_id;
    match output {
        Output::SendRaft { addr, message } => {
            write_ahead::message_is_durable(&mut world.checks, host, &message);
            world.network.send(at, node_of(&addr), Input::Raft { from, message }, ctx);
        }
        Output::SendPeer { addr, message } => {
            let local = host.local(ctx);
            failsafe_promise::message_sent(&mut world.checks, host, &message, local);
            world.network.send(at, node_of(&addr), Input::Peer { from, message }, ctx);
        }
        Output::Write(write) => {
            host.disk.unflushed.push_back(write);
            let took = ctx.rng.between(1, ctx.plan.flush_ms_max);
            ctx.on_host(at, took, HostEvent::Flush { boot: host.boot });
        }
        Output::Record(record) => {
            let Ok(()) = write_founding_record(world, at, *record);
        }
        Output::Deadline { epoch, deadline } => {
            host.daemon.iter_mut().for_each(|daemon| daemon.lease_epoch = epoch);
            if let Some(deadline) = deadline {
                let now = host.local(ctx);
                pause::deadline_moves(&mut world.checks, host, (epoch, deadline), now);
                host.follow_deadline(epoch, deadline, ctx);
                host.open_watchdog(ctx);
            }
        }
        Output::Receipt { ticket, outcome } => receive(world, at, ticket, outcome),
        Output::AskFresh { round } => {
            let wait = ctx.rng.between(2, 40);
            ctx.for_daemon(at, wait, DaemonEvent::Fresh { round });
        }
        Output::Greeting(_) => {
            let greeting = host.hello();
            greeting.iter().for_each(|greeting| world.network.send_hello_to_all(at, greeting, ctx));
        }
        Output::Changed => host.notify_soon(ctx),
        Output::Halt(sentence) => {
            host.has_halted = true;
            if host.daemon.as_ref().is_some_and(|it| it.core.has_forked_log()) {
                host.forked_id = Some(from);
            }
            host.kill_daemon(&sentence, &mut world.network, ctx);
        }
        Output::Event(event) => {
            ctx.log(at, &event.to_string());
            single_writer::applied(world, &event);
            lease_stability::applied(world, &event);
        }
        Output::Keys(_) => {
            for other in (0..world.hosts.len()).filter(|other| *other != at) {
                if !world.hosts[at].accepts_identity(&world.hosts[other]) {
                    world.network.disconnect(at.min(other), at.max(other), &mut world.ctx);
                }
            }
        }
        // The simulated network decides which nodes are connected.
        Output::Targets(_) => {}
    }
}

/// Delivers the outcome of a proposal to the flow that waits for it. Without a quorum there is no
/// outcome, and the command is proposed again.
fn receive(world: &mut World, at: usize, ticket: u64, outcome: Result<Outcome, Problem>) {
    let waiting = world.hosts[at].daemon.iter().flat_map(|it| it.all_flows()).find_map(|flow| {
        let work = flow.work.as_ref().filter(|work| work.ticket == Some(ticket))?;
        Some((flow.serial, work.visit))
    });
    let Some((serial, visit)) = waiting else {
        return world.client.receipts.push((ticket, outcome));
    };
    let answer = match outcome {
        Ok(Outcome::Done) => Answer::Done { visit, report: Report::Applied },
        Ok(Outcome::Refused(problem)) => Answer::Failed { visit, problem },
        Err(_) => return,
    };
    world.flows(at).answer(serial, answer);
}
