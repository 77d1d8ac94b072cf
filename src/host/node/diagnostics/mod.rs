//! Collects the facts that `doctor` evaluates, and logs warnings about the host.
pub mod adoption;
pub mod certificate_expiry;
mod failures;
pub mod host;
pub(crate) mod memory;
pub(crate) mod other_managers;
pub(crate) mod server;
