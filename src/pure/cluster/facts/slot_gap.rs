//! Describes the WAL that a physical slot retains on the leader but not on a replica.
use serde::{Deserialize, Serialize};

use crate::cluster::Millis;

/// The longest time that a planned leader change waits for the clients of slots.
pub const WAIT_MS: Millis = 45_000;

/// The client of a physical slot on the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SlotClient {
    /// A member that streams from the leader. The other variants describe a permanent slot.
    Member,
    Connected,
    /// A client that has disconnected within `member_slots_ttl`.
    Disconnected,
    /// No daemon has seen a client within that time. The slot may be forgotten.
    #[serde(other)]
    Absent,
}

impl SlotClient {
    /// Returns true if a switchover must not leave this client without its WAL (P11).
    pub(crate) fn is_protected(self) -> bool {
        matches!(self, SlotClient::Connected | SlotClient::Disconnected)
    }

    pub(crate) fn is_streaming(self) -> bool {
        matches!(self, SlotClient::Member | SlotClient::Connected)
    }
}

/// A slot whose client could not continue from the reporting replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotGap {
    pub slot: String,
    /// The WAL that the client must still receive from the current leader.
    pub bytes: u64,
    pub client: SlotClient,
}

impl SlotGap {
    /// Describes the gap of the member `name`.
    pub(crate) fn describe(&self, name: &str) -> String {
        let client = match self.client {
            SlotClient::Member | SlotClient::Connected => "the client of slot",
            SlotClient::Disconnected => "the disconnected client of slot",
            SlotClient::Absent => "the unused slot",
        };
        let (slot, megabytes) = (&self.slot, self.bytes.div_ceil(1 << 20));
        format!("{name} does not retain {megabytes} MB of WAL that {client} \"{slot}\" needs")
    }

    /// Describes what a switchover to the member `name` would do about the gap.
    pub(crate) fn warning(&self, name: &str) -> String {
        let (gap, seconds) = (self.describe(name), WAIT_MS / 1000);
        let wait = format!("the leader would wait up to {seconds} s for the client");
        match self.client {
            SlotClient::Absent => format!("{gap}; a client would need the archive or a new copy"),
            SlotClient::Member => format!("{gap}; {wait}"),
            _ => format!("{gap}; {wait}, and then cancel the switchover"),
        }
    }
}
