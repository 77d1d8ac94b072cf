//! Tests of authentication, TLS and hostile clients.
pub(crate) mod connection_flood;
pub(crate) mod custom_ca;
pub(crate) mod foreign_input;
pub(crate) mod forged;
pub(crate) mod hostile;
pub(crate) mod identity;
pub(crate) mod rest_tls;
pub(crate) mod state_files;
