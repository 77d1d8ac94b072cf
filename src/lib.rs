//! High availability for PostgreSQL, with Patroni's interfaces and embedded Raft.
//!
//! Surus is primarily a program. `docs/dev/architecture.md` describes its crates and directories.
//!
//! # Stability
//!
//! [`statechart`] is the stable library API and follows semantic versioning. It loads, validates,
//! steps and draws statecharts, and is also available as the crate `surus-statechart`.
//!
//! All other modules are internal. Paths that were public in a release keep compiling, and no new
//! ones are exported; `src/compat/paths.tsv` lists the paths that have moved.
#[doc(hidden)]
pub mod cli;
mod compat;
pub mod ctl;
pub mod demo;
pub mod tools;

#[cfg(feature = "sim")]
pub use compat::sim;
pub use compat::{host, pure};
pub use surus_statechart as statechart;
