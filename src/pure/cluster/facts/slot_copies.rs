//! Defines a node's report about the logical slots that must survive a change of primary.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The state of each slot that a node tracks, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotCopies(pub BTreeMap<String, CopyState>);

/// Whether a slot's consumer could resume on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    Ready,
    /// The copy waits for the operator to restart an adopted replica.
    AwaitsRestart,
    /// The standby has a slot of the same name for a consumer of its own.
    NameIsTaken,
    /// A replica has no usable copy yet, or a primary has lost the slot at its promotion.
    #[serde(other)]
    Unready,
}
