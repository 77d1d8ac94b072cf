//! Knows the formats that releases have stored, and converts them to today's types.
//!
//! Members of other versions read the same data, so no format may change.
pub(crate) mod event;
pub mod guard_event;
pub(crate) mod journal;
pub mod lease_reason;
pub(crate) mod legacy;
pub mod report;
mod state;
pub(crate) mod verdict;
