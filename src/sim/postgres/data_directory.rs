//! The content of a simulated data directory: a cluster and its WAL.
use super::slots::Slots;
use super::wal::Wal;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::{LastRun, Lineage};

/// A complete data directory.
#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    /// The system identifier, which every copy inherits from its source.
    pub system_identifier: u64,
    /// All WAL since the cluster was created.
    pub wal: Wal,
    /// Whether `standby.signal` exists.
    pub standby: bool,
    /// Whether the server was shut down cleanly.
    pub clean: bool,
    /// Whether the cluster was restored and has not reached its recovery target yet.
    pub recovers: bool,
    /// Whether the operator's script has run.
    pub scripted: bool,
    /// Whether bootstrap is complete and its marker file is removed.
    pub sealed: bool,
    /// Whether the data was copied or rewound and is inconsistent until it streams the WAL that its
    /// source wrote meanwhile.
    pub unripe: bool,
    /// The copy ID, or 0 if none is assigned yet.
    pub copy: u64,
    /// The value of `synchronous_standby_names` in the configuration files.
    pub synchronous_standby_names: String,
    /// The replication slots, which a copy does not inherit from its source.
    pub slots: Slots,
}

impl Cluster {
    /// Returns a cluster that was created or copied earlier and shut down cleanly.
    pub fn complete(system_identifier: u64, wal: Wal, standby: bool) -> Cluster {
        let slots = Slots::none(wal.len());
        Cluster {
            system_identifier,
            wal,
            standby,
            clean: true,
            recovers: false,
            scripted: true,
            sealed: true,
            unripe: false,
            copy: 0,
            synchronous_standby_names: String::new(),
            slots,
        }
    }

    /// Returns the identity and history that a server reports to a standby or to `pg_rewind`.
    pub fn lineage(&self) -> Lineage {
        Lineage {
            system_identifier: self.system_identifier.to_string(),
            timeline: self.wal.timeline(),
            position: self.wal.lsn(),
            history: self.wal.history(),
        }
    }

    /// Returns how the last run ended. After a clean shutdown, its checkpoint is the last record.
    pub fn last_run(&self) -> LastRun {
        let end = self.wal.lsn();
        match (self.standby, self.clean) {
            (true, _) => LastRun::Standby { end },
            (false, true) => LastRun::CleanPrimary { checkpoint: Lsn(end.0 - 1) },
            (false, false) => LastRun::CrashedPrimary,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Data {
    /// An empty or missing directory.
    Empty,
    /// An unfinished base backup or initdb.
    Incomplete,
    /// A complete cluster.
    Present(Cluster),
}
