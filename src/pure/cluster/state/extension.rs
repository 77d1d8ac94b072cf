//! Adds the cutover to [`Command`] and [`ClusterState`], which cannot get a variant or a field
//! without breaking programs that match them exhaustively.
//!
//! In memory, a change of the cutover is a `PatchConfig` whose patch is a tagged array, which is
//! never a valid patch. The Raft log stores it as the command `Cutover`, so that an earlier version
//! stops at the entry instead of applying a patch. The record is a private part of `timelines`.
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use super::ClusterState;
use super::command::Command;
use crate::cluster::cutover::{Change, Cutover};

const TAG: &str = "Cutover";

impl From<Change> for Command {
    fn from(change: Change) -> Command {
        Command::PatchConfig { patch: json!([TAG, change]) }
    }
}

impl Change {
    /// Returns the change that `command` carries, if any.
    pub fn of(command: &Command) -> Option<Change> {
        let Command::PatchConfig { patch } = command else { return None };
        let [tag, change] = patch.as_array()?.as_slice() else { return None };
        Change::deserialize(change).ok().filter(|_| tag == TAG)
    }
}

impl Serialize for Command {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match Change::of(self) {
            Some(change) => json!({TAG: change}).serialize(serializer),
            None => Command::serialize(self, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Command, D::Error> {
        let value = Value::deserialize(deserializer)?;
        let command = match value.as_object().filter(|it| it.len() == 1).and_then(|it| it.get(TAG))
        {
            Some(change) => Change::deserialize(change).map(Command::from),
            None => Command::deserialize(value),
        };
        command.map_err(D::Error::custom)
    }
}

impl ClusterState {
    /// Returns the current or last restore or major upgrade.
    pub fn cutover(&self) -> Option<&Cutover> {
        self.timelines.cutover.as_deref()
    }

    pub(crate) fn set_cutover(&mut self, record: Cutover) {
        self.timelines.cutover = Some(record.into());
    }
}
