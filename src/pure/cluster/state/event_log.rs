//! The event log in the replicated state.
use super::ClusterState;
use super::command::Outcome;
use super::events::Event;
use crate::cluster::RaftId;

pub const EVENTS_MAX: usize = 300;

impl ClusterState {
    /// Records an event, unless the state is still that of Surus 0.1.0.
    pub(crate) fn record_event(&mut self, event: Event) -> Outcome {
        if let Err(why) = self.check_events_supported() {
            return Outcome::refused(why);
        }
        self.events.push(event.into());
        let excess = self.events.len().saturating_sub(EVENTS_MAX);
        self.events.drain(..excess);
        Outcome::Done
    }

    /// Records that the entry being applied adds or removes a member.
    pub(crate) fn record_member_event(&mut self, what: String) {
        self.record_event(Event { what, ..Event::default() });
    }

    /// Records when a member joined. The time stays empty until the corresponding event is dated,
    /// and both then get the same time.
    pub(crate) fn record_member_since(&mut self, id: RaftId) {
        if self.check_events_supported().is_ok() {
            self.member_since.insert(id, String::new());
        }
    }

    /// Records why a voter loses its vote. The following membership change has no field for that.
    pub(crate) fn record_dead_voter(&mut self, id: RaftId, silent_s: u64) -> Outcome {
        let Some(name) = self.name_of(id) else {
            return Outcome::refused(format!("{id:016x} is not a member"));
        };
        let what =
            format!("{name} has not answered for {silent_s} s, and has no vote until it does");
        self.record_event(Event { what, ..Event::default() })
    }

    /// Returns true if any event has no timestamp yet.
    pub fn has_undated_events(&self) -> bool {
        self.events.iter().any(|event| event.at.is_empty())
    }

    pub(crate) fn date_events(&mut self, at: &str) -> Outcome {
        if at.is_empty() || !self.has_undated_events() {
            return Outcome::refused("all events already have a timestamp");
        }
        for event in self.events.iter_mut().filter(|event| event.at.is_empty()) {
            event.at = at.into();
        }
        for since in self.member_since.values_mut().filter(|since| since.is_empty()) {
            *since = at.into();
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::membership::node_key::NodeKey;
    use crate::cluster::state::Member;
    use crate::cluster::state::command::Command;
    use crate::cluster::state::events::Operator;

    fn member(name: &str, version: &str) -> Member {
        Member { name: name.into(), version: version.into(), ..Member::default() }
    }

    /// Returns a member that has published its key.
    fn member_with_key(name: &str) -> Member {
        Member { key: Some(NodeKey([7; 32])), ..member(name, "0.2.0") }
    }

    fn event_command(member: &str, what: &str) -> Command {
        let operator = Some(Operator { member: member.into(), ..Operator::default() });
        Command::NoteEvent { event: Event { at: "then".into(), what: what.into(), operator } }
    }

    /// Spec: CON-5, SEC-36.
    #[test]
    fn membership_events_are_dated_by_one_entry() {
        let mut state = ClusterState::default();
        state.admit_member(1, member_with_key("a"));
        state.admit_member(2, member_with_key("b"));
        state.admit_member(2, member_with_key("b"));
        state.forget_member(2);
        let events_of = |state: &ClusterState| -> Vec<(String, String)> {
            state.events.iter().map(|event| (event.at.clone(), event.what.clone())).collect()
        };
        let what = ["a is a member", "b is a member", "b is no longer a member"];
        assert_eq!(events_of(&state), what.map(|what| (String::new(), what.into())));
        assert!(matches!(state.date_events(""), Outcome::Refused(_)));
        assert_eq!(state.apply(7, Command::DateEvents { at: "now".into() }), Outcome::Done);
        assert_eq!(events_of(&state), what.map(|what| ("now".into(), what.into())));
        assert!(matches!(state.date_events("later"), Outcome::Refused(_)));
        state.admit_member(3, member_with_key("c"));
        assert_eq!(state.date_events("later"), Outcome::Done);
        let since: Vec<&String> = state.member_since.values().collect();
        assert_eq!(since, ["now", "later"], "the entry for b is removed");
        let at: Vec<String> = events_of(&state).into_iter().map(|(at, _)| at).collect();
        assert_eq!(at, ["now", "now", "now", "later"], "existing timestamps are kept");
    }

    /// A log that began with 0.1.0 must replay to the same state in every version.
    /// Spec: SEC-36.
    #[test]
    fn no_event_is_recorded_until_a_member_has_a_key() {
        let members = [(1, member("a", "0.2.0")), (2, member("b", "0.1.0"))].into();
        let mut state = ClusterState { members, ..ClusterState::default() };
        assert_ne!(state.apply_of(1, 2, event_command("a", "x")), Outcome::Done);
        state.admit_member(3, member("c", "0.2.0"));
        state.members.insert(2, member("b", "0.2.0"));
        state.admit_member(4, member("d", "0.2.0"));
        assert!(state.events.is_empty() && state.member_since.is_empty());
        state.members.insert(1, member_with_key("a"));
        assert_eq!(state.apply_of(1, 4, event_command("a", "x")), Outcome::Done);
        assert_eq!(state.events.len(), 1);
    }

    /// Spec: SEC-36, SEC-9.
    #[test]
    fn member_records_only_requests_it_received() {
        let members = [(1, member_with_key("a")), (2, member_with_key("b"))].into();
        let mut state = ClusterState { members, ..ClusterState::default() };
        assert!(matches!(state.apply_of(2, 4, event_command("a", "x")), Outcome::Refused(_)));
        let without_operator = Command::NoteEvent { event: Event::default() };
        assert!(matches!(state.apply_of(2, 5, without_operator), Outcome::Refused(_)));
        for number in 0..EVENTS_MAX + 3 {
            assert_eq!(
                state.apply_of(2, 6, event_command("b", &number.to_string())),
                Outcome::Done
            );
        }
        assert_eq!((state.events.len(), state.events[0].what.as_str()), (EVENTS_MAX, "3"));
    }
}
