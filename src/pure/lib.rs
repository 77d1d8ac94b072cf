//! The decision logic of Surus. It uses no clock, disk, network, randomness or actors.
//!
//! Time and randomness are passed in as values, and maps are ordered. Pure code does not log: it
//! produces records, which the host prints.
pub mod cluster;
pub mod config;
pub mod consensus;
pub mod doctor;
pub mod dump;
pub mod flow;
pub mod guard;
pub mod keepalive;
pub mod machine;
pub mod node;
pub mod operation;
pub mod patroni;
pub mod postgres;
pub mod problem;
pub mod random;
pub mod replay;
pub mod shared;
pub mod view;
pub mod watchdog;

pub use surus_statechart as chart;

#[path = "../compat/pure_methods.rs"]
mod compat;
