//! Events of a cluster beside the changes of its leader: what operators asked for, and members that came and
//! went (SEC-36).
use serde::{Deserialize, Serialize};

/// One event. It is for people: nothing is decided by it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Event {
    /// Wall clock, ISO 8601. Empty until the arbiter has dated it: a change of the members carries no time.
    pub at: String,
    /// The request without its secrets, or what became of a member.
    pub what: String,
    /// The operator who asked for it; `None`: nobody did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<Operator>,
}

/// Who asked a member for a change, and what the answer was.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operator {
    /// The login, the subject of the certificate, or the account at the socket.
    pub by: String,
    /// Address of the client.
    pub from: String,
    /// Name of the member that was asked.
    pub member: String,
    /// HTTP status of the answer.
    pub code: u16,
    /// The sentence of the answer; empty: it had none.
    pub answer: String,
    /// The id that the answer bore as `X-Surus-Request`; empty: the event is older than those.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub request: String,
}
