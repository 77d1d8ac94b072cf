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
mod basis;
pub mod check;
pub mod cli;
pub mod client;
mod clustered;
pub mod commits;
pub mod consensus;
pub mod consumer;
pub mod context;
pub mod corpus;
pub mod coverage;
pub mod daemon;
pub mod data_directory;
pub mod disk;
mod dispatch;
mod drawn;
pub mod event;
mod facts;
pub mod fault;
pub mod flows;
mod foreign;
pub mod fuzz;
pub mod guard;
pub mod host;
pub mod inject;
pub mod link;
mod logical_slots;
#[cfg(test)]
mod made_up;
pub mod network;
mod observer;
pub mod operations;
pub mod plan;
pub mod postgres;
mod postmaster;
mod power_loss;
mod queue;
pub mod remote_site;
mod replication;
mod rest;
pub mod rng;
pub mod run;
pub mod scenario;
pub mod seeds;
pub mod settings;
pub mod shrink;
mod situation;
pub mod slots;
pub mod start;
mod upkeep;
mod varied;
pub mod wal;
pub mod walked;
pub mod watchdog;
pub mod what_if;
pub mod world;
