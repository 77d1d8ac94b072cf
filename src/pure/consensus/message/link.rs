//! Messages that detect a failed link between two members that are both alive.
use serde::{Deserialize, Serialize};

use crate::cluster::facts::Facts;
use crate::cluster::{Millis, RaftId};
use crate::shared::Shared;

/// Identifies one probe of the arbiter: its Raft term, and the send time on its own clock.
pub type ProbeId = (u64, Millis);

/// A message about the links between members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum LinkMessage {
    /// From the arbiter. Every member replies with a pong, and a voter also pings the others.
    Probe(ProbeId),
    /// From a voter that received this probe.
    Ping(ProbeId),
    /// The reply to a probe or a ping.
    Pong(ProbeId),
    /// To the arbiter: this member replied to the sender's ping.
    Reached(ProbeId, RaftId),
    /// To the arbiter: the sender has no current report from this member.
    ReportRequest(RaftId),
    /// From the arbiter: the latest report of the requested member.
    Report(Shared<Facts>),
}
