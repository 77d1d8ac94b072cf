//! Validates the administrative requests of the REST API.
pub mod config;
pub mod cutover;
pub mod fields;
pub mod hba_check;
pub mod pause;
pub mod reinit;
pub mod restart;
pub mod rollout;
pub mod schedule;
pub mod sort_order;
pub mod switchover;
pub mod upgrade;
