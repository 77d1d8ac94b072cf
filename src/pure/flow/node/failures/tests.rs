use super::*;
use crate::flow::node::{Delay, Event, Node, State};
use crate::machine::{Effect, Flow, Input, Machine, Record};
use crate::node::situation::Situation;
use crate::operation::{FlowInput, Operation, Report, Source};

/// Passes one input to the flow in `state`, and returns the next state.
fn step(node: &mut Node, state: State, input: impl FnOnce(u64) -> Input<Node>) -> State {
    let record = Record { to: state.to_string(), ..Machine::start(node.clone()).1.record };
    let (mut machine, _) = Machine::resume(record);
    machine.handle(input(machine.visit()));
    node.clone_from(machine.knowledge());
    machine.state()
}

fn inspect(node: &mut Node, postmaster_alive: bool, replayed: u64) {
    let data = DataDirectory::Present {
        system_identifier: "7".into(),
        timeline: 1,
        lsn: Lsn(0),
        was_primary: false,
        clean: false,
    };
    let found =
        Inspection { data, postmaster_alive, replayed: Lsn(replayed), ..Default::default() };
    step(node, State::Inspecting, |visit| Input::Done { visit, report: Report::Inspected(found) });
}

/// Waits for the whole delay, and returns its length in seconds.
fn wait(node: &mut Node) -> u64 {
    let (delay, seconds) = (Delay::RetryDelay, node.delay(Delay::RetryDelay) / 1000);
    let next = step(node, State::WaitingToRetry, |visit| Input::Elapsed { visit, delay });
    assert_eq!(next, State::Inspecting);
    seconds
}

#[test]
fn delay_grows_until_lasting_service_or_new_progress() {
    let node = &mut Node::default();
    assert_eq!([(); 7].map(|()| wait(node)), [2, 4, 8, 16, 32, 60, 60]);
    step(node, State::Following, |_| Input::Event(Event::ServiceLasted));
    assert_eq!(wait(node), 2);
    for (is_running, lsn, expected) in [(false, 0, 4), (false, 7, 2), (false, 7, 4), (true, 9, 8)] {
        inspect(node, is_running, lsn);
        assert_eq!(wait(node), expected, "at {lsn}");
    }
}

#[test]
fn only_urgent_attempt_does_not_lengthen_delay() {
    for (is_urgent, expected) in [(false, 8), (true, 4)] {
        let node = &mut Node::default();
        wait(node);
        let cut_short = |_| Input::Event(Event::DelayCutShort { is_urgent });
        assert_eq!(step(node, State::WaitingToRetry, cut_short), State::Inspecting);
        assert_eq!(wait(node), expected);
    }
}

#[test]
fn only_repeated_exit_without_progress_is_delayed() {
    let restarts_at_once = |node: &mut Node, lsn, is_awaited| {
        step(node, State::Following, |_| Input::Event(Event::PostgresDied));
        inspect(node, false, lsn);
        let mut s = Situation { upstream: Some(Source::default()), ..Situation::default() };
        (s.cluster.system_identifier, s.cluster.awaits_member) = (Some("7".into()), is_awaited);
        match step(node, State::Deciding, |_| Input::Event(Event::SituationChanged(s.into()))) {
            State::AwaitingLeader => true,
            State::WaitingToRetry => false,
            other => panic!("the flow is in {other}"),
        }
    };
    let node = &mut Node::default();
    let immediate = [5, 5, 4, 6, 6].map(|lsn| restarts_at_once(node, lsn, false));
    assert_eq!(immediate, [true, false, false, true, false]);
    assert!(restarts_at_once(node, 6, true), "this member may end the outage");
    step(node, State::Following, |_| Input::Event(Event::ServiceLasted));
    assert!(restarts_at_once(node, 6, false));
}

#[test]
fn overdue_start_shortens_only_the_next_recovery_under_its_lease() {
    let waited_ms = |node: &Node| {
        let record = Record { to: "recovering".into(), ..Machine::start(node.clone()).1.record };
        match &Machine::resume(record).1[..] {
            [Effect::Begin { operation, .. }] => match **operation {
                Operation::Run(FlowInput::Restart { waited_ms, .. }) => waited_ms,
                _ => panic!("{operation:?}"),
            },
            other => panic!("{other:?}"),
        }
    };
    let mut node = Node { epoch: 4, ..Node::default() };
    let report = Report::StartOverdue { waited_ms: 9, problem: "slow".into() };
    let next = step(&mut node, State::Restarting, |visit| Input::Done { visit, report });
    assert_eq!((next, waited_ms(&node)), (State::WaitingToRetry, 9));
    assert_eq!(waited_ms(&Node { epoch: 5, ..node.clone() }), 0);
    step(&mut node, State::Recovering, |visit| Input::Done { visit, report: Report::Done });
    assert_eq!(waited_ms(&node), 0);
}
