//! Tests each rule by which a parent flow starts, resumes and cancels its child flow.
use super::*;
use crate::flow::demote::Demote;
use crate::machine::{Flow, Machine};
use crate::operation::StopMode;

/// A journal that keeps the last record and can be made to fail.
#[derive(Default)]
struct Memory {
    last: Option<Value>,
    refuses: bool,
}

impl AnyJournal for Memory {
    fn append(&mut self, entry: JournalEntry) -> io::Result<()> {
        if self.refuses {
            return Err(io::Error::other("refused"));
        }
        self.last = Some(entry.value.read()?);
        Ok(())
    }
}

/// A journal whose records are never replayed.
struct WithoutInputs(Memory);

impl AnyJournal for WithoutInputs {
    fn append(&mut self, entry: JournalEntry) -> io::Result<()> {
        self.0.append(entry)
    }

    fn keeps_inputs(&self) -> bool {
        false
    }
}

const INPUT: FlowInput = FlowInput::Demote { mode: StopMode::Immediate, release: None };

fn child_of(run: &str, resumes: bool) -> ChildOf {
    ChildOf { run: run.to_owned(), resumes }
}

fn child(of: ChildOf, last: Option<Value>, journal: &mut Memory) -> (Frame, Vec<Directive>) {
    let own = (String::from("fresh"), Local::default());
    Frame::child((INPUT, of), last, own, journal).expect("the journal accepts the record")
}

fn stopped(visit: u64) -> Answer {
    Answer::Done { visit, report: Report::Done }
}

/// Returns the journal and state of a child of `parent 4` after one transition.
fn moved() -> (Memory, &'static str) {
    let mut journal = Memory::default();
    let (mut frame, directives) = child(child_of("parent 4", false), None, &mut journal);
    assert!(matches!(directives[0], Directive::Begin { visit: 1, .. }));
    let moved =
        frame.answer(stopped(1), &mut journal).expect("written").expect("a transition occurs");
    assert_eq!((moved.from, moved.directives[0].clone()), ("stopping", Directive::Cancel));
    (journal, moved.to)
}

#[test]
fn child_of_same_run_is_resumed() {
    let (mut journal, at) = moved();
    let last = journal.last.clone();
    let (frame, _) = child(child_of("parent 4", true), last, &mut journal);
    assert!(frame.is_resumed());
    assert_eq!(frame.machine().state(), at);
}

#[test]
fn child_of_another_state_entry_starts_over() {
    let (mut journal, _) = moved();
    let last = journal.last.clone();
    let (frame, _) = child(child_of("parent 5", true), last, &mut journal);
    assert!(!frame.is_resumed());
    assert_eq!(frame.machine().state(), "stopping");
}

/// The parent made a transition in this daemon run, so its child is running for the first time.
#[test]
fn child_of_non_resumed_parent_starts_over() {
    let (mut journal, _) = moved();
    let last = journal.last.clone();
    let (frame, _) = child(child_of("parent 4", false), last, &mut journal);
    assert!(!frame.is_resumed());
}

/// The daemon died after the child's last record and before the parent's next record.
#[test]
fn ended_child_returns_result_again_on_resume() {
    let mut journal = Memory::default();
    let (mut frame, _) = child(child_of("parent 4", false), None, &mut journal);
    let mut fail = || {
        let answer = Answer::of(frame.machine().visit(), Err("it would not stop".into()));
        frame
            .answer(answer, &mut journal)
            .expect("written")
            .expect("a transition occurs")
            .directives
    };
    let directives = [fail(), fail()].concat();
    let Some(Directive::End(first)) = directives.last().cloned() else {
        panic!("{directives:?} does not end with Directive::End")
    };
    assert!(first.as_ref().is_err_and(|why| why.says("it would not stop")), "{first:?}");
    let last = journal.last.clone();
    let (_, directives) = child(child_of("parent 4", true), last, &mut journal);
    assert_eq!(directives, [Directive::End(first)]);
}

#[test]
fn result_for_earlier_visit_is_ignored() {
    let mut journal = Memory::default();
    let (mut frame, _) = child(child_of("parent 4", false), None, &mut journal);
    journal.refuses = true;
    assert!(frame.answer(stopped(7), &mut journal).expect("nothing is written").is_none());
}

