//! Defines what a member of a primary cluster reports about a site that it has learned.
use serde::{Deserialize, Serialize};

use crate::cluster::state::peers::{SiteId, Takeover};

/// The result of one poll of a learned peer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerPoll {
    pub id: SiteId,
    /// The `host:port` that accepts writes, if there is one.
    pub primary: Option<String>,
    /// The peer's takeover from this cluster, which may be outdated or overruled.
    pub takeover: Option<Takeover>,
    /// Why none of the peer's hosts could be checked.
    pub problem: Option<String>,
}
