//! Tests of base backups, rewind and the order of their operations.
pub(crate) mod basebackup;
pub(crate) mod layout;
pub(crate) mod rewind;
pub(crate) mod sequences;
