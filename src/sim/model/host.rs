//! A host: its clock, disk, PostgreSQL and guard, and perhaps a daemon.
//!
//! Everything here concerns one host alone. What hosts do to each other is above: in the
//! [network](super::network), in [replication](super::replication) and in the
//! [consensus](super::consensus).
use std::collections::{BTreeSet, VecDeque};

use super::daemon::{Daemon, RunningFlow};
use super::disk::Disk;
use super::guard::Guard;
use super::network::{Network, addr_of};
use crate::engine::context::Context;
use crate::engine::event::{DaemonEvent, Event, HostEvent};
use crate::engine::rng::{Clock, Rng};
use crate::plan::Plan;
use crate::postgres::Postgres;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::poll_sequence::PollSequence;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::state::Member;
use surus_pure::consensus::io::Input;
use surus_pure::consensus::message::{FoundingStatus, Greeting};
use surus_pure::flow::node::State;

mod guard;

/// The polls of the host's PostgreSQL: one at a time, unless an operation cannot wait.
#[derive(Default)]
pub struct Polls {
    /// Number of the last facts that were published.
    pub facts_serial: u64,
    /// True while a regular poll is under way.
    pub is_polling: bool,
    /// The order in which polls began.
    pub sequence: PollSequence,
    /// The arbiter's rounds that want a poll when the present one is over; 0 for a regular poll.
    pub wanted: BTreeSet<u64>,
}

/// One machine of the cluster.
pub struct Host {
    /// The number of its node, from 0.
    pub at: usize,
    /// Its identity in Raft, which changes with each state directory.
    pub raft_id: u64,
    /// The node's name.
    pub name: String,
    /// The member as the node's file describes it.
    pub member: Member,
    /// The host's own clock.
    pub clock: Clock,
    /// The state directory.
    pub disk: Disk,
    /// The data directory and the server on it.
    pub postgres: Postgres,
    /// The guard of that server.
    pub guard: Guard,
    /// The daemon; `None` when it does not run.
    pub daemon: Option<Daemon>,
    /// Boots so far.
    pub boot: u64,
    /// False while the power is cut.
    pub powered: bool,
    /// True while the daemon has a SIGSTOP.
    pub frozen: bool,
    /// True while the daemon stays stopped: by the operator, or because the host is not there yet.
    pub is_away: bool,
    /// Events that wait until the suspended host goes on.
    pub sleeping: VecDeque<Event>,
    /// Events that wait until the daemon, or its disk, goes on.
    pub stalled: VecDeque<Event>,
    /// The polls of PostgreSQL.
    pub polls: Polls,
    /// The real time until which another program has PostgreSQL's port, in ms.
    pub port_taken_until: Millis,
    /// The real time until which a standby that starts leaves a part of its WAL unreplayed, in ms.
    pub replay_delayed_until: Millis,
    /// Operations that will fail at once.
    pub operations_to_fail: u64,
    /// Operations after them that will hang.
    pub operations_to_hang: u64,
    /// Records that its copy stays behind its upstream, for as long as faults last.
    pub held_back: usize,
}

/// The identity in Raft of a node's first state directory.
pub fn raft_id(node: usize) -> u64 {
    100 + node as u64
}

/// The key that was drawn with this Raft id.
pub fn key_of(raft_id: u64) -> NodeKey {
    NodeKey(std::array::from_fn(|at| raft_id.to_be_bytes()[at % 8]))
}

impl Host {
    /// A host that was never switched on.
    pub fn new(at: usize, plan: &Plan, rng: &mut Rng) -> Host {
        let name = plan.name_of(at);
        let member = Member {
            name: name.clone(),
            raft_addr: addr_of(at),
            conn_url: format!("postgres://10.0.0.{}:5432/postgres", at + 1),
            witness: plan.is_witness(at),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            key: Some(key_of(raft_id(at))),
            ..Member::default()
        };
        let clock = Clock { offset: rng.between(1_000_000, 9_000_000), ppm: plan.ppm[at] };
        Host {
            at,
            raft_id: raft_id(at),
            name,
            member,
            clock,
            disk: Disk::new(),
            postgres: Postgres::new(),
            guard: Guard::new(at, clock),
            daemon: None,
            boot: 0,
            powered: true,
            frozen: false,
            is_away: false,
            sleeping: VecDeque::new(),
            stalled: VecDeque::new(),
            polls: Polls::default(),
            port_taken_until: 0,
            replay_delayed_until: 0,
            operations_to_fail: 0,
            operations_to_hang: 0,
            held_back: 0,
        }
    }

    /// The time on the host's own clock, in ms.
    pub fn local(&self, ctx: &Context) -> Millis {
        self.clock.at(ctx.now)
    }

    /// True while the disk under the data directory takes no writes.
    pub fn data_is_stuck(&self, ctx: &Context) -> bool {
        self.disk.stuck && ctx.plan.one_disk
    }

    /// The state of the node's own flow; `None` without one.
    pub fn state(&self) -> Option<State> {
        self.daemon.as_ref().and_then(Daemon::state)
    }

    /// True when the data directory holds the cluster that this node knows of; `None` where one of the
    /// two is not known.
    pub fn holds_known_cluster(&self) -> Option<bool> {
        let ours = self.postgres.cluster()?.system_identifier.to_string();
        let known = self.daemon.as_ref()?.core.cluster().system_identifier()?;
        Some(ours == known)
    }

