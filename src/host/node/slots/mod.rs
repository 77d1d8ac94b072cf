//! Maintains physical and logical replication slots.
pub mod logical;
pub mod physical;
pub mod synchronized;
