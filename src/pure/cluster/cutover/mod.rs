//! Replaces the cluster's data with a data directory that one member has prepared.
//!
//! A restore, a major upgrade and the undo of either share this *cutover*. One replicated record
//! holds the operation. Each member derives its part from the record, and the `cutover` flow
//! performs it.
mod apply;
mod change;
mod drills;
mod history;
pub mod purpose;
mod record;
pub mod reserve;
mod rules;
pub(crate) mod text;
pub mod timeline_choice;

pub use change::{Change, Step};
pub use drills::{DrillReport, DrillResult};
pub use history::{PastSwitch, SwitchKind};
pub use record::{
    Cutover, Drill, Job, Origin, Restore, Restored, Side, Stage, Target, TargetKind, Upgrade,
};

#[cfg(test)]
pub(crate) mod tests;
