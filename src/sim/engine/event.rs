//! The events in the simulator's queue, each of which happens at one instant.
//!
//! A daemon event carries the daemon's *incarnation*, so that messages, timers and results for an
//! earlier process are dropped. A host event is deferred while the host is suspended.
use crate::fault::Fault;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::consensus::io::Input;

#[derive(Clone, Debug)]
pub enum Event {
    /// An event for one incarnation of a node's daemon. It is dropped once that incarnation ends.
    Daemon { node: usize, life: u64, what: DaemonEvent },
    /// An event on a host, which does not require a daemon.
    Host { node: usize, what: HostEvent },
    /// Connections are established between reachable nodes and closed between unreachable ones.
    Connections,
    /// The clients write.
    Client,
    /// A host's watchdog timer fires, even if the rest of the host is stalled.
    Watchdog { node: usize },
    /// A fault starts or ends.
    Fault(Box<Fault>),
    /// The clients of the other site write.
    RemoteWrites,
    /// The other site has stopped writing, and this site takes over.
    HandOver,
    /// All faults end now.
    Heal,
    /// The operator looks for conditions that require a manual decision.
    OperatorChecks,
}

#[derive(Clone, Debug)]
pub enum DaemonEvent {
    /// A timer tick for the consensus machine.
    Tick,
    /// An input for the consensus machine: a peer's message or a completed durable write.
    Input(Box<Input>),
    /// The next regular poll of PostgreSQL.
    Observe,
    /// A poll that the arbiter requested or, with round 0, that a finished operation triggered.
    Fresh { round: u64 },
    /// The result of a poll; `sql` is `None` if PostgreSQL did not respond.
    Polled { round: u64, number: u64, sql: Box<Option<SqlFacts>> },
    /// The situation is delivered to the flows.
    Notify,
    /// An HA loop iteration.
    LoopWait,
    /// The daemon finds a guard that an earlier incarnation left armed.
    GuardFound,
    /// The daemon notices that the postmaster has exited.
    PostgresDied,
    /// An operation is polled.
    Work { serial: u64, token: u64 },
    /// A state's delay expires.
    Wake { serial: u64, visit: u64, delay: usize },
    /// A canceled operation still reports a result.
    Late { serial: u64, visit: u64 },
    /// The next round of the pooler's driver.
    Pooler,
}

#[derive(Clone, Debug)]
pub enum HostEvent {
    /// The daemon is started if it may run and is not running.
    StartDaemon,
    /// The oldest pending Raft log write becomes durable, unless the host has rebooted.
    Flush { boot: u64 },
    /// The guard's timer fires.
    GuardWake { guard: u64 },
    /// The guard has killed PostgreSQL.
    GuardKill { guard: u64 },
    /// A postmaster has finished starting.
    PgReady { generation: u64 },
    /// A promotion is complete.
    PgPromoted { generation: u64 },
    /// The last process of a server exits.
    PgStopped { generation: u64, clean: bool },
    /// The checkpointer has read synchronous_standby_names.
    NamesInForce { generation: u64 },
    /// The primary has flushed its WAL.
    WalFlush { generation: u64 },
    /// A standby receives WAL.
    Stream,
    /// The host's primary learns how many records the standby `from` has flushed.
    Ack { generation: u64, from: usize, flushed: usize },
}

impl DaemonEvent {
    /// Returns true for events that a stuck disk blocks. Flows need their journal, whereas the
    /// consensus machine does not wait for the disk.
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

    /// Returns the event's kind and one detail, for the run's fingerprint.
    fn fingerprint_parts(&self, life: u64) -> (u8, u64) {
        match self {
            DaemonEvent::Tick => (2, 0),
            DaemonEvent::Input(_) => (3, life),
            DaemonEvent::Observe => (4, 0),
            DaemonEvent::Fresh { round } => (5, *round),
            DaemonEvent::Notify => (6, 0),
            DaemonEvent::LoopWait => (7, 0),
            DaemonEvent::GuardFound => (7, 1),
            DaemonEvent::Pooler => (7, 2),
            DaemonEvent::PostgresDied => (8, 0),
            DaemonEvent::Work { token, .. } => (9, *token),
            DaemonEvent::Wake { visit, .. } => (10, *visit),
            DaemonEvent::Late { visit, .. } => (25, *visit),
            DaemonEvent::Polled { round, .. } => (27, *round),
        }
    }
}

impl HostEvent {
    /// Returns the event's kind and one detail, for the run's fingerprint.
    fn fingerprint_parts(&self) -> (u8, u64) {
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
    /// Returns true if the event cannot affect the per-event checks, because it changes only the
    /// WAL and what clients know about it.
    pub fn moves_only_wal(&self) -> bool {
        use HostEvent::{Ack, Stream, WalFlush};
        match self {
            Event::Host { what, .. } => matches!(what, Stream | Ack { .. } | WalFlush { .. }),
            other => matches!(other, Event::Client),
        }
    }

    /// Returns the event's contribution to the run's fingerprint: kind, node and one detail.
    pub fn fingerprint_parts(&self) -> (u8, u64, u64) {
        match self {
            Event::Daemon { node, life, what } => {
                let (kind, detail) = what.fingerprint_parts(*life);
                (kind, *node as u64, detail)
            }
            Event::Host { node, what } => {
                let (kind, detail) = what.fingerprint_parts();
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
