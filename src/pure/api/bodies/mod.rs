//! The response bodies that the REST server writes and the commands read.
//!
//! The order of the fields is that of the response. A client may read the response of another
//! version or of Patroni, so a missing field has a default and an unknown field is ignored.
pub mod backups;
pub mod cluster;
pub mod cutover;
pub mod diagnosis;
pub mod drops;
pub mod status;
pub mod unlogged;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
