//! SQL connections to PostgreSQL, and the libpq files that they use.
pub(crate) mod blocked;
pub(crate) mod catalog;
pub mod connect;
pub mod error;
pub(crate) mod hba_rules;
pub mod libpq_defaults;
pub mod passfile;
pub mod probe;
pub(crate) mod served_certificate;
pub mod session;
