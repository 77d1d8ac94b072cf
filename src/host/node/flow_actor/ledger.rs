//! Journal access for the flows. The daemon exits if a flow cannot read or write its records.
use std::io;

use serde_json::Value;

use crate::fatal::notify_and_fence;
use crate::node::NodeContext;
use crate::node::state::local::LocalState;
use crate::os::clock;
use surus_pure::machine::any::{AnyJournal, AnyMachine, JournalEntry};
use surus_pure::view::{MachineView, Recorded, TransitionView};

/// Transitions kept in memory for `GET /dump` and the web view.
pub(super) const TRANSITIONS_MAX: usize = 50;

/// The journal of all flows, and the entries written for the current input.
pub(in crate::node) struct Ledger<'a> {
    pub(in crate::node) context: &'a NodeContext,
    pub(in crate::node) written: Vec<(JournalEntry, Recorded)>,
}

impl AnyJournal for Ledger<'_> {
    fn append(&mut self, entry: JournalEntry) -> io::Result<()> {
        let mut value = entry.value.read()?;
        value["at_wall"] = Value::String(clock::wall());
        self.context.journal.borrow_mut().append(entry.flow, entry.seq, &value)?;
        crash_if_requested(entry.flow, &entry.to);
        let recorded = Recorded::of(&value);
        self.written.push((entry, recorded));
        Ok(())
    }
}

/// Publishes the state of a flow that has no actor, with the records that it has just `written`.
pub(in crate::node) fn publish_side_flow(
    context: &NodeContext,
    machine: impl FnOnce(&LocalState) -> Option<&dyn AnyMachine>,
    written: Vec<(JournalEntry, Recorded)>,
) {
    let current = machine(&context.seen.borrow()).map(|machine| MachineView {
        flow: machine.flow().into(),
        state: machine.state().into(),
        since: clock::now(),
        since_wall: clock::wall(),
        waiting_for: machine.waiting_for(),
        knowledge: machine.knowledge(),
        ..MachineView::default()
    });
    let Some(mut view) = current else { return };
    if let Some((_, published)) = context.machines.borrow().get(&view.flow) {
        view.transitions.clone_from(&published.transitions);
    }
    for (JournalEntry { flow, seq, from, to, cause, .. }, record) in written {
        let from = from.unwrap_or_default();
        if from != to {
            tracing::debug!(flow, seq, from, to, because = cause, "moved");
        }
        let (at, at_wall) = (clock::now(), clock::wall());
        view.transitions.push(TransitionView { seq, at, at_wall, from, to, cause, record });
    }
    view.transitions.drain(..view.transitions.len().saturating_sub(TRANSITIONS_MAX));
    context.publish_machine((0, view));
    context.wake.poll.notify_one();
}

/// Returns the last record of `flow`, or `None` if it has none. The daemon exits if the journal
/// cannot be read, because treating it as empty would repeat the flow's work.
pub(in crate::node) fn last_record(context: &NodeContext, flow: &str) -> Option<Value> {
    match context.journal.borrow().last(flow) {
        Ok(last) => last.map(|(_, value)| value),
        Err(error) => notify_and_fence("could not read the journal", &error),
    }
}

pub(in crate::node) fn exit_on_write_error(error: &io::Error) -> ! {
    notify_and_fence("could not write the journal", error)
}

/// Aborts the process after a record has been written and before its commands are executed. Enabled
/// in debug builds for tests, with `SURUS_CRASH_AT=flow:state`.
fn crash_if_requested(flow: &str, state: &str) {
    if cfg!(debug_assertions)
        && std::env::var("SURUS_CRASH_AT").is_ok_and(|at| at == format!("{flow}:{state}"))
    {
        std::process::abort();
    }
}
