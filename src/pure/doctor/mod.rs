//! What is at risk, the most urgent first, each with what to do about it: `surus ctl doctor`, `GET /doctor`.
//!
//! Everything is derived from one [`Snapshot`], and from what the node sees of its own host. A member that is not
//! heard cannot be judged, and that is a finding, too.
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

mod authentication;
mod cluster;
mod environment;
mod guard;
mod host;
#[cfg(test)]
mod host_tests;
mod local;
mod logical_slots;
mod member;
mod memory;
pub mod prerequisites;
#[cfg(test)]
mod tests;
mod trend;

pub use self::guard::GuardFacts;
pub use self::host::{Disk, HostFacts, Postmaster, Service};
pub use self::memory::Memory;
pub use self::trend::Trend;
use super::patroni::snapshot::Snapshot;

/// The urgency of a finding; the most urgent comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// No leader, or the loss of one more part would leave none.
    Critical,
    /// Something is weaker than it was set up to be.
    Warning,
    /// Worth knowing.
    Info,
}

/// One thing that is at risk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Finding {
    /// Its urgency.
    pub severity: Severity,
    /// Name of the member that it is about; `None`: the cluster.
    pub member: Option<String>,
    /// Name of the rule; it stays the same from version to version.
    pub id: String,
    /// What is at risk, without the member's name.
    pub sentence: String,
    /// What to do about it.
    pub remedy: String,
}

impl Finding {
    fn new(severity: Severity, id: &str, sentence: String, remedy: impl Into<String>) -> Finding {
        Finding { severity, member: None, id: id.into(), sentence, remedy: remedy.into() }
    }

    fn of(self, member: &str) -> Finding {
        Finding { member: Some(member.into()), ..self }
    }
}

fn critical(id: &str, sentence: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding::new(Severity::Critical, id, sentence.into(), remedy)
}

fn warning(id: &str, sentence: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding::new(Severity::Warning, id, sentence.into(), remedy)
}

/// Everything that this node knows to be at risk. Weak passwords and open files are named to an admin (`trusted`) only.
/// `seen` is its host; `None`: it could not be looked at in time.
pub fn findings(snapshot: &Snapshot, seen: Option<&HostFacts>, trusted: bool) -> Vec<Finding> {
    let mut found = cluster::findings(snapshot);
    found.extend(member::findings(snapshot));
    found.extend(logical_slots::findings(snapshot));
    found.extend(local::findings(snapshot));
    let mut of_host = host::findings(seen);
    of_host.extend(seen.into_iter().flat_map(|host| environment::findings(snapshot, host)));
    of_host.extend(seen.map(|host| memory::findings(&host.memory)).unwrap_or_default());
    of_host.extend(seen.map(|host| guard::findings(host.guard)).unwrap_or_default());
    of_host.extend(seen.into_iter().flat_map(|host| host.prerequisites.clone()));
    if trusted {
        of_host.extend(seen.and_then(authentication::trust_rules));
        found.extend(local::secrets(snapshot.config));
        of_host.extend(host::exposed(seen));
    }
    found.extend(of_host.into_iter().map(|finding| finding.of(&snapshot.config.name)));
    found.sort();
    found
}

/// The body of `/doctor`.
pub fn body(snapshot: &Snapshot, seen: Option<&HostFacts>, trusted: bool) -> Value {
    json!({
        "scope": snapshot.config.scope,
        "node": snapshot.config.name,
        "findings": findings(snapshot, seen, trusted),
    })
}
