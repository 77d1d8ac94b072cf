//! The simulated world: whole clusters in one loop, from one seed, checked after every event.
//!
//! It runs the very same values as production: [`crate::pure::consensus::Consensus`], the machines
//! of [`crate::pure::flow`], and [`crate::pure::node::situation::Situation`]. Made up is only what
//! they touch: clocks that drift, a network that loses and delays, disks that forget what was not flushed,
//! a PostgreSQL that is a struct, a guard, clients that remember every acknowledged commit.
//!
//! The world is made of parts; no file here names one that names it. From below:
//!
//! ```text
//! plan · fault · event            what a seed means; what can happen
//! context                         time, randomness and queue, which every part is given
//! disk · postgres · slots · watchdog · guard · network · remote_site · consumer · client · check     parts
//! basis → daemon → host → world   parts of a host, of the world
//! flows · consensus · observer    what a daemon does: the drivers of the same values as in production
//! postmaster · replication · commits · logical_slots · upkeep      what servers and clients do
//! operations/ · inject/           what flows order; what faults and people do
//! dispatch                        each event to its function, then every check
//! run · scenario · corpus · cli · what_if   whole runs
//! ```
//!
//! Absent on purpose: threads, real time, real randomness. The same seed gives the same run.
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
