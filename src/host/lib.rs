//! The Surus daemon, which drives the state machines of `surus_pure` with real sockets, disks,
//! processes and clocks. This crate is internal; see `docs/dev/architecture.md`.
//!
//! [`daemon`] is the entry point. It starts [`consensus`] on a dedicated thread and runs the flows
//! in [`node`]. The flows act on PostgreSQL through [`operations`].
pub mod config;
pub mod consensus;
pub mod daemon;
pub mod fatal;
#[cfg(feature = "testing")]
pub mod fuzz;
pub mod guard;
pub mod log;
pub mod node;
pub mod operations;
pub mod os;
pub mod peer;
pub mod postgres;
pub mod progress;
pub mod recent_logs;
pub mod rest;
pub mod rest_client;
pub mod state_files;
pub mod storage;
#[cfg(test)]
mod testing;
pub mod tls;
