//! Periodic maintenance tasks.
pub(crate) mod cutover;
pub mod daily_snapshot;
pub(crate) mod file_upkeep;
mod first_failures;
pub(crate) mod key_rotation;
pub mod patroni_dynamic_json;
pub(crate) mod saved_wal;
mod unlogged_rows;
pub(crate) mod wal_bounds;
