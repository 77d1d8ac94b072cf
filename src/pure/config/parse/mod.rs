//! Parses YAML files and environment variables, and reports errors with their file and line.
pub mod characters;
pub mod diagnostics;
pub mod entries;
pub(crate) mod env;
pub(crate) mod ignored_keys;
pub(crate) mod load;
mod misplaced_keys;
mod patroni_forms;
pub mod places;
pub mod reader;
pub mod tree;
pub(crate) mod unknown_keys;
pub(crate) mod yaml;
mod yaml_errors;
