//! The daemon's interface to the real system: actix, tokio, sled, sockets, processes and the clock.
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
pub mod rest;
pub mod rest_client;
pub mod storage;
#[cfg(test)]
mod testing;
pub mod tls;

#[path = "../compat/host_methods.rs"]
mod compat;
