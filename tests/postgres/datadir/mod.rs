//! Tests of the data directory: moves, permissions, free space and durability.
pub(crate) mod contents;
pub(crate) mod existing_files;
pub(crate) mod free_space;
pub(crate) mod move_aside;
pub(crate) mod moved;
pub(crate) mod power_cut;
pub(crate) mod privileges;
