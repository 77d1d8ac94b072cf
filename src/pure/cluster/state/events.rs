//! Cluster events other than leader changes: operator requests and membership changes (SEC-36).
use serde::{Deserialize, Serialize};

/// One event. Events are informational, and no decision depends on them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Event {
    /// Wall-clock time in ISO 8601. Empty until the arbiter has dated the event, because a
    /// membership change carries no time.
    pub at: String,
    /// The request with its secrets redacted, or what happened to a member.
    pub what: String,
    /// The operator who made the request, or `None` if the event is not an operator request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<Operator>,
}

impl Event {
    /// Returns an event that the daemon of `member` records without an operator's request.
    pub(crate) fn of_member(member: &str, what: String, at: String) -> Event {
        let (by, from, member) = ("Surus".into(), member.to_owned(), member.to_owned());
        let operator = Operator { by, from, member, code: 200, ..Operator::default() };
        Event { at, what, operator: Some(operator) }
    }
}

/// The author of a change request and the response to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operator {
    /// The user name, the certificate subject, or the OS user on the Unix socket.
    pub by: String,
    /// Address of the client.
    pub from: String,
    /// Name of the member that received the request.
    pub member: String,
    /// HTTP status code of the response.
    pub code: u16,
    /// The message in the response, or empty if it had none.
    pub answer: String,
    /// The ID in the response's `X-Surus-Request` header. Empty for events that predate these IDs.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub request: String,
}
