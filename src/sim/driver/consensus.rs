//! The consensus of each node as the simulator drives it: one input after the other, and what the
//! consensus asks for is done.
use std::convert::Infallible;

use crate::check::liveness::lease_stability;
use crate::check::operator_overrides;
use crate::check::safety::durability::{self, LeaderHeard};
use crate::check::safety::{failsafe_promise, pause, single_bootstrap, single_writer, write_ahead};
use crate::engine::context::Context;
use crate::engine::event::{DaemonEvent, HostEvent};
use crate::engine::world::World;
use crate::model::host::Host;
use crate::model::network::{Network, addr_of, node_of};
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::consensus::Consensus;
use surus_pure::consensus::io::{Input, Output};
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::message::PeerMessage;
use surus_pure::machine::any::Answer;
use surus_pure::operation::Report;
use surus_pure::problem::Problem;

/// Gives the consensus of a node one input, and does what it asks for. True where nothing has changed that is judged
/// after every event.
pub fn feed(world: &mut World, at: usize, input: Input) -> bool {
    let local = world.hosts[at].local(&world.ctx);
    let Some(daemon) = &mut world.hosts[at].daemon else { return true };
    let heard = leader_heard(&daemon.core, &input);
    let led = operator_overrides::led(&daemon.core);
    let before = judged(&daemon.core);
    let step = daemon.core.handle(local, input);
    let is_same = judged(&daemon.core) == before;
    let Ok(outputs) = step.persist(|record| write_founding_record(world, at, record));
    operator_overrides::note(world, led, &outputs);
    if let (Some(daemon), Some(heard)) = (&mut world.hosts[at].daemon, heard) {
        daemon.note_leader(heard.leader.epoch, heard.leader.at);
        let finding = durability::forgotten(&daemon.core, &heard);
        world.checks.note("P2", finding);
    }
    let is_idle = is_same && outputs.iter().all(|output| is_harmless(&world.hosts, output));
    for output in outputs {
        if world.hosts[at].daemon.is_none() {
            return false;
        }
        carry_out(world, at, output);
    }
    is_idle
}

/// The last entry that is applied, the term as arbiter, and the time for which that respects a lease.
fn judged(core: &Consensus) -> (u64, Option<u64>, Option<(u64, Millis)>) {
    let group = core.group().filter(|group| group.is_leader());
    (core.cluster().applied, group.map(|group| group.term()), core.lease_not_before())
}

/// True for an output that changes nothing of what is judged after every event.
fn is_harmless(hosts: &[Host], output: &Output) -> bool {
    match output {
        Output::SendRaft { .. } | Output::SendPeer { .. } | Output::Write(_) => true,
        // Facts of others count beside a primary that a person has made, which the node has to name.
        Output::Changed => !hosts.iter().any(|host| host.postgres.is_made_by_hand()),
        _ => false,
    }
}

/// Proposes a command on this node, for the operator.
pub fn propose(world: &mut World, at: usize, command: Command) {
    world.checks.calm.disturbed_at = world.ctx.now;
    let ticket = world.ctx.fresh();
    feed(world, at, Input::Propose { ticket, command });
}

/// Connects daemons that can reach each other, and notices after a while that others cannot. True where all stays as it
/// was.
pub fn check_connections(hosts: &[Host], network: &mut Network, ctx: &mut Context) -> bool {
    let mut stays = true;
    for a in 0..hosts.len() {
        for b in a + 1..hosts.len() {
            let both = hosts[a].daemon.is_some() && hosts[b].daemon.is_some();
            match (network.is_connected(a, b), both && network.reaches(a, b)) {
                (false, true) if ctx.rng.in_thousand(600) => {
                    stays &= !connect(&hosts[a], &hosts[b], network, ctx);
                }
                (true, false) if ctx.rng.in_thousand(120) => {
                    network.disconnect(a, b, ctx);
                    stays = false;
                }
                _ => {}
            }
        }
    }
    stays
}

