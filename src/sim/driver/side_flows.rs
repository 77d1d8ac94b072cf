//! Writes the records of the flows that run next to the stack: `standby` and `planned_stop`.
use std::io;

use crate::engine::context::Context;
use crate::model::host::Host;
use surus_pure::machine::any::{AnyJournal, JournalEntry};

/// The records of one input, which must reach the disk before the driver acts on its result.
pub(super) struct Pending {
    entries: Vec<JournalEntry>,
    keeps_inputs: bool,
}

impl Pending {
    pub(super) fn new(host: &Host) -> Pending {
        Pending { entries: Vec::new(), keeps_inputs: host.disk.keeps_inputs() }
    }

    /// Writes the records, and then returns `result`. Returns `None` if no daemon is running, or if
    /// it could not write its journal.
    pub(super) fn write<T>(
        self,
        result: io::Result<T>,
        host: &mut Host,
        ctx: &mut Context,
    ) -> Option<T> {
        let daemon = host.daemon.as_mut()?;
        let written = self.entries.into_iter().try_for_each(|entry| {
            ctx.log(host.at, &describe(&entry));
            let transition = entry.from.clone().map(|from| (entry.flow, from, entry.to.clone()));
            host.disk.append(entry).map(|()| daemon.side_transitions.extend(transition))
        });
        written.and(result).map_err(|error| daemon.journal_error = Some(error)).ok()
    }
}

impl AnyJournal for Pending {
    fn append(&mut self, entry: JournalEntry) -> io::Result<()> {
        self.entries.push(entry);
        Ok(())
    }

    fn keeps_inputs(&self) -> bool {
        self.keeps_inputs
    }
}

fn describe(JournalEntry { flow, from, to, cause, .. }: &JournalEntry) -> String {
    match from {
        Some(from) => format!("{flow} {from} → {to}, because {cause}"),
        None => format!("{flow} begins in {to}"),
    }
}
