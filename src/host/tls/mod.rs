//! Loads and verifies TLS certificates and keys.
mod certificate;
pub(crate) mod chain;
pub(crate) mod expiry;
pub(crate) mod key_pair;
pub mod libpq;
pub(crate) mod limits;
pub(crate) mod provider;
pub(crate) mod self_signed;
#[cfg(test)]
pub(crate) mod testing;
