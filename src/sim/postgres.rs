//! A model of PostgreSQL: a data directory with its WAL, and an optional postmaster.
pub(crate) mod archive_recovery;
pub(crate) mod archiver;
pub mod blocking;
pub mod commits;
pub mod data_directory;
pub(crate) mod foreign_data;
pub(crate) mod last_transfer;
pub(crate) mod logical_slots;
pub(crate) mod postmaster;
pub mod recovery;
pub(crate) mod replication;
pub mod slots;
pub mod smart_shutdown;
pub mod wal;

use std::collections::{BTreeMap, VecDeque};

use data_directory::{Cluster, Data};
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::suspension::Suspension;
use wal::Record;

/// A standby as its primary sees it.
#[derive(Clone, Debug)]
pub struct Sender {
    /// The number of records that the standby has flushed.
    pub flushed: usize,
    /// The real time of the standby's last message, in ms.
    pub seen_at: Millis,
}

/// The circumstances in which an operator promoted a server without Surus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ManualPromotion {
    /// The index of the entry that started the pause.
    pub pause: u64,
    /// The epoch of the last grant.
    pub epoch: u64,
    /// The node's Raft ID at that time.
    pub node: u64,
}

/// A running postmaster.
#[derive(Clone, Debug)]
pub struct Server {
    /// The number of this start, counted from 1.
    pub generation: u64,
    /// Whether the server is a standby or is otherwise in recovery.
    pub in_recovery: bool,
    pub accepts: bool,
    /// Whether a shutdown is in progress, so that no new commit is accepted.
    pub stopping: bool,
    /// The real time in ms until which a fault delays the shutdown, or 0 if there is no such fault.
    pub hangs_until: Millis,
    /// The node from which the server streams, or `None` without `primary_conninfo`.
    pub upstream: Option<usize>,
    /// The real time in ms of the last message from upstream, or `None` before the first.
    pub streamed_at: Option<Millis>,
    /// The real time in ms of the last status report to upstream, or 0 before the first.
    pub reported_at: Millis,
    /// The standbys that have reported, by node.
    pub senders: BTreeMap<usize, Sender>,
    /// The commits awaiting a flush or synchronous standby, as (record index, transaction).
    pub waiting: VecDeque<(usize, u64)>,
    /// The number of records that a standby has replayed.
    pub replayed: usize,
    /// The lowest timeline that a promotion may create, or 0 for the next timeline.
    pub next_timeline: u32,
    /// Whether promotion was requested, so that the server may accept writes at any moment.
    pub is_promoted: bool,
    /// The number of records that a primary has flushed. A standby has always flushed all records.
    pub flushed: usize,
    pub flush_is_due: bool,
    /// Whether commits wait for standbys, because the checkpointer has read a nonempty setting.
    pub waits: bool,
    /// Whether the server started as a primary or has acknowledged a commit since its promotion.
    pub has_acknowledged: bool,
    /// The real time in ms at which Surus chose the first synchronous standbys of this server.
    pub(crate) named_at: Option<Millis>,
    /// Whether the server was started without Surus.
    pub unmanaged: bool,
    /// Set if an operator promoted the server during a pause, until Surus makes it the leader.
    pub by_hand: Option<ManualPromotion>,
    /// What blocks recovery, and whether the server has a restore_command.
    pub(crate) recovery: recovery::Recovery,
    /// Set while the guard has suspended the server.
    pub(crate) suspension: Option<Suspension>,
    pub(crate) last_transfer: Option<last_transfer::LastTransfer>,
    /// Set from the request of a smart shutdown on.
    pub(crate) smart_shutdown: Option<smart_shutdown::Sessions>,
}

/// A data directory and the server that runs in it.
#[derive(Clone, Debug)]
pub struct Postgres {
    pub data: Data,
    /// The postmaster, or `None` if no process is left.
    pub server: Option<Server>,
    /// Whether the data is this node's copy on which no server was seen running. It may be removed.
    pub unproven: bool,
    /// Whether a server has run on the copy but its build is not finished. Only the build may
    /// remove it.
    pub on_trial: bool,
    /// Whether a server has started reading the data since the last `ExamineCopy`.
    pub has_read: bool,
    /// Whether the files were removed without the running server noticing.
    pub removed: bool,
    /// Whether an operator has put the data here since the last inspection.
    pub is_put_back: bool,
    /// The clusters that were moved aside for the operator.
    pub aside: Vec<Cluster>,
    /// The number of starts so far.
    pub generation: u64,
}

