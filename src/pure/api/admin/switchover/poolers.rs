//! Handles the parts of a switchover request and its response that concern the poolers.
use serde_json::{Map, Value};

use super::{Accepted, Action};
use crate::api::Answer;
use crate::api::admin::fields::flag;
use crate::api::snapshot::Snapshot;
use crate::cluster::pooler::has_poolers;
use crate::view::View;

pub(super) const KEY: &str = "only_if_drained";

/// Returns true if the request sets `only_if_drained`.
///
/// # Errors
/// Returns a response if the condition is invalid or cannot be enforced.
pub fn requires_drain(
    snapshot: &Snapshot,
    accepted: &Accepted,
    body: &Map<String, Value>,
) -> Result<bool, Answer> {
    if flag(body.get(KEY), KEY)? != Some(true) {
        return Ok(false);
    }
    if accepted.action != Action::Switchover || accepted.replaces.is_some() {
        return Err(Answer::new(400, format!("{KEY} applies only to a switchover")));
    }
    let cluster = &snapshot.view.cluster;
    if cluster.standby.is_some() {
        return Err(Answer::new(412, "poolers are not paused in a standby cluster"));
    }
    if !has_poolers(cluster, |id| snapshot.heard(id).map(|heard| &*heard.facts)) {
        let text = "no member has a pooler to drain; add a pgbouncer section to the members' files";
        return Err(Answer::new(412, text));
    }
    Ok(true)
}

/// Returns why the last hold of the member `leader` left clients connected, if it did.
pub(super) fn undrained<'a>(view: &'a View, leader: Option<&str>) -> Option<&'a str> {
    let (id, _) = view.cluster.member_named(leader?)?;
    view.facts.get(&id)?.facts.pooler.as_ref()?.undrained.as_deref()
}
