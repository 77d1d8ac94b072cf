//! Discovers the members of a cluster from the first member that responds.
use std::collections::VecDeque;

use serde_json::Value;

use super::endpoints::{base, member_doors, of_own_cluster, stays_here};
use super::{Client, listens, parse};
use crate::storage::offline_dump;
use surus_pure::problem::{Problem, problem};

impl Client {
    /// Records the certificate fingerprints that a member reports. If the response could have been
    /// modified in transit, they are used only if the configuration names no trusted certificates.
    pub(super) fn learn(&self, door: &str, body: &Value) {
        let (asked, _) = self.way("GET", door, "/cluster");
        let certain = asked.strip_prefix("http://").is_none_or(stays_here);
        let named = self.config.as_ref().and_then(|config| config.ctl.tls.cacert.as_ref());
        if certain || named.is_none() {
            self.pins.note(&body["surus"]["members"], certain);
        }
    }

    /// Returns the body of `/cluster` from a member that has a quorum. If there is none, returns
    /// the first response, which then reports the missing quorum.
    pub fn cluster(&self) -> Result<Value, Problem> {
        let mut tried: Vec<String> = Vec::new();
        let mut errors = Vec::new();
        let mut best: Option<Value> = None;
        let mut doors = VecDeque::from(self.doors.clone());
        let mut remembered = false;
        while let Some(door) = doors.pop_front() {
            if !tried.contains(&door) {
                tried.push(door.clone());
                let answer = self.cluster_at(&door, best.as_ref());
                match answer.inspect(|body| self.learn(&door, body)) {
                    Ok(body) if body["surus"]["quorum"] != false => return Ok(body),
                    Ok(body) => {
                        doors.extend(member_doors(&body["surus"]["members"]));
                        best.get_or_insert(body);
                    }
                    Err(error) => errors.push(error.to_string()),
                }
            }
            if doors.is_empty() && best.is_none() && !remembered && !self.has_explicit_target {
                remembered = true;
                doors.extend(self.remembered_doors());
            }
        }
        best.ok_or_else(|| problem!("No member responded: {}", errors.join("; ")))
    }

    /// Returns the body of `/cluster` from one endpoint. If another member has returned `known`
    /// before, both must belong to the same cluster.
    fn cluster_at(&self, door: &str, known: Option<&Value>) -> Result<Value, Problem> {
        let body = self.get(door, "/cluster").and_then(parse)?;
        if known.is_some_and(|known| is_other_cluster(known, &body)) {
            return Err(problem!("{door} belongs to a different cluster"));
        }
        of_own_cluster(self.config.as_ref(), door, body)
    }

    /// Returns the known REST addresses of members that accept TCP connections.
    pub fn listening(&self) -> impl Iterator<Item = String> {
        self.doors.iter().cloned().chain(self.remembered_doors()).filter(|door| listens(door))
    }

    /// Returns the member addresses stored in the stopped daemon's state directory.
    fn remembered_doors(&self) -> Vec<String> {
        let config =
            self.config.as_ref().filter(|config| !config.raft.data_dir.as_os_str().is_empty());
        let stored = config.and_then(|config| offline_dump::from_state_dir(config).ok());
        stored.map(|dump| member_doors(&dump["cluster"]["members"])).unwrap_or_default()
    }

    /// Returns the address of a reachable member, preferring a member that has a quorum.
    pub(super) fn open_door(&self) -> Result<String, Problem> {
        let cluster = self.cluster()?;
        let members = &cluster["surus"]["members"];
        let node = cluster["surus"]["node"].as_str().unwrap_or_default();
        let own = members[node]["api_url"].as_str().map(base);
        let doors = own.into_iter().chain(self.doors.clone()).chain(member_doors(members));
        let mut doors = doors.filter(|door| self.cluster_at(door, Some(&cluster)).is_ok());
        doors.next().ok_or_else(|| "No member responded".into())
    }
}

/// Returns true if two bodies of `/cluster` differ in scope or system identifier.
fn is_other_cluster(first: &Value, second: &Value) -> bool {
    ["/scope", "/surus/initialize"].into_iter().any(|field| {
        let values = [first, second].map(|body| body.pointer(field).and_then(Value::as_str));
        matches!(values, [Some(a), Some(b)] if !a.is_empty() && !b.is_empty() && a != b)
    })
}
