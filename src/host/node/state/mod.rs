//! State that the flows and background tasks of a node share.
pub mod context;
pub mod local;
pub mod notices;
pub(crate) mod warn_once;