    /// The time between two HA cycles, in ms.
    pub fn loop_wait_ms(&self, ctx: &Context) -> Millis {
        let core = self.daemon.as_ref().map(|daemon| &daemon.core);
        let known = core.filter(|core| core.cluster().config.is_some());
        known.map_or(ctx.plan.loop_wait_ms, |core| core.dynamic().loop_wait_ms)
    }

    /// The first message of the daemon on a new connection.
    pub fn greeting(&self) -> Option<Greeting> {
        let record = self.daemon.as_ref()?.core.founding_record();
        Some(Greeting {
            id: self.raft_id,
            name: self.name.clone(),
            addr: self.member.raft_addr.clone(),
            aliases: Vec::new(),
            raft_addr: self.member.raft_addr.clone(),
            standing: FoundingStatus {
                cluster_epoch: 0,
                cluster_id: record.cluster_id.clone(),
                voted_for: record.voted_for,
                heard_of: record.heard_of.clone().filter(|_| record.cluster_id.is_none()),
            },
        })
    }

    /// True when the daemon here takes another for the one that it says it is.
    pub fn knows(&self, other: &Host) -> bool {
        let keys = self.daemon.as_ref().map(|daemon| daemon.core.known_keys());
        let key = other.member.key.as_slice();
        keys.is_some_and(|keys| keys.check(other.raft_id, &other.name, key).is_ok())
    }

    // ---- the daemon

    /// One of the daemon's flows; `None` when it has ended.
    pub fn flow(&mut self, serial: u64) -> Option<&mut RunningFlow> {
        self.daemon.as_mut()?.flows.iter_mut().find(|flow| flow.serial == serial)
    }

    /// Gives the flows the situation in a moment, once for several changes.
    pub fn notify_soon(&mut self, ctx: &mut Context) {
        let wait = ctx.rng.between(1, 12);
        let Some(daemon) = &mut self.daemon else { return };
        if !std::mem::replace(&mut daemon.notify_is_due, true) {
            ctx.for_daemon(self.at, wait, DaemonEvent::Notify);
        }
    }

    /// Delivers, in order, the events that waited for the daemon.
    pub fn deliver_stalled(&mut self, ctx: &mut Context) {
        self.stalled.drain(..).for_each(|event| ctx.after(0, event));
    }

    /// Lets a frozen daemon go on.
    pub fn thaw(&mut self, ctx: &mut Context) {
        if std::mem::take(&mut self.frozen) {
            self.deliver_stalled(ctx);
        }
    }

    /// Ends the daemon as kill -9 does: of the writes under way some may have reached the disk.
    pub fn kill_daemon(&mut self, why: &str, network: &mut Network, ctx: &mut Context) {
        if self.daemon.is_none() {
            return;
        }
        ctx.log(self.at, &format!("the daemon is gone: {why}"));
        self.disk.crash(ctx.rng.below(4));
        self.daemon = None;
        self.frozen = false;
        self.stalled.clear();
        ctx.begin_life(self.at);
        network.close_connections(self.at, ctx);
    }

    // ---- the machine

    /// Cuts the power: nothing that was not flushed remains, nothing runs.
    pub fn cut_power(&mut self, network: &mut Network, ctx: &mut Context) {
        ctx.log(self.at, "the power is cut");
        if ctx.plan.silent_power_cuts {
            ctx.outages.begin(self.at, ctx.now);
        }
        network.resume(self.at);
        self.sleeping.drain(..).for_each(|event| ctx.after(0, event));
        self.kill_daemon("no power", network, ctx);
        self.disk.crash(0);
        self.powered = false;
        self.boot += 1;
        self.guard.disarm();
        self.postgres.forget_unflushed();
        self.postgres.end(false);
    }

    /// Switches the power on again; the daemon is started with the machine.
    pub fn give_power(&mut self, ctx: &mut Context) {
        self.powered = true;
        ctx.outages.end(self.at, ctx.now);
        let wait = ctx.rng.between(50, 800);
        ctx.on_host(self.at, wait, HostEvent::StartDaemon);
    }

    /// Lets a suspended host go on, everything at once. A server that its guard should have stopped
    /// meanwhile lives until the guard is scheduled: for that moment P1 rests on a watchdog device, and
    /// P2 on synchronous mode.
    pub fn wake(&mut self, network: &mut Network, ctx: &mut Context) {
        if !network.is_asleep(self.at) {
            return;
        }
        self.guard.go_on(ctx.now);
        network.resume(self.at);
        self.sleeping.drain(..).for_each(|event| ctx.after(0, event));
        self.deliver_stalled(ctx);
    }

    /// Makes the oldest write of the Raft log durable.
    pub fn flush_log(&mut self, boot: u64, ctx: &mut Context) {
        if self.boot != boot || self.disk.stuck {
            return; // a stuck write is finished when the disk goes on
        }
        if let Some(number) = self.disk.flush_one().filter(|number| *number != 0) {
            let input = Box::new(Input::Persisted { number });
            ctx.for_daemon(self.at, 0, DaemonEvent::Input(input));
        }
    }

    /// Lets a stuck disk go on: waiting writes become durable, one after the other.
    pub fn unstick(&mut self, ctx: &mut Context) {
        self.disk.stuck = false;
        for turn in 0..self.disk.unflushed.len() as u64 {
            ctx.on_host(self.at, 1 + turn, HostEvent::Flush { boot: self.boot });
        }
        if !self.frozen {
            self.deliver_stalled(ctx);
        }
    }
}
