//! Tests of streaming replication, slots, timelines and standby clusters.
mod absent_standbys;
mod complete_archive;
pub(crate) mod defaults;
mod handover;
pub(crate) mod logical_slots;
pub(crate) mod positions;
pub(crate) mod settings;
pub(crate) mod slots;
pub(crate) mod standby;
pub(crate) mod standby_archive;
pub(crate) mod subscribed_slots;
pub(crate) mod sync;
pub(crate) mod timelines;
pub(crate) mod torn_record;
pub(crate) mod two_sites;
pub(crate) mod wrong_data;
