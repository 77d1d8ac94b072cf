//! A simulated host: its clock, disk, PostgreSQL, guard and optional daemon.
//!
//! This module covers a single host only. Interactions between hosts are in the higher layers:
//! [`super::network`], [`crate::postgres::replication`] and [`crate::driver::consensus`].
use std::collections::{BTreeSet, VecDeque};

use super::ailment::Ailment;
use super::cutover::CutoverFiles;
use super::daemon::{Daemon, RunningFlow};
use super::disk::Disk;
use super::guard::Guard;
use super::network::{Network, addr_of};
use super::pooler::Pooler;
use super::wal_files::WalFiles;
use crate::engine::context::Context;
use crate::engine::event::{DaemonEvent, Event, HostEvent};
use crate::engine::rng::{Clock, Rng};
use crate::plan::Plan;
use crate::postgres::Postgres;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::poll_sequence::PollSequence;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::sort_order::OrderReport;
use surus_pure::cluster::state::Member;
use surus_pure::consensus::io::Input;
use surus_pure::consensus::message::{FoundingStatus, Greeting};
use surus_pure::flow::node::State;
use surus_pure::node::tenure::{Scope, Standing};

mod guard;
mod suspension;

/// The state of the PostgreSQL polls. They run one at a time, unless an operation cannot wait.
#[derive(Default)]
pub struct Polls {
    /// The serial number of the last published facts.
    pub facts_serial: u64,
    /// True while a regular poll is in progress.
    pub is_polling: bool,
    /// The order in which polls started.
    pub sequence: PollSequence,
    /// The arbiter rounds that need a poll after the current one. Round 0 is a regular poll.
    pub wanted: BTreeSet<u64>,
}

/// Faults of a real member that last for an entire run of `surus what-if`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Impairments {
    /// Whether the standby receives no WAL from any member.
    pub cannot_stream: bool,
    pub watchdog_failed: bool,
    /// The wall-clock time at which `pre_promote` failed.
    pub pre_promote_failed: Option<String>,
    /// The member's sort order, if it differs from the recorded one.
    pub sort_order: Option<Box<OrderReport>>,
}

/// One host of the cluster.
pub struct Host {
    /// The node number, starting at 0.
    pub at: usize,
    /// The Raft ID, which changes with each new state directory.
    pub raft_id: u64,
    pub name: String,
    /// The member as the node's configuration file describes it.
    pub member: Member,
    pub clock: Clock,
    /// The state directory.
    pub disk: Disk,
    /// The data directory and its server.
    pub postgres: Postgres,
    /// The guard of that server.
    pub guard: Guard,
    /// The host's pooler, which is used only if the plan has poolers.
    pub(crate) pooler: Pooler,
    pub(crate) cutover: CutoverFiles,
    pub(crate) wal_files: WalFiles,
    pub(crate) impairments: Impairments,
    /// The daemon, or `None` if it is not running.
    pub daemon: Option<Daemon>,
    /// The number of boots so far.
    pub boot: u64,
    /// False while the power is off.
    pub powered: bool,
    /// True while the daemon is stopped by SIGSTOP.
    pub frozen: bool,
    /// True while the daemon must stay down, because the operator stopped it or the host does not
    /// exist yet.
    pub is_away: bool,
    /// Whether the daemon has halted, and nothing has reacted to that yet.
    pub(crate) has_halted: bool,
    /// The number of WAL records before a revert, or 0. No promise relies on the data until it has
    /// as many again.
    pub(crate) reverted_from: usize,
    /// The Raft ID of a state directory with which the daemon refuses to start.
    pub(crate) forked_id: Option<u64>,
    /// Events that are deferred until the suspended host resumes.
    pub sleeping: VecDeque<Event>,
    /// Events that are deferred until the daemon or its disk resumes.
    pub stalled: VecDeque<Event>,
    pub polls: Polls,
    /// The real time in ms until which another process occupies PostgreSQL's port.
    pub port_taken_until: Millis,
    /// The real time in ms until which a starting standby leaves part of its WAL unreplayed.
    pub replay_delayed_until: Millis,
    /// The real time in ms until which every new run of restore_command hangs.
    pub(crate) restore_hangs_until: Millis,
    /// The real time in ms until which every new run of recovery_end_command hangs.
    pub(crate) end_command_hangs_until: Millis,
    /// Whether the monitoring query fails although PostgreSQL serves its clients.
    pub(crate) query_fails: bool,
    pub(crate) ailment: Option<Ailment>,
    /// The version of the C library. Each version has another sort order.
    pub(crate) library: u32,
    /// The number of upcoming operations that will fail immediately.
    pub operations_to_fail: u64,
    /// The real time in ms until which a step that has failed by injection may fail again.
    pub(crate) step_fails_until: Millis,
    /// The number of subsequent operations that will hang.
    pub operations_to_hang: u64,
    /// The number of records by which this standby lags its upstream server while faults last.
    pub held_back: usize,
}

