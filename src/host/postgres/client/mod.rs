//! SQL connections to PostgreSQL, and the libpq files that they use.
pub(crate) mod blocked;
mod catalog;
pub mod connect;
pub mod error;
pub mod libpq_defaults;
pub mod passfile;
pub mod probe;
pub(crate) mod served_certificate;
pub mod session;
