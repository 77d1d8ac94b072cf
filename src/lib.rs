//! High availability for PostgreSQL, with Patroni's interfaces and embedded Raft.
//!
//! Surus is primarily a program. `docs/dev/architecture.md` describes its crates and directories.
//!
//! # Stability
//!
//! [`statechart`] is the library API and follows semantic versioning. It loads, validates, steps
//! and draws statecharts, and is also available as the crate `surus-statechart`.
//!
//! The hidden modules and the other crates are internal, and may change in any release.
#[doc(hidden)]
pub mod cli;
#[doc(hidden)]
pub mod ctl;
#[doc(hidden)]
pub mod demo;
#[doc(hidden)]
pub mod tools;

pub use surus_statechart as statechart;
