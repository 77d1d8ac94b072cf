//! SQL connections to PostgreSQL, and the libpq files that they use.
pub(crate) mod blocked;
pub mod connect;
pub mod error;
pub mod libpq_defaults;
pub mod passfile;
pub mod probe;
pub mod session;
