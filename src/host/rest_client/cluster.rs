//! Discovers the members of a cluster from the first member that responds.
use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::thread::{self, JoinHandle};

use serde_json::Value;

use super::endpoints::{base, check_same_cluster, is_local_host, member_endpoints};
use super::recipient::KnownCluster;
use super::{Client, is_listening, parse};
use crate::storage::offline_dump;
use surus_pure::consensus::recovery::quorum_loss::original_id;
use surus_pure::problem::{Problem, problem};

impl Client {
    /// Records the certificate fingerprints that a member reports. If the response could have been
    /// modified in transit, they are used only if the configuration names no trusted certificates.
    pub(super) fn record_pins(&self, endpoint: &str, body: &Value) {
        let url = self.route("GET", endpoint, "/cluster").url;
        let is_authentic = url.strip_prefix("http://").is_none_or(is_local_host);
        let cacert = self.config.as_ref().and_then(|config| config.ctl.tls.cacert.as_ref());
        if is_authentic || cacert.is_none() {
            self.pins.record(&body["surus"], is_authentic);
        }
    }

    /// Returns the body of `/cluster` from a member that has a quorum. If there is none, returns
    /// the first response, which then reports the missing quorum.
    pub fn cluster(&self) -> Result<Value, Problem> {
        let body = self.find_cluster()?;
        *self.known.lock().unwrap_or_else(PoisonError::into_inner) = KnownCluster::of(&body);
        Ok(body)
    }

    fn find_cluster(&self) -> Result<Value, Problem> {
        let (mut tried, mut errors, mut best) = (BTreeSet::new(), Vec::new(), None);
        // The first endpoint usually suffices. The others are queried together, so that the timeouts
        // of lost hosts do not add up.
        let mut endpoints = self.endpoints.clone();
        let mut next = endpoints.split_off(endpoints.len().min(1));
        let mut may_try_stored = !self.has_explicit_target;
        while !endpoints.is_empty() {
            endpoints.retain(|endpoint| tried.insert(endpoint.clone()));
            let requests: Vec<_> = endpoints.iter().map(|it| self.request_cluster(it)).collect();
            for (endpoint, request) in endpoints.iter().zip(requests) {
                let body = request.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
                let answer =
                    body.and_then(|body| self.check_cluster(endpoint, body, best.as_ref()));
                match answer.inspect(|body| self.record_pins(endpoint, body)) {
                    Ok(body) if body["surus"]["quorum"] != false => return Ok(body),
                    Ok(body) => {
                        next.extend(member_endpoints(&body["surus"]["members"]));
                        best.get_or_insert(body);
                    }
                    Err(error) => errors.push(error.to_string()),
                }
            }
            if next.is_empty() && best.is_none() && std::mem::take(&mut may_try_stored) {
                next = self.stored_endpoints();
            }
            endpoints = std::mem::take(&mut next);
        }
        best.ok_or_else(|| problem!("No member responded: {}", errors.join("; ")))
    }

    /// Requests `/cluster` on a new thread, for which the caller need not wait.
    fn request_cluster(&self, endpoint: &str) -> JoinHandle<Result<Value, Problem>> {
        let (client, endpoint) = (self.clone(), endpoint.to_owned());
        thread::spawn(move || client.get(&endpoint, "/cluster").and_then(parse))
    }

    /// Checks an endpoint's body of `/cluster`. If another member has returned `known` before, both
    /// must belong to the same cluster.
    fn check_cluster(
        &self,
        endpoint: &str,
        body: Value,
        known: Option<&Value>,
    ) -> Result<Value, Problem> {
        if known.is_some_and(|known| is_other_cluster(known, &body)) {
            return Err(problem!("{endpoint} belongs to a different cluster"));
        }
        check_same_cluster(self.config.as_ref(), endpoint, body)
    }

    /// Returns the known REST addresses of members that accept TCP connections.
    pub fn listening(&self) -> impl Iterator<Item = String> {
        self.endpoints
            .iter()
            .cloned()
            .chain(self.stored_endpoints())
            .filter(|endpoint| is_listening(endpoint))
    }

    /// Returns the member addresses stored in the stopped daemon's state directory.
    fn stored_endpoints(&self) -> Vec<String> {
        let config =
            self.config.as_ref().filter(|config| !config.raft.data_dir.as_os_str().is_empty());
        let stored = config.and_then(|config| offline_dump::from_state_dir(config).ok());
        stored.map(|dump| member_endpoints(&dump["cluster"]["members"])).unwrap_or_default()
    }

    /// Returns the address of a reachable member, preferring a member that has a quorum.
    pub fn reachable_endpoint(&self) -> Result<String, Problem> {
        let cluster = self.cluster()?;
        let members = &cluster["surus"]["members"];
        let node = cluster["surus"]["node"].as_str().unwrap_or_default();
        let own = members[node]["api_url"].as_str().map(base);
        let endpoints =
            own.into_iter().chain(self.endpoints.clone()).chain(member_endpoints(members));
        let mut endpoints = endpoints.filter(|endpoint| {
            let body = self.get(endpoint, "/cluster").and_then(parse);
            let body = body.and_then(|body| self.check_cluster(endpoint, body, Some(&cluster)));
            body.is_ok_and(|body| !is_other_group(&cluster, &body))
        });
        endpoints.next().ok_or_else(|| "No member responded".into())
    }
}

/// Returns true if two bodies of `/cluster` are from different Raft groups. A standby cluster can
/// have the scope and the system identifier of its source.
fn is_other_group(first: &Value, second: &Value) -> bool {
    let ids = [first, second].map(|body| body["surus"]["cluster_id"].as_str().map(original_id));
    matches!(ids, [Some(a), Some(b)] if a != b)
}

/// Returns true if two bodies of `/cluster` differ in scope or system identifier.
fn is_other_cluster(first: &Value, second: &Value) -> bool {
    ["/scope", "/surus/initialize"].into_iter().any(|field| {
        let values = [first, second].map(|body| body.pointer(field).and_then(Value::as_str));
        matches!(values, [Some(a), Some(b)] if !a.is_empty() && !b.is_empty() && a != b)
    })
}
