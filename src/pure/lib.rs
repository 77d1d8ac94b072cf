//! The decision logic of Surus. This crate is internal; see `docs/dev/architecture.md`.
//!
//! It defines the two state machines that the daemon and the simulator drive:
//! [`consensus::Consensus`], and the [`machine::Machine`] that runs each [`flow`].
//!
//! The crate uses no clock, disk, network or threads. Time and randomness are passed in as values,
//! and maps are ordered. The crate does not log: it produces records, which the host prints.
pub mod adoption;
pub mod api;
pub mod backoff;
pub mod cluster;
pub mod config;
pub mod consensus;
pub mod doctor;
pub mod dump;
pub mod flow;
pub mod guard;
pub mod input;
pub mod keepalive;
pub mod machine;
pub mod node;
pub mod operation;
pub mod postgres;
pub mod problem;
pub mod quoting;
pub mod random;
pub mod replay;
pub mod shared;
pub mod stored;
pub mod stuck_pods;
pub mod suspension;
pub mod view;
pub mod watchdog;
pub mod web_view;
pub mod why;

pub use surus_statechart as chart;
