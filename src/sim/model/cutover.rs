//! Models the files and servers of a restore or major upgrade.
use surus_pure::cluster::cutover::purpose::Stop;
use surus_pure::node::cutover_files::{Contents, Found, Move};

use crate::postgres::Postgres;
use crate::postgres::data_directory::{Cluster, Data};

/// The base of the system identifiers of upgraded clusters.
pub(crate) const UPGRADED: u64 = 9_000_000;

/// What a restore or upgrade has put on a host, apart from the data directory.
#[derive(Debug, Default)]
pub(crate) struct CutoverFiles {
    /// The data that was moved aside, with the ID of the operation.
    pub(crate) previous: Option<(u64, Cluster)>,
    /// The result of pg_upgrade before it is installed, with the ID of the operation.
    pub(crate) upgraded: Option<(u64, Cluster)>,
    /// The move in progress. The data directory has a part of the files meanwhile.
    pub(crate) moving: Option<Move>,
    /// The ID of the restore whose method has written the contents of the data directory.
    pub(crate) restored_by: Option<u64>,
    /// Where the recovery of that restore stops next, if it looks for a dropped table.
    pub(crate) stop: Stop,
    /// The boot of the host in which the isolated server was started, until it is stopped.
    pub(crate) isolated_in: Option<u64>,
}

impl CutoverFiles {
    /// Returns what the daemon would find for the operation `id`.
    pub(crate) fn survey(&self, postgres: &Postgres, id: u64) -> Found {
        let contents = match &postgres.data {
            Data::Empty => Contents::Empty,
            Data::Incomplete if self.restored_by == Some(id) => Contents::PartlyRestored,
            Data::Incomplete => Contents::Unfinished,
            Data::Present(cluster) if !cluster.sealed => Contents::Restored,
            Data::Present(_) if postgres.unproven => Contents::Unfinished,
            Data::Present(cluster) => Contents::Cluster { timeline: cluster.wal.timeline() },
        };
        let has_previous = self.previous.as_ref().is_some_and(|(of, _)| *of == id);
        let has_upgraded = self.upgraded.as_ref().is_some_and(|(of, _)| *of == id);
        Found { contents, interrupted: self.moving, has_previous, has_upgraded }
    }
}
