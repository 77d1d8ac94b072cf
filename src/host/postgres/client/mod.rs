//! SQL connections to PostgreSQL, and the libpq files that they use.
pub(crate) mod bytes;
pub(crate) mod catalog;
pub(crate) mod collations;
pub mod connect;
pub mod error;
pub(crate) mod hba_rules;
pub(crate) mod kept;
pub mod libpq_defaults;
mod link;
pub(crate) mod owner;
pub mod passfile;
mod permits;
pub mod probe;
pub(crate) mod served_certificate;
pub mod session;
pub(crate) mod spare;
pub(crate) mod urgent;
