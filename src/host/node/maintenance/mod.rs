//! Periodic maintenance tasks.
pub(crate) mod cutover;
pub mod daily_snapshot;
mod first_failures;
pub(crate) mod key_rotation;
pub(crate) mod log_size;
pub mod patroni_dynamic_json;
pub(crate) mod unlogged_rows;
pub(crate) mod wal_bounds;
