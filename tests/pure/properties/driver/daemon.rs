//! Runs a flow and its children in the frames that the daemon uses, and injects faults.
//!
//! It asserts what holds for all flows:
//! - A flow has ended, or names what it waits for. Every operation has a timer (P5).
//! - A state is in the journal before its operation begins. A restart resumes every flow with the
//!   same state, knowledge and operation, and a new run never resumes an earlier one (P6).
//! - The result or timer of a state that was left has no effect.
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use serde_json::Value;
use surus_pure::config;
use surus_pure::flow::any::correction::{Correction, Sections, correction};
use surus_pure::flow::any::{self as flows, Local};
use surus_pure::machine::any::{Answer, AnyJournal, JournalEntry, Occurrence};
use surus_pure::machine::stack::{ChildOf, Directive, Frame};
use surus_pure::node::situation::Situation;
use surus_pure::operation::{FlowInput, Operation, Report};
use surus_pure::problem::Problem;

use super::Random;
use super::run::{Cause, Entry};

const WRITTEN: &str = "the journal accepts every record";

/// The last record of each flow on one node.
#[derive(Default)]
pub struct Journal {
    last: BTreeMap<&'static str, JournalEntry>,
    appended: u64,
}

impl AnyJournal for Journal {
    fn append(&mut self, entry: JournalEntry) -> io::Result<()> {
        if let Some(from) = &entry.from {
            let last = &self.last[entry.flow];
            assert_eq!((entry.seq, from), (last.seq + 1, &last.to), "records are consecutive");
            assert!(entry.visit >= last.visit);
        }
        self.appended += 1;
        self.last.insert(entry.flow, entry);
        Ok(())
    }

    fn keeps_inputs(&self) -> bool {
        false
    }
}

impl Journal {
    fn read(&self, flow: &str) -> Option<Value> {
        Some(self.last.get(flow)?.value.read().expect("a record can be serialized"))
    }
}

/// A flow with the work of its current state.
struct Actor {
    frame: Frame,
    operation: Option<(u64, Operation)>,
    timers: Vec<Answer>,
    /// The possible answers of canceled operations and timers.
    stale: Vec<Answer>,
    /// The flow's result. The parent receives it in a separate step.
    end: Option<Result<Report, Problem>>,
}

pub struct Daemon {
    root: (FlowInput, ChildOf),
    local: Local,
    stack: Vec<Actor>,
    pub journal: Journal,
    pub entries: Vec<Entry>,
}

impl Daemon {
    /// Starts a flow as the child of a `node` flow that stays in one state.
    pub fn start(input: FlowInput, local: Local, mut journal: Journal) -> Daemon {
        Frame::node(None, journal.appended.to_string(), &mut journal).expect(WRITTEN);
        let mut record = journal.read(flows::NODE).expect("the node flow has started");
        record["to"] = "initialising".into();
        let (_, mut directives) =
            Frame::node(Some(record), String::new(), &mut journal).expect(WRITTEN);
        let Directive::RunFlow { child_of, .. } = directives.remove(0) else {
            panic!("expected a child")
        };
        let root = (input, child_of);
        let mut daemon = Daemon { root, local, stack: Vec::new(), journal, entries: Vec::new() };
        daemon.spawn(daemon.root.clone(), Cause::Start);
        daemon
    }

    pub fn has_ended(&self) -> bool {
        self.stack[0].end.is_some()
    }

    /// Returns the running operation of the innermost flow.
    pub fn operation(&self) -> Option<&Operation> {
        self.stack.last()?.operation.as_ref().map(|(_, operation)| operation)
    }

    /// Injects a fault, completes the running operation with `execute`, or ends a planned delay.
    pub fn advance(
        &mut self,
        random: &mut Random,
        execute: impl FnOnce(&Operation, &mut Random) -> Result<Report, Problem>,
    ) {
        let top = self.stack.len() - 1;
        if random.fault(30) {
            self.deliver_stale(random);
        }
        if random.fault(6) {
            self.restart();
        } else if top > 0 && random.fault(1) {
            self.elapse(top - 1, random);
        } else if let Some(result) = self.stack[top].end.clone() {
            if top > 0 {
                self.finish(top - 1, result);
            }
        } else {
            match (self.operation(), random.fault(random.failure_percent)) {
                (Some(operation), false) => self.finish(top, execute(operation, random)),
                (Some(_), true) if random.chance(60) => {
                    self.finish(top, Err(format!("error {:04}", self.entries.len()).into()));
                }
                _ => self.elapse(top, random),
            }
        }
    }

    /// Delivers a situation to the innermost flow. The only parent, `cluster_init`, has no events.
    pub fn observe(&mut self, situation: &Rc<Situation>) {
        let top = self.stack.len() - 1;
        let Actor { frame, end: None, .. } = &mut self.stack[top] else { return };
        let from = frame.machine().state();
        let moved = frame.occurred(Occurrence::Situation(situation), &mut self.journal);
        let directives = moved.expect(WRITTEN).map(|it| it.directives).unwrap_or_default();
        self.execute(top, from, Cause::Situation(situation.clone()), directives);
    }

