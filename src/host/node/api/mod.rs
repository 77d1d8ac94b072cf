//! Handles the requests that the REST API and signals send to the node.
pub mod reload;
pub mod requests;
