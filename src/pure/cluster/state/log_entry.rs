//! Defines [`LogEntry`], which lists everything that the Raft log can do to the replicated state.
//!
//! Match it without a wildcard, so that the compiler finds the code that a new entry needs.
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::command::Command;
use super::lease_end::LeaseEnd;
use crate::cluster::cutover;

/// Declares the variants of [`LogEntry`] besides `Command`. Each is stored as `{"Name": payload}`,
/// like a variant of `Command`, so an earlier version stops at it as at any unknown command.
macro_rules! entries {
    ($($(#[$doc:meta])* $name:ident($payload:ty),)+) => {
        /// A proposed change of the replicated state. It carries its expectations about the state,
        /// so repeating it is harmless.
        #[derive(Clone, Debug, PartialEq)]
        #[allow(clippy::large_enum_variant, reason = "most entries are commands")]
        pub enum LogEntry {
            Command(Command),
            $($(#[$doc])* $name($payload),)+
        }

        impl Serialize for LogEntry {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                match self {
                    LogEntry::Command(command) => Command::serialize(command, serializer),
                    $(LogEntry::$name(it) => serializer.collect_map([(stringify!($name), it)]),)+
                }
            }
        }

        fn decode(value: &Value) -> serde_json::Result<LogEntry> {
            let variant = value.as_object().filter(|it| it.len() == 1);
            $(if let Some(payload) = variant.and_then(|it| it.get(stringify!($name))) {
                return Deserialize::deserialize(payload).map(LogEntry::$name);
            })+
            Command::deserialize(value).map(LogEntry::from)
        }
    };
}

entries! {
    /// Starts, advances or ends a restore or major upgrade.
    Cutover(cutover::Change),
    /// Ends a lease, and stores how it ended.
    EndLease(RecordedEnd),
}

/// A command that ends a lease, and the record to store if the command succeeds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecordedEnd {
    /// A `LeaseOver` or a `Release`.
    pub command: Command,
    pub end: LeaseEnd,
}

impl<'de> Deserialize<'de> for LogEntry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<LogEntry, D::Error> {
        decode(&Value::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl LogEntry {
    /// Returns the released command, if this entry is or contains one.
    pub fn command(&self) -> Option<&Command> {
        match self {
            LogEntry::Command(command) => Some(command),
            LogEntry::EndLease(recorded) => Some(&recorded.command),
            LogEntry::Cutover(_) => None,
        }
    }
}

impl From<Command> for LogEntry {
    fn from(command: Command) -> LogEntry {
        LogEntry::Command(command)
    }
}
