//! The REST API as pure functions: response bodies, status codes, metrics, and the validation of
//! requests. It covers Patroni's routes and DCS keys, and Surus's own routes.
//!
//! Every function reads a single [`snapshot::Snapshot`] of the values that the node has published.
//! Nothing blocks, so every response is exactly as recent as the view from which it was built.
pub mod admin;
pub mod arbiter;
pub mod auth;
pub mod backups;
pub mod bodies;
pub mod cluster;
pub mod events;
pub mod failsafe;
pub mod format;
pub mod health;
pub mod history;
pub mod keys;
pub mod members;
pub mod metrics;
pub mod sites;
pub mod snapshot;
pub mod standby_cluster;
pub mod status;

/// The Patroni release whose interfaces are implemented. Clients parse it as integers, so it must
/// have exactly the form `N.N.N`.
pub const PATRONI_VERSION: &str = "4.1.4";

/// An HTTP status code with a plain-text body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub code: u16,
    /// The response body, in Patroni's wording.
    pub text: String,
}

impl Answer {
    pub fn new(code: u16, text: impl Into<String>) -> Answer {
        Answer { code, text: text.into() }
    }

    /// Returns the response for an unknown member name.
    fn no_member(name: &str) -> Answer {
        Answer::new(404, format!("{name} is not a member of the cluster"))
    }
}