/// Gives the host an ailment, which lasts for the rest of the run.
pub fn afflict(host: &mut Host, ailment: Ailment) {
    host.ailment = Some(ailment);
}

/// Returns the Raft ID of a node's first state directory.
pub fn raft_id(node: usize) -> u64 {
    100 + node as u64
}

/// Returns the node key that was generated together with this Raft ID.
pub fn key_of(raft_id: u64) -> NodeKey {
    NodeKey(std::array::from_fn(|at| raft_id.to_be_bytes()[at % 8]))
}

impl Host {
    pub fn new(at: usize, plan: &Plan, rng: &mut Rng) -> Host {
        let name = plan.name_of(at);
        let mut member = Member {
            name: name.clone(),
            raft_addr: addr_of(at),
            conn_url: format!("postgres://10.0.0.{}:5432/postgres", at + 1),
            witness: plan.is_witness(at),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            key: Some(key_of(raft_id(at))),
            ..Member::default()
        };
        member.tags.set_site(plan.sites.get(at).map(String::as_str));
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
            pooler: Pooler::default(),
            cutover: CutoverFiles::default(),
            wal_files: WalFiles::default(),
            impairments: Impairments::default(),
            daemon: None,
            boot: 0,
            powered: true,
            frozen: false,
            is_away: false,
            has_halted: false,
            reverted_from: 0,
            forked_id: None,
            sleeping: VecDeque::new(),
            stalled: VecDeque::new(),
            polls: Polls::default(),
            port_taken_until: 0,
            replay_delayed_until: 0,
            restore_hangs_until: 0,
            end_command_hangs_until: 0,
            query_fails: false,
            ailment: None,
            library: 0,
            operations_to_fail: 0,
            step_fails_until: 0,
            operations_to_hang: 0,
            held_back: 0,
        }
    }

    /// Returns true while an injected fault can make an operation of this host fail.
    pub(crate) fn fails_operations(&self, now: Millis) -> bool {
        self.operations_to_fail > 0 || now < self.step_fails_until
    }

    /// Returns the time on the host's clock, in ms.
    pub fn local(&self, ctx: &Context) -> Millis {
        self.clock.at(ctx.now)
    }

    /// Returns true while the disk that holds the data directory blocks writes.
    pub fn data_is_stuck(&self, ctx: &Context) -> bool {
        self.disk.stuck && ctx.plan.one_disk
    }

    /// Returns the state of the node flow, or `None` if it is not running.
    pub fn state(&self) -> Option<State> {
        self.daemon.as_ref().and_then(Daemon::state)
    }

    /// Returns true if a task may change the running server. A simulated round takes no time, so it
    /// never has to be ended.
    pub(crate) fn may_begin_task(&self) -> bool {
        let standing = Standing { state: self.state(), is_running: true, ..Standing::default() };
        Scope::Role.may_begin(standing)
    }

    /// Returns whether the data directory contains the cluster that this node knows, or `None` if
    /// either system identifier is unknown.
    pub fn holds_known_cluster(&self) -> Option<bool> {
        let ours = self.postgres.cluster()?.system_identifier.to_string();
        let known = self.daemon.as_ref()?.core.cluster().system_identifier()?;
        Some(ours == known)
    }

    /// Returns the interval between HA loop iterations, in ms.
    pub fn loop_wait_ms(&self, ctx: &Context) -> Millis {
        let core = self.daemon.as_ref().map(|daemon| &daemon.core);
        let known = core.filter(|core| core.cluster().config.is_some());
        known.map_or(ctx.plan.loop_wait_ms, |core| core.dynamic().loop_wait_ms)
    }

    /// Returns the handshake message that the daemon sends on a new connection.
    pub fn hello(&self) -> Option<Greeting> {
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

    /// Returns true if this host's daemon accepts the identity of `other`.
    pub fn accepts_identity(&self, other: &Host) -> bool {
        let keys = self.daemon.as_ref().map(|daemon| daemon.core.known_keys());
        let key = other.member.key.as_slice();
        keys.is_some_and(|keys| keys.check(other.raft_id, &other.name, key).is_ok())
    }

    // ---- the daemon

    /// Returns one of the daemon's flows, or `None` if it has finished.
    pub fn flow(&mut self, serial: u64) -> Option<&mut RunningFlow> {
        self.daemon.as_mut()?.flow_mut(serial)
    }

    /// Schedules delivery of the situation to the flows, coalescing several changes into one.
    pub fn notify_soon(&mut self, ctx: &mut Context) {
        let wait = ctx.rng.between(1, 12);
        let Some(daemon) = &mut self.daemon else { return };
        if !std::mem::replace(&mut daemon.notify_is_due, true) {
            ctx.for_daemon(self.at, wait, DaemonEvent::Notify);
        }
    }

    /// Delivers the events that were deferred for the daemon, in order.
    pub fn deliver_stalled(&mut self, ctx: &mut Context) {
        self.stalled.drain(..).for_each(|event| ctx.after(0, event));
    }

    pub fn thaw(&mut self, ctx: &mut Context) {
        if std::mem::take(&mut self.frozen) {
            self.deliver_stalled(ctx);
        }
    }

    /// Terminates the daemon as kill -9 does. Some of the pending writes may still reach the disk.
    pub fn kill_daemon(&mut self, why: &str, network: &mut Network, ctx: &mut Context) {
        if self.daemon.is_none() {
            return;
        }
        ctx.log(self.at, &format!("the daemon exited: {why}"));
        self.disk.crash(ctx.rng.below(4));
        self.disk.bounds_file.crash(ctx.now, self.disk.stuck);
        self.daemon = None;
        self.frozen = false;
        self.stalled.clear();
        ctx.next_incarnation(self.at);
        network.close_connections(self.at, ctx);
    }

    // ---- the host

    /// Cuts the power, which stops all processes and loses all unflushed data.
    pub fn cut_power(&mut self, network: &mut Network, ctx: &mut Context) {
        ctx.log(self.at, "the power is cut");
        if ctx.plan.silent_power_cuts {
            ctx.outages.begin(self.at, ctx.now);
        }
        network.resume(self.at);
        self.sleeping.drain(..).for_each(|event| ctx.after(0, event));
        self.kill_daemon("power loss", network, ctx);
        self.disk.crash(0);
        self.powered = false;
        self.boot += 1;
        self.guard.disarm();
        self.postgres.forget_unflushed();
        self.terminate_postgres(false, ctx.now);
    }

    /// Ends all server processes. A primary leaves its complete segments ready for the archive.
    fn terminate_postgres(&mut self, clean: bool, now: Millis) {
        if self.postgres.runs_as_primary()
            && let Some(cluster) = self.postgres.cluster()
        {
            self.wal_files.collect_segments(cluster, cluster.wal.len(), now);
        }
        self.postgres.terminate(clean);
    }

    /// Restores the power. The daemon starts at boot.
    pub fn restore_power(&mut self, ctx: &mut Context) {
        self.powered = true;
        ctx.outages.end(self.at, ctx.now);
        let wait = ctx.rng.between(50, 800);
        ctx.on_host(self.at, wait, HostEvent::StartDaemon);
    }

    /// Resumes all processes of a suspended host together. A server that its guard should have
    /// stopped in the meantime keeps running until the guard is scheduled. For that moment, P1
    /// depends on a watchdog device and P2 on synchronous mode.
    pub fn wake(&mut self, network: &mut Network, ctx: &mut Context) {
        if !network.is_suspended(self.at) {
            return;
        }
        self.guard.resume(ctx.now);
        network.resume(self.at);
        self.sleeping.drain(..).for_each(|event| ctx.after(0, event));
        self.deliver_stalled(ctx);
    }

    /// Makes the oldest pending Raft log write durable.
    pub fn flush_log(&mut self, boot: u64, ctx: &mut Context) {
        if self.boot != boot || self.disk.stuck {
            return; // a stuck write completes when the disk resumes
        }
        if let Some(number) = self.disk.flush_one().filter(|number| *number != 0) {
            let input = Box::new(Input::Persisted { number });
            ctx.for_daemon(self.at, 0, DaemonEvent::Input(input));
        }
    }

    /// Resumes a stuck disk. Pending writes become durable one after another.
    pub fn unstick(&mut self, ctx: &mut Context) {
        self.disk.stuck = false;
        for index in 0..self.disk.unflushed.len() as u64 {
            ctx.on_host(self.at, 1 + index, HostEvent::Flush { boot: self.boot });
        }
        if !self.frozen {
            self.deliver_stalled(ctx);
        }
    }
}
