//! Parses YAML files and environment variables, and reports errors with their file and line.
pub mod diagnostics;
pub(crate) mod env;
pub(crate) mod ignored_keys;
pub(crate) mod load;
pub mod reader;
pub mod tree;
pub(crate) mod unknown_keys;
pub(crate) mod yaml;
