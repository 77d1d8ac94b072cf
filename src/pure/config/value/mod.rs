//! Parses individual configuration values.
pub mod cidr;
pub(crate) mod host_port;
pub(crate) mod join_token;
pub mod method_options;
pub mod password_file;
pub mod scalar;
pub(crate) mod shell_words;
pub mod tool_options;
