//! Handles the requests that the REST API and signals send to the node.
pub(crate) mod release;
pub mod reload;
pub mod requests;
