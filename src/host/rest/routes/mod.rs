//! The handlers of the REST routes.
pub(crate) mod admin;
pub(crate) mod check_config;
pub(crate) mod cutover;
pub(crate) mod demotion;
pub(crate) mod dump;
pub(crate) mod failsafe;
pub(crate) mod members;
pub(crate) mod preflight;
pub(crate) mod read;
pub(crate) mod rollout;
pub(crate) mod saved_wal;
pub(crate) mod switchover;
mod time_zone;
pub(crate) mod tokens;
pub(crate) mod unlogged;
