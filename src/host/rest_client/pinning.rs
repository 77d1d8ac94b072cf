//! Pinned certificate fingerprints of REST APIs (SEC-28): the members' self-signed certificates as
//! reported by `/cluster`, and the fingerprint that the operator specifies with an address.
//!
//! Each daemon publishes its fingerprint over the Raft port, where it is authenticated by the key
//! in the Raft log. The certificates therefore need no certificate authority, and nothing is sent
//! to a host that impersonates a member.
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use serde_json::Value;

use super::endpoints::base;

/// Certificate fingerprints by address (`host:port`).
#[derive(Debug, Default)]
pub struct Pins {
    reported: Mutex<BTreeMap<String, String>>,
    /// The operator's address and fingerprint, if any. A reported fingerprint never overrides it.
    given: Option<(String, String)>,
}

impl Pins {
    /// Creates a set with the address and fingerprint that the operator specified.
    pub fn with(given: Option<(String, String)>) -> Pins {
        Pins { given, ..Pins::default() }
    }

    /// Records the fingerprints in `surus`, a part of the `/cluster` response. A response that
    /// could have been modified in transit never replaces a known fingerprint.
    pub fn record(&self, surus: &Value, is_authentic: bool) {
        let members = &surus["members"];
        let responder = &members[surus["node"].as_str().unwrap_or_default()];
        let mut known = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        for member in members.as_object().into_iter().flat_map(|members| members.values()) {
            // If members share an address, such as a loopback address, it leads to the responder.
            let member = if member["api_url"] == responder["api_url"] { responder } else { member };
            let url = member["api_url"].as_str().map(base);
            let address = url.as_deref().and_then(|url| url.strip_prefix("http://"));
            let Some((address, pin)) = address.zip(member["certificate"].as_str()) else {
                continue;
            };
            if is_authentic || !known.contains_key(address) {
                known.insert(address.to_owned(), pin.to_owned());
            }
        }
    }

    /// Returns the fingerprint of the certificate at this address, or `None` if it is unknown.
    pub fn of(&self, address: &str) -> Option<String> {
        let reported =
            || self.reported.lock().unwrap_or_else(PoisonError::into_inner).get(address).cloned();
        self.given(address).or_else(reported)
    }

    /// Returns the fingerprint for this address only if the operator specified it.
    pub fn given(&self, address: &str) -> Option<String> {
        let (_, pin) = self.given.as_ref().filter(|(at, _)| at == address)?;
        Some(pin.clone())
    }
}
