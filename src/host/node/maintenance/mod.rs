//! Periodic maintenance tasks.
pub mod daily_snapshot;
pub(crate) mod key_rotation;
pub mod patroni_dynamic_json;
