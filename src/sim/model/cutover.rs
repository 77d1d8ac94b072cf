//! Models the files and servers of a restore or major upgrade.
use crate::postgres::data_directory::Cluster;

/// The base of the system identifiers of upgraded clusters.
pub(crate) const UPGRADED: u64 = 9_000_000;

/// What a restore or upgrade has put on a host, apart from the data directory.
#[derive(Debug, Default)]
pub(crate) struct CutoverFiles {
    /// The data that was moved aside, with the ID of the operation.
    pub(crate) previous: Option<(u64, Cluster)>,
    /// The result of pg_upgrade before it is installed.
    pub(crate) upgraded: Option<Cluster>,
    /// The boot of the host in which the isolated server was started, until it is stopped.
    pub(crate) isolated_in: Option<u64>,
}
