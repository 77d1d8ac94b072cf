//! Tests of bootstrap, adoption and replica creation.
pub(crate) mod adopt;
pub(crate) mod archive_faults;
pub(crate) mod bootstrap;
pub(crate) mod bring_up;
pub(crate) mod delta;
pub(crate) mod inherited;
pub(crate) mod major_upgrade;
pub(crate) mod origin;
pub(crate) mod patroni_data;
pub(crate) mod preflight;
pub(crate) mod prerequisites;
pub(crate) mod recipe;
pub(crate) mod replica_methods;
pub(crate) mod restore;
pub(crate) mod rewind;
pub(crate) mod wale;
pub(crate) mod wiped;
