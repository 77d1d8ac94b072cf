//! The simulator: runs complete clusters in one event loop from one seed and checks them after
//! every event.
//!
//! It runs the same code as production: [`surus_pure::consensus::Consensus`], the machines of
//! [`surus_pure::flow`] and [`surus_pure::node::situation::Situation`]. Only their environment is
//! simulated: clocks that drift, a network that drops and delays messages, disks that lose
//! unflushed data, a model of PostgreSQL, a guard, and clients that record every acknowledged
//! commit.
//!
//! The modules are layered, and no two of them import each other. From the bottom up:
//!
//! ```text
//! plan · fault · event            what a seed means; what can happen
//! context                         time, randomness and event queue, passed to every component
//! disk · postgres · slots · watchdog · guard · network · remote_site · consumer · client · check
//!                                 components
//! basis → daemon → host → world   state of a host and of the whole simulation
//! flows · consensus · observer    the daemon: drivers of the same code as in production
//! postmaster · replication · commits · logical_slots · upkeep      behavior of servers and clients
//! operations/ · inject/           operations that flows request; faults and operator actions
//! dispatch                        routes each event to its handler, then runs the checks
//! run · scenario · corpus · cli · what_if   complete runs
//! ```
//!
//! The simulator uses no threads, real time or real randomness, so the same seed always produces
//! the same run.
pub mod check;
pub mod cli;
pub mod driver;
pub mod engine;
pub mod fault;
pub mod fuzz;
pub mod inject;
pub mod model;
pub mod operations;
pub mod plan;
pub mod postgres;
pub mod runner;
#[cfg(test)]
mod testing;
pub mod what_if;

#[path = "../compat/sim_methods.rs"]
mod compat;
