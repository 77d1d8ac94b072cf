//! Defines what a member reports on the TLS that Surus enables in PostgreSQL.
mod decision;

use serde::{Deserialize, Serialize};

/// A member's report on the TLS that Surus enables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsFacts {
    /// Whether TLS would conflict with nothing on this member. `None` if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub may_enable: Option<bool>,
    /// The generated certificates that the server presents or is about to present, in PEM format.
    /// The text is empty if the server cannot be verified by them. With `None`, the other members
    /// keep what they know, so that a restart of the daemon changes no connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates: Option<String>,
}
