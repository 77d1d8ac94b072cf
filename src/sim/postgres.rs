//! PostgreSQL as a struct: a data directory with its WAL, and perhaps a postmaster.
pub mod commits;
pub mod data_directory;
pub(crate) mod foreign_data;
pub(crate) mod logical_slots;
pub(crate) mod postmaster;
pub(crate) mod replication;
pub mod slots;
pub mod wal;

use std::collections::{BTreeMap, VecDeque};

use data_directory::{Cluster, Data};
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::DataDirectory;
use wal::Record;

/// One standby as its primary knows it.
#[derive(Clone, Debug)]
pub struct Sender {
    /// Records that the standby has flushed.
    pub flushed: usize,
    /// The real time of its last message, in ms.
    pub seen_at: Millis,
}

/// The circumstances under which a person promoted a server past Surus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ByHand {
    /// Index of the entry that began the pause.
    pub pause: u64,
    /// Number of the last grant.
    pub epoch: u64,
    /// The identity in Raft that its node had.
    pub node: u64,
}

/// A running postmaster.
#[derive(Clone, Debug)]
pub struct Server {
    /// The number of this start, from 1.
    pub generation: u64,
    /// It runs as a standby, or recovers.
    pub in_recovery: bool,
    /// It accepts connections.
    pub accepts: bool,
    /// A shutdown is under way: no new commit.
    pub stopping: bool,
    /// The real time until which a fault holds the shutdown up, in ms; 0: none does.
    pub hangs_until: Millis,
    /// The node from which it streams; `None` without `primary_conninfo`.
    pub upstream: Option<usize>,
    /// The real time of the last message from upstream, in ms; `None` before the first.
    pub streamed_at: Option<Millis>,
    /// The real time of its last report to upstream, in ms; 0 before the first.
    pub reported_at: Millis,
    /// The standbys that have reported, by their nodes.
    pub senders: BTreeMap<usize, Sender>,
    /// Commits that wait for their flush or for a synchronous standby: index of the record, transaction.
    pub waiting: VecDeque<(usize, u64)>,
    /// Records that a standby has replayed.
    pub replayed: usize,
    /// The lowest timeline that a promotion may begin; 0 for the next one.
    pub next_timeline: u32,
    /// It was ordered to leave recovery: it may accept writes at any moment.
    pub is_promoted: bool,
    /// Records of a primary that are on its own disk; of a standby's, all are.
    pub flushed: usize,
    /// A flush of the WAL is scheduled.
    pub flush_is_due: bool,
    /// Commits wait for synchronous standbys: the checkpointer has read that some are named.
    pub waits: bool,
    /// It has acknowledged a commit since it was promoted, or was a primary from its start.
    pub has_acknowledged: bool,
    /// Surus did not start it.
    pub unmanaged: bool,
    /// A person promoted it in a pause; `None`: none did, or Surus leads with it since.
    pub by_hand: Option<ByHand>,
}

/// A data directory, and the server that runs on it.
#[derive(Clone, Debug)]
pub struct Postgres {
    /// The content of the data directory.
    pub data: Data,
    /// The postmaster; `None` when no process is left.
    pub server: Option<Server>,
    /// Our own copy, on which no server was ever found to run: it may be removed.
    pub unproven: bool,
    /// A server ran on the copy, and its build is not over: only the build may remove it.
    pub on_trial: bool,
    /// A server has begun to read the data since `ExamineCopy` asked last.
    pub has_read: bool,
    /// The files are gone beneath the server, which does not know.
    pub removed: bool,
    /// A person has put the data here since the last inspection.
    pub is_put_back: bool,
    /// Clusters that were moved aside, for a person.
    pub aside: Vec<Cluster>,
    /// Starts so far.
    pub generation: u64,
}

impl Default for Postgres {
    fn default() -> Postgres {
        Postgres::new()
    }
}

impl Postgres {
    /// An empty data directory without a server.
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

    /// The cluster in the data directory; `None` when there is no whole one.
    pub fn cluster(&self) -> Option<&Cluster> {
        match &self.data {
            Data::Present(cluster) => Some(cluster),
            Data::Empty | Data::Incomplete => None,
        }
    }

    /// The cluster in the data directory, to be changed.
    pub fn cluster_mut(&mut self) -> Option<&mut Cluster> {
        match &mut self.data {
            Data::Present(cluster) => Some(cluster),
            Data::Empty | Data::Incomplete => None,
        }
    }