impl Default for Postgres {
    fn default() -> Postgres {
        Postgres::new()
    }
}

impl Postgres {
    pub fn new() -> Postgres {
        Postgres {
            data: Data::Empty,
            server: None,
            unproven: false,
            on_trial: false,
            has_read: false,
            removed: false,
            is_put_back: false,
            aside: Vec::new(),
            generation: 0,
        }
    }

    /// Returns the cluster in the data directory, or `None` if there is no complete cluster.
    pub fn cluster(&self) -> Option<&Cluster> {
        match &self.data {
            Data::Present(cluster) => Some(cluster),
            Data::Empty | Data::Incomplete => None,
        }
    }

    /// Returns the cluster in the data directory for modification.
    pub fn cluster_mut(&mut self) -> Option<&mut Cluster> {
        match &mut self.data {
            Data::Present(cluster) => Some(cluster),
            Data::Empty | Data::Incomplete => None,
        }
    }

    /// Returns the data directory as `InspectNode` reports it.
    pub fn data_directory(&self) -> DataDirectory {
        match &self.data {
            _ if self.removed => DataDirectory::Empty,
            Data::Present(_) if self.is_unfinished_build() => DataDirectory::Incomplete,
            Data::Empty => DataDirectory::Empty,
            Data::Incomplete => DataDirectory::Incomplete,
            Data::Present(cluster) if !cluster.sealed => DataDirectory::Incomplete,
            Data::Present(cluster) => DataDirectory::Present {
                system_identifier: cluster.system_identifier.to_string(),
                timeline: cluster.wal.timeline(),
                lsn: cluster.wal.lsn(),
                was_primary: !cluster.standby,
                clean: cluster.clean,
            },
        }
    }

    /// Returns true if the data directory belongs to a replica whose build is not finished.
    pub fn is_unfinished_build(&self) -> bool {
        self.unproven || self.on_trial
    }

    /// Returns true while any server process exists.
    pub fn runs(&self) -> bool {
        self.server.is_some()
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.server.as_ref().is_some_and(|server| server.suspension.is_some())
    }

    /// Returns true if a server exists and is not suspended.
    pub(crate) fn is_active(&self) -> bool {
        self.runs() && !self.is_suspended()
    }

    /// Returns true if the server runs as a primary, even if it does not accept connections yet.
    pub fn runs_as_primary(&self) -> bool {
        self.server.as_ref().is_some_and(|server| !server.in_recovery)
    }

    /// Returns true for a primary promoted manually during a pause. No promise covers its commits.
    pub fn is_manually_promoted(&self) -> bool {
        self.server.as_ref().is_some_and(|server| server.by_hand.is_some())
    }

    /// Returns true if the server can commit, which lasts until it is suspended or has exited.
    pub fn is_writable(&self) -> bool {
        self.server.as_ref().is_some_and(|s| s.accepts && !s.in_recovery) && !self.is_suspended()
    }

    /// Returns true if the server responds to the daemon's queries.
    pub fn responds(&self) -> bool {
        let has_session = |s: &Server| s.smart_shutdown.is_none_or(|it| it.has_daemon);
        self.server.as_ref().is_some_and(|s| s.accepts && !s.stopping && has_session(s))
            && !self.is_suspended()
    }

    pub(crate) fn is_in_smart_shutdown(&self) -> bool {
        self.server.as_ref().is_some_and(|server| server.smart_shutdown.is_some())
    }

    pub fn accepts_writes(&self) -> bool {
        self.is_writable() && self.responds() && !self.is_in_smart_shutdown()
    }

    /// Returns true if the running postmaster is this generation and not a later one.
    pub fn is_generation(&self, generation: u64) -> bool {
        self.server.as_ref().is_some_and(|s| s.generation == generation)
    }

