//! Loads and verifies TLS certificates and keys.
pub(crate) mod key_pair;
pub mod libpq;
