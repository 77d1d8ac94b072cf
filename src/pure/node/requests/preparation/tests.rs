use super::*;
use crate::cluster::state::{FailoverRequest, Sync};
use crate::cluster::sync::SyncStep;
use crate::config::Dynamic;
use crate::flow::node::State;
use crate::machine::any::JournalEntry;

/// The target states of the records.
#[derive(Default)]
pub(in crate::node) struct States(pub(in crate::node) Vec<String>);

impl AnyJournal for States {
    fn append(&mut self, entry: JournalEntry) -> io::Result<()> {
        self.0.push(entry.to);
        Ok(())
    }
}

/// Returns `s` with only those requests on which the flows act in this state.
pub(super) fn due(mut s: Situation, state: State) -> Situation {
    s.hand_over =
        if is_primary(Some(state)) { s.due_hand_over() } else { s.due_standby_hand_over() };
    (s.requests.stop, s.requests.restart) = (s.stop_is_due(), s.restart_is_due());
    s.standby.remote = s.standby.remote.clone().filter(|_| s.is_prepared());
    Situation { preparation: Preparation::Done, ..s }
}

fn member(state: State, cluster: &ClusterState, review: impl FnOnce(&Member)) {
    let dynamic = &Dynamic::default();
    let observation =
        Observation { own: 1, cluster, dynamic, reports: &[], segment_bytes: 1, now: 0 };
    review(&Member { state: Some(state), observation, is_hurried: false, is_in_service: true });
}

fn serving(change: impl FnOnce(&mut Situation)) -> Situation {
    let mut situation = Situation::default();
    situation.local.postmaster_alive = true;
    situation.sync.step = Some(SyncStep::Apply("c".into()));
    change(&mut situation);
    situation
}

fn switchover(candidate: Option<&str>) -> Situation {
    let request = FailoverRequest { leader: Some("a".into()), ..FailoverRequest::default() };
    serving(|s| s.hand_over = Some(HandOver { request, candidate: candidate.map(String::from) }))
}

/// Returns the checkpoint that begins, and the requests on which the flows act.
fn review(it: &mut StopPreparation, state: State, s: &Situation) -> (Option<u64>, Situation) {
    let (mut s, mut begun) = (s.clone(), None);
    member(state, &ClusterState::default(), |member| {
        begun = it.review(&mut s, member, &mut States::default()).expect("the record is written");
    });
    (begun, due(s, state))
}

#[test]
fn journal_has_each_step_and_situation_keeps_the_request() {
    let (mut it, mut journal) = (StopPreparation::default(), States::default());
    for (state, expected) in [
        (State::Leading, Preparation::Checkpointing),
        (State::Leading, Preparation::Done),
        (State::Restarting, Preparation::Done),
        (State::Inspecting, Preparation::Done),
    ] {
        let mut s = serving(|s| s.requests.repair_restart = true);
        member(state, &ClusterState::default(), |member| {
            it.review(&mut s, member, &mut journal).expect("the record is written");
        });
        assert_eq!((s.preparation, s.requests.repair_restart), (expected, true));
        it.end(1, Outcome::Written);
    }
    assert_eq!(journal.0, ["checkpointing", "prepared", "ended"]);
}

/// Promise P10.
#[test]
fn only_request_waits_for_checkpoint() {
    for asked in [
        serving(|s| s.requests.restart = true),
        serving(|s| s.requests.stop = true),
        serving(|s| s.standby.remote = Some(Default::default())),
        switchover(Some("b")),
    ] {
        let it = &mut StopPreparation::default();
        assert_eq!(review(it, State::Leading, &asked), (Some(1), serving(|_| {})));
        assert_eq!(review(it, State::AdjustingSync, &asked), (None, serving(|_| {})));
        it.end(1, Outcome::Written);
        assert_eq!(review(it, State::Leading, &asked), (None, asked.clone()));
        review(it, State::ShuttingDown, &serving(|_| {}));
        assert_eq!(it.outcome(), Some(Outcome::Written));
        review(it, State::Deciding, &asked);
        assert_eq!(it.outcome(), None, "the next stop needs another checkpoint");
    }
}

#[test]
fn outcome_of_withdrawn_run_is_dropped() {
    let (it, asked) = (&mut StopPreparation::default(), switchover(Some("b")));
    review(it, State::Leading, &asked);
    review(it, State::Leading, &serving(|_| {}));
    assert_eq!(review(it, State::Leading, &asked).0, Some(2));
    it.end(1, Outcome::Written);
    assert_eq!([1, 2].map(|number| it.standstill_ms(number)), [None, Some(120_000)]);
}

#[test]
fn stalled_checkpoint_cancels_switchover_but_not_stop() {
    let stop = serving(|s| s.requests.stop = true);
    for (asked, passed) in [(switchover(Some("b")), switchover(None)), (stop.clone(), stop)] {
        let it = &mut StopPreparation::default();
        review(it, State::Leading, &asked);
        it.end(1, Outcome::Stalled);
        assert_eq!(review(it, State::Leading, &asked).1, passed);
    }
}

#[test]
fn request_that_stops_no_serving_server_does_not_wait() {
    for (state, asked) in [
        (State::Leading, serving(|s| (s.requests.stop, s.policy.paused) = (true, true))),
        (State::Recovering, serving(|s| s.requests.stop = true)),
        (State::Leading, switchover(None)),
        (State::StandbyLeading, switchover(Some("b"))),
    ] {
        assert_eq!(review(&mut StopPreparation::default(), state, &asked), (None, asked.clone()));
    }
}

#[test]
fn candidate_is_kept_unless_it_has_left_synchronous_set() {
    for (standby, kept) in [("b", Some("b")), ("c", None)] {
        let it = &mut StopPreparation::default();
        review(it, State::Leading, &switchover(Some("b")));
        it.end(1, Outcome::Written);
        let sync = Some(Sync { sync_standby: vec![standby.into()], ..Sync::default() });
        let (cluster, mut s) = (ClusterState { sync, ..ClusterState::default() }, switchover(None));
        member(State::Leading, &cluster, |member| {
            it.review(&mut s, member, &mut States::default()).expect("the record is written");
        });
        assert_eq!(s, switchover(kept));
    }
}
