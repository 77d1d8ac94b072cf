//! Converts a frame's orders to the instructions that the drivers execute.
use super::{ChildOf, Frame, Order};
use crate::cluster::Millis;
use crate::flow::any::{self as flows, Visitor};
use crate::machine::any::AnyMachine;
use crate::machine::{FollowsSituation, Machine};
use crate::operation::{FlowInput, Operation, Report, WorkUnit};
use crate::problem::Problem;

/// An instruction from a frame to its driver. Directives are executed in sequence.
#[derive(Clone, Debug, PartialEq)]
pub enum Directive {
    /// Cancels the work, the delays and the child of the state that was left.
    Cancel,
    /// Starts this work. Its result must be passed to [`Frame::answer`] under this visit.
    Begin { visit: u64, work: WorkUnit },
    /// Runs the flow for this input as a child. Its result is reported under this visit.
    RunFlow { visit: u64, input: FlowInput, child_of: ChildOf },
    /// Delivers `Answer::Elapsed` after this many milliseconds.
    Wake { visit: u64, delay: usize, after: Millis },
    /// The flow has ended, and its parent receives this result.
    End(Result<Report, Problem>),
}

/// Returns the directives of the step that `frame` has just persisted, which returned `orders`.
pub fn directives(frame: &mut Frame, orders: Vec<Order>) -> Vec<Directive> {
    let mut all: Vec<Directive> = orders.into_iter().map(directive).collect();
    let (machine, visit) = (frame.machine.as_ref(), frame.machine.visit());
    let has_entered_state = std::mem::replace(&mut frame.directed, visit) != visit;
    if has_entered_state
        && let Some(work) = flows::visit(machine.flow(), AddedWork(machine)).flatten()
    {
        let cancels = all.iter().take_while(|it| matches!(it, Directive::Cancel)).count();
        all.insert(cancels, begin(frame, visit, work));
    }
    all
}

fn begin(frame: &Frame, visit: u64, work: WorkUnit) -> Directive {
    match work {
        WorkUnit::Operation(run @ Operation::Run(_)) => directive(frame.begin(visit, run)),
        work => Directive::Begin { visit, work },
    }
}

fn directive(order: Order) -> Directive {
    match order {
        Order::Cancel => Directive::Cancel,
        Order::Begin { visit, operation } => {
            Directive::Begin { visit, work: WorkUnit::Operation(operation) }
        }
        Order::RunFlow { visit, input, child_of } => Directive::RunFlow { visit, input, child_of },
        Order::Wake { visit, delay, after } => Directive::Wake { visit, delay, after },
        Order::End(result) => Directive::End(result),
    }
}

struct AddedWork<'a>(&'a dyn AnyMachine);

impl Visitor for AddedWork<'_> {
    type Output = Option<WorkUnit>;
    fn visit<F: FollowsSituation>(self) -> Option<WorkUnit> {
        self.0.as_any().downcast_ref::<Machine<F>>()?.added_work()
    }
}