/// Connects two daemons, the smaller number first; false where one stands still, does not find the other, or refuses it.
/// Compiled into the loop above it would make that several times as slow, and there is seldom anything to connect.
#[inline(never)]
fn connect(one: &Host, other: &Host, network: &mut Network, ctx: &mut Context) -> bool {
    let refuses = one.frozen || other.frozen || !one.knows(other) || !other.knows(one);
    let greetings = one.greeting().zip(other.greeting()).filter(|_| !refuses);
    let found = greetings.filter(|_| dials(one, other) && dials(other, one));
    let Some((ours, theirs)) = found else { return false };
    network.connect((one.at, ours), (other.at, theirs), ctx);
    true
}

/// True where the daemon here dials the other one at its present address.
fn dials(host: &Host, other: &Host) -> bool {
    let addr = &other.member.raft_addr;
    let core = host.daemon.as_ref().map(|daemon| &daemon.core);
    *addr == addr_of(other.at) || core.is_some_and(|core| core.targets().contains(addr))
}

/// How far the holder is, if this input says so.
fn leader_heard(core: &Consensus, input: &Input) -> Option<LeaderHeard> {
    let (id, facts) = match input {
        Input::Peer { message: PeerMessage::Facts(facts), .. } => (facts.raft_id, &**facts),
        Input::Local(facts) => (core.id(), &**facts),
        _ => return None,
    };
    let (serial, applied) = (facts.serial, core.cluster().applied);
    let lease = core.cluster().lease.as_ref().filter(|lease| lease.holder == id)?;
    let writes = facts.sql.as_ref().is_some_and(|sql| !sql.in_recovery);
    writes.then(|| LeaderHeard { id, serial, leader: facts.as_leader(lease.epoch), applied })
}

/// The simulated disk takes a founding record at once, and never refuses it.
fn write_founding_record(
    world: &mut World,
    at: usize,
    record: FoundingRecord,
) -> Result<(), Infallible> {
    single_bootstrap::founding_record(world, at, &record);
    let (host, local) = (&world.hosts[at], world.hosts[at].local(&world.ctx));
    failsafe_promise::record_lies_there(&mut world.checks, host, &record, local);
    world.hosts[at].disk.founding_record = record;
    Ok(())
}

fn carry_out(world: &mut World, at: usize, output: Output) {
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let from = host.raft_id;
    match output {
        Output::SendRaft { addr, message } => {
            write_ahead::message_is_durable(&mut world.checks, host, &message);
            world.network.send(at, node_of(&addr), Input::Raft { from, message }, ctx);
        }
        Output::SendPeer { addr, message } => {
            let local = host.local(ctx);
            failsafe_promise::message_leaves(&mut world.checks, host, &message, local);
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
            let greeting = host.greeting();
            greeting.iter().for_each(|greeting| world.network.greet_all(at, greeting, ctx));
        }
        Output::Changed => host.notify_soon(ctx),
        Output::Halt(sentence) => host.kill_daemon(&sentence, &mut world.network, ctx),
        Output::Event(event) => {
            ctx.log(at, &event.to_string());
            single_writer::applied(world, &event);
            lease_stability::applied(world, &event);
        }
        Output::Keys(_) => {
            for other in (0..world.hosts.len()).filter(|other| *other != at) {
                if !world.hosts[at].knows(&world.hosts[other]) {
                    world.network.disconnect(at.min(other), at.max(other), &mut world.ctx);
                }
            }
        }
        // Who may be connected is up to the network.
        Output::Targets(_) => {}
    }
}

/// The log's outcome of a proposal reaches the flow that waits for it. Without a quorum there is none: it
/// is proposed again.
fn receive(world: &mut World, at: usize, ticket: u64, outcome: Result<Outcome, Problem>) {
    let flows = world.hosts[at].daemon.iter().flat_map(|daemon| &daemon.flows);
    let mut waiting = flows.filter_map(|flow| {
        let work = flow.work.as_ref().filter(|work| work.ticket == Some(ticket))?;
        Some((flow.serial, work.visit))
    });
    let Some((serial, visit)) = waiting.next() else {
        return world.client.receipts.push((ticket, outcome));
    };
    let answer = match outcome {
        Ok(Outcome::Done) => Answer::Done { visit, report: Report::Applied },
        Ok(Outcome::Refused(problem)) => Answer::Failed { visit, problem },
        Err(_) => return,
    };
    world.flows(at).answer(serial, answer);
}
