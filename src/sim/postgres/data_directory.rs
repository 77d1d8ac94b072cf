//! The content of a data directory: a cluster with its WAL.
use super::slots::Slots;
use super::wal::Wal;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::{Left, Lineage};

/// A complete data directory.
#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    /// The system identifier; every copy has that of its source.
    pub system_identifier: u64,
    /// All WAL since the cluster was created.
    pub wal: Wal,
    /// `standby.signal` lies there.
    pub standby: bool,
    /// The server was shut down in good order.
    pub clean: bool,
    /// Restored and still on its way to its target.
    pub recovers: bool,
    /// The operator's script has run.
    pub scripted: bool,
    /// Its creation is complete: the marker is gone.
    pub sealed: bool,
    /// Copied or rewound, and not consistent before it has streamed what its source wrote meanwhile.
    pub unripe: bool,
    /// The id of this copy; 0 while it has none.
    pub copy: u64,
    /// `synchronous_standby_names` as it stands in the configuration files.
    pub synchronous_standby_names: String,
    /// Its replication slots. No copy has those of its source.
    pub slots: Slots,
}

impl Cluster {
    /// A cluster that was created, or copied, long ago, and stopped in good order.
    pub fn whole(system_identifier: u64, wal: Wal, standby: bool) -> Cluster {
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

    /// The identity and history that a server shows to a standby or to `pg_rewind`.
    pub fn lineage(&self) -> Lineage {
        Lineage {
            system_identifier: self.system_identifier.to_string(),
            timeline: self.wal.timeline(),
            position: self.wal.lsn(),
            history: self.wal.history(),
        }
    }

    /// The state in which it was left; a shutdown checkpoint is the last that it wrote.
    pub fn left(&self) -> Left {
        let end = self.wal.lsn();
        match (self.standby, self.clean) {
            (true, _) => Left::Standby { end },
            (false, true) => Left::CleanPrimary { checkpoint: Lsn(end.0 - 1) },
            (false, false) => Left::CrashedPrimary,
        }
    }
}

/// The content of a data directory.
#[derive(Clone, Debug, PartialEq)]
pub enum Data {
    /// Nothing, or no directory.
    Empty,
    /// A copy (or an initdb) that was never finished.
    Incomplete,
    /// A whole cluster.
    Present(Cluster),
}
