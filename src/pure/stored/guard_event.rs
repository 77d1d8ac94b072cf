//! Records the guard's finished episodes in the cluster's event log, and reads them from there.
//!
//! An episode is stored as the sentence of an audit event.
use serde::Serialize;

use crate::cluster::Millis;
use crate::cluster::state::ClusterState;
use crate::cluster::state::command::Command;
use crate::cluster::state::events::Event;
use crate::suspension::episode::{Cause, Episode, RESUMED, SUSPENDED};

/// One suspension or stop of PostgreSQL by the guard of a member.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct GuardEvent {
    /// The wall-clock time at which the episode began, in ISO 8601.
    pub at: String,
    pub member: String,
    /// Why the lease was not renewed. `None` for a cause of a later version.
    pub cause: Option<Cause>,
    /// The duration of the suspension, rounded down to 10 ms. `None` if there was no suspension.
    pub suspended_ms: Option<Millis>,
    /// True if the server was resumed, and false if it was stopped.
    pub was_resumed: bool,
    /// The description for operators.
    pub what: String,
}

impl GuardEvent {
    /// Returns the guard's event that an entry of the event log holds, if it holds one.
    pub fn of(event: &Event) -> Option<GuardEvent> {
        let member = event.operator.as_ref()?.member.clone();
        let action = event.what.strip_prefix(&describe(&member, ""))?;
        let duration = action.strip_prefix(SUSPENDED).and_then(|rest| rest.split_once(" s "));
        let centiseconds = duration.and_then(|(seconds, _)| seconds.replace('.', "").parse().ok());
        Some(GuardEvent {
            at: event.at.clone(),
            member,
            cause: Cause::ALL.into_iter().find(|cause| action.contains(cause.phrase())),
            suspended_ms: centiseconds.map(|count: Millis| count.saturating_mul(10)),
            was_resumed: action.ends_with(RESUMED),
            what: event.what.clone(),
        })
    }

    /// Returns the recorded events of all members, oldest first.
    pub fn all(cluster: &ClusterState) -> Vec<GuardEvent> {
        let mut all = Vec::from_iter(cluster.events.iter().filter_map(|it| GuardEvent::of(it)));
        all.sort_by(|a, b| a.at.cmp(&b.at));
        all
    }
}

/// Returns the command that records an episode of the guard of `member`, which began at `at`.
pub fn note(member: &str, episode: &Episode, at: String) -> Command {
    Command::NoteEvent { event: Event::of_member(member, describe(member, &episode.text()), at) }
}

/// Returns the sentence about an `action` of the guard of `member`.
pub(crate) fn describe(member: &str, action: &str) -> String {
    format!("the guard of {member} {action}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suspension::StopReason;

    #[test]
    fn every_episode_is_read_from_its_event() {
        let stops = (0..10).map(|number| Some(StopReason::of_number(number)));
        let ends = stops.flat_map(|stop| [(Some(61_250), stop), (None, stop)]);
        for (suspended_ms, stop) in ends.chain([(Some(50), None)]) {
            for cause in Cause::ALL {
                let episode = Episode { began: 1, cause, stall_ms: 9_000, suspended_ms, stop };
                let Command::NoteEvent { event } = note("pg 1", &episode, "then".into()) else {
                    panic!("an episode is an audit event");
                };
                let read = GuardEvent::of(&event).expect("the guard's event");
                assert_eq!(
                    (&*read.member, read.cause, read.suspended_ms, read.was_resumed),
                    ("pg 1", Some(cause), suspended_ms, stop.is_none())
                );
            }
        }
    }

    #[test]
    fn event_of_version_0_6_is_read_and_other_events_are_skipped() {
        let suspension = "the guard of n1 suspended PostgreSQL for 5.90 s because no majority \
                          confirmed the lease in time, and resumed it when the lease was renewed";
        let events = ["POST /reload", suspension];
        let events = events.map(|what| Event::of_member("n1", what.into(), "then".into()).into());
        let all = GuardEvent::all(&ClusterState { events: events.into(), ..Default::default() });
        let read = Vec::from_iter(all.iter().map(|it| (it.cause, it.suspended_ms, it.was_resumed)));
        assert_eq!(read, [(Some(Cause::NoMajority), Some(5_900), true)]);
    }
}
