//! Remembers the data and the commits on both sides of the last cutover.
use crate::model::client::Commit;
use crate::postgres::data_directory::Cluster;

#[derive(Debug, Default)]
pub(crate) struct Lineage {
    /// Index of the last switch.
    pub(crate) index: u64,
    /// The data to which the cluster has switched.
    pub(crate) origin: Option<Cluster>,
    /// The reserve's node and its data at the switch.
    pub(crate) reserve: Option<(usize, Cluster)>,
    /// The commits that the reserve must have.
    pub(crate) kept: Vec<Commit>,
}
