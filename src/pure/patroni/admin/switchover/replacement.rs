//! Validates a failover that replaces an unreachable leader during a pause. The operator is
//! responsible for ensuring that the leader is down.
use serde_json::{Map, Value};

use super::{Accepted, Action, check};
use crate::cluster::RaftId;
use crate::patroni::Answer;
use crate::patroni::snapshot::Snapshot;

/// Validates the request as if the cluster had no leader. `down` is the leader that the operator
/// declared down.
pub fn in_place_of(
    snapshot: &Snapshot,
    down: &str,
    (action, body): (Action, &Map<String, Value>),
    now_epoch_s: u64,
) -> Result<Accepted, Answer> {
    let mut body = body.clone();
    body.remove("leader_is_down");
    let cluster = &snapshot.view.cluster;
    let Some(lease) = &cluster.lease else {
        // The leader has already released its lease.
        return check(snapshot, action, &body, now_epoch_s);
    };
    let leader = cluster.name_of(lease.holder).unwrap_or_default();
    let refused = |code, text: String| Err(Answer::new(code, text));
    if action != Action::Failover || body.contains_key("leader") {
        return refused(400, "leader_is_down goes with a failover to a candidate only".into());
    }
    if !cluster.is_paused() {
        let text = "the cluster is not paused: another one leads as soon as the lease is over";
        return refused(412, text.into());
    }
    if down != leader {
        return refused(412, format!("{leader} leads, not \"{down}\""));
    }
    if snapshot.is_connected(lease.holder) {
        return refused(
            412,
            format!(
                "{leader} is connected, and hands over itself: leave leader_is_down out; if its daemon hangs, end \
                 that first (kill -9)"
            ),
        );
    }
    let mut view = snapshot.view.clone();
    view.cluster.lease = None;
    let (local, dynamic) = (snapshot.local, snapshot.dynamic);
    let (config, now) = (snapshot.config, snapshot.now);
    let leaderless = Snapshot { view: &view, local, dynamic, config, now };
    let accepted = check(&leaderless, action, &body, now_epoch_s)?;
    let candidate = accepted.request.candidate.as_deref().unwrap_or_default();
    let id = cluster.member_named(candidate).map(|(id, _)| id).unwrap_or_default();
    let written = writes_on(snapshot, id);
    if written.is_some() && written == writes_on(snapshot, lease.holder) {
        let text = format!(
            "{candidate} accepts writes on the timeline of {leader}, and was never promoted: restart it, repeat the \
             failover, and reinit the others then"
        );
        return refused(412, text);
    }
    Ok(Accepted { replaces: Some(lease.epoch), ..accepted })
}

/// Returns the timeline of a member that accepted writes according to its last report.
fn writes_on(snapshot: &Snapshot, id: RaftId) -> Option<u32> {
    let sql = snapshot.view.facts.get(&id)?.facts.sql.as_ref()?;
    (!sql.in_recovery).then_some(sql.timeline)
}
