//! The fields of the replicated state that the released `ClusterState` cannot get.
use serde::{Deserialize, Serialize};

use super::lease_end::LeaseEnd;
use crate::cluster::cutover::{Cutover, PastSwitch};
use crate::shared::Shared;

/// The newer part of the replicated state. [`StateAdditions::of`] returns it.
///
/// A snapshot stores these fields in the object `timelines`, where an earlier version rejects them.
/// Each must therefore be serialized only when it is set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StateAdditions {
    /// The current or last restore or major upgrade.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cutover: Option<Shared<Cutover>>,
    /// The recent switches of all restores and major upgrades, oldest first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cutover_history: Option<Shared<Vec<PastSwitch>>>,
    /// The last end of a lease that was recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_end: Option<Shared<LeaseEnd>>,
}
