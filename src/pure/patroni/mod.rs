//! Patroni's shapes as pure functions: bodies, status codes, metrics, member JSON, store keys.
//!
//! Everything here reads one [`snapshot::Snapshot`], the values a node has published of itself.
//! Nothing waits, so every answer is as old as the view it was made from and never older.
pub mod admin;
pub mod arbiter;
pub mod auth;
pub mod cluster;
pub mod events;
pub mod failsafe;
pub mod format;
pub mod health;
pub mod keys;
pub mod members;
pub mod metrics;
pub mod snapshot;
pub mod standby;
pub mod status;

/// The Patroni release whose interfaces these are. Clients parse it as integers: `N.N.N`, no more.
pub const PATRONI_VERSION: &str = "4.1.4";

/// A status code and the plain text that goes with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The HTTP status.
    pub code: u16,
    /// The body, as Patroni words it.
    pub text: String,
}

impl Answer {
    pub fn new(code: u16, text: impl Into<String>) -> Answer {
        Answer { code, text: text.into() }
    }

    /// The answer where no member has this name.
    fn no_member(name: &str) -> Answer {
        Answer::new(404, format!("{name} is no member of the cluster"))
    }
}
