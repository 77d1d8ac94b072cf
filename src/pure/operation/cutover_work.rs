//! The operations that only the `cutover` flow runs. [`crate::node::cutover_files`] decides what
//! they move and delete.
use serde::{Deserialize, Serialize};

/// An action on the node's environment. It must be idempotent, and takes its arguments from the
/// flow's [`Assignment`](crate::node::cutover_part::Assignment).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CutoverWork {
    /// Checks that this node can run the restore. Changes nothing.
    CheckRestore,
    /// Moves the replica's data aside, or gives it up if the request says so. A backup that has
    /// already been restored in its place stays. PostgreSQL must be stopped.
    SetAside,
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