    /// Applies a change of the `bootstrap` section to the innermost flow.
    pub fn reload(&mut self, old_and_new: [&config::Bootstrap; 2]) {
        let [old, new] = old_and_new.map(|bootstrap| Sections { bootstrap, postgresql: None });
        let top = self.stack.len() - 1;
        let Actor { frame, end: None, .. } = &self.stack[top] else { return };
        let (state, result) = (frame.machine().state(), Err("the file has changed".into()));
        match correction(frame.machine(), Some(old), new) {
            Some(Correction::Interrupt) => self.finish(top, result),
            Some(Correction::Abandon) => {
                self.execute(top, state, Cause::Abandon, vec![Directive::End(result)]);
            }
            None => {}
        }
    }

    fn restart(&mut self) {
        let describe = |actor: &Actor| {
            let (machine, operation) = (actor.frame.machine(), actor.operation.clone());
            (machine.state(), machine.knowledge(), operation.map(|it| it.1), actor.timers.len())
        };
        let before: Vec<_> = std::mem::take(&mut self.stack).iter().map(describe).collect();
        self.spawn(self.root.clone(), Cause::Restart);
        assert_eq!(before, self.stack.iter().map(describe).collect::<Vec<_>>());
    }

    fn spawn(&mut self, child: (FlowInput, ChildOf), cause: Cause) {
        let last = self.journal.read(flows::id_of(&child.0));
        let own = (self.journal.appended.to_string(), self.local.clone());
        let (frame, directives) = Frame::child(child, last, own, &mut self.journal).expect(WRITTEN);
        assert_eq!(frame.is_resumed(), cause == Cause::Restart);
        let state = frame.machine().state();
        self.stack.push(Actor { frame, operation: None, timers: vec![], stale: vec![], end: None });
        self.execute(self.stack.len() - 1, state, cause, directives);
    }

    fn deliver_stale(&mut self, random: &mut Random) {
        for actor in self.stack.iter_mut().filter(|actor| !actor.stale.is_empty()) {
            let moved = actor.frame.answer(random.pick(&actor.stale), &mut self.journal);
            assert!(matches!(moved, Ok(None)), "a stale answer had an effect: {moved:?}");
        }
    }

    fn finish(&mut self, level: usize, result: Result<Report, Problem>) {
        let (visit, _) = self.stack[level].operation.as_ref().expect("an operation is running");
        self.answer(level, Answer::of(*visit, result));
    }

    fn elapse(&mut self, level: usize, random: &mut Random) {
        if !self.stack[level].timers.is_empty() {
            self.answer(level, random.pick(&self.stack[level].timers));
        }
    }

    fn answer(&mut self, level: usize, answer: Answer) {
        let frame = &mut self.stack[level].frame;
        let cause = match answer.clone() {
            Answer::Done { report, .. } => Cause::Done(report),
            Answer::Failed { problem, .. } => Cause::Failed(problem),
            Answer::Elapsed { delay, .. } => {
                Cause::Elapsed(frame.machine().delay_name(delay).expect("the chart has the delay"))
            }
        };
        let moved = frame.answer(answer, &mut self.journal).expect(WRITTEN);
        let moved = moved.expect("a current answer causes a transition");
        self.execute(level, moved.from, cause, moved.directives);
    }

    /// Executes the directives of a step, and records the step.
    fn execute(
        &mut self,
        level: usize,
        from: &'static str,
        cause: Cause,
        directives: Vec<Directive>,
    ) {
        // Every step of a parent leaves the state that runs the child.
        self.stack.truncate(level + 1);
        let actor = &mut self.stack[level];
        let during = actor.operation.clone().map(|(_, operation)| operation);
        let is_input = !matches!(cause, Cause::Start | Cause::Restart | Cause::Abandon);
        let entered = is_input && !directives.is_empty();
        let (mut begins, mut timers, mut child) = (None, Vec::new(), None);
        for directive in directives {
            match directive {
                Directive::Cancel => {
                    actor.stale.append(&mut actor.timers);
                    if let Some((visit, _)) = actor.operation.take() {
                        let results = [Ok(Report::Done), Err("late".into())];
                        actor.stale.extend(results.map(|result| Answer::of(visit, result)));
                    }
                }
                Directive::Begin { visit, operation } => begins = Some((visit, operation)),
                Directive::RunFlow { visit, input, child_of } => {
                    begins = Some((visit, Operation::Run(input.clone())));
                    child = Some((input, child_of));
                }
                Directive::Wake { visit, delay, after } => {
                    actor.timers.push(Answer::Elapsed { visit, delay });
                    timers.push(after);
                }
                Directive::End(result) => actor.end = Some(result),
            }
        }
        actor.operation = actor.operation.take().xor(begins.clone());
        let machine = actor.frame.machine();
        let (flow, to) = (machine.flow(), machine.state());
        assert_eq!(self.journal.last[flow].to, to);
        assert_eq!(machine.is_working(), actor.operation.is_some() && !actor.timers.is_empty());
        assert!(actor.end.is_some() || !machine.waiting_for().is_empty(), "{to} waits for nothing");

        // A restart only repeats what an earlier step has ordered.
        let is_new = cause != Cause::Restart;
        let begins = begins.filter(|_| is_new).map(|(_, operation)| operation);
        let end = actor.end.clone().filter(|_| is_new);
        self.entries.push(Entry { flow, cause, during, from, to, entered, begins, timers, end });
        if let Some(child) = child {
            self.spawn(child, if is_new { Cause::Start } else { Cause::Restart });
        }
    }
}