#[test]
fn journal_failure_releases_no_orders() {
    let mut journal = Memory::default();
    let (mut frame, _) = child(child_of("parent 4", false), None, &mut journal);
    journal.refuses = true;
    assert!(frame.answer(stopped(1), &mut journal).is_err());
}

/// The state entry survives resumes and targetless transitions, so a child stays with its parent.
#[test]
fn resumed_parent_keeps_state_entry_of_its_record() {
    let run = Run { id: String::from("a"), arrived: 3, parent: String::new() };
    let record = Machine::start(Demote::new(StopMode::Fast, None, 0)).1.record;
    let mut value = serde_json::to_value(record).expect("plain data");
    value["run"] = serde_json::to_value(&run).expect("plain data");
    let (frame, _) =
        Frame::resumed(Demote::ID, Some(value), "").expect("the record can be resumed");
    assert_eq!((frame.machine().visit(), frame.run.child()), (2, String::from("a 3")));
}

/// After a daemon crash, the child resumes together with its parent.
#[test]
fn resumed_parent_resumes_its_child() {
    let mut journal = Memory::default();
    let (_, _) = Frame::node(None, String::from("a"), &mut journal).expect("written");
    let mut last = journal.last.clone().expect("a record");
    last["to"] = Value::String(String::from("demoting"));
    let (_, directives) =
        Frame::node(Some(last), String::from("b"), &mut journal).expect("written");
    let child = directives.iter().find_map(|order| match order {
        Directive::RunFlow { child_of, .. } => Some(child_of.clone()),
        _ => None,
    });
    assert_eq!(child, Some(child_of("a 1", true)));
}

/// Otherwise a daemon would finish its predecessor's shutdown, exit with 0, and not be restarted.
#[test]
fn stopping_node_flow_starts_over() {
    let mut journal = Memory::default();
    let (_, _) = Frame::node(None, String::from("a"), &mut journal).expect("written");
    for state in ["shutting_down", "giving_up_vote", "stopped"] {
        let mut last = journal.last.clone().expect("a record");
        last["to"] = Value::String(String::from(state));
        let started = Frame::node(Some(last), String::from("b"), &mut journal).expect("written");
        assert_eq!((started.0.is_resumed(), started.0.run.id.as_str()), (false, "b"), "{state}");
    }
}

#[test]
fn record_includes_input_only_if_journal_keeps_inputs() {
    let (mut kept, mut without_inputs) = (Memory::default(), WithoutInputs(Memory::default()));
    Frame::node(None, String::from("a"), &mut kept).expect("written");
    Frame::node(None, String::from("a"), &mut without_inputs).expect("written");
    let has_input = |memory: &Memory| memory.last.as_ref().is_some_and(|it| !it["input"].is_null());
    assert!(has_input(&kept) && !has_input(&without_inputs.0));
}

/// Checks what a driver and an operator can observe of any flow.
#[test]
fn type_erased_machine_exposes_its_state() {
    let mut journal = Memory::default();
    let input = FlowInput::Bootstrap { epoch: 3 };
    let own = (String::from("fresh"), Local::default());
    let (mut frame, _) =
        Frame::child((input, child_of("a 1", false)), None, own, &mut journal).expect("written");
    let observe = |frame: &Frame| {
        let machine = frame.machine();
        (machine.flow(), machine.state(), machine.visit(), machine.is_working())
    };
    assert_eq!(observe(&frame), ("bootstrap", "creating", 1, true));
    let machine = frame.machine();
    assert_eq!((machine.waiting_for().as_str(), machine.problem()), ("create_cluster", None));
    assert_eq!((machine.is_ended(), &machine.knowledge()["epoch"]), (false, &Value::from(3)));
    let failed = Answer::of(1, Err("no room".into()));
    assert_eq!(failed.visit(), 1);
    frame.answer(failed, &mut journal).expect("written").expect("a transition occurs");
    assert_eq!(frame.machine().problem(), Some("no room"));
}

/// An older version may have used other state names. Every initial state is always safe to enter.
#[test]
fn incompatible_record_is_not_resumed() {
    let mut journal = Memory::default();
    let (_, _) = Frame::node(None, String::from("a"), &mut journal).expect("written");
    for (key, value) in [("to", "doing_something"), ("knowledge", "of another form")] {
        let mut last = journal.last.clone().expect("a record");
        last[key] = Value::String(value.into());
        let started = Frame::node(Some(last), String::from("b"), &mut journal).expect("written");
        assert!(!started.0.is_resumed(), "{key}");
    }
}
