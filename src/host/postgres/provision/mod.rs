//! Creates or repairs a data directory with initdb, pg_basebackup, pg_rewind or a custom method.
pub mod basebackup;
pub mod custom_method;
pub(crate) mod delta_target;
mod existing;
pub(crate) mod external_conf;
pub mod initdb;
pub(crate) mod method_staging;
pub(crate) mod needs;
pub mod pg_rewind;
pub(crate) mod preflight;
pub mod progress;
mod rewind_marker;
pub(crate) mod rewind_space;
pub(crate) mod single_user;
pub mod tablespaces;
pub(crate) mod wal_placement;
