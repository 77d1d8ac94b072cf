//! Reports risks by severity, each with a remedy, for `surus ctl doctor` and `GET /doctor`.
//!
//! All findings are derived from one [`Snapshot`] and from the node's facts about its host. An
//! unreachable member cannot be checked, which is itself reported as a finding.
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub mod authentication;
pub mod clients;
mod cluster;
pub mod disk;
mod environment;
pub mod failures;
pub mod guard;
mod host;
mod local;
mod logical_slots;
mod member;
mod memory;
mod merge;
pub mod next_start;
mod order;
mod pooler;
pub mod preflight;
pub mod prerequisites;
mod remote;
pub mod restored_config;
pub mod site_settings;
mod sites;
#[cfg(test)]
mod tests;
mod trend;
pub mod wal;

pub use self::guard::GuardFacts;
pub use self::host::{Disk, HostFacts, Postmaster, Service, host_unseen};
pub use self::local::other_cluster;
pub use self::memory::Memory;
pub use self::merge::{merged, query_failed, without_raft};
pub use self::order::arrange;
pub use self::trend::Trend;
pub use super::api::bodies::diagnosis::Severity;
use super::api::bodies::diagnosis::{Cause, Diagnosis};
use super::api::format::strip_output;
use super::api::snapshot::Snapshot;
use crate::why::diagnosis::{diagnose, source_runs};

/// One detected risk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Finding {
    pub severity: Severity,
    /// The name of the affected member, or `None` if the finding concerns the whole cluster.
    pub member: Option<String>,
    /// The name of the rule, which is stable across versions.
    pub id: String,
    /// A description of the risk, without the member's name.
    pub sentence: String,
    /// The recommended action.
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

fn diagnosed(found: Diagnosis) -> Finding {
    let id =
        json!(if found.cause == Cause::Initializing { Cause::NotRunning } else { found.cause });
    let text = strip_output::with_last_output(found.text(), &found.last_lines);
    Finding::new(found.severity, id.as_str().unwrap_or_default(), text, found.remedy)
}

fn critical(id: &str, sentence: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding::new(Severity::Critical, id, sentence.into(), remedy)
}

fn warning(id: &str, sentence: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding::new(Severity::Warning, id, sentence.into(), remedy)
}

/// Returns all risks known to this node. Weak passwords and exposed files are reported only to an
/// administrator (`trusted`). The host facts are `None` if they could not be collected in time.
pub fn findings(
    snapshot: &Snapshot,
    host_facts: Option<&HostFacts>,
    trusted: bool,
) -> Vec<Finding> {
    let mut found = cluster_findings(snapshot);
    found.extend(local::findings(snapshot));
    let mut host_findings = host::findings(host_facts);
    host_findings.extend(
        host_facts.into_iter().flat_map(|host| disk::findings(snapshot.config, &host.disks)),
    );
    host_findings
        .extend(host_facts.into_iter().flat_map(|host| environment::findings(snapshot, host)));
    host_findings.extend(host_facts.map(|host| memory::findings(&host.memory)).unwrap_or_default());
    host_findings.extend(host_facts.map(|host| guard::findings(host.guard)).unwrap_or_default());
    host_findings.extend(host_facts.into_iter().flat_map(|host| host.prerequisites.clone()));
    let differences = host_facts.map_or(&[][..], |host| &host.site_differences);
    found.extend(site_settings::findings(differences, trusted));
    if trusted {
        host_findings.extend(host_facts.and_then(authentication::trust_rules));
        found.extend(local::secrets(snapshot.config));
        host_findings.extend(host::exposed(host_facts));
    }
    let has_source = snapshot.facts().is_some_and(|own| source_runs(snapshot, own));
    host_findings.retain(|one| has_source || one.id != "cannot_reconnect");
    // A past crash must not replace the reason for which the member now needs the operator.
    let fault = diagnose(snapshot, snapshot.view.own_id).filter(|it| it.needs_operator);
    let is_stuck = fault.is_some_and(|it| matches!(it.cause, Cause::NotRunning | Cause::NoAnswer));
    host_findings.retain(|one| !is_stuck || one.id != "crashed");
    let own = host_findings.into_iter().map(|finding| finding.of(&snapshot.config.name));
    found.extend(own.map(|finding| cluster::cutover::adjust(snapshot, finding)));
    if !trusted {
        found.iter_mut().for_each(remove_output);
        found.iter_mut().for_each(next_start::remove_quotes);
    }
    arrange(&found)
}

/// Returns the risks that follow from the view of the cluster alone, in no particular order.
pub(crate) fn cluster_findings(snapshot: &Snapshot) -> Vec<Finding> {
    let mut found = cluster::findings(snapshot);
    found.extend(member::findings(snapshot));
    found.extend(cluster::sort_order::findings(snapshot));
    found.extend(remote::findings(snapshot));
    found.extend(logical_slots::findings(snapshot));
    found.extend(logical_slots::left_behind(snapshot));
    found.extend(wal::skipped_timeline(snapshot));
    found.extend(sites::findings(snapshot));
    found.extend(disk::of_witnesses(snapshot));
    found.extend(pooler::findings(snapshot));
    found.into_iter().map(|finding| cluster::cutover::adjust(snapshot, finding)).collect()
}

/// Removes the output of PostgreSQL or of an external command from an error in the finding.
fn remove_output(finding: &mut Finding) {
    let mut text = Value::from(finding.sentence.as_str());
    strip_output::remove(&mut text);
    finding.sentence = text.as_str().unwrap_or_default().to_owned();
}

/// Returns the response body of `/doctor`.
pub fn body(snapshot: &Snapshot, host_facts: Option<&HostFacts>, trusted: bool) -> Value {
    json!({
        "scope": snapshot.config.scope,
        "node": snapshot.config.name,
        "findings": findings(snapshot, host_facts, trusted),
    })
}
