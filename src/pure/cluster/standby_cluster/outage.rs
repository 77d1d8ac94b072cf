//! Records each outage of a standby cluster's source in the cluster's events.
//!
//! The last such event is the only state, so a new leader or a restarted daemon can continue.
use jiff::Timestamp;

use crate::cluster::facts::RemoteFacts;
use crate::cluster::state::ClusterState;
use crate::cluster::state::command::Command;
use crate::cluster::state::events::Event;
use crate::stored::event::{EventKind, source_text};

/// The minimum time between the end of an outage and the event of the next one. An unstable source
/// would otherwise quickly displace all other events.
const QUIET_S: i64 = 60;

/// Returns the command that records a change, if the poll of `member` at the time `at` found one.
pub fn note(
    cluster: &ClusterState,
    member: &str,
    remote: &RemoteFacts,
    at: String,
) -> Option<Command> {
    cluster.check_events_supported().ok()?;
    let is_of_source = |event: &Event| matches!(event.kind(), EventKind::Source { .. });
    let last = cluster.events.iter().rfind(|event| is_of_source(event));
    let second = |at: &str| at.parse().map_or(0, Timestamp::as_second);
    let is_recent = last.is_some_and(|it| (second(&at) - second(&it.at)).abs() < QUIET_S);
    let was_silent = last.is_some_and(|it| it.kind() == EventKind::Source { responds: false });
    let responds = remote.answered_by.is_some();
    let is_due = if responds { was_silent } else { !was_silent && !is_recent };
    if !is_due {
        return None;
    }
    let what = source_text(&remote.address, responds);
    Some(Command::NoteEvent { event: Event::of_member(member, what, at) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::membership::node_key::NodeKey;
    use crate::cluster::state::Member;

    #[test]
    fn beginning_and_end_of_an_outage_are_recorded_once() {
        let key = Some(NodeKey([7; 32]));
        let member = Member { name: "a".into(), version: "0.6.0".into(), key, ..Member::default() };
        let mut cluster = ClusterState { members: [(1, member)].into(), ..ClusterState::default() };
        let polls = [(0, true), (1, false), (2, false), (3, true), (4, false), (8, false)];
        for (step, responds) in polls {
            let mut remote = RemoteFacts::of_primary("771", 1);
            remote.answered_by.take_if(|_| !responds);
            let at = Timestamp::from_second(20 * step).expect("a time").to_string();
            if let Some(command) = note(&cluster, "a", &remote, at) {
                cluster.apply_of(1, 4, command);
            }
        }
        let silent = EventKind::Source { responds: false };
        let events = cluster.events.iter().map(|it| (&it.at[14..19], it.kind() == silent));
        assert_eq!(Vec::from_iter(events), [("00:20", true), ("01:00", false), ("02:40", true)]);
    }
}
