//! Tests of crashes, power loss and failing disks.
pub(crate) mod compaction;
pub(crate) mod crash;
pub(crate) mod disk_errors;
mod durability;
pub(crate) mod power_cut;
mod snapshots;
pub(crate) mod stuck_disk;
