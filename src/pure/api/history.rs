//! Builds the response of `GET /history?cutovers`, which adds restores, major upgrades and undos to
//! Patroni's rows.
use jiff::Timestamp;
use serde_json::{Value, json};

use super::snapshot::Snapshot;
use super::{cluster, events};
use crate::cluster::cutover::{Job, PastSwitch, SwitchKind};
use crate::cluster::state::ClusterState;

/// Returns the promotions and the switches in the order of their times.
pub fn with_cutovers(snapshot: &Snapshot) -> Value {
    let state = &snapshot.view.cluster;
    let mut rows = cluster::history(snapshot).as_array().cloned().unwrap_or_default();
    let mut next = 0;
    for switch in state.cutover_history() {
        let seconds = i64::try_from(switch.at).unwrap_or_default();
        let at = Timestamp::from_second(seconds).unwrap_or_default();
        // The history of adopted data has rows without a time.
        let is_earlier = |row: &Value| events::time(row[3].as_str().unwrap_or_default()) < at;
        let is_undated = |row: &Value| row[3].as_str().is_none_or(str::is_empty);
        next += rows[next..].iter().take_while(|row| is_undated(row) || is_earlier(row)).count();
        rows.insert(next, row(state, switch, at));
        next += 1;
    }
    rows.into()
}

/// Returns a row for the timeline that served until the switch. Its sixth value is the kind.
fn row(state: &ClusterState, switch: &PastSwitch, at: Timestamp) -> Value {
    let PastSwitch { job, left, member, .. } = switch;
    let kind = SwitchKind::of(job, switch.switches);
    let reason = match job {
        _ if kind == SwitchKind::Undo && switch.switches % 2 == 1 => {
            format!("undo, back to the result of the {}", job.noun())
        }
        _ if kind == SwitchKind::Undo => format!("undo of the {}", job.noun()),
        Job::Restore(it) => format!("restore: {} on timeline {}", job.goal(), it.timeline),
        Job::Upgrade(_) => format!("major upgrade: {}", job.goal()),
    };
    let fork = state.timelines.began(switch.restored);
    let fork = fork.filter(|fork| kind == SwitchKind::Restore && fork.timeline == *left);
    let at = at.strftime("%Y-%m-%dT%H:%M:%S.%6f+00:00").to_string();
    json!([left, fork.map(|fork| fork.at.0), reason, at, member, kind.code()])
}
