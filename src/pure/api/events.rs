//! Builds the response of `GET /events`, oldest first: operator requests, leader changes with any
//! lost WAL, and members that joined or left.
use jiff::Timestamp;
use serde_json::{Map, Value, json};

use super::format::python_json::dumps;
use super::snapshot::Snapshot;
use crate::cluster::failover::data_loss::Loss;
use crate::cluster::state::events::Event;
use crate::cluster::state::{ClusterState, Decision, HistoryRow};
use crate::config::public;
use crate::config::redact::{redacted, redacted_text};
use crate::why::loss::{self, Certainty};
use crate::why::origin::origin;

/// The maximum length of an event's text, in characters.
const TEXT_MAX: usize = 500;

/// Returns all events in the replicated state, regardless of the member that recorded them.
pub fn body(snapshot: &Snapshot) -> Value {
    of_cluster(&snapshot.view.cluster).into()
}

/// Returns the rows of [`body`].
pub(crate) fn of_cluster(cluster: &ClusterState) -> Vec<Value> {
    // The timeline history goes further back than the decisions.
    let decided_since = cluster.decisions.first().map_or(Timestamp::MAX, |first| time(&first.at));
    let earlier = cluster.history.iter().filter(|row| time(&row.timestamp) < decided_since);
    let leaders = earlier.map(promoted).chain(cluster.decisions.iter().map(decided));
    let events = cluster.events.iter().map(|event| row(event));
    let losses = cluster.losses.iter().filter(|it| loss::is_informative(cluster, it)).map(lost);
    let unknown = (0..cluster.decisions.len()).filter_map(|index| unknown_loss(cluster, index));
    let mut rows: Vec<Value> = leaders.chain(events).chain(losses).chain(unknown).collect();
    rows.sort_by_key(|row| time(row["at"].as_str().unwrap_or_default()));
    rows
}

/// Parses a timestamp. An event without one has just happened, so it sorts last.
pub fn time(at: &str) -> Timestamp {
    at.parse().unwrap_or(Timestamp::MAX)
}

pub fn row(event: &Event) -> Value {
    let Event { at, what, operator } = event;
    match operator {
        None => json!({"at": at, "kind": "member", "what": what}),
        Some(it) => {
            json!({"at": at, "kind": "operator", "what": what, "by": it.by, "from": it.from,
            "member": it.member, "code": it.code, "answer": it.answer, "request": it.request})
        }
    }
}

fn decided(decision: &Decision) -> Value {
    let mut event = json!({"at": decision.at, "kind": "leader", "what": decision.headline()});
    if let Some(previous) = decision.previous() {
        event["old_primary"] = previous.name.into();
        event["new_primary"] = json!(decision.winner);
        event["cause"] = json!(previous.cause);
    }
    event
}

/// Returns an event for a promotion whose loss is unknown, until the loss has been counted.
fn unknown_loss(cluster: &ClusterState, index: usize) -> Option<Value> {
    let decision = Some(&cluster.decisions[index]).filter(|it| it.winner.is_some())?;
    decision.previous()?;
    let found = loss::of(cluster, index, &origin(cluster, index).1?);
    let what = format!("data loss {}", found.description);
    (found.status == Certainty::Unknown && found.position.is_some())
        .then(|| json!({"at": decision.at, "kind": "loss_unknown", "what": what}))
}

fn promoted(row: &HistoryRow) -> Value {
    let what = format!("{} was promoted: {}", row.new_leader, row.reason);
    json!({"at": row.timestamp, "kind": "leader", "what": what})
}

fn lost(loss: &Loss) -> Value {
    let commits = loss.found.as_ref().map(|found| found.commits);
    json!({"at": loss.at, "kind": "loss", "what": loss.to_string(), "bytes": loss.bytes,
        "commits": commits})
}

/// Formats a request as one line, with secrets redacted. A change of the configuration keeps only
/// its public values, because the line is logged and a viewer can read it.
pub fn request(method: &str, path: &str, body: Option<&Map<String, Value>>) -> String {
    let is_config = path.trim_start_matches('/').starts_with("config");
    let shown = |body| if is_config { public::dynamic(&json!(body)) } else { redacted(body) };
    let body = body.filter(|body| !body.is_empty()).map(|body| dumps(&shown(body)));
    let body = body.map(|body| format!(" {body}")).unwrap_or_default();
    shortened(&format!("{method} {}{body}", redacted_text(path)))
}

/// Returns the first line of `text`, with secrets redacted.
pub fn line(text: &str) -> String {
    shortened(&redacted_text(text.lines().next().unwrap_or_default()))
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(TEXT_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: SEC-34, SEC-36.
    #[test]
    fn request_is_redacted_and_truncated() {
        let body = json!({"ttl": 20, "postgresql": {"parameters": {"primary_conninfo": "password=geheim"}}});
        let formatted = request("PATCH", "/config?token=geheim", body.as_object());
        assert!(
            formatted.starts_with("PATCH /config?token=<secret> {\"ttl\": 20, "),
            "{formatted}"
        );
        assert!(!formatted.contains("geheim"), "{formatted}");
        let long = json!({"x": "ä".repeat(1000)});
        assert_eq!(request("POST", "/restart", long.as_object()).chars().count(), TEXT_MAX + 1);
        assert_eq!(request("POST", "/reload", Some(&Map::new())), "POST /reload");
        assert_eq!(line("not done: api_key=geheim\nmore"), "not done: api_key=<secret>");
    }
}
