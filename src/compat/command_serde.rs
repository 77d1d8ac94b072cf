//! Lets the released [`Command`] read and write the cutover entries of a Raft log, as in 0.5.0.
//!
//! `Command` has no variant for them, so it holds one as a `PatchConfig` whose patch is a tagged
//! array, which is never a valid patch. Only programs that decode a log as `Command` or `Proposal`
//! see that form. The daemon and the simulator decode a [`LogEntry`].
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::json;

use crate::cluster::cutover::Change;
use crate::cluster::state::command::Command;
use crate::cluster::state::log_entry::LogEntry;

const TAG: &str = "Cutover";

fn cutover_in(command: &Command) -> Option<Change> {
    let Command::PatchConfig { patch } = command else { return None };
    let [tag, change] = patch.as_array()?.as_slice() else { return None };
    Change::deserialize(change).ok().filter(|_| tag == TAG)
}

impl From<Command> for LogEntry {
    fn from(command: Command) -> LogEntry {
        cutover_in(&command).map_or(LogEntry::Command(command), LogEntry::Cutover)
    }
}

impl Serialize for Command {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match cutover_in(self) {
            Some(change) => LogEntry::Cutover(change).serialize(serializer),
            None => Command::serialize(self, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Command, D::Error> {
        let entry = LogEntry::deserialize(deserializer)?;
        if let LogEntry::Cutover(change) = entry {
            return Ok(Command::PatchConfig { patch: json!([TAG, change]) });
        }
        let LogEntry::Command(command) = entry else {
            return Err(D::Error::custom("this kind of entry was added after Surus 0.5.0"));
        };
        Ok(command)
    }
}