    /// Returns the number of WAL records that would survive a power loss now.
    pub fn flushed(&self) -> usize {
        let length = self.cluster().map_or(0, |cluster| cluster.wal.len());
        let primary = self.server.as_ref().filter(|server| !server.in_recovery);
        primary.map_or(length, |server| server.flushed.min(length))
    }

    /// Starts a postmaster that does not accept connections yet. Returns its generation, or `None`
    /// if there is no complete cluster.
    pub fn start(&mut self, standby: bool, upstream: Option<usize>) -> Option<u64> {
        self.generation += 1;
        let generation = self.generation;
        self.has_read = true;
        let cluster = self.cluster_mut()?;
        (cluster.standby, cluster.clean) = (standby, false);
        let replayed = cluster.wal.len();
        let waits = !cluster.synchronous_standby_names.is_empty();
        self.server = Some(Server {
            generation,
            in_recovery: standby,
            accepts: false,
            stopping: false,
            hangs_until: 0,
            upstream,
            streamed_at: None,
            reported_at: 0,
            senders: BTreeMap::new(),
            waiting: VecDeque::new(),
            replayed,
            next_timeline: 0,
            is_promoted: false,
            flushed: replayed,
            flush_is_due: false,
            waits,
            has_acknowledged: !standby,
            named_at: None,
            unmanaged: false,
            by_hand: None,
            recovery: recovery::Recovery::default(),
            suspension: None,
            last_transfer: None,
            smart_shutdown: None,
        });
        Some(generation)
    }

    /// Starts a server without Surus. It accepts connections immediately.
    pub fn start_unmanaged(&mut self, upstream: Option<usize>) {
        self.start(upstream.is_some(), upstream);
        if let Some(server) = &mut self.server {
            (server.accepts, server.unmanaged) = (true, true);
        }
    }

    /// Flushes all WAL, as a checkpoint, a promotion or a clean shutdown does.
    pub fn flush_all(&mut self) {
        let length = self.cluster().map_or(0, |cluster| cluster.wal.len());
        if let Some(server) = &mut self.server {
            server.flushed = length;
        }
    }

    /// Receives WAL, and flushes and replays it immediately. Returns the new number of records.
    pub fn receive(&mut self, records: Vec<Record>, now: Millis) -> usize {
        let Some(cluster) = self.cluster_mut() else { return 0 };
        cluster.wal.receive(records);
        let replayed = cluster.wal.len();
        if let Some(server) = &mut self.server {
            (server.streamed_at, server.replayed) = (Some(now), replayed);
            server.recovery.received = server.upstream.map(|from| (from, now));
        }
        replayed
    }

    /// Returns true if a standby sends a status report to its upstream server now. New progress is
    /// reported immediately, and an unchanged status is repeated after `every` ms.
    pub fn reports(&mut self, has_progress: bool, now: Millis, every: Millis) -> bool {
        let Some(server) = &mut self.server else { return false };
        let is_due = has_progress || now >= server.reported_at + every;
        if is_due {
            server.reported_at = now;
        }
        is_due
    }

    /// Discards a primary's unflushed WAL, as a power loss does.
    pub fn forget_unflushed(&mut self) {
        let Some(flushed) = self.server.as_ref().filter(|s| !s.in_recovery).map(|s| s.flushed)
        else {
            return;
        };
        if let Some(cluster) = self.cluster_mut() {
            cluster.wal.truncate(flushed.max(1));
        }
    }

    /// Terminates all server processes. Files that were removed while they ran disappear now.
    pub fn terminate(&mut self, clean: bool) {
        self.server = None;
        if std::mem::take(&mut self.removed) {
            self.empty();
        }
        if let Some(cluster) = self.cluster_mut() {
            cluster.clean = clean;
        }
    }

    pub fn empty(&mut self) {
        (self.data, self.unproven, self.on_trial) = (Data::Empty, false, false);
        (self.has_read, self.is_put_back) = (false, false);
    }

    pub fn move_aside(&mut self) {
        (self.unproven, self.on_trial) = (false, false);
        if let Data::Present(cluster) = std::mem::replace(&mut self.data, Data::Empty) {
            self.aside.push(cluster);
        }
    }
}

#[cfg(test)]
mod tests;
