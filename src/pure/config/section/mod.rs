//! The sections of a node's configuration file.
pub(crate) mod account_security;
pub(crate) mod bootstrap;
pub(crate) mod bootstrap_parse;
pub(crate) mod bootstrap_standby;
pub mod by_role;
pub(crate) mod ciphers;
pub(crate) mod daemon;
pub(crate) mod log;
pub(crate) mod log_format;
pub(crate) mod log_mode;
pub(crate) mod postgresql;
pub(crate) mod postgresql_parse;
pub(crate) mod raft_access;
pub(crate) mod raft_tls;
pub(crate) mod rest_tls;
pub(crate) mod rest_users;
pub mod tags;
