//! Knows the formats that releases have stored, and converts them to today's types.
pub(crate) mod journal;
pub mod report;
mod state;
