//! Computes what the web view shows, from a running node or from recorded files.
//!
//! The data contains only what a client without a login may read from a protected REST API: secrets
//! are redacted, and the output of external commands is removed. The page of a dump also has the
//! dump's timeline, in the form that is safe to publish.
mod absence;
pub mod charts;
mod flows;
mod member;
mod recording;
#[cfg(test)]
mod tests;
mod timeline;

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

pub use self::flows::{NodeReport, Reported};
pub use self::recording::{Recording, recorded_members, recorded_why};

use self::flows::Step;
use self::member::MemberData;
use self::timeline::Timeline;
use crate::api::admin::cutover;
use crate::api::format::strip_output;
use crate::api::snapshot::Snapshot;
use crate::api::{backups, cluster, members};
use crate::cluster::Millis;
use crate::cluster::backups::summary::Summary;
use crate::config::redact::redacted;
use crate::doctor::{self, Finding};
use crate::dump;
use crate::why::{self, Explanation};

const PAUSED: &str = "The cluster is paused: there is no automatic failover.";

/// The flows of each member, by name.
pub type Reports = BTreeMap<String, Reported>;

/// The body of `GET /ui/data`, which an exported file also contains. Times are in ms since the Unix
/// epoch, or since the start of a simulated run.
#[derive(Default, Serialize)]
struct Data {
    /// `live`, `dump` or `simulation`.
    source: &'static str,
    scope: String,
    /// The member whose view of the cluster this is.
    node: Option<String>,
    at_ms: i64,
    summary: String,
    /// Conditions that the page shows at the top, other than a missing quorum or primary.
    notices: Vec<String>,
    quorum: Option<bool>,
    quorum_age_ms: Option<Millis>,
    votes: Value,
    /// Whether the cluster survives the loss of each site, as in `GET /cluster`.
    sites: Vec<Value>,
    backups: Option<Summary>,
    findings: Vec<Finding>,
    members: Vec<MemberData>,
    history: Vec<Step>,
    why: Option<Explanation>,
    timeline: Option<Timeline>,
}

impl Data {
    /// Describes the cluster as the node of `snapshot` sees it at the wall-clock time `wall`.
    fn of(source: &'static str, snapshot: &Snapshot, wall: &str, reports: &Reports) -> Data {
        let body = cluster::body(snapshot);
        let mut history = flows::history(reports);
        absence::mark(&mut history, &snapshot.view.cluster.decisions);
        let members = member::all(snapshot, &body, reports, &history);
        let why = why::explain(snapshot, false);
        let change = why.last_change.as_ref();
        let quorum_at = Some(snapshot.view.raft.quorum_at).filter(|at| *at > 0);
        Data {
            source,
            scope: snapshot.config.scope.clone(),
            node: Some(snapshot.config.name.clone()),
            at_ms: flows::millis(wall).unwrap_or_default(),
            summary: dump::summary(snapshot, false),
            notices: notices(snapshot),
            quorum: Some(snapshot.fresh()),
            quorum_age_ms: quorum_at.map(|at| snapshot.now.saturating_sub(at)),
            votes: members::votes(snapshot),
            sites: body["sites"].as_array().cloned().unwrap_or_default(),
            backups: backups::known(snapshot).cloned(),
            findings: Vec::new(),
            timeline: change.and_then(|change| timeline::of(change, &members, &history)),
            members,
            history,
            why: Some(why),
        }
    }
}

/// Serializes a value without secrets and without the output of external commands.
pub fn published(value: &impl Serialize) -> Value {
    let mut value = json!(value);
    strip_output::remove(&mut value);
    redacted(&value)
}

/// Returns the body of `GET /ui/data`. The findings are merged as in `surus doctor`.
pub fn live(snapshot: &Snapshot, wall: &str, reports: &Reports) -> Value {
    let findings = reports.iter().map(|(name, reported)| match &reported.problem {
        Some(problem) if reported.has_failed => vec![doctor::query_failed(name, problem)],
        Some(_) => Vec::new(),
        None => {
            let Some(report) = &reported.report else { return Vec::new() };
            let (own, found) = (&snapshot.config.name, report.findings.clone());
            let id = snapshot.id_of(name).filter(|id| name != own && !snapshot.is_responsive(*id));
            match id.and_then(|id| snapshot.view.cluster.members.get(&id)) {
                Some(it) => doctor::without_raft((name, &it.raft_addr), own, None, found),
                None => found,
            }
        }
    });
    let findings = doctor::merged(&findings.collect::<Vec<_>>());
    published(&Data { findings, ..Data::of("live", snapshot, wall, reports) })
}

fn notices(snapshot: &Snapshot) -> Vec<String> {
    let paused = snapshot.view.cluster.pause_is_active().then(|| PAUSED.into());
    let open = cutover::status(snapshot).filter(|it| it.is_active()).map(|it| {
        let next = it.next.map(|next| format!(" Next: {next}.")).unwrap_or_default();
        format!("A {} is in the state {}: {}.{next}", it.operation, it.state, it.step)
    });
    paused.into_iter().chain(open).collect()
}
