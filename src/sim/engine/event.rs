//! Events: everything that can happen at one instant, as values in the queue.
//!
//! An event for a daemon carries the daemon's *life*: messages, timers and results that were meant for
//! an earlier process are void. An event on a host waits while the whole host is suspended.
use crate::fault::Fault;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::consensus::io::Input;

/// One thing that happens, and where.
#[derive(Clone, Debug)]
pub enum Event {
    /// It reaches one life of a node's daemon, or nothing.
    Daemon { node: usize, life: u64, what: DaemonEvent },
    /// It happens on a host, with or without a daemon.
    Host { node: usize, what: HostEvent },
    /// Connections are made where they can stand, and ended where they cannot.
    Connections,
    /// The clients write.
    Client,
    /// The watchdog device of a host has counted for a while, whatever else stands still there.
    Watchdog { node: usize },
    /// A fault begins or ends.
    Fault(Box<Fault>),
    /// The clients of the other site write.
    RemoteWrites,
    /// The other site stopped writing, and this one takes over.
    HandOver,
    /// All faults end now.
    Heal,
    /// The operator checks for what only a person may decide.
    OperatorChecks,
}

/// An event for a daemon.
#[derive(Clone, Debug)]
pub enum DaemonEvent {
    /// The consensus counts its time.
    Tick,
    /// An input for the consensus: a peer's message, or a write that is durable now.
    Input(Box<Input>),
    /// The next regular poll of PostgreSQL.
    Observe,
    /// A poll that the arbiter wants, or that a finished operation causes (round 0).
    Fresh { round: u64 },
    /// The result of a poll; `None` when PostgreSQL did not answer.
    Polled { round: u64, number: u64, sql: Box<Option<SqlFacts>> },
    /// The flows are given the situation.
    Notify,
    /// The HA cycle.
    LoopWait,
    /// The daemon finds the guard that an earlier life left armed.
    GuardFound,
    /// The end of the postmaster is noticed.
    PostgresDied,
    /// An operation is continued.
    Work { serial: u64, token: u64 },
    /// A delay of a state is over.
    Wake { serial: u64, visit: u64, delay: usize },
    /// An operation that was cancelled reports all the same.
    Late { serial: u64, visit: u64 },
}

/// An event on a host.
#[derive(Clone, Debug)]
pub enum HostEvent {
    /// The daemon is started, if it may run and does not.
    StartDaemon,
    /// The oldest write of the Raft log becomes durable, if this is still the same boot.
    Flush { boot: u64 },
    /// The guard's timer.
    GuardWake { guard: u64 },
    /// The guard's kill has succeeded.
    GuardKill { guard: u64 },
    /// A postmaster is done with its start.
    PgReady { generation: u64 },
    /// A promotion is complete.
    PgPromoted { generation: u64 },
    /// The last process of a server ends.
    PgStopped { generation: u64, clean: bool },
    /// The checkpointer has read which synchronous standbys are named.
    NamesInForce { generation: u64 },
    /// The primary has flushed its own WAL.
    WalFlush { generation: u64 },
    /// A standby receives WAL.
    Stream,
    /// The host's primary learns how many records the standby `from` has flushed.
    Ack { generation: u64, from: usize, flushed: usize },
}

impl DaemonEvent {
    /// True for the events that wait for a stuck disk: flows need their journal, the consensus does not wait.
    pub fn is_for_flows(&self) -> bool {
        matches!(
            self,
            DaemonEvent::Notify
                | DaemonEvent::Work { .. }
                | DaemonEvent::Late { .. }
                | DaemonEvent::Wake { .. }
                | DaemonEvent::PostgresDied
        )
    }

    /// Its kind and one detail, for the run's fingerprint.
    fn mark(&self, life: u64) -> (u8, u64) {
        match self {
            DaemonEvent::Tick => (2, 0),
            DaemonEvent::Input(_) => (3, life),
            DaemonEvent::Observe => (4, 0),
            DaemonEvent::Fresh { round } => (5, *round),
            DaemonEvent::Notify => (6, 0),
            DaemonEvent::LoopWait => (7, 0),
            DaemonEvent::GuardFound => (7, 1),
            DaemonEvent::PostgresDied => (8, 0),
            DaemonEvent::Work { token, .. } => (9, *token),
            DaemonEvent::Wake { visit, .. } => (10, *visit),
            DaemonEvent::Late { visit, .. } => (25, *visit),
            DaemonEvent::Polled { round, .. } => (27, *round),
        }
    }
}

impl HostEvent {
    /// Its kind and one detail, for the run's fingerprint.
    fn mark(&self) -> (u8, u64) {
        match self {
            HostEvent::StartDaemon => (1, 0),
            HostEvent::Flush { .. } => (11, 0),
            HostEvent::GuardWake { guard } => (12, *guard),
            HostEvent::GuardKill { guard } => (13, *guard),
            HostEvent::PgReady { generation } => (14, *generation),
            HostEvent::PgPromoted { generation } => (15, *generation),
            HostEvent::PgStopped { generation, .. } => (16, *generation),
            HostEvent::Stream => (17, 0),
            HostEvent::Ack { flushed, .. } => (18, *flushed as u64),
            HostEvent::NamesInForce { generation } => (28, *generation),
            HostEvent::WalFlush { generation } => (29, *generation),
        }
    }
}

impl Event {
    /// True where nothing that is judged at any instant can change: only WAL moves, and what clients know of it.
    pub fn moves_only_wal(&self) -> bool {
        use HostEvent::{Ack, Stream, WalFlush};
        match self {
            Event::Host { what, .. } => matches!(what, Stream | Ack { .. } | WalFlush { .. }),
            other => matches!(other, Event::Client),
        }
    }

    /// Its part of the run's fingerprint: kind, node, one detail.
    pub fn mark(&self) -> (u8, u64, u64) {
        match self {
            Event::Daemon { node, life, what } => {
                let (kind, detail) = what.mark(*life);
                (kind, *node as u64, detail)
            }
            Event::Host { node, what } => {
                let (kind, detail) = what.mark();
                (kind, *node as u64, detail)
            }
            Event::Connections => (19, 0, 0),
            Event::Client => (20, 0, 0),
            Event::Fault(_) => (21, 0, 0),
            Event::Heal => (22, 0, 0),
            Event::RemoteWrites => (23, 0, 0),
            Event::HandOver => (24, 0, 0),
            Event::OperatorChecks => (26, 0, 0),
            Event::Watchdog { node } => (30, *node as u64, 0),
        }
    }
}
