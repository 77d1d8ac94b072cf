//! Names the member for which a request is meant, so that no other daemon carries it out.
use std::fmt;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::endpoints::base;
use surus_pure::api::auth::admission::is_unauthenticated_version;
use surus_pure::api::auth::recipient::{self, CLUSTER_HEADER, MEMBER_HEADER, Recipient};
use surus_pure::problem::{Problem, problem};

/// The destination of a request. A base URL alone converts to an endpoint without a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// The base URL, `http://host:port`.
    pub url: String,
    /// The only member that may respond, or `None` if any daemon may.
    member: Option<String>,
}

impl Endpoint {
    /// Returns the endpoint of the member `name`, which publishes `api_url`.
    pub fn of_member(name: &str, api_url: &str) -> Endpoint {
        Endpoint { url: base(api_url), member: Some(name.to_owned()) }
    }

    pub(super) fn names_member(&self) -> bool {
        self.member.is_some()
    }

    /// Returns the request headers that name the member and its cluster.
    pub(super) fn headers(&self, cluster: &KnownCluster) -> Vec<(&'static str, String)> {
        let Some(name) = &self.member else { return Vec::new() };
        let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        vec![(MEMBER_HEADER, encode(name)), (CLUSTER_HEADER, encode(&cluster.id))]
    }

    /// Checks that `status`, a body of `/patroni`, is not from another member.
    pub(super) fn check_status(&self, status: &Value) -> Result<(), Problem> {
        let named = |name| Recipient { name, cluster_id: "" };
        let actual = named(status["patroni"]["name"].as_str().unwrap_or_default());
        let checked = recipient::check(named(self.member.as_deref().unwrap_or_default()), actual);
        checked.map_err(|answer| self.misdirected(&answer.text))
    }

    /// Returns the error for a request that has reached another daemon.
    pub(super) fn misdirected(&self, why: &str) -> Problem {
        let name = self.member.as_deref().unwrap_or_default();
        problem!("{} does not belong to {name}: {why}", self.url)
    }
}

impl<T: AsRef<str> + ?Sized> From<&T> for Endpoint {
    fn from(url: &T) -> Endpoint {
        Endpoint { url: url.as_ref().to_owned(), member: None }
    }
}

impl From<&Endpoint> for Endpoint {
    fn from(endpoint: &Endpoint) -> Endpoint {
        endpoint.clone()
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

/// What the latest body of `/cluster` says about the cluster whose members the client names.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownCluster {
    /// The ID of the Raft group, or an empty string if it is unknown.
    id: String,
    /// Whether a member ignores the headers, so that the client must check the recipient itself.
    pub(super) has_old_member: bool,
}

impl KnownCluster {
    pub(super) fn of(body: &Value) -> KnownCluster {
        let members = body["surus"]["members"].as_object().into_iter().flat_map(|it| it.values());
        let mut versions = members.filter_map(|member| member["version"].as_str());
        KnownCluster {
            id: body["surus"]["cluster_id"].as_str().unwrap_or_default().to_owned(),
            has_old_member: versions.any(is_unauthenticated_version),
        }
    }
}
