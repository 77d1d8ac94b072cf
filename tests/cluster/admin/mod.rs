//! Tests of routine operation: pause, restarts, shutdown and rolling changes.
pub(crate) mod advice;
mod credentials;
pub(crate) mod doctor;
pub(crate) mod pause;
pub(crate) mod pooler;
pub(crate) mod repeated_requests;
mod reports;
pub(crate) mod rolling;
pub(crate) mod rolling_restart;
pub(crate) mod scripts;
pub(crate) mod second_adoption;
pub(crate) mod shutdown;
pub(crate) mod single_node;
pub(crate) mod wait;
mod waiting_commands;
