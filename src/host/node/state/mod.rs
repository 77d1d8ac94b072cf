//! State that the flows and background tasks of a node share.
pub(crate) mod adoption;
pub mod context;
pub(crate) mod copy_id;
pub mod expiry_warnings;
pub(crate) mod failures;
pub mod local;
pub mod method_history;
pub mod notices;
pub mod scheduled_restart;
pub mod sort_order;
pub mod tls;
