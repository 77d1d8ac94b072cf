//! Validates a switchover to a site. The leader chooses the member when the request is due.
use serde_json::{Map, Value};

use super::{Action, check_possible, consumers, refused, verdicts};
use crate::api::Answer;
use crate::api::snapshot::Snapshot;
use crate::cluster::state::{FailoverRequest, Member};

/// Returns the site of a request. As in Patroni, it is ignored if the request names a candidate.
pub fn requested(body: &Map<String, Value>) -> Option<&str> {
    let text = |key: &str| body.get(key).and_then(Value::as_str).filter(|text| !text.is_empty());
    text("site").filter(|_| text("candidate").or(text("member")).is_none())
}

/// Returns true if `site` is `None` or is the site of the member `name`.
pub fn contains(snapshot: &Snapshot, site: Option<&str>, name: &str) -> bool {
    let member = snapshot.view.cluster.member_named(name);
    site.is_none() || member.is_some_and(|(_, member)| member.site() == site)
}

/// Checks that the site has a member with PostgreSQL.
pub(super) fn check_exists(snapshot: &Snapshot, site: &str) -> Result<(), Answer> {
    let cluster = &snapshot.view.cluster;
    let mut members = cluster.members.values().filter(|it| it.site() == Some(site)).peekable();
    if members.peek().is_none() {
        let mut sites: Vec<&str> = cluster.members.values().filter_map(Member::site).collect();
        sites.sort_unstable();
        sites.dedup();
        let known = if sites.is_empty() { "none".to_owned() } else { sites.join(", ") };
        return Err(refusal(&format!(
            "can not find members in site {site} (known sites: {known})"
        )));
    }
    match members.all(|member| member.witness) {
        true => Err(refusal(&format!("site {site} has only witnesses"))),
        false => Ok(()),
    }
}

/// Checks that a request that named one of the site's eligible members would be accepted now.
pub(super) fn check_candidates(
    snapshot: &Snapshot,
    request: &FailoverRequest,
    site: &str,
    force: bool,
) -> Result<(), Answer> {
    let mut reasons = Vec::new();
    let mut members = verdicts(snapshot, request);
    members.retain(|(name, _)| contains(snapshot, Some(site), name));
    for (name, verdict) in members {
        let named = FailoverRequest { candidate: Some(name.to_owned()), ..request.clone() };
        let result = verdict.map_err(|why| format!("{name} {why}")).and_then(|_| {
            check_possible(snapshot, Action::Switchover, &named)
                .map_err(|why| format!("{name}: {why}"))?;
            let slots = if force { Ok(()) } else { consumers::check_slots_ready(snapshot, &named) };
            slots.map_err(|answer| answer.text)
        });
        match result {
            Ok(()) => return Ok(()),
            Err(reason) => reasons.push(reason),
        }
    }
    Err(refusal(&match reasons.is_empty() {
        true => format!("site {site} has no server except the leader"),
        false => format!("no member of site {site} can take over: {}", reasons.join("; ")),
    }))
}

fn refusal(because: &str) -> Answer {
    Answer::new(412, refused(Action::Switchover, because))
}
