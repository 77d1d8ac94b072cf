//! Certificates of REST interfaces that are known by their fingerprints (SEC-28): those that members have made for
//! themselves, as `/cluster` tells them, and the one that the operator names with an address.
//!
//! Each daemon tells the others the fingerprint of its own over the Raft port, where it is known by the key that the
//! log names. So no authority has to sign them, and a host that answers in a member's place is not sent anything.
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use serde_json::Value;

use super::endpoints::base;

/// Fingerprints of certificates, by the address at which they are shown: `host:port`.
#[derive(Debug, Default)]
pub struct Pins {
    told: Mutex<BTreeMap<String, String>>,
    /// The operator's, which nothing that is told replaces, with its address; `None`: there is none.
    given: Option<(String, String)>,
}

impl Pins {
    /// With the fingerprint that the operator gave for this address.
    pub fn with(given: Option<(String, String)>) -> Pins {
        Pins { given, ..Pins::default() }
    }

    /// Notes those of `members`, a part of the answer to `/cluster`. Where others could have changed it on its way, it
    /// is not `certain`, and replaces nothing.
    pub fn note(&self, members: &Value, certain: bool) {
        let mut known = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        for member in members.as_object().into_iter().flat_map(|members| members.values()) {
            let url = member["api_url"].as_str().map(base);
            let address = url.as_deref().and_then(|url| url.strip_prefix("http://"));
            let Some((address, pin)) = address.zip(member["certificate"].as_str()) else {
                continue;
            };
            if certain || !known.contains_key(address) {
                known.insert(address.to_owned(), pin.to_owned());
            }
        }
    }

    /// The fingerprint of the certificate that is shown at this address; `None`: it is not known.
    pub fn of(&self, address: &str) -> Option<String> {
        let told =
            || self.told.lock().unwrap_or_else(PoisonError::into_inner).get(address).cloned();
        self.given(address).or_else(told)
    }

    /// The same, if the operator gave it.
    pub fn given(&self, address: &str) -> Option<String> {
        let (_, pin) = self.given.as_ref().filter(|(at, _)| at == address)?;
        Some(pin.clone())
    }
}
