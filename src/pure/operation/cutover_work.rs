//! The operations that only the `cutover` flow runs. [`crate::node::cutover_files`] decides what
//! they move and delete.
use serde::{Deserialize, Serialize};

use super::flow_input::Method;
use crate::cluster::cutover::Job;
use crate::cluster::pooler::Drain;

/// An action on the node's environment. It must be idempotent, and takes its arguments from the
/// flow's [`Assignment`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CutoverWork {
    /// Checks that this node can run the restore. Changes nothing.
    CheckRestore,
    /// Moves the replica's data aside, or gives it up if the request says so. A backup that has
    /// already been restored in its place stays. PostgreSQL must be stopped.
    SetAside,
    /// Queries the running isolated server for the result of the restore's purpose. Fails if the
    /// data lacks what the operator has asked for.
    Examine,
    /// Proposes `Restored` for the running isolated server.
    Announce,
    /// Starts the restored data as a primary that no client of the cluster can reach, and waits
    /// until it accepts connections.
    StartIsolated,
    /// Marks the stopped data as a complete standby, and proposes `Released`. Fails if the data is
    /// not the expected one.
    Release,
    /// Ensures that the stopped data can start only as a standby. On the reserve, also cuts it off
    /// from clients and from the other history; see [`reserve`](crate::cluster::cutover::reserve).
    Park,
    /// Completes if the parked data could start as a primary, or has been promoted.
    WatchParked,
    /// Runs pg_upgrade. The primary must have shut down cleanly.
    Convert,
    /// Moves the old data aside and the upgraded data into its place, and proposes `Installed`.
    Install,
    /// Deletes the restored or upgraded data, and makes the previous data usable again. Does
    /// nothing to data that the operation has not replaced.
    MoveBack,
}

/// A duty for which the `cutover` flow replaces the `node` flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    /// Leave service for a restore.
    Withdraw,
    /// Restore the backup.
    Restore,
    /// Run the isolated server for the operator.
    Offer,
    /// Stop the successor's server and confirm its data.
    Release,
    /// Stop the primary and switch.
    HandOver,
    /// Switch, because no member can lead.
    Seize,
    /// Stop the primary, run pg_upgrade and switch.
    Convert,
    /// Put the upgraded data directory in place.
    Install,
    /// Discard the new data.
    Return,
    /// Leave the data unchanged, with PostgreSQL stopped.
    Keep,
    /// Make the data a replica of the leader.
    Refresh,
}

/// A part, with what the flow needs to perform it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Assignment {
    pub part: Part,
    /// The version under which the part's result is proposed.
    pub version: u64,
    /// The record's ID.
    pub id: u64,
    pub job: Job,
    /// The timeline that is reserved for a restore, or 0.
    pub timeline: u32,
    /// The system identifier that this member's data must have after the part.
    pub system_identifier: String,
    /// The member that keeps the previous data after a switch by this member.
    pub reserve: Option<String>,
    /// How to drain the poolers before an upgrade, if there are any.
    pub drain: Option<Drain>,
    /// The replica creation methods.
    pub methods: Vec<Method>,
}
