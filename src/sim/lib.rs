//! The simulator, which runs complete clusters in one event loop and checks promises P1 to P10.
//! This crate is internal; see `docs/dev/architecture.md`.
//!
//! It runs the same code as production: [`surus_pure::consensus::Consensus`], the machines of
//! [`surus_pure::flow`] and [`surus_pure::node::situation::Situation`]. Only their environment is
//! simulated: clocks that drift, a network that drops and delays messages, disks that lose
//! unflushed data, a model of PostgreSQL, a guard, and clients that record every acknowledged
//! commit.
//!
//! The [`runner`] executes a [`plan`] on the [`engine`], which routes each event to a [`driver`],
//! a [`model`] or [`inject`], and then calls [`check`].
//!
//! A run uses no threads, real time or real randomness, so the same seed always produces the same
//! run.
pub mod check;
pub mod cli;
pub mod driver;
pub mod engine;
pub mod fault;
pub mod fuzz;
pub mod inject;
mod input_file;
pub mod model;
pub mod operations;
pub mod plan;
pub mod postgres;
pub mod runner;
#[cfg(test)]
mod testing;
pub mod what_if;
