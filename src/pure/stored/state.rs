//! The encoding of [`ClusterState`], which is the same on disk, in Raft snapshots, in saved
//! snapshots and in the digest.
//!
//! Members of different versions compare digests, so the order of the fields and the omission of
//! defaults must not change. A member rejects an unknown key, so a new field must be omitted while
//! it has its default.
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};

use crate::cluster::RaftId;
use crate::cluster::cutover::{Cutover, DrillReport, PastSwitch};
use crate::cluster::failover::data_loss::Loss;
use crate::cluster::failover::phases::LeaderChange;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::membership::tokens::IssuedToken;
use crate::cluster::sort_order::RecordedOrder;
use crate::cluster::standby_cluster::handover::Token;
use crate::cluster::state::events::Event;
use crate::cluster::state::lease_end::LeaseEnd;
use crate::cluster::state::peers::Peers;
use crate::cluster::state::rollout::RollingRestart;
use crate::cluster::state::{
    ClusterState, Decision, FailoverRequest, Failsafe, HistoryRow, Initialize, InitializeFailure,
    Lease, Member, Pause, RejectedRemoval, Standby, Status, Sync,
};
use crate::config::SafeDefaults;
use crate::postgres::wal::timeline_history::Switch;
use crate::shared::Shared;

/// Implements the encoding from the fields before and after the key `timelines`. The compiler
/// reports a field of [`ClusterState`] that is missing from the lists.
macro_rules! encoding {
    (
        before { $($(#[$early_rule:meta])* $early:ident: $early_type:ty,)* }
        after { $($(#[$late_rule:meta])* $late:ident: $late_type:ty,)* }
    ) => {
        #[derive(Serialize, Deserialize)]
        #[serde(rename = "ClusterState", deny_unknown_fields)]
        struct Stored<'a> {
            $($(#[$early_rule])* $early: Cow<'a, $early_type>,)*
            #[serde(default)]
            timelines: TimelinesObject<'a>,
            $($(#[$late_rule])* $late: Cow<'a, $late_type>,)*
        }

        impl Serialize for ClusterState {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let stored = Stored {
                    $($early: Cow::Borrowed(&self.$early),)*
                    timelines: TimelinesObject::of(self),
                    $($late: Cow::Borrowed(&self.$late),)*
                };
                stored.serialize(serializer)
            }
        }

        impl<'de> Deserialize<'de> for ClusterState {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let stored = Stored::deserialize(deserializer)?;
                let TimelinesObject { began, nested } = stored.timelines;
                Ok(ClusterState {
                    $($early: stored.$early.into_owned(),)*
                    $($late: stored.$late.into_owned(),)*
                    timelines: began.into_owned().into(),
                    cutover: nested.cutover,
                    cutover_history: nested.cutover_history,
                    lease_end: nested.lease_end,
                })
            }
        }
    };
}

encoding! {
    before {
        applied: u64,
        members: BTreeMap<RaftId, Member>,
        initialize: Initialize,
        epoch: u64,
        lease: Option<Lease>,
        config: Option<Value>,
        config_version: u64,
        status: Status,
        sync: Option<Sync>,
        #[serde(default)]
        sync_version: u64,
        history: Vec<HistoryRow>,
    }
    after {
        #[serde(default, skip_serializing_if = "is_default")]
        failsafe: Option<Failsafe>,
        failover: Option<FailoverRequest>,
        #[serde(default, skip_serializing_if = "is_default")]
        failover_site: Option<String>,
        #[serde(default)]
        failover_in_force: bool,
        #[serde(default, skip_serializing_if = "is_default")]
        only_if_drained: bool,
        decisions: Vec<Decision>,
        #[serde(default, skip_serializing_if = "is_default")]
        leader_changes: Vec<LeaderChange>,
        #[serde(default, skip_serializing_if = "is_default")]
        losses: Vec<Loss>,
        #[serde(default, skip_serializing_if = "is_default")]
        events: Vec<Shared<Event>>,
        #[serde(default, skip_serializing_if = "is_default")]
        member_since: BTreeMap<RaftId, String>,
        initialize_failure: Option<InitializeFailure>,
        #[serde(default)]
        standby: Option<Standby>,
        #[serde(default)]
        timeline: u32,
        #[serde(default, skip_serializing_if = "is_default")]
        binds_from: u32,
        #[serde(default)]
        handover: Option<Token>,
        #[serde(default, skip_serializing_if = "is_default")]
        pause: Option<Pause>,
        #[serde(default, skip_serializing_if = "is_default")]
        last_pause: u64,
        #[serde(default, skip_serializing_if = "is_default")]
        removing: BTreeMap<RaftId, String>,
        #[serde(default, skip_serializing_if = "is_default")]
        removing_alive: BTreeSet<RaftId>,
        #[serde(default, skip_serializing_if = "is_default")]
        kept: Option<RejectedRemoval>,
        #[serde(default, skip_serializing_if = "is_default")]
        removed: Vec<RaftId>,
        #[serde(default, skip_serializing_if = "is_default")]
        revoked: Vec<NodeKey>,
        #[serde(default, skip_serializing_if = "is_default")]
        tokens: Vec<IssuedToken>,
        #[serde(default, skip_serializing_if = "is_default")]
        without_vote: BTreeSet<RaftId>,
        #[serde(default, skip_serializing_if = "is_default")]
        rollout: Option<Box<RollingRestart>>,
        #[serde(default, skip_serializing_if = "is_default")]
        safe_defaults: Option<SafeDefaults>,
        #[serde(default, skip_serializing_if = "is_default")]
        peers: Option<Box<Peers>>,
        #[serde(default, skip_serializing_if = "is_default")]
        sort_order: Option<Shared<RecordedOrder>>,
        #[serde(default, skip_serializing_if = "is_default")]
        drills: Option<Shared<Vec<DrillReport>>>,
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The object `timelines`, which has the timeline IDs and then the keys of [`Nested`].
#[derive(Default, Serialize)]
struct TimelinesObject<'a> {
    #[serde(flatten)]
    began: Cow<'a, BTreeMap<u32, Switch>>,
    #[serde(flatten)]
    nested: Nested,
}

/// The fields of the state that are stored inside the object `timelines`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Nested {
    #[serde(skip_serializing_if = "Option::is_none")]
    cutover: Option<Shared<Cutover>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cutover_history: Option<Shared<Vec<PastSwitch>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease_end: Option<Shared<LeaseEnd>>,
}

impl TimelinesObject<'_> {
    fn of(cluster: &ClusterState) -> TimelinesObject<'_> {
        let nested = Nested {
            cutover: cluster.cutover.clone(),
            cutover_history: cluster.cutover_history.clone(),
            lease_end: cluster.lease_end.clone(),
        };
        TimelinesObject { began: Cow::Borrowed(cluster.timelines.by_id()), nested }
    }
}

impl<'de> Deserialize<'de> for TimelinesObject<'_> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entries = Map::deserialize(deserializer)?.into_iter();
        let (began, nested): (Map<_, _>, Map<_, _>) =
            entries.partition(|(key, _)| key.starts_with(|c: char| c.is_ascii_digit()));
        Ok(TimelinesObject {
            began: Deserialize::deserialize(&Value::from(began)).map_err(D::Error::custom)?,
            nested: Deserialize::deserialize(&Value::from(nested)).map_err(D::Error::custom)?,
        })
    }
}