    /// The data directory as `InspectNode` reports it.
    pub fn data_directory(&self) -> DataDirectory {
        match &self.data {
            _ if self.removed => DataDirectory::Empty,
            Data::Present(_) if self.is_its_builds() => DataDirectory::Incomplete,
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

    /// True for a copy whose build is not over.
    pub fn is_its_builds(&self) -> bool {
        self.unproven || self.on_trial
    }

    /// True while any process of the server is left.
    pub fn runs(&self) -> bool {
        self.server.is_some()
    }

    /// True when it was started as a primary, whether it answers yet or not.
    pub fn runs_as_primary(&self) -> bool {
        self.server.as_ref().is_some_and(|server| !server.in_recovery)
    }

    /// True for a primary that a person has made in a pause: no promise covers its commits.
    pub fn is_made_by_hand(&self) -> bool {
        self.server.as_ref().is_some_and(|server| server.by_hand.is_some())
    }

    /// True when it can commit, until the last process is gone.
    pub fn is_writable(&self) -> bool {
        self.server.as_ref().is_some_and(|s| s.accepts && !s.in_recovery)
    }

    /// True when it answers queries.
    pub fn answers(&self) -> bool {
        self.server.as_ref().is_some_and(|s| s.accepts && !s.stopping)
    }

    /// True when clients can write.
    pub fn takes_writes(&self) -> bool {
        self.is_writable() && self.answers()
    }

    /// True when this postmaster runs, and not a later one.
    pub fn is_generation(&self, generation: u64) -> bool {
        self.server.as_ref().is_some_and(|s| s.generation == generation)
    }

    /// Records of the WAL that would survive a power cut now.
    pub fn flushed(&self) -> usize {
        let length = self.cluster().map_or(0, |cluster| cluster.wal.len());
        let primary = self.server.as_ref().filter(|server| !server.in_recovery);
        primary.map_or(length, |server| server.flushed.min(length))
    }

    /// Starts a postmaster that does not accept connections yet; its generation, or `None` when there
    /// is no whole cluster.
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
            unmanaged: false,
            by_hand: None,
        });
        Some(generation)
    }

    /// Starts a server without Surus: it accepts connections at once.
    pub fn start_unmanaged(&mut self, upstream: Option<usize>) {
        self.start(upstream.is_some(), upstream);
        if let Some(server) = &mut self.server {
            (server.accepts, server.unmanaged) = (true, true);
        }
    }

    /// Flushes all WAL, as a checkpoint, a promotion and a clean end do.
    pub fn flush_all(&mut self) {
        let length = self.cluster().map_or(0, |cluster| cluster.wal.len());
        if let Some(server) = &mut self.server {
            server.flushed = length;
        }
    }

    /// Receives WAL from upstream, which a standby flushes and replays at once; the records that it has now.
    pub fn receive(&mut self, records: Vec<Record>, now: Millis) -> usize {
        let Some(cluster) = self.cluster_mut() else { return 0 };
        cluster.wal.receive(records);
        let replayed = cluster.wal.len();
        if let Some(server) = &mut self.server {
            (server.streamed_at, server.replayed) = (Some(now), replayed);
        }
        replayed
    }

    /// True when a standby reports to its upstream now: at once what is new, and after `every` ms the same again.
    pub fn reports(&mut self, is_news: bool, now: Millis, every: Millis) -> bool {
        let Some(server) = &mut self.server else { return false };
        let is_due = is_news || now >= server.reported_at + every;
        if is_due {
            server.reported_at = now;
        }
        is_due
    }

    /// Loses what a primary had not flushed, as a power cut does.
    pub fn forget_unflushed(&mut self) {
        let Some(flushed) = self.server.as_ref().filter(|s| !s.in_recovery).map(|s| s.flushed)
        else {
            return;
        };
        if let Some(cluster) = self.cluster_mut() {
            cluster.wal.cut(flushed.max(1));
        }
    }

    /// Ends every process of the server; files that were removed beneath it are gone now.
    pub fn end(&mut self, clean: bool) {
        self.server = None;
        if std::mem::take(&mut self.removed) {
            self.empty();
        }
        if let Some(cluster) = self.cluster_mut() {
            cluster.clean = clean;
        }
    }

    /// Removes the content of the data directory.
    pub fn empty(&mut self) {
        (self.data, self.unproven, self.on_trial) = (Data::Empty, false, false);
        (self.has_read, self.is_put_back) = (false, false);
    }

    /// Moves the content of the data directory aside.
    pub fn move_aside(&mut self) {
        (self.unproven, self.on_trial) = (false, false);
        if let Data::Present(cluster) = std::mem::replace(&mut self.data, Data::Empty) {
            self.aside.push(cluster);
        }
    }
}

#[cfg(test)]
mod tests;
