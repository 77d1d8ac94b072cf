//! Journal access for the flow actors. The daemon exits if a flow cannot read or write its records.
use std::io;

use serde_json::Value;

use crate::fatal::notify_and_fence;
use crate::node::NodeContext;
use crate::os::clock;
use surus_pure::machine::any::{AnyJournal, JournalEntry};
use surus_pure::view::Recorded;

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
