//! Validates a failover that replaces an unreachable leader during a pause. The operator is
//! responsible for ensuring that the leader is down.
use serde_json::{Map, Value};

use super::{Accepted, Action, check};
use crate::api::Answer;
use crate::api::snapshot::Snapshot;
use crate::cluster::RaftId;

/// Validates the request as if there were no leader. `down` is the leader that was declared down.
pub fn check_leader_replacement(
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
        return refused(
            400,
            "leader_is_down is valid only in a failover that names a candidate and no leader"
                .into(),
        );
    }
    if !cluster.is_paused() {
        let text =
            "the cluster is not paused; another member takes over as soon as the lease expires";
        return refused(412, text.into());
    }
    if down != leader {
        return refused(412, format!("the leader is {leader}, not \"{down}\""));
    }
    if snapshot.is_connected(lease.holder) {
        return refused(
            412,
            format!(
                "{leader} is connected and can perform the handover; omit leader_is_down, or if \
                 its daemon hangs, kill the daemon first (kill -9)"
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
    let written = writable_timeline(snapshot, id);
    if written.is_some() && written == writable_timeline(snapshot, lease.holder) {
        let text = format!(
            "{candidate} accepts writes on the timeline of {leader} but was never promoted; \
             restart it, repeat the failover, and then reinitialize the other members"
        );
        return refused(412, text);
    }
    Ok(Accepted { replaces: Some(lease.epoch), ..accepted })
}

/// Returns the timeline of a member that accepted writes according to its last report.
fn writable_timeline(snapshot: &Snapshot, id: RaftId) -> Option<u32> {
    let sql = snapshot.view.facts.get(&id)?.facts.sql.as_ref()?;
    (!sql.in_recovery).then_some(sql.timeline)
}
