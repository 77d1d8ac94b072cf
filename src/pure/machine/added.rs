//! Lets a chart use names that its released enums cannot get. `statecharts/added.txt` lists them.
//!
//! A machine identifies each name by its index in the chart's table. It offers an index to the
//! flow's [`Handlers`] first, and otherwise converts it to the released enum. Where a released
//! signature needs a state or a delay, an added one appears as the released name that its line
//! gives. The journal, the log and the REST API show the chart's own names.
use super::{Flow, Input, Machine};
use crate::cluster::Millis;
use crate::operation::WorkUnit;

/// The argument of [`Flow::added`]. Users of the `surus` crate cannot name or create it, so they
/// can neither call nor implement that method.
pub struct Sealed(());

/// A flow's code for its added names. Each function returns `None` for the index of any other name.
pub struct Handlers<F: Flow> {
    pub(crate) allows: fn(&F, usize, &Input<F>) -> Option<bool>,
    pub(crate) apply: fn(&mut F, usize, &Input<F>) -> Option<()>,
    pub(crate) work: fn(&F, usize) -> Option<WorkUnit>,
    pub(crate) delay: fn(&F, usize) -> Option<Millis>,
}

impl<F: Flow> Handlers<F> {
    pub(crate) const NONE: Handlers<F> = Handlers {
        allows: |_, _, _| None,
        apply: |_, _, _| None,
        work: |_, _| None,
        delay: |_, _| None,
    };

    pub(super) fn of_flow() -> Handlers<F> {
        F::added(Sealed(()))
    }
}

/// Returns the index of the machine's state in the chart's table, even if the state is added.
pub fn state_index<F: Flow>(machine: &Machine<F>) -> usize {
    machine.state
}

#[cfg(test)]
mod tests;
